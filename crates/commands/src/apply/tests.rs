//! The results of commands, and the state that they leave.

use bytes::Bytes;
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::CommandResult::{Done, Failed, Integer, Unmet, Value};
use quorate_wire::{BitField, ExpiryCondition, Overflow};

use super::*;

/// At time 1000, with a value that expires at 2000.
fn key(value: Option<&'static str>) -> KeyState {
    let (value, expires_at_ms) = (value.map(Bytes::from), value.map(|_| 2_000));
    KeyState { value, expires_at_ms, wall_ms: 1_000, value_bytes_max: 64, ..KeyState::default() }
}

fn set(condition: Condition) -> Command {
    Command::Set { value: "new".into(), expiry: ExpiryRequest::Never, condition }
}

fn unsigned(bits: u8, offset: u32) -> BitField {
    BitField { offset, bits, is_signed: false }
}

fn signed(bits: u8) -> BitField {
    BitField { offset: 3, bits, is_signed: true }
}

#[test]
fn a_write_is_made_only_under_its_condition() {
    for (condition, sets, deletes) in [
        (Condition::Always, [true, true, true], [true, true, true]),
        (Condition::Absent, [true, false, false], [false, false, false]),
        (Condition::Exists, [false, true, true], [false, true, true]),
        (Condition::Equals("".into()), [false, true, false], [false, true, false]),
        (Condition::Differs("".into()), [true, false, true], [false, false, true]),
    ] {
        for (command, expected) in [(set(condition.clone()), sets), (Command::Delete(condition), deletes)] {
            let written = [None, Some(""), Some("a")].map(key).map(|mut key| {
                assert_eq!(key.run(&command), if key.is_written { Done } else { Unmet });
                key.is_written
            });
            assert_eq!(written, expected, "{command:?}");
        }
    }
}

#[test]
fn every_version_of_an_unchanged_value_matches_until_it_is_written() {
    let version = |time| Version::new(Timestamp(time), NodeId(1));
    let results = [4, 5, 6, 7, 8].map(|time| {
        let mut key = KeyState { versions: Some((version(5), version(7))), ..key(Some("a")) };
        let update = set(Condition::Version(version(time)));
        let first = key.run(&update);
        assert_eq!(key.run(&update), Unmet);
        first
    });
    assert_eq!(results, [Unmet, Done, Done, Done, Unmet]);
}

#[test]
fn edits_keep_the_expiry() {
    for (command, result, value) in [
        (Command::Increment(-13), Integer(-1), "-1"),
        (Command::IncrementFloat("0.5".into()), Value(Some("12.5".into())), "12.5"),
        (Command::Append("x".into()), Integer(3), "12x"),
        (Command::SetRange(0, "x".into()), Integer(2), "x2"),
        (Command::SetRange(3, "x".into()), Integer(4), "12\0x"),
        (Command::SetBits(unsigned(1, 6), 1, Overflow::Wrap), Integer(0), "32"),
        (Command::IncrementBits(unsigned(8, 4), 1, Overflow::Wrap), Integer(0x14), "1B"),
        (Command::IncrementBits(unsigned(1, 16), 2, Overflow::Fail), Unmet, "12\0"),
    ] {
        let results = key(Some("12")).run_all(&[command, Command::Get, Command::ExpiresAt]);
        assert_eq!(results, [result, Value(Some(value.into())), Integer(2_000)]);
    }
}

