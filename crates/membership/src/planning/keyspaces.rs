//! Plans changes of keyspaces.

use quorate_types::{Copies, KeyspaceId, Level};
use quorate_wire::ChangeRefusedKind::{Conflict, Exists, Invalid, NotFound, Unavailable};
use quorate_wire::{CACHE_TOO_SMALL, ChangeRefused, Conversion, KeyspaceEdit, KeyspaceSpec};

use super::{Planner, check_name, listed};

/// Most keyspaces. From its first key on, each takes 400 KB on every node.
const KEYSPACES_MAX: usize = 1_024;

impl Planner<'_> {
    pub(super) fn create(&mut self, name: &str, edit: &KeyspaceEdit) -> Result<String, ChangeRefused> {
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
        let mut spec = edit.new_keyspace(name);
        let copies = if edit.copies.is_none() {
            let datacenter = self.datacenter_with_all_copies()?;
            // A cluster that is still growing to the usual copies gives them to a new keyspace too.
            let usual = spec.policy.n;
            let is_in_use = self.goal.keyspaces.iter().any(|other| other.policy.n == usual);
            let n = edit.n.unwrap_or(if is_in_use { usual } else { usual.min(self.active_in(&datacenter)) });
            spec.set_copies(Copies::only_in(&datacenter, n));
            format!("n = {n}")
        } else {
            format!("copies {}", spec.copies())
        };
        self.check_copies(edit, &spec, &Copies::default())?;
        check_levels(&spec)?;
        check_options(edit, &spec)?;
        self.goal.keyspaces.push(spec);
        self.goal.keyspaces.sort_by_key(|spec| spec.id);
        Ok(format!("create keyspace {name} with {copies}"))
    }

    pub(super) fn alter(&mut self, name: &str, edit: &KeyspaceEdit) -> Result<String, ChangeRefused> {
        let at = self.keyspace(name)?;
        let old = &self.goal.keyspaces[at];
        if *edit == KeyspaceEdit::default() {
            return Err(Invalid.because("no setting is given", "give n, a level or a strategy"));
        }
        let mut spec = edit.applied_to(old);
        if spec.policy.conflict != old.policy.conflict {
            let problem =
                format!("keyspace {name} has conflict = {}, which can't be changed", old.policy.conflict);
            return Err(Conflict.because(problem, "create another keyspace, and copy the data"));
        }
        if spec.is_cache() && !old.is_cache() {
            let problem =
                format!("keyspace {name} is no cache, and can't become one, because it would lose keys");
            return Err(Conflict.because(problem, "create another keyspace with --cache-bytes-max"));
        }
        if spec.is_serial() && !old.is_serial() {
            return self.convert(at, &spec);
        }
        if old.is_serial() && !spec.is_serial() {
            let problem = format!("keyspace {name} has serial = true, which can't be changed");
            return Err(Conflict.because(
                problem,
                "create another keyspace, and copy the data with `kvctl export` and `import`",
            ));
        }
        check_options(edit, &spec)?;
        // With one data centre left, there is no other home to choose.
        if edit.home.is_none() && spec.counted_copies() == 0 && spec.copies().only_datacenter().is_some() {
            spec.policy.home.0 = None;
        }
        self.check_copies(edit, &spec, &old.copies())?;
        check_levels(&spec)?;
        let places = self.topology.keyspace(old.id).into_iter().flat_map(crate::Placement::misplaced);
        let counted = places.map(|(_, place)| self.topology.within(place.home, &place.replicas).count());
        let fewest = counted.fold(old.counted_copies(), usize::min);
        let mut levels = [edit.read_level, edit.write_level].into_iter().flatten();
        if let Some(level) = levels.find(|level| level.required(fewest).is_err()) {
            let problem =
                format!("{level} would fail while partitions of {name} have only {fewest} replicas");
            return Err(Conflict.because(problem, "raise n first, and the level when the copies are made"));
        }
        if edit.n == Some(1) && spec.home() == old.home() {
            self.confirm_one_copy(at);
        }
        self.goal.keyspaces[at] = spec;
        Ok(format!("alter keyspace {name} to {edit}"))
    }

    /// Begins to make the keyspace at `at` serial. `wanted` is that keyspace with all settings of the request.
    fn convert(&mut self, at: usize, wanted: &KeyspaceSpec) -> Result<String, ChangeRefused> {
        let spec = &mut self.goal.keyspaces[at];
        // They would stay if the conversion is cancelled.
        if KeyspaceEdit::between(spec, wanted).given().count() > 1 {
            return Err(Invalid
                .because("serial can't be changed together with other settings", "change them separately"));
        }
        if let Some((other, _)) = self.topology.conversion() {
            let problem = format!("keyspace {} is becoming serial", other.spec().name);
            return Err(Unavailable.because(problem, "try again in a few seconds"));
        }
        self.topology
            .check_convertible(self.topology.keyspace(spec.id).expect("the goal has no new keyspace"))?;
        spec.conversion = Some(Conversion::Draining { request: self.request });
        Ok(format!("make keyspace {} serial", spec.name))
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
}

fn check_options(edit: &KeyspaceEdit, spec: &KeyspaceSpec) -> Result<(), ChangeRefused> {
    // A size of 0 would turn a cache into a keyspace that has lost keys.
    let is_emptied = edit.cache_bytes_max.is_some() && !spec.is_cache();
    let conflict = if is_emptied { Some(CACHE_TOO_SMALL) } else { spec.conflicting_setting() };
    conflict.map_or(Ok(()), |(key, why)| Err(Invalid.because(why, format!("change {key}"))))
}

/// Refuses default levels that the keyspace can never meet.
pub(super) fn check_levels(spec: &KeyspaceSpec) -> Result<(), ChangeRefused> {
    let (levels, n) = ([spec.read_level(), spec.write_level()], spec.counted_copies());
    if spec.policy.has_siblings() && levels.contains(&Level::Linearizable) {
        return Err(Invalid.because("a keyspace with siblings can't be LINEARIZABLE", "use QUORUM"));
    }
    let Some(level) = levels.into_iter().find(|level| level.required(n).is_err()) else { return Ok(()) };
    let home = spec.home().map(|home| format!(" in the home, {home}")).unwrap_or_default();
    Err(Invalid.because(format!("level {level} can't be met with n = {n}{home}"), "change the level too"))
}
