//! `restore --into`: writes the keys of a backup into a running cluster, as a client does.
//!
//! Values keep their expiry and get new versions. Deleted keys are not written, and other keys of the cluster stay.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_client::{Client, ClientError, Options, ScanOptions};
use quorate_types::{CausalContext, ConflictPolicy, Record};
use quorate_wire::{Change, KeyspaceSettings, KeyspaceSpec};
use serde_json::json;
use tokio::task::JoinSet;

use super::archive::{Archive, created_ms};
use super::records::{Records, keyspaces};
use super::source::Source;
use super::{Problem, all};
use crate::answer::{Answer, Ended, Screen};
use crate::cli::{Cli, storage::Restore};
use crate::exit::Exit;
use crate::session::Session;
use crate::text::{bytes, counted, time, wall_ms};
use crate::{endpoints, failure, verbs};

/// Most keys in flight, and their most bytes, unless one alone has more.
const IN_FLIGHT_MAX: usize = 256;
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
/// The least time for one write with its retries.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes the backup into the cluster that `cli` names, which must be called `cluster`.
pub fn load(args: &Restore, cluster: &str, cli: &Cli, screen: &mut Screen<'_>) -> Ended {
    let unchanged = |problem: Problem| problem.answer("restore", "nothing was written");
    let archive = Archive::open(&args.from).map_err(unchanged)?;
    let sources = all(&archive.nodes, |node| archive.source(node)).map_err(unchanged)?;
    let keyspaces = keyspaces(&sources[0], args.keyspace.as_deref()).map_err(unchanged)?;
    all(&sources, Source::verify).map_err(unchanged)?;
    let (created, size) = (time(created_ms(&sources)), sources.iter().map(|one| one.snapshot.bytes()).sum());
    let sources: Vec<Arc<Source>> = sources.into_iter().map(Arc::new).collect();
    let found = endpoints::find(&cli.global, Path::new(""))?;
    let keys: Result<u64, Answer> = verbs::runtime()?.block_on(async {
        let session = Session::open(found, cli.global.timeout).await?;
        let loader = Loader {
            options: Options::default().deadline(session.timeout.max(WRITE_TIMEOUT)),
            session,
            keyspaces,
        };
        let missing = loader.check(cluster, args).await.map_err(unchanged)?;
        if args.dry_run {
            return Ok(0);
        }
        let state = "some keys may be written; repeat the restore with --replace";
        loader.write(missing, &sources).await.map_err(|problem| problem.answer("restore", state))
    });
    let (keys, from) = (keys?, &sources[0].snapshot.identity.cluster_name);
    let (result, end) = if args.dry_run {
        ("verified", "nothing written".to_owned())
    } else {
        ("restored", format!("{} written into cluster {cluster}", counted(keys, "key")))
    };
    let nodes = counted(sources.len() as u64, "node");
    let text = format!("cluster {from}, {nodes}, {created}: {} verified, {end}\n", bytes(size));
    let fields = json!({
        "verb": "restore", "result": result, "cluster": from, "into": cluster, "created": created, "bytes": size, "keys": keys,
    });
    Ok(screen.show(&Answer::new(Exit::Ok, text, fields))?)
}

struct Loader {
    session: Session,
    options: Options,
    keyspaces: Vec<KeyspaceSpec>,
}

