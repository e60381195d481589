//! The simulated cluster for the tests of users.

use std::time::Duration;

use quorate_sim::testkit::Cluster;
use quorate_types::Level;

#[all_tests::only("long")]
#[test]
fn a_paused_replica_fails_writes_at_all_and_the_same_seed_gives_the_same_run() {
    let trace = |seed| {
        let mut cluster = Cluster::start(seed, 4);
        let replicas = cluster.replicas_of("k");
        cluster.pause(&replicas[1]);
        assert!(!cluster.put(&replicas[0], "k", "v", Level::All).is_written());
        cluster.resume(&replicas[1]);
        cluster.restart(&replicas[2]);
        cluster.run_for(Duration::from_secs(5));
        assert!(cluster.put(&replicas[0], "k", "v", Level::All).is_written());
        cluster.simulator().trace().hash()
    };
    assert_eq!(trace(1), trace(1));
}
