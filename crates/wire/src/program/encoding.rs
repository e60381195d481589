//! Encodes an [`Output`]. One without limits has the bytes that journals store.

use std::borrow::Cow;

use quorate_types::Limit;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Output, Publication};
use crate::Reply;

#[derive(Serialize, Deserialize)]
enum Encoded<'a> {
    Finished(Cow<'a, [Reply]>, Cow<'a, [Publication]>),
    WatchFailed,
    Aborted(Cow<'a, str>),
    FinishedWithLimits(Cow<'a, [Reply]>, Cow<'a, [Publication]>, Cow<'a, [Limit]>),
    AbortedByLimit(Cow<'a, str>, Limit),
}

impl Serialize for Output {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Output::Finished { replies, publications, limits } if limits.is_empty() => {
                Encoded::Finished(replies.into(), publications.into())
            }
            Output::Finished { replies, publications, limits } => {
                Encoded::FinishedWithLimits(replies.into(), publications.into(), limits.into())
            }
            Output::WatchFailed => Encoded::WatchFailed,
            Output::Aborted { error, limit: None } => Encoded::Aborted(error.into()),
            Output::Aborted { error, limit: Some(limit) } => Encoded::AbortedByLimit(error.into(), *limit),
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Output {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Output, D::Error> {
        Ok(match Encoded::deserialize(deserializer)? {
            Encoded::Finished(replies, sent) => {
                Output::Finished { replies: replies.into(), publications: sent.into(), limits: Vec::new() }
            }
            Encoded::FinishedWithLimits(replies, sent, limits) => {
                Output::Finished { replies: replies.into(), publications: sent.into(), limits: limits.into() }
            }
            Encoded::WatchFailed => Output::WatchFailed,
            Encoded::Aborted(error) => Output::aborted(error.into()),
            Encoded::AbortedByLimit(error, limit) => {
                Output::Aborted { error: error.into(), limit: Some(limit) }
            }
        })
    }
}
