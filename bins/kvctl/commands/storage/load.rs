//! `restore --into`: writes the keys of a backup into a running cluster, as a client does.
//!
//! Values keep their expiry and get new versions. Deleted keys are not written, and other keys of the cluster stay.
//! A serial keyspace is copied as a whole by [`serial`] if all of it goes into an empty serial one. [`keys`] writes everything else.
//!
//! Invariant: a dry run and a real one make the same checks, and the real one writes nothing unless all of them pass.

mod keys;
mod serial;
mod survey;
mod target;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::{ClientError, Options};
use quorate_types::Refusal;
use quorate_wire::KeyspaceSpec;
use serde_json::json;

use self::survey::Survey;
use self::target::Target;
use super::Problem;
use super::archive::{Archive, created_ms};
use super::damage::{Damage, Examples, lost_values};
use super::problem::{notes, partition};
use super::records::{Entry, Records, keyspaces};
use super::source::Source;
use crate::cli::{Global, storage::Restore};
use crate::cluster::bulk::Destination;
use crate::cluster::session::{Session, runtime};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::failure;
use crate::output::text::{bytes, count, counted, time};

/// The least time for one write with its retries.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes the backup into the cluster that `global` names, which must be called `cluster`.
pub fn load(args: &Restore, cluster: &str, global: &Global, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let unchanged = |problem: Problem| problem.answer("restore", "nothing was written");
    let archive = Archive::open(&args.from, args.backup).map_err(unchanged)?;
    write!(screen.err, "{}", notes(&archive.rebuilt))?;
    let (sources, damage) = archive.usable_sources(&archive.nodes).map_err(unchanged)?;
    let keyspaces = keyspaces(&sources[0], args.keyspace.as_deref()).map_err(unchanged)?;
    if args.renamed.is_some() && keyspaces.len() > 1 {
        let names: Vec<&str> = keyspaces.iter().map(|spec| &*spec.name).collect();
        let advice = format!("--keyspace with one of {}", names.join(", "));
        return Err(unchanged(Problem::refused("--as is for one keyspace", advice)).into());
    }
    let runtime = runtime()?;
    let session = runtime.block_on(Session::open(global, here))?;
    let target = runtime.block_on(Target::inspect(&session, cluster, &keyspaces, args))?;
    let mut loader =
        Loader { args, session, target, sources: sources.into_iter().map(Arc::new).collect(), keyspaces };

    let survey = runtime.block_on(loader.survey(damage)).map_err(unchanged)?;
    write!(screen.err, "{}", survey.damage.notes())?;
    let mut obstacles = loader.target.problems.clone();
    if !args.partial {
        obstacles.extend(loader.omissions(&survey).into_iter().chain(loader.shortages(&survey)));
    }
    if let (_, Some(problem)) = partition::<()>(obstacles.into_iter().map(Err).collect()) {
        return Err(unchanged(problem).into());
    }
    let (mut written, mut warnings) = (Written::default(), loader.target.warnings.clone());
    if args.prefix.is_some() && survey.selected == 0 {
        warnings.push(
            "this backup has no key with that prefix; `kvctl backup list` shows earlier ones".to_owned(),
        );
    }
    if !args.dry_run {
        let state = if args.if_absent {
            "some keys may be written; repeat the restore"
        } else if args.prefix.is_none() && loader.keyspaces.iter().any(KeyspaceSpec::is_serial) {
            "some keys may be written; truncate the serial keyspaces, and repeat the restore with --replace"
        } else {
            "some keys may be written; repeat the restore with --replace"
        };
        written =
            runtime.block_on(loader.write(&survey)).map_err(|problem| problem.answer("restore", state))?;
        warnings.extend(loader.hand_over(&archive, cluster));
    }
    Ok(screen.show(&loader.answer(cluster, &survey, &written, &warnings))?)
}

struct Loader<'a> {
    args: &'a Restore,
    session: Session,
    target: Target,
    sources: Vec<Arc<Source>>,
    /// As they are in the backup.
    keyspaces: Vec<KeyspaceSpec>,
}

