//! Settings of a connection that commands change. Changes apply to later commands only.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use quorate_auth::Principal;
use quorate_types::{Level, Limit, Mono, Receipt};
use quorate_wire::Watch;

use crate::Proto;
use crate::deliveries::Deliveries;
use crate::effects::Counts;
use crate::key_request::KeyRequest;
use crate::operation::Operation;
use crate::seen::SeenKeys;
use crate::tracking::{Invalidations, Repeats, Tracking};
use crate::transaction::{Transaction, Watched};
use crate::unreplicated_writes::UnreplicatedWrites;

/// The mode of `CLIENT REPLY`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    #[default]
    On,
    Off,
    /// No reply to the next command.
    SkipNext,
}

/// What the client has chosen for its connection. `RESET` restores the defaults.
#[derive(Debug, Default)]
pub(crate) struct Session {
    pub(crate) proto: Proto,
    pub(crate) name: String,
    pub(crate) lib_name: String,
    pub(crate) lib_version: String,
    /// The level of reads, if it was set by `KV.CONSISTENCY`.
    pub(crate) read: Option<Level>,
    /// The same for writes.
    pub(crate) write: Option<Level>,
    /// Set by `KV.SESSION`.
    pub(crate) is_causal: bool,
    pub(crate) receipts: bool,
    pub(crate) reply: ReplyMode,
    /// The number of its subscriptions of each kind.
    pub(crate) subscriptions: [usize; 3],
    /// Set by `CLIENT TRACKING`.
    pub(crate) tracking: Option<Box<Tracking>>,
    /// Between `MULTI` and `EXEC`.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// Between `WATCH` and `EXEC`, `DISCARD` or `UNWATCH`.
    pub(crate) watched: Option<Watched>,
    /// When the read of that `WATCH` began.
    pub(crate) watched_at: Mono,
    pub(crate) since_ms: u64,
}

/// Results of earlier commands that later ones need.
#[derive(Debug, Default)]
pub(crate) struct LastResults {
    pub(crate) writes: UnreplicatedWrites,
    /// No write was answered after this time, unless `writes` has a new one.
    pub(crate) written_at: Option<Mono>,
    pub(crate) seen: SeenKeys,
    pub(crate) watch: Option<Watch>,
    /// The watched keys with their tokens. One that could not be read has an empty token, which fails `EXEC`.
    pub(crate) tokens: BTreeMap<Bytes, Bytes>,
    /// The position and the user of each pending script whose messages go to the audit log, in order.
    pub(crate) audited_scripts: VecDeque<(u64, Principal)>,
    pub(crate) deliveries: Deliveries,
    /// The position and the invalidations of each pending command that has any, in order.
    pub(crate) invalidations: VecDeque<(u64, Invalidations)>,
    pub(crate) repeats: Option<Box<Repeats>>,
    /// The position after the last program of a serial keyspace that may write.
    pub(crate) writers_end: u64,
    /// How many `MGET` and `EXISTS` of several keys may have returned recent writes.
    pub(crate) recent_reads: u64,
    /// The number of replies to operations on one key, which varies the seed of random choices.
    pub(crate) replies: u64,
    pub(crate) receipt: Option<Box<Receipt>>,
}

impl LastResults {
    /// Writes invalidations that follow their reply, and keeps them to be repeated.
    pub(crate) fn invalidate(&mut self, sent: &Invalidations, output: &mut BytesMut, counts: &mut Counts) {
        sent.write(output);
        let overflows = self.repeats.get_or_insert_default().add(sent, output);
        counts.limits.extend(overflows.then_some(Limit::TrackingBytes));
    }

    /// Keeps what `request` has read, if it is a `WATCH`. A key that is watched already keeps its first token.
    pub(crate) fn keep_watch(&mut self, request: &KeyRequest) {
        match &request.operation {
            Operation::Watch => self.watch = request.watch(),
            Operation::WatchKeys(keys) => {
                let mut tokens = request.tokens();
                for key in keys {
                    let (kept, token) = (self.tokens.entry(key.clone()).or_default(), tokens.next());
                    if kept.is_empty() {
                        *kept = token.cloned().unwrap_or_default();
                    }
                }
            }
            _ => {}
        }
    }

    /// Keeps the receipt of a response, if it has one. Returns whether it is that of a superseded write.
    pub(crate) fn keep_receipt(&mut self, receipt: Option<Box<Receipt>>) -> bool {
        // Such a receipt comes also while receipts are off, and must not be taken for that of a later request.
        let is_unasked = |last: &Receipt| last.is_superseded() || last.cause_of_failure().is_some();
        if receipt.is_some() || self.receipt.as_deref().is_some_and(is_unasked) {
            self.receipt = receipt;
        }
        self.receipt.as_deref().is_some_and(Receipt::is_superseded)
    }
}

impl Session {
    #[inline]
    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// The initial state, also after `RESET`.
    pub(crate) fn new(since_ms: u64) -> Session {
        Session { since_ms, ..Session::default() }
    }
}
