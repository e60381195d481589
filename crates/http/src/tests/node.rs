//! A fake node that stores records in a map.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_status::{ClusterStatus, sample};
use quorate_types::{
    KeyspaceId, NodeId, NodeTiming, ReadOutcome, ReadRepair, Receipt, Record, SpanId, Timestamp, Trace,
    Version, WriteOutcome,
};
use quorate_wire::{ExpiryRequest, PageOutcome, Request, RequestBody, Response, ResponseBody};
use tokio::sync::oneshot;

use crate::feed::Feed;
use crate::hosts::Hosts;
use crate::names::Names;
use crate::node::{
    BoxFuture, Counter, InFlight, MetricsError, MetricsFuture, Node, ServerInfo, TopologyStatus,
};

/// The fake's wall clock when nothing has been written.
pub(crate) const WALL_MS: u64 = 1_795_160_463_000;
pub(crate) const N1: NodeId = NodeId(0x1f2e_3d4c);

pub(crate) struct FakeNode {
    pub(crate) records: Mutex<BTreeMap<(KeyspaceId, Bytes), Record>>,
    /// Responses to the next requests; `None`: no response.
    pub(crate) instead: Mutex<VecDeque<Option<ResponseBody>>>,
    pub(crate) asked: Mutex<Vec<Request>>,
    /// Their traces.
    pub(crate) traces: Mutex<Vec<Option<Trace>>>,
    /// The number of spans created.
    spans: Mutex<u64>,
    /// How often the status of the cluster was requested.
    pub(crate) views: Mutex<u64>,
    own_statuses: Mutex<u64>,
    pub(crate) counts: Mutex<Vec<Counter>>,
    pub(crate) unready: Mutex<Vec<String>>,
    pub(crate) hung: Mutex<Vec<String>>,
    /// The error of the next request for metrics.
    pub(crate) unmeasured: Mutex<Option<MetricsError>>,
    /// If set, requests are put here and not answered.
    pub(crate) held: Mutex<Option<Vec<Held>>>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) reached: Mutex<Vec<(&'static str, u64)>>,
}

/// Events that the fake keeps.
pub(crate) const EVENTS_KEPT: usize = 4;

impl Default for FakeNode {
    fn default() -> FakeNode {
        FakeNode {
            records: Mutex::default(),
            instead: Mutex::default(),
            asked: Mutex::default(),
            traces: Mutex::default(),
            spans: Mutex::default(),
            views: Mutex::default(),
            own_statuses: Mutex::default(),
            counts: Mutex::default(),
            unready: Mutex::default(),
            hung: Mutex::default(),
            unmeasured: Mutex::default(),
            held: Mutex::default(),
            feed: Arc::new(Feed::new(info().generation, EVENTS_KEPT)),
            reached: Mutex::default(),
        }
    }
}

/// A request, and the sender of its response.
pub(crate) type Held = (Request, oneshot::Sender<Response>);

pub(crate) fn info() -> ServerInfo {
    ServerInfo {
        node: "n1".to_owned(),
        cluster: "demo".to_owned(),
        version: "0.1.0".to_owned(),
        generation: 3,
        keyspace: "default".to_owned(),
        hosts: Hosts::new([127, 0, 0, 1].into(), ["h", "a"]),
    }
}

impl FakeNode {
    pub(crate) fn respond_with(&self, body: ResponseBody) {
        self.instead.lock().unwrap().push_back(Some(body));
    }

    pub(crate) fn ends(&self) {
        self.instead.lock().unwrap().push_back(None);
    }

    /// The last request.
    pub(crate) fn last(&self) -> Request {
        self.asked.lock().unwrap().last().unwrap().clone()
    }

    pub(crate) fn counted(&self, what: Counter) -> usize {
        self.counts.lock().unwrap().iter().filter(|known| **known == what).count()
    }

    fn answer(&self, request: &Request) -> ResponseBody {
        match request.body.clone() {
            RequestBody::Get { keyspace, key, .. } => {
                let outcome = match self.records.lock().unwrap().get(&(keyspace, key)) {
                    Some(record) if record.value.is_some() => ReadOutcome::Found { record: record.clone() },
                    Some(record) => ReadOutcome::Deleted { version: record.version },
                    None => ReadOutcome::NotFound { expired: None },
                };
                ResponseBody::Read(outcome)
            }
            RequestBody::Put { keyspace, key, expiry, .. }
            | RequestBody::CausalWrite { keyspace, key, value: Some(_), expiry, .. } => {
                let value = request.body.value().unwrap().clone();
                let at = match expiry {
                    ExpiryRequest::TtlMs(ms) if expiry != ExpiryRequest::KeyspaceDefault => {
                        Some(WALL_MS + ms)
                    }
                    ExpiryRequest::AtMs(at) => Some(at),
                    _ => None,
                };
                self.write((keyspace, key), |version| Record::put(version, value, at), at)
            }
            RequestBody::Delete { keyspace, key, .. } => self.write((keyspace, key), Record::tombstone, None),
            RequestBody::Truncate { keyspace, .. } => {
                let mut records = self.records.lock().unwrap();
                records.retain(|(held, _), _| *held != keyspace);
                let version = Version::new(Timestamp::from_parts(WALL_MS, 9), N1);
                ResponseBody::Write(WriteOutcome::Written {
                    version,
                    expires_at_ms: None,
                    acked: 2,
                    required: 2,
                })
            }
            RequestBody::Scan { scope, .. } => {
                let further = scope.further.iter().map(|partition| (*partition, Vec::new())).collect();
                ResponseBody::Page(PageOutcome::WithFurther { entries: Vec::new(), further, is_cut: false })
            }
            other => panic!("not asked here: {other:?}"),
        }
    }

