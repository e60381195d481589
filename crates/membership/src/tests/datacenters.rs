//! Copies in several data centres: where they are, how they get there, and which changes are refused.

use std::sync::Arc;

use quorate_ring::Member;
use quorate_types::{DatacenterId, KeyspacePolicy, NodeId, PartitionId, Timestamp};
use quorate_wire::KeyspaceEdit;

use super::{change, cluster, disk, founding, keyspace_edit, node};
use crate::{Founder, Placement, Saved, Step, Topology};

const PARTITION: PartitionId = PartitionId(9);

/// The first topology of n1, n2, … in data centres of these sizes, with the keyspace `default`.
fn first(sizes: &[(&str, usize)], settings: &str) -> Topology {
    let datacenters = sizes.iter().flat_map(|(name, size)| vec![(*name).to_owned(); *size]);
    let founder = |(datacenter, k)| Founder {
        member: Member::new(node(k), 1.0, None),
        name: format!("n{k}"),
        addr: String::new(),
        datacenter,
    };
    let founders: Vec<Founder> = datacenters.zip(1..).map(founder).collect();
    let spec = keyspace_edit(&settings.split(' ').collect::<Vec<_>>()).new_keyspace("default");
    Topology::founding_of(7, &founders, vec![spec]).unwrap()
}

fn founded(sizes: &[(&str, usize)], settings: &str) -> Topology {
    let first = first(sizes, settings);
    first.after(&founding(&first)).unwrap()
}

/// n1 to n3 in `eu`, n4 to n6 in `us`, and n7 in `witness`.
fn regions(settings: &str) -> Topology {
    founded(&[("eu", 3), ("us", 3), ("witness", 1)], settings)
}

fn keyspace(topology: &Topology) -> Placement<'_> {
    topology.keyspace(super::bucket(PARTITION).keyspace).unwrap()
}

/// Such as `EU3 us1`: the number of replicas in each data centre, with the home in capitals.
fn shape(topology: &Topology, replicas: &[NodeId], home: Option<DatacenterId>) -> String {
    let parts = topology.datacenters().iter().filter_map(|one| {
        let count = topology.within(Some(one.id), replicas).count();
        let name = if home == Some(one.id) { one.name.to_uppercase() } else { one.name.clone() };
        (count > 0).then(|| format!("{name}{count}"))
    });
    parts.collect::<Vec<_>>().join(" ")
}

/// The replica sets through which one partition reaches its goal, each with the number of nodes that pull for it.
fn path(mut topology: Topology) -> String {
    let mut path = vec![shape(
        &topology,
        keyspace(&topology).replicas(PARTITION),
        keyspace(&topology).homes(PARTITION)[0],
    )];
    let mut view = topology.view().clone();
    // The other partitions would only take time.
    view.layouts[0].places.retain(|partition, _| *partition == PARTITION);
    topology = topology.with_view(view).unwrap();
    while !topology.is_balanced() {
        let mut steps = topology.members().iter().filter_map(|member| topology.step_of(member.node));
        let step = steps.next().expect("a node can go on");
        topology = topology.with_view(topology.after(&step).unwrap().view().clone()).unwrap();
        if matches!(step, Step::Move { begun, .. } if !begun.is_empty()) {
            let (_, exchange) = keyspace(&topology).exchanges().next().unwrap();
            let next = shape(&topology, &exchange.next, keyspace(&topology).homes(PARTITION)[1]);
            path.push(format!("{next} ({})", exchange.pulling.len()));
        }
    }
    path.join(", ")
}

