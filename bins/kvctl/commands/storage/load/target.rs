//! Finds all that keeps a running cluster from taking the keyspaces of a backup. Changes nothing.

use quorate_client::{ClientError, ScanOptions};
use quorate_commands::instruction;
use quorate_status::ClusterStatus;
use quorate_types::{ConflictPolicy, KeyspaceId};
use quorate_wire::{
    Change, ClusterChange, Copies, KeyspaceEdit, KeyspaceSettings, KeyspaceSpec, TopologyMember,
};

use super::capacity::Capacity;
use super::{destination, is_denied, of_client, options};
use crate::cli::storage::Restore;
use crate::cluster::cluster_status::gather;
use crate::cluster::session::Session;
use crate::cluster::transactions::Transactions;
use crate::commands::storage::Problem;
use crate::output::answer::Answer;
use crate::output::exit::Exit;

pub const EMPTY_ADVICE: &str = "`kvctl truncate`: a serial keyspace is restored only as a whole";
const REPLACE_ADVICE: &str = "--replace overwrites those that the backup has";

/// The cluster that a backup is written into.
pub struct Target {
    /// The changes that create the keyspaces which it lacks.
    pub creations: Vec<ClusterChange>,
    /// The keyspaces that are serial both there and in the backup.
    pub serial: Vec<KeyspaceId>,
    /// Why it can't take the keys.
    pub problems: Vec<Problem>,
    pub capacity: Capacity,
}

impl Target {
    /// Inspects the cluster of `session`, which must be called `name`.
    pub async fn inspect(
        session: &Session,
        name: &str,
        keyspaces: &[KeyspaceSpec],
        args: &Restore,
    ) -> Result<Target, Answer> {
        let failed = |problem: Problem| problem.answer("restore", "nothing was written");
        let cluster = gather(session, "restore").await?;
        if cluster.view.cluster_name != name {
            let error = format!("the nodes are of cluster {}, not {name}", cluster.view.cluster_name);
            return Err(failed(Problem::refused(error, "check --into, and --endpoints or --config")));
        }
        let report =
            session.client.topology(&options(session)).await.map_err(of_client).map_err(failed)?.value;
        let (mut creations, mut problems, mut serial) = (Vec::new(), Vec::new(), Vec::new());
        for spec in keyspaces {
            problems.extend(
                check_allowed(destination(session, spec).probe(spec.id, session.timeout).await).err(),
            );
            let theirs = report.topology.keyspaces.iter().find(|entry| entry.spec.id == spec.id);
            let is_serial = spec.is_serial() && theirs.is_none_or(|theirs| theirs.spec.is_serial());
            if is_serial {
                serial.push(spec.id);
                // Without arguments it writes nothing, but it needs the same permissions.
                let probe =
                    Transactions::new(&session.client, Some(&spec.name), options(session).without_retries());
                problems.extend(check_allowed(probe.run_once(&[instruction(["KV.LOAD"])]).await).err());
            }
            if let Some(theirs) = theirs {
                problems.extend(check_keeps_all(spec, &theirs.spec).err());
                match check_available(&cluster, spec) {
                    Ok(()) if is_serial => {
                        problems.extend(check_empty(session, &spec.name, EMPTY_ADVICE).await.err());
                    }
                    Ok(()) if !args.replace => {
                        problems.extend(check_empty(session, &spec.name, REPLACE_ADVICE).await.err());
                    }
                    available => problems.extend(available.err()),
                }
            } else {
                match creation(session, spec, &report.topology.members).await {
                    Ok(change) => creations.push(change),
                    Err(problem) => problems.push(problem),
                }
            }
        }
        if !creations.is_empty() {
            problems.extend(check_may_create(session).await.err());
        }
        Ok(Target { creations, serial, problems, capacity: Capacity::of(cluster) })
    }
}

/// The change that creates a keyspace like `spec` in a cluster of `members`. If these are in one data centre, the keyspace gets
/// as many copies as it had in its largest one.
async fn creation(
    session: &Session,
    spec: &KeyspaceSpec,
    members: &[TopologyMember],
) -> Result<ClusterChange, Problem> {
    let mut edit = KeyspaceEdit::creating(spec);
    if members.iter().all(|member| member.datacenter == members[0].datacenter) {
        edit.settings.n = spec.copies().iter().map(|(_, copies)| copies.min(members.len())).max();
        (edit.copies, edit.home) = (Copies::default(), None);
    }
    let change = ClusterChange::CreateKeyspace { name: spec.name.clone(), edit };
    session.client.dry_run_cluster(change.clone(), &options(session)).await.map_err(|error| Problem {
        advice: format!("`kvctl keyspace create {}` with settings that fit this cluster", spec.name),
        ..of_client(error)
    })?;
    Ok(change)
}

/// Refuses a keyspace of the cluster that would lose what the backup has.
fn check_keeps_all(ours: &KeyspaceSpec, theirs: &KeyspaceSpec) -> Result<(), Problem> {
    if ours.policy.conflict == ConflictPolicy::Siblings && theirs.policy.conflict != ours.policy.conflict {
        let error = format!("keyspace {} has siblings in the backup, but not in the cluster", ours.name);
        return Err(Problem::refused(
            error,
            "drop it or change its `conflict`: all siblings but one would be lost",
        ));
    }
    if theirs.is_cache() && !ours.is_cache() {
        let error = format!("keyspace {} is a cache in the cluster, but not in the backup", ours.name);
        return Err(Problem::refused(error, "drop it: restored keys would be evicted"));
    }
    Ok(())
}

fn check_available(cluster: &ClusterStatus, spec: &KeyspaceSpec) -> Result<(), Problem> {
    let coverage = cluster.coverage().into_iter().find(|covered| covered.keyspace.id == spec.id);
    match coverage.and_then(|covered| covered.shortage()) {
        Some(why) => {
            Err(Problem::new(Exit::Unavailable, format!("keyspace {}: {why}", spec.name), "`kvctl status`"))
        }
        None => Ok(()),
    }
}

pub async fn check_empty(session: &Session, keyspace: &str, advice: &str) -> Result<(), Problem> {
    let mut scan = session.client.scan(ScanOptions::default(), &options(session).keyspace(keyspace));
    while let Some(page) = scan.next().await {
        if !page.map_err(of_client)?.entries.is_empty() {
            return Err(Problem::refused(format!("keyspace {keyspace} has keys"), advice));
        }
    }
    Ok(())
}

/// Asks for a keyspace without a name, which needs the permission to operate and is always refused.
async fn check_may_create(session: &Session) -> Result<(), Problem> {
    let probe = Change::CreateKeyspace { name: String::new(), settings: KeyspaceSettings::default() };
    check_allowed(session.client.change_cluster(probe, &options(session).without_retries()).await)
}

fn check_allowed<T>(probed: Result<T, ClientError>) -> Result<(), Problem> {
    probed.err().filter(is_denied).map(of_client).map_or(Ok(()), Err)
}
