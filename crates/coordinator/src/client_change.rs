//! A request that needs a round, and all the ways in which one comes about.

use quorate_commands::{is_unconditional, time};
use quorate_types::{Level, Mono, Record, Refusal, Timestamp, TruncationMark, Version};
use quorate_wire::{ChangeId, Command, Condition, ExpiryRequest, Holder, Program};

use crate::access::RoundStep;
use crate::answer::Findings;
use crate::head::{Head, KeyId, Owner};
use crate::request::{ClientWrite, WriteHandle};

/// After so many attempts, a transaction or a change that has met intents asks for its keys to be held.
pub(crate) const ATTEMPTS_WITHOUT_HOLD: u32 = 2;

/// A change, or another request that needs a round. The round needs the level of the head, and a majority at least.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientChange {
    pub(crate) head: Head,
    pub(crate) work: Work,
    pub(crate) kind: ChangeKind,
    /// If it is [delegated](crate::delegation): a write that the sender's replicas have, and the voters may still lack.
    pub(crate) far_write: Option<Box<Record>>,
    /// Its ballot must have a later timestamp.
    after: Timestamp,
    /// Whether its round also prepares the ballot of the next change of its key.
    pub(crate) prepares_next: bool,
    /// Whether the copy on this node met its condition when it arrived.
    pub(crate) is_met_locally: bool,
    /// The answer if its program adds data.
    pub(crate) growth_refusal: Option<Box<Refusal>>,
    /// If it has waited for intents: its age, and their number.
    pub(crate) waited: Option<Box<(Holder, u32)>>,
}

/// What a round does with the newest record of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// It runs these commands. There is at least one.
    Commands(Vec<Command>),
    Program(Box<Program>),
    /// It takes a step of a transaction.
    Step(Box<RoundStep>),
    /// It only brings the record to a majority.
    Nothing,
    /// The same for the read of a watch, with what that read has found out.
    Confirm(Box<Findings>),
}

/// The request behind a [`ClientChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    /// A change; with its id if it is sent again.
    Change(Option<Version>),
    /// A change or program that is never sent again, so that the chain need not list it.
    SentOnce,
    /// A put or delete that was sent to the replicas, of which some may have taken it.
    Put(SentPut),
    /// A write of only the value or only the expiry; with its version if it was sent as a write.
    Part(Option<Version>),
    /// A read whose copies differ.
    Read,
}

/// What a round must know to tell whether a put was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentPut {
    pub(crate) version: Version,
    /// No write that was acknowledged before the request began is newer. `None`: unknown.
    pub(crate) earlier_max: Option<Version>,
    pub(crate) is_retry: bool,
    /// Whether its level needs more replicas than a majority.
    pub(crate) exceeds_majority: bool,
    /// The write that continues if the round can't decide, because all replicas may yet refuse it.
    pub(crate) write: Option<WriteHandle>,
}

/// A version that is so many microseconds after `base`.
#[inline]
pub(crate) fn later_by(base: Version, us: u64) -> Version {
    if us == 0 {
        return base;
    }
    base.max(Version { timestamp: Timestamp::from_wall_us(base.timestamp.wall_us() + us), ..base })
}

impl ClientChange {
    /// A client's commands.
    #[inline]
    pub fn of_commands(mut head: Head, commands: Vec<Command>, id: ChangeId) -> ClientChange {
        // Any other owner may get the record with its answer.
        if let ([Command::Delete(Condition::Always | Condition::Exists)], Owner::Client(_)) =
            (&commands[..], head.owner)
        {
            head.needs_value = false;
        }
        let kind = match id {
            ChangeId::New => ChangeKind::Change(None),
            ChangeId::Retry(id) => ChangeKind::Change(Some(id)),
            ChangeId::SentOnce => ChangeKind::SentOnce,
        };
        let work = if commands.is_empty() { Work::Nothing } else { Work::Commands(commands) };
        ClientChange::new(head, work, kind)
    }

