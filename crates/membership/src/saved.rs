//! The saved state of the agreement: the payload of the file `topology`.
//!
//! Saved before any answer that depends on it, and always replaced as a whole.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::{DiskId, KeyspaceId, KeyspacePolicy, NodeId, PartitionId};
use quorate_wire::{
    Contact, DiskMark, KeyspaceSpec, PROTOCOL_MAX, StoredBasics, StoredOptions, TopologyEntries, TopologyView,
};

use crate::agreement::Acceptor;
use crate::{PartitionSet, Topology, TopologyInvalid};

/// Follows the disk id. A file of protocol 3 has its epoch there, which is never 0.
const FORMAT: u8 = 0;

/// Precedes the options of the configured keyspaces, if any has some.
const OPTIONS_FOLLOW: u8 = 1;
/// Precedes the entries of the topology, if it has any. Older releases refuse such a payload.
const ENTRIES_FOLLOW: u8 = 2;

/// The saved state of the agreement on one node.
#[derive(Clone, Debug, PartialEq)]
pub struct Saved {
    /// The disk that it is stored on.
    pub disk: DiskId,
    /// The active topology.
    pub topology: Arc<Topology>,
    /// The `[[keyspace]]` entries of this node's configuration when they were last applied: only edits change the cluster.
    pub configured: BTreeMap<KeyspaceId, KeyspacePolicy>,
    /// What the node has promised and accepted for the next epoch.
    pub(crate) acceptor: Acceptor,
    /// The partitions that are incomplete on this disk.
    pub(crate) behind: Arc<PartitionSet>,
    /// Up to where the logs of the peers and of this node were durable when this was saved.
    pub(crate) marks: BTreeMap<NodeId, DiskMark>,
    /// The addresses that the members have reported.
    pub contacts: Arc<Contacts>,
}

/// The addresses that the other members reported.
pub type Contacts = BTreeMap<NodeId, KnownContact>;

/// The addresses of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownContact {
    /// Its last report.
    pub contact: Contact,
    /// Whether it has reported another `addr` before, so that a configured one may be outdated.
    pub has_moved: bool,
}

impl Saved {
    /// The first state of a node that may have data: no vote.
    pub fn first(disk: DiskId, topology: Arc<Topology>) -> Saved {
        Saved {
            disk,
            topology,
            configured: BTreeMap::new(),
            acceptor: Acceptor::default(),
            behind: Arc::new(PartitionSet::EMPTY),
            marks: BTreeMap::new(),
            contacts: Arc::default(),
        }
    }

    /// The first state of a node without data: it lacks all partitions, unless the cluster is not founded yet.
    pub fn empty(disk: DiskId, node: NodeId, topology: Arc<Topology>) -> Saved {
        let behind = Arc::new(PartitionSet::held_by(node, &topology));
        Saved { behind, ..Saved::first(disk, topology) }
    }

    /// The state of `node` after a restore from a backup to the new `disk`: as after a lost disk, it has no vote until the
    /// disk is registered, and must compare all its partitions with the other replicas before it answers reads.
    ///
    /// Forgets the addresses of the members for which `is_listed` holds: they may be those of the cluster that was backed up.
    #[must_use]
    pub fn restored(self, disk: DiskId, node: NodeId, is_listed: impl Fn(NodeId) -> bool) -> Saved {
        let mut contacts = Arc::unwrap_or_clone(self.contacts);
        contacts.retain(|member, _| !is_listed(*member));
        Saved {
            configured: self.configured,
            contacts: Arc::new(contacts),
            ..Saved::empty(disk, node, self.topology)
        }
    }

    /// The node of this disk, and up to where its log was durable. A state of an older release has no such mark.
    pub fn own_mark(&self) -> Option<(NodeId, DiskMark)> {
        self.marks.iter().find(|(_, mark)| mark.disk == self.disk).map(|(node, mark)| (*node, *mark))
    }

    /// The disk of `node` has lost what was durable. It gets the id `fresh`, has no vote until that is registered, and lacks all
    /// partitions.
    pub fn replace_disk(&mut self, node: NodeId, fresh: DiskId) {
        self.disk = fresh;
        self.acceptor = Acceptor::default();
        self.behind = Arc::new(PartitionSet::held_by(node, &self.topology));
    }

    /// Whether `partition` is incomplete on this disk.
    pub fn is_behind(&self, partition: PartitionId) -> bool {
        self.behind.contains(partition)
    }

