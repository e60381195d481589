//! What one attempt of a transaction has read, and the runs of its program on that.
//!
//! A script may use keys that it has not declared. A run takes those for absent, and names them. They are then read, and the program
//! runs again. All runs of an attempt see one time and the same random numbers, so they find the same keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::{
    Args, Conditions, Context as Parsing, Database, Finished, Need, READ_BYTES_MAX, Records, Stored, Summary,
    only_sets, time, transaction_too_large, used_keys,
};
use quorate_types::intent::{NewState, is_decision_key};
use quorate_types::limits::KEY_BYTES_MAX;
use quorate_types::{KeyspaceId, Level, Limit, Mono, NodeId, Record, Refusal, Timestamp, Version, mutant};
use quorate_wire::{AnyKeys, Instruction, Output, Program};

use crate::access::{Expected, Found};
use crate::context::Context;
use crate::head::Owner;

/// What a key that was read counts besides its name and its value.
const KEY_OVERHEAD_BYTES: usize = 128;
/// The names of the written keys must fit into the value of a commit, which a replica with the smallest log must take.
const NAMES_BYTES_MAX: usize = quorate_types::limits::VALUE_BYTES_DEFAULT - (4 << 10);

/// A client's request to run a program on any keys.
#[derive(Debug)]
pub struct ClientTransaction {
    /// Who gets the answer.
    pub owner: Owner,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The program.
    pub program: Box<Program>,
    /// The level that its writes reach, besides a majority.
    pub level: Level,
    /// When to stop trying.
    pub deadline: Mono,
    /// The answer if the program adds data.
    pub growth_refusal: Option<Refusal>,
}

impl ClientTransaction {
    pub(super) fn is_mere_deletion(&self) -> bool {
        self.program.any_keys.is_some_and(|any_keys| any_keys.is_mere_deletion)
    }

    pub(super) fn only_watches(&self) -> bool {
        matches!(&self.program.instructions[..], [Instruction::Command(buffer, spans)] if Args::new(buffer, 0, spans).is(0, "WATCH"))
    }

    pub(super) fn only_sets(&self, context: &Context) -> bool {
        let value_bytes_max = context.shared.config.value_bytes_max as usize;
        only_sets(&self.program, Parsing { wall_ms: context.now.wall_ms, value_bytes_max })
    }

    /// The valid keys that its program names, each once. The run refuses the others.
    pub(super) fn declared_keys(&self) -> Vec<Bytes> {
        let mut keys: Vec<_> =
            self.program.instructions.iter().flat_map(used_keys::named).map(|(key, _)| key).collect();
        keys.retain(|key| (1..=KEY_BYTES_MAX).contains(&key.len()) && !is_decision_key(key));
        keys.sort_unstable();
        keys.dedup();
        keys.into_iter().map(Bytes::copy_from_slice).collect()
    }
}

/// A key as it was read.
#[derive(Clone, Debug)]
struct Seen {
    stored: Stored,
    /// Whether an empty value stands for the real one.
    is_summary: bool,
    first_version: Option<Version>,
}

#[derive(Clone, Debug, Default)]
struct SeenKeys {
    keys: BTreeMap<Bytes, Seen>,
    /// What stands for every key, if the program only sets values and so reads none.
    unread: Option<Stored>,
}

impl Records for SeenKeys {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.unread
            .as_ref()
            .or_else(|| self.keys.get(key).filter(|seen| !seen.is_summary).map(|seen| &seen.stored))
    }

    fn summary(&self, key: &[u8]) -> Option<Summary<'_>> {
        self.unread.as_ref().or_else(|| Some(&self.keys.get(key)?.stored)).map(Stored::summary)
    }

    fn first_version(&self, key: &[u8]) -> Option<Version> {
        self.keys.get(key)?.first_version
    }
}

/// How a key must be read before the next run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wanted {
    Summary,
    Value,
    /// With its chain, because the program expects an earlier version.
    Versions,
}

