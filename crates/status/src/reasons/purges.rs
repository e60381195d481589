//! Reasons that concern purges: a node that holds them back, and a member without which they go on.

use quorate_membership::{Placement, Topology};
use quorate_types::NodeId;
use quorate_wire::{Figure, MemberState, NodeStatus};

use super::{Alert, Check, Reason, Severity, nonzero};
use crate::cluster::{ClusterStatus, NodeSummary};
use crate::text::age;

/// The share of the memory for keys that deleted and expired keys may take without a warning.
const DEAD_KEYS_PERCENT_WARN: u64 = 10;
/// A smaller share is reported too if it would fill the memory within this time.
const TIME_LEFT_WARN_MS: u64 = 86_400_000;
/// That needs an outage of this length. In a shorter one, most dead keys would be there anyway.
const OUTAGE_MS_MIN: u64 = 600_000;
/// A keyspace is not named if its share of the dead keys is below one in so many.
const SHARES: u64 = 10;

pub(super) const REASONS: &[Reason] = &[
    Reason {
        name: "purges-held-back",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuoratePurgesHeldBack", "5m"),
        meaning: "Deleted and expired keys stay in memory, because one of their replicas is down or its data centre is cut off. `kvctl status` shows the time until the memory is full.",
        action: "Start that node or restore the link, or give it up with the command that `kvctl status` shows. `kvctl keyspace alter NAME --purge-by-majority` lets the others purge without it, which can lose writes that only it has.",
        check: Check::Cluster(purges_held_back),
    },
    Reason {
        name: "member-set-aside",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::warning("QuorateMemberSetAside", "15m"),
        meaning: "A majority has purged deleted keys without one member. In these keyspaces it answers no reads until it has caught up.",
        action: "Start that node, and keep the others running until it has caught up. If it is gone for good, replace it.",
        check: Check::Cluster(member_set_aside),
    },
];

fn member_set_aside(cluster: &ClusterStatus) -> Vec<String> {
    let describe = |topology: &Topology| {
        let aside = topology.aside()?;
        let name = &topology.member(aside.node())?.name;
        let keyspaces = names(topology.keyspaces().filter(|keyspace| keyspace.is_set_aside(aside.node())))?;
        Some(if aside.is_away() {
            format!(
                "{name} is set aside in {keyspaces}, where the others purge without it: it catches up when it is started"
            )
        } else {
            format!(
                "{name} was set aside in {keyspaces}, and is catching up: keep all other nodes running until it has"
            )
        })
    };
    Vec::from_iter(cluster.topology.as_deref().and_then(describe))
}

fn purges_held_back(cluster: &ClusterStatus) -> Vec<String> {
    let dead = cluster.answering().filter_map(|it| Some((nonzero(it, Figure::DeadKeysMemoryPercent)?, it)));
    let Some((percent, fullest)) = dead.max_by_key(|(percent, it)| (*percent, &it.name)) else {
        return Vec::new();
    };
    let lines = cluster.lines();
    let n = cluster.view.keyspaces.iter().map(|it| usize::from(it.n)).max().unwrap_or(1);
    let has_started = |line: &NodeSummary<'_>| {
        let member = cluster.topology.as_ref().and_then(|topology| topology.member(line.node.node));
        member.is_none_or(|member| member.disk.is_some())
    };
    let holds_back = |line: &&NodeSummary<'_>| {
        n > 1 && !line.serves_peers && !line.membership.is_lost() && has_started(line)
    };
    let describe = |line: &NodeSummary<'_>| {
        let (name, down_ms) = (&line.node.name, line.down.as_ref().map_or(0, |(down_ms, _)| *down_ms));
        // The dead keys have gathered during the outage, and go on at that rate.
        let free_percent = 100_u64.saturating_sub(Figure::KeysMemoryPercent.of(fullest).unwrap_or(0));
        let left_ms = down_ms.saturating_mul(free_percent) / percent;
        if percent < DEAD_KEYS_PERCENT_WARN && (down_ms < OUTAGE_MS_MIN || left_ms > TIME_LEFT_WARN_MS) {
            return None;
        }
        let topology = cluster.topology.as_deref();
        let remedies = topology.map_or(Some(String::new()), |it| remedies(it, fullest, line.node.node))?;
        let others =
            lines.iter().filter(|other| other.membership == MemberState::Active && other.node.name != *name);
        let command =
            if others.count() >= n { format!("remove {name}") } else { format!("replace {name} --with NEW") };
        let left =
            if left_ms > 0 { format!(", which is full in about {}", age(left_ms)) } else { String::new() };
        Some(format!(
            "{name} holds purges back, so deleted and expired keys take {percent} % of the memory for keys on {}{left}: start \
             {name}, or run `kvctl topology {command} --lost`{remedies}",
            fullest.name
        ))
    };
    lines.iter().filter(holds_back).filter_map(describe).collect()
}

