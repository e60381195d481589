//! Compares this replica's records with those that a peer has read from its own copy.

use quorate_coordinator::IfBehind;
use quorate_store::record_digest;
use quorate_types::{KeyspaceId, Record, Token, crash_point, mutant};
use quorate_wire::{ConfirmReads, FullIf, PeerMessage, ReadResult};

use super::{LocalReplica, READ_AHEAD};
use crate::context::Context;
use crate::event::LinkId;

/// A larger value that differs is answered with its digest, which bounds the size of the reply.
const VALUE_BYTES_MAX: u32 = 4 << 10;

/// The digest by which a peer confirms `record`.
#[inline]
pub(crate) fn digest_of(key: &[u8], record: Option<&Record>) -> u64 {
    record.map_or(0, |record| record_digest(key, record.view()) as u64)
}

/// Answers at once. A key whose read would have to wait gets no result, and the peer then reads it separately.
pub(crate) fn confirm_reads(
    replica: &mut LocalReplica,
    cx: &mut Context,
    link: LinkId,
    request: &ConfirmReads,
) {
    let (keyspace, ring) = (request.keyspace, cx.topology.ring());
    let entries: Vec<_> = request.entries().map(|(key, digest)| (ring.token(key), key, digest)).collect();
    cx.counters.peer_reads += entries.len() as u64;
    let mut except = Vec::new();
    for (at, &(token, key, digest)) in entries.iter().enumerate() {
        if at % READ_AHEAD == 0 {
            replica
                .store()
                .read_ahead(entries[at..].iter().take(READ_AHEAD).map(|(token, ..)| (keyspace, *token)));
        }
        let partition = token.partition();
        let mut checked = replica
            .check_peer_request(cx.topology, request.tag, keyspace, partition, u32::MAX)
            .and_then(|()| cx.topology.check_readable(partition, IfBehind::Refuse));
        mutant!(reads::ConfirmedUnchecked => checked = Ok(()));
        if let Err(why) = checked {
            except.push((at as u8, Some(ReadResult::Refused(why))));
        } else if replica.reader().must_wait(cx, keyspace) || !replica.store().is_loaded(partition) {
            except.push((at as u8, None));
        } else if replica.store().held(keyspace, token, key).map_or(0, |held| held.digest(key) as u64)
            != digest
        {
            mutant!(reads::DifferenceIgnored => continue);
            except.push((at as u8, own_result(replica, cx, keyspace, token, key)));
        }
    }
    crash_point!("peer.read");
    cx.out.sends.push((link, PeerMessage::ReadsConfirmed { id: request.id, except }));
}

fn own_result(
    replica: &mut LocalReplica,
    cx: &Context,
    keyspace: KeyspaceId,
    token: Token,
    key: &[u8],
) -> Option<ReadResult> {
    let mut reader = replica.reader();
    let full = FullIf::UpTo(cx.config.coordinator.digest_above_bytes.min(VALUE_BYTES_MAX));
    let result = ReadResult::of(reader.read_cached(cx, keyspace, token, key)?, full);
    Some(reader.with_chain(keyspace, token, key, result))
}
