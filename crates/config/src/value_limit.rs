//! The largest value that the settings and the memory of one node allow.

use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_DEFAULT, VALUE_BYTES_MAX};

use super::Config;

/// More than the bytes of a record beside its key and value.
pub const RECORD_SLACK_BYTES: usize = 4096;
/// A request may be this much larger than its value: keys and the payloads of `RESTORE` need that room.
pub const REQUEST_SLACK_BYTES: u64 = 64 << 10;
/// The memory budget holds this many of the largest values. Under overload, the buffers of clients, links, log and checkpoints
/// were measured to hold about 70 together.
const VALUES_PER_BUDGET: u64 = 128;

/// A limit on values, and the setting from which it follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnValueLimit {
    /// The limit.
    pub bytes: u32,
    /// The name of the setting.
    pub setting: &'static str,
}

impl Config {
    /// Whether `value_bytes_max` is a fixed size.
    pub fn has_value_bytes_max(&self) -> bool {
        self.limits.value_bytes_max.0 > 0
    }

    /// The size of the values that the other settings must have room for.
    pub fn least_value_bytes_max(&self) -> u64 {
        if self.has_value_bytes_max() { self.limits.value_bytes_max.0 } else { VALUE_BYTES_DEFAULT as u64 }
    }

    /// What this node allows with a memory budget of `memory_bytes`.
    pub fn own_value_limit(&self, memory_bytes: u64) -> OwnValueLimit {
        let Config { limits, resp, .. } = self;
        if self.has_value_bytes_max() {
            return OwnValueLimit { bytes: limits.value_bytes_max.0 as u32, setting: "value_bytes_max" };
        }
        let value_in = |request_bytes: u64| request_bytes.saturating_sub(REQUEST_SLACK_BYTES);
        let others = [
            (memory_bytes / VALUES_PER_BUDGET, "memory_bytes_max"),
            (self.record_bytes_max() as u64, "segment_bytes"),
            (value_in(limits.request_bytes_max.0 / self.shards() as u64), "request_bytes_max"),
            (value_in(resp.command_bytes_max.0), "command_bytes_max"),
            (value_in(resp.commands_bytes_max.0), "commands_bytes_max"),
            (resp.output_bytes_max.0, "output_bytes_max"),
        ];
        let lower = others.into_iter().filter(|(bytes, _)| *bytes < VALUE_BYTES_MAX as u64).min();
        let (bytes, setting) = lower.unwrap_or((VALUE_BYTES_MAX as u64, "value_bytes_max"));
        OwnValueLimit { bytes: bytes.max(VALUE_BYTES_DEFAULT as u64) as u32, setting }
    }

    /// The most bytes of values that one record of the log can have.
    pub fn record_bytes_max(&self) -> usize {
        let fitting =
            (self.wal.segment_bytes.0 as usize / 2).saturating_sub(KEY_BYTES_MAX + 2 * RECORD_SLACK_BYTES);
        fitting.min(VALUE_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(settings: &str, memory_mib: u64) -> (u32, &'static str) {
        let node =
            "[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:7381\"\n[[keyspace]]\nn = 1\n[server]\nshards = 2\n";
        let config = Config::parse(&format!("{node}{settings}"), std::path::Path::new(".")).unwrap();
        let limit = config.own_value_limit(memory_mib << 20);
        (limit.bytes >> 10, limit.setting)
    }

    #[test]
    fn unless_it_is_set_the_limit_follows_the_tightest_setting_and_is_at_least_one_mib() {
        assert_eq!(limit("", 1_024), (8_192, "value_bytes_max"));
        assert_eq!(limit("[hints]\nhint_segment_bytes = \"3MiB\"", 1_024), (8_192, "value_bytes_max"));
        assert_eq!(limit("", 512), (4_096, "memory_bytes_max"));
        assert_eq!(limit("", 32), (1_024, "memory_bytes_max"));
        assert_eq!(limit("[wal]\nsegment_bytes = \"4MiB\"", 1_024), (2_008, "segment_bytes"));
        assert_eq!(limit("[limits]\nrequest_bytes_max = \"8MiB\"", 1_024), (4_032, "request_bytes_max"));
        assert_eq!(limit("[resp]\noutput_bytes_max = \"1MiB\"", 1_024), (1_024, "output_bytes_max"));
    }

    #[test]
    fn a_limit_that_is_set_holds_whatever_the_memory() {
        assert_eq!(limit("[limits]\nvalue_bytes_max = \"8MiB\"", 32), (8_192, "value_bytes_max"));
        assert_eq!(limit("[limits]\nvalue_bytes_max = \"2KiB\"", 1_024), (2, "value_bytes_max"));
    }
}
