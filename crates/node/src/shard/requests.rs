//! Client requests: validated, deduplicated, given a timestamp, passed to the coordinator.

use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{
    Attempt, ClientExplain, ClientPage, ClientRead, Origin, RecordPart, RequestTarget, StampHandle,
    UnstampedWrite,
};
use quorate_types::limits::KEY_BYTES_MAX;
use quorate_types::{
    BucketId, Level, Mono, Now, Refusal, SessionId, Token, Version, crash_point, mutant, rarely,
};
use quorate_wire::{ExpiryRequest, Request, RequestBody, Response, ResponseBody};

use super::Shard;
use super::causal::check_context;
use super::siblings::Causal;
use super::truncating::TruncateRequest;
use crate::effects::Effects;
use crate::sessions::Admission;
use crate::truncations::{Task, Unstamped};

/// A write, and what decides its version and its expiry.
#[derive(Debug)]
pub(super) struct PendingWrite {
    pub(super) write: UnstampedWrite,
    pub(super) expiry: ExpiryRequest,
    /// The version of the first attempt, if this is a retry.
    pub(super) version: Option<Version>,
    /// The version that was read before the write: the new one must be larger.
    pub(super) above: Option<Version>,
    pub(super) causal: Option<Box<Causal>>,
    /// Whether its key is or was read because memory is full, to find out if it is new.
    pub(super) is_looked_up: bool,
}

/// A write that waits for a clock ceiling, and since when.
///
/// Its timestamp is taken from the wall time at which it arrived: a slow disk may make a ceiling durable only after
/// the clock has passed it.
#[derive(Debug)]
pub(super) struct Parked {
    what: ParkedWrite,
    since: Now,
}

#[derive(Debug)]
pub(super) enum ParkedWrite {
    /// A write that has not started.
    Write(Box<PendingWrite>),
    /// A LINEARIZABLE write between its two phases.
    Stamp(StampHandle),
    /// A truncation that has not started.
    Truncation(Box<Unstamped>),
}

impl PendingWrite {
    /// Whether it may add a key. A retry does not count: its first attempt may have been applied, so no refusal is exact.
    fn may_add_key(&self) -> bool {
        self.write.value.is_some()
            && self.write.part == RecordPart::Both
            && self.version.is_none()
            && !self.is_looked_up
    }

    /// The write as it starts now, from when a time to live counts.
    fn started(self, now: Now) -> UnstampedWrite {
        let expires_at_ms = match self.expiry {
            ExpiryRequest::Never | ExpiryRequest::Keep => None,
            ExpiryRequest::TtlMs(ttl) => Some(now.wall_ms.saturating_add(ttl)),
            ExpiryRequest::AtMs(at) => Some(at),
        };
        UnstampedWrite { expires_at_ms, ..self.write }
    }
}

impl Shard {
    pub(super) fn on_request(&mut self, now: Now, origin: Origin, request: Request, out: &mut Effects) {
        self.counters.requests += 1;
        self.record_if_slow(now, origin, &request.body);
        let started = if self.clients.draining.is_some() {
            Err(Refusal::ShuttingDown)
        } else if !self.is_loaded_for(&request.body) {
            self.counters.limit_loading += 1;
            Err(overloaded("loading"))
        } else {
            self.begin(now, origin, request, out)
        };
        if let Err(refusal) = started {
            self.refuse(origin, refusal, out);
        }
    }

