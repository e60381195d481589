//! The keys of a serial keyspace, or of a transaction in an ordinary one, while one request runs on them.
//!
//! A [`Database`] loads each key that a command names into a [`KeyState`], and writes nothing itself: [`Database::finish`] returns
//! what has changed. It never waits for a record. One that the runner has not read is *guessed* to be absent, and the runner
//! discards the run if that was wrong.
//!
//! A command such as `DEL`, `EXISTS` or `SET` opens its key only for the [`Summary`] of the record. The runner then need not keep
//! the value, and the run does not count it. A later command that needs the value opens the key again.

mod counting;
mod due;
mod events;
mod eviction;
mod expiries;
mod finish;
mod flat;
mod keys;
mod listing;
mod memory;
mod values;
mod watches;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::limits::{KEY_BYTES_MAX, RESERVED_KEY_PREFIX};
use quorate_types::{DefaultTtl, Head, Limit, ReadOutcome, Record, Timestamp, Version};
use quorate_wire::{Blocked, KeyEvent, Reply};

use self::counting::STATE_BYTES;
use self::due::Cleanup;
pub use self::events::Announcing;
use self::events::Events;
pub(crate) use self::events::redis_words;
pub use self::eviction::{Offer, Size, Sizes};
pub(crate) use self::finish::flat_bytes_max;
use self::keys::Keys;
use self::listing::Window;
pub use self::listing::{
    KEYS_REPLY_BYTES_MAX, KEYS_REPLY_TOO_LARGE, check_flush, is_keys_command, listed_bytes, listed_keys_max,
    listed_pattern,
};
pub use self::watches::{flushed_in_token, is_absent_token, transaction_start, watch_token};
use crate::chunks::Chunks;
use crate::error::{Code, Error};
use crate::records::{Conditions, Guess, Need, Records, Stored, Summary};
use crate::state::KeyState;
use crate::tree::{Blank, Large, Run, Tree};
use crate::usage::{ACCESS_STEPS, RECORD_BYTES};

/// Ends the program of a run that has failed. The cause then replaces its result.
pub(crate) const STOPPED: Error = Error::fixed(Code::Unsupported, "the run has failed").aborting();

/// What a run has done.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each says whether something else has happened")]
pub struct Finished {
    /// The new state of each record that it has written.
    pub writes: Vec<(Bytes, Stored)>,
    /// The records that it took for absent without knowing.
    pub guessed: Vec<Guess>,
    /// Further unread records that it or the next requests will probably need, the most urgent first. No result rests on them.
    pub ahead: Vec<Bytes>,
    /// The keys whose version was not the expected one, and whose [first version](Records::first_version) is unknown.
    pub doubted: Vec<Bytes>,
    /// How many ids it has used for new pages.
    pub new_pages: u32,
    /// The highest timestamp in the id of a page that `KV.LOAD` has written. Later versions must be above it.
    pub newest_page: Timestamp,
    /// Whether it needs more room than it frees. This is never so for pops, removals and moves between collections, nor for a
    /// script that begins with one of those and adds little.
    pub grows: bool,
    /// How it changes the size of the keyspace, if it is a large run or was [asked](Database::measure_growth).
    pub growth: Sizes,
    /// If it has exceeded a limit or missed a page: the error that replaces its result. It has no writes then.
    pub refusal: Option<Error>,
    /// Whether a page was missing or invalid. That is damage only if all its guesses were right.
    pub lacks_page: bool,
    /// What it waits for, if it is a blocking command that has found nothing.
    pub blocked: Option<Box<Blocked>>,
    /// Whether a limit of small runs has ended it, so that a large run may finish its request.
    pub is_too_large: bool,
    /// The latest expiry of a key that it has seen expired, in milliseconds since 1970, or 0.
    pub expired_ms: u64,
    /// What the next request may get from `TIME`, in microseconds since 1970.
    pub time_us: u64,
    /// The notifications that must follow its commit.
    pub events: Vec<KeyEvent>,
    /// Whether it has written records of a backup, whose expiries `due` lists only for heads.
    pub has_loaded: bool,
    /// Whether it has run `FLUSHDB` or `FLUSHALL`.
    pub has_flushed: bool,
}

