//! Random requests that become steps before a run: those of loads, and those of the clients of caches and conversions.

use std::mem::take;

use quorate_types::Level;
use serde::{Deserialize, Serialize};

use super::{
    Action, CacheClients, ClientRequest, ConversionClients, Plan, RequestKind, Step, cache, conversions,
};
use crate::history::text;
use crate::random::{Stream, Streams};

/// A description of many random requests, which are drawn from the seed before the run begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Load {
    /// The time of the first request.
    pub from_ms: u64,
    /// The time of the last request.
    pub to_ms: u64,
    /// Requests per second.
    pub per_second: u64,
    /// The number of keys: `key-0`, `key-1`…
    pub keys: u64,
    /// The percentage of writes.
    pub writes_percent: u64,
    /// The percentage of deletions among the writes.
    pub deletes_percent: u64,
    /// The approximate size of the values.
    pub bytes: usize,
    /// The level of reads.
    #[serde(with = "text")]
    pub read: Level,
    /// The level of writes.
    #[serde(with = "text")]
    pub write: Level,
    /// The nodes that receive the requests; empty: all.
    pub by: Vec<usize>,
}

impl Default for Load {
    /// 50 requests per second for 5 s, half of them writes, eight keys, QUORUM.
    fn default() -> Load {
        Load {
            from_ms: 0,
            to_ms: 5_000,
            per_second: 50,
            keys: 8,
            writes_percent: 50,
            deletes_percent: 0,
            bytes: 0,
            read: Level::Quorum,
            write: Level::Quorum,
            by: Vec::new(),
        }
    }
}

/// Consistency levels. Each combination is a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grid {
    /// Levels of reads.
    #[serde(with = "text::list")]
    pub read: Vec<Level>,
    /// Levels of writes.
    #[serde(with = "text::list")]
    pub write: Vec<Level>,
}

/// The number of clients.
const CLIENTS: u64 = 8;
/// The first id of requests of loads.
const FIRST_ID: u64 = 1_000_000;
/// The first id of the requests of caches and conversions.
const FIRST_PERIODIC_ID: u64 = 1_000_000_000;
/// The mean number of truncations that the clients of one step request, at most.
const TRUNCATIONS_MAX: u64 = 5;

/// The key, level and operation of a request.
pub(super) type Drawn = (String, Level, RequestKind);

/// Clients that send a request at fixed intervals, each through a random node.
struct Periodic {
    client: u64,
    space: usize,
    every_ms: u64,
    for_ms: u64,
    truncate: bool,
    /// Draws the request with an id.
    request: fn(&mut Stream, u64) -> Drawn,
}

impl Periodic {
    /// Takes the requests out of a step. The step stays, because it tells the kind of its keyspace.
    fn take(action: &mut Action) -> Option<Periodic> {
        match action {
            Action::Cache(CacheClients { space, every_ms, for_ms, truncate }) => {
                let (space, every_ms, for_ms, truncate) = (*space, *every_ms, take(for_ms), *truncate);
                let (client, request) = (cache::CLIENT, cache::request);
                Some(Periodic { client, space, every_ms, for_ms, truncate, request })
            }
            Action::Conversion(ConversionClients { space, every_ms, for_ms, truncate }) => {
                let (space, every_ms, for_ms, truncate) = (*space, *every_ms, take(for_ms), *truncate);
                let (client, request) = (conversions::CLIENT, conversions::request);
                Some(Periodic { client, space, every_ms, for_ms, truncate, request })
            }
            _ => None,
        }
    }
}

impl Plan {
    /// The plan with the requests of its loads, and of the clients of its caches and conversions, as steps.
    #[must_use]
    pub fn with_loads_drawn(&self) -> Plan {
        let mut plan = self.clone();
        for (which, load) in take(&mut plan.loads).into_iter().enumerate() {
            plan.draw_load(which as u64, &load);
        }
        let periodic = |step: &mut Step| Some((step.at_ms, Periodic::take(&mut step.act)?));
        let (groups, mut id): (Vec<_>, _) =
            (plan.steps.iter_mut().filter_map(periodic).collect(), FIRST_PERIODIC_ID);
        for (from_ms, clients) in groups {
            id += plan.draw_periodic(id, from_ms, &clients);
        }
        // Stable: steps of one time stay in their order.
        plan.steps.sort_by_key(|step| step.at_ms);
        plan
    }

    /// Returns the number of requests.
    fn draw_periodic(&mut self, first_id: u64, from_ms: u64, clients: &Periodic) -> u64 {
        let mut draw = Streams::new(self.seed).stream("plan: periodic clients", &[first_id]);
        let (client, space, every_ms) = (clients.client, clients.space, clients.every_ms.max(1));
        let requests = clients.for_ms.min(self.run_ms.saturating_sub(from_ms)).div_ceil(every_ms);
        // docs/operations/topology.md: "It still serves requests at `ONE`"
        let needs_majority = self.membership.replace_after_ms.is_some()
            || self.steps.iter().any(|step| step.act.gives_up_members());
        for i in 0..requests {
            let (key, level, what) = if clients.truncate && draw.one_in((requests / TRUNCATIONS_MAX).max(120))
            {
                ("truncated".to_owned(), Level::Quorum, RequestKind::Truncate)
            } else {
                (clients.request)(&mut draw, first_id + i)
            };
            let level = if needs_majority && level == Level::One { Level::Quorum } else { level };
            let ask = ClientRequest::new(first_id + i, self.random_node(&mut draw), key, level, what);
            let time_left_ms = self.longest_deadline_ms();
            self.add_request(from_ms + i * every_ms, ClientRequest { client, space, time_left_ms, ..ask });
        }
        requests
    }

    fn draw_load(&mut self, which: u64, load: &Load) {
        let mut draw = Streams::new(self.seed).stream("plan: load", &[which]);
        let span = load.to_ms.saturating_sub(load.from_ms).max(1);
        let by: Vec<usize> =
            if load.by.is_empty() { (1..=self.cluster.nodes).collect() } else { load.by.clone() };
        for i in 0..load.requests() {
            let writes = draw.below(100) < load.writes_percent;
            let what = match writes {
                true if draw.below(100) < load.deletes_percent => RequestKind::Delete,
                true => RequestKind::Put { ttl_ms: None, bytes: load.bytes },
                false => RequestKind::Get,
            };
            let client = draw.below(CLIENTS);
            let (id, by) = (FIRST_ID * (which + 1) + i, by[draw.below(by.len() as u64) as usize]);
            let key = format!("key-{}", draw.below(load.keys.max(1)));
            let level = if writes { load.write } else { load.read };
            let ask = ClientRequest { client, ..ClientRequest::new(id, by, key, level, what) };
            self.steps.push(Step { at_ms: load.from_ms + draw.below(span), act: Action::Ask(ask) });
        }
    }

    /// The plans to run, with their names: one for each pair of levels of the grid, or the plan itself.
    pub fn variants(&self) -> Vec<(String, Plan)> {
        let Some(Grid { read, write }) = &self.grid else { return vec![(String::new(), self.clone())] };
        let pairs = read.iter().flat_map(|read| write.iter().map(move |write| (*read, *write)));
        pairs.map(|(read, write)| (format!("R {read}, W {write}"), self.at_levels(read, write))).collect()
    }

    fn at_levels(&self, read: Level, write: Level) -> Plan {
        let mut plan = Plan { grid: None, ..self.clone() };
        plan.loads.iter_mut().for_each(|load| (load.read, load.write) = (read, write));
        plan
    }
}
