//! Why a snapshot, a backup or a restore has failed. Each function says what became of the data.
//!
//! The enums are exhaustive, so that `kvctl` does not compile without advice and an exit code for each variant.

#![expect(missing_docs, reason = "the message of a variant describes it and its fields")]

mod refused;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_client::ClientError;
use quorate_status::text::{counted, with_causes};
use quorate_store::DiskError;
use quorate_store::disk::snapshot;
use quorate_transport::TransportError;
use quorate_wire::{HandshakeRefusal, StorageFailure, StorageFailureKind};

pub use self::refused::Refused;
use crate::examples::Examples;

/// One failure, or several. Its message includes its causes.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error(transparent)]
    Damaged(#[from] Damaged),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    Files(#[from] Files),

    /// A node has answered a storage request with a failure.
    #[error("{node}: {failure}")]
    Node { node: String, failure: StorageFailure },
    /// A node wants other credentials. Nothing was sent.
    #[error("{node}: {refusal}")]
    Credentials { node: String, refusal: HandshakeRefusal },
    /// The node may have carried out the request, as after the next two.
    #[error("{node}: no reply within {within:?}")]
    NoReply { node: String, within: Duration },
    #[error("{node}: unexpected reply")]
    UnexpectedReply { node: String },
    #[error("{node}: {cause}")]
    Disconnected { node: String, cause: Arc<TransportError> },

    /// A request of the client has failed.
    #[error("{0}")]
    Request(Arc<ClientError>),
    #[error("can't write {name}: {cause}")]
    Write { name: String, cause: Arc<ClientError> },
    #[error("can't write {first} and the records after it: {cause}")]
    Batch { first: String, cause: Box<Error> },
    /// The cluster would not create the keyspace `name` with the settings that it has in the backup.
    #[error("{cause}")]
    CreateKeyspace { name: String, cause: Arc<ClientError> },

    /// A node may still have the snapshot of a failed attempt, because deleting it has failed too.
    #[error("{0}")]
    SnapshotLeft(Box<Error>),
    /// The write of `backup.json` to a bucket has failed, or only its response was lost.
    #[error("{0}")]
    MayBePublished(Box<Error>),
    /// A bug.
    #[error("a thread that reads a snapshot has ended")]
    ReaderEnded,
    /// Two or more, of which the first decides what is done next. None of them is of this variant.
    #[error("{}", .0.iter().map(Error::to_string).collect::<Vec<_>>().join("; "))]
    Several(Vec<Error>),
}

/// Stored bytes are corrupt or missing.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Damaged {
    #[error("{}", snapshot::problem(.0))]
    File(DiskError),
    /// The damage is in the snapshot that a backup reads from a node.
    #[error("{0}")]
    OnNode(Box<Damaged>),
    #[error("{dir} has the files of {node}")]
    OtherNode { dir: PathBuf, node: String },
    #[error("{path} is invalid: {why}")]
    Index { path: PathBuf, why: String },
    #[error("{dir} has backups, but neither they nor backup.json can be read")]
    AllBackups { dir: PathBuf },
    #[error("the topology in {dir} is invalid: {why}")]
    Topology { dir: PathBuf, why: String },
    #[error("{path} does not read back as it was written; the node's file is intact")]
    ReadBack { path: PathBuf },
    #[error("more of the backup became unreadable during the restore")]
    DuringRestore,
    #[error("all copies of {} of keyspace {keyspace} are damaged: {partitions}", counted(.partitions.count, "partition"))]
    AllCopies { keyspace: String, partitions: Examples },
    /// These large collections and streams lack a page.
    #[error("some elements of {} can't be read: {keys}", counted(.keys.count, "key"))]
    Pages { keys: Examples },
    #[error("the backup lacks {} that the nodes had lost: {keys}", counted(.keys.count, "value"))]
    LostValues { keys: Examples },
}

/// The cluster can't do it now.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unavailable {
    #[error("{node}: {}", with_causes(&**.cause))]
    Unreachable { node: String, cause: Arc<dyn std::error::Error + Send + Sync> },
    #[error("the nodes that are up may lack writes at QUORUM in {} of keyspace {keyspace}", counted(*.partitions, "partition"))]
    Quorum { keyspace: String, partitions: u64 },
    #[error("only skipped nodes have {} of keyspace {keyspace}", counted(*.partitions, "partition"))]
    OnlySkipped { keyspace: String, partitions: u64 },
    #[error("{member} is a member in the snapshots, but has none")]
    NotCopied { member: String },
    /// Each node with the epoch of its snapshot.
    #[error("the nodes have different epochs: {}", epochs(.0))]
    Epochs(Vec<(String, u64)>),
    #[error("can't pause {what}: {why}")]
    Pause { what: String, why: String },
    #[error(
        "the serial keyspace {keyspace} changed during the snapshots, which took longer than its pause of {pause_ms} ms"
    )]
    Changed { keyspace: String, pause_ms: u32 },
    /// A keyspace has too few live replicas for its levels, as [`crate::bulk::Capacity::unavailable`] says.
    #[error("{0}")]
    Replicas(String),
    /// By an estimate, the nodes have too little room for the keys, or too many are full or down.
    #[error("{0}")]
    Capacity(String),
    /// A keyspace would evict keys, as [`crate::bulk::Room::shortage`] says.
    #[error("{0}")]
    WouldEvict(String),
}

