//! The keys of a serial keyspace while one request runs on them.
//!
//! A [`Database`] loads each key that a command names into a [`KeyState`], and writes nothing itself: [`Database::finish`] returns
//! what has changed. It never waits for a record. One that the runner has not read is *guessed* to be absent, and the runner
//! discards the run if that was wrong.

mod due;
mod finish;
mod listing;
mod memory;
mod values;
mod watches;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::internal::{Head, Limit};
use quorate_types::limits::{KEY_BYTES_MAX, RESERVED_KEY_PREFIX};
use quorate_types::{ReadOutcome, Record, Timestamp};
use quorate_wire::{Blocked, Changed, Command, Reply};

use self::due::Cleanup;
pub use self::listing::{LISTED_KEYS_MAX, listed_prefix};
pub use self::watches::{is_absent_token, transaction_start};
use crate::chunks::Chunks;
use crate::error::{Code, Error};
use crate::records::{Conditions, NoRecords, Records, Stored};
use crate::state::KeyState;
use crate::tree::{Large, Run, Tree};

/// What a run has done.
#[derive(Debug, Default)]
pub struct Finished {
    /// The new state of each record that it has written.
    pub writes: Vec<(Bytes, Stored)>,
    /// The records that it took for absent without knowing.
    pub guessed: Vec<Bytes>,
    /// How many ids it has used for new pages.
    pub new_pages: u32,
    /// The highest timestamp in the id of a page that `KV.LOAD` has written. Later versions must be above it.
    pub newest_page: Timestamp,
    /// Whether it needs more room than it frees. This is never so for pops, removals and moves between collections.
    pub grows: bool,
    /// If it has exceeded a limit or missed a page: the error that replaces its result. It has no writes then.
    pub refusal: Option<Error>,
    /// What it waits for, if it is a blocking command that has found nothing.
    pub blocked: Option<Blocked>,
}

/// The keys that one request has used so far.
#[derive(Debug)]
pub struct Database {
    pub(crate) run: Arc<Run>,
    keys: BTreeMap<Bytes, Box<KeyState>>,
    /// Stands for the key of commands that have none, and provides the random numbers of scripts.
    keyless: KeyState,
    guessed: Vec<Bytes>,
    blocked: Option<Blocked>,
    cleanup: Cleanup,
    /// The records that `KV.LOAD` has written.
    loaded: BTreeMap<Bytes, Stored>,
    /// Whether a command has run that can add data.
    may_grow: bool,
}

impl Database {
    /// A run that has used no key yet.
    pub fn new(records: Arc<dyn Records>, conditions: Conditions) -> Database {
        let Conditions { wall_ms, value_bytes_max, version, .. } = conditions;
        let seed = version.timestamp.0 ^ u64::from(version.node.0).rotate_left(40);
        let keyless = KeyState { wall_ms, value_bytes_max, seed, ..KeyState::default() };
        Database {
            run: Arc::new(Run::new(records, conditions)),
            keys: BTreeMap::new(),
            keyless,
            guessed: Vec::new(),
            blocked: None,
            cleanup: Cleanup::default(),
            loaded: BTreeMap::new(),
            may_grow: false,
        }
    }

    /// Lends `keys` to `run`, in a keyspace that has no records. Their collections never become trees.
    pub(crate) fn with_keys(
        keys: &mut BTreeMap<Bytes, Box<KeyState>>,
        conditions: Conditions,
        run: impl FnOnce(&mut Database) -> Result<Reply, Error>,
    ) -> Result<Reply, Error> {
        let mut database =
            Database { keys: std::mem::take(keys), ..Database::new(Arc::new(NoRecords), conditions) };
        let result = run(&mut database);
        for name in &database.guessed {
            database.keys.remove(name);
        }
        *keys = database.keys;
        if database.guessed.is_empty() { result } else { Err("it uses keys that it does not name".into()) }
    }

