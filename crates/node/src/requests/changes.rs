//! Checks the changes of clients, such as a compare-and-set, and passes them to the coordinator.

use bytes::Bytes;
use quorate_coordinator::{
    BUSY_VALUE_BYTES_MAX, ChangeKind, ClientChange, DiskTakes, KeylessProgram, OnlyCopy, Origin, SentPut, Tag,
};
use quorate_store::disk::SpaceLevel;
use quorate_types::{Consistency, KeyspaceId, Mono, Refusal, Token};
use quorate_wire::{
    Command, Condition, ExpiryRequest, PROTOCOL_PROGRAMS, Request, RequestBody, SENT_ONCE, Writes,
};

use super::writes::{check_new_value, write_level};
use super::{PendingWrite, Requests};
use crate::checks::overloaded;
use crate::context::Context;
use crate::replica::log_queue::value_bytes;
use crate::replica::voting::RECOVER_AFTER;
use crate::replica::{LocalReplica, READ_AHEAD};

impl Requests {
    pub(super) fn begin_change(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        origin: Origin,
        request: Request,
        deadline: Mono,
    ) -> Result<(), Refusal> {
        let RequestBody::Change { keyspace, key, commands, id } = request.body else {
            unreachable!("called for changes only")
        };
        let (kind, id) =
            if id == Some(SENT_ONCE) { (ChangeKind::SentOnce, None) } else { (ChangeKind::Change(id), id) };
        let token = cx.topology.checked_key(&key)?;
        if commands.len() > Command::PER_CHANGE_MAX {
            let what =
                format!("a change of more than {} commands (change_commands_max)", Command::PER_CHANGE_MAX);
            return Err(Refusal::Unsupported { what });
        }
        for command in &commands {
            if let Command::Set { value, .. } = command {
                check_new_value(cx, keyspace, value)?;
            }
        }
        if !self.sessions.deduplicate(cx, origin, id) {
            return Ok(());
        }
        cx.peers.check_protocol(cx.topology, "compare-and-set")?;
        if may_write_value(&commands) {
            replica.storage.check_disk(cx.counters, || true)?;
        }
        check_hints(cx, replica)?;
        // The ballot must be above the id, so an invented one could put the key far into the future.
        if let Some(id) =
            id.filter(|id| id.timestamp > replica.store().newest().max(cx.clock.newest_issued()))
        {
            cx.clock.advance_clock(cx.now, cx.counters, id)?;
        }
        let (level, want_receipt) = (Consistency::Linearizable, request.want_receipt);
        let change = ClientChange {
            origin,
            keyspace,
            key,
            token,
            commands,
            program: None,
            kind,
            level,
            deadline,
            want_receipt,
        };
        self.queue_change(cx, replica, change);
        Ok(())
    }

    /// Starts a program. It comes from a Redis connection, so it is never a duplicate.
    pub(super) fn begin_program(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        origin: Origin,
        request: Request,
        deadline: Mono,
    ) -> Result<(), Refusal> {
        let RequestBody::Program { keyspace, key, mut program } = request.body else {
            unreachable!("called for programs only")
        };
        if program.needs_upgrade {
            cx.peers.check_members_speak(PROTOCOL_PROGRAMS, cx.topology, "collections, scripts and WATCH")?;
        }
        let Some(key) = key else {
            let seed = cx.now.mono.0 ^ cx.counters.requests.rotate_left(32);
            self.coordinator.start_keyless(
                cx.now,
                KeylessProgram { origin, program, seed, deadline },
                &mut self.effects,
            );
            return Ok(());
        };
        let token = cx.topology.checked_key(&key)?;
        cx.peers.check_protocol(cx.topology, "compare-and-set")?;
        let room = replica.store().disk_room();
        let is_disk_full = room.level >= SpaceLevel::Full;
        self.coordinator.set_disk_takes(match room.level {
            SpaceLevel::Full if room.takes_smaller_values => DiskTakes::SmallerValues,
            _ if is_disk_full => DiskTakes::NoValues,
            _ => DiskTakes::AllValues,
        });
        if program.writes > Writes::OnlyDeletes && !is_disk_full {
            replica.storage.check_disk(cx.counters, || true)?;
        }
        if is_disk_full || replica.memory.headroom().is_memory_full() || cx.peers.rooms().is_any_full() {
            // The key is read first, so a program that writes nothing needs no promise, which would need room.
            program.writes = program.writes.min(Writes::Sometimes);
        }
        check_hints(cx, replica)?;
        let change = ClientChange {
            origin,
            keyspace,
            key,
            token,
            commands: Vec::new(),
            program: Some(program),
            kind: ChangeKind::SentOnce,
            level: Consistency::Linearizable,
            deadline,
            want_receipt: request.want_receipt,
        };
        self.queue_change(cx, replica, change);
        Ok(())
    }

    fn queue_change(&mut self, cx: &mut Context, replica: &mut LocalReplica, change: ClientChange) {
        if self.delegated.contains(change.origin) {
            let local = self.delegated.take_local(change.origin);
            return self.coordinator.start_delegated(cx.now, cx.peers, (change, local), &mut self.effects);
        }
        if is_outside_home(cx, &change) && !self.coordinator.may_start_direct(cx.now, &change) {
            return self.coordinator.start_or_delegate(cx.now, cx.peers, change, &mut self.effects);
        }
        self.arrived_changes.push(change);
        if self.arrived_changes.len() == READ_AHEAD {
            self.start_arrived_changes(cx, replica);
        }
    }

