//! J8: clients get what their plan expects, also during faults, if a majority of the replicas of the journal and of their key run.

use quorate_types::Refusal;
use std::time::Duration;

use quorate_serial::journal_key;
use quorate_wire::ResponseBody;

use super::history::{Operation, Outcome};
use crate::plan::SerialExpect;
use crate::rules::{Excuse, Rule};
use crate::run::context::Context;

/// Checks J8 for a request that has got the answer `body`.
pub(super) fn check(cx: &mut Context<'_>, operation: &Operation, body: &ResponseBody) {
    let Operation { id, by, program, sent, ended, outcome } = operation;
    let Some(expect) = program.expect else { return };
    let (space, keyspace) = cx.cluster.serial_keyspace();
    // docs/queues.md: "Every command needs a majority"
    let has_majority = |key: &[u8]| {
        let replicas = cx.cluster.replicas_in(space, key);
        2 * replicas.iter().filter(|k| cx.cluster.is_up(**k)).count() > replicas.len()
    };
    let is_reachable = has_majority(&journal_key(keyspace))
        && program.words().get(1).is_none_or(|key| has_majority(key.as_bytes()));
    let has_room_again = expect == SerialExpect::NoRoom && cx.is_quiescent;
    if has_room_again || !cx.must_judge(Rule::J8, [(Excuse::Faults, !is_reachable)]) {
        return;
    }
    let took = ended.0.since(sent.0);
    let is_met = match expect {
        // The history judges how long a blocking command has waited.
        SerialExpect::ServedWithinMs(ms) => {
            (matches!(outcome, Outcome::Ran(..))
                || matches!(body, ResponseBody::Executed(_)) && program.may_abort())
                && (took <= Duration::from_millis(ms) || !program.awaited_keys().is_empty())
        }
        SerialExpect::NoRoom => {
            cx.count("push refused for lack of room");
            [Refusal::DiskFull, Refusal::MemoryFull].map(ResponseBody::refused).contains(body)
        }
    };
    if !is_met {
        let (command, answer) = (&program.commands[0], outcome.text(body));
        cx.fail(format!(
            "#{id} through n{by}, `{command:.100}`, must be {expect}, but gets after {took:?}: {answer:.300} (J8)"
        ));
    }
}
