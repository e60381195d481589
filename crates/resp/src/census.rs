//! Finds the databases that have keys. Tools that copy data skip those that `INFO` does not list, and `FLUSHALL` must not overlook one.
//!
//! For `DBSIZE` and `INFO keyspace`, the nodes add up their copies. Any other `INFO` waits for no peer, and estimates from the copies of
//! its node. If these show no key but the cluster may have one, the database is scanned.
//!
//! Invariant: a database whose scan fails is listed, with 0 keys. So are those after it, so that `INFO` waits for one timeout only.

use quorate_types::{KeyspaceId, Level, Mono, PARTITIONS};
use quorate_wire::{KeyCounts, NodeStatus, RequestBody, ResponseBody};

use crate::cluster::ClusterMap;
use crate::info::{KeyCount, Sections};
use crate::scan::{Scan, ScanOptions, ScanReply};
use crate::sections::RingSections;
use crate::settings::Settings;

/// Clients send `INFO` when they connect, and monitors when the cluster is in trouble. So a page gets less time than other requests.
pub(crate) const PAGE_TIME_MS: u32 = 500;
/// A scan ends after about so many keys.
const COUNTED_KEYS: usize = 1_000;

/// The counts of one `INFO`, or of the databases that a `FLUSHALL` leaves out.
#[derive(Debug, Default)]
pub(crate) struct Census {
    counts: Vec<KeyCount>,
    /// The databases that are left. The last one is being scanned.
    scans: Vec<(usize, Scan)>,
    taken_over: usize,
}

impl Census {
    /// The census of a node with `status` that replaces `taken_over` others. `counted` is empty, or has a row for each database.
    pub(crate) fn new(
        sections: &Sections,
        (status, counted): (&NodeStatus, &[KeyCounts]),
        taken_over: usize,
        settings: &Settings,
        level: Option<Level>,
    ) -> Census {
        let mut census = Census { taken_over, ..Census::default() };
        let ring = ring_of(settings);
        // A copy can also lag, but only for a short time. That is not worth a scan for each client that connects.
        let may_lag = sections.is_named("keyspace") && settings.about.names.len() > 1;
        for (at, &(database, ref name)) in
            sections.databases.iter().enumerate().filter(|_| sections.has("keyspace"))
        {
            let total = totals(settings, name, status, counted.get(at));
            let keys = ring.share(total.keys, taken_over);
            let is_partial = settings.cluster.is_some() || settings.about.partitions_of(name) < PARTITIONS;
            // With few keys, some nodes have no share and would scan. Their results add up only if all do.
            let do_all_scan = may_lag && ring.count > 1 && total.keys < COUNTED_KEYS as u64;
            if keys > 0 && !do_all_scan {
                let expires = ring.share(total.expiring, taken_over).min(keys);
                census.counts.push(KeyCount { database, keys, expires });
            } else if settings
                .about
                .existing
                .get(name)
                .is_some_and(|it| it.is_serial || is_partial || may_lag)
            {
                census.scans.push((database, scan(settings, name, level, ring)));
            }
        }
        census
    }

    /// A scan of the whole ring for the keys of each database that `FLUSHALL` does not empty.
    pub(crate) fn before_flush_all(settings: &Settings) -> Census {
        if settings.limits.all_databases {
            return Census::default();
        }
        let scans =
            settings.about.other_databases().map(|(name, _)| scan(settings, name, None, RingSections::WHOLE));
        Census { scans: scans.enumerate().collect(), ..Census::default() }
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

fn scan(settings: &Settings, keyspace: &str, level: Option<Level>, ring: RingSections) -> Scan {
    let wanted = ScanOptions { count: COUNTED_KEYS, ..ScanOptions::all(ScanReply::Count { estimate: 0 }) };
    Scan::new(KeyspaceId::of_name(keyspace), settings.hash_seed, level, wanted, ring)
}

/// The division of the ring among the nodes.
pub(crate) fn ring_of(settings: &Settings) -> RingSections {
    settings.cluster.as_ref().map_or(RingSections::WHOLE, ClusterMap::sections)
}

/// One copy of `keyspace`, from what the nodes have `counted`, or else from the copies in the `status` of this node.
pub(crate) fn totals(
    settings: &Settings,
    keyspace: &str,
    status: &NodeStatus,
    counted: Option<&KeyCounts>,
) -> KeyCounts {
    if let Some(counted) = counted.filter(|counted| counted.partitions > 0) {
        return counted.of_one_copy();
    }
    let held = status.keyspace(KeyspaceId::of_name(keyspace)).cloned().unwrap_or_default();
    let own = KeyCounts {
        partitions: settings.about.partitions_of(keyspace) as u64,
        keys: held.visible_keys(),
        expiring: held.expiring.saturating_sub(held.expired),
        bytes: held.bytes,
        ..KeyCounts::default()
    };
    own.of_one_copy()
}
