//! What scripts and transactions may call besides the commands on keys.

use quorate_test_support::cluster::Cluster;

use super::{Client, prepare, start, start_with_users};

const SLOW: &str = "[limits]\nrequest_deadline = \"30s\"\n";

fn start_serial(nodes: usize, more: &'static str) -> Cluster {
    let mut cluster = prepare(nodes, more);
    cluster.edit_config(|text| text.replacen("[[keyspace]]\n", "[[keyspace]]\nserial = true\n", 1));
    cluster.start_all();
    cluster.await_members(&(1..=nodes).collect::<Vec<_>>());
    cluster
}

/// The call of a script without keys. Its blanks become tabs, because [`Client::send`] splits at blanks.
fn eval(source: &str) -> String {
    format!("EVAL {} 0", source.replace(' ', "\t"))
}

impl Client {
    /// Runs `commands` in a transaction, and checks the reply to `EXEC`.
    #[track_caller]
    fn check_exec(&mut self, commands: &str, reply: &str) {
        let queued = "+QUEUED; ".repeat(commands.split("; ").count());
        self.check(&format!("MULTI; {commands}; EXEC"), &format!("+OK; {queued}{reply}"));
    }

    /// The lines of a text that the next reply has.
    fn text(&mut self) -> Vec<String> {
        assert!(self.0.line().expect("a line").starts_with('$'));
        std::iter::repeat_with(|| self.0.line().expect("a line"))
            .take_while(|line| !line.is_empty())
            .collect()
    }
}

#[test]
fn a_script_that_stops_at_0_receivers_publishes_all_its_messages_on_either_kind_of_channel() {
    for (cluster, publish, subscribe) in
        [(start(1, SLOW), "PUBLISH", "SUBSCRIBE"), (start_serial(1, SLOW), "SPUBLISH", "SSUBSCRIBE")]
    {
        let [mut client, mut subscriber] = [1; 2].map(|k| Client::at(&cluster, k));
        subscriber.check(&format!("{subscribe} c"), "*[… c :1]");
        let script = format!(
            "for i = 1, 3 do if redis.call('{publish}', 'c', i) < 1 then return i end end return 'all'"
        );
        client.check(&eval(&script), "all");
        client.check_exec(&format!("{publish} c 4"), "*[:1]");
        subscriber.expect("…message c 1]; …message c 2]; …message c 3]; …message c 4]");
    }
}

/// The `JCache` of Redisson waits for as many acknowledgements as its script has counted.
#[test]
fn scripts_and_transactions_learn_the_receivers_at_all_nodes() {
    let cluster = start(2, "[limits]\nrequest_deadline = \"30s\"\n");
    cluster.await_members(&[1, 2]);
    cluster.run("keyspace create db1 --serial --yes --wait");
    let [mut client, mut near, mut far] = [1, 1, 2].map(|k| Client::at(&cluster, k));
    near.check("SUBSCRIBE c", "*[subscribe c :1]");
    far.check("PSUBSCRIBE c*", "*[psubscribe c* :1]");
    let script = eval("return redis.call('PUBLISH', 'c', redis.call('INCR', 'n'))");
    let by_name = eval("return redis.call(ARGV[1], ARGV[2], 'm')");
    let on_channels = |count, call| eval(&format!("local n = 0 for i = 1, {count} do {call} end return n"));
    for database in [0, 1] {
        client.check(&format!("SELECT {database}"), "+OK");
        client.check(&format!("{}; GET n", script.replace("'c'", "'other'")), ":0; 1");
        client.check(&format!("{script}; PUBSUB NUMSUB c; PUBLISH c end"), ":2; *[c :1]; :2");
        client.check_exec(
            "PUBLISH other 3; INCR n; PUBLISH c 4; PUBLISH c2 5; SPUBLISH c 6",
            "*[:0 :3 :2 :1 :0]",
        );
        client.check_exec(
            &format!("PUBLISH other 7; {script}; {by_name} publish c2; PUBLISH c 8"),
            "*[:0 :2 :1 :2]",
        );
        client.check_exec("INCR a; PUBLISH c 9; INCR b", "*[:1 :2 :1]");
        far.expect("… c 2]; … c end]; … c 4]; … c2 5]; … c 4]; … c2 m]; … c 8]; … c 9]");

        let counting = "n = n + redis.call('PUBLISH', i, 'm')";
        client.check(&on_channels(20, counting), ":0");
        client.check(&on_channels(100, counting), "-UNSUPPORTED…reply of PUBLISH…nothing was written…");
        client.check(&on_channels(100, "redis.call('PUBLISH', i, 'm')"), ":0");
    }
    client.check("SELECT 0", "+OK");
    client.check_exec(&format!("INCR a; INCR b; {by_name} publish c"), "*[:2 :2 :2]");
}

