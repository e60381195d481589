//! A sender whose batches are executed on a map of records. The tests make the announcements.

mod room;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_commands::{Conditions, Database, Environment, Records, Stored, instruction};
use quorate_types::{Timestamp, Version};
use quorate_wire::{Executed, Program, Reply};

use super::*;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);
const TIMEOUT_MS: u32 = 2_000;
const UNAVAILABLE: WorkResult = WorkResult::Unavailable { required: 2, alive: 1 };

#[derive(Clone, Debug, Default)]
struct Keys {
    records: BTreeMap<Bytes, Stored>,
    absent: Stored,
}

impl Records for Keys {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        Some(self.records.get(key).unwrap_or(&self.absent))
    }
}

/// The ticket of a request is the number of its connection.
struct Node {
    sender: Sender<u64>,
    now_ms: u64,
    ranking: Vec<NodeId>,
    out: Vec<SenderEffect<u64>>,
    answers: Vec<(u64, WorkResult)>,
    keys: Keys,
    steps: u64,
    batches: usize,
    commits: usize,
}

fn program(line: &str) -> Work {
    let may_write = !line.starts_with("XREAD ") && !line.starts_with("LLEN ");
    let instructions = vec![instruction(line.split(' '))];
    Work::Program(Program { instructions, may_write, ..Program::default() }.into())
}

fn popped(key: &'static str, element: &'static str) -> Reply {
    Reply::Array(vec![Reply::Bulk(key.into()), Reply::Bulk(element.into())])
}

fn is_error(reply: &Reply, code: &str) -> bool {
    matches!(reply, Reply::Error(error) if error.starts_with(code))
}

impl Node {
    fn new() -> Node {
        let sender = Sender::new(KeyspaceId::of_name("jobs"), NodeId(9), Generation(1));
        let (out, answers, keys) = Default::default();
        let ranking = vec![A, B, C];
        Node { sender, now_ms: 0, ranking, out, answers, keys, steps: 0, batches: 0, commits: 0 }
    }

    fn now(&self) -> Mono {
        Mono(self.now_ms * 1_000_000)
    }

    fn submit(&mut self, connection: u64, line: &str) {
        let route = Route { connection, time_left_ms: TIMEOUT_MS };
        self.sender.submit(self.now(), connection, program(line), route, &mut self.out);
    }

    /// Submits a command, and executes all batches that follow.
    fn call(&mut self, connection: u64, line: &str) {
        self.submit(connection, line);
        self.settle();
    }

    fn unblock(&mut self, connection: Option<u64>) {
        self.sender.unblock(self.now(), connection, &mut self.out);
    }

    /// Polls after `ms`. Returns the batch that was sent.
    fn poll_after(&mut self, ms: u64) -> Option<(NodeId, Batch)> {
        self.now_ms += ms;
        self.sender.poll(Now { mono: self.now(), wall_ms: self.now_ms }, &self.ranking, &mut self.out);
        let mut sent = None;
        for effect in self.out.drain(..) {
            match effect {
                SenderEffect::Answer(ticket, result) => self.answers.push((ticket, result)),
                SenderEffect::Send(_, batch) if batch.works.is_empty() => {}
                SenderEffect::Send(runner, batch) => assert_eq!(sent.replace((runner, batch)), None),
            }
        }
        sent
    }

    /// The batch that must be sent to `runner` after `ms`.
    fn sent_to(&mut self, runner: NodeId, ms: u64) -> Batch {
        let (to, batch) = self.poll_after(ms).expect("a batch is sent");
        assert_eq!(to, runner);
        batch
    }

    fn reply(&mut self, from: NodeId, batch: &Batch, reply: BatchReply) {
        self.sender.on_reply(self.now(), from, batch.id, reply, &mut self.out);
    }

    fn execute(&mut self, work: &Work) -> WorkResult {
        self.steps += 1;
        let conditions = Conditions {
            wall_ms: self.now_ms,
            value_bytes_max: 1 << 20,
            page_bytes: 1 << 10,
            version: Version::new(Timestamp(self.steps), NodeId(1)),
            flushed: Timestamp(0),
            allowance: None,
        };
        let mut database = Database::new(Arc::new(self.keys.clone()), conditions);
        let output = match work {
            Work::Program(program) => database.run_program(program, &mut Environment::default()),
            Work::Peek(keys) => {
                return WorkResult::Peeked(keys.iter().map(|key| database.peek(key).unwrap()).collect());
            }
            other => panic!("{other:?}"),
        };
        let finished = database.finish();
        let executed = Executed::new(output, !finished.writes.is_empty(), None);
        self.keys.records.extend(finished.writes);
        match finished.blocked {
            Some(blocked) => WorkResult::Blocked(blocked),
            None => WorkResult::Executed(Box::new(executed)),
        }
    }

