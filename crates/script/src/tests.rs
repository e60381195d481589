//! The language and its libraries. `tests/cluster/scripts.rs` tests the limits on a real node.

use std::time::Duration;

use quorate_commands::{Environment, KeyState, Reply, Script, run_program};
use quorate_wire::{Instruction, Output, Program};

use crate::{Limits, Luau};

/// The reply to `source` on the missing key `k`, with the argument `a`.
fn run_within(memory_bytes_max: usize, source: &str) -> String {
    let sha = sha1_smol::Sha1::from(source).digest().bytes();
    let script = Script {
        source: source.to_owned().into(),
        sha,
        arguments: vec!["a".into()],
        keys: 1,
        ..Script::default()
    };
    let program =
        Program { instructions: vec![Instruction::Script(script)], may_write: true, ..Program::default() };
    let interpreter = Luau::new(Limits::new(Duration::from_mins(1), memory_bytes_max), |_| {});
    let mut environment = Environment::default();
    environment.interpreter = Some(Box::new(interpreter));
    let mut state = KeyState { value_bytes_max: 1 << 20, wall_ms: 1_500, ..KeyState::default() };
    match run_program(&program, Some(b"k"), &mut state, &mut environment) {
        Output::Finished { replies, .. } => shown(&replies[0]),
        other => format!("{other:?}"),
    }
}

fn shown(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Integer(integer) => format!(":{integer}"),
        Reply::Status(text) => format!("+{text}"),
        Reply::Error(text) => format!("-{}", text.split(" script: ").next().unwrap()),
        Reply::Array(items) => format!("[{}]", items.iter().map(shown).collect::<Vec<_>>().join(" ")),
        other => format!("{other:?}"),
    }
}

fn assert_replies(cases: &[(&str, &str)]) {
    for (source, expected) in cases {
        assert_eq!(run_within(32 << 20, source), *expected, "{source}");
    }
}

#[test]
fn values_are_converted_as_in_redis() {
    assert_replies(&[
        ("return {KEYS[1], ARGV[1], -3.9, true, false, {}, nil, 1}", "[k a :-3 :1 Null []]"),
        (
            "return {redis.call('get', 'k') == false, redis.call('set', 'k', 1).ok, redis.call('time')}",
            "[:1 OK [1 500000]]",
        ),
        (
            "return {redis.status_reply('a\\r\\nb'), redis.error_reply('x'), redis.error_reply('-MY x')}",
            "[+a  b -ERR x -MY x]",
        ),
        (
            "return {{double = 1.5}, {map = {2}}, {set = {2}}}",
            "[Double(b\"1.5\") Map([(Integer(1), Integer(2))]) Set([Integer(1)])]",
        ),
        ("redis.setresp(3) return redis.call('get', 'k') == nil", "Boolean(true)"),
        ("return redis.replicate_commands()", ":1"),
        ("return redis.sha1hex('abc')", "a9993e364706816aba3e25717850c26c9cd0d89d"),
        ("return {_G, setmetatable({}, {__index = error, __len = error})}", "[[] []]"),
    ]);
}

#[test]
fn errors_keep_their_codes_and_are_caught_as_strings() {
    assert_replies(&[
        ("\nerror('x')", "-ERR user_script:2: x"),
        ("error({})", "-ERR unknown error"),
        ("error(redis.error_reply('MY x'))", "-MY x"),
        ("redis.call('incrby', 'k', 0.5)", "-ERR value is not an integer or out of range"),
        (
            "return redis.pcall('get', {}).err",
            "ERR Lua redis lib command arguments must be strings or integers",
        ),
        ("return {pcall(redis.call, 'set', 'k', 1, 2)}", "[Null ERR syntax error]"),
        ("return {xpcall(function() error({7}) end, function(e) return e[1] end)}", "[Null :7]"),
        ("return x", "-ERR user_script:1: Script attempted to access nonexistent global variable 'x'"),
        ("return unpack({}, 1, 9000)", "-ERR too many results to unpack"),
    ]);
}

#[test]
fn replaced_functions_behave_as_in_lua() {
    assert_replies(&[
        (
            "return {tostring(1e14), tostring(1e14 - 1), tostring(1e-5), tostring(-1/3), tostring(1/0), tostring(0)}",
            "[1e+14 99999999999999 1e-05 -0.33333333333333 inf 0]",
        ),
        (
            "return {{('a.b.'):find('.', 3.5, true)}, {('abab'):find('ab', -2)}, {('a'):find('', 9)}, {('a'):find('b')}}",
            "[[:4 :4] [:3 :4] [:2 :1] []]",
        ),
        ("return {string.find('x12', '([0-9]+)')}", "[:2 :3 12]"),
        (
            "local t = {} for word in ('b c a'):gmatch('%a') do t[#t + 1] = word end table.sort(t) return t",
            "[a b c]",
        ),
        ("local t = {1, 3, 2} table.sort(t, function(a, b) return a > b end) return t", "[:3 :2 :1]"),
        ("return {('ab'):gsub('.', string.upper)}", "[AB :2]"),
        ("math.randomseed(1) local a = math.random() math.randomseed(1) return a == math.random()", ":1"),
    ]);
}

#[test]
fn a_script_cannot_choose_the_random_numbers_of_the_next() {
    let first = run_within(32 << 20, "return math.random(1e9)");
    assert_replies(&[("math.randomseed(5)", "Null"), ("return math.random(1e9)", &first)]);
}

#[test]
fn json_is_read_and_written_as_by_cjson() {
    assert_replies(&[
        (
            r#"return cjson.encode(cjson.decode('[1.5, null, {"a/": [true]}, [], "\\u00e9\\n\\u0001"]'))"#,
            r#"[1.5,null,{"a\/":[true]},{},"é\n\u0001"]"#,
        ),
        ("return cjson.encode({{[3] = 1}, {[0] = 1}})", r#"[[null,null,1],{"0":1}]"#),
        ("return cjson.decode('null') == cjson.null and cjson.encode('\\255') == '\"\\255\"'", ":1"),
        ("cjson.encode({[99] = 1})", "-ERR user_script:1: Cannot serialise table: excessively sparse array"),
        ("cjson.encode(0/0)", "-ERR user_script:1: Cannot serialise number: must not be NaN or Inf"),
        (
            "cjson.decode('1 2')",
            "-ERR user_script:1: Cannot decode JSON: trailing characters at line 1 column 3",
        ),
    ]);
}

#[test]
fn running_out_of_memory_at_any_point_aborts_the_script() {
    let source = "
        local kept = {}
        local function step(i)
            kept[i] = cjson.decode(cjson.encode({i, {[tostring(i)] = ('x'):rep(i % 500)}}))
            kept[-i] = {pcall(redis.call, 'x' .. i), redis.pcall('echo', i), ('a' .. i):gsub('%d', tostring)}
            if i % 20 == 0 then pcall(redis.log, ('x'):rep(i):byte(1, -1)) end
        end
        for i = 1, 1e9 do xpcall(function() step(i) end, tostring) end";
    for memory_bytes_max in (300_000..800_000).step_by(32_000) {
        let reply = run_within(memory_bytes_max, source);
        assert!(reply.contains("script_memory_max"), "{memory_bytes_max}: {reply}");
    }
}
