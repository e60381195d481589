//! Requests in two data centres: r0 to r2 are in `eu`, and r3 to r5 in `us`. The coordinator, r6, is in `us` and is no replica.

use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::machine::Coordinator;
use quorate_coordinator::{ClientChange, CoordinatorConfig, Truncation};
use quorate_membership::{Founder, Step, Topology};
use quorate_ring::Member;
use quorate_types::Level::{self, All, EachQuorum, Exactly, Linearizable, LocalOne, LocalQuorum, Quorum};
use quorate_types::{DiskId, KeyspacePolicy, NodeId, ReadRepairPolicy, Refusal};
use quorate_wire::{ChangeId, KeyspaceSpec, ReadResult};

use crate::harness::{Harness, KEY, KEYSPACE, put};

const NOTHING: [&str; 0] = [];

fn topology(home: Option<&str>, policy: KeyspacePolicy) -> Topology {
    let founder = |number| Founder {
        member: Member::new(NodeId(number), 1.0, None),
        name: format!("n{number}"),
        addr: String::new(),
        datacenter: if number <= 4 { "eu" } else { "us" }.to_owned(),
    };
    let mut spec = KeyspaceSpec { id: KEYSPACE, ..KeyspaceSpec::new("default", policy) };
    spec.set_copies("eu=3,us=3".parse().expect("valid copies"));
    spec.policy.home.0 = home.map(str::to_owned);
    let first = Topology::founding_of(7, &(1..=8).map(founder).collect::<Vec<_>>(), vec![spec])
        .expect("enough nodes");
    let mut goal = first.goal();
    goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(1)));
    first.after(&Step::Found(Box::new(goal))).expect("all members")
}

pub fn harness_with(home: Option<&str>, policy: KeyspacePolicy) -> Harness {
    let (mut harness, topology) = (Harness::new(policy.clone()), topology(home, policy));
    harness.replicas = topology
        .keyspace(KEYSPACE)
        .expect("it exists")
        .replicas(topology.ring().token(KEY).partition())
        .to_vec();
    harness.replicas.sort_by_key(|node| node.0 > 4);
    let own = (5..=8).map(NodeId).find(|node| !harness.replicas.contains(node)).expect("one is no replica");
    harness.replicas.push(own);
    harness.coordinator = Coordinator::with_topology(CoordinatorConfig::new(own), Arc::new(topology));
    harness
}

fn harness(home: Option<&str>) -> Harness {
    harness_with(home, KeyspacePolicy::default())
}

fn cut_off(home: Option<&str>) -> Harness {
    harness(home).down(0).down(1).down(2)
}

/// The replicas that these effects go to.
pub fn targets(effects: &[String]) -> String {
    let mut names: Vec<_> = effects.iter().filter_map(|effect| effect.split(' ').nth(1)).collect();
    names.sort_unstable();
    names.join(" ")
}

fn shortage(harness: &Harness) -> String {
    harness
        .receipt
        .as_ref()
        .and_then(|receipt| receipt.unavailable_datacenter())
        .expect("it is named")
        .to_string()
}

fn start_round(harness: &mut Harness, level: Level) -> Vec<String> {
    harness.want_receipt = false;
    let change = ClientChange::of_commands(harness.head(level), Vec::new(), ChangeId::New);
    let mut out = Vec::new();
    harness.coordinator.start_change(harness.now, &harness.live, change, &mut out);
    harness.describe(out)
}

#[test]
fn a_local_write_crosses_once_and_only_when_it_is_answered() {
    let mut harness = harness(None);
    assert_eq!(targets(&harness.put(LocalQuorum)), "r3 r4 r5");
    assert_eq!(harness.ack(3), NOTHING);
    assert_eq!(harness.ack(4), ["forward r0 v5@5", "written 2 of 2 as 5"]);
    assert_eq!(harness.lose(5), ["hint for r5 v5@5"]);
    assert!(harness.is_idle());
}

#[test]
fn a_rejected_write_is_not_forwarded() {
    let mut harness = harness(None).down(5);
    harness.put(LocalOne);
    assert_eq!(harness.refuse(3), NOTHING);
    assert_eq!(harness.refuse(4), [format!("rejected: {}", Refusal::LogFailed)]);
}

#[test]
fn other_levels_count_the_home_except_for_all_and_each_quorum() {
    assert_eq!(targets(&harness(Some("eu")).put(Quorum)), "r0 r1 r2");
    assert_eq!(targets(&harness(Some("eu")).put_unstamped("v")), "r0 r1 r2");
    for (home, level) in [(None, Quorum), (Some("eu"), All), (Some("eu"), EachQuorum)] {
        assert_eq!(targets(&harness(home).put(level)), "r0 r1 r2 r3 r4 r5");
    }
    let refused = harness(Some("eu")).put(Exactly(4));
    assert!(refused[0].contains("level 4 in a keyspace with eu = 3 copies"), "{refused:?}");
}

