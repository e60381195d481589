//! The steps by which an ordinary keyspace becomes serial.
//!
//! ```text
//!  ordinary ── the operator's change ──► draining ── all are quiet ──► sealed ── all replicas are equal ──► serial
//!      ▲─────────────── cancelled by any member ───────┴─────────────────┘
//! ```
//!
//! A runner caches what it has read, and relies on nobody else changing a record. So the last step needs a report of every
//! member that is not lost, from the very epoch that it follows (`node/cluster/conversion.rs`).
//!
//! Invariants:
//! - at most one keyspace is draining or sealed;
//! - no request that was planned before the last step is served after it.

use quorate_types::KeyspaceId;
use quorate_wire::ChangeRefusedKind::Conflict;
use quorate_wire::{ChangeRefused, Conversion, KeyspaceSpec, Step, Tags, TopologyView};

use super::Topology;
use crate::Placement;

impl Topology {
    /// The keyspace that is becoming serial, with its state. O(keyspaces).
    pub fn conversion(&self) -> Option<(Placement<'_>, Conversion)> {
        let mut ordinary = self.keyspaces().filter(|keyspace| !keyspace.spec().is_serial());
        ordinary.find_map(|keyspace| Some((keyspace, keyspace.spec().conversion?)))
    }

    /// Refuses to make `keyspace` serial if its settings forbid that, or if comparing its replicas would not cover all its records.
    pub fn check_convertible(&self, keyspace: Placement<'_>) -> Result<(), ChangeRefused> {
        let mut spec = keyspace.spec().clone();
        spec.policy.serial = true;
        let unstarted = self.members().iter().find(|one| one.disk.is_none() && !one.state.is_lost());
        let (problem, advice) = match (spec.conflicting_setting(), unstarted, self.aside()) {
            (Some((key @ ("sloppy" | "home" | "default_ttl"), why)), ..) => {
                (why.to_owned(), format!("change {key} first"))
            }
            (Some((_, why)), ..) => (
                why.to_owned(),
                "create another keyspace, and copy the data with `kvctl export` and `import`".to_owned(),
            ),
            (_, Some(member), _) => {
                (format!("{} has never been started", member.name), "start or remove that node".to_owned())
            }
            (.., Some(aside)) => (
                format!("{} is set aside", self.name_of(aside.node())),
                "start that node and wait until it has caught up, or remove it".to_owned(),
            ),
            _ if !self.is_balanced() => {
                ("copies are moving".to_owned(), "run `kvctl topology wait` first".to_owned())
            }
            _ if keyspace.entry.was_sloppy => (
                format!("stand-ins may still hold writes of keyspace {}", spec.name),
                "keep all members running, and try again in a minute".to_owned(),
            ),
            _ => return Ok(()),
        };
        Err(Conflict.because(problem, advice))
    }

    /// The step that gives the keyspace of [`Topology::conversion`] its `next` state.
    pub fn step_converting(&self, keyspace: &KeyspaceSpec, next: Conversion) -> Step {
        let is_done = matches!(next, Conversion::Done { .. });
        let what = if is_done { "finish making" } else { "compare the replicas to make" };
        let description = format!("{what} keyspace {} serial", keyspace.name);
        self.step_setting(keyspace.id, Some(next), self.hash, description)
    }

    /// The step after which that keyspace is ordinary again. Its id is the complement of the id of the operator's `request`, so
    /// that any member finds the reason in the history.
    pub fn step_cancelling(&self, keyspace: &KeyspaceSpec, request: u64, why: &str) -> Step {
        let description = format!("keyspace {} has not become serial, because {why}", keyspace.name);
        self.step_setting(keyspace.id, None, !request, description)
    }

    fn step_setting(
        &self,
        keyspace: KeyspaceId,
        next: Option<Conversion>,
        id: u64,
        description: String,
    ) -> Step {
        let mut goal = self.goal();
        for spec in goal.keyspaces.iter_mut().filter(|spec| spec.id == keyspace) {
            assert!(!spec.is_serial(), "the serial keyspace {} goes to {next:?}", spec.name);
            spec.conversion = next;
            spec.policy.serial = spec.converted_at().is_some();
        }
        self.step_to(goal, id, description)
    }

    /// Ends the requests of earlier epochs, if `next` makes a keyspace serial. A write that was delayed on a link, or comes from a
    /// node that is no member, would otherwise change a record after the comparison.
    pub(super) fn fence_conversion(&self, next: &mut TopologyView) {
        let Some((keyspace, _)) = self.conversion() else { return };
        if next.keyspaces.iter().any(|entry| entry.spec.id == keyspace.id() && entry.spec.is_serial()) {
            next.tags = Tags { first: None, base: self.hash };
        }
    }
}
