//! Creates, lists, verifies and deletes the snapshots that stay on the nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_wire::StorageFailureKind::{Damaged, Exists, NotFound};
use quorate_wire::{Figure, SnapshotSummary, StorageRequest};

use crate::error::{Error, Unavailable};
use crate::link::Link;
use crate::parallel::{all, each, partition};
use crate::pause::{Inexact, Pause};

/// All snapshots are taken again until they have one topology, one state of each serial keyspace, and no part of a transaction.
/// This is for how long each attempt may hold back writes for that.
const PAUSES_MS: [u32; 6] = [0, 1_000, 2_000, 3_000, 5_000, 5_000];
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(300);
/// How long a node that has just started gets to show that its data is current.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);

/// A snapshot with the name of its node.
pub type OnNode = (String, SnapshotSummary);

/// The names of the nodes that may have an older copy of their data, with keys that were deleted since. If that applies to all
/// that answer, there is no better copy, and none is named.
pub fn old_copies(links: &[Arc<Link>]) -> Vec<String> {
    let may_be_old = |link: &Arc<Link>| Some(Figure::MayBeOldCopy.in_report(&link.report().ok()?) == Some(1));
    let begun = Instant::now();
    loop {
        let answers = each(links, may_be_old);
        if !answers.contains(&Some(true)) || begun.elapsed() > CATCH_UP_MAX {
            let old = links
                .iter()
                .zip(&answers)
                .filter(|(_, answer)| **answer == Some(true) && answers.contains(&Some(false)));
            return old.map(|(link, _)| link.node.clone()).collect();
        }
        std::thread::sleep(BETWEEN_ATTEMPTS);
    }
}

/// Fails if a node has a snapshot `name`. Changes nothing.
pub fn check_new(links: &[Arc<Link>], name: &str) -> Result<(), Error> {
    let is_new = |link: &Arc<Link>| match find(link, name)? {
        Some(_) => Err(Error::Node {
            node: link.node.clone(),
            failure: Exists.because(format!("snapshot {name} exists")),
        }),
        None => Ok(()),
    };
    all(links, is_new).map(drop)
}

/// Creates `name` on all nodes or on none. Only a node that has not answered may have it after an error.
pub fn create(links: &[Arc<Link>], pause: Option<&Pause>, name: &str) -> Result<Vec<OnNode>, Error> {
    let created = create_on_all(links, pause, Some(name), |_| Ok(()))?;
    Ok(links.iter().map(|link| link.node.clone()).zip(created).collect())
}

/// Creates snapshots of one topology on all nodes. After a failure, deletes those that it has created.
///
/// Clients must not wait for an attempt that can't succeed. So an attempt pauses only if the one before it has failed for nothing
/// but a write, and `check` has accepted its snapshots. Their checkpoints also leave the nodes little to write during the pause.
pub(crate) fn create_on_all(
    links: &[Arc<Link>],
    pause: Option<&Pause>,
    name: Option<&str>,
    check: impl Fn(&[SnapshotSummary]) -> Result<(), Error>,
) -> Result<Vec<SnapshotSummary>, Error> {
    all(links, |link| link.open())?;
    let (mut last, mut needs_pause) = (None, false);
    for (attempt, longest_ms) in PAUSES_MS.into_iter().enumerate() {
        // The first pause follows at once, while the checkpoints are fresh.
        if attempt > usize::from(needs_pause) {
            std::thread::sleep(BETWEEN_ATTEMPTS);
        }
        let pause_ms = if std::mem::take(&mut needs_pause) { longest_ms } else { 0 };
        let create = || each(links, |link| link.create(name));
        let (results, stood_still) = match pause
            .map_or_else(|| Ok((create(), Ok(()))), |pause| pause.during(links, pause_ms, create))
        {
            Ok(done) => done,
            Err(problem @ Error::Refused(_)) => return Err(problem),
            Err(problem) => {
                last = Some(problem);
                continue;
            }
        };
        let names: Vec<_> =
            results.iter().map(|result| result.as_ref().ok().map(|one| one.name.clone())).collect();
        let (created, problem) = partition(results);
        let are_complete = problem.is_none()
            && created.iter().all(|one| one.epoch == created[0].epoch)
            && pause.zip(created.first()).is_none_or(|(pause, one)| pause.has_covered(one.epoch));
        // Snapshots with a part of a transaction are better than none, and get a warning.
        let may_improve = attempt + 1 < PAUSES_MS.len() && pause.is_some_and(Pause::has_met_transactions);
        if are_complete && stood_still.is_ok() && !may_improve {
            return Ok(created);
        }
        needs_pause = are_complete && !matches!(stood_still, Err(Inexact::Unknown(_)));
        let problem = if needs_pause { check(&created).err() } else { problem };
        let delete = |(link, name): (&Arc<Link>, Option<String>)| {
            Some(Error::SnapshotLeft(Box::new(link.execute(&StorageRequest::Delete { name: name? }).err()?)))
        };
        if let Some(problem) = Error::merge(links.iter().zip(names).filter_map(delete).chain(problem)) {
            return Err(problem);
        }
        let epochs = links.iter().zip(&created).map(|(link, one)| (link.node.clone(), one.epoch));
        last = Some(match stood_still {
            Err(Inexact::Changed(problem) | Inexact::Unknown(problem)) if are_complete => problem,
            _ => Unavailable::Epochs(epochs.collect()).into(),
        });
    }
    Err(last.expect("each attempt has failed"))
}

/// The snapshots of the nodes that answer, by name and node. The error is about the other nodes.
pub fn list(links: &[Arc<Link>]) -> (Vec<OnNode>, Option<Error>) {
    let (lists, error) = partition(each(links, |link| Ok((link.node.clone(), link.list()?))));
    let mut found: Vec<OnNode> = lists
        .into_iter()
        .flat_map(|(node, all)| all.into_iter().map(move |one| (node.clone(), one)))
        .collect();
    found.sort_by(|a, b| (&a.1.name, &a.0).cmp(&(&b.1.name, &b.0)));
    (found, error)
}

/// Has each node check its snapshot `name`, and returns those that are intact. The error is about the other nodes.
pub fn verify(links: &[Arc<Link>], name: &str) -> (Vec<OnNode>, Option<Error>) {
    partition(each(links, |link| {
        let failed = |failure| Error::Node { node: link.node.clone(), failure };
        let found =
            find(link, name)?.ok_or_else(|| failed(NotFound.because(format!("no snapshot {name}"))))?;
        if let Some(damage) = &found.damage {
            return Err(failed(Damaged.because(damage)));
        }
        (0..found.runs)
            .try_for_each(|run| link.execute(&StorageRequest::Verify { name: name.to_owned(), run }))?;
        Ok((link.node.clone(), found))
    }))
}

/// Deletes `name` wherever it is, and returns the names of those nodes. The error is about the nodes that may still have it.
pub fn delete(links: &[Arc<Link>], name: &str) -> (Vec<String>, Option<Error>) {
    let (deleted, error) = partition(each(links, |link| {
        let request = StorageRequest::Delete { name: name.to_owned() };
        find(link, name)?.map(|_| link.execute(&request).map(|()| link.node.clone())).transpose()
    }));
    (deleted.into_iter().flatten().collect(), error)
}

fn find(link: &Link, name: &str) -> Result<Option<SnapshotSummary>, Error> {
    Ok(link.list()?.into_iter().find(|one| one.name == name))
}
