use proptest::prelude::*;

use super::*;

const SILENT_AFTER: Duration = Duration::from_secs(2);

/// Three nodes, numbered from 0, whose reports arrive at once.
struct Nodes {
    rankings: Vec<Ranking>,
    now: Mono,
    clocks_ms: [u64; 3],
    is_ready: [bool; 3],
    is_running: [bool; 3],
    cut: Vec<[usize; 2]>,
    slow: Option<usize>,
}

fn id(node: usize) -> NodeId {
    NodeId(node as u32)
}

impl Nodes {
    /// They become ready in the order 2, 1, 0.
    fn started() -> Nodes {
        let mut nodes = Nodes {
            rankings: (0..3).map(|node| Ranking::new(id(node))).collect(),
            now: Mono(0),
            clocks_ms: [1_000_000; 3],
            is_ready: [false; 3],
            is_running: [true; 3],
            cut: Vec::new(),
            slow: None,
        };
        for node in [2, 1, 0] {
            nodes.is_ready[node] = true;
            nodes.run(2);
        }
        assert_eq!(nodes.named(), [Some(2); 3]);
        nodes
    }

    fn check(&mut self, node: usize) {
        let is_linked = |peer: &usize| {
            self.is_running[*peer] && !self.cut.iter().any(|ends| ends.contains(&node) && ends.contains(peer))
        };
        let (up, down): (Vec<usize>, Vec<usize>) = (0..3).filter(|peer| *peer != node).partition(is_linked);
        let ranking = &mut self.rankings[node];
        for peer in down {
            ranking.on_peer_down(id(peer));
        }
        ranking.check(Observation {
            now: Now { mono: self.now, wall_ms: self.clocks_ms[node] + self.now.0 / 1_000_000 },
            is_ready: self.is_ready[node],
            peers: &up.iter().copied().map(id).collect::<Vec<_>>(),
            slow: self.slow.map(id),
            silent_after: SILENT_AFTER,
        });
        let report = ranking.own_report();
        for peer in up {
            self.rankings[peer].on_report(self.now, id(node), report.clone());
        }
    }

    fn run(&mut self, checks: usize) {
        for _ in 0..checks {
            self.now = self.now + Ranking::CHECK_EVERY;
            let is_running = self.is_running;
            (0..3).filter(|node| is_running[*node]).for_each(|node| self.check(node));
        }
    }

    /// What each running node names.
    fn named(&self) -> Vec<Option<u32>> {
        let running = self.rankings.iter().zip(self.is_running).filter(|(_, is_running)| *is_running);
        running.map(|(ranking, _)| ranking.named().map(|node| node.0)).collect()
    }
}

#[test]
fn a_node_that_restarts_is_never_named_even_if_its_clock_is_behind() {
    let mut nodes = Nodes::started();
    nodes.is_running[2] = false;
    nodes.run(2);
    assert_eq!(nodes.named(), [Some(1); 2]);
    (nodes.rankings[2], nodes.clocks_ms[2], nodes.is_running[2]) = (Ranking::new(id(2)), 0, true);
    nodes.check(2);
    assert_eq!(nodes.named(), [Some(1), Some(1), None], "it has heard of nobody yet");
    for _ in 0..4 {
        nodes.run(1);
        assert_eq!(nodes.named(), [Some(1); 3]);
    }
    assert!(nodes.rankings[2].own_report().since_ms > nodes.rankings[0].own_report().since_ms);
}

#[test]
fn a_node_that_was_frozen_loses_its_rank_unless_its_peers_cannot_have_noticed() {
    for (checks, named) in [(2, 2), (4, 1)] {
        let mut nodes = Nodes::started();
        nodes.is_running[2] = false;
        nodes.run(checks);
        nodes.is_running[2] = true;
        nodes.run(3);
        assert_eq!(nodes.named(), [Some(named); 3], "frozen for {checks} checks");
    }
}

