//! "acknowledged ⊆ recovered ⊆ appended, in order", for processes that report what they do.
//!
//! A [`History`] receives every [`Report`] that the parent has read. After a crash, [`History::check`] compares it with the
//! log and reports a violation, or accepts the contents, which must then survive all later crashes.
//!
//! Invariants:
//! - only what arrived counts: an acknowledgement is one when the parent has read it;
//! - a session (one opening of the log) appends behind what its opening found, so each new LSN belongs to one session, and
//!   what an earlier opening did not find never comes back;
//! - what recovery or a tail delivered is as good as acknowledged durable.

use std::collections::BTreeMap;

use quorate_wal::{Durability, Error, Recovery};

use crate::name::Name;
use crate::report::Report;

/// What killed the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashKind {
    /// The process alone died: what the operating system had, it still has.
    Killed,
    /// The power failed: only what was synced must be there.
    PowerCut,
}

/// What is in the log.
#[derive(Clone, Debug)]
pub struct Found {
    pub oldest: u64,
    /// (LSN, kind, payload).
    pub records: Vec<(u64, u8, Vec<u8>)>,
}

/// What the log did wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("LOST: LSN {lsn}, {name}, was acknowledged; the log ends at LSN {last}")]
    Lost { lsn: u64, name: Name, last: u64 },
    #[error("LOST: everything up to LSN {lsn} was delivered; the log ends at LSN {last}")]
    LostDelivered { lsn: u64, last: u64 },
    #[error("ALTERED: no writer ever made the record at LSN {lsn}")]
    Altered { lsn: u64 },
    #[error("PHANTOM: {name} at LSN {lsn} was never appended")]
    Phantom { lsn: u64, name: Name },
    #[error("OUT OF ORDER: LSN {expected} must come, LSN {lsn} does")]
    Gap { lsn: u64, expected: u64 },
    #[error("OUT OF ORDER: {name} at LSN {lsn}, where counter {expected} of that writer must come")]
    Disorder { lsn: u64, name: Name, expected: u64 },
    #[error("MISPLACED: {found} at LSN {lsn}, which was {expected}")]
    Misplaced { lsn: u64, found: Name, expected: Name },
    #[error("RESURRECTED: {name} at LSN {lsn}, which belongs to session {owner}")]
    Resurrected { lsn: u64, name: Name, owner: u64 },
    #[error("SPLIT: {name} at LSN {lsn} without the rest of its batch")]
    Split { lsn: u64, name: Name },
    #[error("RECYCLED: the log begins at LSN {oldest}, but the records from LSN {needed} on were to be kept")]
    Recycled { oldest: u64, needed: u64 },
    #[error("ACKNOWLEDGED TWICE: LSN {lsn} was {one} and is {other}")]
    AckedTwice { lsn: u64, one: Name, other: Name },
    #[error("{0}")]
    Broken(String),
}

/// One opening of the log since the last check.
#[derive(Clone, Debug)]
struct Session {
    number: u64,
    /// The last record that was there before it.
    after: u64,
    /// The last record that each writer was about to append.
    tried: BTreeMap<u32, u64>,
}

/// What a good check saw.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    pub oldest: u64,
    pub last: u64,
    pub acked: u64,
    /// Records attempted since the last check that are legitimately missing.
    pub unacked_lost: u64,
}

/// What is known of one log.
#[derive(Clone, Debug)]
pub struct History {
    seed: u64,
    /// What the last check found, by LSN.
    known: BTreeMap<u64, Name>,
    sessions: Vec<Session>,
    acked: BTreeMap<u64, (Name, Durability)>,
    /// Everything up to here was delivered.
    delivered: u64,
    /// Everything up to here may be recycled.
    cut: u64,
    pinned: Option<u64>,
}

impl Found {
    /// Everything that `recovery` delivers.
    pub fn read(recovery: &Recovery) -> Result<Self, Error> {
        let mut records = Vec::new();
        recovery.replay(recovery.oldest_lsn())?.for_each::<Error>(|record| {
            records.push((record.lsn.get(), record.kind, record.payload.to_vec()));
            Ok(())
        })?;
        let found = Self { oldest: recovery.oldest_lsn().get(), records };
        assert_eq!(found.last(), recovery.last_lsn().get(), "replay ends where recovery said");
        Ok(found)
    }

