//! Reads the plan files of releases up to 0.8.0.
//!
//! Their keyspaces have no `kind`. It follows from their names, or from the table `[kinds]`, which has options too.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::IntoDeserializer;
use toml::de::{DeTable, DeValue, Error};

use super::{Action, Plan};
use crate::cluster::KeyspaceKind;

/// The text of the step by which the random plans of 0.5.0 ask for [`Plan::restore`].
const RESTORE: &str = "at the end, all nodes are backed up and restored";

/// What a file says about its keyspaces outside `cluster.keyspaces`: the table `[kinds]`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Kinds {
    ordered: BTreeSet<String>,
    default_ttl: BTreeSet<String>,
    evicts: bool,
    keys_max: Option<u64>,
    #[serde(flatten)]
    by_name: BTreeMap<String, KeyspaceKind>,
    /// The indexes of the keyspaces that state their kind.
    #[serde(skip)]
    stated: BTreeSet<usize>,
}

/// The plan in `text`, and what has yet to be [applied](Kinds::apply) to it.
pub(super) fn parse(text: &str) -> Result<(Plan, Kinds), Error> {
    let mut file = DeTable::parse(text)?;
    let root = file.get_mut();
    let kinds = root.remove("kinds").map(|table| Kinds::deserialize(table.into_deserializer()));
    let mut kinds = kinds.transpose()?.unwrap_or_default();
    let keyspaces = root.get("cluster").and_then(|cluster| cluster.get_ref().get("keyspaces"));
    if let Some(keyspaces) = keyspaces.and_then(|list| list.get_ref().as_array()) {
        kinds.stated =
            (0..keyspaces.len()).filter(|at| keyspaces[*at].get_ref().get("kind").is_some()).collect();
    }
    if let Some(DeValue::Table(storage)) = root.get_mut("storage").map(toml::Spanned::get_mut) {
        // Snapshots precede every deletion.
        storage.remove("undelete");
    }
    Ok((Plan::deserialize(file.into_deserializer())?, kinds))
}

