//! Serial keyspaces on real nodes: what depends on sockets, shards and the interpreter.

use std::time::Duration;

use quorate_commands::instruction;
use quorate_wire::{Output, Program, Reply, RequestBody, ResponseBody};

use super::{Client, Cluster, Shutdown, poll};
use crate::tests::cluster::keyspace;

const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn three_nodes(limits: &str) -> Cluster {
    let settings = format!(
        "[server]\nshards = 2\n[[keyspace]]\nserial = true\n[limits]\nrequest_deadline = \"20s\"\n{limits}"
    );
    let cluster = Cluster::start(3, &settings);
    cluster.wait_for_links();
    poll("the cluster is founded", || {
        NODES.iter().all(|node| Client::new(cluster.resp_addr(node)).ask("GETSET ready yes") == "yes")
    });
    cluster
}

#[test]
fn keys_sees_each_renamed_key_under_one_name() {
    let cluster = three_nodes("");
    let mut writer = Client::new(cluster.resp_addr("n1"));
    let mut reader = Client::new(cluster.resp_addr("n2"));
    let for_jobs = |line: &dyn Fn(usize) -> String| (10..60).map(line).collect::<Vec<_>>().concat();
    writer.assert_reply(&format!("MSET{}", for_jobs(&|job| format!(" job:{job}:0 v"))), "+OK\r\n");
    for round in 0..9 {
        writer.send(
            for_jobs(&|job| format!("RENAME job:{job}:{round} job:{job}:{}\r\n", round + 1)).as_bytes(),
        );
        reader.send(b"KEYS job:*\r\nPING\r\n");
        let reply = reader.until("+PONG\r\n");
        let jobs: Vec<_> = reply.lines().filter_map(|line| line.strip_prefix("job:")?.get(..2)).collect();
        assert_eq!(jobs.concat(), for_jobs(&|job| job.to_string()));
        writer.expect(&"+OK\r\n".repeat(50));
    }
}

#[test]
fn transactions_scripts_and_pipelines_use_any_keys_through_every_node() {
    let cluster = three_nodes("");
    let mut clients = NODES.map(|node| Client::new(cluster.resp_addr(node)));
    let steps = [
        (0, "MSET a 1 b 2\r\nKV.PUT c 3\r\nRENAME c d\r\nKV.GET d", "+OK\r\n+OK\r\n+OK\r\n$1\r\n3\r\n"),
        (1, "WATCH a b missing", "+OK\r\n"),
        (2, "INCR b", ":3\r\n"),
        (1, "WATCH b\r\nMULTI\r\nINCR a\r\nEXEC", "+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n"),
        (
            1,
            "WATCH a b\r\nMULTI\r\nINCR a\r\nBLPOP none 0\r\nEXEC",
            "+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:2\r\n*-1\r\n",
        ),
        (
            2,
            "EVAL \"redis.call('set', KEYS[1]..ARGV[1], 1) return #redis.call('keys', 'a*')\" 1 a b",
            ":2\r\n",
        ),
        (0, "EVAL \"redis.call('del', 'a') return redis.call('keys', 'a*')\" 0", "*1\r\n$2\r\nab\r\n"),
        (
            2,
            "EVAL \"local n = 0 for i = 1, 100 do n = n + #redis.call('keys', i..'*') end return n + #redis.call('keys', 'a*')\" 0",
            ":1\r\n",
        ),
        (1, "EVAL '' 0\r\nDBSIZE\r\nFLUSHDB\r\nGET b\r\nKEYS *", "$-1\r\n:4\r\n+OK\r\n$-1\r\n*0\r\n"),
        (2, "DBSIZE", ":0\r\n"),
        (0, "MEMORY USAGE s\r\nSET s v\r\nMEMORY USAGE s", "$-1\r\n+OK\r\n:51\r\n"),
    ];
    for (client, command, reply) in steps {
        clients[client].assert_reply(command, reply);
    }
}

