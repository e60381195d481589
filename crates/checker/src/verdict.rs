//! The result of checking one invariant.

use serde::Serialize;

use crate::history::KeyNumber;

/// Violations of one invariant that are kept; further ones are only counted.
const VIOLATIONS_KEPT_MAX: usize = 20;

/// What must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    /// Every value and version that is seen was written.
    Phantoms,
    /// The versions that one coordinator assigns to a key increase.
    Stamps,
    /// A replica's copy never goes back to an older version.
    ReplicaVersions,
    /// Acknowledged writes are not lost.
    Durability,
    /// If R + W > n, a read returns every write that was acknowledged before it began, or a newer one.
    Freshness,
    /// With blocking read repair, a read returns nothing older than a read that ended before it began.
    MonotonicReads,
    /// At the levels that promise it, each key is a linearizable register.
    Linearizability,
    /// Sessions read their own writes, and their reads never go back.
    Sessions,
    /// Deleted values do not come back.
    Resurrection,
    /// In the end all copies are equal.
    Convergence,
    /// No hint disappears.
    Hints,
    /// Each request gets one answer.
    Replies,
    /// Queues stay within their limits.
    Queues,
    /// A node holds the same data before and after a restart.
    Restart,
    /// Every message and request is accounted for.
    Accounting,
    /// Every rare event happened. Checked over a sweep of runs; for one history the counters are only reported.
    ///
    /// Source: Antithesis's *sometimes* assertions; FoundationDB's `TEST` macros.
    Sometimes,
    /// A write that begins after another was acknowledged wins over it, if their levels overlap.
    Order,
}

impl Invariant {
    /// Its name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Invariant::Phantoms => "phantoms",
            Invariant::Stamps => "stamps",
            Invariant::ReplicaVersions => "replica_versions",
            Invariant::Durability => "durability",
            Invariant::Freshness => "freshness",
            Invariant::MonotonicReads => "monotonic_reads",
            Invariant::Linearizability => "linearizability",
            Invariant::Sessions => "sessions",
            Invariant::Resurrection => "resurrection",
            Invariant::Convergence => "convergence",
            Invariant::Hints => "hints",
            Invariant::Replies => "replies",
            Invariant::Queues => "queues",
            Invariant::Restart => "restart",
            Invariant::Accounting => "accounting",
            Invariant::Sometimes => "sometimes",
            Invariant::Order => "order",
        }
    }
}

/// Whether an invariant holds, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Ruling {
    /// The history contains no case of it.
    NotJudged,
    /// It holds in every case.
    Holds,
    /// No violation was found, but some cases could not be decided.
    Undecided,
    /// It does not hold.
    Violated,
}

impl Ruling {
    /// Its name in the report.
    pub fn name(self) -> &'static str {
        match self {
            Ruling::NotJudged => "not judged",
            Ruling::Holds => "holds",
            Ruling::Undecided => "undecided",
            Ruling::Violated => "VIOLATED",
        }
    }
}

/// A case in which an invariant does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The key.
    pub key: Option<KeyNumber>,
    /// The operations, as indexes into [`History::ops`](crate::history::History::ops).
    pub ops: Vec<usize>,
    /// What is wrong.
    pub what: String,
}

/// The result for one invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The invariant.
    pub invariant: Invariant,
    /// Whether it holds.
    pub ruling: Ruling,
    /// Cases that were checked: reads, writes, copies, counts.
    pub judged: u64,
    /// Violations that were found.
    pub violated: u64,
    /// The first of them.
    pub violations: Vec<Violation>,
    /// Why some cases were not checked or decided.
    pub notes: Vec<String>,
}

/// Collects the findings on one invariant.
#[derive(Debug)]
pub(super) struct Findings {
    verdict: Verdict,
    undecided: bool,
}

impl Findings {
    pub(super) fn new(invariant: Invariant) -> Findings {
        let (ruling, violations, notes) = (Ruling::NotJudged, Vec::new(), Vec::new());
        Findings {
            verdict: Verdict { invariant, ruling, judged: 0, violated: 0, violations, notes },
            undecided: false,
        }
    }

    /// Counts checked cases.
    pub(super) fn checked(&mut self, cases: usize) {
        self.verdict.judged += cases as u64;
    }

    /// Adds a violation. `what` is called only if its text is kept.
    pub(super) fn violation(&mut self, key: Option<KeyNumber>, ops: &[usize], what: impl FnOnce() -> String) {
        self.verdict.violated += 1;
        if self.verdict.violations.len() < VIOLATIONS_KEPT_MAX {
            self.verdict.violations.push(Violation { key, ops: ops.to_vec(), what: what() });
        }
    }

    /// Adds a case that could not be decided.
    pub(super) fn undecided(&mut self, why: &str) {
        self.undecided = true;
        self.note(why);
    }

    /// Adds a reason why something was not checked, once.
    pub(super) fn note(&mut self, why: &str) {
        if !self.verdict.notes.iter().any(|note| note == why) {
            self.verdict.notes.push(why.to_owned());
        }
    }

    pub(super) fn verdict(mut self) -> Verdict {
        self.verdict.ruling = match &self.verdict {
            Verdict { violated: 1.., .. } => Ruling::Violated,
            _ if self.undecided => Ruling::Undecided,
            Verdict { judged: 0, .. } => Ruling::NotJudged,
            _ => Ruling::Holds,
        };
        self.verdict
    }
}
