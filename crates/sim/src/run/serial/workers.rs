//! A job queue as libraries build it: a producer, and workers that repeat each request until it succeeds.
//!
//! ```text
//! delayed ─► ready ─► active ─► finished
//!              ▲────────┘ (whenever a worker finds no job, since the reply to a fetch may have been lost)
//! ```
//!
//! J7: once the faults have ended, each job that was acknowledged reaches a worker, and all workers find the queue empty.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::Mono;

use super::Requests;
use super::history::{NEVER, Operation, Outcome};
use super::workload::{JOB_LISTS, Program};
use crate::interpreter::{FINISH, MOVE_ALL};
use crate::plan::Jobs;
use crate::run::context::Context;

const DELAYED: &str = JOB_LISTS[0];
const READY: &str = JOB_LISTS[1];
const ACTIVE: &str = JOB_LISTS[2];
const FINISHED: &str = JOB_LISTS[3];
const JOBS_PER_REQUEST: u64 = 10;
const REPEAT_AFTER_MS: u64 = 200;

/// The producers and the workers that have not ended, and what all have seen.
#[derive(Default)]
pub(super) struct Workers {
    clients: Vec<Client>,
    /// The acknowledged jobs, each with the id of the request that has added it.
    acknowledged: BTreeMap<String, usize>,
    /// A job may be here before it is acknowledged.
    delivered: BTreeSet<String>,
}

struct Client {
    jobs: Jobs,
    by: usize,
    task: Task,
    state: State,
}

/// What a client's present or next request does.
#[derive(Clone, Debug)]
enum Task {
    /// Adds the next of so many jobs.
    Enqueue(u64),
    /// Puts all active jobs back.
    Recover,
    /// Moves all delayed jobs.
    Promote,
    Fetch,
    Finish(String),
}

#[derive(Clone, Copy)]
enum State {
    /// It sends its request at this time.
    Due(Mono),
    /// It waits for the end of the request with this id.
    Sent(usize),
}

impl Workers {
    pub fn begin(&mut self, cx: &Context<'_>, jobs: Jobs) {
        let worker = (Task::Recover, jobs.workers_after_ms);
        let tasks = std::iter::repeat_n(worker, jobs.workers).chain([(Task::Enqueue(jobs.count), 0)]);
        for ((task, after_ms), by) in tasks.zip(cx.nodes().cycle()) {
            self.clients.push(Client { jobs, by, task, state: State::Due(cx.after(after_ms)) });
        }
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.clients.iter().filter_map(|it| if let State::Due(at) = it.state { Some(at) } else { None }).min()
    }

    pub fn have_ended(&self) -> bool {
        self.clients.is_empty()
    }

    /// Handles the requests that have ended, and sends those that are due.
    pub fn advance(&mut self, cx: &mut Context<'_>, requests: &mut Requests) {
        let has_producer = self.clients.iter().any(|client| matches!(client.task, Task::Enqueue(_)));
        let mut clients = std::mem::take(&mut self.clients);
        clients.retain_mut(|client| {
            if let State::Sent(id) = client.state
                && requests.operations[id].ended != NEVER
            {
                let Some((task, after_ms)) = self.next_task(cx, client, &requests.operations[id]) else {
                    return false;
                };
                let is_idle = matches!((&client.task, &task), (Task::Fetch, Task::Recover));
                if is_idle && !has_producer && self.missing(&requests.operations).next().is_none() {
                    cx.count("backlog drained");
                    return false;
                }
                (client.task, client.state) = (task, State::Due(cx.after(after_ms)));
            }
            if matches!(client.state, State::Due(at) if at <= cx.now()) {
                client.send(cx, requests);
            }
            true
        });
        self.clients = clients;
    }

    /// What `client` does after `last`, and how many milliseconds later. `None`: it is a producer that has added all its jobs.
    fn next_task(&mut self, cx: &mut Context<'_>, client: &Client, last: &Operation) -> Option<(Task, u64)> {
        let Outcome::Ran(replies, _) = &last.outcome else {
            cx.count("failed request repeated");
            return Some((client.task.clone(), REPEAT_AFTER_MS));
        };
        Some(match client.task {
            Task::Enqueue(left) => {
                let added = last.program.words().into_iter().skip(2);
                self.acknowledged.extend(added.map(|job| (job.to_owned(), last.id as usize)));
                let left = left.saturating_sub(JOBS_PER_REQUEST);
                return (left > 0).then_some((Task::Enqueue(left), client.jobs.every_ms));
            }
            Task::Recover => (Task::Promote, 0),
            Task::Promote | Task::Finish(_) => (Task::Fetch, 0),
            // J1 judges a reply that is neither a job nor `nil`.
            Task::Fetch if !replies[0].starts_with(|first: char| first.is_ascii_digit()) => {
                (Task::Recover, 0)
            }
            Task::Fetch => {
                let is_new = self.delivered.insert(replies[0].clone());
                cx.count(if is_new { "job delivered" } else { "job delivered again" });
                (Task::Finish(replies[0].clone()), client.jobs.job_ms)
            }
        })
    }

    /// The acknowledged jobs that no worker has got and that no flush may have deleted.
    fn missing(&self, operations: &[Operation]) -> impl Iterator<Item = &String> {
        let flushes = operations.iter().filter(|it| it.program.is_flush());
        let last_flush = flushes
            .filter_map(|flush| match flush.outcome {
                Outcome::Ran(..) => Some(flush.ended),
                Outcome::Unknown => Some(NEVER),
                Outcome::NotRun => None,
            })
            .max();
        let kept = self.acknowledged.iter().filter(move |(_, id)| Some(operations[**id].sent) > last_flush);
        kept.map(|(job, _)| job).filter(|job| !self.delivered.contains(*job))
    }

    /// Ends all clients. Returns what keeps J7 from holding.
    pub fn end(&mut self, operations: &[Operation]) -> Option<String> {
        let Client { by, task, .. } = self.clients.drain(..).next()?;
        let missing: Vec<&String> = self.missing(operations).collect();
        let (count, first) = (missing.len(), missing.first().map_or("", |job| job.trim_end_matches('.')));
        Some(format!("a client of n{by} is at {task:?}, and {count} jobs have reached no worker: {first}"))
    }
}

impl Client {
    fn send(&mut self, cx: &mut Context<'_>, requests: &mut Requests) {
        if !cx.takes_requests(self.by) {
            self.by = 1 + self.by % cx.plan.cluster.nodes;
            self.state = State::Due(cx.after(REPEAT_AFTER_MS));
            return;
        }
        let Jobs { bytes, delayed, finished_max, .. } = self.jobs;
        let command = match &self.task {
            Task::Enqueue(left) => {
                let job = |at| format!("{:.<bytes$}", format!("{}-{at}", requests.next_id()));
                let jobs: Vec<String> = (0..JOBS_PER_REQUEST.min(*left)).map(job).collect();
                format!("RPUSH {} {}", if delayed { DELAYED } else { READY }, jobs.join(" "))
            }
            Task::Recover => format!("{MOVE_ALL} {ACTIVE} {READY}"),
            Task::Promote => format!("{MOVE_ALL} {DELAYED} {READY}"),
            Task::Fetch => format!("BLMOVE {READY} {ACTIVE} LEFT RIGHT 0.5"),
            Task::Finish(job) => format!("{FINISH} {ACTIVE} {FINISHED} {job} {finished_max}"),
        };
        self.state = State::Sent(requests.send(cx, self.by, Program::of([command]), None));
    }
}