    /// Runs a command of another node, whose writes are not announced.
    fn elsewhere(&mut self, line: &str) {
        self.execute(&program(line));
    }

    fn results_of(&mut self, batch: &Batch) -> BatchReply {
        self.batches += 1;
        self.commits += usize::from(batch.is_fence || batch.works.iter().any(Work::may_write));
        BatchReply::Ran(batch.works.iter().map(|work| self.execute(work)).collect())
    }

    fn run(&mut self, runner: NodeId, batch: &Batch) {
        let results = self.results_of(batch);
        self.reply(runner, batch, results);
    }

    fn settle(&mut self) {
        while let Some((runner, batch)) = self.poll_after(0) {
            self.run(runner, &batch);
        }
    }

    fn run_for(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now_ms += 1;
            self.settle();
        }
    }

    fn announce(&mut self, key: &'static str) {
        self.sender.on_filled(&[key.into()]);
        self.settle();
    }

    /// The replies since the last call.
    fn replies(&mut self) -> Vec<(u64, Reply)> {
        let reply = |(ticket, result): (u64, WorkResult)| match result {
            WorkResult::Executed(executed) => (ticket, executed.replies()[0].clone()),
            other => panic!("{other:?}"),
        };
        self.answers.drain(..).map(reply).collect()
    }

    /// Starts one worker in each millisecond, and lets each repeat `line` after its timeout. Returns the number of timeouts.
    fn idle(&mut self, workers: u64, line: &str, ms: u64) -> usize {
        let mut timeouts = 0;
        for worker in 0..ms {
            if worker < workers {
                self.call(worker, line);
            }
            self.run_for(1);
            for (worker, reply) in self.replies() {
                assert_eq!(reply, Reply::NullArray);
                timeouts += 1;
                self.call(worker, line);
            }
        }
        timeouts
    }
}

#[test]
fn idle_workers_cause_no_commit_and_share_their_peeks() {
    let lines =
        [("BRPOP a b 1", 4), ("BRPOP a 2", 2), ("BZPOPMIN z 1", 4), ("BLMOVE a taken LEFT LEFT 2", 2)];
    for (line, timeouts_of_each) in lines {
        for workers in [1, 500] {
            let mut node = Node::new();
            node.elsewhere("RPUSH taken job");
            let timeouts = node.idle(workers, line, 4_600);
            assert_eq!((timeouts, node.commits), (workers as usize * timeouts_of_each, 0), "{line}");
            assert!(node.batches <= 15, "{workers} times {line}: {} batches", node.batches);
        }
    }
}

#[test]
fn a_backlog_costs_one_peek_and_its_end_one_commit() {
    let mut node = Node::new();
    node.elsewhere("RPUSH jobs 1 2 3");
    for _ in 0..5 {
        node.submit(1, "BLPOP jobs 0.01");
        node.run_for(20);
    }
    let replies: Vec<_> = node.replies().into_iter().map(|(_, reply)| reply).collect();
    assert_eq!(replies[..3], ["1", "2", "3"].map(|job| popped("jobs", job)));
    assert_eq!(replies[3..], [Reply::NullArray, Reply::NullArray]);
    assert_eq!((node.commits, node.batches), (4, 6));
}

#[test]
fn a_pop_sees_the_push_before_it() {
    for has_line in [false, true] {
        let mut node = Node::new();
        if has_line {
            node.call(1, "BLPOP jobs 0");
        }
        node.submit(2, "RPUSH jobs x");
        node.call(2, "BLPOP jobs 0.001");
        node.run_for(1);
        assert_eq!(node.replies(), [(2, Reply::Integer(1)), (2, popped("jobs", "x"))]);
    }
}

#[test]
fn a_peek_that_was_sent_before_a_pop_arrived_does_not_let_it_time_out() {
    let mut node = Node::new();
    node.call(1, "BRPOP jobs 0");
    node.call(2, "BRPOP jobs 0");
    let peek = node.sent_to(A, 1_000);
    let nothing = node.results_of(&peek);
    node.elsewhere("RPUSH jobs x");
    node.submit(3, "BRPOP jobs 0.01");
    node.reply(A, &peek, nothing);
    node.run_for(10);
    assert_eq!(node.replies(), [(3, popped("jobs", "x"))]);
}

