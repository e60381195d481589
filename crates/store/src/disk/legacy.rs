//! The storage format of release 0.1.0, in which each checkpoint is a full image of all records.
//!
//! A node only reads such an image, once, to [turn it into runs](migration).

pub(super) mod image;
pub(super) mod migration;
pub(super) mod part;
