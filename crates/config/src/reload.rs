//! What a reload makes of a changed configuration. `table.rs` marks the settings that follow it.
//!
//! Invariants:
//! - the configuration after a reload is one with which the node could have started;
//! - the delay of purges that the node started with covers its deadline, and its limits have room for its largest value.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Config, check, reloadable};

/// Whether the setting with this path, such as `limits.requests_max`, follows a reload.
pub(super) fn is_reloadable(path: &str) -> bool {
    reloadable().any(|(known, _)| *known == path)
}

/// What a reload makes of a changed configuration.
#[derive(Debug)]
pub struct ReloadPlan {
    /// The configuration after the reload.
    pub config: Config,
    /// The settings that change, as `path = value`.
    pub applied: Vec<String>,
    /// The paths of the settings that stay different from the file. Of a keyspace, only `compression` is compared.
    pub needs_restart: Vec<String>,
}

/// A node as it was started.
pub struct Started<'a> {
    /// Its name.
    pub node: &'a str,
    /// Its configuration at the start.
    pub config: &'a Config,
    /// The largest value that a configuration allows on this machine.
    pub value_bytes_max: fn(&Config) -> u32,
}

impl Started<'_> {
    /// Whether the node can go on with `config` without a restart.
    fn allows(&self, config: &Config) -> bool {
        // A write that outlives the delay could bring a purged key back, and purges that are under way count on the old one.
        config.purge_delay() <= self.config.purge_delay()
            // The other members have been told that they may send such values.
            && (self.value_bytes_max)(config) >= (self.value_bytes_max)(self.config)
            && check::problems(config).len() <= check::problems(self.config).len()
    }

    /// Plans the change from the configuration in force to `wanted`.
    pub fn plan(&self, current: &Config, wanted: &Config) -> ReloadPlan {
        let (mut config, mut left) = (current.clone(), differing(current, wanted));
        // One setting may make room for another, as `bodies_bytes_max` does for `body_bytes_max`.
        while let Some(next) = self.with_one_more(&config, wanted, &mut left) {
            config = next;
        }
        // Whether a key is set can matter even if its value is the default, as with `checkpoint_interval`.
        let follows = |path: &String| is_reloadable(path) && !left.contains_key(path);
        config.origins.retain(|path, _| !follows(path));
        config.origins.extend(wanted.origins.clone().into_iter().filter(|(path, _)| follows(path)));
        let applied =
            differing(current, &config).into_iter().map(|(path, value)| format!("{path} = {value}"));
        let mut needs_restart: Vec<_> = left.into_keys().filter(|path| self.is_read_at_start(path)).collect();
        if (self.value_bytes_max)(wanted) != (self.value_bytes_max)(self.config) {
            needs_restart.push("limits.value_bytes_max".to_owned());
        }
        needs_restart.sort();
        needs_restart.dedup();
        ReloadPlan { applied: applied.collect(), config, needs_restart }
    }

    /// `config` with one more of the settings that are `left`, if any can be applied.
    fn with_one_more(
        &self,
        config: &Config,
        wanted: &Config,
        left: &mut BTreeMap<String, String>,
    ) -> Option<Config> {
        let mut changed = reloadable().filter(|(path, _)| left.contains_key(*path));
        let (path, next) = changed.find_map(|(path, copy)| {
            let mut next = config.clone();
            copy(&mut next, wanted);
            self.allows(&next).then_some((*path, next))
        })?;
        left.remove(path);
        Some(next)
    }

    /// Whether a restart would apply a change of `path`. Members and keyspaces are otherwise up to the cluster.
    fn is_read_at_start(&self, path: &str) -> bool {
        let (table, key) = path.rsplit_once('.').unwrap_or_default();
        match table.split_once('.') {
            Some(("node", id)) => {
                key == "addr" || id == self.node && !matches!(key, "capacity" | "zone" | "datacenter")
            }
            Some(_) => key == "compression",
            None => true,
        }
    }
}

/// The settings that both have with different values, and their values in `new`.
fn differing(old: &Config, new: &Config) -> BTreeMap<String, String> {
    let values = |config: &Config| config.shown().into_iter().map(|shown| (shown.path, shown.value));
    let old: BTreeMap<_, _> = values(old).collect();
    values(new).filter(|(path, value)| old.get(path).is_some_and(|old| old != value)).collect()
}

