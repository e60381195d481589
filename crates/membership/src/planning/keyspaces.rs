//! Plans changes of keyspaces.

use quorate_types::limits::REPLICAS_MAX;
use quorate_types::{KeyspaceId, KeyspacePolicy, Level};
use quorate_wire::ChangeRefusedKind::{Conflict, Exists, Invalid, NotFound};
use quorate_wire::{ChangeRefused, KeyspaceSettings, KeyspaceSpec};

use super::{Planner, check_name, listed};

/// Most keyspaces. From its first key on, each takes 400 KB on every node.
const KEYSPACES_MAX: usize = 1_024;

impl Planner<'_> {
    pub(super) fn create(&mut self, name: &str, settings: KeyspaceSettings) -> Result<String, ChangeRefused> {
        check_name(name)?;
        if self.keyspace(name).is_ok() {
            return Err(
                Exists.because(format!("keyspace {name} exists"), "change it with `kvctl keyspace alter`")
            );
        }
        let id = KeyspaceId::of_name(name);
        let related = [id, id.for_stand_ins(), id.for_votes(), id.for_stand_ins().for_votes()];
        let is_taken = related.iter().any(|id| self.topology.keyspace(*id).is_some());
        if is_taken || related[1..].iter().any(|id| self.topology.dropped().contains(id)) {
            return Err(Conflict
                .because(format!("{name} has the same hash as another keyspace"), "choose another name"));
        }
        if self.goal.keyspaces.len() >= KEYSPACES_MAX {
            return Err(
                Conflict.because(format!("keyspaces_max = {KEYSPACES_MAX} is reached"), "drop a keyspace")
            );
        }
        let default = KeyspacePolicy::default();
        let policy =
            settings.applied_to(KeyspacePolicy { n: default.n.min(self.active().count()), ..default });
        self.check_policy(policy, 0)?;
        self.goal.keyspaces.push(KeyspaceSpec::new(name, policy));
        self.goal.keyspaces.sort_by_key(|spec| spec.id);
        Ok(format!("create keyspace {name} with n = {}", policy.n))
    }

    pub(super) fn alter(&mut self, name: &str, settings: KeyspaceSettings) -> Result<String, ChangeRefused> {
        let at = self.keyspace(name)?;
        let KeyspaceSpec { id, policy: old, .. } = self.goal.keyspaces[at];
        if settings == KeyspaceSettings::default() {
            return Err(Invalid.because("no setting is given", "give n, a level or a strategy"));
        }
        let policy = settings.applied_to(old);
        if policy.conflict != old.conflict {
            let problem = format!("keyspace {name} has conflict = {}, which can't be changed", old.conflict);
            return Err(Conflict.because(problem, "create another keyspace, and copy the data"));
        }
        self.check_policy(policy, old.n)?;
        let places = self.topology.keyspace(id).into_iter().flat_map(crate::Placement::misplaced);
        let fewest = places.map(|(_, place)| place.replicas.len()).fold(old.n, usize::min);
        let mut levels = [settings.read_level, settings.write_level].into_iter().flatten();
        if let Some(level) = levels.find(|level| level.required(fewest).is_err()) {
            let problem =
                format!("{level} would fail while partitions of {name} have only {fewest} replicas");
            return Err(Conflict.because(problem, "raise n first, and the level when the copies are made"));
        }
        self.goal.keyspaces[at].policy = policy;
        Ok(format!("alter keyspace {name} to {settings}"))
    }

    pub(super) fn drop_unprotected(&mut self, name: &str) -> Result<String, ChangeRefused> {
        if self.goal.keyspaces[self.keyspace(name)?].policy.protect {
            return Err(Conflict
                .because(format!("keyspace {name} is protected"), "add --force to drop it with its data"));
        }
        self.drop_keyspace(name)
    }

    pub(super) fn drop_keyspace(&mut self, name: &str) -> Result<String, ChangeRefused> {
        self.goal.keyspaces.remove(self.keyspace(name)?);
        if self.goal.keyspaces.is_empty() {
            return Err(
                Conflict.because(format!("{name} is the only keyspace"), "empty it with `kvctl truncate`")
            );
        }
        Ok(format!("drop keyspace {name}"))
    }

    fn keyspace(&self, name: &str) -> Result<usize, ChangeRefused> {
        let names = || self.goal.keyspaces.iter().map(|spec| &spec.name);
        let unknown = || {
            NotFound.because(
                format!("there is no keyspace {name}"),
                format!("the keyspaces are {}", listed(names())),
            )
        };
        names().position(|known| known == name).ok_or_else(unknown)
    }

    /// `old_n` is accepted even with too few nodes, as after a forced change.
    fn check_policy(&self, policy: KeyspacePolicy, old_n: usize) -> Result<(), ChangeRefused> {
        let (n, nodes) = (policy.n, self.active().count());
        if !(1..=REPLICAS_MAX).contains(&n) {
            return Err(
                Invalid.because(format!("n = {n} is out of range"), format!("use 1 to {REPLICAS_MAX}"))
            );
        }
        if n > nodes.max(old_n) {
            return Err(Conflict
                .because(format!("n = {n} needs {n} nodes, and there are {nodes}"), "add nodes first"));
        }
        if policy.has_siblings() && [policy.read_level, policy.write_level].contains(&Level::Linearizable) {
            return Err(Invalid.because("a keyspace with siblings can't be LINEARIZABLE", "use QUORUM"));
        }
        match [policy.read_level, policy.write_level].into_iter().find(|level| level.required(n).is_err()) {
            Some(level) => {
                Err(Invalid
                    .because(format!("level {level} can't be met with n = {n}"), "change the level too"))
            }
            None => Ok(()),
        }
    }
}
