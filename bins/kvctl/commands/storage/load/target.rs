//! Finds all that keeps a running cluster from taking the keyspaces of a backup. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::{ClientError, ScanOptions};
use quorate_commands::instruction;
use quorate_membership::Topology;
use quorate_types::{ConflictPolicy, KeyspaceId};
use quorate_wire::{
    Change, ClusterChange, Copies, KeyspaceEdit, KeyspaceSettings, KeyspaceSpec, TopologyMember,
};

use super::{destination, is_denied, of_client, options, prefix};
use crate::cli::storage::Restore;
use crate::cluster::capacity::Capacity;
use crate::cluster::cluster_status::gather;
use crate::cluster::session::Session;
use crate::cluster::transactions::Transactions;
use crate::commands::storage::Problem;
use crate::output::answer::Answer;
use crate::output::exit::Exit;

pub const EMPTY_ADVICE: &str = "--if-absent restores the missing keys, --prefix with --replace overwrites some, and --as names \
                                another keyspace; to restore all of a serial keyspace, `kvctl truncate` it first";
const REPLACE_ADVICE: &str =
    "--if-absent keeps them, --replace overwrites those that the backup has, and --as names another keyspace";

/// The cluster that a backup is written into.
pub struct Target {
    /// The changes that create the keyspaces which it lacks.
    pub creations: Vec<ClusterChange>,
    /// For each keyspace of the backup, the one that gets its keys.
    pub specs: BTreeMap<KeyspaceId, KeyspaceSpec>,
    /// The serial keyspaces of the backup that are copied as a whole.
    pub copied: BTreeSet<KeyspaceId>,
    pub warnings: Vec<String>,
    /// Why it can't take the keys.
    pub problems: Vec<Problem>,
    pub capacity: Capacity,
    pub topology: Option<Topology>,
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
        let mut target = Target {
            creations: Vec::new(),
            specs: BTreeMap::new(),
            copied: BTreeSet::new(),
            warnings: Vec::new(),
            problems: Vec::new(),
            topology: Topology::of_view(report.topology.clone(), None).ok(),
            capacity: Capacity::of(cluster),
        };
        let existing = || report.topology.keyspaces.iter().map(|entry| &entry.spec);
        for ours in keyspaces {
            let name = args.renamed.as_ref().unwrap_or(&ours.name);
            let found = existing().find(|spec| spec.name == *name);
            let mut theirs = found.unwrap_or(ours).clone();
            (theirs.id, theirs.name) = (KeyspaceId::of_name(name), name.clone());
            target.check_writes(session, ours, &theirs, args).await;
            if found.is_some() {
                target.problems.extend(check_keeps_all(ours, &theirs).err());
                target.problems.extend(target.check_existing(session, ours, &theirs, args).await.err());
            } else {
                match creation(session, &mut theirs, &report.topology.members).await {
                    Ok(change) => target.creations.push(change),
                    Err(problem) => target.problems.push(problem),
                }
                target.warnings.extend(fewer_copies(&theirs, existing()));
            }
            target.specs.insert(ours.id, theirs);
        }
        if !target.creations.is_empty() {
            target.problems.extend(check_may_create(session).await.err());
        }
        Ok(target)
    }

    /// Decides how `ours` is written into `theirs`, and checks the permissions for that.
    async fn check_writes(
        &mut self,
        session: &Session,
        ours: &KeyspaceSpec,
        theirs: &KeyspaceSpec,
        args: &Restore,
    ) {
        self.problems.extend(
            check_allowed(destination(session, theirs, args).probe(theirs.id, session.timeout).await).err(),
        );
        let is_copied = ours.is_serial() && args.prefix.is_none() && !args.if_absent;
        if theirs.is_serial() {
            self.copied.extend(is_copied.then_some(ours.id));
            // These write nothing, but need the same permissions as a copy and an upload.
            let command = if is_copied {
                instruction(["KV.LOAD"])
            } else {
                instruction(["PEXPIRETIME", "kvctl-probe"])
            };
            let probe =
                Transactions::new(&session.client, Some(&theirs.name), options(session).without_retries());
            self.problems.extend(check_allowed(probe.run_once(&[command]).await).err());
        }
    }

    async fn check_existing(
        &self,
        session: &Session,
        ours: &KeyspaceSpec,
        theirs: &KeyspaceSpec,
        args: &Restore,
    ) -> Result<(), Problem> {
        if let Some(why) = self.capacity.unavailable(theirs) {
            Err(Problem::new(Exit::Unavailable, why, "`kvctl status`"))
        } else if self.copied.contains(&ours.id) {
            check_empty(session, &theirs.name, &[], EMPTY_ADVICE).await
        } else if args.replace || args.if_absent {
            Ok(())
        } else {
            check_empty(session, &theirs.name, prefix(args), REPLACE_ADVICE).await
        }
    }
}

/// A warning if the keyspace `new` gets fewer copies than one of the `others`.
fn fewer_copies<'a>(new: &KeyspaceSpec, others: impl Iterator<Item = &'a KeyspaceSpec>) -> Option<String> {
    let most = others.max_by_key(|other| other.policy.n).filter(|most| most.policy.n > new.policy.n)?;
    Some(format!(
        "keyspace {0} gets n = {1}, fewer copies than {2} with n = {3}; `kvctl keyspace alter {0}` changes that",
        new.name, new.policy.n, most.name, most.policy.n
    ))
}

/// The change that creates a keyspace like `spec` in a cluster of `members`. If these are in one data centre, the keyspace gets
/// as many copies as it had in its largest one, and `spec` gets that `n`.
async fn creation(
    session: &Session,
    spec: &mut KeyspaceSpec,
    members: &[TopologyMember],
) -> Result<ClusterChange, Problem> {
    let mut edit = KeyspaceEdit::creating(spec);
    if members.iter().all(|member| member.datacenter == members[0].datacenter) {
        edit.settings.n = spec.copies().iter().map(|(_, copies)| copies.min(members.len())).max();
        (edit.copies, edit.home) = (Copies::default(), None);
        spec.policy.n = edit.settings.n.unwrap_or(spec.policy.n);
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
        let error = format!("keyspace {} has siblings in the backup, but not in the cluster", theirs.name);
        return Err(Problem::refused(
            error,
            "drop it or change its `conflict`: all siblings but one would be lost",
        ));
    }
    if theirs.is_cache() && !ours.is_cache() {
        let error = format!("keyspace {} is a cache in the cluster, but not in the backup", theirs.name);
        return Err(Problem::refused(error, "drop it: restored keys would be evicted"));
    }
    Ok(())
}

pub async fn check_empty(
    session: &Session,
    keyspace: &str,
    prefix: &[u8],
    advice: &str,
) -> Result<(), Problem> {
    let mut scan = session.client.scan_prefix(
        prefix.to_vec(),
        ScanOptions::default(),
        &options(session).keyspace(keyspace),
    );
    while let Some(page) = scan.next().await {
        if !page.map_err(of_client)?.entries.is_empty() {
            let which = if prefix.is_empty() { "" } else { " with that prefix" };
            return Err(Problem::refused(format!("keyspace {keyspace} has keys{which}"), advice));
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
