use quorate_types::{KeyspaceId, Level, NodeId, PARTITIONS, PartitionId};
use quorate_wire::{DifferingReplica, KeyspaceRepair, RepairView, RingKeyspace};

use crate::NodeHealth::{Down, Suspect, Up};
use crate::sample::cluster;
use crate::*;

fn states(view: &View) -> Vec<NodeHealth> {
    view.nodes.iter().map(|node| node.state).collect()
}

#[test]
fn the_verdict_follows_from_the_replicas_that_the_levels_need() {
    assert_eq!(cluster(4, &[]).health(), ClusterHealth::Healthy);
    assert_eq!(cluster(4, &[3]).health(), ClusterHealth::Degraded);
    assert_eq!(cluster(4, &[2, 3]).health(), ClusterHealth::Impaired);
    let covered = cluster(4, &[3]);
    let coverage = covered.coverage();
    assert_eq!(coverage[0].lacking, 0);
    assert!((2_800..=3_300).contains(&coverage[0].reduced), "{}", coverage[0].reduced);
}

#[test]
fn a_node_that_answers_but_is_seen_down_is_suspect() {
    let mut cluster = cluster(4, &[]);
    cluster.statuses[0].as_mut().unwrap().peers[2].alive = false;
    let healths: Vec<_> = cluster.lines().iter().map(|line| line.health).collect();
    assert_eq!(healths, [NodeHealth::Up, NodeHealth::Up, NodeHealth::Up, NodeHealth::Suspect]);
    assert_eq!(cluster.health(), ClusterHealth::Degraded);
}

/// A cluster in which the nodes of each pair in `links` see each other down.
fn with_cut_links(nodes: usize, down: &[usize], links: &[(usize, usize)]) -> ClusterStatus {
    let mut cluster = cluster(nodes, down);
    for (from, to) in links.iter().flat_map(|&(one, other)| [(one, other), (other, one)]) {
        let (peers, to) =
            (&mut cluster.statuses[from - 1].as_mut().unwrap().peers, NodeId::of_name(&format!("n{to}")));
        peers.iter_mut().find(|peer| peer.node == to).unwrap().alive = false;
    }
    cluster
}

#[test]
fn one_cut_link_is_named_and_leaves_each_node_enough_replicas() {
    let cut = with_cut_links(3, &[], &[(1, 2)]);
    assert_eq!(
        cut.reasons(),
        ["the link between n1 and n2 has been down for 38s: check the network between them"]
    );
    assert_eq!(
        (cut.health(), states(&View::of(&cut, 0))),
        (ClusterHealth::Degraded, vec![Suspect, Suspect, Up])
    );
}

#[test]
fn cut_links_impair_the_cluster_if_they_leave_any_node_too_few_replicas() {
    assert_eq!(with_cut_links(4, &[3], &[(1, 2)]).health(), ClusterHealth::Impaired);
    let halves = with_cut_links(4, &[], &[(1, 3), (1, 4), (2, 3), (2, 4)]);
    assert_eq!(halves.coverage()[0].lacking, PARTITIONS);
}

#[test]
fn the_runner_is_the_one_that_most_nodes_name() {
    let mut cluster = cluster(3, &[]);
    assert_eq!(cluster.runner(&cluster.view.keyspaces[0]), None);
    for (status, runner) in cluster.statuses.iter_mut().flatten().zip(["n1", "n3", "n3"]) {
        status.keyspaces[0].runner = Some(NodeId::of_name(runner));
    }
    assert_eq!(cluster.details()["keyspaces"][0]["runner"], "n3");
}

#[test]
fn a_node_that_answers_only_its_peers_counts_as_a_replica() {
    let mut drained = cluster(4, &[3]);
    drained.statuses[0] = None;
    assert_eq!(drained.health(), ClusterHealth::Degraded);
    assert_eq!(drained.reasons()[0], "n1 suspect (no answer to clients; peers reach it)");
    drained.statuses[1].as_mut().unwrap().peers[0].alive = false;
    assert_eq!(drained.health(), ClusterHealth::Impaired, "one peer does not reach it");
}

#[test]
fn a_paused_node_is_called_paused_and_does_not_count_as_a_replica() {
    let mut paused = cluster(3, &[3]);
    paused.statuses[0] = None;
    paused.faults.insert("n1".to_owned(), Fault { kind: FaultAction::Pause, until_ms: None });
    let shortage = "keyspace default: 4,096 of 4,096 partitions have too few replicas for its levels";
    assert_eq!(paused.reasons()[..2], [shortage, "n1 paused (no answer)"]);
}

