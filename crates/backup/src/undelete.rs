//! Finds and opens the snapshots that the nodes have taken before truncations and drops.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_client::{Client, ClientError, Options, Read};
use quorate_commands::flushed_in_token;
use quorate_store::disk::snapshot::{Stored, for_each_selected};
use quorate_types::{KeyspaceId, NodeId, PARTITIONS, Refusal, Timestamp, TruncationMark};
use quorate_wire::{
    Deletion, Figure, JournalState, KeptSnapshot, StorageFailureKind, StorageReply, StorageRequest,
    UnkeptDeletion,
};

use crate::bulk::Transactions;
use crate::contents::Contents;
use crate::error::Error;
use crate::link::Link;
use crate::load::{is_journal, unused_key};
use crate::parallel::{each, partition};
use crate::source::Source;

/// The first protocol whose nodes announce each deletion, also one that gets no snapshot.
const PROTOCOL_ALL_DELETIONS: u16 = 10;
/// A truncation or a drop usually sets its mark within this time. A later mark may be that of another deletion.
const MARK_DELAY_MS_MAX: u64 = 2_000;

/// A deletion that some nodes know of.
#[non_exhaustive]
pub struct Deleted {
    /// What it was.
    pub deletion: Deletion,
    /// The user and the address of its client, if a node knows them.
    pub client: Option<(String, String)>,
    /// The nodes that have a snapshot, each with its name.
    snapshots: Vec<(Arc<Link>, String)>,
    /// When the first of them deletes its snapshot, in milliseconds since 1970; or why no node has one.
    pub kept_until_ms: Result<u64, String>,
}

impl Deleted {
    /// All that `links` know, by keyspace and the oldest first. The error is about the nodes that have not answered.
    pub fn list(links: &[Arc<Link>]) -> (Vec<Deleted>, Option<Error>) {
        let ((found, error), mut all) =
            (partition(each(links, Deleted::on_node)), BTreeMap::<_, Deleted>::new());
        for (node, deletions) in found {
            for mut one in deletions {
                if let Some(known) = all.remove(&one.deletion) {
                    // Other nodes may have got a flush of the same keyspace at that time.
                    let is_coordinator = node == one.deletion.id.0;
                    one.client = one.client.take_if(|_| is_coordinator).or(known.client).or(one.client);
                    one.kept_until_ms = match (known.kept_until_ms, one.kept_until_ms) {
                        (Ok(first), Ok(second)) => Ok(first.min(second)),
                        (first, second) => second.or(first),
                    };
                    one.snapshots.splice(..0, known.snapshots);
                }
                all.insert(one.deletion.clone(), one);
            }
        }
        (all.into_values().collect(), error)
    }

    fn on_node(link: &Arc<Link>) -> Result<(NodeId, Vec<Deleted>), Error> {
        let (node, report) = (NodeId::of_name(&link.node), link.report()?);
        let window_ms = Figure::UndeleteWindowMs.in_report(&report).unwrap_or_default();
        let (kept, unkept) = link.call(&StorageRequest::AllDeletions, |reply| {
            if let StorageReply::AllDeletions(kept, unkept) = reply { Some((kept, unkept)) } else { None }
        })?;
        let kept = kept.into_iter().map(|KeptSnapshot { name, deletion, created_ms, client }| Deleted {
            deletion,
            client,
            snapshots: vec![(Arc::clone(link), name)],
            kept_until_ms: Ok(created_ms.saturating_add(window_ms)),
        });
        let unkept = unkept.into_iter().map(|UnkeptDeletion { deletion, client, why, .. }| Deleted {
            deletion,
            client,
            snapshots: Vec::new(),
            kept_until_ms: Err(why),
        });
        Ok((node, kept.chain(unkept).collect()))
    }

    /// The names of the nodes that have a snapshot.
    pub fn nodes(&self) -> Vec<&str> {
        self.snapshots.iter().map(|(link, _)| &*link.node).collect()
    }

    /// The keyspace as it was. A serial one is read once here, to leave out the snapshots that have later writes.
    ///
    /// # Panics
    /// If no node has a snapshot.
    pub fn open(&self) -> Result<Contents, Error> {
        let sources = each(&self.snapshots, |(link, name)| self.source(link, name));
        Contents::of_readable(sources, Some(&self.deletion.keyspace))
    }

