//! No script stalls a node, ends it, or leaves its sandbox; and a script is known on all nodes.

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;

/// Limits that scripts reach soon. Each test makes only one of them tight.
const LITTLE_TIME: &str = "script_time_max = \"50ms\"";
const LITTLE_MEMORY: &str = "script_time_max = \"5s\"\nscript_memory_max = \"4MiB\"";

/// Nodes with one shard each, so that scripts and other requests share a thread.
fn prepare(nodes: usize) -> Cluster {
    let cluster = Cluster::prepare(&Spec { nodes, n: nodes, shards: 1, ..Spec::default() });
    for k in 1..=nodes {
        let id = format!("id = \"n{k}\"\n");
        cluster.edit_config(|text| {
            text.replace(&id, &format!("{id}resp_addr = \"{}\"\n", cluster.listener(k, 7379)))
        });
    }
    cluster
}

fn connect(cluster: &Cluster, k: usize) -> Connection {
    Connection::to(&cluster.listener(k, 7379), None)
}

fn ask(client: &mut Connection, command: &str) -> String {
    client.redis(command).expect("a reply")
}

/// One node, a connection for scripts, and another one that reads meanwhile.
struct Node {
    cluster: Cluster,
    scripts: Connection,
    reader: Connection,
}

impl Node {
    fn start(limits: &str) -> Node {
        let mut cluster = prepare(1);
        cluster.edit_config(|text| format!("{text}\n[limits]\nrequest_deadline = \"60s\"\n{limits}\n"));
        cluster.start_all();
        let mut node = Node { scripts: connect(&cluster, 1), reader: connect(&cluster, 1), cluster };
        assert_eq!(ask(&mut node.reader, "SET other kept"), "+OK");
        node
    }

    /// The first line of the reply to `source` on the key `k`.
    fn eval(&mut self, source: &str) -> String {
        let command = format!("*4\r\n$4\r\nEVAL\r\n${}\r\n{source}\r\n$1\r\n1\r\n$1\r\nk\r\n", source.len());
        self.scripts.send(command.as_bytes()).expect("sent");
        assert_eq!(self.reader.redis("GET other").ok().as_deref(), Some("kept"), "{source:.200}");
        self.scripts.line().unwrap_or_else(|error| panic!("{source:.200}: {error}"))
    }

    fn assert_replies(&mut self, expected: &str, sources: &[&str]) {
        for source in sources {
            let reply = self.eval(source);
            assert!(reply.contains(expected), "{source:.200}: {reply:.200}");
        }
    }

    fn hits(&self, limit: &str) -> usize {
        self.cluster.counter(1, &format!("{limit}_hit")).expect("a counter") as usize
    }

    /// Each script reaches `limit`, is counted, and loses the write that it made before.
    fn assert_stopped(&mut self, limit: &str, sources: &[&str]) {
        for source in sources {
            self.assert_replies(limit, &[&format!("redis.call('set', KEYS[1], 1) {source}")]);
            assert_eq!(ask(&mut self.reader, "EXISTS k"), ":0", "{source:.200}");
        }
        assert_eq!(self.hits(limit), sources.len());
    }
}

#[test]
fn slow_scripts_are_stopped_wherever_they_spend_their_time() {
    let mut node = Node::start(LITTLE_TIME);
    node.assert_stopped("script_time_max", &[
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "local function spin() while true do end end return xpcall(spin, spin)",
        "while true do redis.pcall('incr', KEYS[1]) end",
        "return ('a'):rep(100):find(('a*'):rep(30) .. 'b')",
        "return ('a'):rep(4e6):gsub(('a'):rep(1e6) .. 'ba', '')",
        "local s = ('a'):rep(4e6) while true do s:upper() end",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
        "while true do pcall(loadstring, 'return 1') end",
        "return loadstring('while true do end')()",
        "return struct.size((' '):rep(16e6))",
        // None of these has a loop or a call in which it could be interrupted.
        &format!("local s, n = ('0'):rep(16e6) {}", "n=s+s+s+s+s+s+s+s ".repeat(300)),
        &format!("coroutine.wrap(function() local s, n = ('0'):rep(16e6) {} end)()", "n=s+s+s+s+s+s+s+s ".repeat(300)),
        "local s, t = ('a'):rep(4e6), {} local both = {s .. 1, s .. 2} for i = 1, 2e4 do t[i] = both[i % 2 + 1] end table.sort(t)",
    ]);
}

