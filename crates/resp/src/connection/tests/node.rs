//! A fake node that stores records in a map.

mod transactions;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{KeyState, run_program};
use quorate_types::{
    ClusterId, Direction, Expiry, Generation, KeyspaceId, Level, Limit, NodeId, Now, PageStart, PartitionId,
    ReadOutcome, Receipt, Record, Refusal, Timestamp, Token, Version, WriteOutcome,
};
use quorate_wire::{
    self as wire, Changed, CopyView, Executed, ExpiryRequest, Explanation, FailedIn, KeyspaceStatus,
    NodeStatus, PageOutcome, Program, RangeRequest, ReplicaView, Request, RequestBody, Response,
    ResponseBody, WalStatus,
};

use crate::{
    ClusterEndpoint, ClusterMap, CommandTotals, Connection, Counts, DriverReply, DriverRequest, Effects,
    Limits, Peer, ServerInfo, Settings,
};

pub const SEED: u64 = 7;
const WALL_MS: u64 = 1_700_000_000_000;

/// How writes fail.
#[derive(Clone, Copy, Debug)]
pub enum Failure {
    TimedOut,
    Unavailable,
    UnavailableFor(&'static str),
    Indeterminate,
}

/// A connection and its node. Requests wait until [`TestClient::answer`] or are answered at once by [`TestClient::call`].
pub struct TestClient {
    pub connection: Connection,
    settings: Arc<Settings>,
    pub waiting: VecDeque<Request>,
    pub asked: u64,
    pub counts: Counts,
    totals: Arc<CommandTotals>,
    records: BTreeMap<Bytes, Record>,
    stamps: u64,
    failure: Option<Failure>,
    write_level: Option<Level>,
    write_version: Option<Version>,
    /// Replicas that have everything, of three.
    pub caught_up: usize,
    /// Nodes that are down.
    pub down: Vec<NodeId>,
    /// Time since [`now`].
    pub passed: Duration,
    /// The receipt of the next response.
    pub receipt: Option<Box<Receipt>>,
    /// The answer to each request for a range.
    pub refusal_of_ranges: Option<Refusal>,
}

pub fn now() -> Now {
    Now { wall_ms: WALL_MS, ..Now::default() }
}

fn endpoint(node: u32) -> ClusterEndpoint {
    ClusterEndpoint { node: NodeId(node), host: format!("10.0.0.{node}"), port: 7379 }
}

impl TestClient {
    pub fn new() -> TestClient {
        TestClient::with(Limits::default(), None)
    }

    pub fn with(limits: Limits, password: Option<&str>) -> TestClient {
        TestClient::of(Settings {
            limits,
            keyspace: KeyspaceId::of_name("default"),
            hash_seed: SEED,
            read: None,
            write: None,
            password: password.map(|password| password.as_bytes().to_vec()),
            cluster: None,
            about: ServerInfo {
                node: "n1".into(),
                keyspace: "default".into(),
                partitions_held: [("default".into(), 4096)].into(),
                replicas: 3,
                ..ServerInfo::default()
            },
        })
    }

    /// In a cache of 1 MiB, whose arguments may be twice as large as its values.
    pub fn of_cache(value_bytes_max: usize) -> TestClient {
        let mut settings = (*TestClient::new().settings).clone();
        settings.limits.value_bytes_max = value_bytes_max;
        settings.limits.argument_bytes_max = 2 * value_bytes_max as u32;
        settings.about.cache_bytes_max = Some(1 << 20);
        TestClient::of(settings)
    }

    pub fn of_ordered() -> TestClient {
        let mut settings = (*TestClient::new().settings).clone();
        settings.about.is_ordered = true;
        TestClient::of(settings)
    }

    /// Connected to node 1 of three with cluster support.
    pub fn of_cluster() -> TestClient {
        let mut client = TestClient::new();
        client.goes_to(1);
        client
    }

    /// From here on the client speaks to node `own` of these three.
    pub fn goes_to(&mut self, own: u32) {
        let others = (1..=3).rev().filter(|node| *node != own).map(endpoint).collect();
        let cluster = Some(ClusterMap::new(ClusterId(0xc), endpoint(own), others));
        self.settings = Arc::new(Settings { cluster, ..(*self.settings).clone() });
        self.reconnect();
    }