#[test]
fn an_isolated_node_does_not_make_the_others_suspect() {
    let mut split = cluster(4, &[1]);
    split.statuses[0] = cluster(4, &[2, 3, 4]).statuses[0].take();
    let view = View::of(&split, 0);
    assert_eq!((states(&view), view.verdict.word), (vec![Suspect, Up, Up, Up], ClusterHealth::Degraded));
    assert_eq!(view.verdict.reasons, ["n1 suspect 38s (it reaches no other node), 1,200 hints for it"]);
    assert_eq!(view.rtt_us[..2], [Some(vec![None; 4]), Some(vec![None, None, Some(210), Some(210)])]);
    assert_eq!(
        states(&View::of(&cluster(4, &[2, 3, 4]), 0)),
        [Up, Down, Down, Down],
        "the last node is not isolated"
    );
}

#[test]
fn a_single_node_knows_the_state_of_its_peers_but_not_their_figures() {
    let mut own = cluster(4, &[3]);
    own.statuses[1..].fill(None);
    own.seen_by = Some(NodeId::of_name("n1"));
    let view = View::of(&own, 0);
    assert_eq!((states(&view), view.verdict.word), (vec![Up, Up, Down, Up], ClusterHealth::Degraded));
    assert_eq!((view.nodes[0].keys, view.nodes[1].keys, &view.rtt_us[1]), (Some(1_200), None, &None));
}

#[test]
fn without_any_answer_all_nodes_are_down_and_nothing_is_proven() {
    let view = View::of(&cluster(3, &[1, 2, 3]), 0);
    assert_eq!((states(&view), view.verdict.word), (vec![Down; 3], ClusterHealth::Impaired));
    assert_eq!(view.verdict.reasons[1], "n1 down (no answer)");
    assert_eq!((view.repair.keyspaces[0].equal, view.topology.epoch), (false, None));
}

#[test]
fn the_table_of_replicas_follows_the_order_of_the_view() {
    let cluster = cluster(12, &[]);
    let (view, table) = (View::of(&cluster, 0), cluster.replicas().unwrap());
    assert_eq!(table.len(), PARTITIONS * 3);
    for (partition, row) in PartitionId::all().zip(table.chunks(3)) {
        let named: Vec<_> = row.iter().map(|at| NodeId::of_name(&view.nodes[usize::from(*at)].id)).collect();
        assert_eq!(named, cluster.ring.as_ref().unwrap().replicas(partition, 3));
    }
}

#[test]
fn copies_are_equal_only_if_every_partition_was_found_identical() {
    let mut cluster = cluster(4, &[]);
    let mut report = |node, partitions, identical_ms| {
        let differing = DifferingReplica { node: NodeId::of_name("n3"), partitions, since_ms: 5 };
        let keyspace = KeyspaceRepair {
            compared: 2_048,
            identical: 2_048 - partitions,
            identical_ms: Some(identical_ms),
            differing: (partitions > 0).then_some(differing).into_iter().collect(),
            ..KeyspaceRepair::new(KeyspaceId::of_name("default"))
        };
        let repair = RepairView { keyspaces: vec![keyspace], ..RepairView::default() };
        cluster.repairs.insert(NodeId::of_name(node), repair);
        View::of(&cluster, 0)
    };
    let (half, differs, equal) = (report("n1", 0, 70), report("n2", 12, 80), report("n2", 0, 90));
    let proof = |view: &View| (view.repair.keyspaces[0].equal, view.repair.keyspaces[0].proven_ms);
    assert_eq!(
        (proof(&half), proof(&differs), proof(&equal)),
        ((false, None), (false, None), (true, Some(70)))
    );
    let replica = &differs.repair.keyspaces[0].differing[0];
    assert_eq!((&*replica.node, replica.partitions), ("n3", 12));
    assert_eq!(equal.changes(&differs)[0].text, "copies of keyspace default are equal");
}

/// The nodes after n1 has answered `count` requests in 100 to 250 us, a tenth of them with an error.
fn loaded(generation: u64, uptime_ms: u64, count: u64) -> Vec<NodeView> {
    let mut cluster = cluster(3, &[]);
    let mut requests = Requests { failed: count / 10, ..Requests::default() };
    requests.latency[3] = count;
    let status = cluster.statuses[0].as_mut().unwrap();
    (status.generation.0, status.uptime_ms) = (generation, uptime_ms);
    requests.report(status);
    status.counters.push(("repair_acks".to_owned(), count / 100));
    cluster.repairs.insert(status.node, RepairView::default());
    View::of(&cluster, 0).nodes
}