/// What became of the keys that were sent.
#[derive(Default)]
struct Written {
    keys: u64,
    existing: u64,
    refused: Examples,
}

impl Loader<'_> {
    fn is_selected(&self, entry: &Entry) -> bool {
        entry.key.starts_with(prefix(self.args)) && !entry.is_internal(&self.keyspaces)
    }

    async fn write(&self, survey: &Survey) -> Result<Written, Problem> {
        let (options, mut written) = (options(&self.session), Written::default());
        for change in &self.target.creations {
            self.session.client.change_cluster(change.clone(), &options).await.map_err(of_client)?;
        }
        for spec in self.keyspaces.iter().filter(|spec| self.target.copied.contains(&spec.id)) {
            written.keys += self.copy_serial(spec, &survey.damage).await?;
        }
        self.write_keys(survey, &mut written).await.map(|()| written)
    }

    /// Lets a cluster that was installed again continue these backups, unless it got only a selection. Returns a warning if that fails.
    fn hand_over(&self, archive: &Archive, cluster: &str) -> Option<String> {
        let is_whole = prefix(self.args).is_empty() && self.args.renamed.is_none();
        let problem =
            archive.admit_successor(cluster, self.target.topology.as_ref().filter(|_| is_whole)?).err()?;
        Some(format!("the next backup to {} needs --take-over: {problem}", self.args.from.display()))
    }

    fn answer(&self, cluster: &str, survey: &Survey, written: &Written, warnings: &[String]) -> Answer {
        let Written { keys, existing, refused } = written;
        let (result, end) = if self.args.dry_run {
            ("verified", format!("nothing written; {} selected", counted(survey.selected, "key")))
        } else {
            let kept =
                if *existing > 0 { format!(", {} existed already", count(*existing)) } else { String::new() };
            ("restored", format!("{} written into cluster {cluster}{kept}", counted(*keys, "key")))
        };
        let refused = (refused.count > 0)
            .then(|| format!("the cluster refused {}: {refused}", counted(refused.count, "key")));
        let omitted = self.omissions(survey).into_iter().flat_map(|problem| problem.errors);
        let left_out: Vec<String> = omitted.chain(refused).chain(lost_values(&survey.lost)).collect();
        let (created, size) =
            (time(created_ms(&self.sources)), self.sources.iter().map(|one| one.snapshot.bytes()).sum());
        let (from, nodes) =
            (&self.sources[0].snapshot.identity.cluster_name, counted(self.sources.len() as u64, "node"));
        let text = format!("cluster {from}, {nodes}, {created}: {} verified, {end}\n", bytes(size));
        let fields = json!({
            "verb": "restore", "result": result, "cluster": from, "into": cluster, "created": created, "bytes": size, "keys": keys,
            "left_out": left_out, "selected": survey.selected, "existing": existing, "warnings": warnings,
        });
        let mut note = notes(warnings);
        note.extend(left_out.iter().flat_map(|what| ["kvctl: left out: ", what, "\n"]));
        Answer::new(if left_out.is_empty() { Exit::Ok } else { Exit::Partial }, text, fields).with_note(note)
    }
}

fn prefix(args: &Restore) -> &[u8] {
    args.prefix.as_ref().map_or(&[], |prefix| &prefix.0)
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

fn destination(session: &Session, spec: &KeyspaceSpec, args: &Restore) -> Destination {
    Destination {
        client: session.client.clone(),
        options: options(session).keyspace(&spec.name),
        has_siblings: spec.policy.has_siblings(),
        keeps_existing: args.if_absent,
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn of_client(error: ClientError) -> Problem {
    let advice = if is_denied(&error) { failure::DENIED_ADVICE } else { "`kvctl status`" };
    Problem::new(failure::exit(&error), error.to_string(), advice)
}

fn is_denied(error: &ClientError) -> bool {
    matches!(error, ClientError::Rejected { reason: Refusal::Denied { .. }, .. })
}
