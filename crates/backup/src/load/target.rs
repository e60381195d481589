//! Finds all that keeps a running cluster from taking the keyspaces of a backup. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_client::{Client, ClientError, ScanOptions};
use quorate_commands::{due_key, instruction, is_absent_token};
use quorate_membership::Topology;
use quorate_status::ClusterStatus;
use quorate_types::{ConflictPolicy, KeyspaceId, Refusal};
use quorate_wire::{Change, KeyspaceEdit, KeyspaceSpec, TopologyView};

use super::overlap::Present;
use super::serial::tokens;
use super::{Existing, LoadOptions, destination, options, prefix};
use crate::bulk::{Capacity, Transactions};
use crate::error::{Error, Refused, Unavailable};
use crate::warning::Warning;

/// The cluster that a backup is written into.
pub(crate) struct Target {
    /// The settings of the keyspaces that it lacks, by their ids in the backup.
    pub(crate) creations: BTreeMap<KeyspaceId, KeyspaceEdit>,
    /// For each keyspace of the backup, the one that gets its keys.
    pub(crate) specs: BTreeMap<KeyspaceId, KeyspaceSpec>,
    /// The serial keyspaces of the backup that are copied as a whole.
    pub(crate) copied: BTreeSet<KeyspaceId>,
    /// Its keys, with [`Existing::RefuseOverlap`].
    pub(super) present: Present,
    pub(crate) warnings: Vec<Warning>,
    /// Why it can't take the keys.
    pub(crate) problems: Vec<Error>,
    pub(crate) capacity: Capacity,
    pub(crate) topology: Option<Topology>,
}

impl Target {
    /// Inspects the cluster of `client`, which has the status `cluster`.
    pub(crate) async fn inspect(
        client: &Client,
        cluster: ClusterStatus,
        keyspaces: &[KeyspaceSpec],
        args: &LoadOptions,
    ) -> Result<Target, Error> {
        if cluster.view.cluster_name != args.cluster {
            let wanted = args.cluster.clone();
            return Err(Refused::OtherNodes { found: cluster.view.cluster_name, wanted }.into());
        }
        let report = client.topology(&options(args)).await?.value;
        let mut target = Target {
            creations: BTreeMap::new(),
            specs: BTreeMap::new(),
            copied: BTreeSet::new(),
            present: Present::default(),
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
            let is_whole = args.prefix.is_none() && args.existing != Existing::Keep;
            if is_whole
                && ours.is_serial()
                && theirs.is_serial()
                && (found.is_none() || target.is_blank(client, &theirs, args).await)
            {
                target.copied.insert(ours.id);
            }
            target.check_writes(client, ours, &theirs, args).await;
            if found.is_some() {
                target.problems.extend(check_keeps_all(ours, &theirs).err());
                let checked = target.check_existing(client, ours, &theirs, args).await;
                target.problems.extend(checked.err());
            } else {
                match creation(client, &mut theirs, &report.topology, args).await {
                    Ok(edit) => target.creations.extend([(ours.id, edit)]),
                    Err(problem) => target.problems.push(problem),
                }
                target.warnings.extend(fewer_copies(&theirs, existing()));
            }
            target.specs.insert(ours.id, theirs);
        }
        if !target.creations.is_empty() {
            target.problems.extend(check_may_create(client, args).await.err());
        }
        Ok(target)
    }

    /// Whether a serial keyspace is known to have no keys, and no pages that wait to be freed. Those could have the same ids as the
    /// pages of the backup. A truncation would remove them, but also what a client has just written.
    async fn is_blank(&self, client: &Client, theirs: &KeyspaceSpec, args: &LoadOptions) -> bool {
        let keyspace = Transactions::new(client, Some(&theirs.name), options(args));
        self.capacity.unavailable(theirs).is_none()
            && matches!(has_keys(client, &theirs.name, args).await, Ok(false))
            && tokens(&keyspace, vec![due_key()])
                .await
                .is_ok_and(|all| all.values().all(|it| is_absent_token(it)))
    }

    /// Checks the permissions for writing `ours` into `theirs`.
    async fn check_writes(
        &mut self,
        client: &Client,
        ours: &KeyspaceSpec,
        theirs: &KeyspaceSpec,
        args: &LoadOptions,
    ) {
        let probed = destination(client, theirs, args).probe(theirs.id, args.timeout).await;
        self.problems.extend(check_allowed(probed).err());
        if theirs.is_serial() {
            // These write nothing, but need the same permissions as a copy and an upload.
            let command = if self.copied.contains(&ours.id) {
                instruction(["KV.LOAD"])
            } else {
                instruction(["PEXPIRETIME", "kvctl-probe"])
            };
            let probe = Transactions::new(client, Some(&theirs.name), options(args).without_retries());
            self.problems.extend(check_allowed(probe.run_once(&[command]).await).err());
        }
    }

