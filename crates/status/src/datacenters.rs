//! The data centres of a cluster: their nodes, the links between them, their lag, and what the loss of each would stop.
//!
//! A cluster with one data centre shows none of this.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_membership::{Datacenter, Placement, Topology};
use quorate_types::{DatacenterId, NodeId, Receipt};
use quorate_wire::PeerStatus;
use serde::Serialize;

use crate::cluster::{ClusterStatus, NodeHealth};
use crate::network::{Demand, Network};

/// Keyspaces that a sentence names; the others are counted.
const NAMES_MAX: usize = 3;

/// One data centre.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DatacenterSummary {
    /// Its name.
    pub name: String,
    /// The number of its members.
    pub nodes: usize,
    /// How many of them are up.
    pub nodes_up: usize,
    /// How far it is behind the writes of the others; `None` if it has no copies, or no node of another one has answered.
    pub lag_ms: Option<u64>,
    /// Whether a node of another data centre did not answer, and so may have older writes for it.
    pub lag_partial: bool,
    /// The shortest round trip to each other data centre, `None` without a link. Empty if none of its nodes has answered.
    pub rtt_us: BTreeMap<String, Option<u32>>,
    /// What its loss would stop in the other data centres.
    pub loss_stops: Vec<String>,
}

impl ClusterStatus {
    /// The data centres by name; empty if there is only one.
    pub fn datacenters(&self) -> Vec<DatacenterSummary> {
        let Some(topology) = self.topology.as_ref().filter(|it| it.has_datacenters()) else {
            return Vec::new();
        };
        let lines = self.lines();
        let summary = |datacenter: &Datacenter| {
            let members = lines.iter().filter(|line| line.datacenter == Some(&datacenter.name));
            let lags = self.answering().map(|status| &status.replication_lag_ms);
            DatacenterSummary {
                name: datacenter.name.clone(),
                nodes: members.clone().count(),
                nodes_up: members.clone().filter(|line| line.health == NodeHealth::Up).count(),
                lag_ms: lags.filter_map(|lags| lags.get(&datacenter.name)).max().copied(),
                lag_partial: self.silent() > members.filter(|line| line.status.is_none()).count(),
                rtt_us: self.round_trips_from(&datacenter.name),
                loss_stops: loss_stops(topology, datacenter.id),
            }
        };
        topology.datacenters().iter().map(summary).collect()
    }

    /// The name of the data centre of a member; `None` if the cluster has only one.
    pub fn datacenter_of(&self, node: NodeId) -> Option<&str> {
        Some(&self.topology_with_datacenters()?.member(node)?.datacenter)
    }

    pub(crate) fn topology_with_datacenters(&self) -> Option<&Topology> {
        self.topology.as_deref().filter(|topology| topology.has_datacenters())
    }

    /// The data centres of the nodes that have answered.
    pub(crate) fn answering_datacenters(&self) -> BTreeSet<&str> {
        self.connected().filter_map(|status| self.datacenter_of(status.node)).collect()
    }

    /// What the nodes of the data centre `name` report about those of others.
    pub(crate) fn links_from<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, &'a PeerStatus)> {
        let members = self.connected().filter(move |status| self.datacenter_of(status.node) == Some(name));
        let peers = members.flat_map(|status| &status.peers);
        peers
            .filter_map(|peer| Some((self.datacenter_of(peer.node)?, peer)))
            .filter(move |(other, _)| *other != name)
    }

    fn round_trips_from(&self, name: &str) -> BTreeMap<String, Option<u32>> {
        let mut shortest: BTreeMap<&str, Option<u32>> = BTreeMap::new();
        for (other, peer) in self.links_from(name) {
            let known = shortest.entry(other).or_default();
            // A link that has not been measured yet reports 0.
            let times = known.iter().copied().chain(peer.alive.then_some(peer.rtt_us));
            *known = times.min_by_key(|us| (*us == 0, *us));
        }
        shortest.into_iter().map(|(other, rtt_us)| (other.to_owned(), rtt_us)).collect()
    }
}