#[test]
fn a_transaction_counts_its_own_subscription_and_its_reply_precedes_the_message() {
    let cluster = start(2, SLOW);
    let mut client = Client::at(&cluster, 1);
    client.check("HELLO 3; SUBSCRIBE c", "%[…]; >[subscribe c :1]");
    client.check_exec("PING; PUBLISH c m; PING", "*[+PONG :1 +PONG]; >[message c m]");
}

#[test]
fn the_setting_for_a_fixed_reply_of_publish_is_refused_with_advice() {
    let config = "[[node]]\nid = \"n1\"\naddr = \"h:1\"\n[limits]\nscript_publish_returns_0 = true\n";
    let error = quorate_config::Config::parse(config, "cluster.toml".as_ref()).unwrap_err().to_string();
    assert!(
        error.contains("5:1: a fixed reply of PUBLISH is not supported by this version; remove it"),
        "{error}"
    );
}

#[test]
fn waitaof_counts_only_replicas_that_sync_each_write() {
    let mut cluster = prepare(1, "");
    cluster.start_all();
    let mut client = Client::at(&cluster, 1);
    client.check("WAITAOF 0 0 0; SET k v; WAITAOF 1 5 0", "*[:1 :0]; +OK; *[:1 :0]");
    client
        .check("WAITAOF 2 0 0; WAITAOF 0 -1 0; WAITAOF 0 0 -1", "-ERR…0 and 1; -ERR…positive; -ERR…negative");
    let mut cluster = prepare(1, "");
    cluster.edit_config(|text| text.replace("[wal]\n", "[wal]\nsync = \"interval\"\n"));
    cluster.start_all();
    Client::at(&cluster, 1).check("SET k v; WAITAOF 1 0 0", "+OK; *[:0 :0]");
}

#[test]
fn commands_on_all_keys_see_the_earlier_writes_of_their_program() {
    let cluster = start_serial(1, SLOW);
    let mut client = Client::at(&cluster, 1);
    client.check("MSET gone 1 a 1; FLUSHDB; MSET a 1 b 2; RPUSH l x", "+OK; +OK; +OK; :1");
    client.check_exec(
        "DEL a; SET c 3; DBSIZE; SCAN 0 TYPE list; SCAN 0 MATCH c*; FLUSHDB x; FLUSHALL; RANDOMKEY; SET d 4; RANDOMKEY; MEMORY USAGE d",
        "*[:1 +OK :3 *[0 *[l]] *[0 *[c]] -ERR syntax error +OK $-1 +OK d :51]",
    );
    client.check("KEYS *", "*[d]");
    client.check(&eval("return redis.call('flushdb')").replace("EVAL", "EVAL_RO"), "-ERR Write commands…");
    cluster.run("keyspace alter default --protect --yes");
    cluster.await_that("it is protected", || {
        client.send(&eval("return redis.call('flushdb')"));
        client.reply().contains("protected")
    });
}