/// A directory of this machine or a bucket is locked, full or unusable.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Files {
    #[error("{}", snapshot::problem(.0))]
    Disk(DiskError),
    #[error("{dir} is in use by another process")]
    InUse { dir: PathBuf },
    #[error("{dir} lists backup.json, but does not return it")]
    IndexNotReturned { dir: PathBuf },
    #[error("can't keep large collections and streams in a temporary file: {0}")]
    Temporary(Arc<io::Error>),
    /// `advice` depends on the response of the server, and names the environment variables that this crate reads.
    #[error("{url}: {why}")]
    Bucket { url: String, why: String, advice: String },
}

fn epochs(all: &[(String, u64)]) -> String {
    all.iter().map(|(node, epoch)| format!("{node} {epoch}")).collect::<Vec<_>>().join(", ")
}

impl Error {
    /// The failures that it consists of; at least one.
    pub fn parts(&self) -> &[Error] {
        if let Error::Several(parts) = self { parts } else { std::slice::from_ref(self) }
    }

    /// Whether the snapshot on a node is damaged. The node writes a damaged run again, so a later snapshot may be intact.
    pub fn is_damage_on_node(&self) -> bool {
        match &self.parts()[0] {
            Error::Node { failure, .. } => failure.kind == StorageFailureKind::Damaged,
            first => matches!(first, Error::Damaged(Damaged::OnNode(_))),
        }
    }

    /// Whether stored bytes are corrupt or missing, here or on a node.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self.parts()[0], Error::Damaged(_)) || self.is_damage_on_node()
    }

    /// All `errors` as one; `None` if there are none.
    pub(crate) fn merge(errors: impl IntoIterator<Item = Error>) -> Option<Error> {
        let mut parts: Vec<Error> = errors.into_iter().flat_map(|error| error.parts().to_vec()).collect();
        if parts.len() > 1 { Some(Error::Several(parts)) } else { parts.pop() }
    }

    #[cfg(feature = "s3")]
    pub(crate) fn of_settings(why: impl Into<String>, advice: impl Into<String>) -> Error {
        Refused::S3Settings { why: why.into(), advice: advice.into() }.into()
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Error {
        Error::Request(Arc::new(error))
    }
}

impl From<DiskError> for Error {
    fn from(failure: DiskError) -> Error {
        // The store reads nodes and buckets through `Io`, which can only return their errors inside its own.
        if let DiskError::Io { source, .. } = &failure
            && let Some(error) = source.get_ref().and_then(|inner| inner.downcast_ref::<Error>())
        {
            return error.clone();
        }
        match failure {
            _ if snapshot::is_damage(&failure) => Damaged::File(failure).into(),
            DiskError::UnknownVersion { .. } => Refused::NewerFile(failure).into(),
            _ => Files::Disk(failure).into(),
        }
    }
}

/// Converts the error of an `action` on `path`.
pub(crate) fn of_io<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> Error + 'a {
    move |source| DiskError::Io { action, path: path.into(), source: source.into() }.into()
}

/// `None` in place of an error that is about a damaged or missing file.
pub(crate) fn unless_damaged<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_damage() => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on_node(node: &str, kind: StorageFailureKind) -> Error {
        Error::Node { node: node.to_owned(), failure: kind.because("failed") }
    }

    #[test]
    fn merged_errors_keep_their_order_and_the_first_decides() {
        let [damaged, missing] =
            [on_node("n1", StorageFailureKind::Damaged), on_node("n2", StorageFailureKind::NotFound)];
        let two = Error::merge([damaged.clone(), missing.clone()]).unwrap();
        assert!(two.is_damage_on_node());
        let three = Error::merge([missing, two]).unwrap();
        assert_eq!((three.parts().len(), three.is_damage()), (3, false));
        assert_eq!(three.to_string(), "n2: failed; n1: failed; n2: failed");
        assert!(matches!(Error::merge([damaged]), Some(Error::Node { .. })));
        assert!(Error::merge([]).is_none());
    }

    #[test]
    fn a_missing_file_is_damage_and_an_error_of_a_node_passes_through_the_store() {
        let read = |error: io::Error| of_io("read", Path::new("f"))(error);
        assert!(matches!(read(io::ErrorKind::NotFound.into()), Error::Damaged(Damaged::File(_))));
        assert!(matches!(read(io::ErrorKind::PermissionDenied.into()), Error::Files(Files::Disk(_))));
        assert_eq!(
            read(io::Error::other(on_node("n1", StorageFailureKind::Denied))).to_string(),
            "n1: failed"
        );
    }
}