    fn begin(
        &mut self,
        now: Now,
        origin: Origin,
        request: Request,
        out: &mut Effects,
    ) -> Result<(), Refusal> {
        let Request { body, want_receipt, time_left_ms, .. } = request;
        let deadline = now.mono + Duration::from_millis(u64::from(time_left_ms));
        match body {
            RequestBody::Get { keyspace, key, level } => {
                let token = self.checked_key(&key)?;
                let read = ClientRead { origin, keyspace, key, token, level, deadline, want_receipt };
                self.coordinator.start_read(now, &self.peers, read, &mut self.scratch.effects);
            }
            RequestBody::CausalGet { keyspace, key, level, context } => {
                let token = self.checked_key(&key)?;
                check_context(&context, keyspace, &key)?;
                let read = ClientRead { origin, keyspace, key, token, level, deadline, want_receipt };
                self.coordinator.start_causal_read(
                    now,
                    &self.peers,
                    read,
                    Some(context),
                    &mut self.scratch.effects,
                );
            }
            RequestBody::Put { .. }
            | RequestBody::Delete { .. }
            | RequestBody::CausalWrite { .. }
            | RequestBody::Expire { .. } => {
                self.begin_write(now, origin, Request { body, ..request }, deadline, out)?;
            }
            RequestBody::Change { .. } => {
                self.begin_change(now, origin, Request { body, ..request }, deadline, out)?;
            }
            RequestBody::Page { keyspace, partition, start, limit, level } => {
                if !self.owns(partition) {
                    return Err(wrong_shard());
                }

                let page = ClientPage { origin, keyspace, partition, start, limit, level, deadline };
                self.coordinator.start_page(now, &self.peers, page, &mut self.scratch.effects);
            }
            RequestBody::Explain { keyspace, key } => {
                let token = self.checked_key(&key)?;
                let explain = ClientExplain { origin, keyspace, key, token, deadline };
                self.coordinator.start_explain(now, &self.peers, explain, &mut self.scratch.effects);
            }
            RequestBody::Truncate { keyspace, level, version, force } => {
                let request =
                    TruncateRequest { origin, keyspace, version, is_forced: force, level, deadline };
                self.on_truncate_request(now, &request, out);
            }
            RequestBody::Outline { bucket, as_of, outline } => {
                let body = self.outline_of(bucket, as_of, &outline)?;
                self.send_response(origin, Response { number: origin.number, body, receipt: None }, out);
            }
            RequestBody::Admin(admin) => self.on_admin(origin, *admin, deadline)?,
            RequestBody::Status | RequestBody::Ring | RequestBody::Repair { .. } => {
                return Err(Refusal::Unsupported {
                    what: "a request for the node, sent to a shard".to_owned(),
                });
            }
        }
        Ok(())
    }

    fn begin_write(
        &mut self,
        now: Now,
        origin: Origin,
        request: Request,
        deadline: Mono,
        out: &mut Effects,
    ) -> Result<(), Refusal> {
        // Whether the key is read first, and at which level.
        let read_level = match request.body {
            RequestBody::Expire { expiry: ExpiryRequest::Keep, .. } => {
                return Err(Refusal::Unsupported { what: "an expire that keeps the expiry".to_owned() });
            }
            RequestBody::Expire { read, .. } => Some(read),
            RequestBody::Put { expiry: ExpiryRequest::Keep, .. }
            | RequestBody::CausalWrite { expiry: ExpiryRequest::Keep, value: Some(_), .. } => Some(None),
            _ => None,
        };
        let mut causal = None;
        let (keyspace, key, value, level, expiry, version) = match request.body {
            RequestBody::CausalWrite { keyspace, key, value, level, expiry, version, context } => {
                check_context(&context, keyspace, &key)?;
                causal = Some(Box::new(Causal { context: *context, wants_context: true, dot: None }));
                let expiry = if value.is_some() { expiry } else { ExpiryRequest::Never };
                (keyspace, key, value.map(|value| *value), level, expiry, version)
            }
            RequestBody::Put { keyspace, key, value, level, expiry, version } => {
                (keyspace, key, Some(value), level, expiry, version)
            }
            RequestBody::Delete { keyspace, key, level, version } => {
                (keyspace, key, None, level, ExpiryRequest::Never, version)
            }
            RequestBody::Expire { keyspace, key, expiry, write, version, .. } => {
                (keyspace, key, None, write, expiry, version)
            }
            _ => unreachable!("called for writes only"),
        };
        let token = self.checked_key(&key)?;
        self.check_value(value.as_ref().map_or(0, Bytes::len))?;
        if !self.is_new(now, origin, version, out) {
            return Ok(());
        }
        let write = UnstampedWrite {
            origin,
            keyspace,
            key,
            token,
            value,
            part: RecordPart::Both,
            expires_at_ms: None,
            level,
            deadline,
            want_receipt: request.want_receipt,
        };
        let pending = PendingWrite { write, expiry, version, above: None, causal, is_looked_up: false };
        match (read_level, self.has_siblings(keyspace)) {
            (None, false) if pending.causal.is_none() => self.try_write(now, pending),
            (None, _) => self.begin_causal_write(now, pending, out),
            (Some(level), false) => {
                self.read_first(now, pending, level);
                Ok(())
            }
            (Some(_), true) => Err(Refusal::Unsupported {
                what: "changing or keeping the expiry of siblings; write the value with its expiry"
                    .to_owned(),
            }),
        }
    }

