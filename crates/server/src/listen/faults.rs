//! Faults that operators inject at `admin_addr`.
//!
//! Invariant: each fault ends by itself. Requests and timers run on the operators' thread, which is not paused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_http::{BoxFuture, Faults};
use quorate_status::{Event, EventKind, Fault, FaultAction};
use tokio::task::JoinSet;
use tracing::warn;

use crate::mutex::Mutex;
use crate::state::NodeState;
use crate::state::clock::wall_ms;
use quorate_config::duration_to_text;

/// The longest fault.
const FAULT_DURATION_MAX: Duration = Duration::from_mins(10);

/// Starts an injected fault, and ends it when its time is over.
pub(crate) struct NodeFaults {
    state: Arc<NodeState>,
    /// The task that ends the fault. Replacing it cancels it, so that it can't end a later fault.
    timer: Mutex<JoinSet<()>>,
}

impl NodeFaults {
    pub(crate) fn new(state: Arc<NodeState>) -> NodeFaults {
        NodeFaults { state, timer: Mutex::default() }
    }

    fn check(&self, node: &str, action: FaultAction) -> Result<(), String> {
        let own = &self.state.identity.name;
        match (self.state.fault().map(|fault| fault.kind), action) {
            _ if node != own => Err(format!("this is {own}: use the admin_addr of {node:?}")),
            (None, FaultAction::Recover) => Err(format!("{own} has no fault")),
            (Some(FaultAction::Pause | FaultAction::Isolate), FaultAction::Recover) => Ok(()),
            (Some(active), _) => Err(format!("{own} is {} already", active.state())),
            (None, _) if self.possible(node).contains(&action) => Ok(()),
            (None, _) if self.state.shutdown.ends_soon() => Err(format!("{own} is draining")),
            (None, _) => Err(format!("{own} is part of another program, which would not start it again")),
        }
    }

    fn apply(&self, action: FaultAction, duration: Duration) -> String {
        let mut timer = self.timer.lock();
        *timer = JoinSet::new();
        let state = Arc::clone(&self.state);
        if action == FaultAction::Recover {
            return recover(&state);
        }
        state
            .set_fault(Some(Fault { kind: action, until_ms: Some(wall_ms() + duration.as_millis() as u64) }));
        let text = report(&state, &format!("is {} for {}", action.state(), duration_to_text(duration)));
        if action == FaultAction::Fail {
            state.faults.restart_after.send_replace(duration);
        } else {
            timer.spawn(async move {
                tokio::time::sleep(duration).await;
                recover(&state);
            });
        }
        text
    }
}

fn recover(state: &NodeState) -> String {
    state.set_fault(None);
    report(state, "has recovered")
}

/// Writes a log line and an event, and returns their text.
fn report(state: &NodeState, what: &str) -> String {
    let node = &state.identity.name;
    let text = format!("{node} {what}");
    warn!(what = text, "injected fault");
    state.events.feed.log(Event::of_node(wall_ms(), EventKind::Fault, node, text.clone()));
    text
}

impl Faults for NodeFaults {
    fn duration_max(&self) -> Option<Duration> {
        Some(FAULT_DURATION_MAX)
    }

    fn active(&self) -> BTreeMap<String, Fault> {
        self.state.fault().map(|fault| (self.state.identity.name.clone(), fault)).into_iter().collect()
    }

    fn possible(&self, node: &str) -> Vec<FaultAction> {
        if node != self.state.identity.name || self.state.shutdown.ends_soon() {
            return Vec::new();
        }
        let can_restart = !self.state.faults.restart_after.is_closed();
        FaultAction::FAULTS.into_iter().filter(|action| can_restart || *action != FaultAction::Fail).collect()
    }

    fn inject(
        self: Arc<Self>,
        node: String,
        action: FaultAction,
        duration: Duration,
    ) -> BoxFuture<'static, Result<String, String>> {
        Box::pin(async move { self.check(&node, action).map(|()| self.apply(action, duration)) })
    }
}
