//! The names of earlier releases.

use crate::frontend::Frontend;

/// The former name of [`Frontend`].
#[deprecated = "renamed to `Frontend`"]
pub type Door = Frontend;
