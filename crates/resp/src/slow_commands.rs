//! The slow commands of a node's Redis clients, for `SLOWLOG`.
//!
//! Invariants:
//! - an entry has no password, and at most [`ARGUMENTS_MAX`] arguments of [`ARGUMENT_BYTES_MAX`] bytes each;
//! - only a user that may read the keyspace of an entry sees more of the command than its name.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_auth::{Principal, Rights};
use quorate_commands::Args;
use quorate_types::KeyspaceId;

use crate::effects::{AccessEvent, Names};
use crate::encode::Writer;

/// These three are the same as in Redis.
const ARGUMENTS_MAX: usize = 32;
const ARGUMENT_BYTES_MAX: usize = 128;
const ENTRIES_DEFAULT: usize = 128;
/// The largest value of `slowlog-max-len`.
pub(crate) const ENTRIES_MAX: usize = 1_024;
const REDACTED: &[u8] = b"(redacted)";

/// The name and the arguments of a command, abbreviated.
pub(crate) type Words = Vec<Vec<u8>>;

/// One slow command.
#[derive(Debug)]
pub(crate) struct SlowCommand {
    pub(crate) wall_ms: u64,
    pub(crate) nanos: u64,
    pub(crate) words: Words,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) client_addr: String,
    pub(crate) client_name: String,
}

/// A subcommand of `SLOWLOG`.
#[derive(Debug)]
pub(crate) enum SlowQuery {
    Get { count: usize, user: Principal },
    Len,
    Reset,
}

/// The newest slow commands of all connections of a node. By default, no command is slow.
#[derive(Debug)]
pub struct SlowCommands {
    threshold_ns: AtomicU64,
    entries: Mutex<Entries>,
}

#[derive(Debug)]
struct Entries {
    newest_first: VecDeque<SlowCommand>,
    len_max: usize,
    next_id: u64,
}

impl Default for SlowCommands {
    fn default() -> SlowCommands {
        let entries = Entries { newest_first: VecDeque::new(), len_max: ENTRIES_DEFAULT, next_id: 0 };
        SlowCommands { threshold_ns: AtomicU64::new(u64::MAX), entries: Mutex::new(entries) }
    }
}

impl SlowCommands {
    /// Sets the time from which a command is slow. `None` turns the log off.
    pub fn set_threshold(&self, threshold: Option<Duration>) {
        let nanos = threshold.and_then(|threshold| threshold.as_nanos().try_into().ok());
        self.threshold_ns.store(nanos.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn is_slow(&self, nanos: u64) -> bool {
        nanos >= self.threshold_ns.load(Ordering::Relaxed)
    }

    /// The value of `slowlog-log-slower-than`.
    pub(crate) fn threshold_us(&self) -> i64 {
        match self.threshold_ns.load(Ordering::Relaxed) {
            u64::MAX => -1,
            nanos => (nanos / 1_000).cast_signed(),
        }
    }

    pub(crate) fn len_max(&self) -> usize {
        self.entries().len_max
    }

    pub(crate) fn set_len_max(&self, len_max: usize) {
        let mut entries = self.entries();
        entries.len_max = len_max;
        entries.newest_first.truncate(len_max);
    }

    pub(crate) fn add(&self, command: SlowCommand) {
        let Entries { newest_first, len_max, next_id } = &mut *self.entries();
        *next_id += 1;
        newest_first.push_front(command);
        newest_first.truncate(*len_max);
    }

    /// Carries out `query` and writes its reply. If the reads of its user are audited, adds each keyspace that it has seen to `audited`.
    pub(crate) fn answer(&self, query: &SlowQuery, audited: &mut Vec<AccessEvent>, w: &mut Writer<'_>) {
        let Entries { newest_first, next_id, .. } = &mut *self.entries();
        let (count, user) = match query {
            SlowQuery::Get { count, user } => (newest_first.len().min(*count), user),
            SlowQuery::Len => return w.count(newest_first.len() as u64),
            SlowQuery::Reset => {
                newest_first.clear();
                return w.status("OK");
            }
        };
        let mut seen = BTreeSet::new();
        w.array(count);
        for (command, id) in newest_first.iter().take(count).zip((0..*next_id).rev()) {
            let may_read = user.rights(Some(command.keyspace)).contains(Rights::READ);
            seen.extend(may_read.then_some(command.keyspace));
            w.array(6);
            for number in [id, command.wall_ms / 1_000, command.nanos / 1_000] {
                w.count(number);
            }
            match &command.words[..] {
                [name, _, ..] if !may_read => w.bulks([name, REDACTED].into_iter()),
                words => w.bulks(words.iter()),
            }
            w.bulk(command.client_addr.as_bytes());
            w.bulk(command.client_name.as_bytes());
        }
        seen.retain(|keyspace| !user.unaudited_rights(Some(*keyspace)).contains(Rights::READ));
        audited.extend(seen.into_iter().map(|keyspace| AccessEvent::Command {
            user: user.clone(),
            name: "slowlog|get".into(),
            needs: Rights::READ,
            keyspace: Some(keyspace),
            names: Names::Keys(Vec::new()),
        }));
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Replaces the arguments of a command, which may include a password.
pub(crate) fn redact(mut words: Words) -> Words {
    if words.len() > 1 {
        words.truncate(1);
        words.push(REDACTED.to_vec());
    }
    words
}

/// What an entry keeps of a command.
pub(crate) fn abbreviate(args: &Args<'_>) -> Words {
    let shown = if args.len() > ARGUMENTS_MAX { ARGUMENTS_MAX - 1 } else { args.len() };
    let word = |at| match args.at(at).split_at_checked(ARGUMENT_BYTES_MAX) {
        None | Some((_, [])) => args.at(at).to_vec(),
        Some((start, rest)) => [start, format!("... ({} more bytes)", rest.len()).as_bytes()].concat(),
    };
    let rest = (shown < args.len()).then(|| format!("... ({} more arguments)", args.len() - shown));
    (0..shown).map(word).chain(rest.map(String::into_bytes)).collect()
}
