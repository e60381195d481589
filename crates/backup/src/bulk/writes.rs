//! A window of concurrent writes, and patience with failing nodes.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_client::{
    CausalContext, ChangeRefusedKind, Client, ClientError, Conditional, Options, Read, Record,
};
use quorate_interchange::{Entry, Value};
use quorate_types::{KeyspaceId, Refusal, Scope, Token};
use quorate_wire::{ExpiryRequest, RequestBody};
use tokio::task::JoinSet;

use crate::clock::wall_ms;

/// A batch is sent when it has this many keys or bytes.
const BATCH_KEYS_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Most keys in flight, and their most bytes, unless one alone has more.
const IN_FLIGHT_MAX: usize = 4096;
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
/// For how long a request is repeated, which is enough for a node to restart.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);

/// Decides whether a request that is safe to repeat is sent again.
#[derive(Default)]
pub struct Patience {
    first_failure: Option<Instant>,
}

impl Patience {
    /// Pauses if `error` may pass by itself, and returns it if it will not or has lasted too long.
    pub async fn wait(&mut self, error: ClientError) -> Result<(), ClientError> {
        if !may_pass(&error) || self.first_failure.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
            return Err(error);
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}

fn may_pass(error: &ClientError) -> bool {
    match error {
        ClientError::NotConnected { .. }
        | ClientError::Unavailable { .. }
        | ClientError::Overloaded { .. }
        | ClientError::Indeterminate { .. }
        | ClientError::Unheard { .. }
        | ClientError::ReadTimedOut { .. }
        | ClientError::NoAnswer { .. }
        | ClientError::ChangeUndecided { .. } => true,
        ClientError::ChangeRefused { reason, .. } => reason.kind == ChangeRefusedKind::Unavailable,
        // A serial keyspace refuses a request that has waited too long for its turn, and one whose large reply was lost.
        ClientError::Rejected { reason, .. } => matches!(
            reason,
            Refusal::DeadlinePassed
                | Refusal::Unreachable
                | Refusal::NewestUnknown { .. }
                | Refusal::RingMismatch { .. }
        ),
        _ => false,
    }
}

/// Whether the cluster has refused a write for its key or value, so that others may succeed.
pub(crate) fn is_about_one_key(error: &ClientError) -> bool {
    matches!(error, ClientError::Rejected { reason, .. }
        if matches!(reason.scope(), Scope::Key | Scope::Request))
}

/// The keyspace into which keys are written, and how.
pub struct Destination {
    /// All destinations of one [`Writes`] have the same.
    pub client: Client,
    /// They name the keyspace.
    pub options: Options,
    /// Whether the keyspace keeps concurrent values.
    pub has_siblings: bool,
    /// Whether a key that exists is left as it is.
    pub keeps_existing: bool,
    /// Whether a value that is permanent in its source stays so. Otherwise it gets the expiry of `options`.
    pub keeps_permanent: bool,
}

/// What became of a key that the cluster accepted.
#[derive(Clone, Copy, Debug)]
pub enum Stored {
    /// It has the new value.
    Written,
    /// It existed, and is unchanged.
    ExistingKept,
}

impl Destination {
    /// Fails if the user lacks a permission that the writes need. It removes the expiry of a key that does not exist, which
    /// writes nothing.
    pub async fn probe(&self, keyspace: KeyspaceId, timeout: Duration) -> Result<(), ClientError> {
        let key = Bytes::from(format!("kvctl-probe-{}", wall_ms()));
        let options = self.options.clone().deadline(timeout).without_retries();
        let is_denial = |error: &ClientError| {
            matches!(error, ClientError::Rejected { reason: Refusal::Denied { .. }, .. })
        };
        let denial = |error: Option<ClientError>| error.filter(is_denial).map_or(Ok(()), Err);
        if self.has_siblings || self.keeps_existing {
            denial(self.client.get(key.clone(), &options).await.err())?;
        }
        let expiry = ExpiryRequest::Never;
        let probe = RequestBody::Expire { keyspace, key, expiry, read: None, write: None, version: None };
        denial(self.client.forward(probe, &options).await.err())
    }

    async fn write(&self, entry: &Entry) -> Result<Stored, ClientError> {
        let (mut patience, mut keeps_existing) = (Patience::default(), self.keeps_existing);
        let mut may_be_applied = false;
        loop {
            let value = &entry.values[0];
            let attempt = if self.has_siblings {
                self.write_siblings(entry, &mut keeps_existing).await
            } else if keeps_existing {
                self.create(entry, may_be_applied.then_some(&value.bytes)).await
            } else {
                let options = self.options_of(entry, value);
                self.client
                    .put(entry.key.clone(), value.bytes.clone(), &options)
                    .await
                    .map(|_| Stored::Written)
            };
            match attempt {
                Ok(stored) => return Ok(stored),
                Err(error) => patience.wait(error).await?,
            }
            may_be_applied = true;
        }
    }

    /// Writes a key that has no value. It counts as written too if it has `sent`, the value of an attempt whose outcome is unknown.
    async fn create(&self, entry: &Entry, sent: Option<&Bytes>) -> Result<Stored, ClientError> {
        let (key, value) = (entry.key.clone(), &entry.values[0]);
        let created =
            self.client.create(key.clone(), value.bytes.clone(), &self.options_of(entry, value)).await?;
        let is_written = matches!(created.value, Conditional::Applied { .. })
            || sent.is_some()
                && matches!(self.client.get(key, &self.options).await?.value, Read::Found(found) if found.value.as_ref() == sent);
        Ok(if is_written { Stored::Written } else { Stored::ExistingKept })
    }

