//! Derives the events of keyspace notifications from what each command has done to its keys.
//!
//! The functions of commands know nothing of events. The keys that a write names are compared before and after it, and its row
//! gives its [`Event`]. The event `expired` has no command, and comes from [`expiries`](super::expiries).

use bytes::Bytes;
use quorate_types::{Notifications, Timestamp};
use quorate_wire::{Command, KeyEvent};

use super::Database;
use crate::spec::{Called, Event};

/// The flag of an event's class, and its name.
type Announced = (char, &'static str);

/// What a run announces.
#[derive(Clone, Copy, Debug, Default)]
pub struct Announcing {
    /// The flags of the keyspace.
    pub flags: Notifications,
    /// If expired keys are announced: the timestamp of the commit since which `due` lists them.
    pub listed_since: Option<Timestamp>,
}

/// The events of a run so far.
#[derive(Debug, Default)]
pub(super) struct Events {
    pub(super) announcing: Announcing,
    pub(super) recorded: Vec<KeyEvent>,
}

/// Whether a key exists, and until when.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Life {
    Absent,
    Lasting,
    Until(u64),
}

impl Life {
    fn new(value: Option<&Bytes>, expires_at_ms: Option<u64>) -> Life {
        value.map_or(Life::Absent, |_| expires_at_ms.map_or(Life::Lasting, Life::Until))
    }
}

/// A key before a command.
pub(crate) struct Before<'a> {
    name: &'a [u8],
    life: Life,
    was_written: bool,
}

/// A key that a command has written.
struct Change {
    name: Bytes,
    before: Life,
    after: Life,
}

impl Database {
    /// Makes the run record its events, which [`Finished::events`](super::Finished::events) then has.
    pub fn announce(&mut self, announcing: Announcing) {
        self.events.announcing = announcing;
    }

    pub(crate) fn records_events(&self) -> bool {
        self.events.announcing.flags.is_on()
    }

    /// Notes the keys `names` without loading them. They count as not written until [`Database::record_events`], which must follow.
    pub(crate) fn before_write<'a>(&mut self, names: impl Iterator<Item = &'a [u8]>) -> Vec<Before<'a>> {
        let before = |name| {
            if let Some(key) = self.keys.get_mut(name) {
                let was_written = std::mem::take(&mut key.is_written);
                return Before { name, life: Life::new(key.value.as_ref(), key.expires_at_ms), was_written };
            }
            let live = self.run.records.summary(name).filter(|summary| self.is_live(*summary));
            let life = live.map_or(Life::Absent, |it| it.expires_at_ms().map_or(Life::Lasting, Life::Until));
            Before { name, life, was_written: false }
        };
        names.map(before).collect()
    }

    /// Records the events of `command`, which has run since `keys` were noted.
    pub(crate) fn record_events(&mut self, command: &Called<'_>, keys: &[Before<'_>]) {
        let args = command.args;
        // The flag is taken so that a key which is named twice has its events once.
        let mut changes = Vec::new();
        for before in keys {
            if let Some(key) = self.keys.get_mut(before.name)
                && std::mem::take(&mut key.is_written)
            {
                let after = Life::new(key.value.as_ref(), key.expires_at_ms);
                let name = Bytes::copy_from_slice(before.name);
                changes.push(Change { name, before: before.life, after });
            }
        }
        let earlier = keys.iter().filter(|before| before.was_written).map(|before| before.name);
        for name in earlier.chain(changes.iter().map(|change| &change.name[..])) {
            self.keys.get_mut(name).expect("a written key stays until the run ends").is_written = true;
        }
        if matches!(command.event, Event::ListMove) && !changes.is_empty() {
            // `RPOPLPUSH` and `BRPOPLPUSH` name no ends.
            let pops_left = args.len() >= 5 && args.is(3, "LEFT");
            let pushes_left = args.len() < 5 || args.is(4, "LEFT");
            self.record(('l', if pushes_left { "lpush" } else { "rpush" }), &args.bytes(2));
            self.record(('l', if pops_left { "lpop" } else { "rpop" }), &args.bytes(1));
            changes.retain(|change| change.after == Life::Absent);
        }
        for change in &changes {
            for event in change.events(command).into_iter().flatten() {
                self.record(event, &change.name);
            }
        }
    }

    pub(super) fn record(&mut self, (class, name): Announced, key: &Bytes) {
        if self.events.announcing.flags.has(class) {
            self.run.count(|usage| usage.other += size_of::<KeyEvent>() + key.len());
            self.events.recorded.push(KeyEvent { name, key: key.clone() });
        }
    }
}

impl Change {
    /// The event that `command` has for this key, and the event for its expiry or deletion.
    fn events(&self, command: &Called<'_>) -> [Option<Announced>; 2] {
        let args = command.args;
        let own = match command.event {
            Event::None | Event::Expiry | Event::ListMove => None,
            Event::Named(class, name) => Some((class, name)),
            Event::FromTo(class, from, to) => Some((class, if self.name == args.at(1) { from } else { to })),
            Event::Chosen(class, choose) => choose(command).map(|name| (class, name)),
        };
        let name = own.map_or("", |(_, name)| name);
        if self.after == Life::Absent {
            // A command that has nothing to store only deletes its destination.
            let own = own.filter(|_| name != "set" && !name.ends_with("store"));
            return [own, (self.before != Life::Absent && name != "rename_from").then_some(('g', "del"))];
        }
        let keeps_expiry = || self.after == self.before && (3..args.len()).any(|at| args.is(at, "KEEPTTL"));
        let sets_expiry = matches!(command.event, Event::Expiry);
        let second = match (self.before, self.after) {
            (_, Life::Until(_)) if sets_expiry || name == "set" && !keeps_expiry() => Some(('g', "expire")),
            (Life::Until(_), Life::Lasting) if sets_expiry => Some(('g', "persist")),
            _ => None,
        };
        [own, second]
    }
}

/// The words of a Redis command that has the same events as the native `command`, if that may write.
pub(crate) fn redis_words(command: &Command) -> Option<&'static [&'static str]> {
    Some(match command {
        Command::Get | Command::GetBits(_) | Command::ExpiresAt => return None,
        Command::Set { expiry: quorate_wire::ExpiryRequest::Keep, .. } => &["set", "", "", "keepttl"],
        Command::Set { .. } => &["set", ""],
        Command::Delete(_) => &["del", ""],
        Command::Expire(_) | Command::ExpireIf(..) => &["expire", ""],
        Command::Increment(_) => &["incrby", ""],
        Command::IncrementFloat(_) => &["incrbyfloat", ""],
        Command::Append(_) => &["append", ""],
        Command::SetRange(..) => &["setrange", ""],
        Command::SetBits(..) | Command::IncrementBits(..) => &["setbit", ""],
    })
}