    /// Runs commands of the native protocol on the key `name`.
    pub fn run_commands(&mut self, name: &[u8], commands: &[Command]) -> Result<Changed, Error> {
        let written = self.run.conditions.version;
        self.may_grow |= !commands.iter().all(|command| matches!(command, Command::Delete(_)));
        let key = self.key(name)?;
        let based_on = key.versions.map(|(_, last)| last);
        let results = key.run_all(commands);
        let version = if key.is_written { Some(written) } else { based_on.filter(|_| key.value.is_some()) };
        let (is_written, expires_at_ms) = (key.is_written, key.expires_at_ms);
        Ok(Changed { results, is_written, version, based_on, expires_at_ms, ..Changed::default() })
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

    /// The error of a run that has missed a page or exceeded a limit. Its other results mean nothing.
    pub(crate) fn check_failure(&self) -> Result<(), Error> {
        self.run.progress().failure().map_or(Ok(()), Err)
    }

    pub(crate) fn discard_writes(&mut self) {
        self.keys.clear();
        self.loaded.clear();
        self.blocked = None;
    }

    /// The key `name`, which is loaded if this is its first use.
    pub(crate) fn key(&mut self, name: &[u8]) -> Result<&mut KeyState, Error> {
        if !self.keys.contains_key(name) {
            check_name(name)?;
            let name = Bytes::copy_from_slice(name);
            let key = self.load(&name);
            self.keys.insert(name, Box::new(key));
        }
        Ok(self.keys.get_mut(name).expect("it was just loaded"))
    }

    /// Several keys at once, for reading.
    pub(crate) fn keys<'n>(
        &mut self,
        names: impl Iterator<Item = &'n [u8]> + Clone,
    ) -> Result<Vec<&KeyState>, Error> {
        names.clone().try_for_each(|name| self.key(name).map(drop))?;
        Ok(names.map(|name| &*self.keys[name]).collect())
    }

    /// Each key that was used so far, and whether it was written.
    pub(crate) fn used_keys(&self) -> impl Iterator<Item = (&[u8], bool)> {
        self.keys.iter().map(|(name, key)| (&name[..], key.is_written))
    }

    /// Notes that a blocking command has found nothing.
    pub(crate) fn block(&mut self, blocked: Blocked) {
        self.blocked = Some(blocked);
    }

    /// Forgets that, because no command waits in a transaction or a script.
    pub(crate) fn unblock(&mut self) {
        self.blocked = None;
    }

    /// Notes that a command which can add data is about to run.
    pub(crate) fn note_growth(&mut self) {
        self.may_grow = true;
    }

    pub(crate) fn keyless(&self) -> &KeyState {
        &self.keyless
    }

    /// The key `name` without a value.
    fn blank_key(&self, name: &Bytes) -> KeyState {
        let Conditions { wall_ms, value_bytes_max, .. } = self.run.conditions;
        let blank = Some(Box::new(Tree::new(self.run.clone(), name.clone())));
        KeyState { wall_ms, value_bytes_max, seed: self.keyless.random(), blank, ..KeyState::default() }
    }

    fn load(&mut self, name: &Bytes) -> KeyState {
        let mut key = self.blank_key(name);
        let Some(stored) = self.run.records.get(name) else {
            self.guessed.push(name.clone());
            return key;
        };
        key.versions = stored.version.zip(stored.version);
        let Some(value) = &stored.value else { return key };
        self.run.progress().count_read(name.len() + value.len());
        let expires_at_ms = Head::parse(value).map_or(stored.expires_at_ms, |head| head.expires_at_ms);
        if expires_at_ms.is_none_or(|at_ms| at_ms > key.wall_ms) {
            (key.value, key.expires_at_ms) = (Some(value.clone()), expires_at_ms);
            if let Some(large) = key.blank.as_ref().and_then(|blank| Large::open(blank, value)) {
                key.chunks = Box::new(Chunks::Large(Box::new(large))).into();
            }
        }
        key
    }
}

fn check_name(name: &[u8]) -> Result<(), Error> {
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
