//! Reads older plan files, which took the kinds of keyspaces from their names and asked for a restore by a text.

use super::{Action, Plan};
use crate::cluster::KeyspaceKind;

impl Plan {
    /// Sets [`Plan::restore`] if a step says so, as those of the random plans of release 0.5.0 do.
    pub(super) fn infer_restore(&mut self) {
        const RESTORE: &str = "at the end, all nodes are backed up and restored";
        self.restore |=
            self.steps.iter().any(|step| matches!(&step.act, Action::Say(text) if text == RESTORE));
    }

    /// Lets a name that begins with `cache` or `serial` decide the kind, if the plan has such clients and sets no kinds. Release
    /// 0.3.0 had no such clients, so the keyspaces of its plans stay ordinary.
    pub(super) fn infer_kinds(&mut self) {
        if !self.kinds.by_name.is_empty() {
            return;
        }
        let has_cache_clients = self.steps.iter().any(|step| matches!(step.act, Action::Cache(_)));
        let has_serial_clients = self.steps.iter().any(|step| matches!(step.act, Action::Serial(_)));
        let names = self.cluster.keyspaces.iter().map(|space| &space.name);
        for name in names.filter(|name| KeyspaceKind::of_name(name) == KeyspaceKind::Ordinary) {
            if has_cache_clients && name.starts_with("cache") {
                self.kinds.by_name.insert(name.clone(), KeyspaceKind::Cache);
            } else if has_serial_clients && name.starts_with("serial") {
                self.kinds.by_name.insert(name.clone(), KeyspaceKind::Serial { page_bytes: None });
            }
        }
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
            assert_eq!(plan.kinds.of(&plan.cluster.keyspaces[0]), kind, "{name} {rest}");
            let topology = plan.first_topology().unwrap();
            let options = &topology.keyspaces().next().unwrap().entry.spec.options;
            assert_eq!(
                (options.cache_bytes_max.is_some(), options.serial),
                (kind.is_cache(), kind.is_serial())
            );
            assert_eq!(Plan::parse(&plan.to_toml()).unwrap(), plan);
        }
    }

    #[test]
    fn a_kind_that_does_not_fit_is_refused() {
        for (rest, why) in [
            ("kinds.job = 'cache'", "a kind is set for \"job\", but there is no such keyspace"),
            ("kinds.ordered = ['job']", "a kind is set for \"job\", but there is no such keyspace"),
            ("kinds.jobs.serial.page_bytes = 0", "page_bytes = 0 is not within 64 to 65536"),
            (CACHE_CLIENTS, "keyspace 0 is no cache; set its kind in [kinds]"),
        ] {
            let error = parse("jobs", rest).unwrap_err().to_string();
            assert!(error.ends_with(why), "{error}");
        }
    }
}