    async fn check_existing(
        &mut self,
        client: &Client,
        ours: &KeyspaceSpec,
        theirs: &KeyspaceSpec,
        args: &LoadOptions,
    ) -> Result<(), Error> {
        if let Some(why) = self.capacity.unavailable(theirs) {
            Err(Unavailable::Replicas(why).into())
        } else if self.copied.contains(&ours.id) {
            Ok(())
        } else if args.existing == Existing::RefuseOverlap {
            let options = options(args).keyspace(&theirs.name);
            let mut scan = client.scan_prefix(prefix(args).to_vec(), ScanOptions::default(), &options);
            while let Some(page) = scan.next().await {
                for (key, record) in &page?.entries {
                    self.present.add(ours.id, key, record);
                }
            }
            Ok(())
        } else if args.existing == Existing::Refuse && has_keys(client, &theirs.name, args).await? {
            Err(Refused::HasKeys { keyspace: theirs.name.clone(), has_prefix: !prefix(args).is_empty() }
                .into())
        } else {
            Ok(())
        }
    }
}

/// A warning if the keyspace `new` gets fewer copies than one of the `others`.
fn fewer_copies<'a>(new: &KeyspaceSpec, others: impl Iterator<Item = &'a KeyspaceSpec>) -> Option<Warning> {
    let most = others.max_by_key(|other| other.policy.n).filter(|most| most.policy.n > new.policy.n)?;
    Some(Warning::FewerCopies {
        keyspace: new.name.clone(),
        n: new.policy.n,
        other: most.name.clone(),
        other_n: most.policy.n,
    })
}

/// The settings that create a keyspace like `spec` in `topology`. If its members are in one data centre, the keyspace gets
/// as many copies as it had in its largest one, and `spec` gets that `n`.
async fn creation(
    client: &Client,
    spec: &mut KeyspaceSpec,
    topology: &TopologyView,
    args: &LoadOptions,
) -> Result<KeyspaceEdit, Error> {
    let members = &topology.members;
    let mut edit = KeyspaceEdit::creating(spec);
    if members.iter().all(|member| member.datacenter == members[0].datacenter) {
        // A cluster that is still growing has keyspaces with more copies than members.
        let is_in_use = |copies| topology.keyspaces.iter().any(|other| other.spec.policy.n == copies);
        let possible =
            |(_, copies): (_, usize)| if is_in_use(copies) { copies } else { copies.min(members.len()) };
        edit.n = spec.copies().iter().map(possible).max();
        (edit.copies, edit.home) = (None, None);
        spec.policy.n = edit.n.unwrap_or(spec.policy.n);
    }
    let change = Change::CreateKeyspace { name: spec.name.clone(), edit: edit.clone() };
    let refused = |cause| Error::CreateKeyspace { name: spec.name.clone(), cause: Arc::new(cause) };
    client.dry_run(change, &options(args)).await.map_err(refused)?;
    Ok(edit)
}

/// Refuses a keyspace of the cluster that would lose what the backup has.
fn check_keeps_all(ours: &KeyspaceSpec, theirs: &KeyspaceSpec) -> Result<(), Error> {
    if ours.policy.conflict == ConflictPolicy::Siblings && theirs.policy.conflict != ours.policy.conflict {
        return Err(Refused::WithoutSiblings { keyspace: theirs.name.clone() }.into());
    }
    if theirs.is_cache() && !ours.is_cache() || theirs.evicts_at_quota() && !ours.evicts_at_quota() {
        return Err(Refused::IsCache { keyspace: theirs.name.clone() }.into());
    }
    Ok(())
}

/// Whether `keyspace` has a key with the prefix of `args`.
async fn has_keys(client: &Client, keyspace: &str, args: &LoadOptions) -> Result<bool, ClientError> {
    let mut scan =
        client.scan_keys(prefix(args).to_vec(), ScanOptions::default(), &options(args).keyspace(keyspace));
    while let Some(page) = scan.next().await {
        if !page?.entries.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Asks for a keyspace without a name, which needs the permission to operate and is always refused.
async fn check_may_create(client: &Client, args: &LoadOptions) -> Result<(), Error> {
    let probe = Change::CreateKeyspace { name: String::new(), edit: KeyspaceEdit::default() };
    check_allowed(client.change(probe, &options(args).without_retries()).await)
}

fn check_allowed<T>(probed: Result<T, ClientError>) -> Result<(), Error> {
    match probed {
        Err(denied @ ClientError::Rejected { reason: Refusal::Denied { .. }, .. }) => Err(denied.into()),
        _ => Ok(()),
    }
}
