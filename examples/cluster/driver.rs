//! Drives the coordinator, which is a state machine without I/O. Requests, replies and the time go in as calls, and what has to
//! be sent, stored or answered comes out as effects.
//!
//! This miniature runs one request at a time. The real driver is `crates/node/src/requests.rs` within the loop of
//! `crates/server/src/shard`, and has thousands in flight.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use quorate_coordinator::machine::{ClientWrite, Coordinator, Effect};
use quorate_coordinator::{
    CoordinatorConfig, Head, Liveness, Origin, Tag, WriteReply, WriteResult, WriteVersion,
};
use quorate_ring::Ring;
use quorate_store::hints::{HintLogs, HintOptions};
use quorate_store::{Hint, HintNumber};
use quorate_transport::Transport;
use quorate_types::{
    KeyedRecord, KeyspacePolicy, Mono, NodeId, Now, ReadOutcome, SessionId, Timestamp, Version, WriteOutcome,
};
use quorate_wal::StdIo;
use quorate_wire::{Purpose, ResponseBody};
use tokio::time::{Instant, timeout_at};

use super::link::{Link, Reply};
use super::{KEYSPACE, Result, TIMEOUT, name};

pub(crate) struct Driver {
    node: NodeId,
    ring: Arc<Ring>,
    coordinator: Coordinator,
    effects: Vec<Effect>,
    transport: Box<dyn Transport>,
    links: Links,
    hints: HintLogs,
    started: Instant,
    started_wall_ms: u64,
    requests: u16,
}

/// A replica counts as alive while its link is open. A real node also sends pings (`crates/node/src/peers.rs`).
#[derive(Default)]
struct Links(BTreeMap<NodeId, Link>);

impl Liveness for Links {
    fn is_alive(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    fn read_p99(&self, _: NodeId) -> Option<Duration> {
        None
    }
}

impl Driver {
    /// A coordinator on `node` without any link. It keeps hints in `dir`, the data directory of that node.
    pub(crate) fn new(
        node: NodeId,
        ring: &Arc<Ring>,
        policy: KeyspacePolicy,
        dir: &Path,
        transport: Box<dyn Transport>,
    ) -> Result<Driver> {
        let mut config = CoordinatorConfig::new(node);
        config.keyspaces.insert(KEYSPACE, policy);
        config.background_timeout = TIMEOUT;
        Ok(Driver {
            node,
            ring: Arc::clone(ring),
            coordinator: Coordinator::new(config, Arc::clone(ring)),
            effects: Vec::new(),
            transport,
            links: Links::default(),
            hints: HintLogs::open(StdIo::shared(), dir, HintOptions::default())?,
            started: Instant::now(),
            started_wall_ms: StdIo::shared().unix_ms(),
            requests: 0,
        })
    }

    pub(crate) async fn connect(&mut self, replica: NodeId, addr: &str) -> Result<()> {
        let link = Link::dial(&*self.transport, addr, replica, self.ring.hash()).await?;
        self.links.0.insert(replica, link);
        Ok(())
    }

    pub(crate) async fn put(&mut self, key: &'static str, value: &'static str) -> Result<Report> {
        let (now, write) = (self.now(), ClientWrite::put(self.next_head(key), value.into()));
        // The real clock also stays ahead of its peers and of its earlier runs (`crates/node/src/clock.rs`).
        let version = Version::new(Timestamp::from_parts(now.wall_ms, self.requests), self.node);
        self.coordinator.start_write(now, &self.links, write, WriteVersion::New(version), &mut self.effects);
        self.finish_request().await
    }

    pub(crate) async fn get(&mut self, key: &'static str) -> Result<Report> {
        let (now, head) = (self.now(), self.next_head(key));
        self.coordinator.start_read(now, &self.links, head, &mut self.effects);
        self.finish_request().await
    }

    /// Sends `target` its hints one by one, and returns their number.
    ///
    /// The real delivery is `crates/node/src/background/hints.rs`. It begins by itself when the target is back, and sends whole
    /// pages as fast as the target allows.
    pub(crate) async fn deliver_hints(&mut self, target: NodeId) -> Result<usize> {
        let link = self.links.0.get_mut(&target).ok_or("the target of the hints is down")?;
        let hints = self.hints.page(target, HintNumber(0), usize::MAX)?;
        let count = hints.len();
        for (number, Hint { keyspace, key, record, .. }) in hints {
            let write = KeyedRecord { keyspace, token: self.ring.token(&key), key, record };
            link.write_and_wait(write, Purpose::Hint).await?;
            // Only now may the hint go. A crash before this delivers it twice, which changes nothing at the replica.
            self.hints.delivered(target, number)?;
        }
        Ok(count)
    }