    /// The members change while the client stays connected.
    pub fn set_members(&mut self, nodes: &[u32]) {
        let endpoints = nodes.iter().copied().map(endpoint).collect();
        let cluster = self.settings.cluster.as_ref().map(|map| map.with_endpoints(endpoints));
        self.connection.set_settings(Arc::new(Settings { cluster, ..(*self.settings).clone() }));
    }

    /// Gives the connection another keyspace, as the driver does for a `SELECT`.
    pub fn switch_to(&mut self, keyspace: KeyspaceId) {
        self.connection.set_settings(Arc::new(Settings { keyspace, ..(*self.settings).clone() }));
    }

    fn of(settings: Settings) -> TestClient {
        let (settings, totals) = (Arc::new(settings), Arc::default());
        let mut connection = Connection::new(Arc::clone(&settings), peer(), now());
        connection.set_statistics(Arc::clone(&totals), Arc::default());
        TestClient {
            connection,
            totals,
            settings,
            waiting: VecDeque::new(),
            asked: 0,
            counts: Counts::default(),
            records: BTreeMap::new(),
            stamps: 0,
            failure: None,
            write_level: None,
            write_version: None,
            caught_up: 3,
            down: Vec::new(),
            passed: Duration::ZERO,
            receipt: None,
            refusal_of_ranges: None,
        }
    }

    pub fn reconnect(&mut self) {
        self.connection = Connection::new(Arc::clone(&self.settings), peer(), now());
    }

    pub fn fail_writes(&mut self, failure: Failure) {
        self.failure = Some(failure);
    }

    /// The version that the last write of a value was to have.
    pub fn last_write_version(&self) -> Option<Version> {
        self.write_version
    }

    pub fn last_write_level(&self) -> Option<Level> {
        self.write_level
    }

    /// Scans to the end from `cursor`, each call over another connection, as if to another node: the keys in order, and
    /// the cursors.
    pub fn scans(&mut self, cursor: &str, options: &str) -> (Vec<String>, Vec<u64>) {
        let (mut cursor, mut found, mut cursors) = (cursor.to_owned(), Vec::new(), Vec::new());
        loop {
            self.reconnect();
            let reply = self.call(&format!("SCAN {cursor} {options}"));
            let mut lines =
                reply.split("\r\n").filter(|line| !line.starts_with(['*', '$']) && !line.is_empty());
            cursor = lines.next().unwrap().to_owned();
            found.extend(lines.map(str::to_owned));
            cursors.push(cursor.parse().unwrap());
            assert!(cursors.len() < 1_000, "the cursor stands still at {cursor}");
            if cursor == "0" {
                found.sort_unstable();
                return (found, cursors);
            }
        }
    }

    /// Sends a line and answers all its requests. Returns the reply.
    pub fn call(&mut self, line: &str) -> String {
        self.sends(Bytes::from(format!("{line}\r\n")));
        self.answer_all();
        self.output()
    }

    pub fn sends(&mut self, bytes: Bytes) {
        let mut effects = Effects::default();
        self.connection.on_bytes(self.then(), bytes, &mut effects);
        self.take(effects);
    }

    fn then(&self) -> Now {
        Now { mono: now().mono + self.passed, ..now() }
    }

    /// Advances the time and ticks the connection.
    pub fn passes(&mut self, ms: u64) {
        self.passed += Duration::from_millis(ms);
        let mut effects = Effects::default();
        self.connection.on_tick(self.then(), &mut effects);
        self.take(effects);
    }

    /// The client sends no more.
    pub fn finishes(&mut self) {
        let mut effects = Effects::default();
        self.connection.on_eof(self.then(), &mut effects);
        self.take(effects);
    }

    /// How often its commands have hit `limit`.
    pub fn hits(&self, limit: Limit) -> usize {
        self.counts.limits.iter().filter(|hit| **hit == limit).count()
    }

    /// The replies so far, taken out as if they were sent.
    pub fn output(&mut self) -> String {
        let output = self.connection.output().split();
        let mut effects = Effects::default();
        self.connection.on_sent(self.then(), &mut effects);
        self.take(effects);
        String::from_utf8_lossy(&output).into_owned()
    }

    pub fn answer_all(&mut self) {
        while !self.waiting.is_empty() {
            self.answer(0);
        }
    }

    /// Answers the `at`-th of those that wait.
    pub fn answer(&mut self, at: usize) {
        let ask = self.waiting.remove(at).unwrap();
        let body = self.executed(ask.body);
        self.respond(ask.number, body);
    }