    /// Starts the changes that have arrived in this tick.
    pub(crate) fn start_arrived_changes(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        let mut arrived = std::mem::take(&mut self.arrived_changes);
        if arrived.len() > 1 {
            replica.prefetch_with_votes(arrived.iter().map(|change| (change.keyspace, change.token)));
        }
        for change in arrived.drain(..) {
            self.start_change(cx, replica, change);
        }
        self.arrived_changes = arrived;
    }

    /// Starts a change, without a round if this node has the only copy of its key.
    pub(super) fn start_change(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        change: ClientChange,
    ) {
        let Some(copy) = self.only_copy(cx, replica, &change) else {
            return self.coordinator.start_change(cx.now, cx.peers, change, &mut self.effects);
        };
        let token = change.token;
        if let Some((handle, proposal)) =
            self.coordinator.start_direct(cx.now, change, &copy, &mut self.effects)
        {
            replica.acceptor().accept_direct(cx, token, proposal, handle);
        }
    }

    /// What `change` builds on, or `None` if it needs a round.
    fn only_copy(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        change: &ClientChange,
    ) -> Option<OnlyCopy> {
        if !self.coordinator.may_start_direct(cx.now, change) || replica.marks.is_missed(change.keyspace) {
            return None;
        }
        let latest = replica.acceptor().latest(cx, change)?;
        // Direct changes never wait, so on a busy key they would keep the rounds of other nodes from ever succeeding.
        if (latest.is_promised || !latest.is_applied)
            && (cx.topology.current().members().len() > 1
                || value_bytes(latest.newest.held.record.as_ref()) > BUSY_VALUE_BYTES_MAX)
        {
            return None;
        }
        let ballot = self.stamps.issue(cx, Some(latest.above)).ok()??;
        Some(OnlyCopy { newest: latest.newest, is_applied: latest.is_applied, ballot })
    }

    /// Makes a write of the value or the expiry alone as a change: the other part was made by one, and needs its chain.
    pub(super) fn write_as_change(&mut self, cx: &Context, pending: PendingWrite) {
        let PendingWrite { write, expiry, version, .. } = pending;
        let (command, kind) = match write.value {
            Some(value) => (
                Command::Set { value, expiry: ExpiryRequest::Keep, condition: Condition::Always },
                version.map(|version| ChangeKind::Put(SentPut::repeated(version))),
            ),
            None => (Command::Expire(expiry), None),
        };
        let change = ClientChange {
            origin: write.origin,
            keyspace: write.keyspace,
            key: write.key,
            token: write.token,
            commands: vec![command],
            program: None,
            kind: kind.unwrap_or(ChangeKind::Part(version)),
            level: write_level(cx, write.keyspace, write.level),
            deadline: write.deadline,
            want_receipt: write.want_receipt,
        };
        self.coordinator.start_change(cx.now, cx.peers, change, &mut self.effects);
    }

    /// Starts a round without commands, which ends open promises and gives all replicas the newest record with its chain.
    pub(crate) fn start_empty_round(&mut self, cx: &Context, keyspace: KeyspaceId, token: Token, key: Bytes) {
        let change = ClientChange {
            origin: self.internal.next_origin(Tag::new(cx.now.mono, 0)),
            keyspace,
            key,
            token,
            commands: Vec::new(),
            program: None,
            kind: ChangeKind::Change(None),
            // A local level adds the replicas of this data centre to the round, if it is not the home.
            level: if cx.topology.current().has_datacenters() {
                Consistency::LocalOne
            } else {
                Consistency::Linearizable
            },
            // A round takes up to three round trips.
            deadline: cx.now.mono + RECOVER_AFTER + 3 * cx.peers.detector().distance_max(),
            want_receipt: false,
        };
        self.coordinator.start_change(cx.now, cx.peers, change, &mut self.effects);
    }
}

/// Whether the cluster has several data centres, and this node's is not the only one with voters for the key.
#[inline]
fn is_outside_home(cx: &Context, change: &ClientChange) -> bool {
    let topology = cx.topology.current();
    let homes =
        || topology.keyspace(change.keyspace).map(|keyspace| keyspace.homes(change.token.partition()));
    topology.has_datacenters()
        && homes().is_some_and(|homes| homes != [topology.datacenter_of(cx.config.node); 2])
}

fn check_hints(cx: &mut Context, replica: &LocalReplica) -> Result<(), Refusal> {
    if replica.backlog.hints() >= cx.config.limits.hints_pending_max {
        cx.counters.limit_hints_pending += 1;
        return Err(overloaded("hints_pending_max"));
    }
    Ok(())
}

/// Whether a change may write a value. One of the expiry writes the value again.
pub(super) fn may_write_value(commands: &[Command]) -> bool {
    !commands.iter().all(|command| {
        matches!(command, Command::Delete(_) | Command::Get | Command::GetBits(_) | Command::ExpiresAt)
    })
}
