//! The requests of clients, from their arrival to their answer.
//!
//! The coordinator (`quorate-coordinator`) counts the answers of replicas, but has no clock, store or links. This part does
//! what comes before and after it. For example, a put is checked against the limits, looked up in its session in case it is
//! a duplicate, and given a timestamp. The coordinator then asks for a write to each replica, which goes to the local log
//! or to a link. When enough of them have acknowledged it, the answer is stored in the session and sent.

mod causal;
mod changes;
mod delegated;
mod direct_reads;
mod held;
mod holds;
mod pages;
mod read_first;
mod route;
mod runner_accesses;
mod sessions;
mod siblings;
mod stamping;
mod transactions;
mod truncation;
mod truncation_tasks;
mod writes;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::machine::{ClientWrite, Coordinator, Effect};
use quorate_coordinator::{
    ClientChange, ClientPage, ClientRange, Head, Interpreter, Origin, Owner, RecordPart, RequestTarget,
    WatchRead,
};
use quorate_membership::Topology;
use quorate_serial::{is_journal_key, journal_key};
use quorate_store::Store;
use quorate_types::intent::is_decision_key;
use quorate_types::limits::SHARDS_MAX;
use quorate_types::{
    CausalContext, Dot, KeyspaceId, Level, Limit, Mono, NodeId, Now, Refusal, Sibling, Siblings, Version,
    mutant,
};
use quorate_wire::{ExpiryRequest, Request, RequestBody, Target};

use self::causal::check_context;
pub(crate) use self::changes::check_newer_commands;
use self::direct_reads::DirectReads;
use self::held::HeldRequests;
use self::holds::Holds;
use self::read_first::ReadingFirst;
use self::sessions::Sessions;
use self::siblings::SiblingWrites;
use self::stamping::Stamps;
use self::truncation::{TruncateRequest, Truncator};
use self::truncation_tasks::Truncations;
pub(crate) use self::writes::check_new_value;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::cross_shard::TransactionStep;
use crate::outcome::Outcome;
use crate::replica::LocalReplica;
use crate::replica::outline::outline_of;
use crate::slow::WaitedFor;
use crate::timers::earliest;

/// What a request has of its head before its body is taken apart.
#[derive(Clone, Copy)]
struct Arrival {
    owner: Owner,
    deadline: Mono,
    want_receipt: bool,
}

impl Arrival {
    #[inline]
    fn new(now: Now, owner: Owner, request: &Request) -> Arrival {
        let deadline = now.mono + Duration::from_millis(u64::from(request.time_left_ms));
        Arrival { owner, deadline, want_receipt: request.want_receipt }
    }

    /// The head of the request, if its key is valid and belongs to this shard.
    #[expect(clippy::inline_always, reason = "a call would copy the key and the head")]
    #[inline(always)]
    fn head(
        self,
        cx: &Context,
        keyspace: KeyspaceId,
        key: Bytes,
        level: Option<Level>,
    ) -> Result<Head, Refusal> {
        let (Arrival { owner, deadline, want_receipt }, token) = (self, cx.topology.checked_key(&key)?);
        if is_decision_key(&key) {
            return Err(Refusal::Unsupported { what: "a key that is reserved for transactions".to_owned() });
        }
        Ok(Head { owner, keyspace, key, token, level, deadline, want_receipt, needs_value: true })
    }
}

/// Whether a write reads its key first, and at which level.
type ReadLevel = Option<Option<Level>>;

/// A write, and what decides its version and its expiry.
#[derive(Debug)]
struct PendingWrite {
    write: ClientWrite,
    expiry: ExpiryRequest,
    /// The version of the first attempt, if this is a retry.
    version: Option<Version>,
    /// The version that was read before the write: the new one must be larger.
    above: Option<Version>,
    causal: Option<Box<Causal>>,
    /// Whether its key is or was read because memory is full, to find out if it is new.
    is_looked_up: bool,
}

impl PendingWrite {
    /// Whether it may add a key. A retry does not count: its first attempt may have been applied, so no refusal is exact.
    fn may_add_key(&self) -> bool {
        self.write.value.is_some()
            && self.write.part == RecordPart::Both
            && self.version.is_none()
            && !self.is_looked_up
    }

    fn origin(&self) -> Origin {
        self.write.head.origin()
    }

