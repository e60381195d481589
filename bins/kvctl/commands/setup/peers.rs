//! Asks the other members whether a step on this machine is safe.
//!
//! The certificate of the node serves as the login. It is that of the bundle, because the installed one may have expired.

use std::path::Path;
use std::time::Duration;

use quorate_backup::Link;
use quorate_config::{Config, path_for_node};
use quorate_status::ClusterStatus;
use quorate_types::{NodeId, PartitionId};

use super::CONFIG;
use crate::cli::security::CredentialArgs;
use crate::cli::{Format, Global};
use crate::cluster::cluster_status::gather;
use crate::cluster::endpoints::credentials;
use crate::cluster::session::{Session, runtime};
use crate::output::answer::{Abort, Answer};
use crate::output::files::refused;

const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Peers<'a> {
    node: &'a str,
    config: Config,
    global: Global,
}

impl<'a> Peers<'a> {
    /// Those of `node`, whose files are in `dir`. Sends nothing yet.
    pub(super) fn of(node: &'a str, dir: &Path) -> Result<Self, Answer> {
        let config = Config::load(&dir.join(CONFIG))?;
        let [client_cert, client_key] =
            [&config.tls.cert, &config.tls.key].map(|path| Some(path_for_node(path, node)));
        let global = Global {
            endpoints: Vec::new(),
            config: Some(dir.join(CONFIG)),
            local_datacenter: None,
            output: Format::Table,
            timeout: TIMEOUT,
            credentials: CredentialArgs { client_cert, client_key, ..CredentialArgs::default() },
        };
        Ok(Peers { node, config, global })
    }

    /// The names of those that would undo a restore of this node.
    pub(super) fn not_restored(&self) -> Result<Vec<String>, Answer> {
        let login = credentials(&self.global, Some(&self.config))?;
        let others = self.config.nodes.iter().filter(|other| other.id != self.node);
        let links: Vec<_> = others.map(|it| Link::new(&it.id, &it.addr, &login, Some(TIMEOUT))).collect();
        let answers = Link::have_current_data(&links);
        Ok(links
            .into_iter()
            .zip(answers)
            .filter_map(|(link, has_data)| has_data.then_some(link.node))
            .collect())
    }

    /// Refuses a restart that would begin an outage. If no node answers, there is an outage already, which the restart may end.
    pub(super) fn check_restart(&self) -> Result<(), Abort> {
        let cluster = runtime()?.block_on(Box::pin(async {
            gather(&Session::open(&self.global, Path::new("")).await?, "setup install").await
        }));
        let Some(missing) = cluster.ok().and_then(|cluster| needed_for_restart(&cluster, self.node)) else {
            return Ok(());
        };
        let why = format!("a restart of {} would leave no majority, without {missing}", self.node);
        let advice =
            "start those nodes, run `kvctl status --wait 10m`, and repeat this; or add --allow-outage";
        Err(refused(&why, advice).into())
    }
}

/// The nodes that are down or still catch up, if without them the members or the replicas of some key have a majority only
/// with `node`.
fn needed_for_restart(cluster: &ClusterStatus, node: &str) -> Option<String> {
    let down = cluster.lines().into_iter().filter(|line| !line.serves_peers);
    let behind = cluster.behind().into_iter().map(|(name, ..)| name);
    let names: Vec<_> = down.map(|line| line.node.name.as_str()).chain(behind).collect();
    let own = NodeId::of_name(node);
    let missing: Vec<_> = names.iter().copied().map(NodeId::of_name).collect();
    let loses_majority = |group: &[NodeId]| {
        let up = group.iter().filter(|it| !missing.contains(it)).count();
        group.contains(&own) && up < group.len() && up == group.len() / 2 + 1
    };
    let members: Vec<_> = cluster.view.nodes.iter().map(|member| member.node).collect();
    let mut replicas = (cluster.view.keyspaces.iter())
        .flat_map(|keyspace| PartitionId::all().map(move |partition| cluster.holders(keyspace, partition)));
    let is_needed = !missing.contains(&own) && (loses_majority(&members) || replicas.any(loses_majority));
    is_needed.then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use quorate_status::sample::cluster;

    use super::*;

    /// ClusterLabs/crmsh#2207
    #[test]
    fn a_restart_needs_other_nodes_only_if_it_would_cost_a_majority_that_exists() {
        for (nodes, down, expected) in [
            (3, &[][..], None),
            (3, &[3], Some("n3")),
            (3, &[2, 3], None),
            (3, &[1], None),
            // The members keep their majority, but some keys have their three copies on n1, n3 and one other node.
            (5, &[3], Some("n3")),
        ] {
            assert_eq!(
                needed_for_restart(&cluster(nodes, down), "n1").as_deref(),
                expected,
                "{nodes} {down:?}"
            );
        }
    }
}
