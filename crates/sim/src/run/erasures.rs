//! Y1: after a complete erasure, no file of a node has a value that was deleted or overwritten before it began.
//!
//! The erasures of a plan meet its crashes, and the other rules show that they lose no live value. At the end, the operator asks each
//! node for one more. Its files are then searched for the bytes of each dead value, as they are and as a power cut would leave them.
//! That can miss a value in a compressed block, but few blocks of these small runs are compressed.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use super::Run;
use super::context::Context;
use super::recorder::Key;
use super::requests::Intent;
use crate::cluster::files;
use crate::rules::{Excuse, Rule};

/// Longest virtual time of an erasure, with the smallest steps that plans have.
const ERASURE_MAX: Duration = Duration::from_mins(5);

/// Dead values by their beginning, which is unique, each with its key.
type DeadValues = BTreeMap<Vec<u8>, Key>;

pub(super) fn check(run: &mut Run<'_>) {
    if run.cx.plan.storage.erasure_interval_ms.is_none() {
        return;
    }
    let mut requested = Vec::new();
    for k in run.cx.running().collect::<Vec<_>>() {
        // docs/operations/storage.md: "If a node is down or lacks room, the command erases on the other nodes"
        if run.cx.must_judge(Rule::Y1, [(Excuse::Faults, run.cx.cluster.refuses_writes(k))]) {
            requested.push((k, dead_values(&run.cx, k), run.cx.cluster.request_erasure(k)));
        }
    }
    for (k, dead, number) in requested {
        let result = |cx: &Context<'_>| cx.cluster.replica(k).running().disk.erasures.result(number);
        let late = || format!("the erasure of n{k} has not ended after {ERASURE_MAX:?} (Y1)");
        run.wait_for(ERASURE_MAX, 100, |cx| result(cx).is_none().then(late));
        match result(&run.cx) {
            Some(Ok(())) => check_files(&mut run.cx, k, &dead),
            Some(Err(why)) => run.cx.fail(format!("the erasure of n{k} fails after the faults: {why} (Y1)")),
            None => {}
        }
    }
}

/// The values that clients have sent, and that are not the copies of node `k`.
///
/// docs/operations/storage.md: "the copy on a replica that has missed the deletion"
fn dead_values(cx: &Context<'_>, k: usize) -> DeadValues {
    let mut dead = DeadValues::new();
    for op in &cx.recorder.ops {
        let Intent::Put { value, .. } = &op.intent else { continue };
        let held = cx.cluster.copy_in(op.key.space, k, op.key.name.as_bytes()).and_then(|copy| copy.value);
        if held.is_none_or(|held| held != value.as_bytes()) {
            dead.extend(beginning(value.as_bytes()).map(|it| (it.to_vec(), op.key.clone())));
        }
    }
    dead
}

/// The `w12-` with which `bytes` begin, if they begin like the value of a put.
fn beginning(bytes: &[u8]) -> Option<&[u8]> {
    let digits = bytes.strip_prefix(b"w")?.iter().take_while(|byte| byte.is_ascii_digit()).count();
    bytes.get(..digits + 2).filter(|it| it.ends_with(b"-"))
}

fn check_files(cx: &mut Context<'_>, k: usize, dead: &DeadValues) {
    cx.add("erased value checked", dead.len() as u64);
    let disk = cx.cluster.disk(k);
    let after_power_cut = disk.fork(cx.plan.seed);
    after_power_cut.cut_power();
    // docs/operations/storage.md: "`wal/*.damaged` | Delete them."
    let is_erased = |path: &Path| path.extension().is_none_or(|it| it != "damaged");
    let found = files(disk).chain(files(&after_power_cut)).filter(|(path, _)| is_erased(path)).find_map(
        |(path, bytes)| {
            // In all files, a value follows its key.
            let mut starts = (0..bytes.len()).filter(|at| bytes[*at] == b'w');
            let key_at = |at| {
                dead.get(beginning(&bytes[at..])?).filter(|key| bytes[..at].ends_with(key.name.as_bytes()))
            };
            Some((starts.find_map(key_at)?, path))
        },
    );
    if let Some((key, path)) = found {
        cx.fail_key(key, format!("{} of n{k} has a dead value after an erasure (Y1)", path.display()));
    }
}