    fn write(
        &self,
        place: (KeyspaceId, Bytes),
        record: impl FnOnce(Version) -> Record,
        expires_at_ms: Option<u64>,
    ) -> ResponseBody {
        let mut records = self.records.lock().unwrap();
        let newest = records.values().map(|record| record.version.timestamp.0).max();
        let first = Timestamp::from_parts(WALL_MS, 0).0;
        let version = Version::new(Timestamp(newest.map_or(first, |newest| newest + 1)), N1);
        records.insert(place, record(version));
        ResponseBody::Write(WriteOutcome::Written { version, expires_at_ms, acked: 2, required: 2 })
    }
}

pub(super) fn receipt() -> Receipt {
    Receipt {
        coordinator: N1,
        replicas: vec![N1, NodeId(2), NodeId(3)],
        queried: Vec::new(),
        answered: vec![NodeTiming { node: N1, elapsed_us: 400, version: None }],
        hinted: vec![NodeId(3)],
        refused: Vec::new(),
        repair: ReadRepair::None,
    }
}

impl Node for FakeNode {
    fn metrics(&self, under: InFlight) -> MetricsFuture {
        let full = self.unmeasured.lock().unwrap().take();
        Box::pin(async move {
            let InFlight { connections, requests, bodies_bytes } = under;
            let text = format!("under {connections} {requests} {bodies_bytes}\n# EOF\n");
            full.map_or(Ok(text), Err)
        })
    }

    fn cluster(&self) -> BoxFuture<'_, Option<ClusterStatus>> {
        Box::pin(async {
            *self.views.lock().unwrap() += 1;
            tokio::task::yield_now().await;
            Some(sample::cluster(4, &[3]))
        })
    }

    /// Between two calls, the node answers 100 requests in 5 s.
    fn own_status(&self) -> BoxFuture<'_, Option<ClusterStatus>> {
        let mut calls = self.own_statuses.lock().unwrap();
        *calls += 1;
        let (mut cluster, mut requests) = (sample::cluster(3, &[]), quorate_status::Requests::default());
        requests.latency[3] = 100 * *calls;
        let status = cluster.statuses[0].as_mut().unwrap();
        status.uptime_ms = 5_000 * *calls;
        requests.report(status);
        status.counters.push(("repair_acks".to_owned(), 5 * *calls));
        let repair = quorate_wire::RepairView { pulled_records: 10 * *calls, ..Default::default() };
        cluster.repairs.insert(status.node, repair);
        Box::pin(async { Some(cluster) })
    }

    fn names(&self) -> Arc<Names> {
        Arc::new(Names {
            nodes: [(N1, "n1".to_owned())].into(),
            keyspaces: ["default", "other"].map(str::to_owned).into(),
            ..Names::default()
        })
    }

    fn new_span(&self) -> Option<SpanId> {
        let mut spans = self.spans.lock().unwrap();
        *spans += 1;
        SpanId::new(spans.to_be_bytes())
    }

    fn submit(
        &self,
        request: Request,
        trace: Option<Trace>,
        _: Option<crate::ReplyClaim>,
    ) -> oneshot::Receiver<Response> {
        let (answer, answered) = oneshot::channel();
        self.traces.lock().unwrap().push(trace);
        self.asked.lock().unwrap().push(request.clone());
        if let Some(held) = self.held.lock().unwrap().as_mut() {
            held.push((request, answer));
            return answered;
        }
        if matches!(request.body, RequestBody::Unwatch { .. }) {
            return answered;
        }
        let instead = self.instead.lock().unwrap().pop_front();
        if let (RequestBody::Watch(watch), None) = (&request.body, &instead) {
            let waited = tokio::time::sleep(Duration::from_millis(watch.wait_ms.into()));
            tokio::spawn(async {
                waited.await;
                let _ = answer.send(Response {
                    number: 0,
                    body: ResponseBody::Watched(Box::default()),
                    receipt: None,
                });
            });
            return answered;
        }
        let body = match instead {
            Some(None) => return answered,
            Some(Some(body)) => body,
            None => self.answer(&request),
        };
        let mut receipt = request.want_receipt.then(|| Box::new(receipt()));
        if matches!(&request.body, RequestBody::Put { key, version: Some(_), .. } if key == "superseded") {
            receipt.get_or_insert_with(|| Box::new(self::receipt())).refused =
                vec![(NodeId(1), quorate_types::Refusal::RepeatSuperseded)];
        }
        let _ = answer.send(Response { number: request.number, body, receipt });
        answered
    }

    fn hung(&self) -> Vec<String> {
        self.hung.lock().unwrap().clone()
    }

    fn has_descriptor(&self) -> bool {
        true
    }

    fn topology(&self) -> TopologyStatus {
        TopologyStatus { epoch: 3, partitions_behind: 12, catch_up_seconds_left: Some(4) }
    }

    fn unready(&self) -> Vec<String> {
        self.unready.lock().unwrap().clone()
    }

    fn feed(&self) -> Arc<Feed> {
        Arc::clone(&self.feed)
    }

    fn limits_reached(&self) -> Vec<(&'static str, u64)> {
        self.reached.lock().unwrap().clone()
    }

    fn wall_ms(&self) -> u64 {
        WALL_MS
    }

    fn count(&self, what: Counter) {
        self.counts.lock().unwrap().push(what);
    }

    fn wait_while_paused(&self) {}
}
