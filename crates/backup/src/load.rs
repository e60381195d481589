//! Writes the keys of a backup into a running cluster, as a client does.
//!
//! Values keep their expiry and get new versions. Deleted keys are not written, and other keys of the cluster stay.
//! A serial keyspace is copied by [`serial`] if all of it goes into an empty serial one. [`keys`] writes everything else.
//!
//! Invariant: a dry run and a real one make the same checks, and the real one writes nothing unless all of them pass.

mod conversion;
mod keys;
mod overlap;
mod serial;
mod survey;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::{Client, Options};
use quorate_status::ClusterStatus;
use quorate_wire::{KeyspaceEdit, KeyspaceSpec};

pub(crate) use self::serial::{is_journal, journal_key, unused_key};
use self::survey::Survey;
use self::target::Target;
use crate::archive::Archive;
use crate::bulk::{Destination, Room};
use crate::contents::Contents;
use crate::damage::Damage;
use crate::error::{Damaged, Error, Refused, Unavailable};
use crate::examples::Examples;
use crate::records::{Entry, Records};
use crate::source::{Source, Summary};
use crate::warning::Warning;

/// The least time for one write with its retries.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Which keys are written into a cluster, and how.
pub struct LoadOptions {
    /// The name that the cluster must have.
    pub cluster: String,
    /// Only the keys with this prefix. With one, even an empty one, a serial keyspace is written key by key.
    pub prefix: Option<Vec<u8>>,
    /// The keyspace that gets the keys, in place of the one that had them.
    pub renamed: Option<String>,
    /// What becomes of the keys that the cluster has.
    pub existing: Existing,
    /// Whether damaged partitions and keys that the cluster can't take are left out. Otherwise they stop the restore.
    pub partial: bool,
    /// The time for a request. A write gets at least 30 s with its retries.
    pub timeout: Duration,
}

/// What a restore does about the keys that a cluster has. Only `Replace` overwrites those that clients write while it runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    /// It writes nothing if there are any.
    Refuse,
    /// It writes nothing if the backup has one of them with another value. So it can be repeated after an interruption.
    RefuseOverlap,
    /// It overwrites those that the backup has.
    Replace,
    /// It writes only the others.
    Keep,
}

/// What a restore into a cluster has done, or would do.
pub struct LoadReport {
    /// The snapshots that it reads.
    pub summary: Summary,
    /// The selected keys that have a value.
    pub selected: u64,
    /// Those that were written.
    pub written: u64,
    /// Those that were not, because the cluster had them.
    pub existing: u64,
    /// Why the others are left out.
    pub left_out: Vec<Error>,
    /// What else an operator should know.
    pub warnings: Vec<Warning>,
}

/// A restore into a running cluster that has read the whole backup, and has written nothing yet.
pub struct Load<'a> {
    loader: Loader<'a>,
    survey: Survey,
}

impl<'a> Load<'a> {
    /// Compares `contents` with what the cluster of `client`, which has `status`, can take. Changes nothing.
    ///
    /// # Panics
    /// If `args` rename a keyspace, and `contents` have several.
    pub async fn survey(
        contents: Contents,
        client: &'a Client,
        status: ClusterStatus,
        args: &'a LoadOptions,
    ) -> Result<Load<'a>, Error> {
        let Contents { sources, keyspaces, damage, .. } = contents;
        assert!(args.renamed.is_none() || keyspaces.len() <= 1, "{} keyspaces get one name", keyspaces.len());
        let target = Box::pin(Target::inspect(client, status, &keyspaces, args)).await?;
        let mut loader = Loader { args, client, target, sources, keyspaces };
        let survey = Box::pin(loader.survey(damage)).await?;
        Ok(Load { loader, survey })
    }

    /// A warning for each node whose copy is damaged.
    pub fn damage(&self) -> Vec<Warning> {
        self.survey.damage.warnings()
    }

    /// What [`Load::write`] would do, or all that would stop it before its first write.
    pub fn dry_run(&self) -> Result<LoadReport, Error> {
        self.check().map(|()| self.report(&Written::default()))
    }

    /// Writes the keys if a dry run passes. After any other error, some keys may be written.
    ///
    /// `archive` is where they are read, unless they come from the nodes. A cluster that has replaced the one of these backups
    /// may then continue them.
    pub async fn write(self, archive: Option<&Archive>) -> Result<LoadReport, Error> {
        self.check()?;
        let written = Box::pin(self.loader.write(&self.survey)).await?;
        let mut report = self.report(&written);
        report.warnings.extend(archive.and_then(|archive| self.loader.hand_over(archive)));
        Ok(report)
    }

    fn check(&self) -> Result<(), Error> {
        let Load { loader, survey } = self;
        let mut obstacles = loader.target.problems.clone();
        obstacles.extend(survey.overlap.if_any().map(|keys| Error::from(Refused::NewerValues { keys })));
        let evictions = survey.rooms.values().filter_map(Room::shortage);
        obstacles.extend(evictions.map(|why| Unavailable::WouldEvict(why).into()));
        if !loader.args.partial {
            obstacles.extend(loader.omissions(survey).into_iter().chain(loader.shortages(survey)));
        }
        Error::merge(obstacles).map_or(Ok(()), Err)
    }

    fn report(&self, written: &Written) -> LoadReport {
        let Load { loader, survey } = self;
        let (mut left_out, mut warnings) = (loader.omissions(survey), loader.target.warnings.clone());
        left_out.extend(written.refused.if_any().map(|keys| Error::from(Refused::Keys { keys })));
        left_out.extend(survey.lost.if_any().map(|keys| Error::from(Damaged::LostValues { keys })));
        if loader.args.existing != Existing::Keep {
            left_out.extend(written.existing.if_any().map(|keys| Error::from(Refused::NewerValues { keys })));
        }
        if loader.args.prefix.is_some() && survey.selected == 0 {
            warnings.push(Warning::NoKeyWithPrefix);
        }
        LoadReport {
            summary: Summary::of(&loader.sources),
            selected: survey.selected,
            written: written.keys,
            existing: written.existing.count + written.equal,
            left_out,
            warnings,
        }
    }
}

