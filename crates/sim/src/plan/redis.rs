//! Redis clients that pipeline commands on one key and publish its values, and random ones for a plan.

use serde::{Deserialize, Serialize};

use super::{Action, Plan, Step};
use crate::random::{Stream, pick};

/// One connection that sets a key to rising numbers and publishes each, and others that subscribe and read the key.
///
/// The key is a new one of the first keyspace, and the level is LOCAL_QUORUM. No connection waits for replies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RedisClients {
    /// The node of the writer.
    pub writer: usize,
    /// The node of each reader.
    pub readers: Vec<usize>,
    /// The time between two writes. Each reader sends four reads in that time, and one for each message.
    pub every_ms: u64,
    /// How long they send commands.
    pub for_ms: u64,
}

/// A writer and two readers, for up to a third of the run.
pub(super) fn clients(draw: &mut Stream, plan: &mut Plan) {
    if plan.cluster.keyspaces[0].has_siblings() {
        return;
    }
    let every_ms = pick(draw, &[2, 10, 40]);
    let clients = RedisClients {
        writer: plan.random_node(draw),
        readers: vec![plan.random_node(draw), plan.random_node(draw)],
        every_ms,
        for_ms: (60 * every_ms).min(plan.run_ms / 3),
    };
    let at_ms = if draw.one_in(3) { 0 } else { draw.below(plan.run_ms - clients.for_ms) };
    plan.steps.push(Step { at_ms, act: Action::Redis(clients) });
}
