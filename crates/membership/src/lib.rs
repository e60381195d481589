//! The topology of a cluster, and the agreement of its members on the next one.
//!
//! Internal to Quorate: its interface may change with any release.
//!
//! A [`Topology`] is an agreed value with an epoch: the members, the disk of each, the keyspaces, and the replicas of each
//! partition, which are one set, or two while a replica is exchanged. The members of epoch e choose the one [`Step`]
//! that makes epoch e + 1 by single-decree Paxos ([`Agreement`]), without a leader or a log. Reads and writes never
//! wait for it; without a majority only changes stop, until all members are up.
//!
//! Operators change only the goal ([`Topology::plan`]); each node proposes the moves that bring its copies to it.
//! Each [`Datacenter`] has a ring of its own, and a keyspace has a number of copies in each.
//! [`Heartbeats`] is the gossip table with the failure detector.
//!
//! It moves no data and has no clock: its driver decides when to propose again.
//!
//! ```
//! use std::sync::Arc;
//!
//! use quorate_membership::{Agreement, Effect, Saved, Topology};
//! use quorate_ring::{Member, Ring};
//! use quorate_types::{DiskId, NodeId};
//!
//! let n1 = NodeId::of_name("n1");
//! let ring = Arc::new(Ring::build(7, &[Member::new(n1, 1.0, None)], &[])?);
//! let listed = Topology::listed(Arc::clone(&ring), Vec::new(), |_| ("n1".into(), "10.0.0.1:7381".into()));
//! let mut agreement = Agreement::new(n1, Saved::first(DiskId(1), Arc::new(listed)));
//! agreement.on_disk_verified();
//!
//! // A cluster of one founds itself as fast as its disk.
//! let mut effects = Vec::new();
//! agreement.propose(&mut effects);
//! while let Some(effect) = effects.pop() {
//!     if let Effect::Persist { number, .. } = effect {
//!         agreement.on_persisted(number, &mut effects);
//!     }
//! }
//! assert!(agreement.topology().is_founded());
//! assert_eq!((agreement.topology().epoch(), agreement.topology().tag()), (2, ring.hash()));
//! # Ok::<(), quorate_ring::RingError>(())
//! ```
//!
//! # Guaranteed
//! - No two nodes ever have different topologies for one epoch, whatever messages are lost, repeated or reordered and
//!   whatever nodes crash, as long as one disk of the cluster survives.
//! - A step is decided by a majority of the registered disks, or by every member ([`Topology::is_decided_by`]). The
//!   founding, which registers the first disks, needs every member.
//! - Nothing is sent before the state that it depends on is durable.
//! - With R + W > n, no read misses an acknowledged write while partitions move, if nodes check [`Topology::admits`] and
//!   pull from every old replica. `src/tests/moves.rs` searches all orders of events for one partition.
//! - A node that missed steps gets the topology from any peer.
//!
//! # Not guaranteed
//! - That a step is decided while two nodes keep proposing at the same time: retry after a random delay.
//! - That a restored old disk is detected: the driver must report it, and until its disk is verified a node does not vote.
//!
//! Sources: Lamport, Paxos Made Simple (2001); Lynch and Shvartsman, RAMBO (DISC 2002), for two replica sets.

#![forbid(unsafe_code)]

mod agreement;
mod error;
mod fence;
mod heartbeats;
mod lineage;
mod mutants;
mod partitions;
mod placement;
mod planning;
mod progress;
mod refill;
mod replica_sets;
mod rings;
mod saved;
#[cfg(test)]
mod tests;
mod topology;

pub use agreement::{Agreement, Due, Effect};
pub use error::TopologyInvalid;
pub use heartbeats::Heartbeats;
pub use lineage::LineageGuard;
pub use partitions::PartitionSet;
pub use placement::Placement;
pub use quorate_wire::Step;
pub use refill::{CopyState, RefillObstacle, RefillSource, decide_refill};
pub use replica_sets::ReplicaSets;
pub use saved::{Contacts, KnownContact, Saved};
pub use topology::{Datacenter, EPOCH_FIRST, Founder, Topology};