    /// Answers the oldest request with `body`, and returns the request.
    pub fn answer_with(&mut self, body: ResponseBody) -> RequestBody {
        let ask = self.waiting.pop_front().unwrap();
        self.respond(ask.number, body);
        ask.body
    }

    fn respond(&mut self, number: u64, body: ResponseBody) {
        let response = Response { number, body, receipt: self.receipt.take() };
        let mut effects = Effects::default();
        self.connection.on_response(self.then(), response, &mut effects);
        self.take(effects);
    }

    pub fn take(&mut self, mut effects: Effects) {
        self.totals.take_from(&mut effects.commands);
        self.asked += effects.asks.len() as u64;
        self.waiting.extend(effects.asks);
        self.counts.splits += effects.counts.splits;
        self.counts.errors += effects.counts.errors;
        self.counts.refused += effects.counts.refused;
        self.counts.limits.extend_from_slice(&effects.counts.limits);
        self.counts.cross_protocol += effects.counts.cross_protocol;
        for (number, request) in effects.driver_requests {
            let mut more = Effects::default();
            let facts = self.connection.client_info();
            let reply = match request {
                DriverRequest::Clients(filter) => {
                    DriverReply::Clients(filter.matches(&facts).then_some(facts).into_iter().collect())
                }
                DriverRequest::LoginFailed { .. } => DriverReply::LoginFailed,
                // Databases and channels are tested on real nodes.
                DriverRequest::Select { .. } | DriverRequest::Reset => DriverReply::Selected,
                DriverRequest::SetNotifications { .. } => DriverReply::Altered(Ok(())),
                DriverRequest::Subscriptions(change) => {
                    DriverReply::Subscriptions(crate::Subscriptions::default().change(0, change))
                }
                DriverRequest::Broadcast(_) | DriverRequest::OwnChannels(_) => {
                    DriverReply::Broadcast(quorate_wire::BroadcastReply::default())
                }
                DriverRequest::Down => DriverReply::Down(self.down.clone()),
                DriverRequest::Kill(filter) => DriverReply::Killed(u64::from(filter.matches(&facts))),
            };
            self.connection.on_driver_reply(self.then(), number, &reply, &mut more);
            self.take(more);
        }
    }

    fn executed(&mut self, body: RequestBody) -> ResponseBody {
        match body {
            RequestBody::Get { key, .. } => ResponseBody::Read(self.read(&key)),
            RequestBody::Exists { key, .. } => {
                let mut outcome = self.read(&key);
                if let ReadOutcome::Found { record } = &mut outcome {
                    record.value = Some(Bytes::new());
                }
                ResponseBody::Read(outcome)
            }
            RequestBody::Put { key, value, level, expiry, version, .. } => {
                (self.write_level, self.write_version) = (level, version);
                let kept = self.records.get(&key).map(|record| record.expiry);
                let version = self.stamp();
                let expiry = match (expiry, kept) {
                    (ExpiryRequest::Keep, Some(expiry)) => expiry,
                    (expiry, _) => Expiry { version, at_ms: at_ms(expiry) },
                };
                self.written(key, Record { version, value: Some(value), expiry })
            }
            RequestBody::Delete { key, level, .. } => {
                self.write_level = level;
                let version = self.stamp();
                self.written(key, Record::tombstone(version))
            }
            RequestBody::Expire { key, expiry, .. } => match self.read(&key) {
                ReadOutcome::Found { mut record } => {
                    record.expiry = Expiry { version: self.stamp(), at_ms: at_ms(expiry) };
                    self.written(key, record)
                }
                other => ResponseBody::Read(other),
            },
            RequestBody::Truncate { level, force, .. } => {
                assert!(!force, "no client of Redis insists on it");
                self.write_level = level;
                self.records.clear();
                let (version, expires_at_ms) = (self.stamp(), None);
                ResponseBody::Write(WriteOutcome::Written { version, expires_at_ms, acked: 3, required: 2 })
            }
            RequestBody::Scan { partition, start, limit, scope, .. } => {
                ResponseBody::Page(self.scan(partition, &start, limit, &scope.further))
            }
            RequestBody::Range(_) if let Some(why) = self.refusal_of_ranges.clone() => {
                ResponseBody::Failed(FailedIn::Scan, wire::Failure::Refused(why))
            }
            RequestBody::Range(request) => ResponseBody::Page(self.range(&request)),
            RequestBody::Explain { key, .. } => ResponseBody::Explain(Box::new(self.explained(&key))),
            RequestBody::Status => ResponseBody::Status(Box::new(self.status())),
            RequestBody::Program { program, .. } if program.any_keys.is_some() => self.transact(&program),
            RequestBody::Program { key, program, .. } => self.run(key.as_ref(), &program),
            RequestBody::Change { key, commands, .. } => self.change(Some(key), |state| {
                let results = state.run_all(&commands);
                ResponseBody::Changed(Box::new(Changed {
                    results,
                    is_written: state.is_written,
                    ..Changed::default()
                }))
            }),
            other => {
                panic!("unexpected request: {other:?}")
            }
        }
    }

