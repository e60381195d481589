//! Commands on keys.

use bytes::Bytes;
use quorate_types::Token;
use quorate_wire::{ExpiryRequest, RequestBody};

use super::Connection;
use crate::cluster::ClusterMap;
use crate::cursor::Cursor;
use crate::effects::Effects;
use crate::key_request::{Operation, RequestOptions};
use crate::multi_key::ForEach;
use crate::parse::Args;
use crate::pending::Work;
use crate::scan::{Scan, ScanOptions};
use crate::sections::RingSections;
use crate::table::{Command, TimeUnit, Verb};

/// The default of `COUNT` in `SCAN`.
const SCAN_COUNT_DEFAULT: usize = 10;
/// The maximum of `COUNT`.
pub(crate) const SCAN_COUNT_MAX: i64 = 100_000;

impl Connection {
    /// Starts an operation whose first request is a read.
    pub(super) fn read(&mut self, operation: Operation, key: Bytes, effects: &mut Effects) {
        let options = self.request_options();
        self.begin(operation, key, options, |key| options.get(key), effects);
    }

    fn put(&mut self, key: Bytes, value: Bytes, expiry: ExpiryRequest, effects: &mut Effects) {
        let options = self.request_options();
        self.begin(Operation::Set, key, options, |key| options.put(key, value, expiry), effects);
    }

    pub(super) fn set(&mut self, args: &Args<'_>, effects: &mut Effects) {
        if args.len() == 3 {
            return self.put(args.bytes(1), args.bytes(2), ExpiryRequest::Never, effects);
        }
        let conditions = conditions(args);
        if !conditions.is_empty() {
            return self.conditional_set(&conditions, args, effects);
        }
        let Ok(expiry) = self.expiry_options(args, 3, "set", effects) else { return };
        self.put(args.bytes(1), args.bytes(2), expiry.unwrap_or(ExpiryRequest::Never), effects);
    }

    /// Refuses a conditional `SET`. Other errors take precedence, as in Redis.
    #[cold]
    fn conditional_set(&mut self, conditions: &[usize], args: &Args<'_>, effects: &mut Effects) {
        let has = |word: &str| conditions.iter().any(|at| args.is(*at, word));
        if has("NX") && has("XX") {
            return self.syntax_error(effects);
        }
        let rest = args.spans_except(conditions);
        if self.expiry_options(&args.with(&rest), 3, "set", effects).is_ok() {
            self.refuse_condition(&[args.text(0), args.text(conditions[0])], effects);
        }
    }

    pub(super) fn set_ex(&mut self, unit: TimeUnit, args: &Args<'_>, effects: &mut Effects) {
        let name = if unit == TimeUnit::Seconds { "setex" } else { "psetex" };
        let Some(time) = args.integer(2) else { return self.not_a_number(effects) };
        let Some(ttl) = super::expiry::ttl(time, unit, self.now.wall_ms) else {
            return self.invalid_expire_time(name, effects);
        };
        self.put(args.bytes(1), args.bytes(3), ttl, effects);
    }

    /// One request for each key.
    pub(super) fn on_each(&mut self, each: ForEach, args: &Args<'_>, effects: &mut Effects) {
        if args.len() > 2 {
            return self.begin_multi_key(each, args, effects);
        }
        let options = self.request_options();
        let body = |key| if each == ForEach::Unlink { options.delete(key) } else { options.get(key) };
        self.begin(each.operation(), args.bytes(1), options, body, effects);
    }

    pub(super) fn mset(&mut self, args: &Args<'_>, effects: &mut Effects) {
        if args.len().is_multiple_of(2) {
            return self.wrong_arity("mset", effects);
        }
        self.begin_multi_key(ForEach::Set, args, effects);
    }

    /// Commands that read one key and return a property of it.
    pub(super) fn read_property(&mut self, command: &Command, args: &Args<'_>, effects: &mut Effects) {
        let (at, operation) = match command.verb {
            Verb::Strlen => (1, Operation::Strlen),
            Verb::Type => (1, Operation::Type),
            Verb::Ttl(unit) => (1, Operation::Ttl(unit)),
            Verb::ExpireTime(unit) => (1, Operation::ExpireTime(unit)),
            _ => (2, Operation::Usage { key_bytes: args.at(2).len() }),
        };
        if at == 2 && args.len() > 3 {
            match (args.len() == 5 && args.is(3, "SAMPLES")).then(|| args.integer(4)) {
                None | Some(Some(..0)) => return self.syntax_error(effects),
                Some(None) => return self.not_a_number(effects),
                Some(Some(_)) => {}
            }
        }
        self.read(operation, args.bytes(at), effects);
    }

    pub(super) fn get_range(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let (Some(start), Some(end)) = (args.integer(2), args.integer(3)) else {
            return self.not_a_number(effects);
        };
        self.read(Operation::GetRange { start, end }, args.bytes(1), effects);
    }

    pub(super) fn kv_explain(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let (key, options) = (args.bytes(1), self.request_options());
        self.begin(
            Operation::Explain,
            key,
            options,
            |key| RequestBody::Explain { keyspace: options.keyspace, key },
            effects,
        );
    }

    pub(super) fn scan(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let cursor = std::str::from_utf8(args.at(1)).ok().and_then(|text| text.parse::<u64>().ok());
        let known = cursor.and_then(Cursor::from_number);
        if cursor != Some(0) && known.is_none() {
            return self.error("ERR invalid cursor", effects);
        }
        let cursor = known.filter(|_| cursor != Some(0));
        let mut wanted = ScanOptions { cursor, pattern: None, count: SCAN_COUNT_DEFAULT, strings: true };
        let mut at = 2;
        while at < args.len() {
            if at + 1 == args.len() {
                return self.syntax_error(effects);
            }
            if args.is(at, "MATCH") {
                wanted.pattern = Some(args.bytes(at + 1)).filter(|pattern| &pattern[..] != b"*");
            } else if args.is(at, "COUNT") {
                match args.integer(at + 1) {
                    None => return self.not_a_number(effects),
                    Some(..1) => return self.syntax_error(effects),
                    Some(count) => wanted.count = count.min(SCAN_COUNT_MAX) as usize,
                }
            } else if args.is(at, "TYPE") {
                wanted.strings = args.is(at + 1, "string");
            } else {
                return self.syntax_error(effects);
            }
            at += 2;
        }
        let sections = self.settings.cluster.as_ref().map_or(RingSections::WHOLE, ClusterMap::sections);
        // Without redirects, a client may not know of new nodes, and would miss their sections.
        if self.has_outdated_slots {
            wanted.cursor.get_or_insert(Cursor { from: Token(0), rest: sections.count - 1, is_long: false });
        }
        let RequestOptions { keyspace, read, .. } = self.request_options();
        let scan = Scan::new(keyspace, self.settings.hash_seed, read, wanted, sections);
        self.begin_ring_command(Work::Scan(Box::new(scan)), effects);
    }
}

/// The positions of options of `SET` that need compare-and-set.
fn conditions(args: &Args<'_>) -> Vec<usize> {
    let (mut found, mut at) = (Vec::new(), 3);
    while at < args.len() {
        let is_one_of = |words: &[&str]| words.iter().any(|word| args.is(at, word));
        if is_one_of(&["NX", "XX", "GET"]) {
            found.push(at);
        }
        at += if is_one_of(&["EX", "PX", "EXAT", "PXAT"]) { 2 } else { 1 };
    }
    found
}
