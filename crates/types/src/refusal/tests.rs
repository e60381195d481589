//! Each cause and limit that travels as text is read back as it was written.

use super::*;
use crate::cause::Scope;
use crate::{NodeId, Timestamp, Version};

const FULL: Cause = Cause::QueueFull { wait: Duration::ZERO };

#[test]
fn each_overload_has_its_released_text_and_is_read_back() {
    let (wait, version) = (Duration::from_millis(12), Version::new(Timestamp(1), NodeId(1)));
    for (refusal, text, cause) in [
        (Refusal::overloaded(Limit::Requests), "requests_max", FULL),
        (Refusal::overloaded(Limit::DiskBacklog), "disk_backlog", FULL),
        (Refusal::Overloaded { limit: "of_a_later_release_max".into() }, "of_a_later_release_max", FULL),
        (Refusal::overloaded_for("a_max", wait), "a_max; wait ms: 12", Cause::QueueFull { wait }),
        (Refusal::overloaded(Limit::Loading), "loading", Cause::Busy),
        (Refusal::frame_too_large(), "frame_bytes_max", Cause::Busy),
        (Refusal::contended(), "contention", Cause::Busy),
        (Refusal::truncating(), "truncation", Cause::Busy),
        (Refusal::CatchingUp.for_older(), "catching_up", Cause::Busy),
        (Refusal::Superseded { version }.for_older(), "newer_version", Cause::Busy),
        (Refusal::disk_full(), "disk_space", Cause::DiskFull),
        (Refusal::disk_stalled(), "disk_stall", Cause::DiskStalled),
        (Refusal::memory_full(), "memory_bytes_max", Cause::MemoryFull),
        (Refusal::overloaded(Limit::Indexing), "indexing", Cause::Indexing),
        (Refusal::value_unreadable(), "unreadable_value", Cause::ValueUnreadable),
        (Refusal::behind_session(), "session", Cause::BehindSession),
        (Refusal::repeat_superseded(), "superseded", Cause::RepeatSuperseded),
        (Refusal::datacenter_unavailable("eu", "wait"), "datacenter eu; wait", Cause::DatacenterUnavailable),
    ] {
        assert_eq!(refusal, Refusal::Overloaded { limit: text.to_owned() });
        assert_eq!(refusal.cause(), cause, "{text}");
        assert!(cause.is_overload(), "{text}");
    }
}

#[test]
fn each_unsupported_request_is_read_back_with_what_it_concerns() {
    let unsupported = |what: &str| Refusal::Unsupported { what: what.to_owned() };
    let not_upgraded = "watches until all nodes have run this release together; start or upgrade n2";
    assert_eq!(Refusal::not_upgraded("watches", "n2"), unsupported(not_upgraded));
    for (refusal, cause, scope) in [
        (Refusal::too_late(), Cause::TooLate, Scope::Request),
        (Refusal::BelowSeal { sealed_ms: 1 }.for_older(), Cause::TooLate, Scope::Request),
        (Refusal::quota_reached(Limit::QuotaKeys, "jobs"), Cause::QuotaReached, Scope::Keyspace),
        (Refusal::too_many_siblings("siblings_max", 64), Cause::TooManySiblings, Scope::Key),
        (Refusal::not_ordered("jobs"), Cause::NotOrdered, Scope::Request),
        (unsupported(not_upgraded), Cause::NotUpgraded, Scope::Request),
        (unsupported("a stream cannot be read as one value. Use XRANGE"), Cause::NeedsRanges, Scope::Request),
        (unsupported("the context of another key"), Cause::Unsupported, Scope::Request),
    ] {
        assert_eq!((refusal.cause(), cause.scope()), (cause, scope), "{refusal}");
    }
}

#[test]
fn each_limit_is_read_back_from_its_refusal() {
    for &limit in Limit::ALL {
        assert_eq!(Refusal::overloaded(limit).limit(), Some(limit));
        assert_eq!(Refusal::overloaded_for(limit.name(), Duration::from_secs(1)).limit(), Some(limit));
    }
    assert_eq!(Refusal::contended().limit(), None);
}

#[test]
fn an_error_has_exceeded_the_first_limit_that_it_names() {
    let what = "a write of 9 bytes (serial_write_bytes_max, three quarters of value_bytes_max)";
    assert_eq!(Refusal::Unsupported { what: what.to_owned() }.limit(), Some(Limit::SerialWriteBytes));
    let error = format!("UNSUPPORTED {what}");
    assert_eq!(Limit::of_error(&error), Some(Limit::SerialWriteBytes));
    assert_eq!(Limit::all_of_error(&error).collect::<Vec<_>>(), [Limit::SerialWriteBytes, Limit::ValueBytes]);
    assert_eq!(Limit::of_error("NORESULT 8 MiB (change_result_bytes_max)"), Some(Limit::ChangeResultBytes));
}

#[test]
fn neither_a_read_that_needs_ranges_nor_the_error_of_a_script_has_exceeded_a_limit() {
    let read = "UNSUPPORTED the collection is too large to be read as one value (value_bytes_max = 64)";
    assert_eq!(Limit::of_error(read), None);
    assert_eq!(Limit::of_error("ERR no field value_bytes_max"), None);
}