/// The result of a run.
pub(super) enum Ran {
    Lacks(BTreeMap<Bytes, Wanted>),
    /// It has used only keys that were read. Its writes are sorted by their keys.
    Finished(Output, Vec<(Bytes, NewState)>),
    Refused(Refusal),
}

/// The reads of one attempt.
#[derive(Debug, Default)]
pub(super) struct Reads {
    seen: Arc<SeenKeys>,
    wall_ms: u64,
    wall_us: u64,
    seed: u64,
    /// The newest version that was read, or that stands for the last time that the program has read.
    pub(super) newest: Option<Version>,
    /// The size of the values, even of those that were left out.
    value_bytes: usize,
    /// The memory of the keys and values.
    pub(super) bytes: usize,
}

impl Reads {
    pub(super) fn new(context: &Context, seed: u64) -> Reads {
        let wall_ms = context.now.wall_ms;
        Reads { wall_ms, wall_us: context.shared.programs.wall_us(wall_ms), seed, ..Reads::default() }
    }

    /// Lets a program that only sets values run without reading any key.
    pub(super) fn skip(&mut self) {
        Arc::make_mut(&mut self.seen).unread = Some(Stored::default());
    }

    pub(super) fn are_skipped(&self) -> bool {
        self.seen.unread.is_some()
    }

    /// Adds a key. Returns whether it is as an earlier read of this attempt has found it, if there was one.
    pub(super) fn add(&mut self, key: Bytes, found: Found) -> bool {
        let Found { record, value_bytes, first_version } = found;
        let is_unchanged = !self.seen.keys.contains_key(&key) || self.is_unchanged(&key, record.as_ref());
        self.newest = self.newest.max(record.as_ref().map(Record::newest));
        let stored = record.map_or_else(Stored::default, |Record { version, value, expiry }| Stored {
            value,
            expires_at_ms: expiry.at_ms,
            version: Some(version),
        });
        let kept_bytes = stored.value.as_ref().map_or(0, Bytes::len);
        self.value_bytes += value_bytes;
        self.bytes += KEY_OVERHEAD_BYTES + key.len() + kept_bytes;
        let seen = Seen { stored, is_summary: kept_bytes < value_bytes, first_version };
        Arc::make_mut(&mut self.seen).keys.insert(key, seen);
        is_unchanged
    }

    /// Refuses a transaction that has read too much to go on.
    pub(super) fn check_size(&self, request: &ClientTransaction) -> Result<(), Refusal> {
        let what = if request.is_mere_deletion() && self.value_bytes > AnyKeys::DELETED_BYTES_MAX {
            format!(
                "an atomic deletion of more than {} bytes (transaction_size_max)",
                AnyKeys::DELETED_BYTES_MAX
            )
        } else if self.bytes > 2 * READ_BYTES_MAX {
            transaction_too_large().reason.to_string()
        } else {
            return Ok(());
        };
        Err(Refusal::Exceeds { limit: Limit::TransactionSize, what })
    }

    pub(super) fn keys(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.seen.keys.keys()
    }

    /// Whether a key had no value. It would look the same after a write, a deletion and a purge.
    pub(super) fn has_absent_key(&self) -> bool {
        self.seen.keys.values().any(|seen| !self.exists(&seen.stored))
    }

    fn exists(&self, stored: &Stored) -> bool {
        stored.value.is_some() && stored.expires_at_ms.is_none_or(|at_ms| at_ms > self.wall_ms)
    }

    /// What `key` must hold for an intent to be laid on it.
    pub(super) fn expected(&self, key: &[u8]) -> Expected {
        self.seen.keys.get(key).map_or(Expected::Older, |Seen { stored, .. }| Expected::Same {
            version: stored.version,
            expires_at_ms: stored.expires_at_ms,
            exists: self.exists(stored),
        })
    }

