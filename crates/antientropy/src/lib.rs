//! Anti-entropy: replicas of a bucket find differences, pull what they lack, and agree on what can be purged.
//!
//! Internal to Quorate: its interface may change with any release.
//!
//! An [`AntiEntropy`] serves one shard. Time, answers and requests of peers come in as calls; requests, records to
//! apply and log entries go out as [`Effect`]s. It reads the shard's data through [`Replica`].
//!
//! ```text
//! every interval, the first live replica:  one checksum of all its buckets  ─►  equal?
//! if not:                                  their digests  ─►  which differ?
//! those that differ:                       digests as of some seconds ago  ─►  which differ still?
//! each side, for those:                    ranges ─► keys ─► the records that it lacks
//! equal on all replicas, something dead:   seal ─► equal as of the seal? ─► wait ─► purge
//! ```
//!
//! # Guaranteed
//! - A record that was purged does not come back: a purge needs a seal on *every* replica, equal data as of the
//!   seal, and a wait that outlasts every request, and it cancels the pulls of its bucket.
//! - Pulled records are merged, never copied over: pulling twice, or old records, changes nothing.
//! - The receiver limits the rate: it requests more when the last records are applied and its budget allows.
//!
//! # Not guaranteed
//! - That two replicas never compare the same bucket at once, if both count as its first live replica: that only
//!   costs traffic.
//! - That a comparison covers the last seconds before it ([`RepairConfig::settle`]): the next round does.
//!
//! Sources: DeCandia et al., Dynamo (SOSP 2007) §4.7, with digests of buckets in place of Merkle trees.

#![forbid(unsafe_code)]

mod answering;
mod budget;
mod effect;
mod machine;
mod proof;
mod pull;
mod pulls;
mod purges;
mod replica;
mod rounds;
mod sources;
mod status;
#[cfg(test)]
mod tests;
mod window;

pub use effect::{Answer, Applied, Effect, PullScope, Pulled, PurgedSiblings, Request, Source};
pub use machine::{AntiEntropy, RepairConfig};
pub use replica::{HeldRecord, Replica};
pub use status::{BucketReport, RepairStatus};