#[test]
fn a_peek_of_some_keys_does_not_let_a_pop_of_more_keys_time_out() {
    let mut node = Node::new();
    node.call(1, "BRPOP a 0");
    node.call(2, "BRPOP b 0");
    node.elsewhere("RPUSH b x");
    node.call(3, "BRPOP a b 0.01");
    node.announce("a");
    node.run_for(10);
    assert_eq!(node.replies(), [(3, popped("b", "x"))]);
}

#[test]
fn waiters_get_jobs_in_their_order_also_if_an_announcement_is_lost() {
    let mut node = Node::new();
    (1..=4).for_each(|worker| node.call(worker, "BLPOP jobs 0"));
    node.elsewhere("RPUSH jobs x");
    // A pop that looked for itself would take the jobs that are announced to other nodes first.
    node.call(5, "BLPOP jobs 0");
    assert_eq!((node.batches, node.sender.blocked()), (1, 5));
    node.announce("jobs");
    assert_eq!(node.replies(), [(1, popped("jobs", "x"))]);
    node.elsewhere("RPUSH jobs y z");
    node.run_for(1_000);
    assert_eq!(node.replies(), [(2, popped("jobs", "y")), (3, popped("jobs", "z"))]);
}

#[test]
fn pops_of_another_type_get_their_errors_only_if_they_have_not_waited() {
    let mut node = Node::new();
    node.elsewhere("SET text x");
    node.call(1, "BRPOP text 0");
    node.call(2, "BZPOPMIN jobs 0");
    node.call(3, "BRPOP jobs 0");
    node.call(4, &format!("BLMOVE jobs {} LEFT LEFT 0", "k".repeat(40_000)));
    assert_eq!(node.answers.pop().map(|(ticket, _)| ticket), Some(4));
    node.elsewhere("RPUSH jobs x");
    node.announce("jobs");
    let replies = node.replies();
    assert!(replies[0].0 == 1 && is_error(&replies[0].1, "WRONGTYPE"), "{replies:?}");
    assert_eq!(replies[1..], [(3, popped("jobs", "x"))]);
    assert_eq!(node.sender.blocked(), 1, "the pop of a sorted set still waits");
}

#[test]
fn a_peek_without_a_result_is_followed_by_an_attempt() {
    for result in [WorkResult::Forgotten, WorkResult::Unknown, UNAVAILABLE] {
        let mut node = Node::new();
        node.submit(1, "BRPOP jobs 1");
        let peek = node.sent_to(A, 0);
        assert_eq!(peek.works, [Work::Peek(vec!["jobs".into()])]);
        node.reply(A, &peek, BatchReply::Ran(vec![result]));
        assert_eq!(node.sent_to(A, 0).works, [program("BRPOP jobs 1")]);
    }
}

#[test]
fn a_pop_that_has_joined_reports_a_failure_in_place_of_its_timeout() {
    let mut node = Node::new();
    node.call(1, "BRPOP jobs 0");
    node.call(2, "BRPOP jobs 0.1");
    node.now_ms += 100;
    while let Some((runner, batch)) = node.poll_after(0) {
        node.reply(runner, &batch, BatchReply::NotRun(UNAVAILABLE));
    }
    assert_eq!((node.sender.blocked(), node.answers), (1, vec![(2, UNAVAILABLE)]));
}

#[test]
fn a_pop_in_a_fence_is_an_attempt_and_an_abandoned_peek_causes_no_fence() {
    for (line, is_fence) in [("RPUSH jobs x", true), ("BRPOP jobs 0", false)] {
        let mut node = Node::new();
        node.submit(1, line);
        node.sent_to(A, 0);
        node.unblock(Some(1));
        assert_eq!(node.poll_after(4_000), None);
        node.submit(2, "BRPOP jobs 0");
        let batch = node.sent_to(A, 0);
        assert_eq!((batch.is_fence, batch.works[0].may_write()), (is_fence, is_fence));
    }
}

