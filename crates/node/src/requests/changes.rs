//! Checks the changes of clients, such as a compare-and-set, and passes them to the coordinator.

use quorate_coordinator::{
    BUSY_VALUE_BYTES_MAX, ClientChange, DiskTakes, Head, KeyId, KeylessProgram, LargeWrite, OnlyCopy, Owner,
};
use quorate_store::disk::SpaceLevel;
use quorate_types::{Limit, Record, Refusal};
use quorate_wire::{ChangeId, Command, Program, Writes};

use super::holds::Delayed;
use super::writes::{check_new_value, write_level};
use super::{Arrival, PendingWrite, Requests};
use crate::context::Context;
use crate::peers::protocol::{Feature, LATEST_COMMANDS};
use crate::replica::log_queue::value_bytes;
use crate::replica::{LocalReplica, READ_AHEAD};

impl Requests {
    pub(crate) fn take_large_writes(&mut self) -> Vec<LargeWrite> {
        self.coordinator.take_large_writes()
    }

    /// Checks the commands of a client or a peer. `None`: they are a duplicate, which its session has dealt with.
    #[expect(clippy::inline_always, reason = "a call would copy the head twice")]
    #[inline(always)]
    pub(super) fn admit_commands(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        head: Head,
        commands: Vec<Command>,
        id: ChangeId,
    ) -> Result<Option<ClientChange>, Refusal> {
        if commands.len() > Command::PER_CHANGE_MAX {
            let what =
                format!("a change of more than {} commands (change_commands_max)", Command::PER_CHANGE_MAX);
            return Err(Refusal::Unsupported { what });
        }
        for command in &commands {
            if let Command::Set { value, .. } = command {
                check_new_value(cx, head.keyspace, value)?;
            }
        }
        let retry = id.of_first_attempt();
        if let Owner::Client(origin) = head.owner
            && !self.sessions.deduplicate(cx, origin, retry)
        {
            return Ok(None);
        }
        cx.peers.check_founded(cx.topology.current(), "compare-and-set")?;
        if commands.iter().any(writes_value) {
            replica.storage.check_disk(cx.counters, || true)?;
            if commands
                .iter()
                .any(|it| writes_value(it) && !matches!(it, Command::Expire(_) | Command::ExpireIf(..)))
            {
                replica.check_quota(head.keyspace)?;
            }
        }
        for command in &commands {
            if let Command::Set { value, .. } | Command::Append(value) | Command::SetRange(_, value) = command
            {
                replica.storage.check_disk_for_value(Some(value.as_ref()))?;
            }
        }
        check_hints(cx, replica)?;
        // The ballot must be above the id, so an invented one could put the key far into the future.
        if let Some(id) =
            retry.filter(|id| id.timestamp > replica.store().newest().max(cx.clock.newest_issued()))
        {
            cx.clock.advance_clock(cx.now, cx.counters, id)?;
        }
        Ok(Some(ClientChange::of_commands(head, commands, id)))
    }

    pub(super) fn begin_keyless(
        &mut self,
        cx: &Context,
        arrival: Arrival,
        program: Box<Program>,
    ) -> Result<(), Refusal> {
        check_newer_commands(cx, &program)?;
        let seed = cx.now.mono.0 ^ cx.counters.requests.rotate_left(32);
        let request = KeylessProgram { owner: arrival.owner, program, seed, deadline: arrival.deadline };
        self.coordinator.start_keyless(cx.now, request, &mut self.effects);
        Ok(())
    }

    /// Checks that there is room for a program. No client sends one again, so it is never a duplicate.
    pub(super) fn admit_program(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        head: Head,
        mut program: Box<Program>,
    ) -> Result<ClientChange, Refusal> {
        check_newer_commands(cx, &program)?;
        cx.peers.check_founded(cx.topology.current(), "collections, scripts and atomic commands")?;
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
        if let Err(refusal) = replica.check_quota(head.keyspace) {
            // Otherwise each refused program would leave a promise, which takes memory.
            program.writes = program.writes.min(Writes::Sometimes);
            return Ok(ClientChange::of_program(head, program).refusing_growth(refusal));
        }
        Ok(ClientChange::of_program(head, program))
    }

    #[inline]
    pub(super) fn queue_change(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        change: ClientChange,
    ) {
        if self.holds.has_any() && self.holds.delays(change.head(), None) {
            return self.holds.delay(cx, Delayed::Change(Box::new(change)), None);
        }
        self.queue_unheld_change(cx, replica, change);
    }

    #[inline]
    pub(super) fn queue_unheld_change(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        change: ClientChange,
    ) {
        if is_outside_home(cx, change.head()) && !self.coordinator.may_start_direct(cx.now, &change) {
            return self.coordinator.start_or_delegate(cx.now, cx.peers, change, &mut self.effects);
        }
        self.arrived_changes.push(change);
        if self.arrived_changes.len() == READ_AHEAD {
            self.start_arrived_changes(cx, replica);
        }
    }

