//! Random requests of a scenario.

use quorate_types::Consistency;
use serde::{Deserialize, Serialize};

use super::{Action, ClientRequest, Plan, RequestKind, Step};
use crate::history::text;
use crate::random::Streams;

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
    pub read: Consistency,
    /// The level of writes.
    #[serde(with = "text")]
    pub write: Consistency,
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
            read: Consistency::Quorum,
            write: Consistency::Quorum,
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
    pub read: Vec<Consistency>,
    /// Levels of writes.
    #[serde(with = "text::list")]
    pub write: Vec<Consistency>,
}

/// The number of clients.
const CLIENTS: u64 = 8;
/// The first id of requests of loads.
const FIRST_ID: u64 = 1_000_000;

impl Plan {
    /// The plan with the requests of its loads as steps.
    #[must_use]
    pub fn with_loads_drawn(&self) -> Plan {
        let mut plan = self.clone();
        for (which, load) in std::mem::take(&mut plan.loads).into_iter().enumerate() {
            plan.draw_load(which as u64, &load);
        }
        // Stable: steps of one time stay in their order.
        plan.steps.sort_by_key(|step| step.at_ms);
        plan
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

    fn at_levels(&self, read: Consistency, write: Consistency) -> Plan {
        let mut plan = Plan { grid: None, ..self.clone() };
        plan.loads.iter_mut().for_each(|load| (load.read, load.write) = (read, write));
        plan
    }
}
