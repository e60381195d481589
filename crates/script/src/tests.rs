//! The language and its libraries. `tests/cluster/scripts.rs` tests the limits on a real node.

mod limits;
mod serial;

use std::sync::Arc;
use std::time::Duration;

use quorate_commands::{
    Conditions, Database, Environment, Finished, KeyState, Records, Reply, Script, Stored, run_program,
};
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::{Instruction, Output, Program};

use crate::{Limits, Luau};

/// The reply to `source` on the missing key `k`, with the argument `a`.
fn run_within(memory_bytes_max: usize, source: &str) -> String {
    run_with_limits(Limits::new(Duration::from_mins(1), memory_bytes_max), source)
}

fn run_with_limits(limits: Limits, source: &str) -> String {
    match output_of(limits, source) {
        Output::Finished { replies, .. } => shown(&replies[0]),
        other => format!("{other:?}"),
    }
}

fn output_of(limits: Limits, source: &str) -> Output {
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
    let interpreter = Luau::new(limits, |_| {});
    let mut environment = Environment::default();
    environment.interpreter = Some(Box::new(interpreter));
    let mut state = KeyState { value_bytes_max: 1 << 20, wall_ms: 1_500, ..KeyState::default() };
    run_program(&program, Some(b"k"), &mut state, &mut environment)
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
fn only_a_limit_that_a_script_has_reached_is_in_its_result() {
    let limits = |source| output_of(Limits::new(Duration::from_mins(1), 32 << 20), source).limits().to_vec();
    assert_eq!(limits("return redis.error_reply('UNSUPPORTED see value_bytes_max')"), []);
    assert_eq!(limits("error('UNSUPPORTED see serial_time_max')"), []);
    for call in ["call", "pcall"] {
        let source = format!("return redis.{call}('SETRANGE', KEYS[1], 2000000, 'a')");
        let output = output_of(Limits::new(Duration::from_mins(1), 32 << 20), &source);
        assert_eq!(output.limits(), [quorate_types::Limit::ValueBytes], "{output:?}");
    }
}

#[test]
fn big_numbers_and_verbatim_strings_are_returned_as_in_redis() {
    assert_replies(&[
        ("return {big_number = '1\\r\\n2'}", r#"BigNumber(b"1  2")"#),
        ("return {verbatim_string = {format = 'markdown', string = 'hi'}}", r#"Verbatim(b"mar:hi")"#),
        ("return {{verbatim_string = {format = 'a', string = ''}}, 1}", r#"[Verbatim(b"a  :") :1]"#),
        ("return {big_number = 1, verbatim_string = {format = 'txt', string = 1}, 7}", "[:7]"),
        ("return {verbatim_string = {format = 'txt'}, set = {a = true}}", r#"Set([Bulk(b"a")])"#),
    ]);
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
        (
            "return {{map = {{'a'}, {ok = 'b'}}}, {set = {[{3}] = 1}}, {err = 1, ok = 2, map = 3, 4}, type, cjson.null}",
            "[Map([(Integer(1), Array([Bulk(b\"a\")])), (Integer(2), Status(\"b\"))]) Set([Array([Integer(3)])]) [:4] Null Null]",
        ),
        ("return redis.replicate_commands()", ":1"),
        ("return redis.sha1hex('abc')", "a9993e364706816aba3e25717850c26c9cd0d89d"),
        ("return redis.sha1hex(redis.call('get', 'k'))", "da39a3ee5e6b4b0d3255bfef95601890afd80709"),
        ("return {_G, setmetatable({}, {__index = error, __len = error})}", "[[] []]"),
    ]);
}

#[test]
fn errors_keep_their_codes_and_are_caught_as_strings() {
    assert_replies(&[
        ("\nerror('x')", "-ERR user_script:2: x"),
        ("assert(false, 'x')", "-ERR user_script:1: x"),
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
fn an_error_names_the_line_of_the_call_that_has_failed() {
    for (failing, error) in [
        ("redis.call('incr', 'k', 1)", "ERR Wrong number of args calling Redis command from script"),
        ("redis.call('get', {})", "ERR Lua redis lib command arguments must be strings or integers"),
        ("redis.call('del', 'k', unpack({}, 1, 8000))", "ERR too many arguments"),
        ("redis.pcall('del', 'k', unpack({}, 1, 8000))", "ERR too many arguments"),
        (r"cmsgpack.unpack('\145')", "ERR user_script:3: Missing bytes in input."),
        (r"cmsgpack.unpack('\129\192\1')", "ERR user_script:3: table index is nil or NaN"),
        (r"cmsgpack.unpack('\129\202\255\255\255\255\1')", "ERR user_script:3: table index is nil or NaN"),
        (r"cmsgpack.unpack(('\1'):rep(8001))", "ERR user_script:3: too many results to unpack"),
    ] {
        let source = format!("local function f()\nredis.call('ping') type(1)\n{failing}\nend\nf()");
        let output = output_of(Limits::new(Duration::from_mins(1), 32 << 20), &source);
        let sha = sha1_smol::Sha1::from(&source).digest();
        let Output::Finished { replies, .. } = output else { panic!("{failing}: {output:?}") };
        assert_eq!(replies, [Reply::Error(format!("{error} script: {sha}, on @user_script:3."))]);
    }
}

#[test]
fn messagepack_is_unpacked_up_to_the_limits_on_depth_and_results() {
    assert_replies(&[
        (
            r"local t, n = cmsgpack.unpack(('\145'):rep(128) .. '\7'), 0 while t ~= 7 do t, n = t[1], n + 1 end return n",
            ":128",
        ),
        (r"return #{cmsgpack.unpack(('\1'):rep(8000))}", ":8000"),
        (
            r"local t = cmsgpack.unpack('\131\161a\147\1\192\195\255\194\144\2') return {t.a[1], t.a[3], t[-1] == false}",
            "[:1 :1 :1]",
        ),
        (r"return {coroutine.wrap(cmsgpack.unpack_limit)('\1\2\161x\4', 2, 1)}", "[:4 :2 x]"),
    ]);
}

#[test]
fn integers_are_written_as_by_c() {
    for digits in 1..=14 {
        for number in (0..17).flat_map(|power| [-1.0, 0.0, 1.0].map(|more| 10_f64.powi(power) + more)) {
            for number in [number, -number] {
                let mut text = [0_u8; 32];
                // SAFETY: the format takes an `int` and a `double`, and no more than the given size is written.
                let len =
                    unsafe { libc::snprintf(text.as_mut_ptr().cast(), 32, c"%.*g".as_ptr(), digits, number) };
                assert_eq!(crate::numbers::NumberText::new(number, digits).as_bytes(), &text[..len as usize]);
            }
        }
    }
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
        ("return cjson.encode({[1798538400123] = 1})", r#"{"1798538400123":1}"#),
        ("cjson.encode(0/0)", "-ERR user_script:1: Cannot serialise number: must not be NaN or Inf"),
        ("cjson.decode('1 2')", "-ERR user_script:1: Expected the end but found T_NUMBER at character 3"),
    ]);
}

#[test]
fn json_is_read_to_the_last_digit_and_byte() {
    assert_replies(&[
        (
            "for i = 1, 2000 do local at = 1798538400 + i / 997 \
             if cjson.decode(('[%.17g]'):format(at))[1] ~= at then return i end end return 0",
            ":0",
        ),
        (
            "local s = '' for i = 0, 255 do s = s .. string.char(i) end return cjson.decode(cjson.encode(s)) == s",
            ":1",
        ),
        ("local t = {} for i = 2, 128 do t = {t} end return #cjson.decode(cjson.encode(t))", ":1"),
    ]);
}

#[test]
fn the_settings_of_cjson_last_for_one_script() {
    assert_replies(&[
        ("cjson.encode_sparse_array(true) return cjson.encode({[99] = 1})", r#"{"99":1}"#),
        (
            "cjson.encode_number_precision(3) return {cjson.encode(1/3), cjson.new().encode(1/3)}",
            "[0.333 0.33333333333333]",
        ),
        ("return {cjson.encode_number_precision(), cjson.encode_sparse_array()}", "[:14 Null :2 :10]"),
        ("cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[[],{}]'))", "[[],{}]"),
    ]);
}

#[test]
fn a_source_means_what_it_means_in_lua_5_1() {
    assert_replies(&[
        ("local t = {0.1} return t[1] + 0.2 .. ' ' .. 1e15 --[[ .. ]] .. [[ .. ]] .. #t", "0.3 1e+15 .. 1"),
        (
            "return {table.concat({1/3}), ('%d %s'):format(1e15, 1e15)}",
            "[0.33333333333333 1000000000000000 1e+15]",
        ),
        ("local function f(a, ...) return {arg.n, unpack(arg)} end return f(1, 2, 3)", "[:2 :2 :3]"),
        (r"return '\x41\u00e9\\x'", r"x41u00e9\x"),
        ("local s = 'a' s ..= 1 return s .. 1/3", "a10.33333333333333"),
        ("local n = 0xFE--it's\nreturn n .. ' ' .. 1/3", "254 0.33333333333333"),
        ("local __text, __pack return (function(...) return 'a' .. arg[1] end)(1)", "a1"),
        ("return ('a'):gmatch('a', true)()", "a"),
        ("return loadstring('return ... .. 1/3')('a')", "a0.33333333333333"),
        ("return string.sub('hello', 2, 9999999999)", "ello"),
    ]);
}

#[test]
fn the_libraries_of_redis_give_its_results() {
    assert_replies(&[
        (
            "return {bit.tohex(bit.bxor(-1, 2^32 + 15), -4), bit.lshift(1, 31), math.mod(-7, 3)}",
            "[FFF0 :-2147483648 :-1]",
        ),
        ("return {struct.unpack('>hBc0', struct.pack('>hBc0', -2, 2, 'ab'))}", "[:-2 ab :6]"),
        (
            r"return cmsgpack.pack({1, -200, 'a', {b = 1.5}}) == '\148\1\209\255\56\161a\129\161b\202\63\192\0\0'",
            ":1",
        ),
        (r"return {cmsgpack.unpack_one('\1\146\2\3\4', 1)}", "[:4 [:2 :3]]"),
        ("return coroutine.wrap(function(a) coroutine.yield(a + 1) end)(1)", ":2"),
        (
            "return select(2, xpcall(function() redis.call('set', 'k', 1, 2) end, function(e) return e.err end))",
            "ERR syntax error",
        ),
    ]);
}

#[test]
fn a_coroutine_that_died_keeps_nothing_on_its_stack() {
    let source = "
        local weak = setmetatable({}, {__mode = 'v'})
        local thread = coroutine.create(function() local kept = {} weak[1] = kept cjson.decode('') end)
        coroutine.resume(thread)
        collectgarbage()
        return {#weak, coroutine.status(thread), (coroutine.resume(thread))}";
    assert_replies(&[(source, "[:0 dead Null]")]);
}

#[test]
fn each_call_of_loadstring_counts_as_at_least_a_millisecond() {
    let limits = Limits::new(Duration::from_millis(500), 32 << 20);
    let output = run_with_limits(limits, "for i = 1, 501 do loadstring('') end");
    assert!(output.contains("script_time_max"), "{output}");
}

#[test]
fn only_what_cannot_run_is_refused() {
    for source in [
        "string.dump(type)",
        "return redis.pcall('xlen', 'k')",
        "error('failed: ' .. select(2, pcall(redis.acl_check_cmd, 'get')))",
        "cjson.decode(('['):rep(129))",
        r"cmsgpack.unpack(('\145'):rep(129))",
        "local function f(n) if n > 0 then return f(n - 1) end end f(1e5)",
        "local function f() f() end f() -- stack overflow",
        "pcall(loadstring, (' '):rep(1e5))",
    ] {
        let output = run_within(32 << 20, source);
        assert!(output.starts_with("Aborted") && output.contains("UNSUPPORTED"), "{source}: {output}");
    }
    assert_replies(&[
        ("return redis.error_reply('UNSUPPORTED currency')", "-UNSUPPORTED currency"),
        ("pcall(string.dump, type) return redis.error_reply('MY x')", "-MY x"),
    ]);
}

#[test]
fn running_out_of_memory_at_any_point_aborts_the_script() {
    let source = "
        local kept = {}
        local function step(i)
            kept[i] = cjson.decode(cjson.encode({i, {[tostring(i)] = ('x'):rep(i % 500)}}))
            kept[-i] = {pcall(redis.call, 'x' .. i), redis.pcall('echo', i), ('a' .. i):gsub('%d', tostring)}
            kept[i + 0.5] = {cmsgpack.unpack(cmsgpack.pack(kept[i])), struct.unpack('s', struct.pack('s', i / 3)), cjson.new()}
            coroutine.resume(coroutine.create(table.concat), {i, i / 7})
            if i % 20 == 0 then pcall(loadstring, 'return ' .. i) end
            if i % 20 == 0 then pcall(redis.log, ('x'):rep(i):byte(1, -1)) end
        end
        for i = 1, 1e9 do xpcall(function() step(i) end, tostring) end";
    for memory_bytes_max in (300_000..800_000).step_by(32_000) {
        let reply = run_within(memory_bytes_max, source);
        assert!(reply.contains("script_memory_max"), "{memory_bytes_max}: {reply}");
    }
}

/// Runs `source` in a serial keyspace of which nothing has been read.
fn run_on_unread_keys(limits: Limits, source: &str) -> (Output, Finished) {
    #[derive(Debug)]
    struct NoRecords;
    impl Records for NoRecords {
        fn get(&self, _: &[u8]) -> Option<&Stored> {
            None
        }
    }
    let sha = sha1_smol::Sha1::from(source).digest().bytes();
    let script = Script { source: source.to_owned().into(), sha, ..Script::default() };
    let program =
        Program { instructions: vec![Instruction::Script(script)], may_write: true, ..Program::default() };
    let mut environment = Environment::default();
    environment.interpreter = Some(Box::new(Luau::new(limits, |_| {})));
    let version = Version { timestamp: Timestamp(1), node: NodeId(0) };
    let conditions = Conditions {
        wall_ms: 0,
        value_bytes_max: 1 << 20,
        page_bytes: 2_048,
        version,
        flushed: Timestamp(0),
        allowance: None,
    };
    let mut database = Database::new(Arc::new(NoRecords), conditions);
    (database.run_program(&program, &mut environment), database.finish())
}

#[test]
fn the_streams_of_a_read_are_nested_tables_in_resp2_and_a_map_in_resp3() {
    let source = "redis.call('xadd', 's', 1, 'a', 'b') local nested = redis.call('xread', 'streams', 's', 0) \
        redis.setresp(3) return {nested, redis.call('xread', 'streams', 's', 0).map.s}";
    let (output, _) = run_on_unread_keys(Limits::new(Duration::from_mins(1), 32 << 20), source);
    let Output::Finished { replies, .. } = output else { panic!("{output:?}") };
    assert_eq!(shown(&replies[0]), "[[[s [[1-0 [a b]]]]] [[1-0 [a b]]]]");
}
