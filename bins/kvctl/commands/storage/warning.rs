//! The texts of the warnings of backups and restores.

use quorate_backup::{Error, Gap, IndexFault, Warning};

use crate::output::text::counted;

/// The lines that show `warnings` on standard error.
pub fn notes<'a>(warnings: impl IntoIterator<Item = &'a Warning>) -> String {
    warnings.into_iter().map(|warning| ["kvctl: ", &text(warning), "\n"].concat()).collect()
}

/// What is lacking, without advice.
pub fn lack(Gap { keyspace, missing, incomplete, absent, .. }: &Gap) -> String {
    let parts = [(*missing, "lacks"), (*incomplete, "may lack acknowledged writes in")];
    let parts = parts.iter().filter(|(partitions, _)| *partitions > 0);
    let parts: Vec<_> =
        parts.map(|(partitions, what)| format!("{what} {}", counted(*partitions, "partition"))).collect();
    format!("without the data of {}, keyspace {keyspace} {}", absent.join(", "), parts.join(", and "))
}

/// One line, without its end.
pub fn text(warning: &Warning) -> String {
    match warning {
        Warning::Rebuilt { path, fault } => {
            let fault = match fault {
                IndexFault::Incomplete => "did not list all backups",
                IndexFault::Damaged => "was damaged",
                IndexFault::Missing => "was missing",
            };
            format!(
                "{} {fault}, so the list of backups was rebuilt from their own files; check its disk or server",
                path.display()
            )
        }
        Warning::DamagedCopy { node, error } => {
            format!("{error}; the intact copies are used, so writes that only {node} had may be missing")
        }
        Warning::Gap(gap) => format!(
            "{}; `kvctl restore --snapshot NAME --into CLUSTER` and `kvctl snapshot dump NAME` read a snapshot from all nodes",
            lack(gap)
        ),
        Warning::NotRead(error) => format!("{error}; the snapshots of the other nodes are used"),
        Warning::DifferentEpochs => {
            "members or keyspaces changed while the nodes took these snapshots, so keys that were moving may be missing".to_owned()
        }
        Warning::Transactions => "transactions were unfinished while the snapshots were taken, so they may have only some of \
                                  the writes of one; see `kvctl status`, and repeat this when all nodes are up"
            .to_owned(),
        Warning::Partial(lacks) => {
            format!("{lacks}; it has all other keys. See `kvctl lost list` and `kvctl lost give-up`")
        }
        Warning::KeptBeforeLoss(dir) => {
            format!("the previous backup may have these values, and is kept in {}", dir.display())
        }
        Warning::KeptBeforeRestore(dir) => {
            format!("the previous backup is the last of an earlier cluster, and is kept in {}", dir.display())
        }
        Warning::NodesDown(errors) => format!(
            "left out {} ({}); the backup has every write that was acknowledged at QUORUM",
            counted(errors.len() as u64, "node"),
            errors.iter().map(Error::to_string).collect::<Vec<_>>().join("; ")
        ),
        Warning::NotSynced(dir) => format!(
            "the file system of {} can't sync directories; if its server loses power, check the backup with `kvctl restore --dry-run`",
            dir.display()
        ),
        Warning::NotPrivate(dir) => format!(
            "other users may be able to read {}: its permissions can't be changed; check its mount options",
            dir.display()
        ),
        Warning::NotNoted(error) => format!("some nodes still report the age of an earlier backup: {error}"),
        Warning::NotDescribed(error) => format!("a description is missing until the next backup: {error}"),
        Warning::NotPruned(error) => format!("files of the previous backup remain: {error}"),
        Warning::FewerCopies { keyspace, n, other, other_n } => format!(
            "keyspace {keyspace} gets n = {n}, fewer copies than {other} with n = {other_n}; `kvctl keyspace alter {keyspace}` changes that"
        ),
        Warning::NoKeyWithPrefix => {
            "this backup has no key with that prefix; `kvctl backup list` shows earlier ones".to_owned()
        }
        Warning::NotHandedOver { dir, error } => {
            format!("the next backup to {} needs --take-over: {error}", dir.display())
        }
    }
}