    fn record_if_slow(&self, cx: &mut Context, since: Option<Mono>, what: WaitedFor) {
        let Head { keyspace, ref key, .. } = self.write.head;
        cx.record_if_slow(self.origin(), since, || Some((keyspace, RequestTarget::Key(key.clone()), what)));
    }

    /// The write as it starts now, from when a time to live counts. A retry does not renew the default one, which counts from its
    /// `version` if that is earlier. A version can also be far ahead of the clock.
    fn started(self, cx: &Context, version: Option<Version>) -> ClientWrite {
        let now = cx.now;
        let expires_at_ms = match self.expiry {
            ExpiryRequest::KeyspaceDefault => {
                let from_ms =
                    version.map_or(now.wall_ms, |version| version.timestamp.wall_ms().min(now.wall_ms));
                cx.topology.default_ttl(self.write.head.keyspace).after(from_ms)
            }
            ExpiryRequest::Never | ExpiryRequest::Keep => None,
            ExpiryRequest::TtlMs(ttl) => Some(now.wall_ms.saturating_add(ttl)),
            ExpiryRequest::AtMs(at) => Some(at),
        };
        ClientWrite { expires_at_ms, ..self.write }
    }
}

/// The coordinator of a shard, the sessions of its clients, and the requests that wait before the coordinator gets them.
pub(crate) struct Requests {
    coordinator: Coordinator,
    /// What the coordinator has asked for and the shard has not dispatched yet.
    effects: Vec<Effect>,
    /// The changes of this tick that have not started, because their records are prefetched together.
    arrived_changes: Vec<ClientChange>,
    sessions: Sessions,
    stamps: Stamps,
    direct: DirectReads,
    reading_first: ReadingFirst,
    siblings: SiblingWrites,
    truncations: Truncations,
    held: HeldRequests,
    holds: Holds,
    /// What transactions have for each other shard.
    steps: [Vec<TransactionStep>; SHARDS_MAX],
    has_steps: bool,
}

/// What a write has if it came with a context, or its keyspace has siblings.
#[derive(Debug, Default)]
struct Causal {
    context: CausalContext,
    wants_context: bool,
    dot: Option<Dot>,
}

impl Causal {
    /// Turns a write with a dot into one of siblings. Sessions allow for a dot that is `lag_max` older than its version.
    fn encode(self, write: &mut ClientWrite, version: Version, lag_max: Duration) {
        let Causal { mut context, wants_context, dot: Some(dot) } = self else { return };
        let expires_at_ms = write.expires_at_ms;
        if Duration::from_millis(version.timestamp.wall_ms().saturating_sub(dot.at.wall_ms())) > lag_max {
            context.add_dot_of(version);
        }
        let values = write.value.take().map(|value| Sibling { version, dot, value, expires_at_ms });
        let record = Siblings { values: values.into_iter().collect(), context }.into_record(version);
        // The write stays in memory until its slowest replica has it, and counts there for the lengths of key and value. Without these
        // copies it would take three times as much: the key keeps the client's whole request, and encoding has doubled the buffer.
        write.head.key = Bytes::copy_from_slice(&write.head.key);
        write.value = record.value.as_deref().map(Bytes::copy_from_slice);
        write.part = RecordPart::Siblings { expiry: record.expiry, wants_context };
    }
}

impl Requests {
    pub(crate) fn new(config: &ShardConfig, topology: &Arc<Topology>, store: &Store) -> Requests {
        let limits = &config.limits;
        let mut coordinator = Coordinator::with_topology(config.for_coordinator(), Arc::clone(topology));
        store.truncations().for_each(|(keyspace, mark)| coordinator.on_truncated(keyspace, mark));
        Requests {
            coordinator,
            effects: Vec::new(),
            arrived_changes: Vec::new(),
            sessions: Sessions::new(limits.session_numbers, limits.session_slots_max, limits.session_grace),
            stamps: Stamps::default(),
            direct: DirectReads::default(),
            reading_first: ReadingFirst::default(),
            siblings: SiblingWrites::default(),
            truncations: Truncations::new(config.shard),
            held: HeldRequests::default(),
            holds: Holds::default(),
            steps: Default::default(),
            has_steps: false,
        }
    }

    pub(crate) fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    pub(crate) fn set_interpreter(&mut self, interpreter: Box<dyn Interpreter>) {
        self.coordinator.set_interpreter(interpreter);
    }

