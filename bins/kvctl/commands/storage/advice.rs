//! The exit code and the advice for each error of snapshots, backups and restores.

use quorate_backup::{Damaged, Error, Files, Refused, Unavailable};
use quorate_client::ClientError;
use quorate_types::Refusal;
use quorate_wire::{StorageFailure, StorageFailureKind};

use crate::output::exit::Exit;
use crate::output::failure::{self, DENIED_ADVICE};
use crate::output::problem::Problem;

const OTHER_REPLICAS: &str =
    "`kvctl info NODE` shows its scrub; until the damage is repaired, leave the node out with --skip NODE";
const NO_ANSWER: &str = "`kvctl status`; leave out a node that is down with --skip NODE";
const AFTER_CHANGE: &str = "`kvctl topology wait`, then again";

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        let (exit, advice) = of_error(&error);
        Problem { exit, errors: error.parts().iter().map(Error::to_string).collect(), advice }
    }
}

/// `error` with advice that `verb` can follow.
pub(super) fn problem_of(verb: &str, error: Error) -> Problem {
    let own = without_skip(&error).filter(|_| matches!(verb, "restore" | "undelete"));
    let problem = Problem::from(error);
    Problem { advice: own.map_or(problem.advice, str::to_owned), ..problem }
}

/// The advice of `restore` and `undelete`, where that of other verbs is `--skip`, which these lack.
fn without_skip(error: &Error) -> Option<&'static str> {
    match error {
        Error::Node { failure: StorageFailure { kind: StorageFailureKind::Damaged, .. }, .. } => {
            Some("an earlier snapshot, or a backup: `kvctl restore --from DIR --into CLUSTER`")
        }
        Error::Node { failure: StorageFailure { kind: StorageFailureKind::Unavailable, .. }, .. }
        | Error::NoReply { .. }
        | Error::UnexpectedReply { .. }
        | Error::Disconnected { .. }
        | Error::Unavailable(Unavailable::Unreachable { .. }) => {
            Some("`kvctl status` and the node's log, then again")
        }
        Error::Batch { cause, .. } => without_skip(cause),
        Error::Several(errors) => without_skip(&errors[0]),
        _ => None,
    }
}

fn of_error(error: &Error) -> (Exit, String) {
    match error {
        Error::Refused(refused) => (Exit::Usage, of_refused(refused)),
        Error::Damaged(damaged) => (Exit::Corrupt, of_damaged(damaged).to_owned()),
        Error::Unavailable(unavailable) => (Exit::Unavailable, of_unavailable(unavailable).to_owned()),
        Error::Files(files) => (Exit::Files, of_files(files).to_owned()),
        Error::Node { failure, .. } => of_node(failure),
        Error::Credentials { refusal, .. } => {
            (Exit::NotConnected, failure::credentials_advice(refusal).unwrap_or(NO_ANSWER).to_owned())
        }
        Error::NoReply { .. } | Error::UnexpectedReply { .. } | Error::Disconnected { .. } => {
            (Exit::Unknown, NO_ANSWER.to_owned())
        }
        Error::Request(cause) | Error::Write { cause, .. } => {
            let is_denied = matches!(**cause, ClientError::Rejected { reason: Refusal::Denied { .. }, .. });
            (failure::exit(cause), if is_denied { DENIED_ADVICE } else { "`kvctl status`" }.to_owned())
        }
        Error::CreateKeyspace { name, cause } => (
            failure::exit(cause),
            format!("`kvctl keyspace create {name}` with settings that fit this cluster"),
        ),
        Error::Batch { cause, .. } | Error::MayBePublished(cause) => of_error(cause),
        Error::SnapshotLeft(cause) => (Exit::Unknown, of_error(cause).1),
        Error::ReaderEnded => (Exit::Bug, "please report this".to_owned()),
        Error::Several(errors) => of_error(&errors[0]),
    }
}

fn of_node(failure: &StorageFailure) -> (Exit, String) {
    let (exit, advice) = match failure.kind {
        StorageFailureKind::Invalid | StorageFailureKind::NotFound => (Exit::Usage, "`kvctl snapshot list`"),
        StorageFailureKind::Exists => (Exit::Usage, "another name, or `kvctl snapshot delete NAME`"),
        StorageFailureKind::Denied => (Exit::Usage, DENIED_ADVICE),
        StorageFailureKind::Damaged => (Exit::Corrupt, OTHER_REPLICAS),
        StorageFailureKind::TopologyChanging => (Exit::Unavailable, AFTER_CHANGE),
        StorageFailureKind::Unavailable => (
            Exit::Unavailable,
            "check the node's disk space and log, then again; or leave it out with --skip NODE",
        ),
    };
    (exit, advice.to_owned())
}

