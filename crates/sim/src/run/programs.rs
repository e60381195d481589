//! Sends programs on lists, and judges them by their answers alone:
//!
//! - L1: each element whose push was acknowledged is taken or left exactly once, and as the reply named it. One whose push has
//!   an unknown outcome appears at most once, and one whose push failed or was aborted never does;
//! - L2: a program publishes exactly the element that it pushed;
//! - L3: a transaction after `WATCH` finds the list as its client read it;
//! - L4: an element that was pushed before a truncation is gone after it. Only a truncation or an eviction excuses the loss of an
//!   element.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use quorate_commands::OwnedArgs;
use quorate_types::collection::Collection;
use quorate_types::{Level, Mono, ReadOutcome, WriteOutcome};
use quorate_wire::{
    Executed, Instruction, Output, Program, Reply, RequestBody, ResponseBody, Script, Watch, Writes,
};

use super::atomic::truncations_of;
use super::context::{Context, Sender};
use super::losses::Losses;
use super::recorder::{Key, Truncation};
use super::timeline::NEVER;
use crate::cluster::responses::ClientResponse;
use crate::interpreter::{PUSH, PUSH_AND_ABORT};
use crate::observe::RunEvent;
use crate::pairs::Feature;
use crate::plan::ClientRequest;
use crate::plan::ListProgram::{self, AbortedScript, Drain, Pop, Push};
use crate::rules::{Excuse, Rule};

#[derive(Default)]
pub(super) struct Programs {
    lists: BTreeMap<Key, List>,
    /// The requests that have no answer or an indeterminate one, by number.
    unknown: BTreeMap<u64, Sent>,
}

/// The replies that clients received for one list.
#[derive(Default)]
struct List {
    /// Each element with the time from the request that pushed it to its reply.
    pushed: BTreeMap<String, Range<Mono>>,
    /// Each element with the time at which the request that took it began.
    taken: Vec<(String, Mono)>,
    /// Violations of L3.
    unnoticed_changes: Vec<String>,
}

struct Sent {
    key: Key,
    request: ClientRequest,
    kind: ListProgram,
    begun: Mono,
    /// The elements that a `Drain` has read.
    watched: Vec<String>,
}

impl Programs {
    pub fn names(&self) -> impl Iterator<Item = &Key> {
        self.lists.keys()
    }

    pub fn request(&mut self, cx: &mut Context<'_>, request: &ClientRequest, kind: ListProgram) {
        let key = cx.key(request.space, &request.key);
        cx.cluster.track(key.space, &key.name);
        self.lists.entry(key.clone()).or_default();
        let sent = Sent { key, request: request.clone(), kind, begun: cx.now(), watched: Vec::new() };
        let body = if kind == Drain { read(cx, &sent.key) } else { sent.program(cx, None) };
        self.send(cx, sent, body);
    }

    fn send(&mut self, cx: &mut Context<'_>, sent: Sent, body: RequestBody) {
        let ClientRequest { client, by, time_left_ms, .. } = sent.request;
        self.unknown.insert(cx.send(Sender::Programs, client, by, time_left_ms, body).request.number, sent);
    }

