//! The names of earlier releases.

use crate::token_range::RangeCount;

/// The former name of [`RangeCount`].
#[deprecated = "renamed to `RangeCount`"]
pub type Cut = RangeCount;

/// The former name of [`failpoints`](crate::failpoints).
#[deprecated = "renamed to `failpoints`"]
pub mod points {
    pub use crate::failpoints::{
        Crash, Crashed as Died, Failpoints as Scene, Kind, Point, Seeds as Chance, fires, pass,
        with_failpoints as in_scene,
    };
}
