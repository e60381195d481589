//! The agreement on the topology, also with lost and old disks.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec};
use quorate_transport::memory::{Delay, LinkFaults, Probability};
use quorate_types::{Level, NodeId, ReadOutcome};

const KEYS: usize = 60;

/// With one shard and with two.
fn each(scenario: impl Fn(u64, ClusterSpec)) {
    for shards in [1, 2] {
        for seed in all_tests::seeds!(1..2) {
            let mut spec = ClusterSpec::default().with_shards(shards);
            spec.tuning.repair_interval_ms = 2_000;
            scenario(seed, spec);
        }
    }
}

fn epochs(cluster: &Cluster) -> Vec<u64> {
    (1..=4).map(|k| cluster.active_topology(k).topology.epoch()).collect()
}

fn is_founded(cluster: &Cluster) -> bool {
    (1..=4).all(|k| cluster.is_up(k) && cluster.active_topology(k).topology.is_founded())
}

/// Writes every key at QUORUM, through n1 and n4.
fn put_all(cluster: &mut Cluster, round: usize) {
    for (i, k) in [1, 4].into_iter().cycle().take(KEYS).enumerate() {
        assert!(cluster.put(k, &format!("k{i}"), &format!("v{round}-{i}"), Level::Quorum).is_written());
    }
}

/// Every key, at QUORUM, through every node: as it was last written.
fn assert_fresh(cluster: &mut Cluster, round: usize) {
    for k in 1..=4 {
        for i in 0..KEYS {
            let found = cluster.value(k, &format!("k{i}"), Level::Quorum);
            assert_eq!(found, Some(format!("v{round}-{i}")), "k{i} by n{k}");
        }
    }
    assert_eq!(cluster.violations(), [""; 0]);
}

/// While the nodes find each other again, reads may fail; those that are answered show what was last written.
fn assert_never_stale(cluster: &mut Cluster, round: usize) {
    let mut answered = 0;
    for k in (1..=4).cycle().take(4 * KEYS) {
        let i = answered % KEYS;
        match cluster.get(k, &format!("k{i}"), Level::Quorum) {
            Err(_) => {}
            Ok(ReadOutcome::Found { record }) => {
                assert_eq!(record.value.unwrap(), format!("v{round}-{i}"), "k{i} by n{k}");
                answered += 1;
            }
            stale => panic!("k{i} by n{k}: {stale:?}"),
        }
    }
    assert!(answered > KEYS, "only {answered} reads were answered");
}

#[test]
fn a_new_cluster_agrees_on_its_topology_and_nothing_is_behind() {
    each(|seed, spec| {
        let cluster = Cluster::start(seed, spec);
        assert_eq!(epochs(&cluster), [2; 4], "seed {seed}");
        assert!((1..=4).all(|k| cluster.active_topology(k).behind.is_empty()));
        assert_eq!(cluster.violations(), [""; 0]);
    });
}

#[all_tests::only("long")]
#[test]
fn a_cluster_is_founded_once_under_faults_of_network_and_power() {
    for seed in all_tests::seeds!(1..7) {
        let spec = ClusterSpec::default().with_shards(1 + seed as usize % 2);
        // The faults begin before the first links are up.
        let mut cluster = Cluster::start_in(
            seed,
            spec,
            LinkFaults {
                loss: Probability::percent(20),
                duplication: Probability::percent(10),
                delay: Delay::Uniform { least: Duration::from_millis(1), most: Duration::from_millis(60) },
                reordering: Probability::percent(20),
                ..LinkFaults::default()
            },
        );
        for round in 0..12 {
            let k = 1 + (seed as usize + round) % 4;
            cluster.disk(k).cut_power_after(1 + (seed * 7 + round as u64 * 5) % 40);
            cluster.run_for(Duration::from_millis(150));
            if !cluster.is_up(k) {
                cluster.restart(k);
            }
            cluster.clear_disk_faults(k);
        }
        cluster.set_all_links(LinkFaults::default());
        for k in 1..=4 {
            if !cluster.is_up(k) {
                cluster.restart(k);
            }
        }
        cluster.run_until("the cluster is founded", Duration::from_mins(1), is_founded).unwrap();
        assert_eq!(cluster.violations(), [""; 0], "seed {seed}");
    }
}