    /// Records an answer, and sends the transaction that follows a read.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let Some(sent) = self.unknown.remove(&answer.number) else { return };
        let body = answer.response.as_ref().map(|response| &response.body);
        cx.report(RunEvent::Text(&format!("#{} {}: {:?}: {body:?}", sent.request.id, sent.key, sent.kind)));
        match body {
            None | Some(ResponseBody::Write(WriteOutcome::Indeterminate { .. })) => {
                self.unknown.insert(answer.number, sent);
            }
            Some(ResponseBody::Read(outcome)) if cx.takes_requests(sent.request.by) => {
                if let Some(watched) = elements(outcome) {
                    let body = sent.program(cx, Some(Watch::of(outcome)));
                    self.send(cx, Sent { watched, ..sent }, body);
                }
            }
            Some(ResponseBody::Executed(executed)) => self.record(cx, &sent, executed),
            Some(_) => {}
        }
    }

    fn record(&mut self, cx: &mut Context<'_>, sent: &Sent, executed: &Executed) {
        let (list, id) = (self.lists.entry(sent.key.clone()).or_default(), sent.request.id);
        let mut pushed = None;
        match (sent.kind, &executed.output, executed.replies()) {
            (Push, _, [Reply::Integer(1..), _]) => pushed = Some(id.to_string()),
            (ListProgram::Script, _, [Reply::Bulk(element)]) => pushed = Some(text(element)),
            (Pop, _, [Reply::Bulk(element)]) => list.taken.push((text(element), sent.begun)),
            (Pop, _, [Reply::Null]) | (AbortedScript, Output::Aborted { .. }, _) => {}
            (Drain, Output::WatchFailed, _) => cx.count("watched list changed"),
            (Drain, _, [Reply::Array(found), _]) => {
                if !found.iter().cloned().eq(sent.watched.iter().map(|one| Reply::Bulk(one.clone().into()))) {
                    list.unnoticed_changes
                        .push(format!("#{id} watched {:?}, but ran on {found:?} (L3)", sent.watched));
                }
                list.taken.extend(sent.watched.iter().map(|element| (element.clone(), sent.begun)));
            }
            (kind, output, _) => {
                cx.fail_key(&sent.key, format!("#{id}: {output:?} is no answer to {kind:?}"));
            }
        }
        let published: Vec<_> = executed.publications().iter().map(|one| text(&one.message)).collect();
        if published != pushed.as_slice() {
            cx.fail_key(&sent.key, format!("#{id} pushed {pushed:?}, but published {published:?} (L2)"));
        }
        list.pushed.extend(pushed.map(|element| (element, sent.begun..cx.now())));
    }

    /// Reads what is left of each list, and accounts for all elements.
    pub fn check(&self, cx: &mut Context<'_>) {
        for (key, list) in &self.lists {
            if !list.pushed.is_empty() {
                cx.judges(key, &[Feature::Messages]);
            }
            let safe_from = Losses::of_voters(cx, key).beyond_changes(&[]).map(|losses| losses.to);
            if !cx.must_judge(Rule::L1, [(Excuse::LostDisks, safe_from == Some(NEVER))]) {
                continue;
            }
            cx.judges(key, &[Feature::Programs]);
            let (body, running) = (read(cx, key), cx.running().collect::<Vec<_>>());
            let left = running.into_iter().find_map(|by| match cx.cluster.call(by, body.clone()) {
                ResponseBody::Read(outcome) => elements(&outcome),
                _ => None,
            });
            let unknown: Vec<_> = self.unknown.values().filter(|sent| sent.key == *key).collect();
            let mut truncations = truncations_of(cx, key);
            // docs/cache.md: "Any key can vanish"
            truncations.extend(
                cx.plan.is_cache(key.space).then_some(Truncation { begun: cx.begin, acknowledged: None }),
            );
            let wrong = match left {
                Some(left) => list.miscounted(&left, &unknown, &truncations, safe_from),
                None => Some("no node can read the list after the faults".to_owned()),
            };
            for what in list.unnoticed_changes.iter().filter(|_| safe_from.is_none()).cloned().chain(wrong) {
                cx.fail_key(key, what);
            }
            cx.add("elements of lists checked", list.pushed.len() as u64);
        }
    }
}

