//! The largest collection of each ordinary keyspace that this node has recently written, if it has reached `value_bytes_warn`.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::Topology;
use quorate_types::{KeyspaceId, Mono};
use quorate_wire::{HotKeys, LargeKey};
use tracing::warn;

use crate::logs::key_in_log;
use crate::mutex::Mutex;

/// How long a collection is reported after its last large write, and the least time between two log lines for a keyspace.
const REPORTED_FOR: Duration = Duration::from_mins(5);

/// A key with the time of its last large write, and that of the last log line.
type Reported = (LargeKey, Mono, Option<Mono>);

#[derive(Debug, Default)]
pub(crate) struct LargeCollections(Mutex<BTreeMap<KeyspaceId, Reported>>);

impl LargeCollections {
    pub(crate) fn on_write(&self, now: Mono, new: LargeKey, topology: &Topology) {
        let mut all = self.0.lock();
        let (known, written, logged) =
            all.entry(new.name.keyspace).or_insert_with(|| (new.clone(), now, None));
        if logged.is_none_or(|at| now.since(at) >= REPORTED_FOR) {
            *logged = Some(now);
            let keyspace = topology.keyspace(new.name.keyspace).map(|it| it.spec().name.as_str());
            let (key, value_bytes) = (key_in_log(&new.name.start), new.bytes);
            warn!(
                keyspace,
                key,
                value_bytes,
                "large collection (value_bytes_warn): each write stores all of it again; use a serial keyspace"
            );
        }
        if new.name == known.name || new.bytes > known.bytes || now.since(*written) >= REPORTED_FOR {
            (*known, *written) = (new, now);
        }
    }

    /// The keys that are still reported. The others are forgotten here, which the check of the node's health does each second.
    pub(crate) fn report(&self, now: Mono, topology: &Topology) -> HotKeys {
        let (mut all, mut report) = (self.0.lock(), HotKeys::default());
        let is_ordinary = |id| topology.keyspace(id).is_some_and(|it| !it.spec().is_serial());
        all.retain(|id, (_, written, _)| now.since(*written) < REPORTED_FOR && is_ordinary(*id));
        report.largest.extend(all.values().map(|(key, ..)| key.clone()));
        report
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::KeyName;

    use super::*;
    use quorate_config::Config;

    #[test]
    fn the_largest_collection_is_reported_until_five_minutes_after_its_last_write() {
        let text =
            "[cluster]\nname = \"a\"\n[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:1\"\n[[keyspace]]\nn = 1\n";
        let topology = Config::parse(text, std::path::Path::new(".")).unwrap().listed_topology();
        let key = |name: &str, bytes| {
            LargeKey::new(KeyName::new(KeyspaceId::of_name("default"), name.as_bytes()), bytes, None)
        };
        let (all, at) = (LargeCollections::default(), |minutes| Mono(0) + Duration::from_mins(minutes));
        for (minute, name, bytes) in [(0, "a", 7), (1, "b", 9), (2, "b", 8), (3, "a", 7)] {
            all.on_write(at(minute), key(name, bytes), &topology);
        }
        assert_eq!(all.report(at(6), &topology).largest, [key("b", 8)]);
        assert_eq!(all.report(at(7), &topology).largest, []);
    }
}
