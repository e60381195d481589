//! The table of all metrics: name, kind, labels, description, and the source of the samples.
//!
//! It has the rows of `rows.rs`, and one row for each plain counter that is not in them, with the counter's name and
//! description.

use std::borrow::Cow;

pub(crate) use prometheus_client::metrics::MetricType as Kind;
use prometheus_client::registry::Unit;
use quorate_coordinator::Counters as CoordinatorCounters;
use quorate_node::NodeCounters;
use quorate_wire::Figure;

use super::rows::{ROWS, maybe};
use super::snapshot::{Sample, Snapshot};
use crate::state::counters::Counters;

/// The prefix of all names but those of the process.
pub(crate) const PREFIX: &str = "quorate_";

/// A section of the page and of the dashboard, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    Requests,
    Limits,
    Coordinator,
    Replica,
    Peers,
    Topology,
    Clocks,
    Log,
    Store,
    Hints,
    Repair,
    Watches,
    RedisClients,
    HttpClients,
    Security,
    Node,
}

/// The source of the samples.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// The counter of this name.
    Counter(&'static str),
    /// This figure, whose row says `Metrics`. There is no sample while it has no value.
    Of(Figure),
    /// The result of a function.
    Found(fn(&Snapshot) -> Vec<Sample>),
}

/// One metric.
#[derive(Clone, Debug)]
pub(crate) struct Metric {
    /// With prefix and unit. The sample of a counter is NAME_total; that of an info is NAME_info, with the value 1.
    pub(crate) name: Cow<'static, str>,
    pub(crate) group: Group,
    pub(crate) kind: Kind,
    pub(crate) labels: &'static [&'static str],
    pub(crate) help: &'static str,
    pub(crate) source: Source,
}

impl Metric {
    /// The unit, which is the suffix of the name.
    pub(crate) fn unit(&self) -> Option<Unit> {
        let suffix = self.name.rsplit('_').next()?;
        [Unit::Seconds, Unit::Bytes].into_iter().find(|unit| unit.as_str() == suffix)
    }

    /// Its samples in `snapshot`.
    pub(crate) fn samples(&self, snapshot: &Snapshot) -> Vec<Sample> {
        match self.source {
            Source::Counter(name) => vec![Sample::bare(snapshot.counter(name))],
            Source::Of(figure) => maybe(snapshot.figures.get(figure.name()).copied()),
            Source::Found(find) => find(snapshot),
        }
    }
}

impl Group {
    /// The group of a plain counter, by the prefix of its name.
    fn of_counter(name: &str, otherwise: Group) -> Group {
        const PREFIXES: &[(&str, Group)] = &[
            ("tls_", Group::Security),
            ("logins", Group::Security),
            ("requests_denied", Group::Security),
            ("reloads", Group::Security),
            ("audit_", Group::Security),
            ("hint", Group::Hints),
            ("changes_", Group::Coordinator),
            ("stand_in", Group::Topology),
            ("handed_over", Group::Topology),
            ("records_dropped", Group::Topology),
            ("purged", Group::Repair),
            ("watch", Group::Watches),
            ("clock", Group::Clocks),
            ("resp_", Group::RedisClients),
            ("http_", Group::HttpClients),
            ("log_", Group::Log),
            ("checkpoints", Group::Log),
            ("peers_", Group::Peers),
            ("peer_frames", Group::Peers),
            ("links_", Group::Peers),
            ("dials_", Group::Peers),
            ("duplicates", Group::Requests),
            ("requests", Group::Requests),
            ("slow_", Group::Requests),
            ("connections", Group::Requests),
            ("handshakes", Group::Requests),
            ("values_", Group::Store),
            ("merges_", Group::Store),
            ("writes_stalled", Group::Store),
        ];
        PREFIXES.iter().find(|(start, _)| name.starts_with(start)).map_or(otherwise, |(_, group)| *group)
    }
}

/// All metrics, ordered by group.
pub(crate) fn table() -> Vec<Metric> {
    let plain = [
        (CoordinatorCounters::DESCRIPTIONS, Group::Coordinator),
        (NodeCounters::DESCRIPTIONS, Group::Replica),
        (Counters::DESCRIPTIONS, Group::Node),
    ];
    let plain = plain.into_iter().flat_map(|(counters, group)| counters.iter().map(move |one| (one, group)));
    let plain = plain.filter(|((name, _), _)| !is_shown(name));
    let plain = plain.map(|((name, help), group)| Metric {
        name: format!("{PREFIX}{name}").into(),
        group: Group::of_counter(name, group),
        kind: Kind::Counter,
        labels: &[],
        help: help.trim_start(),
        source: Source::Counter(name),
    });
    let mut rows: Vec<Metric> = ROWS.iter().cloned().chain(plain).collect();
    rows.sort_by_key(|row| row.group);
    rows
}

/// Whether a row of `rows.rs` shows the counter.
fn is_shown(counter: &str) -> bool {
    ROWS.iter().any(|row| matches!(row.source, Source::Counter(name) if name == counter))
}
