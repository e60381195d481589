//! The status says what requests get, for each kind of keyspace in each layout (H3).

use quorate_sim::cluster::{Cluster, ClusterSpec, Datacenters, KeyspaceKind, KeyspaceSpec, Membership};
use quorate_sim::random::Streams;
use quorate_sim::run::compare_with_status;
use quorate_transport::memory::LinkFaults;
use quorate_wire::{Admin, AdminReply, Change, KeyspaceEdit};

/// The number of nodes and of copies in each data centre, and the home.
type Layout = (&'static [(&'static str, usize, u8)], Option<&'static str>);

const EVEN: Layout = (&[("eu", 3, 3), ("us", 3, 3)], None);
const LAYOUTS: [Layout; 6] = [
    (&[("eu", 3, 3)], None),
    (&[("eu", 5, 3)], None),
    EVEN,
    (&[("eu", 3, 3), ("us", 2, 1)], Some("eu")),
    (&[("eu", 2, 2), ("us", 2, 2), ("ap", 1, 0)], None),
    (&[("eu", 2, 1), ("us", 2, 1), ("ap", 2, 1)], None),
];

/// A cluster with each kind of keyspace that the layout allows, and the nodes of its last data centre.
fn start(seed: u64, (places, home): Layout) -> (Cluster, Vec<usize>) {
    let (mut datacenters, mut nodes, mut last) = (Datacenters::default(), 0, Vec::new());
    for (name, members, copies) in places {
        last = (nodes + 1..=nodes + members).collect();
        nodes += members;
        datacenters.nodes.insert((*name).to_owned(), last.clone());
        datacenters.copies.extend((*copies > 0).then(|| ((*name).to_owned(), *copies)));
    }
    datacenters.home = home.map(str::to_owned);
    let kinds = [
        ("default", KeyspaceKind::Ordinary),
        ("sloppy", KeyspaceKind::Ordinary),
        ("siblings", KeyspaceKind::Siblings),
        ("cache", KeyspaceKind::Cache),
        ("serial", KeyspaceKind::Serial { page_bytes: None }),
    ];
    let keyspaces = (kinds.into_iter().filter(|(name, _)| *name != "serial" || home.is_none()))
        .map(|(name, kind)| KeyspaceSpec { name: name.to_owned(), kind, ..KeyspaceSpec::default() })
        .collect();
    let spec = ClusterSpec { nodes, keyspaces, ..ClusterSpec::default() };
    let mut cluster =
        Cluster::start_in_datacenters(seed, spec, Membership::default(), datacenters, LinkFaults::default());
    cluster.run_for(std::time::Duration::from_secs(2));
    let mut edit = KeyspaceEdit::default();
    edit.sloppy = Some(true);
    let change = Change::AlterKeyspace { name: "sloppy".into(), edit };
    let reply = cluster.admin(1, Admin::apply(1, change));
    assert!(matches!(reply, AdminReply::Applied(_)), "{reply:?}");
    (cluster, last)
}

/// Cuts the last data centre off, or the last two nodes if there is only one.
fn split(cluster: &mut Cluster, last: &[usize]) {
    let nodes = cluster.spec().nodes;
    let side = if last.len() == nodes { &last[nodes - 2..] } else { last };
    cluster.partition(&(1..side[0]).collect::<Vec<_>>(), side);
}

#[all_tests::only("long")]
#[test]
fn requests_fail_and_succeed_as_the_status_says_in_each_layout() {
    let faults: [fn(&mut Cluster, &[usize]); 4] = [
        split,
        |cluster, _| cluster.kill(1),
        |cluster, _| [1, 2].into_iter().for_each(|k| cluster.kill(k)),
        |cluster, last| cluster.partition(&[1], &last[last.len() - 2.min(last.len())..]),
    ];
    for seed in all_tests::seeds!(1..2) {
        for layout in LAYOUTS {
            let mut totals = [0; 2];
            for (number, fault) in faults.iter().enumerate() {
                let (mut cluster, last) = start(seed, layout);
                fault(&mut cluster, &last);
                let mut draw = Streams::new(seed).stream("requests", &[number as u64]);
                let [failed, served] = compare_with_status(&mut cluster, &mut draw)
                    .unwrap_or_else(|what| panic!("seed {seed}, {layout:?}, fault {number}: {what}"));
                totals = [totals[0] + failed, totals[1] + served];
                assert_eq!(cluster.violations(), [""; 0]);
            }
            assert!(totals.iter().all(|total| *total >= 10), "{layout:?}: {totals:?}");
        }
    }
}

#[cfg(feature = "mutants")]
#[test]
fn a_status_that_judges_a_serial_keyspace_like_any_other_is_found() {
    use quorate_types::mutants::status::{Mutant, with};

    let (mut cluster, last) = start(1, EVEN);
    split(&mut cluster, &last);
    let mut draw = Streams::new(1).stream("requests", &[]);
    let found = with(Some(Mutant::SerialJudgedByLevels), || compare_with_status(&mut cluster, &mut draw));
    assert!(found.as_ref().is_err_and(|what| what.contains("in serial succeeds")), "{found:?}");
}
