//! Replaces the attempts of blocking commands that will probably find nothing by peeks, which need no commit.
//!
//! An attempt must be committed even if it finds nothing, because its copy might succeed at another runner. But a pop finds
//! nothing exactly if its keys are absent, and a consumer of a group finds nothing again if its streams have not changed. A peek
//! in the place of the attempt shows both. If it shows anything else, the command returns to the queue and runs.
//!
//! What is expected here affects only the cost. Each result rests on a peek or an attempt in the command's own place.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::{Conditions, Database, Environment, Records, Stored};
use quorate_types::{Mono, NodeId, Timestamp, Version, mutant};
use quorate_wire::{Blocked, Work, WorkResult};

use super::BATCH_BYTES;
use super::request::{Request, Route};

/// Beyond this size the keys with backlogs are forgotten, which costs one more peek for each.
const BACKLOG_BYTES_MAX: usize = 256 << 10;

/// A request of a batch, and its result.
type Ended<Ticket> = (Request<Ticket>, WorkResult);

#[derive(Debug, Default)]
pub(super) struct Peeks {
    /// The keys on which a peek has found elements, until a pop finds none. A peek would only delay their pops.
    backlogs: BTreeSet<Bytes>,
    backlog_bytes: usize,
}

impl Peeks {
    /// Replaces the attempts among `requests`, unless their batch needs a commit anyway.
    pub(super) fn replace_attempts<Ticket>(&self, requests: &mut [Request<Ticket>]) {
        if requests.iter().all(|it| !it.work.may_write() || self.expects_nothing(it)) {
            for request in requests.iter_mut().filter(|request| request.work.may_write()) {
                let keys = request.awaited().expect("it is expected to find nothing").keys.clone();
                request.replaced = Some(Box::new(std::mem::replace(&mut request.work, Work::Peek(keys))));
            }
        }
    }

    /// Adds a peek behind each attempt of a waiting consumer, to learn the versions at which it finds nothing. An earlier peek
    /// would not do, because the attempt may write the time at which the consumer was seen.
    pub(super) fn follow_attempts<Ticket>(now: Mono, requests: &mut Vec<Request<Ticket>>) {
        for at in (0..requests.len()).rev() {
            let request = &requests[at];
            // A large request may leave no room in the frame.
            if let (Some(wait), None) = (&request.wait, &request.pop)
                && request.work.may_write()
                && request.bytes <= BATCH_BYTES
            {
                let (work, route) =
                    (Work::Peek(wait.blocked.keys.clone()), Route { connection: 0, time_left_ms: 0 });
                requests.insert(at + 1, Request::new(now, None, work, route));
            }
        }
    }

    /// Splits the `requests` of a batch into those that have a result, and those that have not run.
    pub(super) fn resolve<Ticket>(
        &mut self,
        requests: Vec<Request<Ticket>>,
        results: Vec<WorkResult>,
    ) -> (Vec<Ended<Ticket>>, Vec<Request<Ticket>>) {
        let (mut ended, mut rest) = (Vec::<Ended<Ticket>>::with_capacity(results.len()), Vec::new());
        let mut results = results.into_iter();
        for mut request in requests {
            let mut result = results.next();
            if let Some(work) = request.replaced.take() {
                request.work = *work;
                result = result.and_then(|peeked| self.on_peeked(&mut request, &peeked));
            }
            match result {
                None => rest.push(request),
                // It has followed an attempt, and no other request runs between two of one batch.
                Some(WorkResult::Peeked(versions)) => {
                    if let Some((Request { wait: Some(wait), .. }, WorkResult::Blocked(_))) = ended.last_mut()
                    {
                        wait.versions = Some(versions);
                    }
                }
                Some(result) => {
                    if let WorkResult::Blocked(blocked) = &result {
                        blocked.keys.iter().for_each(|key| self.remove_backlog(key));
                    }
                    ended.push((request, result));
                }
            }
        }
        (ended, rest)
    }

    fn expects_nothing<Ticket>(&self, request: &Request<Ticket>) -> bool {
        match (&request.pop, &request.wait) {
            _ if request.must_run => false,
            (Some(pop), _) => !pop.keys.iter().any(|key| self.backlogs.contains(key)),
            (None, wait) => wait.as_ref().is_some_and(|wait| wait.versions.is_some()),
        }
    }

    /// The result that `request` would have had in the place of its peek, or `None` if it must run.
    fn on_peeked<Ticket>(
        &mut self,
        request: &mut Request<Ticket>,
        peeked: &WorkResult,
    ) -> Option<WorkResult> {
        let finds_nothing = match (peeked, &request.pop) {
            (WorkResult::Peeked(versions), Some(pop)) => {
                mutant!(backlog::OlderPeekCounts if request.wait.is_none() => return Some(WorkResult::Blocked(pop.clone())));
                let present = pop.keys.iter().zip(versions).filter(|(_, version)| version.is_some());
                present.for_each(|(key, _)| self.add_backlog(key));
                versions.iter().all(Option::is_none)
            }
            (WorkResult::Peeked(versions), None) => {
                request.wait.as_ref().is_some_and(|wait| wait.versions.as_ref() == Some(versions))
            }
            _ => false,
        };
        request.must_run = !finds_nothing;
        request.awaited().filter(|_| finds_nothing).map(|it| WorkResult::Blocked(Box::new(it.clone())))
    }

    fn add_backlog(&mut self, key: &[u8]) {
        if self.backlog_bytes > BACKLOG_BYTES_MAX {
            (self.backlogs, self.backlog_bytes) = Default::default();
        }
        // A key is a slice of its command, which it would keep in memory.
        if self.backlogs.insert(Bytes::copy_from_slice(key)) {
            self.backlog_bytes += size_of::<Bytes>() + key.len();
        }
    }

    fn remove_backlog(&mut self, key: &[u8]) {
        if self.backlogs.remove(key) {
            self.backlog_bytes -= size_of::<Bytes>() + key.len();
        }
    }
}

/// A keyspace without keys.
#[derive(Debug, Default)]
struct Empty(Stored);

impl Records for Empty {
    fn get(&self, _: &[u8]) -> Option<&Stored> {
        Some(&self.0)
    }
}

/// What `work`, a blocking command that may write, waits for if it is a pop. It is run on an empty keyspace, in which only a
/// valid pop waits: a consumer lacks its group there.
pub(super) fn pop_of(work: &Work) -> Option<Box<Blocked>> {
    let Work::Program(program) = work else { return None };
    let conditions = Conditions {
        wall_ms: 0,
        value_bytes_max: u32::MAX,
        page_bytes: 1 << 10,
        version: Version::new(Timestamp(0), NodeId(0)),
        flushed: Timestamp(0),
        allowance: None,
    };
    let mut database = Database::new(Arc::new(Empty::default()), conditions);
    // A pop from very many keys then stops early instead of holding the shard, and waits as a consumer does.
    database.allow_large_run();
    database.run_program(program, &mut Environment::default());
    database.finish().blocked
}
