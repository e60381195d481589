//! Learns the topology and the addresses of members from seeds.

use std::sync::Arc;
use std::time::Duration;

use quorate_node::Event;
use quorate_transport::Transport;
use quorate_wire::SeedReport;
use tracing::debug;

use crate::inbox::message::ShardMessage;
use crate::report::node_client::NodeClient;
use crate::start::alone;
use crate::state::NodeState;

/// The time between two questions of a node that reaches no majority.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// Passes the topology and the addresses of a seed to shard 0.
pub(super) fn deliver(state: &NodeState, report: Box<SeedReport>) {
    state.inboxes[0].push(ShardMessage::Event(Box::new(Event::Seed(report))));
}

/// Asks the seeds in turn while this node reaches no majority: the members may have other addresses now. Their old addresses
/// are asked as well, since members may have swapped them. The only voter always asks, because its disk may be from before the cluster
/// grew, and the members may not know its address. Never returns.
pub(super) async fn ask_without_majority(state: Arc<NodeState>, transport: Arc<dyn Transport>) {
    for attempt in 0_usize.. {
        tokio::time::sleep(ASK_EVERY).await;
        let (active, down) = (state.active_topology(), state.peer_health.down());
        let votes = active.topology.voters().iter().filter(|node| !down.contains(node)).count();
        let is_alone = active.topology.has_only_voter(state.identity.node);
        if (votes >= active.topology.votes_required() && !is_alone) || state.is_isolated() {
            continue;
        }
        let missing = active.topology.members().iter().filter(|member| down.contains(&member.node));
        let old: Vec<String> = missing.flat_map(|member| state.addresses(&active, member)).collect();
        let config = state.settings.current();
        let seeds = if is_alone { &alone::others(&config, state.identity.node) } else { config.seeds() };
        for addresses in [seeds, &old].into_iter().filter(|list| !list.is_empty()) {
            let addr = &addresses[attempt % addresses.len()];
            match async { NodeClient::connect(&*transport, addr).await?.report().await }.await {
                Ok(report) if report.cluster.node == state.identity.node => {}
                Ok(report)
                    if !state.info.lineages.guard().may_learn_from(&active.topology, report.cluster.node) => {
                }
                Ok(report) => deliver(&state, report),
                Err(why) => debug!(addr, %why, "no answer from a seed"),
            }
        }
    }
}
