//! `CLIENT TRACKING`, by which a client learns when to drop a key from its own cache.
//!
//! A key can be written through any node, and no node knows who has read it. But a server may invalidate a key at any time, so
//! each key is invalidated as soon as it was read. The client then keeps nothing that could become stale.
//!
//! Some clients store a value only after they have handled the invalidation that follows it. For them, each invalidation is
//! [repeated](Repeats).
//!
//! Invariant: the invalidations of a command follow its whole reply, or that of its `EXEC`, and precede the next reply. Clients
//! ignore an invalidation that arrives before the value.

mod repeats;

use bytes::{Bytes, BytesMut};
use quorate_commands::{Access, Args, Flag, Group, Keys, Spec};

pub(crate) use self::repeats::Repeats;
use crate::encode::{Proto, Writer};

/// About the memory of a key besides its bytes, and the size of its push.
const KEY_OVERHEAD_BYTES: usize = 64;

/// What a client must drop from its cache.
#[derive(Debug, Default)]
pub(crate) struct Invalidations {
    keys: Vec<Bytes>,
    /// Whether it has read keys that it has not named, so that it must drop all.
    is_everything: bool,
    bytes: usize,
}

impl Invalidations {
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && !self.is_everything
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn write(&self, output: &mut BytesMut) {
        write(self.keys.iter().map(Some).chain(self.is_everything.then_some(None)), output);
    }
}

/// Writes a push for each key. `None` stands for all keys.
fn write<'a>(keys: impl Iterator<Item = Option<&'a Bytes>>, output: &mut BytesMut) {
    let w = &mut Writer::new(output, Proto::Resp3);
    for key in keys {
        w.push(2);
        w.bulk(b"invalidate");
        match key {
            Some(key) => w.bulks(std::iter::once(key)),
            None => w.null(),
        }
    }
}

/// Which reads are tracked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TrackingMode {
    #[default]
    All,
    /// Only those after `CLIENT CACHING YES`.
    OptIn,
    /// All but those after `CLIENT CACHING NO`.
    OptOut,
}

/// The state of a connection that has tracking on.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    pub(crate) mode: TrackingMode,
    /// Whether the client has asked for `NOLOOP`. That changes nothing, because no invalidation comes from a write.
    pub(crate) has_no_loop: bool,
    /// Whether `CLIENT CACHING` applies to the current command or transaction.
    pub(crate) has_opted: bool,
    /// Whether it applies to the next one.
    pub(crate) opts_next: bool,
    /// Those of the current command or transaction.
    noted: Invalidations,
}

impl Tracking {
    /// Notes the keys that `command` reads. A script, and `SORT` with a pattern, can read any key.
    #[cold]
    pub(crate) fn note<Verb>(&mut self, command: &Spec<Verb>, args: &Args<'_>) {
        // As in Redis, no `CLIENT` command uses up a `CLIENT CACHING`.
        self.opts_next = self.has_opted && args.is(0, "CLIENT");
        let reads = command.access == Access::Read && command.group != Group::Transactions;
        if self.has_opted != (self.mode == TrackingMode::OptIn) || !(reads || command.keys == Keys::SCRIPT) {
            return;
        }
        let noted = &mut self.noted;
        let has_pattern =
            || command.has(Flag::FindsKeys) && (2..args.len()).any(|at| args.at(at).contains(&b'*'));
        noted.is_everything |= command.keys == Keys::SCRIPT || has_pattern();
        for key in command.key_positions(args).map(|at| args.at(at)) {
            // Clients often read the expiry of a key and then its value.
            if noted.keys.last().is_none_or(|last| last != key) {
                noted.bytes += KEY_OVERHEAD_BYTES + key.len();
                noted.keys.push(Bytes::copy_from_slice(key));
            }
        }
    }

    /// Ends a command or a transaction, and returns its invalidations.
    pub(crate) fn finish(&mut self) -> Invalidations {
        self.has_opted = std::mem::take(&mut self.opts_next);
        std::mem::take(&mut self.noted)
    }

    /// The memory of the invalidations that wait for an `EXEC`.
    pub(crate) fn bytes(&self) -> usize {
        self.noted.bytes
    }
}