    pub(crate) fn set_limits(&mut self, config: &ShardConfig) {
        self.coordinator.set_limits(&config.coordinator);
    }

    pub(crate) fn set_value_bytes_max(&mut self, bytes: u32) {
        self.coordinator.set_value_bytes_max(bytes);
    }

    pub(crate) fn sweep_kept_values(&mut self, bytes_max: usize) {
        self.coordinator.sweep_kept_values(bytes_max);
    }

    /// `node` has answered a ping.
    pub(crate) fn on_pong(&mut self, cx: &Context, node: NodeId) {
        self.coordinator.set_round_trip(node, cx.peers.round_trip(node).unwrap_or_default());
        self.coordinator.set_sync_time(node, cx.peers.delays().sync_time(node));
    }

    pub(crate) fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    pub(crate) fn sessions_mut(&mut self) -> &mut Sessions {
        &mut self.sessions
    }

    pub(crate) fn truncator(&mut self) -> Truncator<'_> {
        let Requests { truncations, coordinator, sessions, stamps, .. } = self;
        Truncator { truncations, coordinator, sessions, stamps }
    }

    pub(crate) fn parked(&self) -> usize {
        self.stamps.parked()
    }

    #[expect(clippy::inline_always, reason = "a call would copy the request")]
    #[inline(always)]
    pub(crate) fn on_request(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        origin: Origin,
        request: Request,
    ) {
        cx.counters.requests += 1;
        self.admit(cx, replica, origin, request);
    }

    #[inline]
    fn admit(&mut self, cx: &mut Context, replica: &mut LocalReplica, origin: Origin, request: Request) {
        cx.record_if_slow(origin, None, || {
            Some((request.body.keyspace()?, target_of(&request.body)?, WaitedFor::Shard))
        });
        let store = replica.store();
        let started = if replica.draining().is_some() {
            Err(Refusal::ShuttingDown)
        } else if self.held.must_hold(cx, &request.body) {
            self.held.hold(cx, &mut self.sessions, origin, request)
        } else if cx.topology.has_serial()
            && ordered_in(&request.body).is_some_and(|it| cx.topology.is_serial(it))
        {
            return cx.emit(Outcome::Serial(origin, Box::new(request)));
        } else if store.is_loading()
            && cx.topology.partition_for(&request.body).is_some_and(|partition| !store.is_loaded(partition))
        {
            cx.counters.hits.add(Limit::Loading);
            Err(Refusal::overloaded(Limit::Loading))
        } else {
            self.begin(cx, replica, origin, request)
        };
        if let Err(refusal) = started {
            self.sessions.refuse(cx, origin, refusal);
        }
    }

    /// Starts the read of a page of a serial keyspace, whose earlier writes are in their records.
    pub(crate) fn on_settled(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        origin: Origin,
        request: Request,
    ) {
        let is_loaded = cx
            .topology
            .partition_for(&request.body)
            .is_none_or(|it| !cx.topology.owns(it) || replica.storage.load_partition(it));
        let started = if is_loaded {
            self.begin(cx, replica, origin, request)
        } else {
            Err(Refusal::overloaded(Limit::Loading))
        };
        if let Err(refusal) = started {
            self.sessions.refuse(cx, origin, refusal);
        }
    }

    #[expect(clippy::inline_always, reason = "a call would copy each request")]
    #[inline(always)]
    fn begin(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        origin: Origin,
        request: Request,
    ) -> Result<(), Refusal> {
        let arrival @ Arrival { owner, deadline, .. } = Arrival::new(cx.now, Owner::Client(origin), &request);
        let needs_value = !matches!(request.body, RequestBody::Exists { .. });
        match request.body {
            RequestBody::Get { keyspace, key, level } | RequestBody::Exists { keyspace, key, level } => {
                self.begin_read(cx, Head { needs_value, ..arrival.head(cx, keyspace, key, level)? });
            }
            RequestBody::CausalGet { keyspace, key, level, context } => {
                let read = arrival.head(cx, keyspace, key, level)?;
                check_context(&context, keyspace, &read.key)?;
                self.coordinator.start_causal_read(cx.now, cx.peers, read, Some(context), &mut self.effects);
            }
            RequestBody::Put { .. }
            | RequestBody::Delete { .. }
            | RequestBody::CausalWrite { .. }
            | RequestBody::Expire { .. } => self.begin_write(cx, replica, arrival, request)?,
            RequestBody::Program { keyspace, key: Some(key), program } => {
                check_not_for_runner(cx, keyspace, &key)?;
                let head = arrival.head(cx, keyspace, key, None)?;
                let change = self.admit_program(cx, replica, head, program)?;
                self.queue_change(cx, replica, change);
            }
            RequestBody::Program { keyspace, key: None, program } if program.any_keys.is_some() => {
                self.begin_transaction(cx, replica, arrival, keyspace, program)?;
            }
            RequestBody::Program { key: None, program, .. } => self.begin_keyless(cx, arrival, program)?,
            RequestBody::Settle { keyspace, .. } => return Err(not_serial(cx, keyspace)),
            RequestBody::Change { keyspace, key, commands, id } => {
                let head = arrival.head(cx, keyspace, key, None)?;
                if let Some(change) = self.admit_commands(cx, replica, head, commands, id)? {
                    self.queue_change(cx, replica, change);
                }
            }
            RequestBody::Page { keyspace, partition, start, limit, level } => {
                let page =
                    ClientPage { owner, keyspace, partition, start, scope: None, limit, level, deadline };
                self.begin_page(cx, page)?;
            }
            RequestBody::Scan { keyspace, partition, start, limit, level, scope } => {
                let scope = Some(scope);
                let page = ClientPage { owner, keyspace, partition, start, scope, limit, level, deadline };
                self.begin_page(cx, page)?;
            }
            RequestBody::Range(page) => self.begin_range(cx, ClientRange::new(owner, page, deadline)),
            RequestBody::Explain { keyspace, key } => {
                let explain = arrival.head(cx, keyspace, key, None)?;
                self.coordinator.start_explain(cx.now, cx.peers, explain, &mut self.effects);
            }
            RequestBody::Truncate { keyspace, level, version, force } => {
                let request =
                    TruncateRequest { origin, keyspace, version, is_forced: force, level, deadline };
                self.truncator().on_request(cx, replica, &request);
            }
            RequestBody::Outline { bucket, as_of, outline } => {
                let body = outline_of(cx, replica.store(), bucket, as_of, &outline)?;
                self.sessions.respond(cx, origin, body);
            }
            RequestBody::Admin(admin) => cx.emit(Outcome::Admin(origin, admin, deadline)),
            RequestBody::Watch(watch) => cx.emit(Outcome::Watch(origin, watch)),
            RequestBody::Unwatch { keyspace, id } => cx.emit(Outcome::Unwatch(origin, (keyspace, id))),
            RequestBody::Status
            | RequestBody::Ring
            | RequestBody::Datacenters
            | RequestBody::Users
            | RequestBody::Repair { .. } => {
                return Err(Refusal::Unsupported {
                    what: "a request for the node, sent to a shard".to_owned(),
                });
            }
        }
        Ok(())
    }

    /// Starts a read for watches, whose [`Outcome::WatchRead`] will have `number`.
    pub(crate) fn start_watch_read(&mut self, cx: &Context, number: u64, read: WatchRead) {
        self.coordinator.start_watch_read(cx.now, cx.peers, number, read, &mut self.effects);
    }

    /// Ends the requests whose deadlines have passed.
    pub(crate) fn on_tick(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        match self.held.next_timer() {
            Some(at) if at <= cx.now.mono => self.retry_held(cx, replica),
            Some(_) => {}
            None => self.sessions.release_all(),
        }
        if self.holds.next_timer().is_some_and(|at| at <= cx.now.mono) {
            self.end_late_holds(cx, replica);
        }
        self.make_direct_reads_tasks(cx, Some(cx.now.mono));
        if self.coordinator.next_timer().is_some_and(|at| at <= cx.now.mono) {
            self.coordinator.on_tick(cx.now, cx.peers, &mut self.effects);
        }
    }

    pub(crate) fn on_peer_down(&mut self, cx: &Context, peer: NodeId) {
        self.make_direct_reads_tasks(cx, None);
        self.coordinator.on_peer_down(cx.now, cx.peers, peer, &mut self.effects);
    }

    pub(crate) fn on_new_epoch(&mut self, cx: &Context) {
        // They would be sent with the tag of the new topology, to the replicas of the old one.
        assert!(
            !self.has_effects() && self.direct.is_idle(),
            "requests of the old topology are not sent yet"
        );
        self.make_direct_reads_tasks(cx, None);
        self.coordinator.on_topology(cx.now, cx.peers, cx.topology.current(), &mut self.effects);
        self.truncations.count(cx.topology.current());
    }

    pub(crate) fn next_timer(&self) -> Option<Mono> {
        earliest(&[
            self.coordinator.next_timer(),
            self.truncations.next_timer(),
            self.direct.next_timer(),
            self.siblings.next_timer(),
            self.stamps.next_timer(),
            self.held.next_timer(),
            self.holds.next_timer(),
        ])
    }

    /// Checks that nothing waits for the end of a tick. No timer would continue it.
    pub(crate) fn assert_tick_is_done(&self) {
        assert!(!self.has_effects(), "effects of the coordinator are left after a tick");
        assert!(
            self.direct.is_idle() && self.arrived_changes.is_empty(),
            "requests are not started after a tick"
        );
    }

    /// Whether a request that has started may still write to `keyspace`. Truncations, and those that wait for the clock or a hold, are rare,
    /// and count in any keyspace.
    pub(crate) fn has_writes_in(&self, keyspace: KeyspaceId) -> bool {
        self.parked() + self.truncations.len() + self.holds.delayed() > 0
            || self.reading_first.has_writes_in(keyspace)
            || self.coordinator.has_writes_in(keyspace)
    }

    /// Whether no request is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.parked() == 0
            && self.direct.is_idle()
            && self.arrived_changes.is_empty()
            && self.siblings.is_empty()
            && self.coordinator.in_flight().is_idle()
            && self.truncations.len() == 0
            && self.held.next_timer().is_none()
            && self.holds.delayed() == 0
    }
}