#[test]
fn a_scan_goes_on_with_the_same_cursor_inside_and_outside_scripts() {
    let cluster = start_serial(1, SLOW);
    let mut client = Client::at(&cluster, 1);
    client.check(
        &eval("for i = 1, 700 do redis.call('set', 'k'..i, 1) end return redis.call('dbsize')"),
        ":700",
    );
    let (mut cursor, mut keys) = ("0".to_owned(), std::collections::BTreeSet::new());
    for is_script in [true, false].into_iter().cycle() {
        let outside = format!("SCAN {cursor} COUNT 100");
        client.send(&if is_script {
            eval(&format!("return redis.call('scan', '{cursor}')"))
        } else {
            outside
        });
        let reply = client.reply().replace(['*', '[', ']'], "");
        let mut words = reply.split_whitespace().map(str::to_owned);
        cursor = words.next().unwrap();
        let page: Vec<_> = words.collect();
        assert!(page.len() < 700 && page.into_iter().all(|key| keys.insert(key)), "{reply}");
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(keys.len(), 700);
    let delete_all = "local at, n = '0', 0 repeat local page = redis.call('scan', at, 'match', 'k*') at = page[1] \
        n = n + redis.call('del', 'none', unpack(page[2])) until at == '0' return n";
    client.check(&format!("{}; DBSIZE", eval(delete_all)), ":700; :0");
}

#[test]
fn scripts_and_transactions_ask_the_node_of_their_client_and_keep_their_order() {
    let cluster = start_serial(3, SLOW);
    let mut subscriber = Client::at(&cluster, 3);
    subscriber.check("SUBSCRIBE c", "*[subscribe c :1]");
    let script = eval(
        "local n = redis.call('incr', 'n') \
         return {n, redis.call('info', 'kv'):match('kv_node:(%w+)'), redis.call('pubsub', 'numsub', 'c'), redis.call('wait', 9, 0) > 0}",
    );
    for k in 1..=3 {
        let mut client = Client::at(&cluster, k);
        cluster.await_that("it reaches the subscriber", || client.0.redis("PUBLISH c m").unwrap() == ":1");
        client.check(&format!("SET n 0; {script}; INCR n"), &format!("+OK; *[:1 n{k} *[c :1] :1]; :2"));
        client.check_exec(
            &format!("CLIENT SETNAME a; INCR n; PUBSUB NUMSUB c; {script}; CLIENT GETNAME; WAIT x 0"),
            &format!("*[+OK :3 *[c :1] *[:4 n{k} …] a -ERR…]"),
        );
        client.check("WATCH n; INCR n", "+OK; :5");
        client.check_exec("CLIENT SETNAME b", "*-1");
        client.check("CLIENT REPLY OFF; MULTI; CLIENT ID; EXEC; CLIENT REPLY ON; CLIENT GETNAME", "+OK; a");
    }
}

#[test]
fn a_script_that_asks_too_much_or_without_permission_writes_nothing() {
    let cluster = start_with_users(&["app --read default --read db1 --write db1"]);
    cluster.run("--user admin --secret-file @admin.secret keyspace create db1 --serial --yes");
    let mut app = Client::logged_in(&cluster, "app");
    app.check("MULTI; INFO; DISCARD; SELECT 1", "+OK; -UNSUPPORTED…serial…; +OK; +OK");
    for (calls, error) in [
        ("for i = 1, 100 do redis.call('pubsub', 'numsub', i) end", "-UNSUPPORTED…serial_runs_max…"),
        ("redis.call('select', 1) redis.call('select', 0)", "-UNSUPPORTED SELECT of another database…"),
        ("redis.call('in'..'fo')", "-UNSUPPORTED…literal name…"),
    ] {
        app.check(
            &format!("{}; EXISTS k", eval(&format!("redis.call('set', 'k', 1) {calls}"))),
            &format!("{error}; :0"),
        );
    }
    app.check(&eval("return redis.call('slowlog', 'reset')"), "-NOPERM…");
    app.check(
        "MULTI; SUBSCRIBE c; DISCARD; MULTI; CLIENT REPLY OFF; DISCARD",
        "+OK; -UNSUPPORTED…; +OK; +OK; -UNSUPPORTED…; +OK",
    );
}

#[test]
fn a_pop_goes_on_waiting_when_its_key_gets_another_type_and_holds_up_no_other() {
    let cluster = start_serial(1, SLOW);
    let [mut client, mut list, mut sorted] = [1; 3].map(|k| Client::at(&cluster, k));
    let await_blocked =
        |count| cluster.await_that("they wait", || cluster.counter(1, "requests_blocked") == Some(count));
    list.send("BLPOP k 0");
    await_blocked(1);
    sorted.send("BZPOPMIN k 0");
    await_blocked(2);
    client.check("ZADD k 1 a 2 b", ":2");
    sorted.expect("*[k a 1]");
    client.check("BLPOP k 0; DEL k; RPUSH k x", "-WRONGTYPE…; :1; :1");
    list.expect("*[k x]");
}

#[test]
fn info_has_the_keys_of_all_databases_without_the_pages_of_collections() {
    let cluster = start(1, SLOW);
    cluster.run("keyspace create db1 --serial --yes");
    let mut client = Client::at(&cluster, 1);
    let jobs = vec!["j".repeat(200); 300].join(" ");
    client.check(&format!("SET a 1 EX 1000; SELECT 1; RPUSH jobs {jobs}; KEYS *"), "+OK; +OK; :300; *[jobs]");
    for database in [1, 0] {
        client.check(&format!("SELECT {database}; INFO keyspace"), "+OK");
        assert_eq!(
            client.text(),
            ["# Keyspace", "db0:keys=1,expires=1,avg_ttl=0", "db1:keys=1,expires=0,avg_ttl=0"]
        );
    }
    client.send("INFO memory");
    assert!(client.text().iter().any(|line| line.starts_with("used_memory_peak_human:")));
}
