//! The keys of a backup or of the snapshots on some nodes, each once.

use std::sync::Arc;

use futures_util::FutureExt as _;
use quorate_interchange::Value;
use quorate_types::Record;
use quorate_wire::{KeyspaceSpec, SnapshotSummary};

use crate::archive::Archive;
use crate::bulk::Stopped;
use crate::coverage::{Coverage, Gap, IfDown};
use crate::damage::Damage;
use crate::error::{Damaged, Error, Refused, Unavailable};
use crate::examples::Examples;
use crate::link::Link;
use crate::pages::Pages;
use crate::parallel::{all, each, partition};
use crate::pause::Pause;
use crate::records::{Entry, Records, keyspaces};
use crate::snapshot::create_on_all;
use crate::source::{Source, created_ms};
use crate::warning::Warning;

/// Some keyspaces in the snapshots of some nodes. Their runs are not read yet.
pub struct Contents {
    /// At least one.
    pub(crate) sources: Vec<Arc<Source>>,
    pub(crate) keyspaces: Vec<KeyspaceSpec>,
    /// That of the snapshots which can't be opened.
    pub(crate) damage: Damage,
    /// Why the snapshots of some nodes are left out.
    not_read: Option<Error>,
}

/// One value of a key, or one part of a large collection or a stream.
#[derive(Clone, Copy)]
pub struct Row<'a> {
    /// The name of its keyspace.
    pub keyspace: &'a str,
    /// The key.
    pub key: &'a [u8],
    /// Whether the key has other values.
    pub kind: RowKind,
    /// The value with its version and expiry. With a `part`, it is the head.
    pub record: &'a Record,
    /// Some of the elements.
    pub part: Option<&'a Value>,
}

/// How many values a key has.
#[derive(Clone, Copy)]
pub enum RowKind {
    /// No value: it is deleted or has expired.
    Tombstone,
    /// One.
    Value,
    /// Several, which are concurrent.
    Sibling,
}

/// What a dump could not read.
pub struct DumpReport {
    /// One for each node whose copy is damaged.
    pub warnings: Vec<Warning>,
    /// What no other copy makes up for.
    pub missing: Vec<Damaged>,
}

impl Contents {
    /// Those of `archive`, which must stay open while they are read. It selects the nodes `only`, or else all but `skip`, and
    /// `keyspace`, or else all.
    pub fn of_archive(
        archive: &Archive,
        only: &[String],
        skip: &[String],
        keyspace: Option<&str>,
    ) -> Result<Contents, Error> {
        let is_selected = |node: &&String| (only.is_empty() || only.contains(node)) && !skip.contains(node);
        let nodes: Vec<String> = archive.nodes.iter().filter(is_selected).cloned().collect();
        if nodes.is_empty() || only.iter().chain(skip).any(|node| !archive.nodes.contains(node)) {
            return Err(Refused::Selection { known: archive.nodes.clone() }.into());
        }
        let (sources, damage) = archive.usable_sources(&nodes)?;
        Contents::new(sources, keyspace, damage)
    }

    /// Those of the snapshot `name` on all `links`, of which there is at least one.
    pub fn of_snapshot(links: &[Arc<Link>], name: &str, keyspace: Option<&str>) -> Result<Contents, Error> {
        Contents::new(all(links, |link| Source::on_node(link, name, None))?, keyspace, Damage::default())
    }

    /// Those of the snapshot `name` on the `links` that can deliver it. It fails only if none can.
    pub fn of_available(links: &[Arc<Link>], name: &str, keyspace: Option<&str>) -> Result<Contents, Error> {
        Contents::of_readable(each(links, |link| Source::on_node(link, name, None)), keyspace)
    }

    /// The present state of the serial keyspaces `names`, in temporary snapshots that end with the `links`. Nodes may be down, provided
    /// that the others have every write that was acknowledged at `QUORUM`.
    pub fn of_present(links: &[Arc<Link>], pause: &Pause, names: &[String]) -> Result<Contents, Error> {
        pause.ignore_transactions();
        let links = Coverage::connect(links, Vec::new(), IfDown::Skip)?.links;
        let open = |created: &[SnapshotSummary]| -> Result<Contents, Error> {
            let named: Vec<_> = links.iter().zip(created).collect();
            let sources = all(&named, |(link, one)| Source::on_node(link, &one.name, None))?;
            let mut contents = Contents::new(sources, None, Damage::default())?;
            contents.keyspaces.retain(|spec| names.contains(&spec.name));
            match contents.gaps().pop() {
                Some(Gap { keyspace, missing, incomplete, .. }) => {
                    Err(Unavailable::Quorum { keyspace, partitions: missing + incomplete }.into())
                }
                None => Ok(contents),
            }
        };
        open(&create_on_all(&links, Some(pause), None, |created| open(created).map(drop))?)
    }