/// The keyspace through whose journal a request goes, if that is serial. The others look at replicas, and change nothing.
fn ordered_in(body: &RequestBody) -> Option<KeyspaceId> {
    use RequestBody::{Explain, Outline, Unwatch, Watch};
    body.keyspace().filter(|_| !matches!(body, Explain { .. } | Outline { .. } | Watch(_) | Unwatch { .. }))
}

/// Refuses a program that a Redis connection has made for a serial keyspace, now that an ordinary one has the name. It has the key of the
/// journal in place of its own, so all its commands would run on that key. The connection follows the topology, and a retry succeeds.
#[inline]
fn check_not_for_runner(cx: &Context, keyspace: KeyspaceId, key: &[u8]) -> Result<(), Refusal> {
    mutant!(conversion::JournalKeyRunsAsOrdinary => return Ok(()));
    // The coordinator refuses an unknown keyspace with a better reason.
    if is_journal_key(key)
        && journal_key(keyspace) == key
        && cx.topology.current().keyspace(keyspace).is_some()
    {
        return Err(Refusal::overloaded(Limit::Conversion));
    }
    Ok(())
}

/// Why a request that needs a serial keyspace is refused in another one.
#[cold]
fn not_serial(cx: &Context, keyspace: KeyspaceId) -> Refusal {
    match cx.topology.current().keyspace(keyspace) {
        Some(keyspace) => keyspace.spec().refusal_unless_serial("this"),
        None => Refusal::UnknownKeyspace,
    }
}

/// What the report of a slow request names. Operators' requests are never reported as slow.
pub(crate) fn target_of(body: &RequestBody) -> Option<RequestTarget> {
    Some(match (body.target(), body) {
        // The programs of a serial keyspace have the key of its journal.
        (Target::Key(_, key), RequestBody::Program { .. } | RequestBody::Settle { .. })
            if is_journal_key(key) =>
        {
            RequestTarget::Keyspace
        }
        (Target::Key(_, key), _) => RequestTarget::Key(key.clone()),
        (
            Target::Partition(_, partition),
            RequestBody::Page { start, .. } | RequestBody::Scan { start, .. },
        ) => RequestTarget::Page { partition, start: start.clone() },
        (_, RequestBody::Range(_)) => RequestTarget::Keyspace,
        (_, RequestBody::Program { program, .. }) if program.any_keys.is_some() => RequestTarget::Keyspace,
        (_, RequestBody::Truncate { .. }) => RequestTarget::Truncation,
        _ => return None,
    })
}
