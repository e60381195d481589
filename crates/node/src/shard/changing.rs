//! Clients' changes: validated, deduplicated, passed to the coordinator.

use quorate_coordinator::{ChangeKind, ClientChange, Origin, SentPut};
use quorate_types::{Level, Mono, Now, Refusal};
use quorate_wire::{Command, Condition, ExpiryRequest, PROTOCOL_CHANGES, Request, RequestBody};

use super::Shard;
use super::requests::{PendingWrite, overloaded};
use crate::effects::Effects;

impl Shard {
    pub(super) fn begin_change(
        &mut self,
        now: Now,
        origin: Origin,
        request: Request,
        deadline: Mono,
        out: &mut Effects,
    ) -> Result<(), Refusal> {
        let RequestBody::Change { keyspace, key, commands, id } = request.body else {
            unreachable!("called for changes only")
        };
        let token = self.checked_key(&key)?;
        if commands.len() > Command::PER_CHANGE_MAX {
            let what =
                format!("a change of more than {} commands (change_commands_max)", Command::PER_CHANGE_MAX);
            return Err(Refusal::Unsupported { what });
        }
        for command in &commands {
            if let Command::Set { value, .. } = command {
                self.check_value(value.len())?;
            }
        }
        if !self.is_new(now, origin, id, out) {
            return Ok(());
        }
        self.check_protocol("compare-and-set")?;
        if super::disk_room::may_write_value(&commands) {
            self.replica.check_disk(&mut self.counters, || true)?;
        }
        if self.hints.pending >= self.config.limits.hints_pending_max {
            self.counters.limit_hints_pending += 1;
            return Err(overloaded("hints_pending_max"));
        }
        // The ballot must be above the id, so an invented one could put the key far into the future.
        if let Some(id) =
            id.filter(|id| id.timestamp > self.replica.store.newest().max(self.stamps.newest_issued()))
        {
            self.follow(now, id)?;
        }
        let (kind, level, want_receipt) = (ChangeKind::Change(id), Level::Linearizable, request.want_receipt);
        let change =
            ClientChange { origin, keyspace, key, token, commands, kind, level, deadline, want_receipt };
        self.coordinator.start_change(now, &self.peers, change, &mut self.scratch.effects);
        Ok(())
    }

    /// Refuses a `feature` that a member may not know. If all run this release, the founding is a matter of milliseconds.
    pub(super) fn check_protocol(&self, feature: &str) -> Result<(), Refusal> {
        use quorate_coordinator::Liveness;
        let topology = self.topology.topology();
        let older = self.links.older_than(PROTOCOL_CHANGES, topology).and_then(|node| topology.member(node));
        let unseen = || topology.members().iter().find(|member| !self.peers.is_alive(member.node));
        let Some(member) = older.or_else(|| (!topology.is_founded()).then(unseen)?) else { return Ok(()) };
        Err(Refusal::Unsupported {
            what: format!(
                "{feature} until all nodes have run this release together; start or upgrade {}",
                member.name
            ),
        })
    }

    /// Makes a write of the value or the expiry alone as a change: the other part was made by one, and needs its chain.
    pub(super) fn write_as_change(&mut self, now: Now, pending: PendingWrite) {
        let PendingWrite { write, expiry, version, .. } = pending;
        let (command, kind) = match write.value {
            Some(value) => (
                Command::Set { value, expiry: ExpiryRequest::Keep, condition: Condition::Always },
                version.map(|version| ChangeKind::Put(SentPut::repeated(version))),
            ),
            None => (Command::Expire(expiry), None),
        };
        let default = || Some(self.topology.topology().keyspace(write.keyspace)?.policy().write_level);
        let change = ClientChange {
            origin: write.origin,
            keyspace: write.keyspace,
            key: write.key,
            token: write.token,
            commands: vec![command],
            kind: kind.unwrap_or(ChangeKind::Part(version)),
            level: write.level.or_else(default).unwrap_or(Level::Quorum),
            deadline: write.deadline,
            want_receipt: write.want_receipt,
        };
        self.coordinator.start_change(now, &self.peers, change, &mut self.scratch.effects);
    }
}
