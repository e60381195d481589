//! What the steps of [transactions](crate::transaction) do with the record of a round.

use bytes::Bytes;
use quorate_commands::KeyState;
use quorate_types::intent::{Commit, Intent, NewState, TransactionId, UNFINISHED_AT_MS};
use quorate_types::{Limit, Record, Refusal, Version, mutant};
use quorate_wire::Failure;

use crate::access::{AccessResult, Expected, Found, RoundStep, Verdict};

/// A record while the requests of a round run on it.
pub(super) struct SteppedRecord<'a> {
    pub(super) state: &'a mut KeyState,
    /// The newest version of the record before the round.
    pub(super) newest: Option<Version>,
    /// When that record expires, even if that has passed.
    pub(super) expires_at_ms: Option<u64>,
    /// Whether an earlier request of the round has written it.
    pub(super) is_rewritten: bool,
}

impl SteppedRecord<'_> {
    /// Takes `step`. The result lacks the version that is written, which the round adds.
    pub(super) fn take(mut self, step: &RoundStep) -> AccessResult {
        match *step {
            RoundStep::Inspect | RoundStep::Examine if self.is_rewritten => AccessResult::Conflict(None),
            RoundStep::Inspect => self.found(),
            RoundStep::Lay { id, expected, ref new, bytes_max } => self.lay(id, expected, new, bytes_max),
            RoundStep::Resolve { id, verdict, .. } => self.resolve(id, verdict),
            RoundStep::Decide(id) => self.decide(id),
            RoundStep::Forget(id) => {
                let mut is_own = Commit::id_in(self.value()) == Some(id);
                mutant!(transactions::ForgetsAnyDecision => is_own = true);
                if is_own {
                    self.write(NewState::default());
                }
                AccessResult::Done(None)
            }
            RoundStep::Examine => {
                let is_marked = Intent::marks(self.value()) || Commit::id_in(self.value()).is_some();
                if self.state.expires_at_ms == Some(UNFINISHED_AT_MS) && !is_marked {
                    self.write(NewState { value: self.state.value.clone(), expires_at_ms: None });
                }
                self.found()
            }
        }
    }

    fn value(&self) -> &[u8] {
        self.state.value.as_deref().unwrap_or_default()
    }

    /// The record as the round has found it. One that has expired is a tombstone with its expiry.
    fn record(&self) -> Option<Record> {
        let (_, version) = self.state.versions?;
        Some(Record {
            value: self.state.value.clone(),
            ..Record::put(version, Bytes::new(), self.expires_at_ms)
        })
    }

    fn found(&self) -> AccessResult {
        let first_version = self.state.versions.map(|(first, _)| first);
        AccessResult::Found(Found { first_version, ..Found::of(self.record()) })
    }

    fn write(&mut self, NewState { value, expires_at_ms }: NewState) {
        let state = &mut *self.state;
        state.value = value.filter(|_| expires_at_ms.is_none_or(|at_ms| at_ms > state.wall_ms));
        state.expires_at_ms = expires_at_ms.filter(|_| state.value.is_some());
        (state.versions, state.is_written, state.is_validated) = (None, true, false);
        state.chunks.take();
    }

    fn lay(
        &mut self,
        id: TransactionId,
        expected: Expected,
        new: &NewState,
        bytes_max: usize,
    ) -> AccessResult {
        let mut other = Intent::id_in(self.value());
        if other == Some(id) {
            // An earlier attempt of this round has laid it.
            return AccessResult::Done(None);
        }
        let mut old = self.record();
        let mut is_expected = !self.is_rewritten && self.is_as(id, expected);
        mutant!(transactions::IntentIgnoresVersion => is_expected = !self.is_rewritten);
        mutant!(transactions::IntentOverIntent if other.is_some() && !self.is_rewritten => {
            (other, old) = (None, old.and_then(Record::without_intent));
            let version = old.as_ref().map(|old| old.version);
            is_expected = !matches!(expected, Expected::Same { version: read, .. } if read != version);
        });
        if other.is_some() || !is_expected {
            return AccessResult::Conflict(self.newest);
        }
        let old_since = self.state.versions.map(|(first, _)| first);
        let value = Intent { id, old, old_since, new: new.clone() }.encode();
        if value.len() > bytes_max {
            let what = format!(
                "a transaction in which the old and the new value of a key exceed {bytes_max} bytes together \
                 (transaction_size_max); nothing was written. Write that key on its own"
            );
            return AccessResult::Failed(Failure::Refused(Refusal::Exceeds {
                limit: Limit::TransactionSize,
                what,
            }));
        }
        let mut expires_at_ms = Some(UNFINISHED_AT_MS);
        mutant!(transactions::IntentExpires => expires_at_ms = self.state.expires_at_ms);
        self.write(NewState { value: Some(value), expires_at_ms });
        AccessResult::Done(None)
    }

    fn is_as(&self, id: TransactionId, expected: Expected) -> bool {
        match expected {
            // A truncation that hides the decision must hide the intents too. So the id is above its mark, which counts as a record.
            Expected::Older => self.newest < Some(id.version),
            Expected::Same { exists, .. } if self.newest.is_none() => !exists,
            // A round that writes nothing drops the expiry of a tombstone.
            Expected::Same { version, expires_at_ms, exists } => {
                version.is_some_and(|version| self.state.has_version(version))
                    && (expires_at_ms == self.expires_at_ms || !exists && self.state.value.is_none())
            }
        }
    }

    fn resolve(&mut self, id: TransactionId, verdict: Verdict) -> AccessResult {
        let mut is_own = Intent::id_in(self.value()) == Some(id);
        mutant!(transactions::ResolveAnyIntent => is_own = true);
        let Some(intent) = is_own.then(|| Intent::decode(self.value())).flatten() else {
            return AccessResult::Done(None);
        };
        let versions = intent.old_since.zip(intent.old.as_ref().map(|old| old.version));
        let mut state = match intent.old {
            _ if verdict == Verdict::Commit => intent.new,
            Some(old) => NewState { value: old.value, expires_at_ms: old.expiry.at_ms },
            None => NewState::default(),
        };
        // A write of only the expiry, at a weak level, has come after the intent.
        let has_newer_expiry = self.state.expires_at_ms != Some(UNFINISHED_AT_MS);
        if has_newer_expiry {
            state.expires_at_ms = self.state.expires_at_ms;
        }
        self.write(state);
        // After a rollback the value is the one that clients have read, so their conditions on its version still hold.
        self.state.versions = versions.filter(|_| verdict == Verdict::Abort && !has_newer_expiry);
        AccessResult::Done(None)
    }

    /// Afterwards the key has this commit, or a record above the id, which refuses the commit for ever.
    fn decide(&mut self, id: TransactionId) -> AccessResult {
        if Commit::id_in(self.value()) == Some(id) {
            return self.found();
        }
        let mut is_later = self.is_rewritten || self.newest > Some(id.version);
        mutant!(transactions::LaterCommitDeleted => is_later = false);
        if !is_later {
            self.write(NewState::default());
        }
        AccessResult::Done(None)
    }
}