#[test]
fn rates_are_differences_over_the_uptime_and_a_restart_gives_none() {
    let before = loaded(1, 1_000, 500);
    let expected = Rates {
        requests_per_second: 500.0,
        errors_per_second: 50.0,
        repairs_per_second: 5.0,
        pulled_per_second: 0.0,
        p50_us: Some(175),
        p99_us: Some(249),
        partial: true,
    };
    assert_eq!(Rates::between(&before, &loaded(1, 3_000, 1_500)), Some(expected));
    assert_eq!(
        Rates::between(&before, &loaded(1, 3_000, 500)),
        Some(Rates { partial: true, ..Rates::default() })
    );
    assert!(!Rates::between(&before[..1], &loaded(1, 3_000, 500)[..1]).unwrap().partial);
    assert_eq!(Rates::between(&before, &loaded(2, 3_000, 100)), None);
    assert_eq!(Rates::between(&before, &before), None);
}

#[test]
fn the_hints_for_a_node_are_partial_if_another_node_is_silent() {
    let partial =
        |down| NodeView::all(&cluster(4, down)).iter().map(|node| node.hints_partial).collect::<Vec<_>>();
    assert_eq!(partial(&[]), [false; 4]);
    assert_eq!(partial(&[3]), [true, true, false, true]);
    assert_eq!(partial(&[2, 3]), [true; 4]);
    assert_eq!(cluster(4, &[2, 3]).reasons()[1], "n2 down 38s (refused), >=800 hints for it");
    // n2 is silent in both views, so the hints that it has for n3 are unknown.
    let changes = View::of(&cluster(4, &[2]), 2).changes(&View::of(&cluster(4, &[2, 3]), 1));
    assert_eq!(changes[1].text, "no hints pending for n3 on the nodes that answer");
}

#[test]
fn the_time_in_a_state_does_not_begin_with_the_restart_of_a_peer() {
    let since = |cluster: &ClusterStatus| -> Vec<_> {
        NodeView::all(cluster)
            .iter()
            .map(|node| (node.since_ms.unwrap() / 1_000, node.since_partial))
            .collect()
    };
    // All links are 38 s old, and all nodes have run for 250 s.
    assert_eq!(since(&cluster(3, &[])), [(38, false); 3]);
    let mut two_down = cluster(4, &[3, 4]);
    assert_eq!(since(&two_down), [(38, true), (38, true), (38, false), (38, false)]);
    two_down.statuses[1].as_mut().unwrap().uptime_ms = 39_000;
    assert_eq!(since(&two_down), [(250, false), (39, false), (38, true), (38, true)]);
}

#[test]
fn changes_of_state_and_hints_are_events() {
    let (whole, reduced) = (View::of(&cluster(4, &[]), 1), View::of(&cluster(4, &[3]), 2));
    let texts = |events: Vec<Event>| events.into_iter().map(|event| event.text).collect::<Vec<_>>();
    assert_eq!(texts(reduced.changes(&whole)), ["n3 down: refused", "1,200 hints pending for n3"]);
    assert_eq!(texts(whole.changes(&reduced)), ["n3 up", "no hints pending for n3"]);
    assert_eq!(reduced.changes(&reduced), []);
    let silent = View::of(&cluster(4, &[1, 2, 3, 4]), 3);
    assert_eq!(
        texts(silent.changes(&reduced)),
        ["n1 down: no answer", "n2 down: no answer", "n4 down: no answer"]
    );
}

#[test]
fn the_log_keeps_the_last_200_events() {
    let mut log = EventLog::default();
    (1..=250).for_each(|at_ms| log.push(Event::of_hints(at_ms, "n1", 1)));
    let first = |number| log.after(number).0.first().map(|event| event.at_ms);
    assert_eq!([0, 248, 250, u64::MAX].map(first), [Some(51), Some(249), None, Some(51)]);
}

#[test]
fn a_cluster_is_degraded_while_a_node_catches_up() {
    let mut cluster = cluster(4, &[]);
    cluster.statuses[2].as_mut().unwrap().counters.push(("partitions_behind".to_owned(), 1));
    assert_eq!(cluster.health(), ClusterHealth::Degraded);
    assert!(cluster.reasons()[0].starts_with("n3 lost its disk and recovers 1 partition"));
}

#[test]
fn restored_nodes_have_lost_no_disk_and_serve_as_long_as_all_are_up() {
    let restored = |down: &[_]| {
        let mut cluster = cluster(3, down);
        for status in cluster.statuses.iter_mut().flatten() {
            status.counters.extend([("partitions_behind".to_owned(), 9), ("started_empty".to_owned(), 0)]);
        }
        cluster
    };
    assert_eq!(restored(&[]).health(), ClusterHealth::Degraded);
    assert!(
        restored(&[]).reasons()[0]
            .starts_with("n1 started with restored or incomplete data, and compares 9 ")
    );
    assert_eq!(restored(&[3]).health(), ClusterHealth::Impaired);
}