    /// Why a later deletion than this one, the last in the list, may be missing from it. `contents` are those of its snapshots.
    ///
    /// Nodes up to 0.6.0 don't announce a deletion that gets no snapshot. One of them may have been a member unless the topology ruled
    /// that out. If it has been upgraded since, only the mark of its deletion remains. A flush of an empty keyspace leaves the same,
    /// and that of a program leaves none.
    pub fn doubt(
        &self,
        contents: &Contents,
        links: &[Arc<Link>],
        last_mark: impl FnOnce() -> Result<Option<Timestamp>, Error>,
    ) -> Option<String> {
        if contents
            .sources
            .iter()
            .any(|source| source.saved.topology.stored_floor() >= PROTOCOL_ALL_DELETIONS)
        {
            return None;
        }
        for link in links {
            if link.report().is_err() {
                return Some(format!("{} does not answer, and may run 0.6.0 or earlier", link.node));
            }
        }
        let Deletion { at, is_drop, journal, .. } = self.deletion;
        let is_own = |mark: Timestamp| {
            let is_commit = journal != JournalState::Absent && !is_drop;
            // The mark of a flush is the time of the commit before it. So a mark at this flush's own time is that of the next one.
            if is_commit { mark < at } else { mark.wall_ms() <= at.wall_ms() + MARK_DELAY_MS_MAX }
        };
        match last_mark() {
            Ok(mark) if mark.map_or(is_drop, is_own) => None,
            Ok(_) => {
                Some("the keyspace may have been emptied again while a node ran 0.6.0 or earlier".to_owned())
            }
            Err(error) => {
                Some(format!("a node may have run 0.6.0 or earlier, and the keyspace can't be read: {error}"))
            }
        }
    }

    /// Up to which timestamp its keyspace is deleted now; `None` if that does not exist.
    pub async fn last_mark(&self, client: &Client, options: Options) -> Result<Option<Timestamp>, Error> {
        let (name, options) = (&self.deletion.keyspace, options.keyspace(&self.deletion.keyspace));
        let keyspace = Transactions::new(client, Some(name), options.clone());
        let version = match client.get(format!("kvctl-probe-{}", self.deletion.at.0), &options).await {
            Err(ClientError::Rejected { reason: Refusal::UnknownKeyspace, .. }) => return Ok(None),
            Ok(_) if keyspace.is_serial().await? => {
                return Ok(flushed_in_token(&unused_key(&keyspace).await?.1));
            }
            read => match read?.value {
                Read::Deleted { version } => Some(version),
                _ => None,
            },
        };
        Ok(Some(version.map_or(Timestamp(0), |version| version.timestamp)))
    }

    fn source(&self, link: &Arc<Link>, name: &str) -> Result<Source, Error> {
        let (mut source, deletion) = (Source::on_node(link, name, None)?, &self.deletion);
        let unusable = |why| Error::Node {
            node: link.node.clone(),
            failure: StorageFailureKind::Unavailable.because(why),
        };
        // Release 0.6.0 does not wait until all partitions are loaded.
        if source.snapshot.catalog.applied.len() == PARTITIONS {
            return Err(unusable(
                "its snapshot was taken while it was loading its data, and may lack writes",
            ));
        }
        let (id, mut is_late) = (KeyspaceId::of_name(&deletion.keyspace), false);
        // The mark of the deletion before this one may still have waited for the logs of all nodes.
        for keyspace in source.snapshot.catalog.keyspaces.iter_mut().filter(|keyspace| keyspace.id == id) {
            keyspace.mark = keyspace.mark.max(Some(TruncationMark(deletion.mark)));
        }
        if deletion.journal == JournalState::Stored {
            for_each_selected(
                &*source.io,
                &source.dir,
                |bucket| bucket.keyspace == id,
                |_, stored| {
                    is_late |= matches!(stored, Stored::Record(key, record) if record.version.timestamp > deletion.newest && !is_journal(key));
                    ControlFlow::Continue(())
                },
            )?;
        }
        if is_late {
            return Err(unusable("its snapshot was taken too late, and has later writes"));
        }
        Ok(source)
    }
}
