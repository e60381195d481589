//! The coordinator as the examples of releases use it: a wrapper of [`machine::Coordinator`] whose shapes never change.

#![allow(missing_docs, reason = "the items of the same name in `machine` describe the fields and methods")]

use std::sync::Arc;

use bytes::Bytes;
use quorate_membership::Topology;
use quorate_ring::Ring;
use quorate_types::{
    Consistency, KeyedRecord, KeyspaceId, Level, Mono, NodeId, Now, Refusal, Token, Version,
};
use quorate_wire::{FullIf, Purpose, Response};

use crate::config::CoordinatorConfig;
use crate::effect::{IfBehind, PageAsk};
use crate::head::{Head, Origin, Owner};
use crate::machine;
use crate::request::{
    Liveness, PageHandle, ReadHandle, ReadReply, RecordPart, StampHandle, WriteHandle, WriteReply,
    WriteResult, WriteVersion,
};
use crate::slow::SlowRequest;

/// The name of [`RecordPart`] in release 0.1.0.
#[deprecated = "renamed to `RecordPart`"]
pub type Part = RecordPart;

/// The [`Head`] of a released request.
macro_rules! head {
    ($request:ident) => {
        Head {
            owner: Owner::Client($request.origin),
            keyspace: $request.keyspace,
            key: $request.key,
            token: $request.token,
            level: $request.level.map(Into::into),
            deadline: $request.deadline,
            want_receipt: $request.want_receipt,
            needs_value: true,
        }
    };
}

/// The released shape of [`WriteVersion`], without the version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Attempt {
    #[default]
    First,
    Retry,
}

/// The released shape of [`machine::ClientWrite`].
#[derive(Clone, Debug)]
pub struct ClientWrite {
    pub origin: Origin,
    pub keyspace: KeyspaceId,
    pub key: Bytes,
    pub token: Token,
    pub value: Option<Bytes>,
    pub version: Version,
    pub part: RecordPart,
    pub attempt: Attempt,
    pub expires_at_ms: Option<u64>,
    pub level: Option<Consistency>,
    pub deadline: Mono,
    pub want_receipt: bool,
}

/// The released shape of a [`machine::ClientWrite`] without a version.
#[derive(Clone, Debug)]
pub struct UnstampedWrite {
    pub origin: Origin,
    pub keyspace: KeyspaceId,
    pub key: Bytes,
    pub token: Token,
    pub value: Option<Bytes>,
    pub part: RecordPart,
    pub expires_at_ms: Option<u64>,
    pub level: Option<Level>,
    pub deadline: Mono,
    pub want_receipt: bool,
}

impl UnstampedWrite {
    pub fn stamped(self, version: Version, attempt: Attempt) -> ClientWrite {
        let UnstampedWrite { origin, keyspace, key, token, value, part, expires_at_ms, .. } = self;
        let (level, deadline, want_receipt) = (self.level.map(Into::into), self.deadline, self.want_receipt);
        ClientWrite {
            origin,
            keyspace,
            key,
            token,
            value,
            version,
            part,
            attempt,
            expires_at_ms,
            level,
            deadline,
            want_receipt,
        }
    }
}

/// The released shape of the [`Head`] of a read.
#[derive(Clone, Debug)]
pub struct ClientRead {
    pub origin: Origin,
    pub keyspace: KeyspaceId,
    pub key: Bytes,
    pub token: Token,
    pub level: Option<Level>,
    pub deadline: Mono,
    pub want_receipt: bool,
}

/// The released shape of [`machine::Effect`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Write {
        to: NodeId,
        handle: WriteHandle,
        write: KeyedRecord,
        purpose: Purpose,
        time_left_ms: u32,
    },
    Read {
        to: NodeId,
        handle: ReadHandle,
        keyspace: KeyspaceId,
        key: Bytes,
        token: Token,
        full: FullIf,
        if_behind: IfBehind,
        deadline: Mono,
    },
    ReadPage {
        to: NodeId,
        handle: PageHandle,
        ask: PageAsk,
    },
    Stamp {
        handle: StampHandle,
        above: Option<Version>,
    },
    Answer {
        origin: Origin,
        response: Response,
    },
    Slow(Box<SlowRequest>),
    Hint {
        target: NodeId,
        hint: KeyedRecord,
    },
}