#[test]
fn a_waiting_consumer_causes_no_commit_until_its_stream_changes() {
    let changes = [
        ("XADD s 1-1 field value", None),
        ("XGROUP DESTROY s group", Some("NOGROUP")),
        ("DEL s", Some("NOGROUP")),
        ("SET s text", Some("WRONGTYPE")),
    ];
    for (change, error) in changes {
        let mut node = Node::new();
        node.elsewhere("XGROUP CREATE s group 0 MKSTREAM");
        node.call(1, "XREADGROUP GROUP group consumer BLOCK 0 STREAMS s >");
        // This attempt writes the time at which the consumer was seen.
        node.now_ms += 1_500;
        node.run_for(5_000);
        assert_eq!((node.replies(), node.commits), (vec![], 2));
        node.elsewhere(change);
        node.run_for(1_000);
        let [(1, reply)] = &node.replies()[..] else { panic!("no reply after {change}") };
        assert!(error.map_or(matches!(reply, Reply::Pairs(_)), |code| is_error(reply, code)), "{reply:?}");
    }
}

#[test]
fn a_consumer_whose_attempt_has_failed_tries_again_although_its_stream_is_unchanged() {
    let mut node = Node::new();
    node.elsewhere("XGROUP CREATE s group 0 MKSTREAM");
    node.call(1, "XREADGROUP GROUP group consumer BLOCK 0 STREAMS s >");
    node.elsewhere("XADD s 1-1 field value");
    let batch = node.sent_to(A, 1_000);
    let peeked = node.execute(&batch.works[1]);
    node.reply(A, &batch, BatchReply::Ran(vec![UNAVAILABLE, peeked]));
    node.run_for(1_000);
    assert!(matches!(node.replies()[..], [(1, Reply::Pairs(_))]));
}

#[test]
fn all_readers_of_a_stream_get_a_new_entry_without_a_commit() {
    let mut node = Node::new();
    node.elsewhere("XADD s 1-1 field old");
    (1..=2).for_each(|reader| node.call(reader, "XREAD BLOCK 0 STREAMS s $"));
    node.run_for(2_500);
    assert_eq!(node.replies(), []);
    node.elsewhere("XADD s 2-1 field new");
    node.announce("s");
    assert!(matches!(node.replies()[..], [(1, Reply::Pairs(_)), (2, Reply::Pairs(_))]));
    assert_eq!(node.commits, 0);
}

#[test]
fn pops_whose_clients_gave_up_before_they_ran_take_no_job() {
    for earlier in ["INCR earlier", "BRPOP jobs 0.1"] {
        let mut node = Node::new();
        node.elsewhere("RPUSH jobs x y z");
        node.submit(1, earlier);
        let stalled = node.sent_to(A, 0);
        node.submit(2, "BRPOP jobs 0.1");
        node.now_ms += 200;
        (1..=2).for_each(|connection| node.unblock(Some(connection)));
        node.run(A, &stalled);
        node.call(3, "LLEN jobs");
        let replies = node.replies();
        assert_eq!((&replies[0], &replies[2]), (&(2, Reply::NullArray), &(3, Reply::Integer(3))));
    }
}

#[test]
fn a_client_that_closes_its_side_at_once_gets_an_element_that_is_there() {
    let mut node = Node::new();
    node.elsewhere("RPUSH jobs x");
    for connection in 1..=2 {
        node.submit(connection, "BRPOP jobs 0");
        node.unblock(Some(connection));
        node.settle();
    }
    assert_eq!(node.replies(), [(1, popped("jobs", "x")), (2, Reply::NullArray)]);
}

#[test]
fn a_node_that_stops_gives_one_attempt_to_each_pop_that_has_had_none() {
    let mut node = Node::new();
    node.call(1, "BRPOP jobs 0");
    node.elsewhere("RPUSH jobs x");
    (2..=3).for_each(|worker| node.call(worker, "BRPOP jobs 0"));
    node.run_for(500);
    node.unblock(None);
    node.settle();
    assert_eq!(node.replies(), [(1, Reply::NullArray), (2, popped("jobs", "x")), (3, Reply::NullArray)]);
    assert_eq!((node.sender.is_idle(), node.sender.next_timer()), (true, None));
}

#[test]
fn a_batch_that_is_handed_back_goes_to_the_first_runner_and_so_do_the_next() {
    let mut node = Node::new();
    node.submit(1, "INCR k");
    node.sent_to(A, 0);
    let batch = node.sent_to(B, 250);
    node.run(B, &batch);
    node.submit(1, "INCR k");
    let batch = node.sent_to(B, 0);
    node.reply(B, &batch, BatchReply::HandedBack);
    assert_eq!(node.sent_to(A, 0), batch);
    node.run(A, &batch);
    node.submit(1, "INCR k");
    node.sent_to(A, 0);
    assert_eq!(node.replies(), [(1, Reply::Integer(1)), (1, Reply::Integer(2))]);
}

