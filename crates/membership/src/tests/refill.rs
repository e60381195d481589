//! When a damaged n1 may start empty.

use std::sync::Arc;

use quorate_types::KeyspaceId;

use super::{cluster, listed_as, node};
use crate::CopyState::{self, Complete, Incomplete, Unknown};
use crate::mutants::{self, Mutant};
use crate::{RefillObstacle as Obstacle, RefillSource, Topology, decide_refill};

/// The obstacle if n2, n3 and so on answer with `copies`.
fn obstacle(topology: &Topology, lineage: Option<u64>, copies: &[CopyState]) -> Option<Obstacle> {
    let source = |copies: &CopyState| RefillSource::new(Arc::new(topology.clone()), *copies);
    let sources = (2..).map(node).zip(copies.iter().map(source)).collect();
    decide_refill(node(1), lineage, &sources).map(|chosen| assert_eq!(chosen.hash(), topology.hash())).err()
}

/// The names of the situations in which the decision is wrong.
fn wrong_decisions() -> Vec<&'static str> {
    let (three, both, n3) = (cluster(3), &[Complete; 2][..], || "n3".to_owned());
    let aside = three.after(&three.step_setting_aside(node(3), &[KeyspaceId::of_name("default")])).unwrap();
    let only_copy = || Some(Obstacle::OnlyCopy { keyspace: "k".to_owned() });
    let cases = [
        ("healthy", three.clone(), both, None),
        ("serial", three.then("create k serial=true"), both, None),
        ("alone", three.clone(), &[], Some(Obstacle::NoAnswer)),
        ("silent", three.clone(), &[Complete], Some(Obstacle::Silent { node: n3() })),
        ("incomplete", three.clone(), &[Complete, Incomplete], Some(Obstacle::Incomplete { node: n3() })),
        ("older", three.clone(), &[Complete, Unknown], Some(Obstacle::Older { node: n3() })),
        ("unfounded", listed_as(&[1, 2, 3].map(node)), both, Some(Obstacle::NotFounded)),
        ("moving", three.then("add n4; start"), both, Some(Obstacle::Changing)),
        ("removed", cluster(4).then("remove n1; settle"), both, Some(Obstacle::NotAMember)),
        ("lost", three.then("replace n3 n4 lost"), both, Some(Obstacle::Absent { node: n3() })),
        ("aside", aside, both, Some(Obstacle::Absent { node: n3() })),
        ("n = 1", three.then("create k n=1"), both, only_copy()),
        ("n = 2", three.then("create k n=2"), both, only_copy()),
        ("ONE", three.then("create k write=one"), both, only_copy()),
    ];
    let wrong =
        cases.iter().filter(|(_, topology, copies, expected)| obstacle(topology, None, copies) != *expected);
    wrong.map(|(name, ..)| *name).collect()
}

#[test]
fn a_node_starts_empty_only_if_the_others_can_replace_its_data_and_each_planted_bug_is_found() {
    let expected: [(_, &[&str]); 4] = [
        (None, &[]),
        (Some(Mutant::RefillBesideIncompletePeer), &["incomplete", "older"]),
        (Some(Mutant::RefillOfOnlyCopy), &["n = 1", "n = 2", "ONE"]),
        (Some(Mutant::RefillFounds), &["unfounded"]),
    ];
    for (mutant, wrong) in expected {
        assert_eq!(mutants::with(mutant, wrong_decisions), wrong, "{mutant:?}");
    }
}

#[test]
fn the_others_must_have_one_topology_and_the_lineage_of_the_damaged_data() {
    let three = cluster(3);
    assert_eq!(obstacle(&three, three.lineage(), &[Complete; 2]), None);
    assert_eq!(obstacle(&three, Some(1), &[Complete; 2]), Some(Obstacle::OtherLineage));
    let answers = [(2, three.then("create k")), (3, three)];
    let sources =
        answers.map(|(k, topology)| (node(k), RefillSource::new(Arc::new(topology), Complete))).into();
    assert_eq!(decide_refill(node(1), None, &sources).err(), Some(Obstacle::Changing));
}