#[test]
fn scripts_and_their_replies_cannot_use_up_memory() {
    let mut node = Node::start(LITTLE_MEMORY);
    let shared = "local t = {('x'):rep(1e4)} for i = 1, 60 do t = {t, t} end";
    let repeated = "local s, t = ('0'):rep(1e6), {} for i = 1, 7000 do t[i] = s end";
    node.assert_stopped(
        "script_memory_max",
        &[
            "local s = 'x' while true do s = s .. s end",
            "local t while true do t = {t} end",
            "return pcall(string.rep, 'x', 1e9)",
            "return pcall(string.gsub, ('x'):rep(1e4), '.', ('y'):rep(1e4))",
            "return pcall(cjson.decode, '[' .. ('[],'):rep(3e5) .. '1]')",
            &format!("{shared} return t"),
            &format!("{shared} return pcall(cjson.encode, t)"),
            "return pcall(coroutine.wrap(function() return ('x'):rep(1e9) end))",
            r"return pcall(cmsgpack.unpack, '\221\255\255\255\255' .. ('\144'):rep(3e5))",
            &format!("{repeated} return pcall(cmsgpack.pack, t)"),
            &format!("{repeated} return pcall(table.concat, t)"),
            &format!("{repeated} return redis.pcall('rpush', KEYS[1], unpack(t))"),
            &format!("{repeated} return math.max(unpack(t))"),
        ],
    );
    assert_eq!(node.eval("return #('x'):rep(2e6)"), ":2000000");
}

#[test]
fn recursion_and_nesting_do_not_overflow_the_stack_of_the_node() {
    let mut node = Node::start("script_time_max = \"5s\"");
    node.assert_replies(
        "stack overflow",
        &[
            "local function f() return 1 + f() end f()",
            "local function f() error(select(2, pcall(f)), 0) end f()",
            "local function f() coroutine.wrap(f)() end f()",
            "local function f() string.gsub('a', '.', f) end f()",
            "return setmetatable({}, {__index = function(t) return t.x end}).x",
            "return tostring(setmetatable({}, {__tostring = tostring}))",
        ],
    );
    node.assert_stopped(
        "script_depth_max",
        &[
            "local t = {} t[1] = t return t",
            "local t = {} t.map = {[t] = 1} return t",
            "local t for i = 1, 1e4 do t = {t} end return t",
        ],
    );
    node.assert_replies(
        "script_depth_max",
        &[
            "local t = {} t.t = t return cjson.encode(t)",
            "return cjson.decode(('['):rep(1e6))",
            r"return cmsgpack.unpack(('\145'):rep(1e6))",
        ],
    );
    node.assert_replies("too complex", &["return ('a'):rep(3e5):match(('a?'):rep(3e5))"]);
    // The parser limits each chain of operators, but not the depth of the tree that they make together.
    let chains = format!("return {}a{}", "(".repeat(35), format!("{})", "+a".repeat(900)).repeat(35));
    node.assert_replies("Error compiling", &[&format!("return {}", "{".repeat(60_000)), &chains]);
}

#[test]
fn searches_in_long_strings_are_linear_or_refused() {
    let mut node = Node::start("script_time_max = \"5s\"");
    node.assert_replies(":2000001", &["return (('a'):rep(4e6) .. 'b'):find(('a'):rep(2e6) .. 'b')"]);
    node.assert_stopped(
        "script_pattern_steps_max",
        &["return ('a'):rep(1e6):match('[' .. ('b'):rep(1e6) .. 'a]*')"],
    );
}

#[test]
fn compilation_is_limited_in_size_and_time() {
    let mut node = Node::start("script_time_max = \"20ms\"");
    node.assert_stopped("script_bytes_max", &[&" ".repeat(64 << 10)]);
    assert_eq!(node.eval("return 1"), ":1");
    node.assert_stopped(
        "script_time_max",
        &[&["do ".repeat(900), "a=a ".repeat(14_000), "end ".repeat(900)].concat()],
    );
    assert_eq!(node.eval("return 1"), ":1");
    node.cluster.await_that("the compiler is free", || ask(&mut node.scripts, "EVAL 'return 2' 0") == ":2");
}

#[test]
fn a_script_reaches_no_file_and_leaves_nothing_behind() {
    let mut node = Node::start(LITTLE_MEMORY);
    for name in "buffer debug dofile getfenv io loadfile newproxy package print require setfenv".split(' ') {
        node.assert_replies("nonexistent global", &[&format!("return {name}")]);
    }
    node.assert_replies("-UNSUPPORTED", &["return string.dump(type)"]);
    node.assert_replies("-UNSUPPORTED", &["redis.call('set', 'k', 1) redis.call('xlen', 'k')"]);
    assert_eq!(ask(&mut node.reader, "EXISTS k"), ":0");
    node.assert_replies("*0", &["return _G", "return setmetatable({}, {__index = redis.call})"]);
    node.assert_replies("Error compiling", &["\x1bLuaQ\0", "\x06\x03\0\0\x01\x01\0\0\x01\x02\0"]);
    node.assert_replies(
        "readonly",
        &[
            "x = 1",
            "rawset(_G, 'x', 1)",
            "redis.call = nil",
            "bit.band = nil",
            "loadstring('x = 1')()",
            "table.insert(cjson, 1)",
            "setmetatable(_G, nil)",
            "getmetatable(_G).__index = {}",
            "getmetatable('').__index = {}",
            "getmetatable('').__index.rep = nil",
        ],
    );
    node.assert_replies(":1", &["table.insert(ARGV, 1) return #ARGV"; 2]);
}