struct Loader<'a> {
    args: &'a LoadOptions,
    client: &'a Client,
    target: Target,
    sources: Vec<Arc<Source>>,
    /// As they are in the backup.
    keyspaces: Vec<KeyspaceSpec>,
}

/// What became of the keys that were sent.
#[derive(Default)]
struct Written {
    keys: u64,
    existing: Examples,
    /// Those that had the value of the backup already.
    equal: u64,
    refused: Examples,
}

impl Loader<'_> {
    fn is_selected(&self, entry: &Entry) -> bool {
        entry.key.starts_with(prefix(self.args)) && !entry.is_internal(&self.keyspaces)
    }

    async fn write(&self, survey: &Survey) -> Result<Written, Error> {
        let mut written = Written::default();
        let mut later = Vec::new();
        for (id, mut edit) in self.target.creations.clone() {
            // A keyspace may have been above its quota, and must get all its keys back.
            if survey.need.may_reach_quota(&self.target.specs[&id]) {
                let mut quotas = KeyspaceEdit::default();
                (quotas.bytes_max, quotas.keys_max) = (edit.bytes_max.take(), edit.keys_max.take());
                quotas.evict = edit.evict.take();
                later.push((id, quotas));
            }
            Box::pin(self.create(id, edit, survey, &mut written)).await?;
        }
        let mut uncopied = BTreeMap::new();
        for spec in self.keyspaces.iter().filter(|spec| self.target.copied.contains(&spec.id)) {
            uncopied.insert(spec.id, Box::pin(self.copy_serial(spec, &survey.damage, &mut written)).await?);
        }
        self.write_keys(survey, &uncopied, &mut written).await?;
        for (id, quotas) in later {
            Box::pin(self.alter(id, quotas)).await?;
        }
        Ok(written)
    }

    /// Lets a cluster that was installed again continue these backups, unless it got only a selection. Returns a warning if that fails.
    fn hand_over(&self, archive: &Archive) -> Option<Warning> {
        let is_whole = prefix(self.args).is_empty() && self.args.renamed.is_none();
        let topology = self.target.topology.as_ref().filter(|_| is_whole)?;
        let error = archive.admit_successor(&self.args.cluster, topology).err()?;
        Some(Warning::NotHandedOver { dir: archive.dir.clone(), error })
    }
}

fn prefix(args: &LoadOptions) -> &[u8] {
    args.prefix.as_deref().unwrap_or_default()
}

fn check_no_new_damage(known: &Damage, records: Records) -> Result<(), Error> {
    if known.includes(&records.into_damage()) {
        return Ok(());
    }
    Err(Damaged::DuringRestore.into())
}

fn options(args: &LoadOptions) -> Options {
    Options::default().deadline(args.timeout.max(WRITE_TIMEOUT))
}

fn destination(client: &Client, spec: &KeyspaceSpec, args: &LoadOptions) -> Destination {
    Destination {
        client: client.clone(),
        options: options(args).keyspace(&spec.name),
        has_siblings: spec.policy.has_siblings(),
        keeps_existing: args.existing != Existing::Replace,
        keeps_permanent: true,
    }
}
