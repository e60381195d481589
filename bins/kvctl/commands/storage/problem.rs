//! Why a storage verb failed, and what to do next.

use quorate_store::DiskError;
use quorate_store::disk::snapshot;
use quorate_wire::{StorageFailure, StorageFailureKind};
use serde_json::json;

use crate::output::answer::Answer;
use crate::output::exit::Exit;

/// The advice for a damaged snapshot on a node.
pub const OTHER_REPLICAS: &str =
    "`kvctl info NODE` shows its scrub; until the damage is repaired, leave the node out with --skip NODE";

/// One or several failures; the first decides exit code and advice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub exit: Exit,
    pub errors: Vec<String>,
    pub advice: String,
}

impl Problem {
    pub fn new(exit: Exit, error: impl Into<String>, advice: impl Into<String>) -> Problem {
        Problem { exit, errors: vec![error.into()], advice: advice.into() }
    }

    /// A request that is not carried out as it is.
    pub fn refused(error: impl Into<String>, advice: impl Into<String>) -> Problem {
        Problem::new(Exit::Usage, error, advice)
    }

    /// The failure that `node` has answered.
    pub fn of_node(node: &str, failure: &StorageFailure) -> Problem {
        let (exit, advice) = match failure.kind {
            StorageFailureKind::Invalid | StorageFailureKind::NotFound => {
                (Exit::Usage, "`kvctl snapshot list`")
            }
            StorageFailureKind::Exists => (Exit::Usage, "another name, or `kvctl snapshot delete NAME`"),
            StorageFailureKind::Denied => (Exit::Usage, crate::output::failure::DENIED_ADVICE),
            StorageFailureKind::Damaged => (Exit::Corrupt, OTHER_REPLICAS),
            StorageFailureKind::TopologyChanging => (Exit::Unavailable, "`kvctl topology wait`, then again"),
            StorageFailureKind::Unavailable => (
                Exit::Unavailable,
                "check the node's disk space and log, then again; or leave it out with --skip NODE",
            ),
        };
        Problem::new(exit, format!("{node}: {failure}"), advice)
    }

    /// The same with other advice if a file is damaged.
    #[must_use]
    pub fn if_damaged(self, advice: &str) -> Problem {
        if self.exit == Exit::Corrupt { Problem { advice: advice.to_owned(), ..self } } else { self }
    }

    /// The answer of `verb`; `state` says what became of the data.
    pub fn answer(&self, verb: &str, state: &str) -> Answer {
        let result = match self.exit {
            Exit::Usage => "rejected",
            Exit::Corrupt => "damaged",
            _ => "failed",
        };
        let note =
            format!("error: {}\n  state: {state}\n  try:   {}\n", self.errors.join("\nerror: "), self.advice);
        let fields =
            json!({ "verb": verb, "result": result, "error": self.errors.join("; "), "detail": state });
        Answer::failure(self.exit, fields, note)
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.errors.join("; "))
    }
}

/// So that it passes through [`quorate_wal::Io`].
impl std::error::Error for Problem {}

impl From<DiskError> for Problem {
    fn from(failure: DiskError) -> Problem {
        if let DiskError::Io { source, .. } = &failure
            && let Some(problem) = source.get_ref().and_then(|inner| inner.downcast_ref::<Problem>())
        {
            return problem.clone();
        }
        let error = snapshot::problem(&failure);
        match failure {
            _ if snapshot::is_damage(&failure) => {
                Problem::new(Exit::Corrupt, error, "another backup or snapshot")
            }
            _ if failure.is_disk_full() => Problem::new(Exit::Files, error, "free some space, then again"),
            DiskError::UnknownVersion { .. } => Problem::refused(error, "a newer kvctl"),
            _ => Problem::new(Exit::Files, error, "check the path, its permissions and the disk, then again"),
        }
    }
}

/// An I/O error of this machine as a problem.
pub fn of_io<'a>(
    action: &'static str,
    path: &'a std::path::Path,
) -> impl FnOnce(std::io::Error) -> Problem + 'a {
    move |source| DiskError::Io { action, path: path.into(), source: source.into() }.into()
}

/// `None` in place of a problem that is about a damaged or missing file.
pub fn unless_damaged<T>(result: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match result {
        Err(problem) if problem.exit == Exit::Corrupt => Ok(None),
        result => result.map(Some),
    }
}

/// The lines that show `warnings` on standard error.
pub fn notes<'a>(warnings: impl IntoIterator<Item = &'a String>) -> String {
    warnings.into_iter().flat_map(|warning| ["kvctl: ", warning, "\n"]).collect()
}

/// The results that are there, and the problems of the others as one.
pub fn partition<T>(results: Vec<Result<T, Problem>>) -> (Vec<T>, Option<Problem>) {
    let (mut done, mut merged) = (Vec::new(), None::<Problem>);
    for result in results {
        match (result, &mut merged) {
            (Ok(value), _) => done.push(value),
            (Err(problem), Some(first)) => first.errors.extend(problem.errors),
            (Err(problem), None) => merged = Some(problem),
        }
    }
    (done, merged)
}
