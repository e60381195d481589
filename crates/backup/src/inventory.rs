//! Finds the backups of a directory or bucket by comparing `backup.json` with the files that are there. Changes nothing.
//!
//! A numbered directory that the index does not list is a backup too, unless it is known to be left over:
//! - as many newer backups exist as are to be kept; or
//! - it belongs to a failed attempt: it is the last one, has the number that the index would give next, and has no description.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use quorate_store::disk::Identity;

use crate::error::{Damaged, Error, Files, Refused, of_io, unless_damaged};
use crate::index::{DESCRIPTION, Entry, FIRST_ATTEMPT, INDEX, Index, NODE_PREFIX, node_dir, small_dir};
use crate::location::{self, Location};
use crate::source::{Source, has_data};
use crate::warning::{IndexFault, Warning};

/// The contents of a directory or bucket.
#[derive(Default)]
pub(crate) struct Inventory {
    /// All its backups, if it has any.
    pub(crate) index: Option<Index>,
    /// A warning if `backup.json` differs from `index`.
    pub(crate) rebuilt: Option<Warning>,
    /// The numbered directories of each node.
    pub(crate) numbers: BTreeMap<String, BTreeSet<u64>>,
}

impl Inventory {
    pub(crate) fn take(io: &Arc<dyn Location>, dir: &Path) -> Result<Inventory, Error> {
        let top = names(&**io, dir)?;
        let has = |wanted: &str| top.iter().any(|name| name == wanted);
        let (stored, damage) = match Index::read(&**io, &dir.join(INDEX)) {
            Ok(None) if has(INDEX) => return Err(Files::IndexNotReturned { dir: dir.to_owned() }.into()),
            Err(problem) if problem.is_damage() => (None, Some(problem)),
            read => (read?, None),
        };
        let mut inventory = Inventory { numbers: numbers(&**io, dir, &top)?, ..Inventory::default() };
        let next = match &stored {
            // An index whose newest backup is gone is out of date.
            Some(index) if inventory.holders(index.newest.number).is_empty() => None,
            Some(index) => index.newest.number.checked_add(1),
            None => (has(FIRST_ATTEMPT) && !has(INDEX)).then_some(1),
        };
        inventory.index = inventory.complete(io, dir, stored.as_ref(), next)?;
        let Some(index) = &inventory.index else { return damage.map_or(Ok(inventory), Err) };
        let fault = match stored {
            Some(stored) if stored == *index => return Ok(inventory),
            Some(_) => IndexFault::Incomplete,
            None if damage.is_some() => IndexFault::Damaged,
            None => IndexFault::Missing,
        };
        inventory.rebuilt = Some(Warning::Rebuilt { path: dir.join(INDEX), fault });
        Ok(inventory)
    }

    /// The nodes that have a directory with this number.
    pub(crate) fn holders(&self, number: u64) -> Vec<String> {
        let holders = self.numbers.iter().filter(|(_, numbers)| numbers.contains(&number));
        holders.map(|(node, _)| node.clone()).collect()
    }

    /// Whether `entry` counts among those that are kept. A backup that may be unusable must not displace an older one.
    pub(crate) fn counts(&self, entry: &Entry) -> bool {
        !entry.unconfirmed && !self.holders(entry.number).is_empty()
    }

    /// `stored` with the backups that it lacks. A failed attempt would have the number `next`.
    fn complete(
        &self,
        io: &Arc<dyn Location>,
        dir: &Path,
        stored: Option<&Index>,
        next: Option<u64>,
    ) -> Result<Option<Index>, Error> {
        let listed: BTreeMap<u64, &Entry> =
            stored.into_iter().flat_map(Index::entries).map(|entry| (entry.number, entry)).collect();
        let all: BTreeSet<u64> = self.numbers.values().flatten().chain(listed.keys()).copied().collect();
        // The newest backup that can be read says whose directory this is, and how many backups it keeps.
        let (mut newest, mut entries, mut counted) = (None::<Index>, Vec::new(), 0);
        for &number in all.iter().rev() {
            let holders = self.holders(number);
            let found = if let Some((stored, entry)) = stored.zip(listed.get(&number)) {
                Some(stored.only(entry))
            } else if newest.as_ref().is_some_and(|newest| counted >= newest.kept()) {
                continue;
            } else if let Some(description) = description(&**io, dir, number, &holders)? {
                Some(description)
            } else if Some(number) == next && Some(&number) == all.last() {
                continue;
            } else {
                // How many it keeps is unknown, so this one leaves room for all backups and the next.
                let keep = Some(u16::try_from(all.len() + 1).unwrap_or(u16::MAX));
                of_snapshots(io, dir, number, &holders)?.map(|index| Index { keep, ..index })
            };
            let unreadable = Entry { number, nodes: holders, unconfirmed: true, ..Entry::default() };
            let entry = found.as_ref().map_or(unreadable, |found| found.newest.clone());
            counted += usize::from(self.counts(&entry));
            entries.push(entry);
            newest = newest.or(found);
        }
        if newest.is_none() && !entries.is_empty() {
            return Err(Damaged::AllBackups { dir: dir.to_owned() }.into());
        }
        Ok(newest.map(|index| Index { newest: entries.remove(0), earlier: entries, ..index }))
    }
}