#[test]
fn a_partition_gains_one_replica_at_a_time_and_all_pull_before_it_shrinks_or_changes_its_home() {
    let (one, two) = (regions("copies=eu=3"), regions("copies=eu=3,us=3 home=eu"));
    for (before, commands, expected) in [
        (&one, "alter default copies=us=3 home=eu", "eu3, EU3 us1 (1), EU3 us2 (1), EU3 us3 (1)"),
        (&one, "alter default copies=us=1 home=none", "eu3, eu3 us1 (1)"),
        (&one, "alter default copies=us=2 home=us", "eu3, EU3 us1 (1), EU3 us2 (1), eu3 US2 (5)"),
        (&one, "alter default copies=eu=0,us=2", "eu3, EU3 us1 (1), EU3 us2 (1), us2 (2)"),
        (&one, "alter default home=eu", "eu3"),
        (&one, "alter default n=2", "eu3, eu2 (2)"),
        (&one, "force n1 n2 n3", "eu3, EU3 us1 (1), EU3 us2 (1), EU3 us3 (1), us3 (3)"),
        (&two, "alter default home=us", "EU3 us3, eu3 US3 (6)"),
        (&two, "alter default home=none", "EU3 us3, eu3 us3 (6)"),
        (&two, "alter default home=us; undo", "EU3 us3"),
        (&two, "alter default home=us; rename eu west", "us3 WEST3, US3 west3 (6)"),
        (&two, "alter default copies=us=1,witness=1", "EU3 us3, EU3 us3 witness1 (1), EU3 us1 witness1 (5)"),
        (&two, "alter default copies=eu=0", "EU3 us3, us3 (3)"),
        (&two, "replace n1 n8 lost; replace n4 n9; start", "EU3 us3, EU3 us3 (1), EU3 us3 (1)"),
        (&two, "close us", "EU3 us3, eu3 (3)"),
        (&two, "close us; undo", "EU3 us3"),
        (&two, "close eu lost", "EU3 us3, us3 (3)"),
        (&two, "force n1 n2 n3 n7", "EU3 us3, us3 (3)"),
    ] {
        assert_eq!(path(before.then(commands)), expected, "{commands}");
    }
}

#[test]
fn a_rename_or_a_new_data_centre_changes_no_partition_and_a_witness_only_votes() {
    let before = cluster(4);
    let after = before.then("rename default eu; join witness n5; start; create a");
    let is_unchanged = |bucket| {
        before.replicas(bucket) == after.replicas(bucket) && !after.has_changed_since(&before, bucket)
    };
    assert!(after.is_balanced() && PartitionId::all().map(super::bucket).all(is_unchanged));
    assert_eq!(after.voters().len(), 5);
    assert!(after.keyspaces().all(|keyspace| keyspace.spec().copies().to_string() == "eu=3"));
}

#[test]
fn options_at_their_defaults_leave_the_bytes_of_a_topology_unchanged() {
    let plain = founded(&[("default", 3)], "copies=default=3 home=none memory_compression=none");
    assert_eq!(plain.encoded(), cluster(3).encoded());
}

#[test]
fn a_keyspace_is_ordered_until_the_option_is_withdrawn() {
    let ordered = cluster(3).then("alter default ordered=true");
    let shown = ordered.view();
    assert_eq!(KeyspaceEdit::creating(&shown.keyspaces[0].spec).ordered, Some(true), "a restore keeps it");
    assert!(!ordered.then("alter default ordered=false").keyspaces().any(|it| it.spec().is_ordered()));
}

#[test]
fn a_serial_keyspace_has_no_copies_outside_a_home() {
    let two =
        founded(&[("eu", 2), ("us", 2)], "copies=eu=2").then("create a serial=true copies=eu=2 home=eu");
    let planned = |command| two.plan(1, &change(command), quorate_types::Timestamp(1)).map(drop);
    for command in ["alter a copies=us=1", "create b serial=true copies=eu=2,us=1 home=eu"] {
        assert!(planned(command).unwrap_err().problem.contains("needs home = none"), "{command}");
    }
    assert_eq!(planned("alter a copies=us=1 home=none"), Ok(()));
}

#[test]
fn founders_with_other_copies_or_another_home_do_not_serve_together() {
    let settings = ["copies=eu=2,us=1", "copies=eu=1,us=2", "copies=eu=2,us=1 home=eu"];
    let [a, b, c] = settings.map(|settings| first(&[("eu", 2), ("us", 2)], settings).tag());
    assert!(a != b && a != c);
}

#[test]
fn keyspaces_share_a_layout_only_with_the_same_copies_and_home() {
    let commands = "create a copies=eu=1,us=2; create b copies=eu=2,us=1 home=eu; create c copies=eu=2,us=1";
    assert_eq!(regions("copies=eu=2,us=1").then(commands).view().layouts.len(), 3);
}

#[test]
fn the_first_node_may_have_copies_in_a_data_centre_that_joins_later() {
    let alone = founded(&[("eu", 1)], "copies=eu=1,us=1 home=us");
    assert_eq!(path(alone.then("join us n2; start")), "eu1, EU1 us1 (1), eu1 US1 (2)");
}

#[test]
fn the_loss_of_a_data_centre_risks_the_writes_that_it_alone_could_acknowledge() {
    for (settings, at_risk) in
        [("write=local_quorum", 4_096), ("home=us", 4_096), ("home=eu", 0), ("home=us write=each_quorum", 0)]
    {
        let lost = regions(&format!("copies=eu=3,us=3 {settings}")).then("close us lost");
        assert_eq!(lost.moves(|_| None, 1).partitions_at_risk, at_risk, "{settings}");
    }
}

