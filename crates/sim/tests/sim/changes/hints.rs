//! Hints that arrive while a round is open.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec};
use quorate_transport::memory::{Delay, LinkFaults};
use quorate_types::{Level, WriteOutcome};
use quorate_wire::{ChangeId, Command, ExpiryRequest, RequestBody, ResponseBody};

/// n1 has a newer value of each key than the others, and they have a newer expiry, which their hints carry with the older value.
#[test]
fn a_hint_with_an_outdated_value_changes_no_expiry_below_a_promise() {
    let mut cluster = Cluster::start(1, ClusterSpec { nodes: 3, ..ClusterSpec::default() });
    let (keyspace, keys) = (cluster.keyspace(), || (0..40).map(|number| format!("k{number}")));
    for key in keys() {
        cluster.put(1, &key, "1", Level::All);
    }
    cluster.partition(&[1], &[2, 3]);
    cluster.run_for(Duration::from_secs(4));
    for key in keys() {
        cluster.put(1, &key, "2", Level::One);
        cluster.run_for(Duration::from_millis(5));
        let (key, expiry) = (key.into(), ExpiryRequest::TtlMs(3_600_000));
        let expire = RequestBody::Expire { keyspace, key, expiry, read: None, write: None, version: None };
        assert!(matches!(cluster.call(2, expire), ResponseBody::Write(WriteOutcome::Written { .. })));
    }
    cluster.set_all_links(LinkFaults {
        delay: Delay::Fixed(Duration::from_millis(150)),
        ..LinkFaults::default()
    });
    cluster.heal_all();
    for key in keys() {
        let commands = vec![Command::Append("0".into())];
        let request =
            cluster.request(RequestBody::Change { keyspace, key: key.into(), commands, id: ChangeId::New });
        cluster.send(1, request);
        cluster.run_for(Duration::from_millis(100));
    }
    cluster.run_for(Duration::from_secs(5));
    let refused = cluster.counters(1)["peer_writes_refused"];
    assert_eq!(cluster.violations(), [""; 0]);
    assert!(refused > 0, "no hint has met a promise");
}