#[test]
fn a_blocked_client_that_leaves_takes_no_element() {
    let cluster = three_nodes("");
    let mut producer = Client::new(cluster.resp_addr("n1"));
    for node in NODES {
        let (mut leaving, mut staying) =
            (Client::new(cluster.resp_addr(node)), Client::new(cluster.resp_addr(node)));
        leaving.send(b"BRPOP jobs 0\r\n");
        leaving.0.shutdown(Shutdown::Write).unwrap();
        assert_eq!(leaving.rest(), "*-1\r\n");
        staying.send(b"BRPOP other jobs 0\r\nPING\r\n");
        poll("the command waits", || cluster.client(node).counter("requests_blocked") == 1);
        producer.assert_reply("LPUSH jobs x", ":1\r\n");
        staying.expect("*2\r\n$4\r\njobs\r\n$1\r\nx\r\n+PONG\r\n");
        staying.assert_reply("BLMOVE jobs taken LEFT LEFT 0.01", "*-1\r\n");
    }
}

#[test]
fn a_request_above_a_limit_writes_nothing_and_is_counted() {
    let cluster = three_nodes(
        "value_bytes_max = \"64KiB\"\nscript_time_max = \"5s\"\nserial_work_bytes_max = \"8MiB\"\n",
    );
    let mut client = Client::new(cluster.resp_addr("n1"));
    let mut refused = |script: &str, limit: &str| {
        client.send(format!("EVAL \"redis.call('set', 'partial', 1) {script}\" 0\r\n").as_bytes());
        let error = client.until("\r\n");
        assert!(error.starts_with("-UNSUPPORTED") && error.contains(&format!("{limit}_max")), "{error}");
        client.assert_reply("EXISTS partial", ":0\r\n");
        assert_eq!(cluster.client("n1").counter(&format!("limit_{limit}")), 1);
    };
    refused("for i = 1, 1000 do redis.call('set', i, string.rep('x', 20000)) end", "serial_work_bytes");
    refused("redis.call('xgroup', 'create', 's', string.rep('g', 2000), 0, 'mkstream')", "stream_name_bytes");
    // Together these exceed the journal, so each waits until earlier ones are in their records.
    let value = "v".repeat(30_000);
    let sets: Vec<_> = (0..8).map(|key| format!("SET {key} {value}")).collect();
    client.assert_reply(&sets.join("\r\n"), &"+OK\r\n".repeat(8));
}

#[test]
fn a_read_of_a_collection_above_the_size_of_a_value_is_not_counted_as_a_refused_value() {
    let cluster = three_nodes("value_bytes_max = \"64KiB\"\n");
    let mut client = Client::new(cluster.resp_addr("n1"));
    let element = "x".repeat(10_000);
    for length in 1..=10 {
        client.assert_reply(&format!("RPUSH jobs {element}"), &format!(":{length}\r\n"));
    }
    Client::new(cluster.resp_addr("n1")).assert_reply("DUMP jobs", "$100032\r\n");
    assert_eq!(cluster.client("n1").counter("values_too_large"), 0);
    client.assert_reply("SETRANGE k 65536 x", "-UNSUPPORTED string exceeds maximum allowed size");
    assert_eq!(cluster.client("n1").counter("values_too_large"), 1);
}

#[test]
fn the_clients_of_other_nodes_see_no_error_when_the_runner_is_killed() {
    let mut cluster = three_nodes("");
    let runner = *NODES.iter().max_by_key(|node| cluster.client(node).counter("serial_commits")).unwrap();
    let mut client = Client::new(cluster.resp_addr(NODES.iter().find(|node| **node != runner).unwrap()));
    client.send("INCR count\r\n".repeat(500).as_bytes());
    client.expect(":1\r\n");
    cluster.kill(runner);
    (2..=500).for_each(|count| client.expect(&format!(":{count}\r\n")));
}