/// What would fail in the other data centres if all members of `lost` were down, and all others up.
fn loss_stops(topology: &Arc<Topology>, lost: DatacenterId) -> Vec<String> {
    let network = Network::healthy(topology, |node| topology.datacenter_of(node) != Some(lost));
    let mut known: Vec<(Placement<'_>, Option<String>)> = Vec::new();
    let mut keyspaces: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for keyspace in topology.keyspaces() {
        let at =
            known.iter().position(|(other, _)| network.are_alike(*other, keyspace)).unwrap_or_else(|| {
                known.push((keyspace, stopped_requests(&network, keyspace)));
                known.len() - 1
            });
        if let Some(requests) = &known[at].1 {
            keyspaces.entry(requests.clone()).or_default().insert(&keyspace.entry.spec.name);
        }
    }
    let changes = (!network.can_change_topology()).then(|| "changes of the topology".to_owned());
    let stops = keyspaces.iter().map(|(requests, names)| format!("{requests} in {}", keyspace_list(names)));
    stops.chain(changes).collect()
}

/// The kinds of requests that fail at the default levels of `keyspace`, in a data centre that has copies of it.
fn stopped_requests(network: &Network, keyspace: Placement<'_>) -> Option<String> {
    let is_beside_copies = |node: &NodeId| network.is_beside_copies(keyspace, *node);
    let mut shortages = network.shortages(keyspace);
    let has_copies_left = network.up.iter().any(is_beside_copies);
    shortages.retain(|it| !has_copies_left || is_beside_copies(&it.through));
    let stopped = Demand::list(shortages.iter().map(|it| it.demand))?;
    Some(if has_copies_left && !keyspace.spec().is_serial() { stopped } else { "all requests".to_owned() })
}

fn keyspace_list(names: &BTreeSet<&str>) -> String {
    let first = names.iter().copied().take(NAMES_MAX).collect::<Vec<_>>().join(", ");
    match names.len() {
        1 => format!("keyspace {first}"),
        ..=NAMES_MAX => format!("keyspaces {first}"),
        all => format!("keyspaces {first} and {} more", all - NAMES_MAX),
    }
}

/// For each data centre, how many replicas of a request have answered, and how many there are.
pub fn answers_by_datacenter<'a>(
    receipt: &Receipt,
    datacenters: &'a BTreeMap<NodeId, String>,
) -> BTreeMap<&'a str, (usize, usize)> {
    let mut counts: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for (node, name) in receipt.replicas.iter().filter_map(|node| datacenters.get_key_value(node)) {
        let (answered, replicas) = counts.entry(name).or_default();
        *answered += usize::from(receipt.answered.iter().any(|timing| timing.node == *node));
        *replicas += 1;
    }
    counts
}

#[cfg(test)]
pub(crate) mod tests {
    use quorate_membership::Founder;
    use quorate_ring::Member;
    use quorate_types::{KeyspacePolicy, Level, PARTITIONS};
    use quorate_wire::{KeyspaceEdit, KeyspaceSpec, RingNode};

    use super::*;
    use crate::{ClusterHealth, View, sample};

    pub(crate) const LOCAL: &str = "copies:eu=3,us=3 home:eu read:local_quorum write:local_quorum";

    /// n1 to n3 are in eu, n4 to n6 in us, and the others in ap.
    pub(crate) fn cluster(nodes: usize, down: &[usize], settings: &str) -> ClusterStatus {
        let mut cluster = sample::cluster(nodes, down);
        let founder = |(at, node): (usize, &RingNode)| Founder {
            member: Member::new(node.node, 1.0, None),
            name: node.name.clone(),
            addr: String::new(),
            datacenter: ["eu", "us", "ap"][at / 3].to_owned(),
        };
        let founders: Vec<_> = cluster.view.nodes.iter().enumerate().map(founder).collect();
        let mut edit = KeyspaceEdit::default();
        for (key, value) in settings.split(' ').filter_map(|setting| setting.split_once(':')) {
            edit.set(key, value).unwrap();
        }
        let spec = edit
            .applied_to(&KeyspaceSpec::new("default", KeyspacePolicy { n: 0, ..KeyspacePolicy::default() }));
        cluster.view.keyspaces[0].n = spec.policy.n as u8;
        ClusterStatus {
            topology: Some(Arc::new(Topology::founding_of(1, &founders, vec![spec]).unwrap())),
            ..cluster
        }
    }

    pub(crate) fn cut(mut cluster: ClusterStatus) -> ClusterStatus {
        let before = cluster.clone();
        for status in cluster.statuses.iter_mut().flatten() {
            for peer in &mut status.peers {
                peer.alive &= before.datacenter_of(peer.node) == before.datacenter_of(status.node);
            }
        }
        cluster
    }

    fn losses(nodes: usize, settings: &str) -> Vec<String> {
        cluster(nodes, &[], settings)
            .datacenters()
            .iter()
            .map(|datacenter| datacenter.loss_stops.join("; "))
            .collect()
    }

    #[test]
    fn what_the_loss_of_a_data_centre_stops_depends_on_home_levels_and_witness() {
        assert_eq!(
            losses(6, LOCAL),
            ["compare-and-set in keyspace default; changes of the topology", "changes of the topology"]
        );
        assert_eq!(losses(7, LOCAL), ["", "compare-and-set in keyspace default", ""]);
        assert_eq!(losses(7, "copies:eu=3,us=3")[2], "reads, writes and compare-and-set in keyspace default");
        assert_eq!(losses(9, "copies:eu=3,us=3,ap=3"), ["", "", ""]);
        assert_eq!(
            losses(9, "copies:eu=3,us=3,ap=3 write:each_quorum")[0],
            "writes and compare-and-set in keyspace default"
        );
        assert_eq!(losses(9, "copies:us=3"), ["", "", "all requests in keyspace default"]);
        assert_eq!(sample::cluster(3, &[]).datacenters(), []);
    }

    const SERIAL: &str = "serial:true read:local_quorum write:local_quorum";

