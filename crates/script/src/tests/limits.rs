//! The checks that end a script at its limits.

use super::*;
use crate::hooks;
use crate::interpreter::SANDBOX;

/// Whether the machine of this thread checks each instruction after it has run `source` many times.
fn is_stepping_after(runs: usize, source: &str) -> bool {
    (0..runs).for_each(|_| assert_eq!(run_within(32 << 20, source), ":1"));
    let sandbox = SANDBOX.take().expect("a small machine is kept");
    let is_stepping = hooks::is_stepping(&sandbox.lua).unwrap();
    SANDBOX.set(Some(sandbox));
    is_stepping
}

#[test]
fn each_instruction_is_checked_only_while_a_long_string_may_exist() {
    let usual = "for i = 1, 20 do redis.call('set', KEYS[1], math.random(1e9) .. os.clock()) end return 1";
    assert!(is_stepping_after(1, "return #('x'):rep(5000) / 5000"));
    assert!(!is_stepping_after(400, usual));
    assert!(is_stepping_after(1, &format!("return #'{}' / 5000", "x".repeat(5_000))));
    assert!(is_stepping_after(400, "return 1"));
}

#[test]
fn a_script_that_loops_or_allocates_ends_at_its_limit_also_under_pcall() {
    let (little_time, little_memory) =
        (Limits::new(Duration::from_millis(30), 1 << 30), Limits::new(Duration::from_mins(1), 2 << 20));
    let repeated = "local s, t = ('0'):rep(1e5), {} for i = 1, 100 do t[i] = s end";
    for (limits, limit, body) in [
        (little_time, "script_time_max", "while true do end"),
        (little_time, "script_time_max", "while true do redis.call('ping') end"),
        (little_time, "script_time_max", r"while true do cmsgpack.unpack('\145\1') end"),
        (little_memory, "script_memory_max", "local t while true do t = {t} end"),
        (little_memory, "script_memory_max", "local s = 'x' while true do s = s .. s end"),
        (little_memory, "script_memory_max", r"cmsgpack.unpack('\221\255\255\255\255' .. ('\144'):rep(1e5))"),
        (little_memory, "script_memory_max", &format!("{repeated} redis.call('del', unpack(t))")),
        (little_memory, "script_memory_max", &format!("{repeated} redis.pcall({{}}, unpack(t))")),
    ] {
        for source in [body.into(), format!("pcall(function() {body} end) return 1")] {
            let output = run_with_limits(limits, &source);
            assert!(output.starts_with("Aborted") && output.contains(limit), "{source}: {output}");
        }
    }
}

/// Each step reads another key, so the guesses count the steps. No machine finishes ten of them within the limit.
#[test]
fn no_check_is_skipped_between_slow_calls_of_the_library() {
    let slow = "local s = ('x'):rep(3e7) local function slow() s:reverse() end";
    for step in ["slow()", "pcall(slow)"] {
        let source = format!("{slow} for i = 1, 99 do redis.call('get', 'k' .. i) {step} end");
        let (output, finished) = run_on_unread_keys(Limits::new(Duration::from_millis(30), 1 << 30), &source);
        assert!(format!("{output:?}").contains("script_time_max"), "{step}: {output:?}");
        assert!(finished.guessed.len() < 10, "{step}: {}", finished.guessed.len());
    }
}
