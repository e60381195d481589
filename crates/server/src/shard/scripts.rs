//! Connects the interpreter of scripts with the configuration, the counters and the subscribers of a node.

use std::sync::{Arc, Weak};

use quorate_commands::{Interpreter, Receivers, channel_of};
use quorate_resp::is_notification;
use quorate_script::{Limits, Luau};
use quorate_wire::{ChannelRequest, Publication};

use crate::state::NodeState;
use quorate_config::Config;

pub(crate) fn interpreter(config: &Config, state: &Arc<NodeState>) -> Box<dyn Interpreter> {
    let (config, counters) = (&config.limits, Arc::clone(&state.counters));
    let limits = Limits::new(config.script_time_max, config.script_memory_max.0 as usize);
    let luau = Luau::new(limits, move |limit| counters.hits.add(limit));
    let luau = luau.with_receivers(Arc::new(OwnSubscribers(Arc::downgrade(state))));
    Box::new(if config.script_all_digits { luau.with_all_digits() } else { luau })
}

/// The thread for large runs ends with the state, so it must not keep that alive.
#[derive(Debug)]
struct OwnSubscribers(Weak<NodeState>);

impl Receivers for OwnSubscribers {
    fn count(&self, publication: &Publication) -> Option<i64> {
        let state = self.0.upgrade()?;
        // The number for the channel of a notification would confirm the name of a key, whatever its user may read.
        if state.info.topology().members().len() > 1 || is_notification(publication) {
            return None;
        }
        let (kind, channel) = channel_of(publication);
        let reply = state.answer_for_channels(&ChannelRequest::Count(kind, vec![channel]));
        Some(reply.counts.iter().sum::<u64>().cast_signed())
    }
}