impl Config {
    /// `purge_delay`, raised to twice the longest time that a write can be in transit by the clock of any node.
    pub fn purge_delay(&self) -> Duration {
        self.repair.purge_delay.max(2 * (self.limits.request_deadline + self.clock.clock_skew_max))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn config(settings: &str) -> Config {
        let node = "[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:1\"\n[[keyspace]]\nn = 1\n";
        Config::parse(&format!("{settings}\n{node}"), Path::new("")).unwrap()
    }

    /// What a node that started with `old` applies of `new`, and what it does not.
    fn planned(old: &str, new: &str) -> [String; 2] {
        let (old, value_bytes_max) = (config(old), |config: &Config| config.own_value_limit(8 << 30).bytes);
        let plan = Started { node: "n1", config: &old, value_bytes_max }.plan(&old, &config(new));
        [plan.applied.join(", "), plan.needs_restart.join(", ")]
    }

    #[test]
    fn a_deadline_follows_only_as_far_as_the_running_purge_delay_covers_it() {
        let deadline = |seconds| format!("[limits]\nrequest_deadline = \"{seconds}s\"\n");
        assert_eq!(planned("", &deadline(10)), ["limits.request_deadline = \"10s\"", ""]);
        assert_eq!(planned("", &deadline(11)), ["", "limits.request_deadline"]);
        let both = deadline(11) + "[repair]\npurge_delay = \"1m\"";
        assert_eq!(planned("", &both), ["", "limits.request_deadline, repair.purge_delay"]);
        assert_eq!(planned(&deadline(50), &deadline(40)), ["limits.request_deadline = \"40s\"", ""]);
    }

    #[test]
    fn a_setting_that_contradicts_one_in_force_waits_for_the_restart() {
        let pings = "[liveness]\nping_every = \"50ms\"\nsilent_after = \"100ms\"";
        assert_eq!(planned("", pings), ["", "liveness.ping_every, liveness.silent_after"]);
        let replies = "[resp]\noutput_bytes_max = \"2MiB\"";
        assert_eq!(planned("", replies), ["", "limits.value_bytes_max, resp.output_bytes_max"]);
        let bodies = "[http]\nbody_bytes_max = \"1MiB\"\nbodies_bytes_max = \"1MiB\"";
        assert_eq!([planned("", bodies)[1].as_str(), &planned(bodies, "")[1]], ["", ""]);
    }

    #[test]
    fn checkpoints_are_deferred_only_while_their_interval_is_not_set() {
        let (unset, set) = (config(""), config("[checkpoint]\ncheckpoint_interval = \"500ms\""));
        let started = Started { node: "n1", config: &unset, value_bytes_max: |_| 1 };
        let reloaded = |old, new| started.plan(old, new).config.light_checkpoint_interval();
        assert_eq!([reloaded(&unset, &set), reloaded(&set, &unset)], [None, Some(Duration::from_secs(5))]);
        assert_eq!(config("[wal]\nsync = \"os\"").light_checkpoint_interval(), None);
        let quick_purges = config("[repair]\npurge_delay = \"16s\"");
        assert_eq!(quick_purges.light_checkpoint_interval(), Some(Duration::from_secs(4)));
    }

    #[test]
    fn a_private_key_follows_only_if_it_is_marked_as_reloadable() {
        let both = "[limits]\nwatch_keys_max = 7\nserial_page_bytes = \"4KiB\"";
        assert_eq!(planned("", both), ["limits.watch_keys_max = 7", "limits.serial_page_bytes"]);
    }

    #[test]
    fn the_manual_lists_exactly_the_settings_that_follow_a_reload() {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/configure.md");
        let page = std::fs::read_to_string(page).unwrap();
        let rows = page.lines().filter_map(|line| line.strip_prefix("| `[")?.split_once("]` |"));
        let listed = rows.flat_map(|(section, keys)| {
            keys.split('`').skip(1).step_by(2).map(move |key| format!("{section}.{key}"))
        });
        let shown = config("").shown().into_iter().map(|shown| shown.path).filter(|path| is_reloadable(path));
        let shown: Vec<_> = shown.collect();
        assert_eq!((listed.collect::<Vec<_>>(), reloadable().count()), (shown.clone(), shown.len()));
    }
}