    /// Whether this write must be executed. A duplicate is answered or dropped here.
    pub(super) fn is_new(
        &mut self,
        now: Now,
        origin: Origin,
        version: Option<Version>,
        out: &mut Effects,
    ) -> bool {
        mutant!(DuplicateRestamped => return true);
        let admission = match origin.session {
            SessionId::NONE => Admission::Execute,
            _ => self.clients.sessions.admit(now.mono, origin, version),
        };
        match admission {
            Admission::Execute => return true,
            Admission::InFlight => {
                self.counters.duplicates_in_flight += 1;
                self.drop_duplicate(origin, out);
            }
            Admission::TooOld => {
                self.counters.duplicates_too_old += 1;
                self.drop_duplicate(origin, out);
            }
            Admission::Answered(response) => {
                self.counters.duplicates_answered += 1;
                self.send_response(origin, *response, out);
            }
        }
        false
    }

    pub(super) fn try_write(&mut self, now: Now, mut pending: PendingWrite) -> Result<(), Refusal> {
        self.replica.check_disk(&mut self.counters, || pending.write.value.is_some())?;
        if self.hints.pending >= self.config.limits.hints_pending_max || rarely!("write.overloaded") {
            self.counters.limit_hints_pending += 1;
            return Err(overloaded("hints_pending_max"));
        }
        // If the other replicas took a new key that a full one refuses, the outcome would be indeterminate.
        if self.replica.memory.is_any_full()
            && pending.may_add_key()
            && self.needs_full_replica(now, &pending.write)
        {
            let UnstampedWrite { keyspace, token, ref key, .. } = pending.write;
            let bucket = BucketId { keyspace, partition: token.partition() };
            if !self.topology.topology().replicas(bucket).contains(&self.config.node)
                || !self.is_complete(bucket.partition)
            {
                self.read_first(now, PendingWrite { is_looked_up: true, ..pending }, Some(Level::One));
                return Ok(());
            }
            self.check_has_value(keyspace, token, key)?;
        }
        mutant!(RetryRestamped => pending.version = None);
        match pending.version {
            Some(version) => {
                self.check_retry(now, &pending.write, version)?;
                self.start_write(now, pending, version, Attempt::Retry);
            }
            None if self.coordinator.stamps_later(pending.write.keyspace, pending.write.level) => {
                let (write, effects) = (pending.started(now), &mut self.scratch.effects);
                self.coordinator.start_unstamped_write(now, &self.peers, write, effects);
            }
            None => match self.issue(now, pending.above.max(self.held_ahead(now, &pending.write)))? {
                Some(version) => self.start_write(now, pending, version, Attempt::First),
                None => self.park(now, ParkedWrite::Write(Box::new(pending)))?,
            },
        }
        Ok(())
    }

    pub(super) fn park(&mut self, now: Now, what: ParkedWrite) -> Result<(), Refusal> {
        if self.clients.parked.len() >= self.config.limits.clock_parked_max {
            self.counters.limit_clock_parked += 1;
            return Err(overloaded("clock_ceiling"));
        }
        self.counters.clock_parked += 1;
        self.clients.parked.push_back(Parked { what, since: now });
        Ok(())
    }

    /// A clock ceiling is durable: starts the writes that waited for it. The coordinator rejects those whose deadline
    /// has passed.
    pub(super) fn unpark(&mut self, now: Now) {
        while let Some(parked) = self.clients.parked.pop_front() {
            // At most the current wall time: if the clock was ahead and is right again, no ceiling above the old time
            // will come.
            let then = Now { wall_ms: parked.since.wall_ms.min(now.wall_ms), ..now };
            let Ok(stamp) = self.stamps.issue(then) else { return self.clients.parked.push_front(parked) };
            let version = Version::new(stamp, self.config.node);
            match parked.what {
                ParkedWrite::Write(pending) => {
                    self.record_if_parked_slow(now, &pending.write, parked.since);
                    self.start_write(now, *pending, version, Attempt::First);
                }
                ParkedWrite::Stamp(handle) => self.stamped(now, handle, Ok(version)),
                ParkedWrite::Truncation(unstamped) => {
                    self.truncations.begin(Task::new(parked.since.mono, *unstamped, version));
                }
            }
        }
    }

