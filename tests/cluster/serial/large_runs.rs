//! Requests that exceed the limits of a small run. Small settings let little data reach those limits.

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;

/// A commit holds 24 KiB of writes.
const SMALL_COMMITS: (&str, &str) = ("VALUE_BYTES_MAX", "32KiB");
/// Moves all delayed jobs and changes a field of each, as BullMQ does before it takes one.
const MOVE_DUE_JOBS: &str = "for _, id in ipairs(redis.call('ZRANGE', 'delayed', 0, -1)) do redis.call('ZREM', 'delayed', id) \
    redis.call('LPUSH', 'wait', id) redis.call('HSET', 'job:' .. id, 'delay', 0) end return redis.call('RPOP', 'wait')";

/// Each node has a Redis listener. No process runs yet.
fn prepare(nodes: usize, limits: &[(&str, &str)]) -> Cluster {
    let more = "[limits]\nrequest_deadline = \"1m\"\n";
    let mut cluster =
        Cluster::prepare(&Spec { nodes, n: nodes, keyspace: "serial = true", more, ..Spec::default() });
    for k in 1..=nodes {
        let id = format!("id = \"n{k}\"\n");
        let listener = format!("{id}resp_addr = \"{}\"\n", cluster.listener(k, 7379));
        cluster.edit_config(|text| text.replace(&id, &listener));
        for (name, value) in limits {
            cluster.set_variable(k, &format!("KV__LIMITS__{name}"), value);
        }
    }
    cluster
}

fn start_all(cluster: &mut Cluster) {
    cluster.start_all();
    cluster.await_members(&cluster.running());
}

fn start(nodes: usize, limits: &[(&str, &str)]) -> Cluster {
    let mut cluster = prepare(nodes, limits);
    start_all(&mut cluster);
    cluster
}

struct Client(Connection);

impl Client {
    fn of(cluster: &Cluster, k: usize) -> Client {
        Client(Connection::to(&cluster.listener(k, 7379), None))
    }

    /// The first line of the reply, or its string.
    fn call(&mut self, command: &str) -> String {
        self.0.redis(command).expect("a reply")
    }

    fn eval(&mut self, script: &str) -> String {
        self.call(&format!("EVAL \"{script}\" 0"))
    }

    /// Runs `statements` for each `i` from 1 to `count`, in one script.
    fn repeat(&mut self, count: usize, statements: &str) {
        assert_eq!(self.eval(&format!("for i = 1, {count} do {statements} end")), "$-1");
    }

    /// The last of the next `count` lines.
    fn nth_line(&mut self, count: usize) -> String {
        (0..count).fold(String::new(), |_, _| self.0.line().expect("a line"))
    }

    /// Adds 40 delayed jobs of 2 KB.
    fn add_due_jobs(&mut self) {
        for id in 1..=40 {
            assert_eq!(self.call(&format!("HSET job:{id} data {} delay 7", "j".repeat(2_000))), ":2");
            assert_eq!(self.call(&format!("ZADD delayed {id} {id}")), ":1");
        }
    }

    /// The number of delayed jobs, that of waiting ones, and the sum of all delays.
    fn job_counts(&mut self) -> String {
        self.eval(
            "local sum = 0 for id = 1, 40 do sum = sum + (redis.call('HGET', 'job:' .. id, 'delay') or 1000) end \
             return table.concat({redis.call('ZCARD', 'delayed'), redis.call('LLEN', 'wait'), sum}, ' ')",
        )
    }
}

fn total(cluster: &Cluster, counter: &str) -> u64 {
    cluster.running().into_iter().map(|k| cluster.counter(k, counter).expect("a counter")).sum()
}