impl Effect {
    /// `None` for an effect that only the requests of a node cause.
    fn of(effect: machine::Effect) -> Option<Effect> {
        Some(match effect {
            machine::Effect::Write { to, handle, write, purpose, time_left_ms } => {
                Effect::Write { to, handle, write, purpose, time_left_ms }
            }
            machine::Effect::Read { to, handle, keyspace, key, token, full, if_behind, deadline } => {
                Effect::Read { to, handle, keyspace, key, token, full, if_behind, deadline }
            }
            machine::Effect::Forward { to, write } => Effect::Write {
                to,
                handle: WriteHandle::from_raw(0),
                write,
                purpose: Purpose::Forward,
                time_left_ms: 0,
            },
            machine::Effect::ReadPage { to, handle, ask } => Effect::ReadPage { to, handle, ask },
            machine::Effect::Stamp { handle, above } => Effect::Stamp { handle, above },
            machine::Effect::Answer { origin, response } => {
                Effect::Answer { origin, response: response.into() }
            }
            machine::Effect::Slow(request) => Effect::Slow(request),
            machine::Effect::Hint { target, hint } => Effect::Hint { target, hint },
            _ => return None,
        })
    }
}

/// The plain reads and writes of a [`machine::Coordinator`], with the released requests and effects.
///
/// ```
/// use std::sync::Arc;
/// use std::time::Duration;
///
/// use quorate_coordinator::{
///     Attempt, ClientWrite, Coordinator, CoordinatorConfig, Effect, KeyspacePolicy, Liveness, Origin, RecordPart,
///     Tag,
/// };
/// use quorate_ring::{Member, Ring};
/// use quorate_types::{KeyspaceId, Mono, NodeId, Now, SessionId, Timestamp, Version};
///
/// struct AllUp;
/// impl Liveness for AllUp {
///     fn is_alive(&self, _: NodeId) -> bool {
///         true
///     }
///     fn read_p99(&self, _: NodeId) -> Option<Duration> {
///         None
///     }
/// }
///
/// let nodes = [1, 2, 3].map(NodeId);
/// let keyspace = KeyspaceId::of_name("default");
/// let ring = Arc::new(Ring::build(7, &nodes.map(|n| Member::new(n, 1.0, None)), &[(keyspace, 3)])?);
/// let mut config = CoordinatorConfig::new(nodes[0]);
/// config.keyspaces.insert(keyspace, KeyspacePolicy::default());
/// let mut coordinator = Coordinator::new(config, Arc::clone(&ring));
///
/// let now = Now { mono: Mono(0), wall_ms: 1_000 };
/// let write = ClientWrite {
///     origin: Origin { connection: 1, session: SessionId(1), number: 1, tag: Tag::new(now.mono, 0) },
///     keyspace,
///     key: "k".into(),
///     token: ring.token(b"k"),
///     value: Some("v".into()),
///     version: Version::new(Timestamp::from_parts(1_000, 0), nodes[0]),
///     part: RecordPart::Both,
///     attempt: Attempt::First,
///     expires_at_ms: None,
///     level: None,
///     deadline: now.mono + Duration::from_secs(2),
///     want_receipt: false,
/// };
/// let mut out = Vec::new();
/// coordinator.start_write(now, &AllUp, write, &mut out);
///
/// // One send per replica; two acknowledgements make a quorum of three.
/// let sends: Vec<_> = std::mem::take(&mut out);
/// assert_eq!(sends.len(), 3);
/// for effect in &sends[..2] {
///     let Effect::Write { to, handle, .. } = effect else { panic!() };
///     coordinator.on_write_acked(now, *to, *handle, &mut out);
/// }
/// assert!(matches!(out[..], [Effect::Answer { .. }]));
/// # Ok::<(), quorate_ring::RingError>(())
/// ```
#[derive(Debug)]
pub struct Coordinator {
    machine: machine::Coordinator,
    /// Empty between calls, and kept for its capacity.
    effects: Vec<machine::Effect>,
}

impl Coordinator {
    pub fn new(config: CoordinatorConfig, ring: Arc<Ring>) -> Coordinator {
        Coordinator { machine: machine::Coordinator::new(config, ring), effects: Vec::new() }
    }

    pub fn start_write(&mut self, now: Now, live: &impl Liveness, write: ClientWrite, out: &mut Vec<Effect>) {
        let ClientWrite { value, version, part, attempt, expires_at_ms, .. } = write;
        let write = machine::ClientWrite { head: head!(write), value, part, expires_at_ms };
        let version = if attempt == Attempt::First {
            WriteVersion::New(version)
        } else {
            WriteVersion::Repeated(version)
        };
        self.machine.start_write(now, live, write, version, &mut self.effects);
        self.emit(out);
    }

    pub fn start_unstamped_write(
        &mut self,
        now: Now,
        live: &impl Liveness,
        write: UnstampedWrite,
        out: &mut Vec<Effect>,
    ) {
        let UnstampedWrite { value, part, expires_at_ms, .. } = write;
        let write = machine::ClientWrite { head: head!(write), value, part, expires_at_ms };
        self.machine.start_unstamped_write(now, live, write, &mut self.effects);
        self.emit(out);
    }

