//! Has the nodes remove deleted values from their files.

use std::sync::Arc;
use std::time::Duration;

use quorate_wire::{Figure, SnapshotSummary, StorageReply, StorageRequest};

use crate::error::Error;
use crate::link::Link;
use crate::parallel::{each, partition};

/// The journal of a serial keyspace keeps results for 30 s, and then needs a commit to drop them.
const DELAY_MS_MIN: u64 = 35_000;
/// A node closes a silent connection, so it is asked this often during the wait.
const KEEP_ALIVE_EVERY: Duration = Duration::from_mins(1);

/// How long to wait so that the latest deletions are erased too; `None` if no node tells. Until then, a node keeps the results of
/// commands such as `GETDEL` for retries.
pub fn delay_ms(links: &[Arc<Link>]) -> Option<u64> {
    let longest_ms = each(links, |link| Figure::PurgeDelayMs.in_report(&link.report().ok()?))
        .into_iter()
        .flatten()
        .max()?;
    Some(longest_ms.max(DELAY_MS_MIN))
}

/// A node that has erased, with its snapshots, which keep their values.
pub type Erased = (String, Vec<SnapshotSummary>);

/// Erases after `delay` on all nodes that answer. The error is about the others.
pub fn erase(links: &[Arc<Link>], delay: Duration) -> (Vec<Erased>, Option<Error>) {
    partition(each(links, |link| {
        erase_after(link, delay)?;
        Ok((link.node.clone(), link.list()?))
    }))
}

fn erase_after(link: &Link, mut delay: Duration) -> Result<(), Error> {
    // A node that does not answer fails before the wait.
    link.report()?;
    while !delay.is_zero() {
        std::thread::sleep(delay.min(KEEP_ALIVE_EVERY));
        delay = delay.saturating_sub(KEEP_ALIVE_EVERY);
        link.report()?;
    }
    let mut number = None;
    loop {
        number = link.call(&StorageRequest::Erase { number }, |reply| match reply {
            StorageReply::Erasing { number } => Some(Some(number)),
            StorageReply::Done => Some(None),
            _ => None,
        })?;
        if number.is_none() {
            return Ok(());
        }
    }
}
