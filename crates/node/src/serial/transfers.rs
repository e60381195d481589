//! Carries a large batch or reply between a sender and a runner in pieces, because it may fit neither a frame nor the queue of a link.
//!
//! The receiver confirms each piece. Nothing is sent twice: a transfer that has lost a piece or its link ends on both sides, and the
//! sender then acts as after the loss of any other message.
//!
//! Invariants:
//! - at most [`WINDOW_PIECES`] of a transfer are unconfirmed;
//! - a link has at most one transfer for each keyspace and direction, because a sender waits only for its last batch;
//! - the allowance of a large run is released only when the transfer of its reply has ended.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Mono};
use quorate_wire::{Batch, BatchId, BatchReply, Piece, SerialMessage};

use crate::cross_shard::RunnerId;
use crate::event::LinkId;

const WINDOW_PIECES: usize = 8;
/// A transfer ends after this time without progress.
const STALL_MAX: Duration = Duration::from_secs(5);

/// A link, and the keyspace whose batches and replies it carries.
pub(super) type Channel = (LinkId, KeyspaceId);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Batch,
    Reply,
}

#[derive(Debug)]
struct Outgoing {
    content: Content,
    number: u64,
    id: BatchId,
    encoded: Bytes,
    sent: usize,
    confirmed: usize,
    deadline: Mono,
    /// The runner whose allowance is released when it ends.
    borrower: Option<RunnerId>,
}

#[derive(Debug)]
struct Incoming {
    number: u64,
    encoded: Vec<u8>,
    deadline: Mono,
}

/// The transfers of a shard, in both directions.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    outgoing: BTreeMap<Channel, Outgoing>,
    incoming: BTreeMap<Channel, Incoming>,
    last_number: u64,
    due: Option<Mono>,
}

/// Whether `reply` exceeds a window of pieces of `piece_bytes`.
pub(super) fn needs_pieces(reply: &BatchReply, piece_bytes: usize) -> bool {
    reply.bytes() > WINDOW_PIECES * piece_bytes
}

impl Transfers {
    /// Begins to send the encoded reply to the batch `id`. [`Transfers::poll`] sends its pieces.
    pub(super) fn start(&mut self, now: Mono, channel: Channel, id: BatchId, reply: Bytes) {
        self.insert(now, channel, id, Content::Reply, reply);
    }

    /// The same for a batch. It replaces no reply, because a node sends batches only on the links that it has dialled.
    pub(super) fn start_batch(&mut self, now: Mono, link: LinkId, batch: &Batch) {
        self.insert(now, (link, batch.keyspace), batch.id, Content::Batch, batch.encode());
    }

    fn insert(&mut self, now: Mono, channel: Channel, id: BatchId, content: Content, encoded: Bytes) {
        self.last_number += 1;
        let borrower = self.outgoing.remove(&channel).and_then(|replaced| replaced.borrower);
        let (number, deadline) = (self.last_number, now + STALL_MAX);
        self.outgoing.insert(
            channel,
            Outgoing { content, number, id, encoded, sent: 0, confirmed: 0, deadline, borrower },
        );
        self.due = Some(now);
    }

    /// Keeps the allowance of `runner` until its latest reply is sent. Returns `false` if none is being sent.
    pub(super) fn keep_allowance(&mut self, runner: RunnerId) -> bool {
        let own = self.outgoing.iter_mut().filter(|((_, keyspace), _)| *keyspace == runner.keyspace);
        let latest = own
            .map(|(_, it)| it)
            .filter(|it| it.content == Content::Reply && it.borrower.is_none())
            .max_by_key(|it| it.number);
        let Some(latest) = latest else { return false };
        latest.borrower = Some(runner);
        true
    }

    /// The receiver has the bytes of the transfer `number` up to `end`.
    pub(super) fn on_confirmed(&mut self, now: Mono, channel: Channel, number: u64, end: usize) {
        let Some(transfer) = self.outgoing.get_mut(&channel) else { return };
        if transfer.number == number && transfer.confirmed < end && end <= transfer.sent {
            (transfer.confirmed, transfer.deadline) = (end, now + STALL_MAX);
            self.due = Some(now);
        }
    }

