//! The transactions of the fake node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Conditions, Database, Records, Stored};
use quorate_types::{DefaultTtl, Expiry, KeyspacePolicy, NodeId, Record, Timestamp, Version};
use quorate_wire::{Executed, Program, ResponseBody};

use super::{TestClient, WALL_MS};
use crate::connection::tests::scripts::environment;

/// The records of the node, and the state of every other key.
#[derive(Debug)]
struct AllRecords(BTreeMap<Bytes, Stored>, Stored);

impl Records for AllRecords {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.0.get(key).or(Some(&self.1))
    }
}

impl TestClient {
    /// In a keyspace with transactions, in which a write counts as old after 15 s.
    pub fn with_transactions() -> TestClient {
        let mut settings = (*TestClient::new().settings).clone();
        (settings.about.has_transactions, settings.about.purge_delay) = (true, Duration::from_secs(30));
        let mut client = TestClient::of(settings);
        client.connection.set_policy(Some(KeyspacePolicy::default()));
        client
    }

    /// Sets `key` as another client would have done `age_ms` ago.
    pub fn set_by_other(&mut self, key: &'static str, value: &'static str, age_ms: u64) {
        self.stamps += 1;
        let version = Version::new(Timestamp::from_parts(WALL_MS - age_ms, self.stamps as u16), NodeId(2));
        let record = Record { version, value: Some(value.into()), expiry: Expiry { version, at_ms: None } };
        self.records.insert(key.into(), record);
    }

    /// Runs a program on any keys.
    pub(super) fn transact(&mut self, program: &Program) -> ResponseBody {
        let stored = |record: &Record| Stored {
            value: record.value.clone(),
            expires_at_ms: record.expiry.at_ms,
            version: Some(record.version),
        };
        let all = self.records.iter().map(|(key, record)| (key.clone(), stored(record))).collect();
        let version = self.stamp();
        let conditions = Conditions {
            wall_ms: WALL_MS,
            value_bytes_max: 1 << 20,
            page_bytes: 1 << 10,
            version,
            flushed: Timestamp(0),
            allowance: None,
        };
        let mut database =
            Database::flat(Arc::new(AllRecords(all, Stored::default())), conditions, DefaultTtl::default());
        let output = database.run_program(program, &mut environment());
        let writes = database.finish().writes;
        let mut executed = Executed::new(output, !writes.is_empty(), None);
        for (key, Stored { value, expires_at_ms, .. }) in writes {
            executed.key_versions.push((key.clone(), version));
            self.records
                .insert(key, Record { version, value, expiry: Expiry { version, at_ms: expires_at_ms } });
        }
        ResponseBody::Executed(Box::new(executed))
    }
}
