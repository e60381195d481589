//! Removes the files of backups that are no longer kept, and those of failed attempts. Files with other names stay.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_store::disk::{Catalog, RunFile, runs_dir};

use crate::error::Error;
use crate::index::{Index, node_dir, small_dir};
use crate::inventory::{Inventory, names};
use crate::location::Location;
use crate::source::Source;

/// Removes what neither a backup of `inventory` nor `next` needs. `backup.json` must have the index of `inventory`.
pub(crate) fn prune(
    io: &dyn Location,
    dir: &Path,
    inventory: &Inventory,
    next: &[Source],
) -> Result<(), Error> {
    let entries = || inventory.index.iter().flat_map(Index::entries);
    // The runs go last, so that an interrupted cleanup leaves nothing that looks like a backup but lacks them.
    for (node, numbers) in &inventory.numbers {
        let mut unlisted = numbers.iter().filter(|number| entries().all(|entry| entry.number != **number));
        unlisted.try_for_each(|number| io.remove_all(&small_dir(dir, node, *number)))?;
    }
    for (node, numbers) in &inventory.numbers {
        let kept = entries().filter(|entry| entry.nodes.contains(node) || numbers.contains(&entry.number));
        let Some(mut needed) = runs(io, dir, node, kept.map(|entry| entry.number))? else { continue };
        let coming = next.iter().filter(|source| source.node() == node);
        needed.extend(coming.flat_map(|source| &source.snapshot.catalog.runs).map(RunFile::name));
        let dir = node_dir(dir, node);
        let unused = names(io, &runs_dir(&dir))?.into_iter().filter(|name| !needed.contains(name));
        let paths = unused.map(|name| runs_dir(&dir).join(name));
        paths
            .filter(|path| path.extension() == Some("run".as_ref()))
            .try_for_each(|path| io.remove_all(&path))?;
        if io.is_local() && runs_dir(&dir).is_dir() {
            io.remove_all(&dir.join("incoming"))?;
            if entries().all(|entry| !entry.nodes.contains(node)) {
                // This fails unless they are empty.
                let _ = io.remove_dir(&runs_dir(&dir)).and_then(|()| io.remove_dir(&dir));
            }
        }
    }
    io.abort_uploads(&node_dir(dir, ""))
}

/// The names of the runs of `node` in these backups. `None`: unknown, because a manifest can't be read.
fn runs(
    io: &dyn Location,
    dir: &Path,
    node: &str,
    numbers: impl Iterator<Item = u64>,
) -> Result<Option<BTreeSet<String>>, Error> {
    let mut names = BTreeSet::new();
    for number in numbers {
        match Catalog::read(io, &small_dir(dir, node, number)).map_err(Error::from) {
            Ok(Some((_, catalog))) => names.extend(catalog.runs.iter().map(RunFile::name)),
            Err(problem) if !problem.is_damage() && !io.is_local() => return Err(problem),
            _ => return Ok(None),
        }
    }
    Ok(Some(names))
}
