//! The thread that executes the large runs of serial keyspaces, so that their shards go on serving.
//!
//! It starts with the node's first large run. The allowance of the node bounds its queue, because only its holder executes.
//!
//! Nothing joins it: an execution can't be interrupted, and a node that stops must not wait for `serial_time_max`. That is safe,
//! because it changes nothing but its own memory. It does not keep the node's state alive, and ends after that is dropped.

use std::sync::mpsc::{Receiver, SendError, Sender, channel};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_commands::Environment;
use quorate_node::LargeRun;
use tracing::warn;

use crate::inbox::message::ShardMessage;
use crate::release_memory::{Pace, ThreadMemory};
use crate::state::{NodeState, QueuedRun};

/// The interpreter and its memory are given up after this time without work.
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// Executes `run`, and sends the result to `shard`.
#[cold]
pub(super) fn submit(state: &Arc<NodeState>, shard: usize, run: LargeRun) {
    let (task, mut queue) = ((run, Arc::clone(&state.inboxes[shard])), state.large_runs.lock());
    if let Err(SendError(task)) = queue.get_or_insert_with(|| start(state)).send(task) {
        // There is no thread, but the runner needs an answer. The next run tries to start one again.
        *queue = None;
        execute(task, &mut environment(state));
    }
}

/// The queue of a new thread. It is closed if the thread can't be started.
fn start(state: &Arc<NodeState>) -> Sender<QueuedRun> {
    let ((queue, tasks), node) = (channel(), Arc::downgrade(state));
    if let Err(error) = state.spawn("executor", move |memory| serve(&node, &tasks, memory)) {
        warn!(%error, "no thread for a large request: its shard waits meanwhile; raise the limit on threads");
    }
    queue
}

fn serve(node: &Weak<NodeState>, tasks: &Receiver<QueuedRun>, mut memory: ThreadMemory) {
    // The attempts of a run follow each other closely, so they share an interpreter with its compiled scripts.
    let mut current: Option<(u64, Environment)> = None;
    loop {
        let task = memory.receive(tasks, if current.is_some() { IDLE_AFTER } else { Duration::MAX }).ok();
        let Some(state) = node.upgrade() else { return };
        let Some(task) = task else {
            current = None;
            if let Some(release) = state.release_memory {
                release(Pace::Quiet);
            }
            continue;
        };
        let generation = state.security.policy().generation;
        current.take_if(|(made_for, _)| *made_for != generation);
        let (_, environment) = current.get_or_insert_with(|| (generation, environment(&state)));
        drop(state);
        execute(task, environment);
    }
}

fn execute((run, inbox): QueuedRun, environment: &mut Environment) {
    inbox.push(ShardMessage::Event(Box::new(run.run(environment))));
}

#[cfg(feature = "scripts")]
fn environment(state: &Arc<NodeState>) -> Environment {
    let mut environment = Environment::default();
    environment.interpreter = Some(super::scripts::interpreter(&state.settings.current(), state));
    environment
}

#[cfg(not(feature = "scripts"))]
fn environment(_: &NodeState) -> Environment {
    Environment::default()
}