impl Loader {
    /// Returns the changes that create the keyspaces which the cluster lacks.
    async fn check(&self, cluster: &str, args: &Restore) -> Result<Vec<Change>, Problem> {
        let client = &self.session.client;
        let view = client.ring(&self.options).await.map_err(of_client)?.value;
        if view.cluster_name != cluster {
            let error = format!("the nodes are of cluster {}, not {cluster}", view.cluster_name);
            return Err(Problem::refused(error, "check --into, and --endpoints or --config"));
        }
        let existing = client.topology(&self.options).await.map_err(of_client)?.value.topology.keyspaces;
        let mut missing = Vec::new();
        for KeyspaceSpec { id, name, policy } in &self.keyspaces {
            let Some(theirs) = existing.iter().find(|entry| entry.spec.id == *id) else {
                let settings = KeyspaceSettings {
                    n: Some(policy.n.min(view.nodes.len())),
                    ..KeyspaceSettings::between(None, *policy)
                };
                let change = Change::CreateKeyspace { name: name.clone(), settings };
                client.dry_run(change.clone(), &self.options).await.map_err(|error| Problem {
                    advice: format!("`kvctl keyspace create {name}` with settings that fit this cluster"),
                    ..of_client(error)
                })?;
                missing.push(change);
                continue;
            };
            if policy.conflict == ConflictPolicy::Siblings && theirs.spec.policy.conflict != policy.conflict {
                let error = format!("keyspace {name} has siblings in the backup, but not in the cluster");
                return Err(Problem::refused(
                    error,
                    "drop it or change its `conflict`: all siblings but one would be lost",
                ));
            }
            if !args.replace && self.has_keys(name).await.map_err(of_client)? {
                return Err(Problem::refused(
                    format!("keyspace {name} has keys"),
                    "--replace overwrites those that the backup has",
                ));
            }
        }
        Ok(missing)
    }

    async fn has_keys(&self, keyspace: &str) -> Result<bool, ClientError> {
        let mut scan =
            self.session.client.scan(ScanOptions::default(), &self.options.clone().keyspace(keyspace));
        while let Some(page) = scan.next().await {
            if !page?.entries.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the number of keys written.
    async fn write(&self, missing: Vec<Change>, sources: &[Arc<Source>]) -> Result<u64, Problem> {
        for change in missing {
            self.session.client.change(change, &self.options).await.map_err(of_client)?;
        }
        let mut records = Records::of(sources, &self.keyspaces)?;
        let (mut writes, mut bytes, mut keys) = (JoinSet::new(), 0, 0);
        while let Some(entry) = records.next()? {
            let values = entry.values(wall_ms());
            let spec = self.keyspaces.iter().find(|spec| spec.id == entry.keyspace);
            let Some(spec) = spec.filter(|_| !values.is_empty()) else { continue };
            while writes.len() >= IN_FLIGHT_MAX || bytes >= IN_FLIGHT_BYTES_MAX {
                bytes -= finish_one(&mut writes).await?;
            }
            let size = entry.record.value.as_ref().map_or(0, Bytes::len);
            let (client, options, conflict) = (
                self.session.client.clone(),
                self.options.clone().keyspace(&spec.name),
                spec.policy.conflict,
            );
            writes.spawn(async move {
                write_key(&client, entry.key, values, conflict, options).await.map(|()| size)
            });
            (bytes, keys) = (bytes + size, keys + 1);
        }
        while !writes.is_empty() {
            finish_one(&mut writes).await?;
        }
        Ok(keys)
    }
}

async fn finish_one(writes: &mut JoinSet<Result<usize, ClientError>>) -> Result<usize, Problem> {
    let joined = writes.join_next().await.expect("a write is in flight");
    joined.unwrap_or_else(|failure| std::panic::resume_unwind(failure.into_panic())).map_err(of_client)
}

/// Siblings are written with the same context: they replace what the key had, but not each other.
async fn write_key(
    client: &Client,
    key: Bytes,
    values: Vec<Record>,
    conflict: ConflictPolicy,
    options: Options,
) -> Result<(), ClientError> {
    let seen = match conflict {
        ConflictPolicy::Siblings => {
            Some(client.get_all(key.clone(), &CausalContext::default(), &options).await?.value.context)
        }
        ConflictPolicy::Lww => None,
    };
    for record in values.into_iter().rev() {
        let options = record.expiry.at_ms.into_iter().fold(options.clone(), Options::expires_at_ms);
        match &seen {
            Some(seen) => drop(client.replace(key.clone(), record.value, seen, &options).await?),
            None => drop(client.put(key.clone(), record.value.unwrap_or_default(), &options).await?),
        }
    }
    Ok(())
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn of_client(error: ClientError) -> Problem {
    Problem::new(failure::exit(&error), error.to_string(), "`kvctl status`")
}
