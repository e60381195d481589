//! Finds and gives up the keys whose values nodes can't read from their disks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_wire::{Figure, LostKey, StorageReply, StorageRequest};

use crate::error::Error;
use crate::link::Link;
use crate::parallel::all;

/// How long to wait for a node that is still loading or rewriting damaged files, and so may find more lost values.
const SEARCH_WAIT_MAX: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The lost values of one node.
pub struct Losses {
    link: Arc<Link>,
    /// As the node has sent them, so that each fits into a request.
    pages: Vec<Vec<LostKey>>,
    /// Whether the node is still checking its files.
    pub may_find_more: bool,
}

impl Losses {
    /// The name of the node.
    pub fn node(&self) -> &str {
        &self.link.node
    }

    /// The keys of these values.
    pub fn keys(&self) -> impl Iterator<Item = &LostKey> {
        self.pages.iter().flatten()
    }
}

/// The losses of each node. Changes nothing.
pub fn find(links: &[Arc<Link>]) -> Result<Vec<Losses>, Error> {
    all(links, losses_of)
}

/// Deletes the keys that have no other replica. Returns them with the names of their nodes, and why it has stopped early.
pub fn give_up(losses: &[Losses]) -> (Vec<(&str, LostKey)>, Option<Error>) {
    let mut deleted = Vec::new();
    for Losses { link, pages, .. } in losses {
        for page in pages {
            let only_copies = page.iter().filter(|key| key.is_only_copy).cloned().collect();
            match request_keys(link, &StorageRequest::GiveUp(only_copies)) {
                Ok(keys) => deleted.extend(keys.into_iter().map(|key| (&*link.node, key))),
                Err(error) => return (deleted, Some(error)),
            }
        }
    }
    (deleted, None)
}

fn losses_of(link: &Arc<Link>) -> Result<Losses, Error> {
    let started = Instant::now();
    let mut may_find_more = is_searching(link)?;
    while may_find_more && started.elapsed() < SEARCH_WAIT_MAX {
        std::thread::sleep(POLL_INTERVAL);
        may_find_more = is_searching(link)?;
    }
    let mut pages = vec![request_keys(link, &StorageRequest::LostKeys { after: None })?];
    while let Some(last) = pages.last().and_then(|page| page.last()).cloned() {
        pages.push(request_keys(link, &StorageRequest::LostKeys { after: Some(last) })?);
    }
    // An only page stays even if it is empty, so that giving up without the permission is refused in any case.
    pages.truncate((pages.len() - 1).max(1));
    Ok(Losses { link: Arc::clone(link), pages, may_find_more })
}

fn is_searching(link: &Link) -> Result<bool, Error> {
    let report = link.report()?;
    Ok([Figure::Damaged, Figure::PartitionsLoading].iter().any(|figure| figure.in_report(&report) > Some(0)))
}

fn request_keys(link: &Link, request: &StorageRequest) -> Result<Vec<LostKey>, Error> {
    link.call(request, |reply| if let StorageReply::LostKeys(keys) = reply { Some(keys) } else { None })
}
