//! Cluster clients and applications at four nodes: their requests go to all of them, and they go on when one is killed.

use libtest_mimic::Failed;
use quorate_test_support::cluster::Cluster;

use crate::endpoints;
use crate::runs::Runs;
use crate::secured::Secured;

const NODES: usize = 4;
/// The programs set and get so many keys.
const KEYS: u64 = 400;

/// `Ok(Some)`: there is no client, and why.
pub fn live(runs: &Runs) -> Result<Option<String>, Failed> {
    let (cluster, endpoint) = endpoints::start(NODES, "cluster = true");
    run_cases(runs, &cluster, &endpoint, &["spread", "outlive"])
}

/// The same with TLS, as a user that may only read and write.
pub fn with_tls(runs: &Runs) -> Result<Option<String>, Failed> {
    let (cluster, secured) = Secured::start(NODES, "cluster = true");
    let endpoint = secured.endpoint.clone();
    run_cases(&runs.with_secured(secured), &cluster, &endpoint, &["tls_spread"])
}

fn run_cases(
    runs: &Runs,
    cluster: &Cluster,
    endpoint: &str,
    cases: &[&str],
) -> Result<Option<String>, Failed> {
    for case in cases {
        let before = commands(cluster);
        let victim = cluster.pid(NODES).ok_or("no victim")?;
        match runs.spread(endpoint, case, victim) {
            Ok(ran) => ran?,
            Err(missing) => return missing.into_result(),
        }
        let after = commands(cluster);
        let taken: Vec<u64> = before.iter().zip(&after).map(|(before, after)| after - before).collect();
        all_took_their_share(case, &taken)?;
    }
    Ok(None)
}

/// A case of an application. The nodes have consecutive ports, and it kills the last.
pub fn application(runs: &Runs, case: &str) -> Result<Option<String>, Failed> {
    let (cluster, endpoint) = endpoints::start(NODES, "");
    match runs.spread(&endpoint, case, cluster.pid(NODES).ok_or("no victim")?) {
        Ok(ran) => ran?,
        Err(missing) => return missing.into_result(),
    }
    if commands(&cluster).len() == NODES - 1 { Ok(None) } else { Err("three nodes should be left".into()) }
}

/// The commands that each node has counted, from its metrics; unknown for a killed node.
fn commands(cluster: &Cluster) -> Vec<u64> {
    let counted = |k| {
        let status = cluster.status(k)?;
        status.counters.iter().find(|(name, _)| name == "resp_commands").map(|(_, count)| *count)
    };
    (1..=NODES).filter_map(counted).collect()
}

fn all_took_their_share(case: &str, taken: &[u64]) -> Result<(), Failed> {
    let alive = if case == "outlive" { NODES - 1 } else { NODES };
    // Each is asked for a quarter of the keys, twice; half of that allows for keys that hash badly.
    let least = 2 * KEYS / NODES as u64 / 2;
    if taken.len() == alive && taken.iter().all(|count| *count >= least) {
        return Ok(());
    }
    Err(format!("{case}: commands by node: {taken:?}, of {alive} nodes and {least} at least were expected")
        .into())
}
