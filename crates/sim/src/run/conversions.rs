//! What the clients of a keyspace that becomes serial may rely on. They don't know when that happens.
//!
//! - V3: their requests keep all promises of an ordinary keyspace, and once it is serial, a read finds every acknowledged write, at
//!   any level. The checker, [`super::atomic`] and [`super::programs`] judge that.
//! - V4: after the faults, the keyspace becomes serial when the operator asks for it.

use std::time::Duration;

use quorate_wire::{Admin, RequestBody};

use super::context::Context;
use super::retry::is_applied;
use crate::plan::Change;

/// The operator's ids for the requests after the faults, which are two seconds apart.
const LAST_ATTEMPTS: std::ops::Range<u64> = 1_000_000..1_000_030;

/// V4. The last reads of all keys follow, so they find a serial keyspace.
pub(super) fn check(cx: &mut Context<'_>) {
    let Some(space) = cx.spaces().find(|space| cx.plan.converts(*space)) else { return };
    if let Err(why) = convert(cx, space) {
        cx.fail(format!("after the faults, the keyspace does not become serial (V4): {why}"));
    }
    let reads = cx.recorder.ops.iter().enumerate().filter(|(_, op)| op.key.space == space && !op.writes());
    let answered = reads.filter(|(id, _)| cx.recorder.succeeded(*id)).count();
    cx.add("read around a conversion checked", answered as u64);
}

fn convert(cx: &mut Context<'_>, space: usize) -> Result<(), String> {
    let (keyspace, mut last) = (cx.plan.cluster.keyspaces[space].id(), String::new());
    let by = cx.cluster.number_of(cx.cluster.topology().voters()[0]);
    for id in LAST_ATTEMPTS {
        let spec = cx.cluster.topology().keyspace(keyspace).expect("no plan drops it").spec();
        // The refusal of a conversion tells the operator to end these settings first.
        let change = match spec {
            _ if spec.is_serial() => return Ok(()),
            _ if spec.policy.sloppy => Change::Alter { space, n: None, sloppy: Some(false) },
            _ if spec.home().is_some() => {
                Change::Place { space, copies: [].into(), home: Some("none".to_owned()) }
            }
            _ => Change::Serial { space },
        };
        let change = change.request(&cx.plan, cx.cluster.topology());
        let reply = cx.cluster.call(by, RequestBody::Admin(Box::new(Admin::apply(id, change))));
        if !is_applied(&reply) {
            last = format!("{reply:?}");
            cx.cluster.run_for(Duration::from_secs(2));
        }
    }
    Err(last)
}