/// The backups in a directory or bucket, and a warning if `backup.json` does not have them all. It needs no lock, because that
/// file is replaced as a whole.
pub fn list(dir: &Path) -> Result<(Index, Option<Warning>), Error> {
    let (index, rebuilt) = backups(&location::open(dir)?, dir)?;
    Ok((index.ok_or_else(|| Refused::NoBackup { dir: dir.to_owned() })?, rebuilt))
}

/// The backups of `dir` for a reader, and a warning if `backup.json` does not have them all.
pub(crate) fn backups(io: &Arc<dyn Location>, dir: &Path) -> Result<(Option<Index>, Option<Warning>), Error> {
    match Inventory::take(io, dir) {
        Ok(inventory) => Ok((inventory.index, inventory.rebuilt)),
        // A node needs only the index and its own files, so those of other nodes may be unreadable.
        Err(_) if let Ok(Some(index)) = Index::read(&**io, &dir.join(INDEX)) => Ok((Some(index), None)),
        Err(problem) => Err(problem),
    }
}

/// The names in `dir`; none if it is not a directory.
pub(crate) fn names(io: &dyn Location, dir: &Path) -> Result<Vec<String>, Error> {
    match io.list(dir) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(Vec::new())
        }
        names => names.map_err(of_io("list", dir)),
    }
}

/// The numbered directories of each node among the names at the `top` of `dir`.
fn numbers(io: &dyn Location, dir: &Path, top: &[String]) -> Result<BTreeMap<String, BTreeSet<u64>>, Error> {
    let mut all = BTreeMap::new();
    let nodes = top.iter().filter_map(|name| name.strip_prefix(NODE_PREFIX));
    for node in nodes.filter(|node| quorate_types::is_name(node)) {
        let number = |name: &String| name.parse().ok().filter(|number: &u64| number.to_string() == *name);
        let numbers: BTreeSet<u64> = names(io, &node_dir(dir, node))?.iter().filter_map(number).collect();
        // An operator may have made a copy such as `node-n1.saved`.
        let owner =
            numbers.last().and_then(|number| Identity::read(io, &small_dir(dir, node, *number)).ok()?);
        if owner.is_none_or(|owner| owner.node_name == node) {
            all.insert(node.to_owned(), numbers);
        }
    }
    Ok(all)
}

/// The first intact description that one of `nodes` has of a backup.
pub(crate) fn description(
    io: &dyn Location,
    dir: &Path,
    number: u64,
    nodes: &[String],
) -> Result<Option<Index>, Error> {
    for node in nodes {
        let read = unless_damaged(Index::read(io, &small_dir(dir, node, number).join(DESCRIPTION)))?;
        if let Some(index) = read.flatten().filter(|index| index.newest.number == number) {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Describes a backup by the snapshots of `nodes`, if any is intact. Releases up to 0.4.0 wrote no descriptions.
fn of_snapshots(
    io: &Arc<dyn Location>,
    dir: &Path,
    number: u64,
    nodes: &[String],
) -> Result<Option<Index>, Error> {
    let mut sources = Vec::new();
    for node in nodes {
        let source = Source::stored(io, &small_dir(dir, node, number), &node_dir(dir, node));
        sources.extend(unless_damaged(source)?);
    }
    let Some(topology) = sources.first().map(|source| &source.saved.topology) else { return Ok(None) };
    let mut index = Index::of(&sources, number);
    // An absent member was skipped, or its copy is unfinished or lost. Once it is listed, a restore treats it as damaged, and so
    // checks that other nodes have its partitions.
    for member in topology.members().iter().filter(|member| has_data(topology, member.node)) {
        if !index.newest.nodes.contains(&member.name) {
            index.newest.nodes.push(member.name.clone());
            index.newest.unconfirmed = true;
        }
    }
    Ok(Some(index))
}
