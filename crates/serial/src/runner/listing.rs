//! Scans the records for the keys that match some patterns, when programs call `KEYS` or `SCAN`.
//!
//! A scan asks every partition, however few keys it finds. So one scan serves all patterns that a run has guessed for one token.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use quorate_commands::{
    Allowance, KEYS_REPLY_BYTES_MAX, KEYS_REPLY_TOO_LARGE, glob, is_keys_command, listed_bytes,
    listed_keys_max,
};
use quorate_types::{KeyspaceId, Limit, PageStart, Refusal, Timestamp, Token};
use quorate_wire::{ScanOrder, Scanner, Work, WorkResult};

use super::RunnerEffect;
use super::host::Tickets;
use super::key_scan::KeyScan;
use super::run::{Purpose, Run};
use super::step::executed;

/// As much as one request may read in a small run.
const FOUND_BYTES_MAX: usize = 32 << 20;

/// Names share buffers of this size, because a short one is smaller than an allocation of its own.
const BUFFER_BYTES: usize = 64 << 10;
/// The least allowance of a `KEYS`. It uses far less, but this lets any reply up to `keys_listed_max` pass the limits of a large run.
const KEYS_ALLOWANCE_BYTES: usize = 2 << 30;

/// The keys that match each pattern, in the order of the scan.
pub(super) type Listed = BTreeMap<Bytes, Vec<Bytes>>;

/// What limits the names that a scan keeps.
#[derive(Clone, Copy, Debug)]
pub(super) enum NameRoom {
    SmallRun,
    LargeRun(Allowance),
    /// The size of the reply to `KEYS`.
    KeysReply,
}

/// If `run` is the large run of a `KEYS`, frees it from the node's limit on memory, and returns true. [`NameRoom::KeysReply`] must then
/// limit its scan.
pub(super) fn exempt_keys_command(run: &mut Run) -> bool {
    let Purpose::Large(allowance) = &mut run.purpose else { return false };
    let is_keys = matches!(&run.batches[0].works[0], Work::Program(program) if is_keys_command(program));
    if is_keys {
        allowance.bytes = allowance.bytes.max(KEYS_ALLOWANCE_BYTES);
    }
    is_keys
}

#[derive(Debug)]
pub(super) struct Listing {
    /// The keys that stand for the patterns among the guesses.
    pub(super) guesses: Vec<Bytes>,
    /// Where the scan begins, if it must follow the ring.
    pub(super) from: Option<Token>,
    /// The latest expiry of a key that it has left out, or 0.
    pub(super) expired_ms: u64,
    pub(super) scan: KeyScan,
    found: Listed,
    buffer: BytesMut,
    found_bytes: usize,
    room: NameRoom,
    /// The steps that matching may still take.
    match_steps: usize,
}

impl Listing {
    /// The scan for `guesses`, each with its pattern, if there are any.
    pub(super) fn new(
        keyspace: KeyspaceId,
        from: Option<Token>,
        guesses: Vec<(Bytes, Bytes)>,
        room: NameRoom,
    ) -> Option<Listing> {
        let (guesses, found): (_, Listed) =
            guesses.into_iter().map(|(guess, pattern)| (guess, (pattern, Vec::new()))).unzip();
        let prefixes = || found.keys().map(|pattern| pattern.slice_ref(glob::literal_prefix(pattern)));
        let first = prefixes().min()?;
        let shared = first.iter().zip(&prefixes().max()?).take_while(|(a, b)| a == b).count();
        let start = from.unwrap_or(Token(0));
        let mut scan = KeyScan::new(keyspace, 1_000, start.partition().0.into(), PageStart::At(start));
        scan.scanner.query.prefix = first.slice(..shared);
        if from.is_none() && shared > 0 {
            scan.scanner = Scanner::resume(scan.scanner.query.clone(), ScanOrder::KeysIfOrdered, None);
        }
        let buffer = BytesMut::with_capacity(BUFFER_BYTES);
        Some(Listing {
            guesses,
            from,
            expired_ms: 0,
            scan,
            found,
            buffer,
            found_bytes: 0,
            room,
            match_steps: glob::STEPS_MAX,
        })
    }

    /// Asks for further pages. Returns the keys at the end, or as soon as they are too many for each pattern. It leaves out the
    /// records up to the time `flushed`, which replicas may still have, and the keys that have expired at the run's `wall_ms`.
    pub(super) fn poll(
        &mut self,
        (flushed, wall_ms): (Timestamp, u64),
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) -> Option<Result<Listed, WorkResult>> {
        while let Some(page) = self.scan.scanner.next_page() {
            let page = match page {
                Ok(page) => page,
                Err(why) => return Some(Err(why)),
            };
            for (key, record) in page.entries.iter().filter(|(_, record)| record.version.timestamp > flushed)
            {
                match record.expiry.at_ms {
                    Some(at_ms) if at_ms <= wall_ms => self.expired_ms = self.expired_ms.max(at_ms),
                    _ => self.add(key),
                }
            }
        }
        if let Some(failure) = self.excess() {
            return Some(Err(failure));
        }
        let keys_max = self.keys_max();
        if self.scan.has_ended() || self.found.values().all(|keys| keys.len() > keys_max) {
            return Some(Ok(std::mem::take(&mut self.found)));
        }
        self.scan.ask(tickets, out);
        None
    }

    fn keys_max(&self) -> usize {
        match self.room {
            NameRoom::SmallRun => listed_keys_max(None),
            NameRoom::LargeRun(allowance) => listed_keys_max(Some(allowance)),
            NameRoom::KeysReply => usize::MAX,
        }
    }

    /// The result of its requests if the names exceed their room.
    fn excess(&self) -> Option<WorkResult> {
        match self.room {
            NameRoom::SmallRun => (self.found_bytes > FOUND_BYTES_MAX).then(|| {
                let what = "listing keys, if they are too large together (serial_read_bytes_max); use SCAN on its own".into();
                WorkResult::Refused(Refusal::Exceeds { limit: Limit::SerialReadBytes, what })
            }),
            NameRoom::LargeRun(allowance) => {
                (self.found_bytes > allowance.bytes).then(|| WorkResult::Refused(allowance.memory_error().into()))
            }
            NameRoom::KeysReply => (self.found_bytes > KEYS_REPLY_BYTES_MAX)
                .then(|| executed(KEYS_REPLY_TOO_LARGE.into())),
        }
    }

    fn add(&mut self, key: &[u8]) {
        let keys_max = self.keys_max();
        for (pattern, keys) in self.found.iter_mut().filter(|(_, keys)| keys.len() <= keys_max) {
            self.match_steps += glob::STEPS_PER_KEY_BYTE * key.len();
            // A key stays if its pattern is too slow for this thread, because the command matches each key again.
            if glob::matches_within(pattern, key, &mut self.match_steps) != Some(false) {
                self.buffer.extend_from_slice(key);
                keys.push(self.buffer.split().freeze());
                self.found_bytes += match self.room {
                    NameRoom::KeysReply => listed_bytes(key),
                    NameRoom::SmallRun | NameRoom::LargeRun(_) => key.len() + size_of::<Bytes>(),
                };
            }
        }
    }
}
