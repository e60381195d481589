//! Sends the requests of sessions, and records their answers for [`guarantees`]. Their keys are not in the history.

mod guarantees;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_types::{CausalContext, Level, ReadOutcome, Version, WriteOutcome};
use quorate_wire::{ExpiryRequest, RequestBody, ResponseBody};

use super::context::{Context, Sender};
use super::pairs::OF_PLAIN_KEYS;
use super::ranges::Page;
use super::recorder::Key;
use super::timeline::Span;
use crate::cluster::node_id;
use crate::cluster::responses::ClientResponse;
use crate::observe::RunEvent;
use crate::pairs::Feature;
use crate::plan::{ClientRequest, Expect, RequestKind, SessionRequest};
use crate::rules::{Excuse, Rule};
use guarantees::{Circumstances, Ending, Operation};

/// The number of all sessions as a client of the nodes.
const CLIENT: u64 = 15;

#[derive(Default)]
pub(super) struct Sessions {
    keys: BTreeMap<Key, Vec<Operation>>,
    contexts: BTreeMap<(Key, u64), CausalContext>,
    /// The unanswered requests by number, each with its index in `keys`.
    sent: BTreeMap<u64, (Key, usize, RequestBody)>,
    /// The puts of each key that a majority of its replicas has acknowledged.
    written: BTreeMap<Key, Vec<Span>>,
    /// Orders the beginnings and ends of operations.
    events: u64,
}

impl Sessions {
    pub fn names(&self) -> impl Iterator<Item = &Key> {
        self.keys.keys()
    }

    pub fn clients(&self, key: &Key) -> BTreeSet<u64> {
        self.keys[key].iter().map(|one| one.request.ask.client).collect()
    }

    pub fn is_last_answered(&self, key: &Key) -> bool {
        matches!(self.keys[key][..], [.., Operation { ending: Ending::Answered(_), .. }])
    }

    pub fn request(&mut self, cx: &mut Context<'_>, request: &SessionRequest) {
        let (ask, name) = (&request.ask, cx.key(request.ask.space, &request.ask.key));
        let (keyspace, key, level) =
            (cx.plan.cluster.keyspaces[ask.space].id(), Bytes::from(name.name.clone()), Some(ask.level));
        let context = Box::new(self.contexts.entry((name.clone(), ask.client)).or_default().clone());
        let (value, expiry) = match ask.what {
            RequestKind::Put { ttl_ms, bytes } => {
                let value = ask.id.to_string() + &" ".repeat(bytes);
                (Some(Box::new(value.into())), ttl_ms.map(ExpiryRequest::TtlMs))
            }
            _ => (None, None),
        };
        let (expiry, version) = (expiry.unwrap_or(cx.plan.cluster.keyspaces[ask.space].plain_expiry()), None);
        let body = match ask.what {
            RequestKind::Get => RequestBody::CausalGet { keyspace, key, level, context },
            RequestKind::Truncate => RequestBody::Truncate { keyspace, level, version, force: false },
            _ => RequestBody::CausalWrite { keyspace, key, value, level, expiry, version, context },
        };
        self.events += 1;
        let operations = self.keys.entry(name.clone()).or_default();
        let index = operations.len();
        operations.push(Operation::new(request.clone(), self.events, cx.now()));
        if cx.takes_requests(ask.by) {
            self.send(cx, (name, index, body), ask.by, ask.time_left_ms);
        } else {
            operations[index].ending = Ending::Failed;
        }
    }

    fn send(
        &mut self,
        cx: &mut Context<'_>,
        request: (Key, usize, RequestBody),
        by: usize,
        time_left_ms: u32,
    ) {
        let sent = cx.send(Sender::Sessions, CLIENT, by, time_left_ms, request.2.clone());
        self.sent.insert(sent.request.number, request);
    }

