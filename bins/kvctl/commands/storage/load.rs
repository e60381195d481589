//! `restore --into`: writes the keys of a backup into a running cluster, as a client does.
//!
//! Values keep their expiry and get new versions. Deleted keys are not written, and other keys of the cluster stay.
//! A serial keyspace is copied by [`serial`] if it is serial in the cluster too.
//!
//! Invariant: a dry run and a real one make the same checks, and the real one writes nothing unless all of them pass.

mod capacity;
mod serial;
mod target;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::{ClientError, Options};
use quorate_types::Refusal;
use quorate_wire::KeyspaceSpec;
use serde_json::json;

use self::capacity::Need;
use self::target::Target;
use super::archive::{Archive, created_ms};
use super::damage::{Damage, Examples, lost_values};
use super::problem::partition;
use super::records::{Records, keyspaces};
use super::source::Source;
use super::{Problem, each};
use crate::cli::{Global, storage::Restore};
use crate::cluster::bulk::{Destination, Finished, Writes, entry_of};
use crate::cluster::session::{Session, runtime};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::failure;
use crate::output::text::{bytes, counted, time, wall_ms};

/// The least time for one write with its retries.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes the backup into the cluster that `global` names, which must be called `cluster`.
pub fn load(args: &Restore, cluster: &str, global: &Global, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let unchanged = |problem: Problem| problem.answer("restore", "nothing was written");
    let archive = Archive::open(&args.from, args.backup).map_err(unchanged)?;
    let (sources, damage) = archive.usable_sources(&archive.nodes).map_err(unchanged)?;
    let keyspaces = keyspaces(&sources[0], args.keyspace.as_deref()).map_err(unchanged)?;
    let (created, size) = (time(created_ms(&sources)), sources.iter().map(|one| one.snapshot.bytes()).sum());
    let runtime = runtime()?;
    let session = runtime.block_on(Session::open(global, here))?;
    let target = runtime.block_on(Target::inspect(&session, cluster, &keyspaces, args))?;
    let loader = Loader { session, target, sources: sources.into_iter().map(Arc::new).collect(), keyspaces };

    let survey = loader.survey(damage).map_err(unchanged)?;
    write!(screen.err, "{}", survey.damage.notes())?;
    let obstacles = loader
        .target
        .problems
        .iter()
        .chain(&survey.refusal)
        .chain(survey.omissions.iter().chain(&survey.shortages).filter(|_| !args.partial));
    if let (_, Some(problem)) = partition::<()>(obstacles.cloned().map(Err).collect()) {
        return Err(unchanged(problem).into());
    }
    let (keys, result, end) = if args.dry_run {
        (0, "verified", "nothing written".to_owned())
    } else {
        let state = match loader.target.serial[..] {
            [] => "some keys may be written; repeat the restore with --replace",
            _ => {
                "some keys may be written; truncate the serial keyspaces, and repeat the restore with --replace"
            }
        };
        let keys = runtime
            .block_on(loader.write(&survey.damage))
            .map_err(|problem| problem.answer("restore", state))?;
        (keys, "restored", format!("{} written into cluster {cluster}", counted(keys, "key")))
    };

    let left_out: Vec<String> = survey
        .omissions
        .into_iter()
        .flat_map(|problem| problem.errors)
        .chain(lost_values(&survey.lost))
        .collect();
    let (from, nodes) =
        (&loader.sources[0].snapshot.identity.cluster_name, counted(loader.sources.len() as u64, "node"));
    let text = format!("cluster {from}, {nodes}, {created}: {} verified, {end}\n", bytes(size));
    let fields = json!({
        "verb": "restore", "result": result, "cluster": from, "into": cluster, "created": created, "bytes": size, "keys": keys,
        "left_out": left_out,
    });
    let note: String = left_out.iter().flat_map(|what| ["kvctl: left out: ", what, "\n"]).collect();
    let exit = if left_out.is_empty() { Exit::Ok } else { Exit::Partial };
    Ok(screen.show(&Answer::new(exit, text, fields).with_note(note))?)
}

struct Loader {
    session: Session,
    target: Target,
    sources: Vec<Arc<Source>>,
    keyspaces: Vec<KeyspaceSpec>,
}

/// What reading the whole backup has shown.
struct Survey {
    damage: Damage,
    /// The keys whose values were lost before the backup was made.
    lost: Examples,
    /// Set if large collections would go into a keyspace that is not serial.
    refusal: Option<Problem>,
    /// What can't be restored. It stops the restore, unless `--partial` is given.
    omissions: Vec<Problem>,
    /// What the cluster has too little of. These are estimates, so `--partial` overrides them too.
    shortages: Vec<Problem>,
}