    fn last(&self) -> u64 {
        self.records.last().map_or(self.oldest - 1, |(lsn, ..)| *lsn)
    }
}

impl History {
    /// Of a log that nobody opened yet.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            known: BTreeMap::new(),
            sessions: Vec::new(),
            acked: BTreeMap::new(),
            delivered: 0,
            cut: 0,
            pinned: None,
        }
    }

    /// Adds a process's report.
    pub fn feed(&mut self, report: &Report) -> Result<(), Violation> {
        match report {
            Report::Opened { session, last, .. } => return self.open(*session, *last),
            Report::Trying { writer, last } => {
                self.session()?.tried.insert(*writer, *last);
            }
            Report::Acked { writer, counter, lsn, safety } => {
                let name = Name::single(self.session()?.number, *writer, *counter);
                return self.ack(*lsn, name, *safety);
            }
            Report::Cutting { lsn } => self.cut = self.cut.max(*lsn),
            Report::Pinned { lsn } => self.pinned = Some(*lsn),
            Report::Unpinned => self.pinned = None,
            Report::Delivered { lsn } => self.delivered = self.delivered.max(*lsn),
            Report::Broken { why } => return Err(Violation::Broken(why.clone())),
            Report::Opening | Report::Refused { .. } | Report::Stopped { .. } | Report::Finished => {}
        }
        Ok(())
    }

    fn session(&mut self) -> Result<&mut Session, Violation> {
        let unopened = || Violation::Broken("a process appended before it opened the log".to_owned());
        self.sessions.last_mut().ok_or_else(unopened)
    }

    /// Acknowledged so far since the last check.
    pub fn acked(&self) -> u64 {
        self.acked.len() as u64
    }

    /// The last record acknowledged since the last check.
    pub fn last_acked(&self) -> Option<u64> {
        self.acked.last_key_value().map(|(lsn, _)| *lsn)
    }

    fn open(&mut self, number: u64, last: u64) -> Result<(), Violation> {
        self.nothing_lost(last, CrashKind::Killed)?;
        self.delivered = last;
        // Pins live in memory.
        self.pinned = None;
        self.sessions.push(Session { number, after: last, tried: BTreeMap::new() });
        Ok(())
    }

    fn ack(&mut self, lsn: u64, name: Name, safety: Durability) -> Result<(), Violation> {
        match self.acked.insert(lsn, (name, safety)) {
            Some((one, _)) if !one.is_of(&name) => Err(Violation::AckedTwice { lsn, one, other: name }),
            _ => Ok(()),
        }
    }

    /// Compares with the log's contents, and adopts them if they are valid.
    pub fn check(&mut self, found: &Found, crash: CrashKind) -> Result<Checked, Violation> {
        let last = found.last();
        self.nothing_lost(last, crash)?;
        self.nothing_recycled_too_early(found.oldest)?;
        let names = self.names(found)?;
        self.each_in_its_place(&names)?;
        self.writers_in_order(&names, found.oldest)?;
        batches_whole(&names)?;
        let appended: u64 = self.sessions.iter().flat_map(|session| session.tried.values()).sum();
        let before = self.sessions.first().map_or(last, |session| session.after);
        let checked = Checked {
            oldest: found.oldest,
            last,
            acked: self.acked(),
            unacked_lost: appended.saturating_sub(last - before),
        };
        *self = Self { known: names, delivered: last, cut: self.cut, ..Self::new(self.seed) };
        Ok(checked)
    }

    fn nothing_lost(&self, last: u64, crash: CrashKind) -> Result<(), Violation> {
        let counts = |safety| crash == CrashKind::Killed || safety == Durability::Durable;
        let lost = self.acked.range(last + 1..).find(|(_, (_, safety))| counts(*safety));
        if let Some((lsn, (name, _))) = lost {
            return Err(Violation::Lost { lsn: *lsn, name: *name, last });
        }
        if self.delivered > last {
            return Err(Violation::LostDelivered { lsn: self.delivered, last });
        }
        Ok(())
    }

    fn nothing_recycled_too_early(&self, oldest: u64) -> Result<(), Violation> {
        let needed = self.pinned.unwrap_or(u64::MAX).min(self.cut + 1);
        if oldest > needed { Err(Violation::Recycled { oldest, needed }) } else { Ok(()) }
    }

    /// Identifies the records, which must be unaltered and consecutive.
    fn names(&self, found: &Found) -> Result<BTreeMap<u64, Name>, Violation> {
        let mut names = BTreeMap::new();
        for (expected, (lsn, kind, payload)) in (found.oldest..).zip(&found.records) {
            let lsn = *lsn;
            if lsn != expected {
                return Err(Violation::Gap { lsn, expected });
            }
            names.insert(lsn, Name::recognise(self.seed, *kind, payload).ok_or(Violation::Altered { lsn })?);
        }
        Ok(names)
    }

    fn each_in_its_place(&self, names: &BTreeMap<u64, Name>) -> Result<(), Violation> {
        for (lsn, name) in names {
            let (lsn, found) = (*lsn, *name);
            if let Some((expected, _)) = self.acked.get(&lsn)
                && !expected.is_of(name)
            {
                return Err(Violation::Misplaced { lsn, found, expected: *expected });
            }
            match self.known.get(&lsn) {
                Some(known) if known == name => {}
                Some(known) => return Err(Violation::Misplaced { lsn, found, expected: *known }),
                None => self.belongs(lsn, found)?,
            }
        }
        Ok(())
    }

    /// A record that is new since the last check was appended by the session that had this LSN to give.
    fn belongs(&self, lsn: u64, name: Name) -> Result<(), Violation> {
        let Some(owner) = self.sessions.iter().rfind(|session| session.after < lsn) else {
            return Err(Violation::Phantom { lsn, name });
        };
        if owner.number != name.session {
            return Err(Violation::Resurrected { lsn, name, owner: owner.number });
        }
        let tried = owner.tried.get(&name.writer).copied().unwrap_or(0);
        if name.counter > tried { Err(Violation::Phantom { lsn, name }) } else { Ok(()) }
    }

    /// Of each writer a prefix of what it appended, without gap.
    fn writers_in_order(&self, names: &BTreeMap<u64, Name>, oldest: u64) -> Result<(), Violation> {
        let mut next: BTreeMap<(u64, u32), u64> = BTreeMap::new();
        for session in self.sessions.iter().filter(|session| session.after + 1 >= oldest) {
            next.extend(session.tried.keys().map(|writer| ((session.number, *writer), 1)));
        }
        for (lsn, name) in names.iter().filter(|(lsn, _)| !self.known.contains_key(lsn)) {
            let expected = *next.entry((name.session, name.writer)).or_insert(name.counter);
            if name.counter != expected {
                return Err(Violation::Disorder { lsn: *lsn, name: *name, expected });
            }
            next.insert((name.session, name.writer), expected + 1);
        }
        Ok(())
    }
}

fn batches_whole(names: &BTreeMap<u64, Name>) -> Result<(), Violation> {
    let mut open: Option<(u64, Name)> = None;
    for (lsn, name) in names {
        let fits = match &open {
            Some((_, before)) => before.is_continued_by(name),
            None => name.place == 0,
        };
        if !fits {
            let (lsn, name) = open.unwrap_or((*lsn, *name));
            return Err(Violation::Split { lsn, name });
        }
        open = (name.place + 1 < name.of).then_some((*lsn, *name));
    }
    open.map_or(Ok(()), |(lsn, name)| Err(Violation::Split { lsn, name }))
}

impl Name {
    /// The same record; an acknowledgement does not tell the place in a batch.
    fn is_of(&self, other: &Self) -> bool {
        (self.session, self.writer, self.counter) == (other.session, other.writer, other.counter)
    }

    fn is_continued_by(&self, next: &Self) -> bool {
        let expected = Self { counter: self.counter + 1, place: self.place + 1, ..*self };
        *next == expected
    }
}
