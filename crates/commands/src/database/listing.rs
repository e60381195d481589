//! `KEYS`, and the other commands on all keys if a script or a transaction has them: `SCAN`, `DBSIZE`, `RANDOMKEY` and `FLUSHDB`.
//!
//! The runner has to scan the records for them. The list that it lacks is a guess like any other: a reserved key stands for it, and
//! the run is repeated when the scan has ended. A scan stops after [`listed_keys_max`] keys, so it gives a *window* of the ring.
//! `KEYS` and `FLUSHDB` need a window that reaches the end of the ring. The other commands work with any number of keys.

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::collection::type_name;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Limit, Token};
use quorate_wire::{ExpiryRequest, Instruction, Program, Reply};

use super::Database;
use crate::allowance::Allowance;
use crate::args::{Args, SYNTAX_ERROR, unsupported, wrong_arity};
use crate::error::{Code, Error};
use crate::glob::{self, PATTERN_TOO_SLOW};
use crate::records::{Guess, Need};
use crate::scan_arguments::{Cursor, SCAN_COUNT_DEFAULT, ScanArguments};
use crate::usage::RECORD_BYTES;

/// The limit `serial_keys_listed_max`, for small runs.
const LISTED_KEYS_MAX: usize = 10_000;
const TAG: u8 = b'l';
/// The limit `keys_listed_max`: the size of the reply to `KEYS`. It holds a million names of 64 bytes.
pub const KEYS_REPLY_BYTES_MAX: usize = 72 << 20;
/// The reply to a `KEYS` that exceeds it.
pub const KEYS_REPLY_TOO_LARGE: Error = Error::fixed(
    Code::Unsupported,
    "KEYS returns at most 75497472 bytes of keys (keys_listed_max), and there are more. Use SCAN with MATCH.",
)
.with_limit(Limit::KeysListed);

/// What `key` takes of [`KEYS_REPLY_BYTES_MAX`].
pub fn listed_bytes(key: &[u8]) -> usize {
    let digits = key.len().max(1).ilog10() as usize + 1;
    "$\r\n\r\n".len() + digits + key.len()
}

/// Whether `program` is a `KEYS` outside any script or transaction.
pub fn is_keys_command(program: &Program) -> bool {
    matches!(&program.instructions[..], [Instruction::Command(buffer, spans)] if Args::new(buffer, 0, spans).is(0, "KEYS"))
}

/// The number of keys beyond which a scan stops.
pub fn listed_keys_max(allowance: Option<Allowance>) -> usize {
    allowance.map_or(0, |allowance| allowance.bytes / RECORD_BYTES).max(LISTED_KEYS_MAX)
}

/// If the guess `key` stands for a scan: the token at which that begins, and the pattern of its keys. A scan without a token is of use
/// only if it finds all keys, so it may list them in any order.
pub fn listed_pattern(key: &Bytes) -> Option<(Option<Token>, Bytes)> {
    let (has_start, rest) = key.strip_prefix(&RESERVED_KEY_PREFIX)?.strip_prefix(&[TAG])?.split_first()?;
    let (from, pattern) = rest.split_first_chunk()?;
    Some(((*has_start == 1).then_some(Token(u64::from_be_bytes(*from))), key.slice_ref(pattern)))
}