    /// Starts the changes that have arrived in this tick.
    pub(crate) fn start_arrived_changes(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if self.arrived_changes.is_empty() {
            return;
        }
        let mut arrived = std::mem::take(&mut self.arrived_changes);
        if arrived.len() > 1 {
            replica.prefetch_with_votes(
                arrived.iter().map(|change| (change.head().keyspace, change.head().token)),
            );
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
        mut change: ClientChange,
    ) {
        let Some(copy) = self.only_copy(cx, replica, &change) else {
            if change.is_conditional()
                && may_skip_read(cx, replica, change.head())
                && let Some(latest) = replica.acceptor().latest(cx, change.head())
            {
                change.judge_locally(&latest.newest, cx.now.wall_ms);
            }
            return self.coordinator.start_change(cx.now, cx.peers, change, &mut self.effects);
        };
        let token = change.head().token;
        if let Some((handle, proposal)) =
            self.coordinator.start_direct(cx.now, change, copy, &mut self.effects)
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
        if !self.coordinator.may_start_direct(cx.now, change)
            || replica.marks.is_missed(change.head().keyspace)
        {
            return None;
        }
        let latest = replica.acceptor().latest(cx, change.head())?;
        let has_intent = |record: &Record| record.expiry.is_unfinished() || record.intent_id().is_some();
        if latest.newest.held.record.as_ref().is_some_and(has_intent) && change.waits_for_intents() {
            return None;
        }
        // Direct changes never wait, so on a busy key they would keep the rounds of other nodes from ever succeeding.
        if (latest.is_promised || !latest.is_applied)
            && (cx.topology.current().members().len() > 1
                || value_bytes(latest.newest.held.record.as_ref()) > BUSY_VALUE_BYTES_MAX)
        {
            return None;
        }
        let ballot = self.stamps.issue(cx, change.above_base(latest.above)).ok()??;
        Some(OnlyCopy { newest: latest.newest, is_applied: latest.is_applied, ballot })
    }

    /// Makes a write of the value or the expiry alone as a change: the other part was made by one, and needs its chain.
    pub(super) fn write_as_change(&mut self, cx: &Context, pending: PendingWrite) {
        let PendingWrite { mut write, expiry, version, .. } = pending;
        write.head.level = Some(write_level(cx, &write.head));
        let change = ClientChange::of_part(write, expiry, version);
        self.coordinator.start_change(cx.now, cx.peers, change, &mut self.effects);
    }

    /// Starts a round without commands, which ends open promises and gives all replicas the newest record with its chain.
    pub(crate) fn start_empty_round(&mut self, cx: &Context, key: KeyId) {
        self.coordinator.start_empty_round(cx.now, cx.peers, key, &mut self.effects);
    }
}

/// Whether this node has a copy of the key, and all nodes have room. Otherwise a conditional change must read first, because a
/// false condition then needs no promise, which a full node may refuse.
fn may_skip_read(cx: &Context, replica: &LocalReplica, head: &Head) -> bool {
    cx.topology.current().is_held_by(head.bucket(), cx.config.node)
        && !replica.room().is_full()
        && cx.peers.rooms().have_all_room()
}

/// Whether the cluster has several data centres, and this node's is not the only one with voters for the key.
#[inline]
fn is_outside_home(cx: &Context, head: &Head) -> bool {
    let topology = cx.topology.current();
    let homes = || topology.keyspace(head.keyspace).map(|keyspace| keyspace.homes(head.token.partition()));
    topology.has_datacenters()
        && homes().is_some_and(|homes| homes != [topology.datacenter_of(cx.config.node); 2])
}

/// Refuses a program with a command that an older member lacks, because it may be delegated or sent to that member.
pub(crate) fn check_newer_commands(cx: &Context, program: &Program) -> Result<(), Refusal> {
    let topology = cx.topology.current();
    // A member that has the commands of the latest release has all others too.
    if cx.peers.links().member_without(LATEST_COMMANDS, topology).is_none() {
        return Ok(());
    }
    for (protocol, name) in quorate_serial::newer_commands(program) {
        let older = cx.peers.links().member_without(Feature::Commands(protocol), topology);
        if let Some(member) = older.and_then(|node| topology.member(node)) {
            return Err(Refusal::NotUpgraded { what: name.to_uppercase(), member: member.name.clone() });
        }
    }
    Ok(())
}

pub(super) fn check_hints(cx: &mut Context, replica: &LocalReplica) -> Result<(), Refusal> {
    if replica.backlog.is_full_of_hints(cx.config) {
        cx.counters.hits.add(Limit::HintsPending);
        return Err(Refusal::overloaded(Limit::HintsPending));
    }
    Ok(())
}

/// Whether a command may write a value. One of the expiry writes the value again.
fn writes_value(command: &Command) -> bool {
    !matches!(command, Command::Delete(_) | Command::Get | Command::GetBits(_) | Command::ExpiresAt)
}