    /// Adds a piece of a reply. Returns its confirmation, and the reply for the sender, which is `Working` until the last piece.
    /// `None`: the reply is lost, because an earlier piece is missing, it is invalid, or there is no memory for it.
    pub(super) fn on_piece(
        &mut self,
        now: Mono,
        channel: Channel,
        piece: &Piece,
        protocol: u16,
    ) -> Option<(SerialMessage, BatchReply)> {
        let (confirmation, whole) = self.add(now, channel, piece)?;
        Some((
            confirmation,
            whole.map_or(Some(BatchReply::Working), |whole| BatchReply::decode(&whole, protocol))?,
        ))
    }

    /// Adds a piece of a batch or a reply. Returns its confirmation, and after the last piece the whole.
    pub(super) fn add(
        &mut self,
        now: Mono,
        channel: Channel,
        piece: &Piece,
    ) -> Option<(SerialMessage, Option<Vec<u8>>)> {
        // Two transfers for one batch may have different results, so their pieces must not be mixed.
        let begun = self.incoming.remove(&channel).filter(|it| it.number == piece.transfer);
        let mut encoded = begun.map(|it| it.encoded).unwrap_or_default();
        if encoded.len() != piece.offset {
            return None;
        }
        encoded.try_reserve_exact(piece.total_bytes.checked_sub(piece.offset)?).ok()?;
        encoded.extend_from_slice(&piece.bytes);
        let confirmation =
            SerialMessage::Received { keyspace: channel.1, transfer: piece.transfer, end: encoded.len() };
        if encoded.len() >= piece.total_bytes {
            return Some((confirmation, Some(encoded)));
        }
        let deadline = now + STALL_MAX;
        self.incoming.insert(channel, Incoming { number: piece.transfer, encoded, deadline });
        self.due.get_or_insert(deadline);
        Some((confirmation, None))
    }

    pub(super) fn on_link_down(&mut self, link: LinkId) {
        self.incoming.retain(|(of, _), _| *of != link);
        for (_, transfer) in self.outgoing.iter_mut().filter(|((of, _), _)| *of == link) {
            (transfer.deadline, self.due) = (Mono(0), Some(Mono(0)));
        }
    }

    /// Adds the pieces that may be sent to `out`. Returns the runners whose allowances are to be released.
    pub(super) fn poll(
        &mut self,
        now: Mono,
        piece_bytes: usize,
        out: &mut Vec<(LinkId, SerialMessage)>,
    ) -> Vec<RunnerId> {
        self.incoming.retain(|_, it| now < it.deadline);
        let ended =
            self.outgoing.extract_if(.., |_, it| it.confirmed == it.encoded.len() || it.deadline <= now);
        let released = ended.filter_map(|(_, it)| it.borrower).collect();
        for (&(link, keyspace), transfer) in &mut self.outgoing {
            let Outgoing { content, number, id, encoded, sent, confirmed, .. } = transfer;
            let message = match content {
                Content::Batch => SerialMessage::BatchPiece,
                Content::Reply => SerialMessage::Piece,
            };
            while *sent < encoded.len().min(*confirmed + WINDOW_PIECES * piece_bytes) {
                let range = *sent..encoded.len().min(*sent + piece_bytes);
                *sent = range.end;
                out.push((link, message(keyspace, *id, Piece::of(*number, encoded, range))));
            }
        }
        let outgoing = self.outgoing.values().map(|it| it.deadline);
        self.due = outgoing.chain(self.incoming.values().map(|it| it.deadline)).min();
        released
    }

