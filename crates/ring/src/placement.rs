//! Assigns partition boundaries to nodes: initially ([`arrangement`]), and on joins and leaves ([`allocator`]).
//!
//! Both aim at [`TARGET_COPIES`] copies. For them a node's vnodes are in proportion to its fair share, and no two of
//! them within as many boundaries: then each vnode carries exactly that many partitions.

pub(crate) mod allocator;
mod arrangement;
mod plan;

pub(crate) use arrangement::arranged;

/// Per partition the index of the node that holds its boundary, or [`UNASSIGNED`].
pub(crate) type Vnodes = Vec<u16>;

/// A boundary without a vnode: the next one clockwise owns the partition.
pub(crate) const UNASSIGNED: u16 = u16::MAX;

/// The number of copies that placement balances: the default `n`. A constant, because keyspaces may come and go and
/// nodes must not move for it; other `n` follow as far as neighbours differ beyond three.
pub(crate) const TARGET_COPIES: usize = 3;
