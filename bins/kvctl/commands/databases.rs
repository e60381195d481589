//! The keyspaces behind the numbered databases of Redis clients.

use std::collections::BTreeMap;

use quorate_client::{ClientError, Options, Refusal};

use crate::cluster::session::Session;
use crate::output::answer::Answer;
use crate::output::failure::RequestInfo;

/// The keyspace of each database, whether or not it exists. It is empty if the user may not observe the cluster, or if the node
/// is of release 0.8.0 or older.
pub async fn keyspaces(session: &Session, verb: &'static str) -> Result<BTreeMap<u64, String>, Answer> {
    let status = match session.client.status(&Options::default().deadline(session.timeout)).await {
        Ok(reply) => reply.value,
        Err(ClientError::Rejected { reason: Refusal::Denied { .. }, .. }) => return Ok(BTreeMap::new()),
        Err(error) => return Err(session.failed(RequestInfo::of(verb), &error).await),
    };
    Ok(status.databases.into_iter().map(|(name, number)| (number, name)).collect())
}

/// The database that has the keyspace `name` with the default settings.
pub fn by_default(name: &str) -> Option<u64> {
    if name == "default" { Some(0) } else { name.strip_prefix("db")?.parse().ok() }
}
