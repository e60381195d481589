//! A client that writes some keys of each keyspace, and a long list in each serial one, and knows what it must read.

use std::time::Duration;

use bytes::Bytes;
use quorate_commands::instruction;
use quorate_serial::journal_key;
use quorate_types::Level::{self, All, One, Quorum};
use quorate_types::{
    BucketId, Direction, KeyRange, KeyspaceId, PageStart, ReadOutcome, Version, WriteOutcome,
};
use quorate_wire::{
    ExpiryRequest, KeyspaceSpec, PageOutcome, Program, RangeRequest, Reply, RequestBody, ResponseBody,
    ScanContent, ScanScope,
};

use crate::cluster::{Cluster, put_body};
use crate::run::retry::{is_read, is_written, repeat};

/// The time between two attempts of a request.
pub(super) const PAUSE: Duration = Duration::from_millis(500);
/// Enough keys that each node is a replica of some.
const KEYS: usize = 8;
/// Enough elements for several of the small pages that most plans have.
const ELEMENTS: usize = 40;
const READ_LIST: &str = "LRANGE returned 0 -1";

/// What the client has written to one keyspace.
#[derive(Clone)]
pub(super) struct Written {
    pub spec: KeyspaceSpec,
    values: [Option<&'static str>; KEYS],
    list: Option<Vec<Reply>>,
}

impl Written {
    pub fn new(spec: KeyspaceSpec) -> Written {
        Written { spec, values: [None; KEYS], list: None }
    }

    /// Deletes every other key that has a value, gives `value` to the rest, and replaces the list.
    pub fn write(
        &mut self,
        cluster: &mut Cluster,
        by: usize,
        value: &'static str,
        level: Level,
    ) -> Result<(), String> {
        let keyspace = self.spec.id;
        for (number, known) in self.values.iter_mut().enumerate() {
            *known = (known.is_none() || number % 2 == 0).then_some(value);
            let body = match known {
                Some(_) => put_body(keyspace, key(number), value.into(), level),
                None => RequestBody::Delete { keyspace, key: key(number), level: Some(level), version: None },
            };
            repeat(cluster, by, &body, PAUSE, is_written).map_err(|why| format!("a write {why}"))?;
        }
        if self.spec.is_serial() {
            run(cluster, by, keyspace, "DEL returned")?;
            self.push(cluster, by, &[value; ELEMENTS].join(" "))?;
        }
        Ok(())
    }

    pub fn push(&mut self, cluster: &mut Cluster, by: usize, elements: &str) -> Result<(), String> {
        run(cluster, by, self.spec.id, &format!("RPUSH returned {elements}"))?;
        // A push that was repeated may have run twice.
        self.list = Some(run(cluster, by, self.spec.id, READ_LIST)?);
        Ok(())
    }

    pub fn flush(&mut self, cluster: &mut Cluster, by: usize) -> Result<(), String> {
        (self.values, self.list) = ([None; KEYS], None);
        let body = RequestBody::Truncate { keyspace: self.spec.id, level: None, version: None, force: true };
        repeat(cluster, by, &body, PAUSE, is_written).map(drop).map_err(|why| format!("a flush {why}"))
    }

    /// Overwrites all keys at a node that is cut off. These writes must be lost.
    pub fn overwrite_alone(&self, cluster: &mut Cluster, by: usize) {
        for number in 0..KEYS {
            cluster.call(by, put_body(self.spec.id, key(number), "alone".into(), One));
        }
    }

    /// Tries to write a key that is not judged, at a node that is cut off. Returns its version.
    pub fn write_other_key(&self, cluster: &mut Cluster, by: usize, number: usize) -> Option<Version> {
        let body = put_body(self.spec.id, format!("alone-{number}").into(), "alone".into(), One);
        match (!self.spec.is_serial()).then(|| cluster.call(by, body))? {
            ResponseBody::Write(WriteOutcome::Written { version, .. }) => Some(version),
            _ => None,
        }
    }

    /// The replicas of its first key.
    pub fn replicas(&self, cluster: &Cluster) -> Vec<usize> {
        let bucket = BucketId { keyspace: self.spec.id, partition: cluster.partition_of(&key(0)) };
        cluster.topology().replicas(bucket).iter().map(|node| cluster.number_of(*node)).collect()
    }