fn names(prefix: &str, count: usize) -> String {
    (1..=count).map(|number| format!("{prefix}{number}")).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_script_that_outlasts_script_time_max_trims_the_finished_jobs() {
    let cluster = start(1, &[("SCRIPT_TIME_MAX", "20ms"), ("SERIAL_TIME_MAX", "1m")]);
    let mut client = Client::of(&cluster, 1);
    client.repeat(1_500, "redis.call('SET', 'job:' .. i, '{}') redis.call('ZADD', 'finished', i, i)");
    let trim = "for _, id in ipairs(redis.call('ZRANGE', 'finished', 0, -101)) do \
        for _, part in ipairs({'', ':logs', ':children'}) do redis.call('DEL', 'job:' .. id .. part) end end \
        return redis.call('ZREMRANGEBYRANK', 'finished', 0, -101)";
    assert_eq!(client.eval(trim), ":1400");
    assert_eq!(client.call("ZCARD finished"), ":100");
    assert_eq!(client.call(&format!("EXISTS {}", names("job:", 1_500))), ":100");
}

#[test]
fn writes_that_exceed_one_commit_are_committed_in_parts_and_survive_a_crash_of_all_nodes() {
    let mut cluster = start(3, &[SMALL_COMMITS]);
    let mut client = Client::of(&cluster, 1);
    client.add_due_jobs();
    assert_eq!(total(&cluster, "serial_parts_committed"), 0);
    assert_eq!(client.eval(MOVE_DUE_JOBS), "1");
    cluster.await_that("the parts are counted", || total(&cluster, "serial_parts_committed") > 1);

    cluster.kill_all();
    start_all(&mut cluster);
    assert_eq!(Client::of(&cluster, 2).job_counts(), "0 39 0");
    assert_eq!(total(&cluster, "serial_parts_lost"), 0);
}

#[test]
fn a_sorted_set_that_exceeds_one_commit_is_copied_and_trimmed() {
    let cluster = start(1, &[SMALL_COMMITS, ("SERIAL_TIME_MAX", "1m")]);
    let mut client = Client::of(&cluster, 1);
    client.repeat(1_000, "redis.call('ZADD', 'board', i % 10, string.format('%036d', i))");
    let commands =
        ["ZUNIONSTORE week 1 board", "ZREMRANGEBYSCORE board 0 0", "ZCARD board", "ZCOUNT week 0 0"];
    assert_eq!(commands.map(|command| client.call(command)), [":1000", ":100", ":900", ":100"]);
}

#[test]
fn values_that_exceed_the_reads_of_a_small_run_are_measured_counted_and_deleted() {
    let cluster = start(1, &[("SERIAL_TIME_MAX", "1m")]);
    let mut client = Client::of(&cluster, 1);
    for page in 1..=35 {
        assert_eq!(client.call(&format!("SETRANGE page:{page} 999999 x")), ":1000000");
    }
    let sum = "local sum = 0 for i = 1, 35 do sum = sum + redis.call('STRLEN', 'page:' .. i) end return sum";
    assert_eq!(client.eval(sum), ":35000000");
    let keys = names("page:", 35);
    let replies = ["EXISTS", "DEL", "EXISTS"].map(|command| client.call(&format!("{command} {keys}")));
    assert_eq!(replies, [":35", ":35", ":0"]);
}

#[test]
fn a_reply_that_exceeds_a_frame_reaches_a_client_of_the_runner_and_one_of_another_node() {
    let cluster = start(2, &[("SERIAL_TIME_MAX", "1m")]);
    for k in 1..=2 {
        let mut client = Client::of(&cluster, k);
        let script =
            "local all = {} for i = 1, 17 do all[i] = string.rep(string.char(96 + i), 1e6) end return all";
        assert_eq!(client.eval(script), "*17");
        for letter in 'a'..='q' {
            let is_right = client.nth_line(2) == letter.to_string().repeat(1_000_000);
            assert!(is_right, "the string of {letter} through n{k}");
        }
    }
}

#[test]
fn a_request_above_the_allowance_writes_nothing_and_status_names_the_setting_if_it_repeats() {
    let cluster = start(1, &[("SERIAL_WORK_BYTES_MAX", "16MiB"), ("SERIAL_TIME_MAX", "1m")]);
    let mut client = Client::of(&cluster, 1);
    let is_reported = || cluster.attempt("status").stdout.contains("serial_work_bytes_max");
    assert!(!is_reported());
    cluster.await_that("status names the setting", || {
        let error = client.eval("for i = 1, 100 do redis.call('SETRANGE', 'key:' .. i, 999999, 'x') end");
        assert!(error.starts_with("-UNSUPPORTED") && error.contains("serial_work_bytes_max"), "{error}");
        is_reported()
    });
    assert_eq!(client.call("EXISTS key:1"), ":0");
    // This needs the allowance too, so that must have been given back.
    client.repeat(3, "redis.call('SETRANGE', 'key:' .. i, 999999, 'x')");
    assert_eq!(client.call("EXISTS key:1 key:3 key:4"), ":2");
}

#[test]
#[all_tests::only("long")]
fn keys_returns_more_names_than_the_allowance_holds_up_to_its_own_limit() {
    let cluster = start(1, &[("SERIAL_WORK_BYTES_MAX", "16MiB"), ("SERIAL_TIME_MAX", "1m")]);
    let mut client = Client::of(&cluster, 1);
    for first in (0..2_600).step_by(100) {
        client.repeat(100, &format!("redis.call('SET', ({first} + i) .. string.rep('k', 30000), 1)"));
    }
    let error = client.call("KEYS *");
    assert!(error.starts_with("-UNSUPPORTED") && error.contains("keys_listed_max"), "{error}");
    let error = client.eval("return #redis.call('KEYS', '1*')");
    assert!(error.starts_with("-UNSUPPORTED") && error.contains("serial_work_bytes_max"), "{error}");
    assert_eq!(client.call("KEYS 1*"), "*1111");
}

#[test]
fn a_consumer_without_count_gets_each_entry_once_and_in_order_over_several_replies() {
    let cluster = start(1, &[SMALL_COMMITS, ("SERIAL_TIME_MAX", "1m")]);
    let mut client = Client::of(&cluster, 1);
    assert_eq!(client.call("XGROUP CREATE events g 0 MKSTREAM"), "+OK");
    client.repeat(1_000, "redis.call('XADD', 'events', i .. '-1', 'f', i)");
    let mut values = Vec::new();
    while values.len() < 1_000 {
        assert_eq!(client.call("XREADGROUP GROUP g c STREAMS events >"), "*1");
        let entries: usize = client.nth_line(4)[1..].parse().expect("the length of an array");
        assert!(entries < 1_000, "the deliveries of one reply fit a commit");
        values.extend((0..entries).map(|_| client.nth_line(8)));
    }
    assert_eq!(values.join(" "), names("", 1_000));
    assert_eq!(client.call("XREADGROUP GROUP g c STREAMS events >"), "*-1");
    assert_eq!(client.eval("return redis.call('XPENDING', 'events', 'g')[1]"), ":1000");
}

#[test]
fn a_script_adds_up_a_hundred_declared_keys_that_are_not_cached_in_a_small_run() {
    let mut cluster = start(1, &[("SCRIPT_TIME_MAX", "5s")]);
    let mut client = Client::of(&cluster, 1);
    client.repeat(100, "redis.call('SET', 'count:' .. i, i)");
    // A scan waits until the records have the writes, and the next commit drops those from the journal.
    assert!(client.call("RANDOMKEY").starts_with("count:"));
    assert_eq!(client.call("SET other 1"), "+OK");
    cluster.kill(1);
    start_all(&mut cluster);

    let sum = "local sum = 0 for _, key in ipairs(KEYS) do sum = sum + redis.call('GET', key) end return sum";
    assert_eq!(
        Client::of(&cluster, 1).call(&format!("EVAL \"{sum}\" 100 {}", names("count:", 100))),
        ":5050"
    );
    assert_eq!(total(&cluster, "serial_large_runs"), 0);
}