    /// The same change, which is rejected with `refusal` if its program adds data.
    #[must_use]
    pub fn refusing_growth(self, refusal: Refusal) -> ClientChange {
        ClientChange { growth_refusal: Some(Box::new(refusal)), ..self }
    }

    /// The same change, whose record gets a version with a later timestamp than `after`. It must not be delegated.
    #[must_use]
    pub fn after(self, after: Timestamp) -> ClientChange {
        ClientChange { after, ..self }
    }

    /// The same change, whose round also prepares the next one. Only for a key that never gets a put, since a put with a later
    /// version passes a promise.
    #[must_use]
    pub fn preparing_next(self) -> ClientChange {
        ClientChange { prepares_next: true, ..self }
    }

    /// The version that its ballot must exceed, because of [`ClientChange::after`].
    #[inline]
    pub fn above(&self) -> Option<Version> {
        (self.after > Timestamp(0)).then(|| TruncationMark(self.after).version())
    }

    /// What its ballot must exceed if it builds directly on the version `base`.
    #[inline]
    pub fn above_base(&self, base: Version) -> Option<Version> {
        Some(later_by(base, self.time_readings_max())).max(self.above())
    }

    #[inline]
    pub(crate) fn time_readings_max(&self) -> u64 {
        self.program().map_or(0, time::readings_max)
    }

    /// A client's program. It comes from a Redis connection, so it is never sent again.
    #[inline]
    pub fn of_program(head: Head, program: Box<Program>) -> ClientChange {
        ClientChange::new(head, Work::Program(program), ChangeKind::SentOnce)
    }

    /// A step of a transaction. Its owner is an access.
    pub fn of_step(head: Head, step: Box<RoundStep>) -> ClientChange {
        let after = step.above().map_or(Timestamp(0), |above| above.timestamp);
        ClientChange::new(head, Work::Step(step), ChangeKind::SentOnce).after(after)
    }

    #[inline]
    pub(crate) fn step(&self) -> Option<&RoundStep> {
        if let Work::Step(step) = &self.work { Some(step) } else { None }
    }

    /// Its age, if it has met so many intents that it holds its key. The read of a transaction leaves that to its transaction.
    #[inline]
    pub(crate) fn holder(&self) -> Option<Holder> {
        let &(holder, attempts) = self.waited.as_deref()?;
        (attempts >= ATTEMPTS_WITHOUT_HOLD && self.step().is_none()).then_some(holder)
    }

    /// Whether it must wait if its key has an intent. A put replaces that, and the steps of transactions deal with it themselves.
    pub fn waits_for_intents(&self) -> bool {
        match &self.work {
            Work::Commands(commands) => {
                let keeps_expiry = matches!(commands[..], [Command::Set { expiry: ExpiryRequest::Keep, .. }]);
                keeps_expiry || !matches!(self.kind, ChangeKind::Put(_))
            }
            Work::Program(_) => true,
            Work::Step(step) => **step == RoundStep::Inspect,
            Work::Nothing | Work::Confirm(_) => false,
        }
    }

    /// A write of the value or of the `expiry` alone that has read the record of a change. The part that it keeps needs its
    /// chain. `version` is that of an earlier attempt.
    pub fn of_part(write: ClientWrite, expiry: ExpiryRequest, version: Option<Version>) -> ClientChange {
        let repeated = |version| SentPut {
            version,
            earlier_max: None,
            is_retry: true,
            exceeds_majority: false,
            write: None,
        };
        let (command, kind) = match write.value {
            Some(value) => (
                Command::Set { value, expiry: ExpiryRequest::Keep, condition: Condition::Always },
                version.map_or(ChangeKind::Part(None), |version| ChangeKind::Put(repeated(version))),
            ),
            None => (Command::Expire(expiry), ChangeKind::Part(version)),
        };
        ClientChange::new(write.head, Work::Commands(vec![command]), kind)
    }

