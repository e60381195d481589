//! Why a cluster is not healthy, as text.

use quorate_types::PARTITIONS;

use crate::cluster::{ClusterStatus, NodeHealth, NodeSummary};
use crate::coverage::Coverage;
use crate::text::{age, count, counted};

impl ClusterStatus {
    /// Everything that needs attention, unavailable partitions first.
    pub fn reasons(&self) -> Vec<String> {
        let shortage = |covered: &Coverage<'_>| {
            Some(format!("keyspace {}: {}", covered.keyspace.name, covered.shortage()?))
        };
        let mut reasons: Vec<String> = self.coverage().iter().filter_map(shortage).collect();
        reasons.extend(self.lines().iter().filter_map(|line| match line.hints {
            0 => line.outage(),
            hints => Some(format!("{}, {} for it", line.outage()?, counted(hints, "hint"))),
        }));
        reasons.extend(self.warnings());
        let rings = self.rings().len();
        reasons.extend(self.has_ring_conflict().then(|| format!("the nodes have {rings} different rings")));
        reasons
    }

    /// The nodes that answer, but refuse writes or reads; and those that are declared lost.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for status in self.statuses.iter().flatten() {
            warnings.extend(
                status.wal.failed.iter().map(|why| format!("{} takes no writes: {why}", status.name)),
            );
        }
        warnings.sort_unstable();
        for (name, ahead_ms) in self.clocks_ahead() {
            let ahead = age(ahead_ms);
            warnings.push(format!(
                "{name} takes no writes: its clock is {ahead} ahead of most nodes'; correct it"
            ));
        }
        for line in self.lines().iter().filter(|line| line.membership.is_lost()) {
            warnings.push(format!("{} is declared lost: see `kvctl topology`", line.node.name));
        }
        for (name, partitions, left) in self.behind() {
            let left =
                left.filter(|s| *s > 0).map_or(String::new(), |s| format!("; about {} left", age(s * 1000)));
            let partitions = counted(partitions, "partition");
            warnings.push(format!(
                "{name} lost its disk and recovers {partitions}: it takes writes, other replicas answer reads{left}"
            ));
        }
        warnings
    }
}

impl NodeSummary<'_> {
    /// Why it is not up, if that is known.
    pub fn why(&self) -> Option<&str> {
        match &self.down {
            Some((_, why)) => Some(why.as_str()).filter(|why| !why.is_empty()),
            None if self.health == NodeHealth::Up => None,
            None if self.serves_peers => Some("no answer to clients; peers reach it"),
            None => Some("no answer"),
        }
    }

    /// `n3 down 38s (refused)`; `None` if it is up.
    pub fn outage(&self) -> Option<String> {
        let since = self.down.as_ref().map_or(String::new(), |(ms, _)| format!(" {}", age(*ms)));
        let why = self.why().map_or(String::new(), |why| format!(" ({why})"));
        let state = self.fault.map_or(self.health.name(), |fault| fault.kind.state());
        (self.health != NodeHealth::Up).then(|| format!("{} {state}{since}{why}", self.node.name))
    }
}

impl Coverage<'_> {
    /// How many partitions are unavailable; `None` if none is.
    pub fn shortage(&self) -> Option<String> {
        let (lacking, all) = (self.lacking as u64, count(PARTITIONS as u64));
        (lacking > 0)
            .then(|| format!("{} of {all} partitions have too few replicas for its levels", count(lacking)))
    }
}