#[test]
fn a_change_that_does_not_fit_the_data_centres_is_refused_with_advice() {
    let topology = regions("copies=eu=3,us=3 home=eu").then("create near copies=us=2");
    for (command, text) in [
        ("add n8", "add --datacenter NAME"),
        ("join EU n8", "could be mistaken for the data centre eu"),
        ("join none n8", "reserved"),
        ("join us n8,zone=a", "give all members in us a zone"),
        ("remove n1", "kvctl keyspace alter default --copies eu=2"),
        ("remove n1 n2 n3 lost", "kvctl topology remove --datacenter eu"),
        ("close us", "keyspace near has copies only in us"),
        ("close asia", "the data centres are eu, us, witness"),
        ("rename eu us", "data centre us exists"),
        ("create a n=3", "--copies eu=3,us=3"),
        ("create a n=3 copies=eu=3", "both n and copies"),
        ("create a copies=eu=7,us=7,witness=2", "copies_max = 15"),
        ("create a copies=eu=3,us=1 home=us read=two", "TWO can't be met with n = 1 in the home, us"),
        ("alter default n=5", "n is ambiguous"),
        ("alter default copies=usa=0", "there is no data centre usa"),
        ("alter default copies=us=4", "us=4 needs 4 nodes, and there are 3 in us"),
        ("alter default copies=eu=0,us=0", "would have no copies;"),
        ("alter default copies=eu=0,witness=1", "no copies in its home, eu"),
        ("alter default home=witness", "no copies in its home, witness"),
        ("alter near copies=eu=1", "add --home us"),
    ] {
        let refused = topology.plan(1, &change(command), Timestamp(1)).map(drop).expect_err(command);
        assert!(refused.to_string().contains(text), "{command}: {refused}");
    }
}

#[test]
fn among_a_hundred_nodes_a_change_moves_copies_only_within_its_data_centre_and_no_set_exceeds_fifteen() {
    let hundred = founded(&[("a", 34), ("b", 33), ("c", 33)], "copies=a=7,b=7");
    let grown = hundred.then("join b n101");
    let moves = grown.moves(|_| None, 1);
    let mut affected =
        grown.members().iter().zip(&moves.members).filter(|(_, one)| one.incoming + one.outgoing > 0);
    assert!(affected.all(|(member, _)| member.datacenter == "b"));
    assert!((700..1_000).contains(&moves.copies()), "its share is 843: {}", moves.copies());

    let refused =
        hundred.plan(1, &change("alter default copies=b=0,c=7"), Timestamp(1)).map(drop).unwrap_err();
    assert!(refused.problem.contains("while its copies move"), "{refused}");
    let replaced = hundred.then("close b lost; alter default copies=c=2 home=a");
    assert_eq!(path(replaced), "a7 b7, a7 b7 c1 (1), a7 b6 c2 (1), A7 c2 (9)");
}

#[test]
fn homes_and_the_options_of_configured_keyspaces_come_back_from_the_file() {
    let moving = regions("copies=eu=1,us=1 home=eu").then("alter default home=us; step");
    let spec = keyspace(&moving).spec().clone();
    let mut saved = Saved::first(disk(node(1)), Arc::new(moving));
    saved
        .configured
        .insert(spec.id.for_votes(), KeyspacePolicy { n: spec.policy.n, ..KeyspacePolicy::default() });
    saved.configured.insert(spec.id, spec.policy);
    assert_eq!(Saved::decode(&saved.encode().unwrap(), None), Ok(saved));
}

#[test]
fn a_majority_is_lost_among_all_copies_in_the_home_or_in_a_data_centre_with_several() {
    for (settings, nodes, is_lost) in [
        ("copies=eu=3,us=3 home=eu", &[1, 4][..], false),
        ("copies=eu=3,us=3 home=eu", &[4, 5], true),
        ("copies=eu=2,us=1 home=eu", &[1, 7], false),
        ("copies=eu=3,us=1 home=eu", &[4], false),
        ("copies=eu=3,us=1 home=us", &[4], true),
        ("copies=eu=1,us=1,witness=1 home=none", &[7], false),
        ("copies=eu=1,us=1,witness=1 home=none", &[1, 7], true),
    ] {
        let ids: Vec<_> = nodes.iter().copied().map(node).collect();
        assert_eq!(regions(settings).majority_lost_with(&ids).is_some(), is_lost, "{settings} {nodes:?}");
    }
}