/// Waits until no copy is behind any more, and all are equal.
fn catch_up(cluster: &mut Cluster) {
    let is_complete = |cluster: &Cluster| (1..=4).all(|k| cluster.active_topology(k).behind.is_empty());
    cluster.run_until("it has pulled all its partitions", Duration::from_secs(30), is_complete).unwrap();
    cluster.run_until("all copies are equal", Duration::from_secs(30), Cluster::converged).unwrap();
    assert_eq!(cluster.violations(), [""; 0]);
}

/// Something happens to the disk of a node that is down.
type Loss<'a> = &'a dyn Fn(&mut Cluster, usize);

/// Writes; n3 misses more writes, which n2 acknowledges and then loses: these two must not form a read quorum.
fn lose_disk_of_n2(cluster: &mut Cluster, lose: Loss<'_>) {
    cluster.kill(3);
    cluster.run_for(Duration::from_secs(1));
    put_all(cluster, 2);
    cluster.run_for(Duration::from_secs(1));
    cluster.kill(2);
    lose(cluster, 2);
    // n3 does not get the missed writes before the reads.
    cluster.restart(2);
    cluster.restart(3);
}

#[all_tests::only("long")]
#[test]
fn an_emptied_disk_never_leads_to_a_stale_read_at_quorum() {
    each(|seed, spec| {
        let mut cluster = Cluster::start(seed, spec.without_handoff());
        put_all(&mut cluster, 1);
        lose_disk_of_n2(&mut cluster, &|cluster, k| cluster.wipe_disk(k));
        assert_never_stale(&mut cluster, 2);
        cluster.run_for(Duration::from_secs(3));
        assert_eq!(epochs(&cluster), [3; 4], "seed {seed}");
        assert_fresh(&mut cluster, 2);
        catch_up(&mut cluster);
        cluster.kill(1);
        cluster.run_for(Duration::from_secs(3));
        for i in 0..KEYS {
            let found = cluster.value(2, &format!("k{i}"), Level::Quorum);
            assert_eq!(found, Some(format!("v2-{i}")), "k{i}, of which n2 has one of two copies");
        }
    });
}

#[all_tests::only("long")]
#[test]
fn an_older_copy_of_a_disk_never_leads_to_a_stale_read_at_quorum() {
    each(|seed, spec| {
        let mut cluster = Cluster::start(seed, spec.without_handoff());
        put_all(&mut cluster, 1);
        let image = cluster.disk_image(2);
        let disk = cluster.active_topology(2).topology.member(node(2)).unwrap().disk;
        lose_disk_of_n2(&mut cluster, &|cluster, k| cluster.restore_disk(k, &image));
        assert_never_stale(&mut cluster, 2);
        cluster.run_for(Duration::from_secs(3));
        assert_eq!(epochs(&cluster), [3; 4], "seed {seed}");
        assert_fresh(&mut cluster, 2);
        assert_ne!(cluster.active_topology(1).topology.member(node(2)).unwrap().disk, disk);
        catch_up(&mut cluster);
    });
}

#[all_tests::only("long")]
#[test]
fn a_node_that_starts_with_all_that_it_had_is_not_behind() {
    each(|seed, spec| {
        let mut cluster = Cluster::start(seed, spec);
        for round in 1..=3 {
            put_all(&mut cluster, round);
            cluster.cut_power(2);
            cluster.run_for(Duration::from_millis(300));
            cluster.restart(2);
            cluster.run_for(Duration::from_secs(2));
            assert_eq!(epochs(&cluster), [2; 4], "seed {seed}");
            assert!(cluster.active_topology(2).behind.is_empty());
        }
    });
}

#[all_tests::only("long")]
#[test]
fn clients_get_no_error_because_a_disk_is_admitted() {
    each(|seed, spec| {
        let mut cluster = Cluster::start(seed, spec);
        put_all(&mut cluster, 1);
        cluster.kill(4);
        cluster.wipe_disk(4);
        cluster.restart(4);
        // While the topology changes under them.
        for round in 2..=12 {
            for (i, k) in (1..=4).cycle().take(KEYS).enumerate() {
                let (key, value) = (format!("k{i}"), format!("v{round}-{i}"));
                assert!(
                    cluster.put(k, &key, &value, Level::Quorum).is_written(),
                    "seed {seed}: {key} by n{k}"
                );
                assert_eq!(cluster.value(1 + k % 4, &key, Level::Quorum), Some(value), "seed {seed}: {key}");
            }
        }
        assert_eq!(epochs(&cluster), [3; 4], "seed {seed}");
        assert_eq!(cluster.violations(), [""; 0]);
    });
}

fn node(k: usize) -> NodeId {
    quorate_sim::cluster::node_id(k)
}
