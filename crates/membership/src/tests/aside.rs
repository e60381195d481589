//! Setting a member aside, its return, and the end of stand-ins.

use quorate_types::{KeyspaceId, PartitionId, Timestamp};
use quorate_wire::Aside;

use super::{bucket, change, cluster, node};
use crate::Topology;

fn changed(topology: &Topology, command: &str) -> Topology {
    topology.plan(1, &change(command), Timestamp(0)).unwrap().1
}

fn default_id() -> KeyspaceId {
    KeyspaceId::of_name("default")
}

fn set_aside(topology: &Topology) -> Topology {
    topology.after(&topology.step_setting_aside(node(3), &[default_id()])).unwrap()
}

fn next_state(topology: &Topology) -> Topology {
    topology.after(&topology.step_after(topology.aside().unwrap())).unwrap()
}

#[test]
fn a_member_that_is_set_aside_and_the_others_refuse_each_other_until_it_has_the_topology() {
    let before = changed(&cluster(3), "alter default purge_by_majority=true");
    let (away, bucket) = (set_aside(&before), bucket(PartitionId(0)));
    assert!(away.admits(before.tag(), bucket, node(1)).is_err());
    assert!(before.admits(away.tag(), bucket, node(3)).is_err());
    let returning = next_state(&away);
    assert!(returning.admits(away.tag(), bucket, node(1)).is_err());
    let back = next_state(&returning);
    assert_eq!(back.admits(returning.tag(), bucket, node(1)), Ok(()));
    let states = [&before, &away, &returning, &back];
    assert_eq!(
        states.map(Topology::aside),
        [None, Some(Aside::Away(node(3))), Some(Aside::Returning(node(3))), None]
    );
    assert_eq!(states.map(|it| it.may_purge_without(bucket, node(3))), [false, true, false, false]);
    assert!(returning.voids_proofs_of(&away) && !changed(&away, "create other").voids_proofs_of(&away));
}

#[test]
fn only_a_keyspace_that_allows_it_and_whose_writes_need_another_replica_sets_a_member_aside() {
    let may_set_aside = |options: &str| {
        let topology = changed(&cluster(3), &format!("create k {options}"));
        topology.may_set_aside(topology.keyspace(KeyspaceId::of_name("k")).unwrap(), node(3))
    };
    for options in ["serial=true", "serial=true write=one", "cache_bytes_max=1MiB", "purge_by_majority=true"]
    {
        assert!(may_set_aside(options), "{options}");
    }
    for options in
        ["n=3", "serial=true n=2", "cache_bytes_max=1MiB write=one", "purge_by_majority=true write=local_one"]
    {
        assert!(!may_set_aside(options), "{options}");
    }
    for options in ["sloppy=true", "conflict=siblings"] {
        let refused =
            cluster(3).plan(1, &change(&format!("create k purge_by_majority=true {options}")), Timestamp(0));
        assert!(refused.unwrap_err().problem.contains("can't purge by a majority"), "{options}");
    }
}

#[test]
fn withdrawing_the_option_stops_the_purges_but_the_member_must_still_catch_up() {
    let away = set_aside(&changed(&cluster(3), "alter default purge_by_majority=true"));
    let withdrawn = changed(&away, "alter default purge_by_majority=false");
    assert!(!withdrawn.may_purge_without(bucket(PartitionId(0)), node(3)));
    assert_eq!(withdrawn.aside(), Some(Aside::Away(node(3))));
    assert_eq!(next_state(&next_state(&withdrawn)).aside(), None);
}

#[test]
fn the_state_is_saved() {
    let away = set_aside(&cluster(3));
    let view: quorate_wire::TopologyView = postcard::from_bytes(away.encoded()).unwrap();
    assert_eq!(&view, away.view());
}

#[test]
fn a_keyspace_whose_stand_ins_have_ended_is_like_one_that_was_never_sloppy() {
    let once = changed(&changed(&cluster(3), "alter default sloppy=true"), "alter default sloppy=false");
    let ended = once.after(&once.step_ending_stand_ins(&[default_id()])).unwrap();
    assert!(once.view().keyspaces[0].was_sloppy);
    assert_eq!(ended.view().keyspaces, cluster(3).view().keyspaces);
}