    /// Refuses all writes that wait for a clock ceiling, because none can be logged. Nothing of them was written.
    pub(super) fn refuse_parked(&mut self, now: Now, why: &Refusal, out: &mut Effects) {
        for parked in std::mem::take(&mut self.clients.parked) {
            match parked.what {
                ParkedWrite::Write(pending) => {
                    self.record_if_parked_slow(now, &pending.write, parked.since);
                    self.refuse(pending.write.origin, why.clone(), out);
                }
                ParkedWrite::Stamp(handle) => self.stamped(now, handle, Err(why.clone())),
                ParkedWrite::Truncation(unstamped) => {
                    let (origin, keyspace) = (unstamped.origin, unstamped.keyspace);
                    self.record_if_ceiling_slow(
                        now,
                        origin,
                        keyspace,
                        || RequestTarget::Truncation,
                        parked.since,
                    );
                    self.refuse(unstamped.origin, why.clone(), out);
                }
            }
        }
    }

    fn start_write(&mut self, now: Now, mut pending: PendingWrite, version: Version, attempt: Attempt) {
        let causal = pending.causal.take();
        let mut write = pending.started(now).stamped(version, attempt);
        if let Some(causal) = causal {
            causal.encode(&mut write, self.coordinator.config().repeat_within);
        }
        crash_point!("write.stamped");
        self.coordinator.start_write(now, &self.peers, write, &mut self.scratch.effects);
    }

    /// Refuses a request; nothing of it was sent.
    pub(super) fn refuse(&mut self, origin: Origin, refusal: Refusal, out: &mut Effects) {
        self.counters.requests_refused += 1;
        match refusal {
            Refusal::ValueTooLarge { .. } => self.counters.limit_value_bytes += 1,
            Refusal::KeyLength { .. } => self.counters.limit_key_bytes += 1,
            _ => {}
        }
        self.respond(origin, ResponseBody::Refused(refusal), out);
    }

    /// Answers a write or truncation, and remembers the answer for duplicates.
    pub(super) fn respond(&mut self, mut origin: Origin, body: ResponseBody, out: &mut Effects) {
        let response = Response { number: origin.number, body, receipt: None };
        self.clients.sessions.settle(&mut origin, &response);
        self.send_response(origin, response, out);
    }

    /// Ends a request with its answer.
    pub(super) fn send_response(&mut self, origin: Origin, response: Response, out: &mut Effects) {
        self.traces.forget(origin);
        self.slow_requests.answered(origin, out);
        out.answers.push((origin, response));
    }

    /// Ends a duplicate without an answer.
    fn drop_duplicate(&mut self, origin: Origin, out: &mut Effects) {
        self.traces.forget(origin);
        self.slow_requests.forget(&origin);
        out.unanswered.push(origin);
    }

    /// The token of a client's key, if the key is valid and belongs to this shard.
    pub(super) fn checked_key(&self, key: &[u8]) -> Result<Token, Refusal> {
        check_key(key.len())?;
        let token = self.topology.ring().token(key);
        if self.owns(token.partition()) { Ok(token) } else { Err(wrong_shard()) }
    }

    pub(super) fn check_value(&self, bytes: usize) -> Result<(), Refusal> {
        let bytes_max = self.config.limits.value_bytes_max;
        if bytes > bytes_max as usize {
            return Err(Refusal::ValueTooLarge { bytes: bytes as u64, bytes_max: u64::from(bytes_max) });
        }
        Ok(())
    }
}

pub(super) fn check_key(bytes: usize) -> Result<(), Refusal> {
    if bytes == 0 || bytes > KEY_BYTES_MAX {
        return Err(Refusal::KeyLength { bytes: bytes as u64, bytes_max: KEY_BYTES_MAX as u64 });
    }
    Ok(())
}

pub(super) fn overloaded(limit: &str) -> Refusal {
    Refusal::Overloaded { limit: limit.to_owned() }
}

/// The request was sent to the wrong shard. Not `NotReplica`: that would discard a hint.
pub(super) fn wrong_shard() -> Refusal {
    Refusal::Unsupported { what: "the partition belongs to another shard of this node".to_owned() }
}