    /// A page with as many further partitions as fit. It ignores the prefix.
    fn scan(
        &self,
        first: PartitionId,
        start: &PageStart,
        limit: u32,
        offered: &[PartitionId],
    ) -> PageOutcome {
        let page = self.page(first, start, limit);
        let PageOutcome::Page { entries, next: None } = page else { return page };
        let mut found = entries.len();
        let further = offered.iter().map_while(|&partition| {
            let PageOutcome::Page { entries, next: None } = self.page(partition, &PageStart::First, limit)
            else {
                return None;
            };
            found += entries.len();
            (found <= limit as usize).then_some((partition, entries))
        });
        let further: Box<[_]> = further.collect();
        PageOutcome::WithFurther { entries, is_cut: further.len() < offered.len(), further }
    }

    /// A page that examines at most 100 keys.
    fn range(&self, request: &RangeRequest) -> PageOutcome {
        let mut all: Vec<_> = self.records.iter().filter(|(key, _)| request.range.contains(key)).collect();
        if request.range.direction() == Direction::Descending {
            all.reverse();
        }
        let examined = &all[..all.len().min(100).min(request.limit as usize)];
        let live = examined.iter().filter(|(_, record)| record.value.is_some());
        let next = examined.last().filter(|_| examined.len() < all.len()).map(|(key, _)| (*key).clone());
        PageOutcome::Page {
            entries: live.map(|&(key, record)| (key.clone(), record.clone())).collect(),
            next,
        }
    }

    /// Runs a program, whatever it watches.
    fn run(&mut self, key: Option<&Bytes>, program: &Program) -> ResponseBody {
        self.change(key.cloned(), |state| {
            let output =
                run_program(program, key.map(|key| &key[..]), state, &mut super::scripts::environment());
            ResponseBody::Executed(Box::new(Executed::new(output, state.is_written, None)))
        })
    }

    fn change(
        &mut self,
        key: Option<Bytes>,
        run: impl FnOnce(&mut KeyState) -> ResponseBody,
    ) -> ResponseBody {
        let record = key.as_ref().and_then(|key| self.records.get(key)).filter(|it| !it.is_expired(WALL_MS));
        let mut state = KeyState {
            value: record.and_then(|record| record.value.clone()),
            expires_at_ms: record.and_then(|record| record.expiry.at_ms),
            wall_ms: WALL_MS,
            value_bytes_max: 1 << 20,
            ..KeyState::default()
        };
        let response = run(&mut state);
        if let Some(key) = key.filter(|_| state.is_written) {
            let version = self.stamp();
            let expiry = Expiry { version, at_ms: state.expires_at_ms };
            let outcome = self.written(key, Record { version, value: state.value, expiry });
            if !matches!(outcome, ResponseBody::Write(WriteOutcome::Written { .. })) {
                return outcome;
            }
        }
        response
    }

    fn read(&self, key: &Bytes) -> ReadOutcome {
        match self.records.get(key) {
            None => ReadOutcome::NotFound { expired: None },
            Some(record) if record.value.is_none() => ReadOutcome::Deleted { version: record.version },
            Some(record) if record.is_expired(WALL_MS) => {
                ReadOutcome::NotFound { expired: Some(record.version) }
            }
            Some(record) => ReadOutcome::Found { record: record.clone() },
        }
    }