#[test]
fn a_command_that_fails_writes_nothing() {
    use CommandError::{InvalidBitField, NotAFloat, NotAnInteger, NotFinite, TooLarge};
    let integers = ["", " 1", "+1", "01", "-0", "1.0", "9223372036854775808"];
    let floats = ["", " 1", "1 ", "nan", "1e"];
    let cases = [
        ("1", Command::Increment(i64::MAX), CommandError::Overflow),
        ("1", Command::IncrementFloat("+inf".into()), NotFinite),
        ("1", Command::Append(vec![0; 64].into()), TooLarge(64)),
        ("1", Command::SetRange(u32::MAX, "x".into()), TooLarge(64)),
        ("1", Command::SetBits(unsigned(63, u32::MAX), 1, Overflow::Wrap), TooLarge(64)),
        ("1", Command::SetBits(unsigned(64, 0), 1, Overflow::Wrap), InvalidBitField),
        ("1", Command::IncrementBits(signed(0), 1, Overflow::Wrap), InvalidBitField),
    ];
    let integers = integers.map(|value| (value, Command::Increment(1), NotAnInteger));
    let floats = floats.map(|value| (value, Command::IncrementFloat("1".into()), NotAFloat));
    for (value, command, error) in cases.into_iter().chain(integers).chain(floats) {
        let mut key = key(Some(value));
        assert_eq!(key.run(&command), Failed(error), "{value:?}");
        assert_eq!((key.bytes(), key.is_written), (value.as_bytes(), false));
    }
}

#[test]
fn fractions_are_added_exactly_to_17_places() {
    for (a, b, sum) in [
        ("0.1", "0.2", "0.3"),
        ("1000.1", "+.1", "1000.2"),
        ("5.0e3", "2E2", "5200"),
        ("-0.5", "0.5", "0"),
        ("0", "-15e-18", "-0.00000000000000002"),
        ("1", "1e-300", "1"),
        ("9223372036854775807", "1.", "9223372036854775808"),
        ("1e22", "1", "10000000000000000000000"),
    ] {
        assert_eq!(decimals::sum(a.as_bytes(), b.as_bytes()).as_deref(), Ok(sum));
    }
}

#[test]
fn a_field_wraps_saturates_or_stays() {
    for (field, old, by, expected) in [
        (unsigned(2, 7), 3, 2, [1, 3, 3]),
        (unsigned(63, 1), 1, -2, [i64::MAX, 0, 1]),
        (signed(8), -100, -100, [56, -128, -100]),
        (signed(64), 1, i64::MAX, [i64::MIN, i64::MAX, 1]),
    ] {
        let numbers = [Overflow::Wrap, Overflow::Saturate, Overflow::Fail].map(|overflow| {
            let mut key = key(None);
            key.run_all(&[
                Command::SetBits(field, old, overflow),
                Command::IncrementBits(field, by, overflow),
            ]);
            key.run(&Command::GetBits(field))
        });
        assert_eq!(numbers, expected.map(Integer));
    }
}

#[test]
fn no_expiry_counts_as_the_latest() {
    for (condition, expected) in [
        (ExpiryCondition::Absent, [Unmet, Unmet, Unmet, Done]),
        (ExpiryCondition::Exists, [Done, Done, Done, Unmet]),
        (ExpiryCondition::Later, [Done, Unmet, Unmet, Unmet]),
        (ExpiryCondition::Earlier, [Unmet, Unmet, Done, Done]),
        (ExpiryCondition::ExistsAndEarlier, [Unmet, Unmet, Done, Unmet]),
    ] {
        let command = Command::ExpireIf(ExpiryRequest::TtlMs(1_000), condition);
        let results = [Some(1_999), Some(2_000), Some(2_001), None]
            .map(|expires_at_ms| KeyState { expires_at_ms, ..key(Some("a")) }.run(&command));
        assert_eq!((results, key(None).run(&command)), (expected, Unmet), "{condition:?}");
    }
}

#[test]
fn a_counter_that_has_expired_begins_again_without_an_expiry() {
    let expire = Command::Expire(ExpiryRequest::TtlMs(0));
    let results =
        key(Some("7")).run_all(&[expire, Command::ExpiresAt, Command::Increment(1), Command::ExpiresAt]);
    assert_eq!(results, [Done, Integer(-2), Integer(1), Integer(-1)]);
}

#[test]
fn the_results_of_a_change_fit_into_a_frame() {
    let mut key = KeyState { value: Some(vec![0; VALUE_BYTES_MAX].into()), ..key(None) };
    let results = key.run_all(&[Command::Get, Command::Get]);
    assert!(matches!(results[..], [Value(Some(_)), Failed(CommandError::ResultsTooLarge)]));
}
