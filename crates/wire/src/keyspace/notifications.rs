//! The events that a serial keyspace announces to Redis subscribers.

use bytes::Bytes;
use quorate_types::{KeyspaceId, Notifications, Version};

/// Something that has happened to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEvent {
    /// Its name in Redis, such as `expired`.
    pub name: &'static str,
    /// The key.
    pub key: Bytes,
}

/// Events of one commit, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEvents {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// Its flags, which select the channels.
    pub flags: Notifications,
    /// The events.
    pub events: Vec<KeyEvent>,
    /// The version of their first write, if an earlier request of the commit publishes a message. That leaves with its answer.
    pub first_write: Option<Version>,
}

impl KeyEvents {
    /// Whether they must be published before the answer to a program that has `written` this version, or nothing.
    pub fn precede(&self, written: Option<Version>) -> bool {
        self.first_write
            .is_none_or(|first| written.is_some_and(|it| it.timestamp == first.timestamp && it >= first))
    }
}