    fn explained(&self, key: &Bytes) -> Explanation {
        let newest = self.records.get(key).map_or(CopyView::Absent, |record| match &record.value {
            Some(value) => CopyView::Present {
                version: record.version,
                expiry: record.expiry,
                value_bytes: value.len() as u32,
            },
            None => CopyView::Tombstone { version: record.version },
        });
        let replica = |at: usize| ReplicaView {
            node: NodeId(at as u32 + 1),
            alive: true,
            elapsed_us: 100,
            copy: if at < self.caught_up { newest.clone() } else { CopyView::Silent },
            hints_here: 0,
        };
        let token = Token::of(key, SEED);
        let replicas = (0..3).map(replica).collect();
        Explanation { token, partition: token.partition(), n: 3, replicas, winner: None }
    }

    fn stamp(&mut self) -> Version {
        self.stamps += 1;
        Version::new(Timestamp::from_parts(WALL_MS, self.stamps as u16), NodeId(1))
    }

    fn written(&mut self, key: Bytes, record: Record) -> ResponseBody {
        let version = record.newest();
        let failed = |failure| ResponseBody::Failed(FailedIn::Write, failure);
        let unavailable = wire::Failure::Unavailable { required: 2, alive: 1 };
        let outcome = match self.failure {
            Some(Failure::Indeterminate) => WriteOutcome::Indeterminate {
                acked: 1,
                required: 2,
                version: Some(version),
                expires_at_ms: None,
            },
            Some(Failure::TimedOut) => {
                return failed(wire::Failure::Refused(Refusal::NewestUnknown { answered: 1, required: 2 }));
            }
            Some(Failure::Unavailable) => return failed(unavailable),
            Some(Failure::UnavailableFor(one)) if key == one => return failed(unavailable),
            _ => {
                let expires_at_ms = record.expiry.at_ms;
                self.records.insert(key, record);
                WriteOutcome::Written { version, expires_at_ms, acked: 2, required: 2 }
            }
        };
        ResponseBody::Write(outcome)
    }

    fn page(&self, partition: PartitionId, start: &PageStart, limit: u32) -> PageOutcome {
        let token = |key: &Bytes| Token::of(key, SEED);
        let behind = |key: &Bytes| match start {
            PageStart::First => true,
            PageStart::After(after) => (token(key), key) > (token(after), after),
            PageStart::At(from) => token(key) >= *from,
        };
        let mut keys: Vec<&Bytes> =
            self.records.keys().filter(|key| token(key).partition() == partition && behind(key)).collect();
        keys.sort_unstable_by_key(|key| (token(key), (*key).clone()));
        let next = (keys.len() > limit as usize).then(|| keys[limit as usize - 1].clone());
        let live = |key: &&Bytes| matches!(self.read(key), ReadOutcome::Found { .. });
        let shown = keys.into_iter().take(limit as usize).filter(live);
        PageOutcome::Page {
            entries: shown.map(|key| (key.clone(), self.records[key].clone())).collect(),
            next,
        }
    }

    fn status(&self) -> NodeStatus {
        let keys = self.records.values().filter(|record| record.value.is_some()).count() as u64;
        let expiring = self.records.values().filter(|record| record.expiry.at_ms.is_some()).count() as u64;
        let is_live = |key: &&Bytes| matches!(self.read(key), ReadOutcome::Found { .. });
        let expired = keys - self.records.keys().filter(is_live).count() as u64;
        let keyspace = KeyspaceStatus {
            id: self.settings.keyspace,
            name: "default".into(),
            n: 1,
            keys,
            tombstones: 0,
            bytes: 10,
            expiring,
            expired,
            ..KeyspaceStatus::default()
        };
        NodeStatus {
            node: NodeId(1),
            name: "n1".into(),
            cluster: ClusterId(1),
            generation: Generation(1),
            uptime_ms: 5_000,
            shards: 1,
            ring_hash: 1,
            peers: Vec::new(),
            keyspaces: vec![keyspace],
            hints: Vec::new(),
            wal: WalStatus::default(),
            counters: vec![("resp_commands".into(), 9), ("process_resident_bytes".into(), 4_096)],
            ..NodeStatus::default()
        }
    }
}

fn peer() -> Peer {
    Peer { id: 5, addr: "10.0.0.1:9".into(), local_addr: "10.0.0.2:7379".into() }
}

fn at_ms(expiry: ExpiryRequest) -> Option<u64> {
    match expiry {
        ExpiryRequest::Never | ExpiryRequest::Keep | ExpiryRequest::KeyspaceDefault => None,
        ExpiryRequest::TtlMs(ttl) => Some(WALL_MS + ttl),
        ExpiryRequest::AtMs(at) => Some(at),
    }
}
