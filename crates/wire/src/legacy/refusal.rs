//! Refusals in protocol 11 and in journals.
//!
//! These know only the variants up to [`Refusal::ListingTooSlow`]. Every later one is a text in `Exhausted`, after
//! which a client of 0.8.0 repeats its request, or else in `Unsupported`.

use std::time::Duration;

use quorate_types::{Limit, Refusal, ReplicaFault};

/// The number of the first variant that protocol 11 lacks.
const FIRST_NEWER: u8 = 26;
const WAIT_MS: &str = "; wait ms: ";
const NOT_SUPPORTED: &str = "not supported: ";

/// The overloads without fields.
const NAMED: [Refusal; 17] = [
    Refusal::DiskFull,
    Refusal::DiskStalled,
    Refusal::MemoryFull,
    Refusal::ValueUnreadable,
    Refusal::Indexing,
    Refusal::RepeatSuperseded,
    Refusal::BehindSession,
    Refusal::Incomplete,
    Refusal::Contended,
    Refusal::Truncating,
    Refusal::InTransaction,
    Refusal::NewerVersion,
    Refusal::NeededReplica(ReplicaFault::DiskFull),
    Refusal::NeededReplica(ReplicaFault::MemoryFull),
    Refusal::NeededReplica(ReplicaFault::Disk),
    Refusal::NeededReplica(ReplicaFault::ValueUnreadable),
    Refusal::NeededReplica(ReplicaFault::Incomplete),
];

/// Gives `refusal` its older form.
pub(super) fn lower(refusal: &mut Refusal) {
    if postcard::to_stdvec(refusal).is_ok_and(|bytes| bytes[0] < FIRST_NEWER) {
        return;
    }
    let text = refusal.to_string();
    *refusal = match refusal {
        Refusal::Overloaded { limit, wait: Some(wait) } => {
            Refusal::Exhausted { what: format!("{limit}{WAIT_MS}{}", wait.as_millis()) }
        }
        _ if refusal.is_overload() => Refusal::Exhausted { what: refusal.overload_name().unwrap_or(text) },
        _ => Refusal::Unsupported { what: text.strip_prefix(NOT_SUPPORTED).unwrap_or(&text).to_owned() },
    };
}

/// Gives a `refusal` in its older form the variant of its cause.
pub(super) fn raise(refusal: &mut Refusal) {
    let cause = match refusal {
        Refusal::Exhausted { what } => overload(what),
        Refusal::Unsupported { what } => unsupported(what),
        _ => None,
    };
    if let Some(cause) = cause {
        *refusal = cause;
    }
}

fn overload(text: &str) -> Option<Refusal> {
    if let Some(named) = NAMED.into_iter().find(|it| it.overload_name().is_some_and(|name| name == text)) {
        Some(named)
    } else if let Some((name, advice)) = fields(text, "datacenter ", "; ", "") {
        Some(Refusal::DatacenterUnavailable { name: name.into(), advice: advice.into() })
    } else if let Some((name, ms)) = text.split_once(WAIT_MS) {
        let wait = Some(Duration::from_millis(ms.parse().ok()?));
        Some(Refusal::Overloaded { limit: Limit::from_name(name)?, wait })
    } else {
        Limit::from_name(text).map(Refusal::overloaded)
    }
}

fn unsupported(text: &str) -> Option<Refusal> {
    const UPGRADE: &str = " until all nodes have run this release together; start or upgrade ";
    const NOT_ORDERED: &str = "a range in a keyspace that is not ordered";
    Some(if text.starts_with("repeating a write after its partition was purged") {
        Refusal::TooLate
    } else if let Some((limit, keyspace)) = fields(text, "the quota ", " of keyspace ", " is reached;") {
        Refusal::QuotaReached { limit: Limit::from_name(limit)?, keyspace: keyspace.into() }
    } else if let Some((_, keyspace)) = fields(text, NOT_ORDERED, " alter ", " --ordered") {
        Refusal::NotOrdered { keyspace: keyspace.into() }
    } else if let Some((limit, max)) = fields(text, "values of one key beyond ", " = ", ";") {
        let limit = Limit::from_name(limit.trim_start_matches("half of "))?;
        Refusal::TooManySiblings { limit, max: max.parse().ok()? }
    } else if let Some((what, member)) = text.split_once(UPGRADE) {
        Refusal::NotUpgraded { what: what.into(), member: member.into() }
    } else if text.contains("be read as one value") {
        Refusal::NeedsRanges { what: text.into() }
    } else {
        let words = text.split(|c: char| !c.is_ascii_lowercase() && c != '_');
        let limit = words.filter(|word| word.ends_with("_max")).find_map(Limit::from_name)?;
        Refusal::Exceeds { limit, what: text.into() }
    })
}

/// The parts of `text` between its `start`, the first `middle` and the last `end`.
fn fields<'a>(text: &'a str, start: &str, middle: &str, end: &str) -> Option<(&'a str, &'a str)> {
    text.strip_prefix(start)?.rsplit_once(end)?.0.split_once(middle)
}