/// The keys that one request has used so far.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct Database {
    pub(crate) run: Arc<Run>,
    keys: Keys,
    /// The keys that a large run has used without finding or writing them, and whose states it has dropped.
    absent: BTreeSet<Bytes>,
    /// Stands for the key of commands that have none, and provides the random numbers of scripts.
    keyless: KeyState,
    guessed: Vec<Guess>,
    doubted: Vec<Bytes>,
    /// That of its keyspace, if the run is [flat](Database::flat).
    flat_ttl: Option<DefaultTtl>,
    /// The window of the last `SCAN`.
    scanned: Option<Arc<Window>>,
    blocked: Option<Box<Blocked>>,
    cleanup: Cleanup,
    events: Events,
    /// The records that `KV.LOAD` has written.
    loaded: BTreeMap<Bytes, Stored>,
    /// Whether a command has run that can add data.
    may_grow: bool,
    /// Whether a script has removed something before any such command.
    has_drained: bool,
    has_flushed: bool,
    measures_growth: bool,
    expired_ms: Cell<u64>,
}

impl Database {
    /// A run that has used no key yet.
    #[inline]
    pub fn new(records: Arc<dyn Records>, conditions: Conditions) -> Database {
        let Conditions { wall_ms, value_bytes_max, .. } = conditions;
        let keyless = KeyState { wall_ms, value_bytes_max, seed: conditions.seed(), ..KeyState::default() };
        Database {
            run: Arc::new(Run::new(records, conditions)),
            keys: Keys::default(),
            absent: BTreeSet::new(),
            keyless,
            guessed: Vec::new(),
            doubted: Vec::new(),
            flat_ttl: None,
            scanned: None,
            blocked: None,
            cleanup: Cleanup::default(),
            events: Events::default(),
            loaded: BTreeMap::new(),
            may_grow: false,
            has_drained: false,
            has_flushed: false,
            measures_growth: conditions.allowance.is_some(),
            expired_ms: Cell::new(0),
        }
    }

    /// Lends `keys` to `run`, in a keyspace that has no records.
    pub(crate) fn with_keys(
        mut self,
        keys: &mut BTreeMap<Bytes, Box<KeyState>>,
        run: impl FnOnce(&mut Database) -> Result<Reply, Error>,
    ) -> Result<Reply, Error> {
        self.keys.others = std::mem::take(keys);
        let result = run(&mut self);
        for guess in &self.guessed {
            self.keys.remove(&guess.key);
        }
        *keys = self.keys.others;
        result
    }

    /// The key `name` as a read of the native protocol returns it.
    pub fn read(&mut self, name: &[u8]) -> Result<ReadOutcome, Error> {
        let key = self.key(name)?;
        let (value, versions, expires_at_ms) = (key.whole_value(), key.versions, key.expires_at_ms);
        self.check_failure()?;
        Ok(match (value?, versions) {
            (Some(value), Some((_, version))) => {
                ReadOutcome::Found { record: Record::put(version, value, expires_at_ms) }
            }
            (_, versions) => ReadOutcome::NotFound { expired: versions.map(|(_, version)| version) },
        })
    }

    /// The version of the value of the key `name`, if it has one. This reads no pages, and counts against no limit.
    pub fn peek(&mut self, name: &[u8]) -> Result<Option<Version>, Error> {
        check_name(name)?;
        let Some(summary) = self.run.records.summary(name) else {
            // The command that follows a peek needs the value.
            self.guessed.push(Guess::of_value(Bytes::copy_from_slice(name)));
            return Ok(None);
        };
        Ok(summary.version().filter(|_| self.is_live(summary)))
    }

    /// Has the pages read ahead that follow those which its queues have missed.
    pub(crate) fn suggest_backlogs(&self) {
        let mut trees = self.keys.iter().filter_map(|(_, key)| key.large()).peekable();
        if trees.peek().is_some() && !self.run.progress().guessed.is_empty() {
            trees.for_each(Large::suggest_backlog);
        }
    }

    /// The error of a run that has missed a page or exceeded a limit. Its other results mean nothing.
    pub(crate) fn check_failure(&self) -> Result<(), Error> {
        self.run.progress().failure().map_or(Ok(()), Err)
    }

