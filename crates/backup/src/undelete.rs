//! Finds and opens the snapshots that the nodes have taken before truncations and drops.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_store::disk::snapshot::{Stored, for_each_selected};
use quorate_types::{KeyspaceId, NodeId, TruncationMark};
use quorate_wire::internal::{JournalState, KeptSnapshot};
use quorate_wire::{StorageFailureKind, StorageReply, StorageRequest};

use crate::contents::Contents;
use crate::error::Error;
use crate::link::Link;
use crate::load::is_journal;
use crate::parallel::{each, partition};
use crate::source::Source;

/// A deletion of which some nodes have snapshots.
#[non_exhaustive]
pub struct Deleted {
    /// What they know of it together.
    pub kept: KeptSnapshot,
    /// When the first of them deletes its snapshot, in milliseconds since 1970.
    pub until_ms: u64,
    /// The nodes; at least one.
    pub links: Vec<Arc<Link>>,
}

impl Deleted {
    /// All that `links` have, by keyspace and the oldest first. The error is about the nodes that have not answered.
    pub fn list(links: &[Arc<Link>]) -> (Vec<Deleted>, Option<Error>) {
        let ((found, error), mut all) =
            (partition(each(links, Deleted::on_node)), BTreeMap::<_, Deleted>::new());
        for mut one in found.into_iter().flatten() {
            if let Some(known) = all.remove(&one.kept.deletion) {
                // Other nodes may have got a flush of the same keyspace at that time.
                let is_coordinator = NodeId::of_name(&one.links[0].node) == one.kept.deletion.id.0;
                one.kept.client =
                    one.kept.client.take_if(|_| is_coordinator).or(known.kept.client).or(one.kept.client);
                one.until_ms = one.until_ms.min(known.until_ms);
                one.links.splice(..0, known.links);
            }
            all.insert(one.kept.deletion.clone(), one);
        }
        (all.into_values().collect(), error)
    }

    fn on_node(link: &Arc<Link>) -> Result<Vec<Deleted>, Error> {
        let window = link.report()?.into_iter().find(|(name, _)| name == "undelete_window_ms");
        let Some((_, window_ms)) = window else { return Ok(Vec::new()) };
        let deleted = |kept: KeptSnapshot| Deleted {
            until_ms: kept.created_ms.saturating_add(window_ms),
            kept,
            links: vec![Arc::clone(link)],
        };
        link.call(&StorageRequest::Deletions, |reply| match reply {
            StorageReply::Deletions(all) => Some(all.into_iter().map(deleted).collect()),
            _ => None,
        })
    }

    /// The keyspace as it was. A serial one is read once here, to leave out the snapshots that have later writes.
    pub fn open(&self) -> Result<Contents, Error> {
        Contents::of_readable(each(&self.links, |link| self.source(link)), Some(&self.kept.deletion.keyspace))
    }

    fn source(&self, link: &Arc<Link>) -> Result<Source, Error> {
        let (mut source, deletion) = (Source::on_node(link, &self.kept.name, None)?, &self.kept.deletion);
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
            let failure = StorageFailureKind::Unavailable
                .because("its snapshot was taken too late, and has later writes");
            return Err(Error::Node { node: link.node.clone(), failure });
        }
        Ok(source)
    }
}
