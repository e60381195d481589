//! Keeps a published message from reaching another data centre before the earlier writes of its connection.
//!
//! A write is forwarded when it is answered, by the shard of its key and to one replica. A message goes from the shard of its
//! connection to every node, so nothing orders the two. The message therefore waits here until the data centre has acknowledged
//! all that this node sent there up to the connection's last write. That needs one time for each connection, however many keys
//! it has written.
//!
//! Invariants:
//! - the messages of a connection leave in order, because the time of its last write never falls;
//! - a message of a connection that has written nothing waits for no other one.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Mono, mutant};
use quorate_wire::Broadcast;

/// The messages of one shard's connections that wait for the writes to one other data centre.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct HeldMessages {
    /// By the time of their connection's last write, and then in the order of their arrival.
    waiting: BTreeMap<(Option<Mono>, u64), Broadcast>,
    last_number: u64,
    bytes: usize,
}

impl HeldMessages {
    /// `message_lag_max`: a message is dropped if the data centre has not acknowledged the write before it after this time.
    pub const LAG_MAX: Duration = Duration::from_secs(30);

    /// Whether no message waits.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The memory of the messages.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a message of a connection with this [last write](crate::Connection::last_write).
    pub fn push(&mut self, last_write: Option<Mono>, message: Broadcast) {
        self.last_number += 1;
        self.bytes += message.bytes();
        self.waiting.insert((last_write, self.last_number), message);
    }

    /// Removes the next message that may be sent. `unacknowledged` is the time of the oldest write of this node that the data
    /// centre has not acknowledged, if there is one.
    pub fn pop_ready(&mut self, unacknowledged: Option<Mono>) -> Option<Broadcast> {
        mutant!(redis::MessageNotHeld => return self.pop_if(|_| true));
        self.pop_if(|last_write| unacknowledged.is_none_or(|oldest| last_write < Some(oldest)))
    }

    /// Drops the messages that exceed [`HeldMessages::LAG_MAX`], and returns their number. Take those that are ready first.
    pub fn drop_overdue(&mut self, now: Mono) -> usize {
        let is_overdue =
            |last_write: Option<Mono>| last_write.is_some_and(|at| now.since(at) > Self::LAG_MAX);
        std::iter::from_fn(|| self.pop_if(is_overdue)).count()
    }

    fn pop_if(&mut self, is_due: impl Fn(Option<Mono>) -> bool) -> Option<Broadcast> {
        let message = self.waiting.first_entry().filter(|first| is_due(first.key().0))?.remove();
        assert!(self.bytes >= message.bytes(), "{} bytes are held, fewer than of one message", self.bytes);
        self.bytes -= message.bytes();
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_waits_only_for_writes_up_to_the_last_one_of_its_connection() {
        let (mut held, message) =
            (HeldMessages::default(), |text: &'static str| Broadcast::LoadScript(text.into()));
        for (last_write, text) in
            [(Some(5), "a"), (Some(5), "b"), (Some(9), "c"), (None, "d"), (Some(20), "e")]
        {
            held.push(last_write.map(Mono), message(text));
        }
        let mut ready =
            |oldest| std::iter::from_fn(|| held.pop_ready(Some(Mono(oldest)))).collect::<Vec<_>>();
        assert_eq!(ready(5), [message("d")]);
        assert_eq!(ready(6), [message("a"), message("b")]);
        assert_eq!(held.drop_overdue(Mono(10) + HeldMessages::LAG_MAX), 1);
        assert_eq!((held.pop_ready(None), held.bytes()), (Some(message("e")), 0));
    }
}
