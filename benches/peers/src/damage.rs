//! The corruption test: a thousand acknowledged records, one corruption, then reopening.
//!
//! 1. A log takes [`RECORDS`] records of [`PAYLOAD_BYTES`] bytes, each acknowledged as durable. Its files are copied
//!    while it is still open: that is what a crash of the process leaves.
//! 2. The payloads are looked for in the copy, so that the damage hits the same record of every log, whatever its format.
//! 3. One [`Case`] changes the copy. The log is reopened as its crate recommends, and replayed.
//! 4. The replayed records are compared with the acknowledged ones ([`classify`]). No outcome is assumed.

mod case;
mod flips;
mod image;
mod outcome;
mod probe;
mod sync_failure;
mod table;

pub use case::{CASES, Case, Damage, Hit};
pub use flips::{FlipCount, FlipPlan, flip};
pub use image::{Image, Layout};
pub use outcome::{Outcome, Record, Seen, classify};
pub use probe::{FilledLog, ScratchDir, hide_probe_panics};
pub use sync_failure::{Fault, append_under_fault, inject};
pub use table::{Column, flips_table, matrix_table};

/// Records acknowledged before the damage.
pub const RECORDS: usize = 1000;
/// Bytes of each.
pub const PAYLOAD_BYTES: usize = 100;