    /// Records an answer, and retries an indeterminate write.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let body = answer.response.as_ref().map(|it| &it.body);
        let Some((key, index, mut request)) = self.sent.remove(&answer.number) else { return };
        let (Some(body), Some(operations)) = (body, self.keys.get_mut(&key)) else { return };
        let operation = &mut operations[index];
        let ClientRequest { id, client, level, retry_by, time_left_ms, ref what, .. } = operation.request.ask;
        let mut text = format!("#{id} {key}: client {client}: {what:?}: ");
        self.events += 1;
        if let Some((values, context)) = success(body) {
            operation.span.to = cx.now();
            if matches!((what, level), (RequestKind::Put { .. }, Level::Quorum | Level::All))
                && !cx.has_stand_ins(key.space, operation.span)
            {
                self.written.entry(key.clone()).or_default().push(operation.span);
            }
            if *what != RequestKind::Truncate {
                self.contexts.entry((key, client)).or_default().merge(&context);
            }
            let number = |node| cx.nodes().find(|k| node_id(*k) == node).unwrap_or(0);
            operation.clock =
                context.clock().into_iter().map(|(node, count)| (number(node), count)).collect();
            text = format!("{text}values {:?}, clock {:?}", values.keys(), operation.clock);
            (operation.ending, operation.version, operation.values) =
                (Ending::Answered(self.events), context.version(), values);
        } else if let ResponseBody::Write(WriteOutcome::Indeterminate {
            version: first, expires_at_ms, ..
        }) = *body
        {
            text += "indeterminate";
            if let RequestBody::CausalWrite { version: version @ None, expiry, .. } = &mut request
                && let Some(by) = retry_by.filter(|by| cx.takes_requests(*by))
            {
                (*version, *expiry) = (first, expires_at_ms.map(ExpiryRequest::AtMs).unwrap_or_default());
                operation.is_retried = true;
                self.send(cx, (key, index, request), by, time_left_ms);
            }
        } else {
            text = format!("{text}{body:?}");
            operation.ending = if operation.is_retried { Ending::Unknown } else { Ending::Failed };
        }
        cx.report(RunEvent::Text(&text));
    }

    /// K2: a page of a majority has each key that was written before, if nothing can have removed all its values.
    pub fn on_page(&self, cx: &mut Context<'_>, page: &Page) {
        let may_remove = |one: &Operation| {
            !matches!(one.request.ask.what, RequestKind::Get | RequestKind::Put { ttl_ms: None, .. })
        };
        for (key, puts) in self.written.iter().filter(|(key, _)| page.covers(key)) {
            let (losses, read) = (cx.losses_of(key), Span::new(page.sent, cx.now()));
            // docs/ranges.md: "If the levels of reads and writes overlap, a range returns each key that exists throughout"
            let is_safe =
                puts.iter().any(|put| put.to < read.from && losses.missing_copies(*put, 2, read) == 0);
            if !is_safe || cx.may_be_truncated(key.space) || self.keys[key].iter().any(may_remove) {
                continue;
            }
            cx.count("key of a session in a range checked");
            if page.record(key).is_none() {
                cx.fail_key(key, format!("a range through n{} leaves it out (K2)", page.by));
            }
        }
    }

    /// Checks all answers for a key.
    pub fn check(&self, cx: &mut Context<'_>, key: &Key, circumstances: &Circumstances) {
        let operations = &self.keys[key];
        if cx.must_judge(Rule::S3, [(Excuse::LostDisks, circumstances.losses.lasting() > 0)]) {
            cx.judges(key, OF_PLAIN_KEYS);
            cx.judges(key, &[Feature::Sessions]);
            cx.judges(key, circumstances.has_siblings.then_some(Feature::Siblings).as_slice());
        }
        let unexpected: Vec<_> = operations.iter().filter_map(unexpected).collect();
        for what in guarantees::broken(operations, circumstances).into_iter().chain(unexpected) {
            cx.fail_key(key, what);
        }
    }
}

pub(super) fn circumstances(cx: &Context<'_>, key: &Key) -> Circumstances {
    let (bucket, running) = (cx.bucket_of(key), cx.running());
    let set_aside = |node| Some((node, cx.timeline.keyspaces.away_until(bucket.keyspace, node)?));
    let groups = cx.groups_ever_counted(key, Level::EachQuorum, 1);
    Circumstances {
        has_siblings: cx.plan.cluster.keyspaces[key.space].has_siblings(),
        losses: cx.losses_of(key),
        replicas: groups.map(|group| group.len()).min().unwrap_or(1),
        stand_ins: cx.stand_ins(key.space),
        set_aside: cx.nodes().map(node_id).filter_map(set_aside).collect(),
        // A key that was never written reads as the tombstone of the last truncation.
        truncated: running.filter_map(|k| Some(cx.cluster.copy_in(key.space, k, b"\0")?.version)).max(),
    }
}

/// The values of an answer by the ids of their puts, and its context; `None` if it is a failure.
fn success(body: &ResponseBody) -> Option<(BTreeMap<u64, Version>, CausalContext)> {
    let id = |value: &[u8]| String::from_utf8_lossy(value).trim().parse().unwrap_or(u64::MAX);
    Some(match body {
        ResponseBody::Siblings(all) => {
            (all.values.iter().map(|one| (id(&one.value), one.version)).collect(), all.context.clone())
        }
        ResponseBody::SiblingWritten { context, .. } => (BTreeMap::new(), (**context).clone()),
        ResponseBody::Read(ReadOutcome::Found { record }) => {
            ([(id(record.value.as_ref()?), record.version)].into(), record.version.into())
        }
        ResponseBody::Write(WriteOutcome::Written { version, .. })
        | ResponseBody::Read(
            ReadOutcome::Deleted { version } | ReadOutcome::NotFound { expired: Some(version) },
        ) => (BTreeMap::new(), (*version).into()),
        ResponseBody::Read(ReadOutcome::NotFound { expired: None }) => Default::default(),
        _ => return None,
    })
}

fn unexpected(operation: &Operation) -> Option<String> {
    let Operation { request: SessionRequest { ask, sees, clock: wanted }, ending, values, clock, .. } =
        operation;
    let is_answered = matches!(ending, Ending::Answered(_));
    let is_met = ask.expect.is_none_or(|expect| (expect == Expect::Written) == is_answered)
        && sees.as_ref().is_none_or(|sees| is_answered && sees.iter().eq(values.keys()))
        && wanted.as_ref().is_none_or(|wanted| wanted == clock);
    (!is_met).then(|| {
        let (id, values) = (ask.id, values.keys());
        format!("#{id} was not expected to end as {ending:?}, with {values:?} and the clock {clock:?}")
    })
}