    /// Looks for the deleted keys in every way, also at the level that needs incomplete replicas. These reads may fail.
    pub fn check_deleted(&self, cluster: &mut Cluster, by: usize) -> Result<(), String> {
        let deleted = (0..KEYS).filter(|number| self.values[*number].is_none()).map(key);
        for (key, level) in deleted.zip([All, Quorum].map(Some).into_iter().cycle()) {
            let (keyspace, partition, limit) = (self.spec.id, cluster.partition_of(&key), 100);
            let range = KeyRange::all(Direction::Ascending).with_prefix(&key);
            let scope = Box::new(ScanScope::new(key.clone(), Vec::new()));
            let ordered = RangeRequest { keyspace, range, limit, level, content: ScanContent::Records };
            for body in [
                RequestBody::Scan { keyspace, partition, start: PageStart::First, limit, level, scope },
                RequestBody::Range(Box::new(ordered)),
                RequestBody::Get { keyspace, key: key.clone(), level },
            ] {
                let is_found = match cluster.call(by, body.clone()) {
                    ResponseBody::Page(PageOutcome::Page { entries, .. }) => !entries.is_empty(),
                    answer => matches!(answer, ResponseBody::Read(ReadOutcome::Found { .. })),
                };
                if is_found {
                    return Err(format!("n{by} finds a deleted key of {} by {body:?}", self.spec.name));
                }
            }
        }
        Ok(())
    }

    /// Gives the deleted keys a new expiry, at a node that is cut off and still has their values.
    pub fn renew_alone(&self, cluster: &mut Cluster, by: usize) {
        let (keyspace, expiry, level) = (self.spec.id, ExpiryRequest::TtlMs(1 << 40), Some(One));
        for key in (0..KEYS).filter(|number| self.values[*number].is_none()).map(key) {
            let body =
                RequestBody::Expire { keyspace, key, expiry, read: level, write: level, version: None };
            cluster.call(by, body);
        }
    }

    /// Reads each key once. A read may fail, but its answer must be right.
    pub fn check_if_answered(&self, cluster: &mut Cluster, by: usize) -> Result<(), String> {
        (0..KEYS).try_for_each(|number| self.judge(by, number, &cluster.call(by, self.get(number))))
    }

    pub fn check(&self, cluster: &mut Cluster, by: usize) -> Result<(), String> {
        for number in 0..KEYS {
            let answer = repeat(cluster, by, &self.get(number), PAUSE, is_read)
                .map_err(|why| format!("a read {why}"))?;
            self.judge(by, number, &answer)?;
        }
        let Some(list) = &self.list else { return Ok(()) };
        let found = run(cluster, by, self.spec.id, READ_LIST)?;
        if found == *list {
            Ok(())
        } else {
            Err(format!("n{by} reads the list as {found:?}, and not as {list:?}"))
        }
    }

    fn get(&self, number: usize) -> RequestBody {
        RequestBody::Get { keyspace: self.spec.id, key: key(number), level: Some(Quorum) }
    }

    fn judge(&self, by: usize, number: usize, answer: &ResponseBody) -> Result<(), String> {
        let found = match answer {
            ResponseBody::Read(ReadOutcome::Found { record }) => record.value.clone(),
            _ if is_read(answer) && !self.spec.is_cache() => None,
            _ => return Ok(()),
        };
        let (name, expected) = (&self.spec.name, self.values[number].map(Bytes::from));
        if found == expected {
            Ok(())
        } else {
            Err(format!("n{by} reads key {number} of {name} as {found:?}, and not as {expected:?}"))
        }
    }
}

fn key(number: usize) -> Bytes {
    format!("returned-{number}").into()
}

/// Repeats a command until it has a reply that is no error.
fn run(cluster: &mut Cluster, by: usize, keyspace: KeyspaceId, command: &str) -> Result<Vec<Reply>, String> {
    let program = Program {
        instructions: vec![instruction(command.split(' '))],
        may_write: command != READ_LIST,
        ..Program::default()
    };
    let body =
        RequestBody::Program { keyspace, key: Some(journal_key(keyspace)), program: Box::new(program) };
    match repeat(cluster, by, &body, PAUSE, |body| matches!(body, ResponseBody::Executed(_))) {
        Ok(ResponseBody::Executed(executed)) if !matches!(executed.replies(), [] | [Reply::Error(_)]) => {
            Ok(executed.replies().to_vec())
        }
        other => Err(format!("`{command:.30}` gets {other:?}")),
    }
}
