//! Connects the interpreter of scripts with the configuration and the counters of a node.

use std::sync::Arc;

use quorate_commands::Interpreter;
use quorate_script::{Limits, Luau};

use crate::config::Config;
use crate::state::NodeState;

pub(crate) fn interpreter(config: &Config, state: &NodeState) -> Box<dyn Interpreter> {
    let (config, counters) = (&config.private.limits, Arc::clone(&state.counters));
    let limits = Limits::new(config.script_time_max, config.script_memory_max.0 as usize);
    let luau = Luau::new(limits, move |limit| counters.hits.add(limit));
    let luau = if config.script_publish_returns_0 { luau.with_publish_returning_0() } else { luau };
    Box::new(if config.script_all_digits { luau.with_all_digits() } else { luau })
}