    /// Whether `record` is the one that was read of `key`. An intent never is, because it has a later version.
    pub(super) fn is_unchanged(&self, key: &[u8], record: Option<&Record>) -> bool {
        let stored = &self.seen.keys[key].stored;
        mutant!(transactions::CheckIgnoresIntent if record.is_some_and(|it| it.intent_id().is_some()) => {
            return self.is_unchanged(key, record.cloned().and_then(Record::without_intent).as_ref());
        });
        record.map_or(!self.exists(stored), |record| {
            (Some(record.version), record.expiry.at_ms) == (stored.version, stored.expires_at_ms)
        })
    }

    /// Runs the program on the keys that were read so far.
    pub(super) fn run(&mut self, context: &mut Context, request: &ClientTransaction) -> Ran {
        let conditions = Conditions {
            wall_ms: self.wall_ms,
            value_bytes_max: context.shared.config.value_bytes_max,
            page_bytes: 0,
            // A flat run uses it only as its seed.
            version: Version::new(Timestamp(self.seed), context.shared.config.node),
            flushed: Timestamp(0),
            allowance: None,
        };
        let default_ttl =
            context.shared.topology.keyspace(request.keyspace).map(|it| it.policy().default_ttl);
        let mut database = Database::flat(self.seen.clone(), conditions, default_ttl.unwrap_or_default());
        let first_us =
            time::first_us_after(self.newest.map_or(Timestamp(0), |it| it.timestamp), self.wall_us);
        database.set_time(first_us);
        let output = database.run_program(&request.program, &mut context.shared.programs);
        let finished = database.finish();
        if !finished.guessed.is_empty() || !finished.doubted.is_empty() {
            return Ran::Lacks(wanted_by(finished));
        }
        if finished.time_us > first_us {
            self.newest =
                self.newest.max(Some(Version::new(Timestamp::from_wall_us(finished.time_us), NodeId(0))));
        }
        match (finished.refusal, &request.growth_refusal) {
            (Some(error), _) => Ran::Finished(error.into(), Vec::new()),
            (_, Some(refusal)) if finished.grows && !finished.writes.is_empty() => {
                Ran::Refused(refusal.clone())
            }
            _ => self.with_writes(output, finished.writes),
        }
    }

    fn with_writes(&self, output: Output, mut writes: Vec<(Bytes, Stored)>) -> Ran {
        // A key that stays absent is only checked.
        let was_absent =
            |key: &Bytes| self.seen.keys.get(key).is_some_and(|seen| seen.stored.value.is_none());
        writes.retain(|(key, new)| new.value.is_some() || !was_absent(key));
        if writes.len() > AnyKeys::WRITTEN_KEYS_MAX {
            return Ran::Finished(transaction_too_large().into(), Vec::new());
        }
        if writes.iter().map(|(key, _)| key.len() + 3).sum::<usize>() > NAMES_BYTES_MAX {
            let what = format!(
                "a transaction whose written keys have more than {NAMES_BYTES_MAX} bytes of names (transaction_size_max); \
                 nothing was written. Split it"
            );
            return Ran::Refused(Refusal::Exceeds { limit: Limit::TransactionSize, what });
        }
        let new_state = |(key, Stored { value, expires_at_ms, .. })| (key, NewState { value, expires_at_ms });
        Ran::Finished(output, writes.into_iter().map(new_state).collect())
    }
}

fn wanted_by(finished: Finished) -> BTreeMap<Bytes, Wanted> {
    let of_need = |need| if need == Need::Value { Wanted::Value } else { Wanted::Summary };
    let guessed = finished.guessed.into_iter().map(|guess| (guess.key, of_need(guess.need)));
    let mut wanted: Vec<_> =
        guessed.chain(finished.doubted.into_iter().map(|key| (key, Wanted::Versions))).collect();
    // Of several wishes for one key, the map keeps the last.
    wanted.sort_unstable();
    wanted.into_iter().collect()
}
