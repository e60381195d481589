//! Injected faults.

use serde::Serialize;

/// What an operator can do to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FaultAction {
    /// Ends it as SIGKILL does.
    Fail,
    /// Stops its threads as SIGSTOP does.
    Pause,
    /// Disconnects it from all other nodes; clients still reach it.
    Isolate,
    /// Ends its fault.
    Recover,
}

impl FaultAction {
    /// The actions that begin a fault.
    pub const FAULTS: [FaultAction; 3] = [FaultAction::Fail, FaultAction::Pause, FaultAction::Isolate];

    /// The action with this name in JSON.
    pub fn named(name: &str) -> Option<FaultAction> {
        match name {
            "fail" => Some(FaultAction::Fail),
            "pause" => Some(FaultAction::Pause),
            "isolate" => Some(FaultAction::Isolate),
            "recover" => Some(FaultAction::Recover),
            _ => None,
        }
    }

    /// The state of a node after it: "n1 is …".
    pub fn state(self) -> &'static str {
        match self {
            FaultAction::Fail => "down",
            FaultAction::Pause => "paused",
            FaultAction::Isolate => "isolated",
            FaultAction::Recover => "running",
        }
    }
}

/// A fault in effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Fault {
    /// The action that began it.
    pub kind: FaultAction,
    /// When it ends, wall milliseconds; `None`: only on request.
    pub until_ms: Option<u64>,
}