    /// Runs until the coordinator is idle. The answer comes earlier: slower replicas, repairs and hints follow it.
    async fn finish_request(&mut self) -> Result<Report> {
        let mut report = Report::default();
        loop {
            // A write to a replica that is down has its result at once, which can cause further effects.
            while !self.effects.is_empty() {
                for effect in std::mem::take(&mut self.effects) {
                    self.carry_out(effect, &mut report)?;
                }
            }
            if self.coordinator.in_flight().is_idle() {
                return Ok(report);
            }
            self.pass_next_event().await;
        }
    }

    fn carry_out(&mut self, effect: Effect, report: &mut Report) -> Result<()> {
        match effect {
            Effect::Write { to, handle, write, purpose, .. } => {
                if purpose == Purpose::Repair {
                    report.repaired.push(to);
                }
                match self.links.0.get_mut(&to) {
                    Some(link) => link.send_write(handle, write, purpose)?,
                    None => self.pass_reply(Reply::Write(WriteReply::new(to, handle, WriteResult::Lost))),
                }
            }
            Effect::Read { to, handle, keyspace, key, full, .. } => {
                if let Some(link) = self.links.0.get(&to) {
                    link.send_read(handle, keyspace, key, full)?;
                }
            }
            Effect::Hint { target, hint: KeyedRecord { keyspace, key, record, .. }, .. } => {
                let created_wall_ms = self.now().wall_ms;
                self.hints.append(target, &Hint { keyspace, key, record, created_wall_ms })?;
                for (_, synced) in self.hints.sync() {
                    synced?;
                }
                report.hinted.push(target);
            }
            Effect::Answer { response, .. } => report.answer = Some(response.body),
            other => return Err(format!("this example does not carry out {other:?}").into()),
        }
        Ok(())
    }

    /// Waits for a reply, the end of a link or the coordinator's timer, and passes that to the coordinator.
    async fn pass_next_event(&mut self) {
        let timer = self.coordinator.next_timer().unwrap_or(self.now().mono + TIMEOUT);
        let receives = self.links.0.values_mut().map(|link| Box::pin(link.receive()));
        let event = timeout_at(self.started + timer.since(Mono(0)), select_all(receives)).await;
        match event.map(|(received, ..)| received) {
            Ok(replies) => replies.into_iter().for_each(|reply| self.pass_reply(reply)),
            Err(_) => self.coordinator.on_tick(self.now(), &self.links, &mut self.effects),
        }
    }

    fn pass_reply(&mut self, reply: Reply) {
        let (now, effects) = (self.now(), &mut self.effects);
        match reply {
            Reply::Write(reply) => self.coordinator.on_write_result(now, &self.links, reply, effects),
            Reply::Read(reply) => self.coordinator.on_read_reply(now, &self.links, reply, effects),
            Reply::Down(node) => {
                self.links.0.remove(&node);
                self.coordinator.on_peer_down(now, &self.links, node, effects);
            }
        }
    }

    /// The ring hashes the key to its token, from which the coordinator finds the replicas.
    fn next_head(&mut self, key: &'static str) -> Head {
        self.requests += 1;
        let (number, tag) = (self.requests.into(), Tag::default());
        let origin = Origin { connection: 1, session: SessionId(1), number, tag };
        Head::new(origin, KEYSPACE, key.into(), self.ring.token(key.as_bytes()), self.now().mono + TIMEOUT)
    }

    fn now(&self) -> Now {
        let elapsed = self.started.elapsed();
        Now { mono: Mono(0) + elapsed, wall_ms: self.started_wall_ms + elapsed.as_millis() as u64 }
    }
}

/// What the coordinator has done for one request.
#[derive(Default)]
pub(crate) struct Report {
    answer: Option<ResponseBody>,
    repaired: Vec<NodeId>,
    hinted: Vec<NodeId>,
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.answer {
            Some(ResponseBody::Write(WriteOutcome::Written { acked, .. })) => {
                write!(out, "answered after {acked} acknowledgements")?;
            }
            Some(ResponseBody::Read(ReadOutcome::Found { record })) => {
                write!(out, "found {}", record.value.as_deref().unwrap_or_default().escape_ascii())?;
            }
            other => write!(out, "{other:?}")?,
        }
        self.repaired.iter().try_for_each(|&node| write!(out, ", then repaired {}", name(node)))?;
        self.hinted.iter().try_for_each(|&node| write!(out, ", then stored a hint for {}", name(node)))
    }
}
