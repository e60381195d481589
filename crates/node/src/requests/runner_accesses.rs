//! Reads, puts and changes records for the runner of a serial keyspace, as the coordinator does for a client.

mod with_room;

use std::time::Duration;

use quorate_coordinator::machine::ClientWrite;
use quorate_coordinator::{
    ClientChange, ClientPage, ClientRange, Environment, Head, KeyId, Liveness as _, Owner, RecordPart,
    RunnerTicket, WriteVersion,
};
use quorate_serial::{Access, Need, journal_key};
use quorate_store::Store;
use quorate_types::{
    BucketId, KeyspaceId, Level, NodeId, Refusal, Timestamp, Token, TruncationMark, Version, mutant,
};
use quorate_wire::{ChangeId, Command, Condition, ExpiryRequest, RequestBody};

use self::with_room::PeersWithRoom;
use super::Requests;
use crate::context::Context;
use crate::replica::LocalReplica;

/// How long an access may take, besides its round trips and slow syncs.
const TIMEOUT: Duration = Duration::from_secs(1);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

impl Requests {
    /// Starts an access whose partition belongs to this shard, and is loaded. Unless it is refused, it ends with an `Outcome::Accessed`.
    pub(crate) fn start_access(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        ticket: RunnerTicket,
        access: Access,
    ) -> Result<(), Refusal> {
        let (key, mut level, timeout) = match &access {
            Access::ReadJournal => (journal_key(ticket.keyspace), Level::Linearizable, TIMEOUT),
            Access::Commit { .. } => (journal_key(ticket.keyspace), Level::Linearizable, COMMIT_TIMEOUT),
            Access::Scan(scan) => return self.start_scan(cx, ticket, (**scan).clone()),
            Access::Read(key, _) | Access::Put(key, _) => (key.clone(), Level::Quorum, TIMEOUT),
        };
        mutant!(serial::KeysReadAtOne if matches!(access, Access::Read(..)) => level = Level::One);
        mutant!(serial::OneAckCounts if matches!(access, Access::Put(..)) => level = Level::One);
        let token = cx.topology.checked_key(&key)?;
        let bucket = BucketId { keyspace: ticket.keyspace, partition: token.partition() };
        let step = cx.peers.distance_max() + cx.peers.sync_time(cx.topology.current(), bucket);
        let deadline = cx.now.mono + timeout + 3 * step;
        let (owner, keyspace, level) = (Owner::Runner(ticket), ticket.keyspace, Some(level));
        let needs_value = !(matches!(access, Access::Read(_, Need::Summary))
            && may_spare_disk(cx, replica.store(), bucket, token, &key));
        let head = Head { owner, keyspace, key, token, level, deadline, want_receipt: false, needs_value };
        match access {
            Access::ReadJournal | Access::Read(..) => {
                mutant!(serial::RoundOnRecord => self.start_empty_round(cx, KeyId { keyspace, token, key: head.key.clone() }));
                match PeersWithRoom::of(cx.peers, cx.topology.current(), head.bucket()) {
                    Some(peers) => self.coordinator.start_read(cx.now, &peers, head, &mut self.effects),
                    None => self.coordinator.start_read(cx.now, cx.peers, head, &mut self.effects),
                }
            }
            Access::Scan(_) => unreachable!("it has no key"),
            Access::Commit { value, replaces, flushed, prepares_next } => {
                cx.peers.check_founded(cx.topology.current(), "serial keyspaces")?;
                let mut condition = replaces.map_or(Condition::Absent, Condition::Version);
                mutant!(serial::CommitUnconditional => condition = Condition::Always);
                let commands = vec![Command::Set { value, expiry: ExpiryRequest::Never, condition }];
                // If the journal's version is ahead of the clock, replicas would refuse a ballot from the clock, and each commit would back off.
                let mut after = replaces.map_or(flushed, |version| flushed.max(version.timestamp));
                mutant!(serial::NextUsedTwice => after = flushed);
                let change = ClientChange::of_commands(head, commands, ChangeId::SentOnce).after(after);
                self.start_commit(cx, replica, if prepares_next { change.preparing_next() } else { change });
            }
            Access::Put(_, state) => {
                let mut version = state.version.expect("a committed state has a version");
                mutant!(serial::PutRestamped => version = self.stamps.issue(cx, Some(version))?.unwrap_or(version));
                let write = ClientWrite {
                    head,
                    value: state.value,
                    part: RecordPart::Both,
                    expires_at_ms: state.expires_at_ms,
                };
                self.coordinator.start_write(
                    cx.now,
                    cx.peers,
                    write,
                    WriteVersion::Committed(version),
                    &mut self.effects,
                );
            }
        }
        Ok(())
    }

    fn start_commit(&mut self, cx: &mut Context, replica: &mut LocalReplica, change: ClientChange) {
        match PeersWithRoom::of(cx.peers, cx.topology.current(), change.head().bucket()) {
            Some(peers) => self.coordinator.start_change(cx.now, &peers, change, &mut self.effects),
            None => self.start_change(cx, replica, change),
        }
    }

    fn start_scan(&mut self, cx: &Context, ticket: RunnerTicket, scan: RequestBody) -> Result<(), Refusal> {
        let owner = Owner::Runner(ticket);
        let deadline = cx.now.mono + TIMEOUT + 3 * cx.peers.detector().distance_max();
        if let RequestBody::Range(page) = scan {
            self.begin_range(cx, ClientRange::new(owner, page, deadline));
            return Ok(());
        }
        let RequestBody::Scan { keyspace, partition, start, limit, level, scope } = scan else {
            unreachable!("a scanner sends only scans and ranges")
        };
        self.begin_page(
            cx,
            ClientPage { owner, keyspace, partition, start, scope: Some(scope), limit, level, deadline },
        )
    }

    /// What runs programs, and a function that issues the timestamp of a commit.
    pub(crate) fn environment_and_clock(
        &mut self,
    ) -> (&mut Environment, impl Fn(&mut Context, Timestamp) -> Result<Option<Timestamp>, Refusal>) {
        let stamps = &self.stamps;
        let issue = |cx: &mut Context, above| {
            Ok(stamps
                .issue(cx, Some(Version::new(above, NodeId(u32::MAX))))?
                .map(|version| version.timestamp))
        };
        (self.coordinator.environment(), issue)
    }

    /// Lets the pages of a keyspace hide what a flush has deleted, even if their replicas lack the mark.
    pub(crate) fn hide_flushed(&mut self, keyspace: KeyspaceId, mark: TruncationMark) {
        self.coordinator.on_truncated(keyspace, mark);
    }

    pub(crate) fn set_runner_time(&mut self, keyspace: KeyspaceId, wall_ms: Option<u64>) {
        self.coordinator.set_runner_time(keyspace, wall_ms);
    }
}

/// Whether the digests of a key are likely to be enough for its summary, and to spare a read from disk. Only the head of a large
/// collection needs its value, and a head never expires. Without a copy, this node goes by its other keys.
fn may_spare_disk(cx: &Context, store: &Store, bucket: BucketId, token: Token, key: &[u8]) -> bool {
    match store.held(bucket.keyspace, token, key) {
        Some(held) => held.resident().is_none() && held.expiry().at_ms.is_some(),
        None if cx.topology.current().replicas(bucket).contains(&cx.config.node) => false,
        None => store.expiring().any(|(keyspace, keys)| keyspace == bucket.keyspace && keys > 0),
    }
}
