//! The steps by which a keyspace becomes serial.

use quorate_types::{KeyspacePolicy, PartitionId, Timestamp};
use quorate_wire::{ChangeRefusedKind, Conversion, KeyspaceSpec};

use super::{bucket, change, cluster, node};
use crate::Topology;

fn draining() -> Topology {
    let other = cluster(3).plan(1, &change("create other"), Timestamp(0)).unwrap().1;
    other.plan(7, &change("alter default serial=true"), Timestamp(0)).unwrap().1
}

fn after(topology: &Topology, next: Conversion) -> Topology {
    topology.after(&topology.step_converting(topology.conversion().unwrap().0.spec(), next)).unwrap()
}

#[test]
fn only_the_last_step_makes_a_keyspace_serial_and_ends_the_requests_of_earlier_epochs() {
    let (draining, bucket) = (draining(), bucket(PartitionId(0)));
    assert_eq!(draining.conversion().unwrap().1, Conversion::Draining { request: 7 });
    let sealed = after(&draining, Conversion::Sealed { request: 7, dead_by: Timestamp(1) });
    let done = after(&sealed, Conversion::Done { top: Timestamp(9) });
    let specs = [&draining, &sealed, &done].map(|it| it.keyspace(bucket.keyspace).unwrap().spec());
    assert_eq!(
        specs.map(|it| (it.is_serial(), it.converted_at())),
        [(false, None), (false, None), (true, Some(Timestamp(9)))]
    );
    assert_eq!(sealed.admits(draining.tag(), bucket, node(1)), Ok(()));
    assert!(done.admits(sealed.tag(), bucket, node(1)).is_err());
    assert!(done.conversion().is_none());
}

#[test]
fn one_keyspace_is_converted_at_a_time_and_a_cancelled_one_is_as_before() {
    let draining = draining();
    let refused = draining.plan(8, &change("alter other serial=true"), Timestamp(0)).unwrap_err();
    assert_eq!(
        (refused.kind, &*refused.problem),
        (ChangeRefusedKind::Unavailable, "keyspace default is becoming serial")
    );
    let step = draining.step_cancelling(draining.conversion().unwrap().0.spec(), 7, "n2 is down");
    let cancelled = draining.after(&step).unwrap();
    let last = cancelled.view().history.last().unwrap();
    assert_eq!(
        (last.id, &*last.description),
        (!7, "keyspace default has not become serial, because n2 is down")
    );
    assert!(
        cancelled
            .keyspaces()
            .all(|it| *it.spec() == KeyspaceSpec::new(&it.spec().name, KeyspacePolicy::default()))
    );
    assert!(cancelled.plan(8, &change("alter other serial=true"), Timestamp(0)).is_ok());
}
