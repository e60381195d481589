//! The names of earlier releases.

use crate::dialer::RedialHandle;

/// The former name of [`RedialHandle`].
#[deprecated = "renamed to `RedialHandle`"]
pub type Nudge = RedialHandle;