impl Loader {
    fn survey(&self, mut damage: Damage) -> Result<Survey, Problem> {
        for (source, verified) in self.sources.iter().zip(each(&self.sources, |source| source.verify())) {
            if let Err(problem) = verified {
                damage.report(source.node(), problem);
            }
        }
        let (capacity, mut need) = (&self.target.capacity, Need::default());
        let (mut lost, mut too_large, mut heads) = <(Examples, Examples, Examples)>::default();
        let mut records = Records::of(&self.sources, &self.keyspaces, damage)?;
        while let Some(entry) = records.next()? {
            let (values, spec) = (entry.values(wall_ms()), entry.spec(&self.keyspaces));
            let is_copied = self.target.serial.contains(&spec.id);
            if entry.is_internal(&self.keyspaces) && (!is_copied || serial::is_journal(&entry.key)) {
                continue;
            }
            if entry.is_lost {
                lost.add(entry.name(&self.keyspaces));
            } else if entry.head().is_some() && !is_copied && !values.is_empty() {
                heads.add(entry.name(&self.keyspaces));
            } else if let Some(why) = capacity.too_large(spec, &values) {
                too_large.add(format!("{} ({why})", entry.name(&self.keyspaces)));
            } else {
                capacity.add(&mut need, spec, &entry.key, &values);
            }
        }
        let damage = records.into_damage();
        let missing = |error| {
            Problem::new(Exit::Corrupt, error, "another backup; or --partial, which restores the rest")
        };
        let mut omissions: Vec<Problem> =
            damage.missing(&self.sources, &self.keyspaces).into_iter().map(missing).collect();
        if too_large.count > 0 {
            omissions.push(Problem::refused(
                format!("the cluster would refuse {}: {too_large}", counted(too_large.count, "key")),
                "raise that limit on all nodes; or --partial, which restores the rest",
            ));
        }
        let refusal = (heads.count > 0).then(|| {
            let why = format!(
                "only a serial keyspace can hold the large collections and streams of {}: {heads}",
                counted(heads.count, "key")
            );
            Problem::refused(
                why,
                "drop the keyspace in the cluster, so that the restore creates a serial one",
            )
        });
        Ok(Survey { damage, lost, refusal, omissions, shortages: capacity.shortages(&need, &self.sources) })
    }

    /// Returns the number of keys written. `known` is the damage that the survey has found.
    async fn write(&self, known: &Damage) -> Result<u64, Problem> {
        let options = options(&self.session);
        for change in &self.target.creations {
            self.session.client.change_cluster(change.clone(), &options).await.map_err(of_client)?;
        }
        let (copied, others): (Vec<_>, Vec<_>) =
            self.keyspaces.iter().cloned().partition(|spec| self.target.serial.contains(&spec.id));
        let (mut writes, mut keys) = (Writes::default(), 0);
        for spec in &copied {
            keys += self.copy_serial(spec, known).await?;
        }
        let mut records = Records::of(&self.sources, &others, Damage::default())?;
        while let Some(entry) = records.next()? {
            let (values, spec) = (entry.values(wall_ms()), entry.spec(&self.keyspaces));
            if values.is_empty()
                || entry.is_internal(&others)
                || self.target.capacity.too_large(spec, &values).is_some()
            {
                continue;
            }
            let (name, entry) = (entry.name(&self.keyspaces), entry_of(&entry.key, &values));
            while let Some(finished) = writes.make_room(&entry).await {
                check_written(finished)?;
            }
            writes.start(&Arc::new(destination(&self.session, spec)), name, entry);
            keys += 1;
        }
        while let Some(finished) = writes.next().await {
            check_written(finished)?;
        }
        check_no_new_damage(known, records).map(|()| keys)
    }
}

fn check_no_new_damage(known: &Damage, records: Records) -> Result<(), Problem> {
    if known.includes(&records.into_damage()) {
        return Ok(());
    }
    Err(Problem::new(
        Exit::Corrupt,
        "more of the backup became unreadable during the restore",
        "check its disk, then again",
    ))
}

fn options(session: &Session) -> Options {
    Options::default().deadline(session.timeout.max(WRITE_TIMEOUT))
}

fn destination(session: &Session, spec: &KeyspaceSpec) -> Destination {
    Destination {
        client: session.client.clone(),
        options: options(session).keyspace(&spec.name),
        has_siblings: spec.policy.has_siblings(),
        keeps_existing: false,
    }
}

fn check_written(Finished { label: name, result, .. }: Finished<String>) -> Result<(), Problem> {
    result
        .map(drop)
        .map_err(|error| Problem { errors: vec![format!("can't write {name}: {error}")], ..of_client(error) })
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn of_client(error: ClientError) -> Problem {
    let advice = if is_denied(&error) { failure::DENIED_ADVICE } else { "`kvctl status`" };
    Problem::new(failure::exit(&error), error.to_string(), advice)
}

fn is_denied(error: &ClientError) -> bool {
    matches!(error, ClientError::Rejected { reason: Refusal::Denied { .. }, .. })
}