    pub(crate) fn of_readable(
        opened: Vec<Result<Source, Error>>,
        keyspace: Option<&str>,
    ) -> Result<Contents, Error> {
        match partition(opened) {
            (sources, Some(error)) if sources.is_empty() => Err(error),
            (sources, not_read) => {
                Ok(Contents { not_read, ..Contents::new(sources, keyspace, Damage::default())? })
            }
        }
    }

    fn new(sources: Vec<Source>, keyspace: Option<&str>, damage: Damage) -> Result<Contents, Error> {
        let keyspaces = keyspaces(&sources[0], keyspace)?;
        let sources = sources.into_iter().map(Arc::new).collect();
        Ok(Contents { sources, keyspaces, damage, not_read: None })
    }

    /// The selected keyspaces, as they are in the snapshots.
    pub fn keyspaces(&self) -> &[KeyspaceSpec] {
        &self.keyspaces
    }

    /// What they lack of the selected keyspaces.
    pub fn gaps(&self) -> Vec<Gap> {
        Gap::all(&self.sources, |id| self.keyspaces.iter().any(|spec| spec.id == id))
    }

    /// What a reader of these snapshots should know, apart from their gaps.
    pub fn warnings(&self) -> Vec<Warning> {
        let epoch = |source: &Source| source.saved.topology.epoch();
        let differ = self.sources.iter().any(|source| epoch(source) != epoch(&self.sources[0]));
        let not_read = self.not_read.clone().map(Warning::NotRead);
        not_read.into_iter().chain(differ.then_some(Warning::DifferentEpochs)).collect()
    }

    /// Passes the keys with `prefix` to `write`, as they were when the snapshots were taken. The inner error is that of `write`.
    pub fn dump<E>(
        self,
        prefix: &[u8],
        mut write: impl FnMut(Row<'_>) -> Result<(), E>,
    ) -> Result<Result<DumpReport, E>, Error> {
        let Contents { sources, keyspaces, damage, .. } = self;
        let (wall_ms, mut records) = (created_ms(&sources), Records::of(&sources, &keyspaces, damage)?);
        let (mut lost, mut unreadable, mut pages) = <(Examples, Examples, Pages)>::default();
        while let Some(entry) = records.next()? {
            if entry.is_internal(&keyspaces) || !entry.key.starts_with(prefix) {
                continue;
            }
            if entry.is_lost {
                lost.add(entry.name(&keyspaces));
                continue;
            }
            let (spec, (kind, values)) = (entry.spec(&keyspaces), values(&entry, wall_ms));
            for record in &values {
                let row = Row { keyspace: &spec.name, key: &entry.key, kind, record, part: None };
                let written = match entry.head().filter(|_| record.value.is_some()) {
                    None => write(row).map_err(Stopped::Write),
                    Some(head) => {
                        let large = pages.open(&sources, spec, &entry.key, head)?;
                        let write = async |part| write(Row { part: Some(&part), ..row });
                        large.read(write).now_or_never().expect("a local keyspace never waits")
                    }
                };
                match written {
                    Ok(()) => {}
                    Err(Stopped::Read(_)) => unreadable.add(entry.name(&keyspaces)),
                    Err(Stopped::Write(error)) => return Ok(Err(error)),
                }
            }
        }
        let damage = records.into_damage();
        let mut missing = damage.missing(&sources, &keyspaces);
        missing.extend(lost.if_any().map(|keys| Damaged::LostValues { keys }));
        missing.extend(unreadable.if_any().map(|keys| Damaged::Pages { keys }));
        Ok(Ok(DumpReport { warnings: damage.warnings(), missing }))
    }
}

/// The values that the key had at `wall_ms`, or else a tombstone.
fn values(entry: &Entry, wall_ms: u64) -> (RowKind, Vec<Record>) {
    let values = entry.values(wall_ms);
    match values.len() {
        0 => (RowKind::Tombstone, vec![Record::tombstone(entry.record.version)]),
        1 => (RowKind::Value, values),
        _ => (RowKind::Sibling, values),
    }
}
