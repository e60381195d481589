//! Finds the databases that `INFO` lists. Tools that copy data skip all others.
//!
//! A node estimates the keys of a database from its own copies. If it has none but the cluster may, it scans the database.
//!
//! Invariant: a database whose scan fails is listed, with 0 keys. So are those after it, so that `INFO` waits for one timeout only.

use quorate_types::{Consistency, KeyspaceId, Mono, PARTITIONS};
use quorate_wire::internal::{RequestBody, ResponseBody};
use quorate_wire::{LabelledFigure, NodeStatus};

use crate::cluster::ClusterMap;
use crate::info::{KeyCount, Sections};
use crate::scan::{Scan, ScanOptions, ScanReply};
use crate::sections::RingSections;
use crate::settings::Settings;

/// Clients send `INFO` when they connect, and monitors when the cluster is in trouble. So a page gets less time than other requests.
pub(crate) const PAGE_TIME_MS: u32 = 500;
/// A scan ends after about so many keys.
const COUNTED_KEYS: usize = 1_000;

/// The counts of one `INFO`.
#[derive(Debug, Default)]
pub(crate) struct Census {
    counts: Vec<KeyCount>,
    /// The databases that are left. The last one is being scanned.
    scans: Vec<(usize, Scan)>,
    taken_over: usize,
}

impl Census {
    /// The census of a node with `status` that replaces `taken_over` others.
    pub(crate) fn new(
        sections: &Sections,
        status: &NodeStatus,
        taken_over: usize,
        settings: &Settings,
        level: Option<Consistency>,
    ) -> Census {
        let mut census = Census { taken_over, ..Census::default() };
        // A copy can also lag, but only for a short time. That is not worth a scan for each client that connects.
        let may_lag = sections.is_named("keyspace") && settings.about.names.len() > 1;
        for &(database, ref name) in sections.databases.iter().filter(|_| sections.has("keyspace")) {
            let (keys, expires) = estimated_keys(settings, name, status, taken_over);
            let is_partial = settings.cluster.is_some() || settings.about.partitions_of(name) < PARTITIONS;
            if keys > 0 {
                census.counts.push(KeyCount { database, keys, expires });
            } else if settings
                .about
                .existing
                .get(name)
                .is_some_and(|it| it.is_serial || is_partial || may_lag)
            {
                let ring = settings.cluster.as_ref().map_or(RingSections::WHOLE, ClusterMap::sections);
                let wanted =
                    ScanOptions { count: COUNTED_KEYS, ..ScanOptions::all(ScanReply::Count { estimate: 0 }) };
                census.scans.push((
                    database,
                    Scan::new(KeyspaceId::of_name(name), settings.hash_seed, level, wanted, ring),
                ));
            }
        }
        census
    }

    /// The first pages of the next database; none if all are counted.
    pub(crate) fn begin_scan(&mut self, now: Mono) -> Vec<RequestBody> {
        self.scans.last_mut().map(|(_, scan)| scan.begin(now, self.taken_over)).unwrap_or_default()
    }

    /// Takes the response to request `part`, and returns the pages to request now.
    pub(crate) fn on_page(&mut self, now: Mono, part: usize, body: ResponseBody) -> Vec<RequestBody> {
        let Some(&mut (database, ref mut scan)) = self.scans.last_mut() else { return Vec::new() };
        if !scan.on_page(now, part, body) {
            return Vec::new();
        } else if !scan.is_done() {
            return scan.next_pages();
        }
        if let Some((keys, expires)) = scan.counted() {
            self.counts.extend((keys > 0).then_some(KeyCount { database, keys, expires }));
            self.scans.pop();
        } else {
            self.counts.extend(self.scans.drain(..).map(|(database, _)| KeyCount {
                database,
                keys: 0,
                expires: 0,
            }));
        }
        self.begin_scan(now)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.scans.is_empty()
    }

    /// In the order of the databases.
    pub(crate) fn counts(&self) -> Vec<KeyCount> {
        let mut counts = self.counts.clone();
        counts.sort_by_key(|count| count.database);
        counts
    }
}

/// Estimates, from the copies on this node, the number of live keys of `keyspace` in its part of the ring, and how many of them have
/// an expiry.
pub(crate) fn estimated_keys(
    settings: &Settings,
    keyspace: &str,
    status: &NodeStatus,
    taken_over: usize,
) -> (u64, u64) {
    let sections = settings.cluster.as_ref().map_or(RingSections::WHOLE, ClusterMap::sections);
    let (covered, partitions) =
        (sections.covered(taken_over) as u64, settings.about.partitions_of(keyspace) as u64);
    let estimate = |copies: u64| (copies * covered).checked_div(partitions).unwrap_or(0);
    let id = KeyspaceId::of_name(keyspace);
    let held = status.keyspaces.iter().find(|held| held.id == id).map_or(0, |held| held.keys);
    let [expiring, expired, reserved] =
        [LabelledFigure::KeysExpiring, LabelledFigure::KeysExpired, LabelledFigure::KeysReserved]
            .map(|figure| figure.of(status, keyspace).unwrap_or(0));
    (estimate(held.saturating_sub(expired + reserved)), estimate(expiring.saturating_sub(expired)))
}