    pub(crate) fn discard_writes(&mut self) {
        self.keys = Keys::default();
        self.loaded.clear();
        self.events.recorded.clear();
        self.blocked = None;
    }

    /// The key `name` with its value.
    pub(crate) fn key(&mut self, name: &[u8]) -> Result<&mut KeyState, Error> {
        self.open(name, Need::Value)
    }

    /// The key `name`, which is loaded if this is its first use. The empty key has no record, and never exists.
    pub(crate) fn open(&mut self, name: &[u8], need: Need) -> Result<&mut KeyState, Error> {
        if let Some(key) = self.keys.get(name) {
            if key.is_summary && need == Need::Value {
                self.load_value(name);
            }
            return Ok(self.keys.get_mut(name).expect("it was just found"));
        }
        if name.is_empty() {
            return Ok(self.keys.insert(Bytes::new(), self.blank_key()));
        }
        self.check_name(name)?;
        let is_within_limits = self.run.count(|usage| {
            usage.other += STATE_BYTES;
            usage.steps += ACCESS_STEPS;
        });
        if !is_within_limits {
            return Err(STOPPED);
        }
        let (name, key) = if let Some(name) = self.absent.take(name) {
            (name.clone(), self.state_of(&name, self.run.records.get(&name)))
        } else if need == Need::Summary {
            self.load_summary(Bytes::copy_from_slice(name))
        } else {
            self.load(Bytes::copy_from_slice(name))
        };
        Ok(self.keys.insert(name, key))
    }

    /// Undoes what a command has written to the empty key, and fails if that was a value.
    pub(crate) fn check_empty_key(&mut self) -> Result<(), Error> {
        let Some(has_value) = self.keys.get(b"").map(|key| key.value.is_some()) else { return Ok(()) };
        self.keys.remove(b"");
        if has_value { check_name(b"") } else { Ok(()) }
    }