#[test]
fn a_slow_node_is_named_only_without_another_and_its_recovery_moves_no_client() {
    let mut nodes = Nodes::started();
    for (slow, is_ready, named) in
        [(Some(2), [true; 3], 1), (None, [true; 3], 1), (Some(1), [false, true, false], 1)]
    {
        (nodes.slow, nodes.is_ready) = (slow, is_ready);
        nodes.run(3);
        assert_eq!(nodes.named(), [Some(named); 3], "{slow:?} with {is_ready:?}");
    }
}

#[test]
fn a_node_that_is_not_ready_names_another_or_none() {
    let mut nodes = Nodes::started();
    nodes.is_ready[2] = false;
    nodes.run(2);
    assert_eq!(nodes.named(), [Some(1); 3]);
    nodes.is_ready = [false; 3];
    nodes.run(2);
    assert_eq!(nodes.named(), [None; 3]);
}

#[test]
fn one_cut_link_changes_no_answer() {
    let mut nodes = Nodes::started();
    nodes.cut.push([1, 2]);
    for _ in 0..10 {
        nodes.run(1);
        assert_eq!(nodes.named(), [Some(2); 3]);
    }
    nodes.is_running[2] = false;
    nodes.run(2);
    assert_eq!(nodes.named(), [Some(1); 2]);
}

#[test]
fn a_peer_that_is_up_but_does_not_report_is_awaited_briefly_and_not_named() {
    let mut ranking = Ranking::new(id(0));
    let mut named_at = |ms: u64, report: Option<u64>| {
        let now = Now { mono: Mono(ms * 1_000_000), wall_ms: 5_000 + ms };
        if report.is_some() {
            let mut readiness = Readiness::default();
            readiness.since_ms = report;
            ranking.on_report(now.mono, id(1), readiness);
        }
        ranking.check(Observation {
            now,
            is_ready: true,
            peers: &[id(1)],
            slow: None,
            silent_after: SILENT_AFTER,
        });
        ranking.named().map(|node| node.0)
    };
    assert_eq!([0, 500, 1_000].map(|ms| named_at(ms, None)), [None, None, Some(0)]);
    assert_eq!(named_at(1_500, Some(1)), Some(1));
    assert_eq!([3_000, 4_500, 5_000].map(|ms| named_at(ms, None)), [Some(1), Some(1), Some(0)]);
}

proptest! {
    #[test]
    fn after_any_faults_all_nodes_soon_name_the_same_ready_node(
        faults in prop::collection::vec((0..4, 0..3_usize, 0..6_usize), 0..20),
        clocks_ms in any::<[u32; 3]>(),
    ) {
        let mut nodes = Nodes::started();
        nodes.clocks_ms = clocks_ms.map(u64::from);
        for (fault, node, checks) in faults {
            match fault {
                0 => nodes.is_ready[node] ^= true,
                1 => nodes.is_running[node] ^= true,
                2 => nodes.rankings[node] = Ranking::new(id(node)),
                _ => nodes.cut.push([node, (node + 1) % 3]),
            }
            nodes.run(checks);
        }
        (nodes.cut, nodes.is_running) = (Vec::new(), [true; 3]);
        nodes.run(4);
        let named = nodes.named();
        prop_assert_eq!(&named, &[named[0]; 3]);
        prop_assert_eq!(named[0].map(|node| nodes.is_ready[node as usize]), nodes.is_ready.contains(&true).then_some(true));
    }
}

#[test]
fn a_peer_is_overdue_after_a_missed_report_but_not_if_it_never_reports() {
    let mut ranking = Ranking::new(id(0));
    ranking.on_report(Mono(0), id(1), Readiness::default());
    let is_overdue = |checks, peer| ranking.is_overdue(Mono(0) + Ranking::CHECK_EVERY * checks, id(peer));
    assert_eq!([is_overdue(1, 1), is_overdue(3, 1), is_overdue(3, 2)], [false, true, false]);
}
