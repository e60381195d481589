//! `CLIENT TRACKING`, by which a client learns when to drop a key from its own cache.
//!
//! A key can be written through any node, and no node knows who has read it. But a server may invalidate a key at any time, so
//! each key is invalidated as soon as it was read. The client then keeps nothing that could become stale.
//!
//! Invariant: the invalidations of a command follow its whole reply, or that of its `EXEC`, and precede the next reply. Clients
//! ignore an invalidation that arrives before the value.

use bytes::{Bytes, BytesMut};
use quorate_commands::{Access, Args, Group, Keys, Spec};

use crate::encode::{Proto, Writer};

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
    /// The encoded invalidations of the current command or transaction.
    pushes: BytesMut,
    /// The key of the last of them. Clients often read the expiry of a key and then its value.
    last_key: Vec<u8>,
}

impl Tracking {
    /// Notes the keys that `command` reads, or declares for its script.
    #[cold]
    pub(crate) fn note<Verb>(&mut self, command: &Spec<Verb>, args: &Args<'_>) {
        // As in Redis, no `CLIENT` command uses up a `CLIENT CACHING`.
        self.opts_next = self.has_opted && args.is(0, "CLIENT");
        let reads = command.access == Access::Read && command.group != Group::Transactions;
        if self.has_opted != (self.mode == TrackingMode::OptIn) || !(reads || command.keys == Keys::SCRIPT) {
            return;
        }
        for key in command.key_positions(args).map(|at| args.at(at)) {
            if self.pushes.is_empty() || self.last_key != key {
                key.clone_into(&mut self.last_key);
                let w = &mut Writer::new(&mut self.pushes, Proto::Resp3);
                w.push(2);
                w.bulk(b"invalidate");
                w.array(1);
                w.bulk(key);
            }
        }
    }

    /// Ends a command or a transaction, and returns its invalidations.
    pub(crate) fn finish(&mut self) -> Bytes {
        (self.has_opted, self.last_key) = (std::mem::take(&mut self.opts_next), Vec::new());
        std::mem::take(&mut self.pushes).freeze()
    }

    /// The memory of the invalidations that wait for an `EXEC`.
    pub(crate) fn bytes(&self) -> usize {
        self.pushes.len()
    }
}
