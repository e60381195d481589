//! The names of earlier releases.

use crate::release_memory::ReleaseMemory;

/// The former name of [`ReleaseMemory`].
#[deprecated(note = "renamed to `ReleaseMemory`")]
pub type GiveBack = ReleaseMemory;