#[test]
fn each_quorum_needs_a_majority_of_each_data_centre_and_reads_no_more() {
    let mut harness = harness(None);
    harness.put(EachQuorum);
    assert_eq!([3, 4, 5, 0].map(|replica| harness.ack(replica)), [NOTHING; 4]);
    assert_eq!(harness.wait_ms(2_010).last().unwrap(), "indeterminate 3 of 4 as Some(5)");
    assert!(shortage(&harness).starts_with("too few replicas answer in data centre eu; check"));
    assert_eq!(targets(&harness.get(EachQuorum)), "r0 r1 r3 r4");
    assert_eq!(targets(&harness.dies(4)), "r5");
}

#[test]
fn an_unavailable_request_names_its_data_centre() {
    let mut harness = harness(None).down(3).down(4);
    assert_eq!(harness.get(LocalQuorum), ["unavailable: 1 of 2 alive"]);
    assert!(shortage(&harness).contains("data centre us; start the nodes"));
    let mut harness = cut_off(Some("eu"));
    assert_eq!(start_round(&mut harness, Linearizable), ["unavailable: 0 of 2 alive"]);
    assert!(shortage(&harness).contains("data centre eu; check"));
}

#[test]
fn a_later_local_write_wins_during_a_cut_without_a_round() {
    for home in [None, Some("eu")] {
        let mut harness = cut_off(home).down(5);
        harness.put(LocalQuorum);
        harness.ack(3);
        assert_eq!(harness.has_newer(4, 9), ["stamp above Some(9)"]);
        assert_eq!(targets(&harness.stamp(Ok(10))), "r3 r4");
        harness.ack(3);
        assert_eq!(harness.ack(4), ["hint for r5 v5@10", "forward r0 v5@10", "written 2 of 2 as 10"]);
    }
}

#[test]
fn hedges_repairs_pages_and_stand_ins_of_local_requests_stay_local() {
    let mut silent = harness(None);
    assert_eq!(targets(&[silent.get(LocalOne), silent.wait_ms(1_000)].concat()), "r3 r4 r5");
    let mut silent = harness(None);
    assert_eq!(targets(&[silent.page(LocalOne, 1), silent.wait_ms(1_000)].concat()), "r3 r4 r5");

    let policy = KeyspacePolicy {
        read_repair: ReadRepairPolicy::Background,
        sloppy: true,
        ..KeyspacePolicy::default()
    };
    let mut harness = harness_with(None, policy);
    harness.get(LocalOne);
    assert_eq!(targets(&harness.holds(3, &put(5, "v"))[1..]), "r4 r5");
    assert_eq!(targets(&harness.down(0).down(3).down(4).put(LocalQuorum)), "r5 r6");
}

#[test]
fn if_all_local_copies_are_incomplete_a_read_needs_all_data_centres() {
    let refused_locally = |harness: &mut Harness| {
        harness.get(LocalQuorum);
        let [.., last] =
            [3, 4, 5].map(|replica| harness.reply(replica, ReadResult::Refused(Refusal::CatchingUp)));
        last
    };
    let mut harness = harness_with(
        None,
        KeyspacePolicy { read_repair: ReadRepairPolicy::Off, ..KeyspacePolicy::default() },
    );
    assert_eq!(targets(&refused_locally(&mut harness)), "r0 r1 r2 r3 r4 r5");
    assert_eq!([3, 4, 5, 0, 1].map(|replica| harness.holds_nothing(replica)), [NOTHING; 5]);
    assert_eq!(harness.holds(2, &put(5, "v")), ["found v@5"]);
}

#[test]
fn a_round_asks_the_home_and_also_the_replicas_of_the_request_that_it_continues() {
    for (level, asked) in [(Linearizable, "r0 r1 r2"), (LocalQuorum, "r0 r1 r2 r3 r4 r5")] {
        let mut harness = harness(Some("eu"));
        start_round(&mut harness, level);
        assert_eq!(targets(&harness.stamp(Ok(5))), asked);
    }
}

#[test]
fn distant_replicas_are_asked_last_and_awaited_for_longer() {
    let mut harness = harness(None);
    for node in &harness.replicas[..3] {
        harness.coordinator.set_round_trip(*node, Duration::from_millis(300));
    }
    assert_eq!(targets(&harness.get(Quorum)), "r0 r3 r4 r5");
    assert_eq!([3, 4, 5].map(|replica| harness.holds_nothing(replica)), [NOTHING; 3]);
    start_round(&mut harness, Linearizable);
    harness.stamp(Ok(5));
    assert_eq!(harness.wait_ms(500), NOTHING);
    assert_eq!(harness.wait_ms(400), ["read r1 up to 4096", "stamp above Some(5)"]);
}

#[test]
fn a_truncation_counts_like_a_write_of_each_partition() {
    let topology = topology(Some("eu"), KeyspacePolicy::default());
    for (level, counts) in [(LocalQuorum, (3, 2)), (Quorum, (0, 2)), (EachQuorum, (2, 4))] {
        let mut truncation =
            Truncation::new(&topology, topology.keyspace(KEYSPACE).unwrap(), level, NodeId(5)).unwrap();
        (5..=8).for_each(|node| truncation.on_acked(NodeId(node)));
        assert_eq!((truncation.acked(), truncation.required()), counts, "{level}");
        assert_eq!(truncation.shortage(&topology, |node| node.0 > 4).is_none(), level == LocalQuorum);
    }
}
