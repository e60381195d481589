use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::{NodeId, Version};
use quorate_wire::Program;

use super::*;
use crate::{Announcing, Environment, Records, check_pages, instruction};

const NONE: [&str; 0] = [];

#[derive(Clone, Debug, Default)]
struct Keyspace {
    records: BTreeMap<Bytes, Stored>,
    absent: Stored,
    announcing: Announcing,
    wall_ms: u64,
    commits: u64,
}

impl Records for Keyspace {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        Some(self.records.get(key).unwrap_or(&self.absent))
    }
}

impl Keyspace {
    fn with_flags(flags: &str) -> Keyspace {
        let mut keyspace = Keyspace::default();
        keyspace.set_flags(flags);
        keyspace
    }

    fn set_flags(&mut self, flags: &str) {
        let listed_since = flags.contains(['x', 'A']).then_some(Timestamp(self.commits));
        self.announcing = Announcing { flags: flags.parse().unwrap(), listed_since };
    }

    fn commit(&mut self, run: impl FnOnce(&mut Database)) -> Vec<String> {
        self.commits += 1;
        let conditions = Conditions {
            wall_ms: self.wall_ms,
            value_bytes_max: 1 << 20,
            page_bytes: 64,
            version: Version::new(Timestamp(self.commits), NodeId(1)),
            flushed: Timestamp(0),
            allowance: None,
        };
        let mut database = Database::new(Arc::new(self.clone()), conditions);
        database.announce(self.announcing);
        run(&mut database);
        let finished = database.finish();
        self.records.extend(finished.writes);
        check_pages(&self.records).unwrap();
        finished.events.iter().map(|event| format!("{} {}", event.name, event.key.escape_ascii())).collect()
    }

    /// The events of a transaction, whose commands are separated by `; `.
    fn call(&mut self, commands: &str) -> Vec<String> {
        let instructions = commands.split("; ").map(|line| instruction(line.split(' '))).collect();
        let program = Program { instructions, may_write: true, ..Program::default() };
        self.commit(|database| drop(database.run_program(&program, &mut Environment::default())))
    }

    /// The events of all that is due at `wall_ms`.
    fn wait_until(&mut self, wall_ms: u64) -> Vec<String> {
        self.wall_ms = wall_ms;
        let (mut events, mut next_ms) = (Vec::new(), Some(0));
        while next_ms.is_some_and(|at_ms| at_ms <= wall_ms) {
            events.extend(self.commit(|database| next_ms = database.free_due()));
        }
        events
    }
}

#[test]
fn only_keys_that_reach_their_last_expiry_are_announced_even_if_they_were_purged() {
    let mut keyspace = Keyspace::with_flags("Ex");
    for key in ["purged", "deleted", "kept", "replaced", "later", "sooner", "old"] {
        assert_eq!(keyspace.call(&format!("SET {key} 1 PX 100")), NONE);
    }
    keyspace.call(
        "DEL deleted; PERSIST kept; SET replaced 2; PEXPIRE later 200; PEXPIRE sooner 50; RENAME old new",
    );
    keyspace.records.remove(&b"purged"[..]);
    assert_eq!(keyspace.wait_until(99), ["expired sooner"]);
    assert_eq!(keyspace.wait_until(199), ["expired new", "expired purged"]);
    assert_eq!(keyspace.wait_until(200), ["expired later"]);
    assert_eq!(check_pages(&keyspace.records), Ok(None));
}

#[test]
fn a_write_over_an_expired_key_announces_it_first_and_once() {
    let large = format!("RPUSH k{}", " element".repeat(200));
    for (creation, is_announced_before) in
        ["SET k 1", &large].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let mut keyspace = Keyspace::with_flags("EA");
        keyspace.call(&format!("{creation}; PEXPIRE k 100"));
        keyspace.wall_ms = 100;
        let mut events = if is_announced_before { keyspace.wait_until(100) } else { Vec::new() };
        events.extend(keyspace.call("DEL k; SET k 2 PX 100"));
        events.extend(keyspace.wait_until(199));
        assert_eq!(events, ["expired k", "set k", "expire k"]);
        assert_eq!(keyspace.wait_until(1_000), ["expired k"]);
    }
}

#[test]
fn a_key_that_was_deleted_while_notifications_were_off_does_not_expire() {
    let mut keyspace = Keyspace::with_flags("Egx");
    keyspace.call("SET deleted 1 PX 100; SET kept 1 PX 100");
    keyspace.set_flags("");
    assert_eq!(keyspace.call("DEL deleted"), NONE);
    keyspace.set_flags("Egx");
    keyspace.commit(|database| assert_eq!(database.list_expiring(&["deleted".into(), "kept".into()]), 2));
    assert_eq!(keyspace.wait_until(100), ["expired kept"]);
}

#[test]
fn keys_that_expire_at_once_are_announced_in_bounded_commits_and_leave_no_pages() {
    let mut keyspace = Keyspace::with_flags("Ex");
    keyspace.call(&(0..600).map(|key| format!("SET {key:03} 1 PX 100")).collect::<Vec<_>>().join("; "));
    keyspace.wall_ms = 100;
    assert_eq!(keyspace.commit(|database| _ = database.free_due()).len(), 256);
    assert_eq!(keyspace.wait_until(100), (256..600).map(|key| format!("expired {key}")).collect::<Vec<_>>());
    assert_eq!(keyspace.records.values().filter(|stored| stored.value.is_some()).count(), 600);
}

#[test]
fn an_aborted_transaction_has_no_events_and_without_flags_an_expiry_writes_only_its_key() {
    let mut keyspace = Keyspace::with_flags("EA");
    assert_eq!(keyspace.call("SET a 1; COPY a b DB 1"), NONE);
    keyspace.set_flags("");
    assert_eq!(keyspace.call("SET a 1 PX 100"), NONE);
    assert_eq!(keyspace.records.len(), 1);
}
