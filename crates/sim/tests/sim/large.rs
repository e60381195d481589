//! The largest cluster that the manual claims. To see its idle traffic:
//!
//! `cargo test --release -p quorate-sim --test sim large -- --ignored --nocapture`

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, Datacenters, Membership, node_id};
use quorate_transport::memory::LinkFaults;
use quorate_types::Level::{EachQuorum, LocalQuorum};
use quorate_wire::{Admin, AdminReply, Change, NodeSettings};

const MEMBERS: usize = 100;
const NAMES: [&str; 3] = ["eu", "us", "asia"];
/// The default of a real node. Idle traffic is measured for one such round of anti-entropy.
const REPAIR_INTERVAL: Duration = Duration::from_secs(10);

fn datacenter_of(k: usize) -> &'static str {
    NAMES[k % NAMES.len()]
}

/// The members and one spare, with three copies in each data centre.
fn start() -> Cluster {
    let mut spec = ClusterSpec::default().with_nodes(MEMBERS + 1);
    spec.tuning.repair_interval_ms = REPAIR_INTERVAL.as_millis() as u64;
    let mut datacenters = Datacenters::default();
    for k in 1..=spec.nodes {
        datacenters.nodes.entry(datacenter_of(k).to_owned()).or_default().push(k);
    }
    datacenters.copies = NAMES.map(|name| (name.to_owned(), 3)).into();
    datacenters.rtt_ms = 80;
    let membership = Membership { spares: 1, ..Membership::default() };
    Cluster::start_in_datacenters(1, spec, membership, datacenters, LinkFaults::default())
}

/// The bytes that all members have sent to each other, and those of them between data centres.
fn bytes_sent(cluster: &Cluster) -> [u64; 2] {
    let pairs = || (1..=MEMBERS).flat_map(|from| (1..=MEMBERS).map(move |to| (from, to)));
    let bytes = |(from, to)| cluster.link_statistics(from, to).sent_bytes;
    let far = pairs().filter(|(from, to)| datacenter_of(*from) != datacenter_of(*to));
    [pairs().map(bytes).sum(), far.map(bytes).sum()]
}

fn print_idle_traffic(cluster: &mut Cluster) {
    let before = bytes_sent(cluster);
    cluster.run_for(REPAIR_INTERVAL);
    let after = bytes_sent(cluster);
    let [all, far] = [0, 1].map(|i| (after[i] - before[i]) / MEMBERS as u64 / REPAIR_INTERVAL.as_secs());
    // One link is that of the spare.
    let links = cluster.links_at(1) - 1;
    println!(
        "an idle node has {links} links and sends {all} bytes a second, {far} of them to other data centres"
    );
}

/// Writes a key for each member in its data centre, and reads it through another node there.
fn write_and_read(cluster: &mut Cluster, value: &str) {
    for k in 3..=MEMBERS - NAMES.len() {
        let key = format!("key-{k}");
        assert!(cluster.put(k, &key, value, LocalQuorum).is_written(), "{key}");
        assert_eq!(cluster.value(k + NAMES.len(), &key, LocalQuorum).as_deref(), Some(value), "{key}");
    }
}

#[test]
#[ignore = "takes a minute in a release build; .ci/nightly runs it"]
fn a_hundred_nodes_in_three_data_centres_found_a_cluster_replace_a_member_and_serve() {
    let mut cluster = start();
    assert!(cluster.topology().is_founded());
    assert_eq!(cluster.unbalanced(), None);
    print_idle_traffic(&mut cluster);
    write_and_read(&mut cluster, "before");

    let (with, begun) = (NodeSettings::named(&format!("n{}", MEMBERS + 1)), cluster.now().mono);
    let reply =
        cluster.admin(1, Admin::apply(1, Change::Replace { name: "n2".to_owned(), with, is_lost: false }));
    assert!(matches!(reply, AdminReply::Applied(_)), "{reply:?}");
    while let Some(why) = cluster.unbalanced() {
        let waited = cluster.now().mono.since(begun);
        assert!(waited < Duration::from_mins(1), "{why}");
        write_and_read(&mut cluster, &format!("after {waited:?}"));
        cluster.run_for(Duration::from_millis(300));
    }
    println!("a member was replaced in {:.1?}", cluster.now().mono.since(begun));
    assert!(cluster.topology().is_active(node_id(MEMBERS + 1)) && !cluster.topology().is_active(node_id(2)));

    assert!(cluster.put(MEMBERS + 1, "everywhere", "x", EachQuorum).is_written());
    for k in 3..=MEMBERS {
        assert_eq!(cluster.value(k, "everywhere", LocalQuorum).as_deref(), Some("x"), "through n{k}");
    }
    cluster.run_until_converged(REPAIR_INTERVAL).unwrap();
    assert_eq!(cluster.violations(), [""; 0]);
}
