//! A member that was set aside does not finish its return, while clients create and delete keys.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, KeyspaceKind};
use quorate_sim::scenarios::Scenario;
use quorate_types::Level::{All, Quorum};
use quorate_wire::Aside;

const LONG: Duration = Duration::from_mins(1);
/// Enough for about 400 keys.
const INDEX_BYTES_MAX: usize = 16_000;

fn is_away(cluster: &Cluster) -> Option<bool> {
    cluster.topology().aside().map(Aside::is_away)
}

fn finish_job(cluster: &mut Cluster, number: u32) {
    let key = (100_000 + number).to_string();
    let result = cluster.put(1, &key, "v", Quorum);
    assert!(result.is_written(), "job {number}: {result:?}");
    assert!(cluster.delete(1, &key, Quorum).is_written());
    cluster.run_for(Duration::from_millis(50));
}

#[all_tests::only("long")]
#[test]
fn the_majority_takes_new_keys_however_long_a_member_needs_to_return() {
    let mut plan = Scenario::named("return-set-aside").unwrap().plan().unwrap();
    plan.cluster.keyspaces.truncate(1);
    "cache".clone_into(&mut plan.cluster.keyspaces[0].name);
    plan.cluster.keyspaces[0].kind = KeyspaceKind::Cache;
    plan.cluster.shards = 1;
    let mut cluster = Cluster::start(1, plan.cluster);
    cluster.set_storage(plan.storage);
    for k in 1..=3 {
        cluster.kill(k);
        cluster.restart(k);
    }
    cluster.run_for(Duration::from_secs(2));
    (1..=2).for_each(|k| cluster.set_index_bytes_max(k, Some(INDEX_BYTES_MAX)));
    assert!(cluster.put(1, "deleted", "value", All).is_written());
    cluster.kill(3);
    cluster.run_until("n3 is set aside", LONG, |cluster| is_away(cluster) == Some(true)).unwrap();
    assert!(cluster.delete(1, "deleted", Quorum).is_written());
    assert!(cluster.put(1, "kept", "value", Quorum).is_written());

    // Without a link to n2, it can't complete any partition.
    cluster.partition(&[3], &[2]);
    cluster.restart(3);
    cluster.run_until("n3 returns", LONG, |cluster| is_away(cluster) == Some(false)).unwrap();
    (0..800).for_each(|number| finish_job(&mut cluster, number));

    // The last attempt follows an interruption, so it begins with a purge.
    let is_interrupted = (800..1_200).any(|number| {
        finish_job(&mut cluster, number);
        is_away(&cluster) == Some(true)
    });
    assert!(is_interrupted);
    cluster.heal_all();
    cluster.run_until("n3 has caught up", LONG, |cluster| is_away(cluster).is_none()).unwrap();
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.value(3, "deleted", All), None);
    assert!(cluster.copy(3, b"kept").is_some_and(|record| record.value.is_some()));
    assert_eq!(cluster.violations(), [""; 0]);
}