    pub fn start_read(&mut self, now: Now, live: &impl Liveness, read: ClientRead, out: &mut Vec<Effect>) {
        self.machine.start_read(now, live, head!(read), &mut self.effects);
        self.emit(out);
    }

    pub fn on_stamp(
        &mut self,
        now: Now,
        live: &impl Liveness,
        stamp: (StampHandle, Result<Version, Refusal>),
        out: &mut Vec<Effect>,
    ) {
        self.machine.on_stamp(now, live, stamp.0, stamp.1, &mut self.effects);
        self.emit(out);
    }

    pub fn on_write_acked(&mut self, now: Now, from: NodeId, handle: WriteHandle, out: &mut Vec<Effect>) {
        let reply = WriteReply { from, handle, result: WriteResult::Acked };
        self.machine.on_write_result(now, &AllUp, reply, &mut self.effects);
        self.emit(out);
    }

    pub fn on_read_reply(&mut self, now: Now, live: &impl Liveness, reply: ReadReply, out: &mut Vec<Effect>) {
        self.machine.on_read_reply(now, live, reply, &mut self.effects);
        self.emit(out);
    }

    pub fn on_topology(
        &mut self,
        now: Now,
        live: &impl Liveness,
        topology: &Arc<Topology>,
        out: &mut Vec<Effect>,
    ) {
        self.machine.on_topology(now, live, topology, &mut self.effects);
        self.emit(out);
    }

    pub fn on_tick(&mut self, now: Now, live: &impl Liveness, out: &mut Vec<Effect>) {
        self.machine.on_tick(now, live, &mut self.effects);
        self.emit(out);
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.machine.next_timer()
    }

    fn emit(&mut self, out: &mut Vec<Effect>) {
        out.extend(self.effects.drain(..).filter_map(Effect::of));
    }
}

/// For the released call that has no liveness. Only rounds would ask for it, and these requests have none.
struct AllUp;

impl Liveness for AllUp {
    fn is_alive(&self, _: NodeId) -> bool {
        true
    }

    fn read_p99(&self, _: NodeId) -> Option<std::time::Duration> {
        None
    }
}

#[cfg(test)]
mod tests {
    use quorate_ring::Member;
    use quorate_types::{KeyspacePolicy, SessionId, Timestamp};
    use quorate_wire::ReadResult;

    use super::*;
    use crate::tag::Tag;

    #[test]
    fn a_linearizable_write_in_the_released_shape_is_queried_stamped_sent_and_answered() {
        let (node, keyspace, now) = (NodeId(1), KeyspaceId(1), Now { mono: Mono(0), wall_ms: 1 });
        let ring = Arc::new(Ring::build(7, &[Member::new(node, 1.0, None)], &[(keyspace, 1)]).unwrap());
        let mut config = CoordinatorConfig::new(node);
        config.keyspaces.insert(keyspace, KeyspacePolicy { n: 1, ..KeyspacePolicy::default() });
        let origin = Origin { connection: 1, session: SessionId(1), number: 1, tag: Tag::default() };
        let write = UnstampedWrite {
            origin,
            keyspace,
            key: "k".into(),
            token: ring.token(b"k"),
            value: Some("v".into()),
            part: RecordPart::Both,
            expires_at_ms: Some(9),
            level: Some(Level::Linearizable),
            deadline: Mono(1_000_000_000),
            want_receipt: false,
        };
        let (mut coordinator, mut out) = (Coordinator::new(config, ring), Vec::new());
        coordinator.start_unstamped_write(now, &AllUp, write, &mut out);

        let Some(Effect::Read { handle, .. }) = out.pop() else { panic!("no query") };
        let reply = ReadReply { from: node, handle, result: ReadResult::Record(None) };
        coordinator.on_read_reply(now, &AllUp, reply, &mut out);

        let Some(Effect::Stamp { handle, above: None }) = out.pop() else { panic!("no request for a stamp") };
        let version = Version::new(Timestamp(5), node);
        coordinator.on_stamp(now, &AllUp, (handle, Ok(version)), &mut out);

        let Some(Effect::Write { handle, write, .. }) = out.pop() else { panic!("no write") };
        assert_eq!(write.record, quorate_types::Record::put(version, "v", Some(9)));
        coordinator.on_write_acked(now, node, handle, &mut out);
        assert!(
            matches!(out[..], [Effect::Answer { origin: answered, .. }] if answered == origin),
            "{out:?}"
        );
    }
}