fn of_refused(refused: &Refused) -> String {
    match refused {
        Refused::Scheme(_) => "a directory, or s3://BUCKET/PATH; AWS_ENDPOINT_URL names the server".into(),
        Refused::WithoutS3 => "a directory, or a build with the feature `s3`".into(),
        Refused::S3Settings { advice, .. } => advice.clone(),
        Refused::DataDirectory { .. } => "copy it as it is while its node is stopped, or name a directory in its snapshots/".into(),
        Refused::NoBackup { .. } => "name a directory for which `kvctl backup --to` has succeeded".into(),
        Refused::NoSuchBackup { dir, .. } => format!("`kvctl backup list --from {}`", dir.display()),
        Refused::NewerIndex { .. } | Refused::NewerFile(_) => "a newer kvctl".into(),
        Refused::NoSuchKeyspace { known, .. } => format!("one of {}", known.join(", ")),
        Refused::Selection { .. } => "select one of these at least".into(),
        Refused::OtherFiles { .. } => "a new or empty directory".into(),
        Refused::OtherCluster { .. } | Refused::IsBackup { .. } => "another directory".into(),
        Refused::EarlierCluster { dir, cluster } => format!(
            "`kvctl restore --from {} --into {cluster}` first; or --take-over if this cluster has its data; or another directory",
            dir.display()
        ),
        Refused::OtherCopy { .. } => "another directory; or, if this is the cluster that counts, stop the other one and add --take-over".into(),
        Refused::DifferentTopologies => "a new snapshot of all nodes".into(),
        Refused::PauseDenied { .. } => DENIED_ADVICE.into(),
        Refused::OtherConfiguration { configured: name, .. } => format!("another --config; or start cluster {name} and add --into {name}"),
        Refused::NoSuchNode { .. } => "--node with one of these; for other nodes, --into CLUSTER".into(),
        Refused::NoDataDirectory { node } => format!("--config FILE, or --node {node} --data-dir DIR"),
        Refused::Running { .. } => "stop it first".into(),
        Refused::OtherOwner { .. } => "another directory, or move this one aside".into(),
        Refused::LinkOrMount { .. } => "remove the link or unmount it; after the restore, move the new files there".into(),
        Refused::HasData { .. } => "--replace moves it aside".into(),
        Refused::OtherNodes { .. } => "check --into, and --endpoints or --config".into(),
        Refused::WithoutSiblings { .. } => "name a new keyspace with --as, or change its `conflict`: all siblings but one would be lost".into(),
        Refused::IsCache { .. } => "name a new keyspace with --as: restored keys would be evicted".into(),
        Refused::HasKeys { .. } => "--if-absent keeps them, --replace overwrites those that the backup has, and --as names another keyspace".into(),
        Refused::NewerValues { .. } => "--replace overwrites them, --if-absent restores only the others, and --as names another keyspace".into(),
        Refused::FlushedMeanwhile => "`kvctl undelete` lists the flushes and their clients".into(),
        Refused::UnfitKeys { .. } | Refused::Keys { .. } => {
            "name a new keyspace with --as while all nodes run, or raise that limit on all nodes; or --partial, which \
             restores the rest".into()
        }
        Refused::Key { .. } => "--partial restores the other keys".into(),
        Refused::Transaction(_) => "correct that, then again".into(),
    }
}

fn of_damaged(damaged: &Damaged) -> &'static str {
    match damaged {
        Damaged::File(_) | Damaged::LostValues { .. } => "another backup or snapshot",
        Damaged::OnNode(_) => OTHER_REPLICAS,
        Damaged::OtherNode { .. } => "another backup",
        Damaged::Index { .. } | Damaged::AllBackups { .. } => "another directory",
        Damaged::Topology { .. } => "a newer kvctl",
        Damaged::ReadBack { .. } => "check the disk and memory of this machine",
        Damaged::DuringRestore => "check its disk, then again",
        Damaged::AllCopies { .. } | Damaged::Pages { .. } => {
            "another backup; or --partial, which restores the rest"
        }
    }
}

fn of_unavailable(unavailable: &Unavailable) -> &'static str {
    match unavailable {
        Unavailable::Unreachable { .. } => NO_ANSWER,
        Unavailable::Quorum { .. } => {
            "start the nodes that are down, and let them catch up; to do without their writes, name them with --skip NODE"
        }
        Unavailable::OnlySkipped { .. } => "skip fewer nodes",
        Unavailable::NotCopied { .. } => "again, with a new snapshot",
        Unavailable::Epochs(_) => AFTER_CHANGE,
        Unavailable::Pause { .. } | Unavailable::Changed { .. } => {
            "`kvctl status`, then again; with --no-pause, a serial keyspace may hold parts of transactions \
             and collections"
        }
        Unavailable::Replicas(_) => "`kvctl status`",
        Unavailable::WouldEvict(_) => {
            "make room, select fewer keys with --prefix, or name a new keyspace with --as"
        }
        Unavailable::Capacity(_) => {
            "`kvctl status`; make room, add nodes, or select one --keyspace; --partial writes as much as \
             the cluster takes"
        }
    }
}

fn of_files(files: &Files) -> &str {
    match files {
        Files::Disk(failure) if failure.is_disk_full() => "free some space, then again",
        Files::Disk(_) => "check the path, its permissions and the disk, then again",
        Files::InUse { .. } => "wait until that has ended",
        Files::IndexNotReturned { .. } => "check its server or disk, then again",
        Files::Temporary(_) => "set TMPDIR to a directory that has room for those of one keyspace",
        Files::Bucket { advice, .. } => advice,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_verb_that_has_skip_advises_it() {
        for kind in [StorageFailureKind::Damaged, StorageFailureKind::Unavailable] {
            let error = Error::Node { node: "n1".into(), failure: kind.because("a test") };
            let advises = |verb| problem_of(verb, error.clone()).advice.contains("--skip");
            assert_eq!(["backup", "restore", "undelete"].map(advises), [true, false, false]);
        }
    }
}