    /// Siblings are written with the same context, so that they replace what the key had, but not each other.
    async fn write_siblings(&self, entry: &Entry, keeps_existing: &mut bool) -> Result<Stored, ClientError> {
        let seen =
            self.client.get_all(entry.key.clone(), &CausalContext::default(), &self.options).await?.value;
        // Once the key was found absent, the values that a later attempt finds are those of this one.
        if std::mem::take(keeps_existing) && seen.records().next().is_some() {
            return Ok(Stored::ExistingKept);
        }
        for value in entry.values.iter().rev() {
            let options = self.options_of(entry, value);
            self.client
                .replace(entry.key.clone(), Some(value.bytes.clone()), &seen.context, &options)
                .await?;
        }
        Ok(Stored::Written)
    }

    fn options_of(&self, entry: &Entry, value: &Value) -> Options {
        match value.expires_at_ms {
            Some(at_ms) => self.options.clone().expires_at_ms(at_ms),
            None if self.keeps_permanent && !entry.is_expiry_unknown => self.options.clone().without_expiry(),
            None => self.options.clone(),
        }
    }
}

/// A write that has ended.
pub struct Finished<T> {
    /// What the caller passed to [`Writes::start`].
    pub label: T,
    /// The key with its values.
    pub entry: Entry,
    /// What became of it.
    pub result: Result<Stored, ClientError>,
}

/// A write that has not ended.
struct Write<T> {
    label: T,
    entry: Entry,
    destination: Arc<Destination>,
}

impl<T> Write<T> {
    fn is_plain_put(&self) -> bool {
        !self.destination.has_siblings && !self.destination.keeps_existing
    }

    fn put(&self) -> (Bytes, Bytes, Options) {
        let value = &self.entry.values[0];
        (self.entry.key.clone(), value.bytes.clone(), self.destination.options_of(&self.entry, value))
    }
}

/// Sends plain puts together, through the client that all destinations share. Those that fail, and all other writes, are
/// then made one by one, with retries.
async fn write_batch<T>(batch: Vec<Write<T>>) -> Vec<Finished<T>> {
    let acknowledged = if batch.iter().all(Write::is_plain_put) {
        batch[0].destination.client.try_puts(batch.iter().map(Write::put)).await
    } else {
        vec![false; batch.len()]
    };
    let (mut finished, mut remaining) = (Vec::with_capacity(batch.len()), Vec::new());
    for (Write { label, entry, destination }, is_acknowledged) in batch.into_iter().zip(acknowledged) {
        if is_acknowledged {
            finished.push(Finished { label, entry, result: Ok(Stored::Written) });
        } else {
            remaining.push(async move { Finished { result: destination.write(&entry).await, label, entry } });
        }
    }
    finished.extend(join_all(remaining).await);
    finished
}

/// The writes in flight. No two have the same key, so that the later of two entries wins.
#[derive(Default)]
pub struct Writes<T> {
    unsent: Vec<Write<T>>,
    unsent_bytes: usize,
    batches: JoinSet<Vec<Finished<T>>>,
    finished: VecDeque<Finished<T>>,
    /// The hashes of the keys of all these writes. Two keys with the same hash merely wait for each other.
    keys: HashSet<Token>,
    bytes: usize,
}

impl<T: Send + Sync + 'static> Writes<T> {
    /// Waits for a write that must end before that of `entry` starts. `None`: it may start now.
    pub async fn make_room(&mut self, entry: &Entry) -> Option<Finished<T>> {
        let is_full = self.keys.len() >= IN_FLIGHT_MAX || self.bytes >= IN_FLIGHT_BYTES_MAX;
        if is_full || self.keys.contains(&Token::of(&entry.key, 0)) { self.next().await } else { None }
    }

    /// Starts to write an entry that has at least one value. It is sent when its batch is full, or when the caller waits.
    pub fn start(&mut self, destination: &Arc<Destination>, label: T, entry: Entry) {
        self.keys.insert(Token::of(&entry.key, 0));
        self.bytes += entry.bytes();
        self.unsent_bytes += entry.bytes();
        self.unsent.push(Write { label, entry, destination: Arc::clone(destination) });
        if self.unsent.len() >= BATCH_KEYS_MAX || self.unsent_bytes >= BATCH_BYTES_MAX {
            self.send();
        }
    }

    fn send(&mut self) {
        if !self.unsent.is_empty() {
            self.batches.spawn(write_batch(self.unsent.split_off(0)));
            self.unsent_bytes = 0;
        }
    }

    /// Waits for any write. `None`: all have ended. It is safe to cancel.
    pub async fn next(&mut self) -> Option<Finished<T>> {
        if self.finished.is_empty() {
            self.send();
            let batch = self.batches.join_next().await?;
            self.finished = batch.unwrap_or_else(|task| std::panic::resume_unwind(task.into_panic())).into();
        }
        let finished = self.finished.pop_front()?;
        self.keys.remove(&Token::of(&finished.entry.key, 0));
        self.bytes -= finished.entry.bytes();
        Some(finished)
    }
}

/// The entry with the values of `records`.
pub fn entry_of<'a>(key: &Bytes, records: impl IntoIterator<Item = &'a Record>) -> Entry {
    let value = |record: &Record| Some(Value::new(record.value.clone()?, record.expiry.at_ms));
    Entry::new(key.clone(), records.into_iter().filter_map(value).collect::<Vec<_>>())
}