/// Further sentences about the keyspaces that have the dead keys of `fullest`. `None` if none of them waits for `down`.
fn remedies(topology: &Topology, fullest: &NodeStatus, down: NodeId) -> Option<String> {
    let dead = fullest.keyspaces.iter().map(|it| (it.id, it.tombstones.saturating_add(it.expired)));
    let total = dead.clone().map(|(_, keys)| keys).fold(0, u64::saturating_add);
    let large = dead.filter(|(_, keys)| keys.saturating_mul(SHARES) >= total);
    let large = large.filter_map(|(id, _)| topology.keyspace(id));
    let is_purged = |keyspace: &Placement<'_>| {
        keyspace.is_set_aside(down)
            && topology.aside().is_some_and(quorate_wire::Aside::is_away)
            && topology.may_set_aside(*keyspace, down)
    };
    let (purged, waiting): (Vec<_>, Vec<_>) = large.partition(is_purged);
    if waiting.is_empty() && !purged.is_empty() {
        return None;
    }
    let (mut text, is_free) = (String::new(), topology.aside().is_none_or(|aside| aside.node() == down));
    let possible =
        waiting.iter().copied().filter(|keyspace| is_free && topology.could_set_aside(*keyspace, down));
    let (allowed, forbidden): (Vec<_>, Vec<_>) =
        possible.partition(|keyspace| keyspace.spec().purges_by_majority());
    let command = |keyspace: &Placement<'_>| {
        format!("`kvctl keyspace alter {} --purge-by-majority`", keyspace.spec().name)
    };
    if !forbidden.is_empty() {
        text += ". To purge without it, run ";
        text += &forbidden.iter().map(command).collect::<Vec<_>>().join(" and ");
        text += ". Writes that only this node has, such as those at ONE, may then be lost";
    }
    if let Some(keyspaces) = names(allowed.into_iter()) {
        text = format!(
            "{text}. In {keyspaces}, it is set aside before the memory is full, unless set_aside_after is 0s or a member runs an older release"
        );
    }
    if let Some(keyspaces) = names(waiting.into_iter().filter(|keyspace| keyspace.entry.was_sloppy)) {
        text =
            format!("{text}. All partitions of {keyspaces} wait, because it may hold writes as a stand-in");
    }
    Some(text)
}

/// Such as `keyspace a` or `keyspaces a, b`; `None` if there are none.
fn names<'a>(keyspaces: impl Iterator<Item = Placement<'a>>) -> Option<String> {
    let mut names: Vec<&str> = keyspaces.map(|keyspace| keyspace.spec().name.as_str()).collect();
    names.sort_unstable();
    (!names.is_empty())
        .then(|| format!("keyspace{} {}", if names.len() > 1 { "s" } else { "" }, names.join(", ")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_types::{DiskId, KeyspaceId, KeyspacePolicy};
    use quorate_wire::{KeyspaceEdit, KeyspaceSpec, Step};

    use super::*;

    /// n3 has been down for an hour. Dead keys take `percent` of the memory of n1, and all its keys 40 %.
    fn outage(percent: u64, option: (&str, &str)) -> ClusterStatus {
        let (mut cluster, mut edit) = (crate::sample::cluster(3, &[3]), KeyspaceEdit::default());
        edit.set(option.0, option.1).unwrap();
        let spec = edit.applied_to(&KeyspaceSpec::new("default", KeyspacePolicy::default()));
        let name = |node| cluster.view.nodes.iter().find(|it| it.node == node).unwrap().name.clone();
        let listed =
            Topology::listed(cluster.ring.clone().unwrap(), vec![spec], |node| (name(node), String::new()));
        let mut goal = listed.goal();
        goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(member.node.0.into())));
        cluster.topology = Some(Arc::new(listed.after(&Step::Found(Box::new(goal))).unwrap()));
        let n1 = cluster.statuses[0].as_mut().unwrap();
        n1.counters
            .extend([Figure::DeadKeysMemoryPercent.entry(percent), Figure::KeysMemoryPercent.entry(40)]);
        n1.peers.iter_mut().for_each(|peer| peer.since_ms = 3_600_000);
        cluster
    }

    #[test]
    fn the_command_and_its_price_are_named_a_day_before_the_memory_is_full() {
        assert_eq!(purges_held_back(&outage(2, ("n", "3"))), [""; 0]);
        let expected = format!(
            "n3 holds purges back, so deleted and expired keys take 5 % of the memory for keys on n1, which is full in about {}: \
             start n3, or run `kvctl topology replace n3 --with NEW --lost`. To purge without it, run `kvctl keyspace alter default \
             --purge-by-majority`. Writes that only this node has, such as those at ONE, may then be lost",
            age(12 * 3_600_000)
        );
        assert_eq!(purges_held_back(&outage(5, ("n", "3"))), [expected]);
    }

    #[test]
    fn a_sloppy_keyspace_is_named_as_the_cause_and_gets_no_command_that_would_be_refused() {
        let text = &purges_held_back(&outage(20, ("sloppy", "true")))[0];
        assert!(
            text.ends_with(
                "--lost`. All partitions of keyspace default wait, because it may hold writes as a stand-in"
            ),
            "{text}"
        );
    }

    #[test]
    fn a_member_that_is_set_aside_is_reported_as_that_and_holds_nothing_back() {
        let mut cluster = outage(20, ("serial", "true"));
        assert!(
            purges_held_back(&cluster)[0]
                .contains("In keyspace default, it is set aside before the memory is full")
        );
        let topology = cluster.topology.take().unwrap();
        let step = topology.step_setting_aside(NodeId::of_name("n3"), &[KeyspaceId::of_name("default")]);
        cluster.topology = Some(Arc::new(topology.after(&step).unwrap()));
        assert_eq!(purges_held_back(&cluster), [""; 0]);
        assert!(member_set_aside(&cluster)[0].starts_with("n3 is set aside in keyspace default"));
    }
}