    /// Several keys at once, for reading.
    pub(crate) fn keys<'n>(
        &mut self,
        names: impl Iterator<Item = &'n [u8]> + Clone,
    ) -> Result<Vec<&KeyState>, Error> {
        names.clone().try_for_each(|name| self.key(name).map(drop))?;
        Ok(names.map(|name| self.keys.get(name).expect("it was just loaded")).collect())
    }

    /// Each key that was used so far, and whether it was written.
    pub(crate) fn used_keys(&self) -> impl Iterator<Item = (&[u8], bool)> {
        let absent = self.absent.iter().map(|name| (&name[..], false));
        self.keys.iter().map(|(name, key)| (&name[..], key.is_written)).chain(absent)
    }

    /// Notes that a blocking command has found nothing.
    pub(crate) fn block(&mut self, blocked: Blocked) {
        self.blocked = Some(Box::new(blocked));
    }

    /// Forgets that, because no command waits in a transaction or a script.
    pub(crate) fn unblock(&mut self) {
        self.blocked = None;
    }

    /// Notes that a command which can add data is about to run.
    pub(crate) fn note_growth(&mut self) {
        self.may_grow = true;
    }

    /// Notes that a script has run a command that drains the keys `names`. If that has changed nothing, it does not count, because
    /// a producer could otherwise fill the disk with scripts that begin with such a command.
    pub(crate) fn note_drain<'n>(&mut self, mut names: impl Iterator<Item = &'n [u8]>) {
        if !self.may_grow && !self.has_drained {
            self.has_drained = names.any(|name| self.keys.get(name).is_some_and(|key| key.is_written));
        }
    }

    /// Sets what the next instruction gets from `TIME`, in microseconds since 1970.
    pub fn set_time(&mut self, time_us: u64) {
        self.keyless.time_us = time_us;
    }

    pub(crate) fn keyless(&self) -> &KeyState {
        &self.keyless
    }

    /// A key without a value.
    #[inline]
    fn blank_key(&self) -> KeyState {
        let Conditions { wall_ms, value_bytes_max, .. } = self.run.conditions;
        let blank = (!self.is_flat()).then(|| Blank::new(self.run.clone()));
        let default_ttl = self.flat_ttl.unwrap_or_default();
        KeyState {
            wall_ms,
            value_bytes_max,
            seed: self.keyless.random(),
            blank,
            default_ttl,
            ..KeyState::default()
        }
    }

    /// The key `name` with its committed state. Its record counts as read, or as guessed if the runner has not read it.
    #[inline]
    fn load(&mut self, name: Bytes) -> (Bytes, KeyState) {
        let stored = self.run.records.get(&name);
        self.guessed.extend(stored.is_none().then(|| Guess::of_value(name.clone())));
        self.run.count(|usage| {
            usage.read += stored.and_then(|it| it.value.as_ref()).map_or(0, |value| name.len() + value.len());
            usage.other += RECORD_BYTES + 2 * name.len();
        });
        let key = self.state_of(&name, stored);
        (name, key)
    }

    /// The same for a command that needs only the summary. No value counts as read, unless it is a head.
    #[inline]
    fn load_summary(&mut self, name: Bytes) -> (Bytes, KeyState) {
        let summary = self.run.records.summary(&name);
        self.guessed.extend(summary.is_none().then(|| Guess { key: name.clone(), need: Need::Summary }));
        let head_bytes = summary.filter(|it| it.head().is_some()).and_then(Summary::value_bytes);
        self.run.count(|usage| {
            usage.read += head_bytes.unwrap_or(0);
            usage.other += RECORD_BYTES + 2 * name.len();
        });
        (name, self.state_of_summary(summary))
    }

    /// Replaces the key `name`, which was made of a summary, by its whole state.
    fn load_value(&mut self, name: &[u8]) {
        // The record is counted again.
        self.run.count(|usage| usage.other -= RECORD_BYTES + 2 * name.len());
        let (_, key) = self.load(Bytes::copy_from_slice(name));
        *self.keys.get_mut(name).expect("its summary was loaded") = key;
    }

    #[inline]
    fn state_of_summary(&self, summary: Option<Summary<'_>>) -> KeyState {
        let mut key = self.blank_key();
        let Some(summary) = summary else { return KeyState { is_summary: true, ..key } };
        key.versions = summary.version().zip(summary.version());
        if self.is_live(summary) {
            key.value = Some(Bytes::new());
            key.expires_at_ms = summary.expires_at_ms();
            key.is_summary = true;
        }
        key
    }

    #[inline]
    fn state_of(&self, name: &Bytes, stored: Option<&Stored>) -> KeyState {
        let mut key = self.blank_key();
        let Some(stored) = stored else { return key };
        key.versions = stored.version.zip(stored.version);
        if self.is_live(stored.summary())
            && let Some(value) = &stored.value
        {
            (key.value, key.expires_at_ms) = (Some(value.clone()), stored.summary().expires_at_ms());
            if Head::parse(value).is_some()
                && let Some(large) = Large::open(&Tree::new(self.run.clone(), name.clone()), value)
            {
                key.chunks = Box::new(Chunks::Large(Box::new(large))).into();
            }
        }
        key
    }

    /// Whether the record has a value whose expiry has not passed.
    #[inline]
    fn is_live(&self, summary: Summary<'_>) -> bool {
        if let Some(at_ms) = summary.expires_at_ms().filter(|at_ms| *at_ms <= self.run.conditions.wall_ms) {
            self.expired_ms.set(self.expired_ms.get().max(at_ms));
            return false;
        }
        summary.value_bytes().is_some()
    }
}

#[inline]
pub(crate) fn check_name(name: &[u8]) -> Result<(), Error> {
    if !(1..=KEY_BYTES_MAX).contains(&name.len()) {
        return Err(Error::exceeds(
            Limit::KeyBytes,
            format!(
                "the key has {} bytes; a key has 1 to {KEY_BYTES_MAX} bytes (key_bytes_max); nothing was written",
                name.len()
            ),
        ));
    }
    if name.starts_with(&RESERVED_KEY_PREFIX) {
        return Err(Error::fixed(
            Code::Unsupported,
            "in a serial keyspace, keys that begin with the bytes c1517e9b03e85ad4 are reserved; nothing was written",
        ));
    }
    Ok(())
}