#[all_tests::only("long")]
#[test]
fn a_reply_above_a_frame_reaches_the_redis_clients_of_all_nodes_and_native_ones_learn_whether_they_have_written()
 {
    let cluster = three_nodes("value_bytes_max = \"1536KiB\"\nserial_work_bytes_max = \"256MiB\"\n");
    let mut subscriber = Client::new(cluster.resp_addr("n2"));
    subscriber.assert_reply("SUBSCRIBE c", "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    let fill = "for i = 1, 20 do redis.call('rpush', 'l', string.rep('x', 1000000)) end redis.call('publish', 'c', 'm')";
    Client::new(cluster.resp_addr("n1")).assert_reply(&format!("EVAL \"{fill}\" 0"), "$-1\r\n");
    subscriber.expect("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n");

    let elements = format!("$1000000\r\n{}\r\n", "x".repeat(1_000_000)).repeat(20);
    for node in NODES {
        let mut client = Client::new(cluster.resp_addr(node));
        client.assert_reply("LRANGE l 0 -1\r\nLLEN l", &format!("*20\r\n{elements}:20\r\n"));
    }

    let output_of = |lines: &[&str]| {
        let instructions = lines.iter().map(|line| instruction(line.split(' '))).collect();
        let program = Box::new(Program { instructions, ..Program::default() });
        match cluster.client("n1").call(RequestBody::Program { keyspace: keyspace(), key: None, program }) {
            ResponseBody::Executed(executed) => executed.output,
            other => panic!("{other:?}"),
        }
    };
    let (too_large, remedy) =
        ("the reply exceeds 16777216 bytes", "ask for fewer elements, or use a Redis client");
    let unwritten = format!("UNSUPPORTED {too_large}, and nothing was written; {remedy}");
    assert_eq!(output_of(&["LRANGE l 0 -1"]), Output::aborted(unwritten));
    let replies = vec![Reply::Error(format!("NORESULT the request has written, but {too_large}; {remedy}"))];
    assert_eq!(output_of(&["SET k v", "LRANGE l 0 -1"]), Output::of(replies));
}

#[all_tests::only("long")]
#[test]
fn a_runner_restarts_during_an_endless_script_which_the_next_one_stops_at_the_limit() {
    let mut cluster = three_nodes("serial_time_max = \"2s\"\n");
    let runner = *NODES.iter().max_by_key(|node| cluster.client(node).counter("serial_commits")).unwrap();
    let other = *NODES.iter().find(|node| **node != runner).unwrap();
    let mut client = Client::new(cluster.resp_addr(other));
    // The limit is processor time, of which a busy machine gives the script little. This timeout only ends a test that hangs.
    client.0.set_read_timeout(Some(Duration::from_mins(10))).unwrap();
    client.send(b"EVAL \"redis.call('set', 'partial', 1) while true do end\" 0\r\n");
    poll("it has begun", || NODES.iter().any(|node| cluster.client(node).counter("serial_large_runs") > 0));
    cluster.kill(runner);
    cluster.restart(runner);
    let error = client.until("\r\n");
    assert!(error.starts_with("-UNSUPPORTED") && error.contains("serial_time_max"), "{error}");
    client.assert_reply("EXISTS partial", ":0\r\n");
    assert_eq!(cluster.client(other).counter("limit_serial_time"), 1);
}

#[all_tests::only("long")]
#[test]
fn a_request_above_a_frame_reaches_the_runner_from_all_nodes_unless_it_exceeds_the_memory_for_work() {
    let cluster = three_nodes("serial_work_bytes_max = \"20MiB\"\n");
    let member = format!("$1000000\r\n{}\r\n", "x".repeat(1_000_000));
    let remove =
        |count| format!("*{}\r\n$4\r\nSREM\r\n$1\r\ns\r\n{}$1\r\nm", count + 3, member.repeat(count));
    for node in NODES {
        let mut client = Client::new(cluster.resp_addr(node));
        client.assert_reply("SADD s m", ":1\r\n");
        client.assert_reply(&remove(17), ":1\r\n");
    }
    Client::new(cluster.resp_addr("n1")).assert_reply(&remove(22), "-UNSUPPORTED");
    assert_eq!(cluster.client("n1").counter("limit_serial_work_bytes"), 1);
}