/// Checks the arguments of `FLUSHDB` or `FLUSHALL`.
pub fn check_flush(args: &Args<'_>) -> Result<(), &'static str> {
    let is_valid = args.len() == 1 || args.len() == 2 && (args.is(1, "ASYNC") || args.is(1, "SYNC"));
    is_valid.then_some(()).ok_or(SYNTAX_ERROR)
}

/// The keys that may exist in a part of the ring. Those that match a pattern are among them.
#[derive(Debug)]
pub(super) struct Window {
    pattern: Bytes,
    from: Token,
    /// The place at which the next window begins, unless this one reaches the end of the ring.
    until: Option<Token>,
    /// The keys with the first tokens of their places, in that order.
    keys: Vec<(Token, Bytes)>,
}

impl Database {
    /// `KEYS`.
    pub(crate) fn list(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() != 2 {
            return Err(wrong_arity("keys"));
        }
        let mut found = self.matching(args.at(1), "Use SCAN")?;
        found.sort_unstable();
        Ok(Reply::Array(found.into_iter().map(Reply::Bulk).collect()))
    }

    /// `FLUSHDB` as a deletion of each key, because the other writes of its program must stay.
    pub(crate) fn flush(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        check_flush(args)?;
        if self.run.records.is_protected() {
            return Err(unsupported("flushing a protected keyspace", "use `kvctl truncate NAME --force`"));
        }
        self.has_flushed = true;
        for name in self.matching(b"*", "Send FLUSHDB on its own")? {
            self.open(&name, Need::Summary)?.write(None, ExpiryRequest::Never);
            self.count_key(&name);
        }
        Ok(Reply::OK)
    }

    /// `DBSIZE`. Only the runner of a single node knows it without a scan. Tokens are spread evenly, so a window that ends early gives an estimate.
    pub(crate) fn count_keys(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() != 1 {
            return Err(wrong_arity("dbsize"));
        }
        let used = || self.keys.iter().filter(|(name, _)| !name.starts_with(&RESERVED_KEY_PREFIX));
        let names = used().map(|(name, _)| &name[..]).collect();
        let known = self.run.records.count_keys(&names, &|stored| self.is_live(stored.summary()));
        // A scan is better only if it reaches all keys.
        if let Some((count, _)) =
            known.filter(|(count, is_exact)| *is_exact || *count > LISTED_KEYS_MAX as u64)
        {
            return Ok(Reply::count(count + used().filter(|(_, key)| key.value.is_some()).count() as u64));
        }
        let window = self.window(Some(Token(0)), b"*")?;
        let count = self.existing(&window).count() as u128;
        Ok(Reply::count(window.until.map_or(count, |until| (count << u64::BITS) / u128::from(until.0))))
    }

    /// `RANDOMKEY`. It draws from the first window that has keys, so that a script which draws many needs one scan.
    pub(crate) fn random_key(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() != 1 {
            return Err(wrong_arity("randomkey"));
        }
        let mut next = Some(Token(0));
        while let Some(from) = next {
            let window = self.window(Some(from), b"*")?;
            let names: Vec<_> = self.existing(&window).collect();
            if let Some(at) = self.keyless.random().checked_rem(names.len() as u64) {
                return Ok(Reply::Bulk(names[at as usize].clone()));
            }
            next = window.until;
        }
        Ok(Reply::Null)
    }

    /// `SCAN`, with the cursors that it has outside programs.
    pub(crate) fn scan(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() < 2 {
            return Err(wrong_arity("scan"));
        }
        let ScanArguments { cursor, pattern, count, type_name: wanted_type } = ScanArguments::parse(args)?;
        let pattern = pattern.unwrap_or("*".into());
        let from = Cursor::START.place(cursor.unwrap_or(Cursor::START).from);
        // With the whole pattern, one call could hold up the keyspace until all keys are examined.
        let with_prefix = [glob::literal_prefix(&pattern), b"*"].concat();
        // A scan need not return the keys that were created after its first call, so its further calls share a window.
        let continues = |window: &Arc<Window>| {
            cursor.is_some()
                && window.pattern == with_prefix
                && window.from <= from
                && window.until.is_none_or(|end| from < end)
        };
        let window = self
            .scanned
            .take()
            .filter(continues)
            .map_or_else(|| self.window(Some(from), &with_prefix).map(Arc::new), Ok)?;
        self.scanned = Some(Arc::clone(&window));
        let rest = &window.keys[window.keys.partition_point(|(place, _)| *place < from)..];
        // A script that returns its cursor to the client scans for each page, so pages are not small. They end between two places.
        let last = rest.get(count.max(SCAN_COUNT_DEFAULT) - 1).map(|(place, _)| *place);
        let (page, later) =
            rest.split_at(rest.partition_point(|(place, _)| last.is_none_or(|last| *place <= last)));
        let (mut found, mut steps) = (Vec::new(), self.run.work_max(glob::STEPS_MAX));
        for (_, name) in page {
            let is_found = glob::matches_within(&pattern, name, &mut steps).ok_or(PATTERN_TOO_SLOW)?
                && match &wanted_type {
                    Some(wanted) => {
                        self.key(name)?.value.as_deref().is_some_and(|value| type_name(value) == wanted)
                    }
                    None => self.is_listed_key_live(name),
                };
            found.extend(is_found.then(|| Reply::Bulk(name.clone())));
        }
        let next = later.first().map(|(place, _)| *place).or(window.until);
        let next = next.map_or(0, |from| Cursor { from, ..Cursor::START }.number());
        Ok(Reply::Array(vec![Reply::Bulk(next.to_string().into()), Reply::Array(found)]))
    }

    /// The names of all keys that match `pattern`. `advice` is for the error if they are too many.
    fn matching(&mut self, pattern: &[u8], advice: &str) -> Result<Vec<Bytes>, Error> {
        let window = self.window(None, pattern)?;
        if window.until.is_some() {
            return Err(too_many_keys(advice));
        }
        let (mut found, mut steps) = (Vec::new(), self.run.work_max(glob::STEPS_MAX));
        for (_, name) in window.keys {
            if glob::matches_within(pattern, &name, &mut steps).ok_or(PATTERN_TOO_SLOW)?
                && self.is_listed_key_live(&name)
            {
                found.push(name);
            }
        }
        Ok(found)
    }

    /// The window that begins at the place `start`, as in [`listed_pattern`]. It is empty if the runner has yet to scan it.
    fn window(&mut self, start: Option<Token>, pattern: &[u8]) -> Result<Window, Error> {
        let records = &self.run.records;
        let from = start.unwrap_or(Token(0));
        let (scanned, known) = records.listed_keys(start, pattern).unwrap_or_else(|| {
            let key =
                [&RESERVED_KEY_PREFIX[..], &[TAG, start.is_some().into()], &from.0.to_be_bytes(), pattern]
                    .concat();
            self.guessed.push(Guess::of_value(key.into()));
            (&[], Vec::new())
        });
        let hash_seed = records.hash_seed();
        let place = |name: &[u8]| Cursor::START.place(Token::of(name, hash_seed));
        // A scan that has stopped early may lack keys of its last place.
        let until = scanned.get(listed_keys_max(self.run.conditions.allowance)).map(|name| place(name));
        if until.is_some_and(|until| until <= from) {
            return Err(too_many_keys("Use a longer prefix"));
        }
        let names = self.keys.names_with_prefix(glob::literal_prefix(pattern)).chain(scanned).chain(&known);
        let mut keys: Vec<_> = names
            .filter(|name| !name.starts_with(&RESERVED_KEY_PREFIX))
            .map(|name| (place(name), name.clone()))
            .filter(|(place, _)| from <= *place && until.is_none_or(|until| *place < until))
            .collect();
        keys.sort_unstable();
        keys.dedup();
        Ok(Window { pattern: Bytes::copy_from_slice(pattern), from, until, keys })
    }

    fn existing<'w>(&self, window: &'w Window) -> impl Iterator<Item = &'w Bytes> {
        window.keys.iter().map(|(_, name)| name).filter(|name| self.is_listed_key_live(name))
    }

    /// Whether a key of a window exists. If the runner knows nothing of it, its record is current, and the scan has found a value.
    fn is_listed_key_live(&self, name: &[u8]) -> bool {
        match self.keys.get(name) {
            Some(key) => key.value.is_some(),
            None => self.run.records.summary(name).is_none_or(|summary| self.is_live(summary)),
        }
    }
}

fn too_many_keys(advice: &str) -> Error {
    Error::exceeds(
        Limit::SerialKeysListed,
        format!(
            "a command of a script or transaction lists at most {LISTED_KEYS_MAX} keys, or as many as fit into the memory \
             of a large run (serial_keys_listed_max); nothing was written. {advice}"
        ),
    )
}
