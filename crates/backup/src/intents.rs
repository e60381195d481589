//! Pauses the transactions of ordinary keyspaces, so that the snapshots of all nodes have either all writes of each or none.
//!
//! A transaction commits only when a majority of each key's replicas has its intent, and writes its values only after that. Suppose that
//! no node has an intent from before the first snapshot until after the last. A transaction that has committed by then has replaced all
//! its intents before, and any other has written nothing. That proof does not depend on the pause, which only makes it likely.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_wire::IntentCounts;

use crate::link::Link;
use crate::parallel::each;

const ASK_EVERY: Duration = Duration::from_millis(10);

/// What is known of the transactions in the snapshots of all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// None is there in part.
    Whole,
    /// Some were running. A longer pause may help.
    Running,
    /// One can't be finished, so no pause helps.
    Stuck,
}

/// Runs `work`, which takes snapshots over `links`, while their nodes start no transaction for up to `pause_ms`.
pub(crate) fn during<T>(links: &[Arc<Link>], pause_ms: u32, work: impl FnOnce() -> T) -> (T, Proof) {
    let ask = |pause_ms| -> Option<Vec<IntentCounts>> {
        each(links, |link| link.pause_transactions(pause_ms).ok()).into_iter().collect()
    };
    let is_idle = |counts: &Option<Vec<IntentCounts>>| counts.iter().flatten().all(|it| it.unfinished == 0);
    let (begun, mut before) = (Instant::now(), ask(pause_ms));
    let left_ms = || pause_ms.saturating_sub(begun.elapsed().as_millis() as u32);
    // The nodes answer at different moments, so a transaction may have passed between two answers. Then the next ones differ.
    while left_ms() > pause_ms / 2 {
        std::thread::sleep(ASK_EVERY);
        if std::mem::replace(&mut before, ask(left_ms())) == before && is_idle(&before) {
            break;
        }
    }
    if !is_idle(&before) {
        // These snapshots will prove nothing, so clients need not wait for them.
        ask(0);
    }
    let result = work();
    let applied = |counts: &Vec<IntentCounts>| counts.iter().map(|it| it.applied).collect::<Vec<_>>();
    let found = match ask(0) {
        Some(after) if is_idle(&before) && before.as_ref().map(applied) == Some(applied(&after)) => {
            Proof::Whole
        }
        Some(after) if after.iter().any(|it| it.stuck > 0) => Proof::Stuck,
        _ => Proof::Running,
    };
    (result, found)
}