    /// A write that was sent as `record`, and that the answers of its replicas can't decide.
    pub(crate) fn of_sent_write(head: Head, record: Record, put: SentPut) -> ClientChange {
        let expiry = record.expiry.at_ms.map_or(ExpiryRequest::Never, ExpiryRequest::AtMs);
        let (condition, stamp, kind) = (Condition::Always, put.version, ChangeKind::Put(put));
        let (command, kind) = match record.value {
            None => (Command::Delete(condition), kind),
            Some(_) if record.version != stamp => (Command::Expire(expiry), ChangeKind::Part(Some(stamp))),
            Some(value) if record.expiry.version == stamp => {
                (Command::Set { value, expiry, condition }, kind)
            }
            Some(value) => (Command::Set { value, expiry: ExpiryRequest::Keep, condition }, kind),
        };
        ClientChange::new(head, Work::Commands(vec![command]), kind)
    }

    /// A read whose newest record only a round can bring to enough replicas. That of a watch has `findings`.
    pub(crate) fn of_read(head: Head, findings: Option<Findings>) -> ClientChange {
        let work = findings.map_or(Work::Nothing, |findings| Work::Confirm(Box::new(findings)));
        ClientChange::new(Head { needs_value: true, ..head }, work, ChangeKind::Read)
    }

    /// A round without commands, which ends open promises and gives all replicas the newest record with its chain.
    pub(crate) fn empty_round(
        KeyId { keyspace, token, key }: KeyId,
        level: Level,
        deadline: Mono,
    ) -> ClientChange {
        let (owner, level) = (Owner::Nobody, Some(level));
        let head =
            Head { owner, keyspace, key, token, level, deadline, want_receipt: false, needs_value: true };
        ClientChange::new(head, Work::Nothing, ChangeKind::Change(None))
    }

    /// The delegated change, together with the newest write that its sender has found in its own data centre.
    #[must_use]
    pub fn with_far_write(self, record: Option<Record>) -> ClientChange {
        assert!(matches!(self.head.owner, Owner::Peer(_)), "only a delegated change takes a write along");
        ClientChange { far_write: record.map(Box::new), ..self }
    }

    #[inline]
    fn new(head: Head, work: Work, kind: ChangeKind) -> ClientChange {
        ClientChange {
            head,
            work,
            kind,
            far_write: None,
            after: Timestamp(0),
            prepares_next: false,
            is_met_locally: false,
            growth_refusal: None,
            waited: None,
        }
    }

    /// Its head.
    #[inline]
    pub fn head(&self) -> &Head {
        &self.head
    }

    #[inline]
    pub(crate) fn level(&self) -> Level {
        self.head.level.unwrap_or(Level::Linearizable)
    }

    #[inline]
    pub(crate) fn commands(&self) -> &[Command] {
        if let Work::Commands(commands) = &self.work { commands } else { &[] }
    }

    #[inline]
    pub(crate) fn program(&self) -> Option<&Program> {
        if let Work::Program(program) = &self.work { Some(program) } else { None }
    }

    /// Whether it has commands that may well write nothing, so that a read could save its round.
    #[inline]
    pub fn is_conditional(&self) -> bool {
        // A commit nearly always finds its condition true, and the write of a part has just read its key.
        matches!(&self.work, Work::Commands(commands) if !commands.iter().any(is_unconditional))
            && !matches!(self.head.owner, Owner::Runner(_))
            && !matches!(self.kind, ChangeKind::Part(_))
    }

    /// Whether it is a client's change or program that no replica has seen.
    pub(crate) fn is_new(&self) -> bool {
        matches!(self.kind, ChangeKind::Change(None) | ChangeKind::SentOnce)
            && !matches!(self.work, Work::Nothing)
    }

    pub(crate) fn bytes(&self) -> u64 {
        let work = self.program().map_or_else(|| Command::memory_of(self.commands()), Program::bytes);
        (self.head.key.len() + work + self.step().map_or(0, RoundStep::bytes)) as u64
    }
}

impl ChangeKind {
    /// The version with which the request was sent to replicas before.
    pub(crate) fn id(self) -> Option<Version> {
        match self {
            ChangeKind::Change(id) | ChangeKind::Part(id) => id,
            ChangeKind::Put(put) => Some(put.version),
            ChangeKind::SentOnce | ChangeKind::Read => None,
        }
    }
}
