//! Compares the copies of replicas.

use quorate_types::{AsOf, BucketId, Timestamp};
use quorate_wire::{Outline, Outlined, RepairView, RequestBody, ResponseBody};

use crate::{Client, ClientError, Options, Reply};

/// When the next comparison starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Round {
    /// Every `repair_interval`.
    AsDue,
    /// Now, or after the current one.
    Now,
}

/// The content of one copy of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyOutline {
    /// The time up to which it was purged.
    pub purged: Timestamp,
    /// The requested outline.
    pub outlined: Outlined,
}

impl Client {
    /// The comparison of a node's copies with those of the other replicas; of the node that `options` names, or any.
    pub async fn repair(&self, round: Round, options: &Options) -> Result<Reply<RepairView>, ClientError> {
        let body = RequestBody::Repair { start: round == Round::Now };
        let value = |body| if let ResponseBody::Repair(view) = body { Some(*view) } else { None };
        self.call(body, options, value).await
    }

    /// The content of a node's own copy of a bucket. `options` must name a replica of it.
    pub async fn outline(
        &self,
        bucket: BucketId,
        as_of: AsOf,
        outline: Outline,
        options: &Options,
    ) -> Result<Reply<CopyOutline>, ClientError> {
        let body = RequestBody::Outline { bucket, as_of, outline };
        let value = |body| match body {
            ResponseBody::Outlined { purged, outlined } => Some(CopyOutline { purged, outlined }),
            _ => None,
        };
        self.call(body, options, value).await
    }
}
