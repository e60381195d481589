//! Runs requests as a runner does: it reads the records that a run has guessed, and runs again if one of them exists.

mod backlogs;
mod costs;
mod faults;
mod model;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::{Output, Program, Reply};

use super::{PageId, check_pages};
use crate::{Conditions, Database, Environment, Finished, OwnedArgs, Records, Stored};

#[derive(Debug, Default)]
struct Cache(BTreeMap<Bytes, Stored>);

impl Records for Cache {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.0.get(key)
    }
}

struct Keyspace {
    records: BTreeMap<Bytes, Stored>,
    cache: Arc<Cache>,
    conditions: Conditions,
    environment: Environment,
    /// Whether it also reads the records that a run suggests.
    reads_ahead: bool,
    /// The last run, and how many runs its request needed.
    last: Finished,
    runs: usize,
}

impl Keyspace {
    fn new(page_bytes: usize) -> Keyspace {
        let version = Version::new(Timestamp(1), NodeId(7));
        let conditions = Conditions {
            wall_ms: 1_000,
            value_bytes_max: 8 << 20,
            page_bytes,
            version,
            flushed: Timestamp(0),
            allowance: None,
        };
        let (records, cache, environment, last) = Default::default();
        Keyspace { records, cache, conditions, environment, reads_ahead: false, last, runs: 0 }
    }

    fn commit<T>(&mut self, run: impl Fn(&mut Database, &mut Environment) -> T) -> T {
        self.conditions.version.timestamp.0 += 1;
        for runs in 1..=64 {
            let mut database = Database::new(self.cache.clone(), self.conditions);
            let result = run(&mut database, &mut self.environment);
            (self.last, self.runs) = (database.finish(), runs);
            let cache = &mut Arc::get_mut(&mut self.cache).expect("the run has released the records").0;
            let read = |name: &Bytes| (name.clone(), self.records.get(name).cloned().unwrap_or_default());
            cache.extend(self.last.guessed.iter().map(|guess| read(&guess.key)));
            cache.extend(self.last.ahead.iter().filter(|_| self.reads_ahead).map(read));
            if self.last.guessed.iter().any(|guess| self.records.contains_key(&guess.key)) {
                continue;
            }
            assert!(self.last.refusal.is_none() || self.last.writes.is_empty());
            for (name, stored) in self.last.writes.clone() {
                cache.insert(name.clone(), stored.clone());
                if stored.value.is_some() {
                    self.records.insert(name, stored)
                } else {
                    self.records.remove(&name)
                };
            }
            return result;
        }
        panic!("the request needs too many runs");
    }

    fn transaction(&mut self, commands: &[OwnedArgs]) -> Vec<Reply> {
        let instructions = commands.iter().map(|words| words.args().to_instruction()).collect();
        let program = Program { instructions, may_write: true, ..Program::default() };
        match self.commit(|database, environment| database.run_program(&program, environment)) {
            Output::Finished { replies, .. } => replies,
            Output::Aborted { error, .. } => vec![Reply::Error(error)],
            Output::WatchFailed => unreachable!("no key is watched"),
        }
    }

    fn call(&mut self, line: &str) -> Reply {
        self.transaction(&[line.split(' ').collect()]).remove(0)
    }

    /// Runs `command` with the arguments that `template` gives for each number below `count`, which takes the place of `#`.
    fn fill(&mut self, command: &str, template: &str, count: usize) {
        for start in (0..count).step_by(2_000) {
            let words = (start..count.min(start + 2_000))
                .map(|number| template.replace('#', &format!("{number:07}")));
            let reply = self.call(&format!("{command} {}", words.collect::<Vec<_>>().join(" ")));
            assert!(matches!(reply, Reply::Integer(_)), "{reply:?}");
        }
    }

    fn forget(&mut self) {
        self.cache = Arc::default();
    }

    /// Frees all that is due, and checks the pages before and after each step.
    fn free(&mut self) {
        while check_pages(&self.records).unwrap().is_some_and(|at_ms| at_ms <= self.conditions.wall_ms) {
            assert_eq!(self.commit(|database, _| database.free_due()), Some(self.conditions.wall_ms));
            assert!(!self.last.grows && self.last.refusal.is_none());
        }
        assert_eq!(Ok(self.commit(|database, _| database.free_due())), check_pages(&self.records));
        assert_eq!(self.last.writes, []);
    }

    fn pages(&self) -> Vec<Bytes> {
        self.records.keys().filter(|name| PageId::from_key(name).is_some()).cloned().collect()
    }

    fn written_bytes(&self) -> usize {
        self.last
            .writes
            .iter()
            .map(|(name, stored)| name.len() + stored.value.as_ref().map_or(0, Bytes::len))
            .sum()
    }
}

fn error_of(reply: Reply) -> String {
    if let Reply::Error(error) = reply { error } else { panic!("{reply:?} is no error") }
}

fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|digit| char::from_digit(digit.into(), 16).unwrap())
        .collect()
}

#[test]
fn heads_pages_and_due_have_the_documented_bytes() {
    let mut keyspace = Keyspace::new(20);
    let lines = ["ZADD z 1 aa 1 ab 1 ba 2 bb 2 ca 2 cb 3 da", "PEXPIREAT z 4096"];
    keyspace.transaction(&lines.map(|line| line.split(' ').collect()));
    let line = |(name, stored): (&Bytes, &Stored)| {
        format!("{} {}\n", hex(name), hex(stored.value.as_ref().unwrap()))
    };
    let found: String = keyspace.records.iter().map(line).collect();
    assert!(found == include_str!("tests/records.hex"), "{found}");
}
