//! Copies the records of a serial keyspace as they are into an empty one, with the pages of its large collections.
//!
//! The pages come first, so that no client finds a head without them. The list of pages that are due to be freed comes last, because
//! the cluster begins to work on it at once. The journal is left out: the backup was made when its writes were in their records.
//!
//! Clients may write meanwhile. So each transaction watches its keys, and fails after a flush, which has deleted the pages.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_commands::{instruction, is_absent_token, is_due_key, transaction_start};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_wire::{Instruction, KeyspaceSpec, Output, Reply};

use super::{Existing, Loader, Written, check_no_new_damage, options};
use crate::bulk::{Patience, Transactions, check_write, replies, write_bytes};
use crate::clock::wall_ms;
use crate::damage::Damage;
use crate::error::{Error, Refused};
use crate::records::{Entry, Records};

/// The most records in one transaction, and their most bytes, unless one alone has more.
const BATCH_RECORDS_MAX: usize = 512;
const BATCH_BYTES_MAX: usize = 256 << 10;
/// A node refuses a page from more than a minute in the future. This leaves half of that for the difference to its clock.
const AHEAD_MS_MAX: u64 = 30_000;
/// The byte after the reserved prefix in the key of the journal.
const JOURNAL_TAG: u8 = b'j';

impl Loader<'_> {
    /// `known` is the damage that the survey has found.
    pub(super) async fn copy_serial(
        &self,
        spec: &KeyspaceSpec,
        known: &Damage,
        written: &mut Written,
    ) -> Result<(), Error> {
        let name = &self.target.specs[&spec.id].name;
        let (options, only) = (options(self.args).keyspace(name), std::slice::from_ref(spec));
        let transactions = Transactions::new(self.client, Some(name), options);
        let unused = tokens(&transactions, vec![format!("kvctl-probe-{}", wall_ms()).into()]).await?;
        let value_bytes_max = self.target.capacity.value_bytes_max();
        let mut batch = Batch { transactions, unused, records: Vec::new(), bytes: 0, value_bytes_max };
        let mut due = None;
        for are_internal in [true, false] {
            let mut records = Records::of(&self.sources, only, Damage::default())?;
            while let Some(entry) = records.next()? {
                let values = entry.values(wall_ms());
                // The pages of an expired head are freed only through that head.
                let is_wanted =
                    entry.is_internal(only) == are_internal && (!values.is_empty() || entry.head().is_some());
                if !is_wanted || is_journal(&entry.key) {
                    continue;
                }
                if is_due_key(&entry.key) {
                    due = Some(load_command(&entry));
                    continue;
                }
                let record = Unsent {
                    command: load_command(&entry),
                    name: entry.name(only),
                    watched: (!are_internal && self.args.existing != Existing::Replace)
                        .then(|| entry.key.clone()),
                    is_counted: !are_internal && !values.is_empty(),
                };
                batch.add(record, size(&entry), written).await?;
            }
            batch.send(written).await?;
            check_no_new_damage(known, records)?;
        }
        // It is not repeated, because the list may have changed by then.
        let commands: Vec<_> = [transaction_start(batch.unused.iter())].into_iter().chain(due).collect();
        match batch.transactions.run_once(&commands).await? {
            Output::WatchFailed => Err(Refused::FlushedMeanwhile.into()),
            output => replies(output).map(drop).map_err(refused),
        }
    }
}

/// The token of each of `keys`, with which a transaction can watch it.
pub(super) async fn tokens(
    keyspace: &Transactions,
    keys: Vec<Bytes>,
) -> Result<BTreeMap<Bytes, Bytes>, Error> {
    let watch = instruction(std::iter::once(&b"WATCH"[..]).chain(keys.iter().map(|key| &key[..])));
    let replies = replies(keyspace.run(&[watch]).await?).map_err(refused)?;
    let token = |reply: &Reply| if let Reply::Bulk(token) = reply { Some(token.clone()) } else { None };
    let tokens: Vec<_> = match &replies[..] {
        [Reply::Array(all)] => all.iter().filter_map(token).collect(),
        _ => Vec::new(),
    };
    if tokens.len() != keys.len() {
        return Err(refused("the reply to WATCH is invalid".to_owned()));
    }
    Ok(keys.into_iter().zip(tokens).collect())
}