impl Kinds {
    /// Gives the keyspaces of `plan` their kinds and options.
    pub(super) fn apply(&self, plan: &mut Plan) -> Result<(), String> {
        let has_step = |is_meant: fn(&Action) -> bool| plan.steps.iter().any(|step| is_meant(&step.act));
        plan.restore |= has_step(|act| matches!(act, Action::Say(text) if text == RESTORE));
        // Release 0.3.0 had no such clients, so in its plans a name that only begins like a kind means nothing.
        let has_cache = self.by_name.is_empty() && has_step(|act| matches!(act, Action::Cache(_)));
        let has_serial = self.by_name.is_empty() && has_step(|act| matches!(act, Action::Serial(_)));
        let of_name = |name: &str| match name.strip_prefix("serial-").and_then(|bytes| bytes.parse().ok()) {
            page_bytes @ Some(_) => KeyspaceKind::Serial { page_bytes },
            None if name == "serial" || has_serial && name.starts_with("serial") => {
                KeyspaceKind::Serial { page_bytes: None }
            }
            None if name == "cache" || has_cache && name.starts_with("cache") => KeyspaceKind::Cache,
            None => KeyspaceKind::Ordinary,
        };
        let keyspaces = &mut plan.cluster.keyspaces;
        let mut names = self.by_name.keys().chain(&self.ordered).chain(&self.default_ttl);
        if let Some(name) = names.find(|name| keyspaces.iter().all(|space| space.name != **name)) {
            return Err(format!("a kind is set for {name:?}, but there is no such keyspace"));
        }
        for (at, space) in keyspaces.iter_mut().enumerate() {
            if !self.stated.contains(&at) {
                space.kind = match self.by_name.get(&space.name).copied().unwrap_or(of_name(&space.name)) {
                    KeyspaceKind::Ordinary if space.name.starts_with("siblings") => KeyspaceKind::Siblings,
                    kind => kind,
                };
            }
            space.ordered |= self.ordered.contains(&space.name);
            space.default_ttl |= self.default_ttl.contains(&space.name);
            if self.evicts && space.kind.is_serial() {
                space.keys_max = self.keys_max.or(Some(100));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::PlanInvalid;

    const CACHE_CLIENTS: &str = "[[step]]\nat_ms = 0\ndo.cache = { space = 0, every_ms = 20, for_ms = 100 }";
    const SERIAL_CLIENTS: &str =
        "[[step]]\nat_ms = 0\ndo.serial = { every_ms = 20, for_ms = 100, what = ['lists'] }";

    fn parse(name: &str, rest: &str) -> Result<Plan, PlanInvalid> {
        Plan::parse(&format!("seed = 1\nrun_ms = 100\ncluster.keyspaces = [{{ name = '{name}' }}]\n{rest}"))
    }

    #[test]
    fn a_kind_comes_from_its_setting_or_from_a_name_as_the_plans_of_releases_meant_it() {
        let serial = |page_bytes| KeyspaceKind::Serial { page_bytes };
        for (name, rest, kind) in [
            ("cached_pages", "", KeyspaceKind::Ordinary),
            ("serial_numbers", "", KeyspaceKind::Ordinary),
            ("cache", "", KeyspaceKind::Cache),
            ("siblings-2", "", KeyspaceKind::Siblings),
            ("serial", "", serial(None)),
            ("serial-64", SERIAL_CLIENTS, serial(Some(64))),
            ("cached_pages", CACHE_CLIENTS, KeyspaceKind::Cache),
            ("serial_numbers", SERIAL_CLIENTS, serial(None)),
            ("cache", "kinds.cache = 'ordinary'", KeyspaceKind::Ordinary),
            ("pages", "kinds.pages = 'cache'", KeyspaceKind::Cache),
            ("jobs", "kinds.jobs.serial = {}", serial(None)),
            ("jobs", "kinds.jobs.serial.page_bytes = 128", serial(Some(128))),
        ] {
            let plan = parse(name, rest).unwrap();
            assert_eq!(plan.cluster.keyspaces[0].kind, kind, "{name} {rest}");
            let topology = plan.first_topology().unwrap();
            let spec = topology.keyspaces().next().unwrap().spec();
            assert_eq!((spec.is_cache(), spec.is_serial()), (kind.is_cache(), kind.is_serial()));
            assert_eq!(Plan::parse(&plan.to_toml()).unwrap(), plan);
        }
    }

    #[test]
    fn a_stated_kind_holds_whatever_the_name() {
        for name in ["cache", "serial", "serial-64", "siblings"] {
            let text = format!(
                "seed = 1\nrun_ms = 100\ncluster.keyspaces = [{{ name = '{name}', kind = 'ordinary' }}]"
            );
            assert_eq!(Plan::parse(&text).unwrap().cluster.keyspaces[0].kind, KeyspaceKind::Ordinary);
        }
    }

    #[test]
    fn the_options_of_a_saved_plan_reach_their_keyspaces() {
        let parse = |rest: &str| Plan::parse(&format!("seed = 1\nrun_ms = 100\n{rest}")).unwrap();
        let saved = "cluster.keyspaces = [{ name = 'a' }, { name = 'b' }]\nstorage.undelete = true\n\
            [kinds]\nordered = ['b']\ndefault_ttl = ['a']\nevicts = true\nb.serial = {}";
        let stated = "cluster.keyspaces = [{ name = 'a', default_ttl = true }, \
            { name = 'b', kind.serial = {}, ordered = true, keys_max = 100 }]";
        assert_eq!(parse(saved), parse(stated));
    }

    #[test]
    fn a_kind_that_does_not_fit_is_refused() {
        for (rest, why) in [
            ("kinds.job = 'cache'", "a kind is set for \"job\", but there is no such keyspace"),
            ("kinds.ordered = ['job']", "a kind is set for \"job\", but there is no such keyspace"),
            ("kinds.jobs.serial.page_bytes = 0", "page_bytes = 0 is not within 64 to 65536"),
            (CACHE_CLIENTS, "keyspace 0 is no cache; set its `kind`"),
        ] {
            let error = parse("jobs", rest).unwrap_err().to_string();
            assert!(error.ends_with(why), "{error}");
        }
    }
}