#[test]
fn a_batch_that_is_handed_back_again_and_again_neither_fails_nor_spins() {
    let mut node = Node::new();
    node.ranking = vec![A, B];
    node.submit(1, "INCR k");
    let mut times = Vec::new();
    for _ in 0..250 {
        while let Some((runner, batch)) = node.poll_after(0) {
            times.extend((runner == B).then_some(node.now_ms));
            let reply = if runner == A { BatchReply::NotRun(UNAVAILABLE) } else { BatchReply::HandedBack };
            node.reply(runner, &batch, reply);
        }
        node.now_ms += 1;
    }
    assert_eq!((times, node.replies()), (vec![0, 0, 100, 200], vec![]));
    node.run_for(100);
    assert_eq!(node.replies(), [(1, Reply::Integer(1))]);
}

#[test]
fn programs_wait_for_a_long_run_and_a_silent_runner_is_replaced_as_early_as_before() {
    let mut node = Node::new();
    node.submit(1, "INCR k");
    let batch = node.sent_to(A, 0);
    node.submit(2, "INCR k");
    for _ in 0..600 {
        assert_eq!(node.poll_after(50), None);
        node.reply(A, &batch, BatchReply::Working);
    }
    node.run(A, &batch);
    node.sent_to(A, 0);
    assert_eq!(node.poll_after(249), None);
    let batch = node.sent_to(B, 1);
    node.run(B, &batch);
    node.settle();
    assert_eq!(node.replies(), [(1, Reply::Integer(1)), (2, Reply::Integer(2))]);
}

#[test]
fn a_result_that_the_journal_lacks_is_awaited_for_two_seconds_from_the_runner_that_has_it() {
    let lost = || BatchReply::Ran(vec![WorkResult::Unknown]);
    let waiting = || {
        let mut node = Node::new();
        node.submit(1, "LPOP jobs 1000");
        let batch = node.sent_to(A, 0);
        node.reply(A, &batch, BatchReply::Working);
        node.sent_to(B, 500);
        node.reply(B, &batch, lost());
        assert_eq!((node.poll_after(1_499), node.answers.len()), (None, 0));
        (node, batch)
    };
    let (mut node, batch) = waiting();
    node.run(A, &batch);
    node.poll_after(0);
    assert!(matches!(node.answers[..], [(1, WorkResult::Executed(_))]), "{:?}", node.answers);

    let (mut node, batch) = waiting();
    node.sent_to(C, 1);
    node.reply(C, &batch, lost());
    node.poll_after(0);
    assert_eq!(node.answers, [(1, WorkResult::Unknown)]);
}

#[test]
fn batches_follow_a_new_ranking_and_leave_a_runner_that_has_taken_over_after_three_seconds() {
    let mut node = Node::new();
    let run_at = |node: &mut Node, runner, ms| {
        node.now_ms += ms;
        node.submit(1, "INCR k");
        let batch = node.sent_to(runner, 0);
        node.run(runner, &batch);
    };
    run_at(&mut node, A, 0);
    node.ranking = vec![C, A, B];
    run_at(&mut node, C, 0);
    node.submit(1, "INCR k");
    node.sent_to(C, 0);
    let batch = node.sent_to(A, 250);
    node.run(A, &batch);
    node.ranking = vec![B, C, A];
    run_at(&mut node, A, 2_999);
    run_at(&mut node, B, 1);
}

#[test]
fn a_batch_that_no_runner_takes_is_offered_once_more_to_those_that_are_loading() {
    let loading = WorkResult::Refused(Refusal::overloaded(Limit::Loading));
    let mut node = Node::new();
    node.submit(1, "SET k 1");
    // Runners of older releases refuse the second offer too.
    for (runner, why) in [(A, &loading), (B, &UNAVAILABLE), (C, &loading), (A, &loading), (C, &loading)] {
        let batch = node.sent_to(runner, 0);
        node.reply(runner, &batch, BatchReply::NotRun(why.clone()));
    }
    assert_eq!(node.poll_after(0), None);
    assert_eq!(node.answers, [(1, loading)]);
}