/// Whether a cluster with this limit takes the record as it is.
pub(super) fn can_copy(entry: &Entry, value_bytes_max: usize) -> bool {
    !entry.is_lost
        && check_write(size(entry), value_bytes_max).is_ok()
        && entry.record.version.timestamp.wall_ms() <= wall_ms() + AHEAD_MS_MAX
}

fn size(entry: &Entry) -> usize {
    write_bytes(&entry.key, entry.record.value.as_deref().unwrap_or_default())
}

pub(crate) fn is_journal(key: &[u8]) -> bool {
    matches!(key.strip_prefix(&RESERVED_KEY_PREFIX), Some([JOURNAL_TAG, ..]))
}

fn load_command(Entry { key, record, .. }: &Entry) -> Instruction {
    let at_ms = record.expiry.at_ms.unwrap_or(0).to_string();
    instruction([b"KV.LOAD", &key[..], record.value.as_deref().unwrap_or_default(), at_ms.as_bytes()])
}

fn refused(why: String) -> Error {
    Refused::Transaction(why).into()
}

/// A record that waits for its transaction.
struct Unsent {
    command: Instruction,
    name: String,
    /// Its key, if a value of a client must stay.
    watched: Option<Bytes>,
    /// Whether it is a key with a value.
    is_counted: bool,
}

struct Batch {
    transactions: Transactions,
    /// A key that nobody writes, with its token at the start. Only a flush changes that.
    unused: BTreeMap<Bytes, Bytes>,
    records: Vec<Unsent>,
    bytes: usize,
    value_bytes_max: usize,
}

impl Batch {
    async fn add(&mut self, record: Unsent, size: usize, written: &mut Written) -> Result<(), Error> {
        let bytes = self.bytes + size;
        if self.records.len() == BATCH_RECORDS_MAX
            || bytes > BATCH_BYTES_MAX
            || check_write(bytes, self.value_bytes_max).is_err()
        {
            self.send(written).await?;
        }
        self.bytes += size;
        self.records.push(record);
        Ok(())
    }

    async fn send(&mut self, written: &mut Written) -> Result<(), Error> {
        let Some(first) = self.records.first().map(|record| record.name.clone()) else { return Ok(()) };
        self.commit(written).await.map_err(|cause| Error::Batch { first, cause: Box::new(cause) })?;
        written.keys += self.records.drain(..).filter(|record| record.is_counted).count() as u64;
        self.bytes = 0;
        Ok(())
    }

    /// Removes the records whose keys clients have written, and commits the others. Each conflict removes at least one.
    async fn commit(&mut self, written: &mut Written) -> Result<(), Error> {
        let (mut patience, mut may_be_applied, mut first) = (Patience::default(), false, None);
        loop {
            let watched = self.records.iter().filter_map(|record| record.watched.clone());
            let now =
                tokens(&self.transactions, self.unused.keys().cloned().chain(watched).collect()).await?;
            if self.unused.iter().any(|(key, token)| now[key] != *token) {
                return Err(Refused::FlushedMeanwhile.into());
            }
            let first = &*first.get_or_insert_with(|| now.clone());
            let is_written = |record: &Unsent| {
                record
                    .watched
                    .as_ref()
                    .is_some_and(|key| !is_absent_token(&now[key]) || now[key] != first[key])
            };
            // Then an attempt whose outcome was unknown has written them.
            if may_be_applied && self.records.iter().all(is_written) {
                return Ok(());
            }
            for record in self.records.extract_if(.., |record| is_written(record)) {
                written.existing.add(record.name);
            }
            let watched =
                self.records.iter().filter_map(|record| now.get_key_value(record.watched.as_ref()?));
            let mut commands = vec![transaction_start(self.unused.iter().chain(watched))];
            commands.extend(self.records.iter().map(|record| record.command.clone()));
            match self.transactions.run_once(&commands).await {
                Ok(Output::WatchFailed) => {}
                Ok(output) => return replies(output).map(drop).map_err(refused),
                Err(error) => {
                    may_be_applied = true;
                    patience.wait(error).await?;
                }
            }
        }
    }
}