#[test]
fn numbers_become_the_same_text_as_in_redis() {
    let mut node = Node::start(LITTLE_MEMORY);
    for (expression, expected) in [
        ("tostring(0.1 + 0.2)", "0.3"),
        ("tostring(1e15)", "1e+15"),
        ("redis.call('echo', 0.1 + 0.2)", "0.30000000000000004"),
        ("redis.call('echo', 1e15)", "1000000000000000"),
        ("redis.call('echo', 2e8)", "200000000"),
    ] {
        assert_eq!(ask(&mut node.scripts, &format!("EVAL \"return {expression}\" 0")), expected);
    }
}

#[test]
fn the_scripts_of_a_transaction_share_one_limit() {
    let mut node = Node::start(LITTLE_TIME);
    let script = "EVAL \"for i = 1, 3e4 do end return redis.call('incr', 'k')\" 1 k";
    assert_eq!(ask(&mut node.scripts, script), ":1");
    assert_eq!(ask(&mut node.scripts, "MULTI"), "+OK");
    for _ in 0..250 {
        assert_eq!(ask(&mut node.scripts, script), "+QUEUED");
    }
    assert!(ask(&mut node.scripts, "EXEC").contains("script_time_max"));
    assert_eq!((ask(&mut node.reader, "GET k").as_str(), node.hits("script_time_max")), ("1", 1));
}

#[test]
fn reads_are_answered_between_the_slow_scripts_of_a_pipeline() {
    const SCRIPTS: usize = 500;
    for (command, keys) in [("EVAL", 0), ("EVAL", 1), ("EVAL_RO", 1)] {
        let mut node = Node::start(LITTLE_TIME);
        let pipeline: Vec<_> =
            (0..SCRIPTS).map(|i| format!("{command} 'while true do end' {keys} k{i}\r\n")).collect();
        node.scripts.send(pipeline.concat().as_bytes()).expect("sent");
        assert!(node.scripts.line().expect("a reply").contains("script_time_max"));
        assert_eq!(ask(&mut node.reader, "GET other"), "kept");
        assert!(node.hits("script_time_max") < SCRIPTS / 2, "{command} with {keys} keys");
    }
}

#[test]
fn a_script_does_only_what_its_user_may() {
    let mut cluster = prepare(1);
    cluster.edit_config(|text| text + "\n[auth]\nusers_file = \"users.toml\"\n");
    cluster.add_user("reader --read default");
    cluster.add_user("both --read default --write default");
    cluster.spawn(1);
    let client = &mut connect(&cluster, 1);
    for (user, command, source, expected) in [
        ("reader", "EVAL", "return redis.call('incr', 'k')", "-NOPERM"),
        ("reader", "EVAL", "return redis.call('publish', 'c', 1)", "-NOPERM"),
        ("both", "EVAL_RO", "return redis.call('incr', 'k')", "read-only scripts"),
        ("both", "EVAL", "#!lua flags=no-writes\\nreturn redis.call('incr', 'k')", "read-only scripts"),
        ("both", "EVAL", "return redis.call('incr', 'k')", ":1"),
        ("both", "EVAL", "return redis.call('flushall')", "flushall"),
        ("reader", "EVAL", "return redis.call('exists', 'k')", ":1"),
    ] {
        assert_eq!(ask(client, &format!("AUTH {user} {}", cluster.secret(user).trim())), "+OK");
        let reply = ask(client, &format!("{command} \"{source}\" 1 k"));
        assert!(reply.contains(expected), "{user}: {command} {source}: {reply}");
    }
}

#[test]
fn a_script_is_known_on_all_nodes_until_a_flush_or_a_restart() {
    let mut cluster = prepare(2);
    cluster.start_all();
    let [first, second] = &mut [1, 2].map(|k| connect(&cluster, k));
    let source = "\"return redis.call('incr', KEYS[1])\"";
    let by_name = format!("EVALSHA {} 1 k", ask(first, &format!("SCRIPT LOAD {source}")).to_uppercase());
    assert_eq!(ask(second, &by_name), ":1");
    assert!(ask(first, "SCRIPT LOAD )").starts_with("-ERR Error compiling"));

    assert_eq!(ask(first, "SCRIPT FLUSH"), "+OK");
    assert!(ask(second, &by_name).starts_with("-NOSCRIPT"));
    assert_eq!(ask(first, &format!("EVAL {source} 1 k")), ":2");
    cluster.await_that("n2 has the script", || ask(second, &by_name) == ":3");

    cluster.kill(2);
    cluster.start_all();
    assert!(ask(&mut connect(&cluster, 2), &by_name).starts_with("-NOSCRIPT"));
}