    #[inline]
    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.due
    }

    /// Whether no node waits for further pieces of this shard.
    pub(super) fn is_idle(&self) -> bool {
        self.outgoing.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::Generation;
    use quorate_wire::PROTOCOL_MAX;
    use quorate_wire::{Executed, Output, Reply, WorkResult};

    use super::*;

    const CHANNEL: Channel = (LinkId(1), KeyspaceId(2));
    const RUNNER: RunnerId = RunnerId { shard: 0, keyspace: CHANNEL.1, epoch: 1 };
    const NOW: Mono = Mono(1);

    fn reply(byte: u8) -> BatchReply {
        let replies = vec![Reply::Bulk(vec![byte; 1_000].into())];
        let output = Output::of(replies);
        let executed = Executed::new(output, true, None);
        BatchReply::Ran(vec![WorkResult::Executed(Box::new(executed))])
    }

    fn started() -> Transfers {
        let mut runner = Transfers::default();
        assert!(!runner.keep_allowance(RUNNER));
        runner.start(NOW, CHANNEL, BatchId::new(Generation(1), 1), reply(1).encode(PROTOCOL_MAX));
        assert!(runner.keep_allowance(RUNNER));
        runner
    }

    /// The pieces of 100 bytes that are due, and the released allowances.
    fn poll(transfers: &mut Transfers, now: Mono) -> (Vec<Piece>, Vec<RunnerId>) {
        let mut out = Vec::new();
        let released = transfers.poll(now, 100, &mut out);
        let piece = |(_, message): (LinkId, SerialMessage)| match message {
            SerialMessage::Piece(_, _, piece) => piece,
            other => panic!("{other:?}"),
        };
        (out.into_iter().map(piece).collect(), released)
    }

    #[test]
    fn a_reply_arrives_in_windows_and_keeps_the_allowance_until_its_last_piece_is_confirmed() {
        assert_eq!([100, 200].map(|piece_bytes| needs_pieces(&reply(1), piece_bytes)), [true, false]);
        let (mut runner, mut sender, mut replies) = (started(), Transfers::default(), Vec::new());
        for count in [8, 3] {
            let (pieces, released) = poll(&mut runner, NOW);
            assert_eq!((pieces.len(), released), (count, vec![]));
            assert_eq!(poll(&mut runner, NOW), (vec![], vec![]));
            for piece in pieces {
                let (confirmation, reply) = sender.on_piece(NOW, CHANNEL, &piece, PROTOCOL_MAX).unwrap();
                let SerialMessage::Received { transfer, end, .. } = confirmation else {
                    panic!("{confirmation:?}")
                };
                runner.on_confirmed(NOW, CHANNEL, transfer, end);
                replies.push(reply);
            }
        }
        assert_eq!(replies, [vec![BatchReply::Working; 10], vec![reply(1)]].concat());
        assert_eq!(poll(&mut runner, NOW), (vec![], vec![RUNNER]));
        assert_eq!((runner.is_idle(), runner.next_timer(), sender.incoming.len()), (true, None, 0));
    }

    #[test]
    fn a_lost_piece_ends_the_transfer_on_both_sides() {
        let (mut runner, mut sender) = (started(), Transfers::default());
        let (pieces, _) = poll(&mut runner, NOW);
        assert_eq!(
            [0, 2, 3].map(|at| sender.on_piece(NOW, CHANNEL, &pieces[at], PROTOCOL_MAX).is_some()),
            [true, false, false]
        );
        assert_eq!((runner.next_timer(), sender.incoming.len()), (Some(NOW + STALL_MAX), 0));
        assert_eq!(poll(&mut runner, NOW + STALL_MAX), (vec![], vec![RUNNER]));
    }

    #[test]
    fn a_lost_link_releases_the_allowance_at_once() {
        let mut runner = started();
        runner.on_link_down(CHANNEL.0);
        assert_eq!(poll(&mut runner, NOW), (vec![], vec![RUNNER]));
    }

    #[test]
    fn a_second_reply_replaces_the_first_and_is_not_mixed_with_it() {
        let (mut runner, mut sender) = (started(), Transfers::default());
        let (first, _) = poll(&mut runner, NOW);
        runner.start(NOW, CHANNEL, BatchId::new(Generation(1), 1), reply(2).encode(PROTOCOL_MAX));
        let (second, released) = poll(&mut runner, NOW);
        assert_eq!(released, []);
        assert_eq!(
            [&first[0], &second[1]].map(|it| sender.on_piece(NOW, CHANNEL, it, PROTOCOL_MAX).is_some()),
            [true, false]
        );
        assert_eq!(poll(&mut runner, NOW + STALL_MAX), (vec![], vec![RUNNER]));
    }
}