impl List {
    /// If lost disks may have taken changes, only the elements that were pushed after `safe_from` are accounted for.
    fn miscounted(
        &self,
        left: &[String],
        unknown: &[&Sent],
        truncations: &[Truncation],
        safe_from: Option<Mono>,
    ) -> Option<String> {
        let (mut missing, mut ids) = (self.pushed.clone(), BTreeSet::new());
        missing.retain(|_, push| Some(push.start) > safe_from);
        let is_safe = |element: &String| {
            safe_from.is_none() || self.pushed.get(element).map(|push| push.start) > safe_from
        };
        let taken = self.taken.iter().map(|(element, at)| (element, *at));
        let found = taken.chain(left.iter().map(|element| (element, NEVER)));
        for (element, found_from) in found.filter(|(element, _)| is_safe(element)) {
            let id = element.split(':').next().and_then(|id| id.parse().ok());
            let may_have_pushed = |sent: &&Sent| Some(sent.request.id) == id && sent.kind != AbortedScript;
            if !ids.insert(id) {
                return Some(format!("the element {element} appears twice (L1)"));
            }
            match missing.remove(element) {
                None if !unknown.iter().any(may_have_pushed) => {
                    return Some(format!("no client has pushed the element {element} (L1)"));
                }
                Some(push) if truncations.iter().any(|it| it.is_between(push.end, found_from)) => {
                    return Some(format!("the element {element} has survived a truncation (L4)"));
                }
                _ => {}
            }
        }
        missing.retain(|element, push| {
            !unknown.iter().any(|sent| sent.watched.contains(element))
                && !truncations.iter().any(|it| it.may_follow(push.start))
        });
        // docs/consistency.md: "may be applied, now or later"
        let pops = unknown.iter().filter(|sent| sent.kind == Pop).count();
        (missing.len() > pops).then(|| {
            format!("{:?} are lost, though only {pops} pops have an unknown outcome (L1)", missing.keys())
        })
    }
}

impl Sent {
    fn program(&self, cx: &Context<'_>, watch: Option<Watch>) -> RequestBody {
        let (key, id) = (self.key.name.as_str(), self.request.id.to_string());
        let command = |words: &[&str]| words.iter().collect::<OwnedArgs>().args().to_instruction();
        let (instructions, writes) = match self.kind {
            Push => (vec![command(&["RPUSH", key, &id]), command(&["PUBLISH", key, &id])], Writes::Usually),
            ListProgram::Script => (vec![script(PUSH, &id)], Writes::Usually),
            AbortedScript => (vec![script(PUSH_AND_ABORT, &id)], Writes::Usually),
            Pop => (vec![command(&["LPOP", key])], Writes::Sometimes),
            Drain => {
                (vec![command(&["LRANGE", key, "0", "-1"]), command(&["DEL", key])], Writes::OnlyDeletes)
            }
        };
        let program = Box::new(program(instructions, watch, writes));
        let keyspace = cx.plan.cluster.keyspaces[self.key.space].id();
        RequestBody::Program { keyspace, key: Some(key.to_owned().into()), program }
    }
}

fn script(source: &'static str, argument: &str) -> Instruction {
    let arguments = vec![argument.to_owned().into()];
    Instruction::Script(Script { source: source.into(), arguments, keys: 1, ..Script::default() })
}

pub(super) fn program(instructions: Vec<Instruction>, watch: Option<Watch>, writes: Writes) -> Program {
    Program { instructions, watch, writes, may_write: true, may_publish: true, ..Program::default() }
}

/// A script that pushes an element.
pub(super) fn push_script() -> Program {
    program(vec![script(PUSH, "")], None, Writes::Usually)
}

fn read(cx: &Context<'_>, key: &Key) -> RequestBody {
    let keyspace = cx.plan.cluster.keyspaces[key.space].id();
    RequestBody::Get { keyspace, key: Bytes::from(key.name.clone()), level: Some(Level::Linearizable) }
}

/// The elements that a read found, or `None` if its value is no collection.
fn elements(outcome: &ReadOutcome) -> Option<Vec<String>> {
    match outcome {
        ReadOutcome::Found { record } => {
            let list = Collection::parse(record.value.as_ref()?).ok()??;
            Some(list.iter().map(|element| text(element.member)).collect())
        }
        ReadOutcome::Deleted { .. } | ReadOutcome::NotFound { .. } => Some(Vec::new()),
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