    /// The payload of the file.
    ///
    /// # Errors
    /// Only if memory runs out.
    pub fn encode(&self) -> Result<Vec<u8>, TopologyInvalid> {
        let Acceptor { promised, accepted } = &self.acceptor;
        let contacts: Vec<_> =
            self.contacts.values().map(|known| (&known.contact, known.has_moved)).collect();
        let mut payload = postcard::to_stdvec(&(self.disk, FORMAT))?;
        payload.extend_from_slice(self.topology.encoded());
        let basics: Vec<_> =
            self.configured.iter().map(|(id, policy)| (id, StoredBasics::from(policy))).collect();
        let rest = (promised, accepted, self.behind.to_bytes(), &self.marks, contacts, basics);
        payload = postcard::to_extend(&rest, payload)?;
        let options_of = |policy: &KeyspacePolicy| {
            let mut spec = KeyspaceSpec::new("", policy.clone());
            // Until the upgrade is finished, an older release must be able to read this.
            spec.restrict_to(self.topology.protocol_min());
            StoredOptions::from(&spec.policy)
        };
        let options: Vec<_> = self.configured.values().map(options_of).collect();
        if options.iter().any(|options| *options != StoredOptions::default()) {
            payload = postcard::to_extend(&(OPTIONS_FOLLOW, options), payload)?;
        }
        if !self.topology.entries().is_empty() {
            payload = postcard::to_extend(&(ENTRIES_FOLLOW, self.topology.entries()), payload)?;
        }
        Ok(payload)
    }

    /// Decodes `payload` on a node that would start with `initial` if it had no such file.
    ///
    /// The topology of a founded cluster comes from the file. Before that it is `initial`; if that has changed, votes for
    /// the old one don't count.
    ///
    /// # Errors
    /// The payload is invalid.
    pub fn decode(payload: &[u8], initial: Option<&Arc<Topology>>) -> Result<Saved, TopologyInvalid> {
        let ((disk, format), rest): ((DiskId, u8), _) = postcard::take_from_bytes(payload)?;
        if format != FORMAT {
            // Members could not change then, so the configuration has them, and the cluster is founded again.
            return Ok(Saved::first(disk, Arc::clone(initial.ok_or(TopologyInvalid::NotListed)?)));
        }
        let (view, rest): (TopologyView, _) = postcard::take_from_bytes(rest)?;
        let ((promised, accepted, behind, marks, contacts, basics), rest) =
            postcard::take_from_bytes::<(_, _, &[u8], _, Vec<(Contact, bool)>, Vec<(_, StoredBasics)>)>(
                rest,
            )?;
        let (mut options, rest): (Vec<StoredOptions>, _) = match rest {
            [OPTIONS_FOLLOW, rest @ ..] => postcard::take_from_bytes(rest)?,
            _ => (Vec::new(), rest),
        };
        let (entries, rest) = match rest {
            [ENTRIES_FOLLOW, rest @ ..] => postcard::take_from_bytes(rest)?,
            _ => (TopologyEntries::default(), rest),
        };
        options.resize_with(basics.len(), StoredOptions::default);
        let configured =
            basics.into_iter().zip(options).map(|((id, basics), options)| Ok((id, basics.with(options)?)));
        if !rest.is_empty() {
            return Err(TopologyInvalid::TrailingBytes { bytes: rest.len() });
        }
        let contacts = contacts
            .into_iter()
            .map(|(contact, has_moved)| (contact.node, KnownContact { contact, has_moved }));
        let mut saved = Saved {
            disk,
            topology: Arc::new(match initial {
                Some(initial) => initial.with_view(view)?.with_entries(entries),
                None => Topology::of_view(view, None)?.with_entries(entries),
            }),
            configured: configured.collect::<postcard::Result<_>>()?,
            acceptor: Acceptor { promised, accepted },
            behind: Arc::new(
                PartitionSet::of_bytes(behind).ok_or(TopologyInvalid::Partitions { bytes: behind.len() })?,
            ),
            marks,
            contacts: Arc::new(contacts.collect()),
        };
        if let Some(listed) = initial.filter(|initial| !initial.is_founded() && !saved.topology.is_founded())
        {
            if saved.topology != *listed {
                saved.acceptor = Acceptor::default();
            }
            saved.topology = Arc::clone(listed);
        }
        if saved.topology.stored_floor() > PROTOCOL_MAX {
            Err(TopologyInvalid::LaterRelease)
        } else {
            Ok(saved)
        }
    }
}