    #[test]
    fn a_serial_keyspace_needs_a_majority_of_all_its_copies_whatever_its_levels_are() {
        let even = format!("copies:eu=3,us=3 {SERIAL}");
        assert_eq!(losses(6, &even), ["all requests in keyspace default; changes of the topology"; 2]);
        assert_eq!(losses(7, &format!("copies:ap=1,eu=3,us=3 {SERIAL}")), [""; 3]);

        let mut apart = cut(cluster(6, &[], &even));
        for status in apart.statuses.iter_mut().flatten() {
            status.keyspaces[0].runner = Some(status.node);
        }
        assert_eq!(
            apart.reasons()[0],
            "keyspace default: 4,096 of 4,096 partitions have too few replicas for the majority that a serial keyspace \
             needs in data centre eu and in data centre us"
        );
        assert_eq!((apart.coverage()[0].read, apart.runner(&apart.view.keyspaces[0])), (Level::Quorum, None));

        let uneven = cut(cluster(6, &[], &format!("copies:eu=3,us=2 {SERIAL}")));
        let covered = &uneven.coverage()[0];
        assert_eq!((covered.lacking, &covered.lacking_in), (PARTITIONS, &["us"].into()));
    }

    #[test]
    fn all_keys_of_a_serial_keyspace_need_the_replicas_of_its_journal() {
        let lacking = |down: &[usize]| cluster(6, down, "copies:eu=1 serial:true").coverage()[0].lacking;
        let mut shares = [lacking(&[1]), lacking(&[2]), lacking(&[3])];
        shares.sort_unstable();
        assert!(shares[0] > 0 && shares[1] < PARTITIONS / 2 && shares[2] == PARTITIONS, "{shares:?}");
    }

    #[test]
    fn requests_that_fail_in_an_available_keyspace_are_named_with_their_data_centre() {
        let also = |cluster: ClusterStatus| {
            (cluster.coverage()[0].lacking, cluster.coverage()[0].also_lacking.join("; "))
        };
        assert_eq!(also(cluster(6, &[], LOCAL)), (0, String::new()));
        assert_eq!(also(cut(cluster(6, &[], LOCAL))), (0, "compare-and-set in data centre us".into()));
        assert_eq!(
            also(cut(cluster(6, &[], "copies:eu=3"))),
            (0, "reads, writes and compare-and-set in data centre us".into())
        );
    }

    #[test]
    fn a_node_that_only_another_data_centre_reaches_counts_there_as_a_replica() {
        let mut cluster = cluster(6, &[], "copies:eu=3,us=1 read:all write:all");
        let (alone, others) = (NodeId::of_name("n1"), ["n2", "n3"].map(NodeId::of_name));
        for status in cluster.statuses.iter_mut().flatten() {
            for peer in &mut status.peers {
                peer.alive = !(status.node == alone && others.contains(&peer.node)
                    || peer.node == alone && others.contains(&status.node));
            }
        }
        assert_eq!(cluster.coverage()[0].lacking_in, ["eu"].into());
    }

    #[test]
    fn a_cut_leaves_the_nodes_up_and_impairs_only_the_side_whose_levels_need_the_other() {
        let local = cut(cluster(6, &[], LOCAL));
        assert_eq!(
            local.reasons(),
            [
                "data centre eu has had no link to data centre us for 38s",
                "data centre us has had no link to data centre eu for 38s"
            ]
        );
        let events = View::of(&local, 0).changes(&View::of(&cluster(6, &[], LOCAL), 0));
        assert_eq!(
            events.iter().map(|event| &event.text).collect::<Vec<_>>(),
            ["the link between data centres eu and us is down"]
        );
        assert_eq!((local.health(), local.datacenters()[0].nodes_up), (ClusterHealth::Degraded, 3));
        assert_eq!(
            cut(cluster(6, &[], "copies:eu=3,us=3 home:eu")).reasons()[0],
            "keyspace default: 4,096 of 4,096 partitions have too few replicas for its levels in data centre us"
        );
    }

    #[test]
    fn a_data_centre_that_is_down_impairs_no_other_but_one_without_its_majority_is_impaired() {
        assert_eq!(cluster(6, &[1, 2, 3], LOCAL).health(), ClusterHealth::Degraded);
        assert_eq!(cluster(6, &[1, 2], LOCAL).health(), ClusterHealth::Impaired);
        assert_eq!(cluster(6, &[1, 2, 3, 4, 5, 6], LOCAL).health(), ClusterHealth::Impaired);
    }

    #[test]
    fn one_broken_link_between_data_centres_is_named_and_the_largest_lag_counts() {
        let mut cluster = cluster(6, &[], LOCAL);
        cluster.statuses[0].as_mut().unwrap().peers[4].alive = false;
        for (status, lag_ms) in cluster.statuses.iter_mut().flatten().zip([40, 900]) {
            status.replication_lag_ms.insert("us".to_owned(), lag_ms);
        }
        assert_eq!(cluster.reasons(), ["some links from data centre eu to n6 in us are down"]);
        assert_eq!(
            cluster.datacenters().iter().map(|datacenter| datacenter.lag_ms).collect::<Vec<_>>(),
            [None, Some(900)]
        );
    }
}