#[test]
fn a_warning_is_in_the_view_of_a_healthy_cluster_and_comes_after_what_degrades_it() {
    let mut cluster = cluster(3, &[]);
    cluster.statuses[0].as_mut().unwrap().counters.push(("reload_failing".to_owned(), 1));
    let verdict = View::of(&cluster, 0).verdict;
    assert_eq!((verdict.word, verdict.reasons.len()), (ClusterHealth::Healthy, 1));
    cluster.statuses[1].as_mut().unwrap().counters.push(("lost_values".to_owned(), 2));
    let reasons: Vec<_> = cluster.findings().iter().map(|finding| finding.reason).collect();
    assert_eq!((cluster.health(), reasons), (ClusterHealth::Degraded, vec!["values-lost", "reload-failing"]));
}

#[test]
fn keyspaces_with_the_same_replicas_are_judged_by_their_own_levels() {
    let mut cluster = cluster(3, &[3]);
    for (name, write) in [("strict", Level::All), ("twin", Level::Quorum)] {
        let like_default = cluster.view.keyspaces[0].clone();
        cluster.view.keyspaces.push(RingKeyspace {
            id: KeyspaceId::of_name(name),
            name: name.into(),
            write,
            ..like_default
        });
    }
    let lacking: Vec<_> = cluster.coverage().iter().map(|covered| covered.lacking).collect();
    assert_eq!(lacking, [0, PARTITIONS, 0]);
}

/// The verdict and the reasons of a cluster whose first node has these figures.
fn with_figures(figures: &[(&str, u64)]) -> (ClusterHealth, Vec<String>) {
    let mut cluster = cluster(3, &[]);
    let figures = figures.iter().map(|(name, value)| ((*name).to_owned(), *value));
    cluster.statuses[0].as_mut().unwrap().counters.extend(figures);
    (cluster.health(), cluster.reasons())
}

#[test]
fn repeated_refusals_of_a_serial_keyspace_are_a_warning_that_names_it_and_the_setting() {
    let mut cluster = cluster(3, &[]);
    for (name, setting, refusals) in [("db1", "serial_time_max", 2), ("db2", "serial_work_bytes_max", 3)] {
        let serial_refusals = [(setting.to_owned(), refusals)].into();
        let keyspace =
            quorate_wire::KeyspaceStatus { name: name.to_owned(), serial_refusals, ..Default::default() };
        cluster.statuses[0].as_mut().unwrap().keyspaces.push(keyspace);
    }
    let warning = "n1 has refused 3 requests in keyspace db2 that exceeded limits.serial_work_bytes_max. A queue may \
                   have stopped: raise the limit on all nodes";
    assert_eq!((cluster.health(), cluster.reasons()), (ClusterHealth::Healthy, vec![warning.to_owned()]));
}

#[test]
fn a_disk_that_is_slow_or_hangs_degrades_the_cluster_but_one_long_wait_does_not() {
    assert_eq!(with_figures(&[("log_wait_ms", 2_000)]), (ClusterHealth::Healthy, vec![]));
    let slow = "the disk of n1 is slow, and writes wait 1,200 ms for it: check the disk and its other users";
    assert_eq!(
        with_figures(&[("log_slow_commit_ms", 1_200)]),
        (ClusterHealth::Degraded, vec![slow.to_owned()])
    );
    let hung = "the disk of n1 has not answered for 30s, so n1 refuses writes: check the disk";
    let found = with_figures(&[("log_wait_ms", 30_000), ("disk_stalled", 1)]);
    assert_eq!(found, (ClusterHealth::Degraded, vec![hung.to_owned()]));
}

#[test]
fn a_disk_that_fills_is_a_warning_whether_the_data_or_something_else_takes_its_space_or_inodes() {
    for (used_mib, free_mib, inodes, left) in [
        (7_900, 2_100, 1_000, None),
        (8_000, 2_000, 1_000, Some("2.0 GiB")),
        (1, 255, 1_000, Some("255.0 MiB")),
        (1, 2_000, 999, Some("999 inodes")),
    ] {
        let (used, free) = (("disk_data_bytes", used_mib << 20), ("values_disk_free_bytes", free_mib << 20));
        let advice = "enlarge it, delete snapshots, keys or other files, or add nodes";
        let reasons =
            left.iter().map(|left| format!("the disk of n1 has only {left} left: {advice}")).collect();
        assert_eq!(
            with_figures(&[used, free, ("disk_free_inodes", inodes)]),
            (ClusterHealth::Healthy, reasons)
        );
    }
}
