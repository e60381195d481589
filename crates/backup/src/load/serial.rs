//! Copies the records of a serial keyspace as they are into an empty one, with the pages of its large collections.
//!
//! The pages come first, so that no client finds a head without them. The list of pages that are due to be freed comes last, because
//! the cluster begins to work on it at once. The journal is left out: the backup was made when its writes were in their records.

use quorate_client::Force;
use quorate_commands::{instruction, is_due_key};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_wire::{Instruction, KeyspaceSpec};

use super::target::check_empty;
use super::{Loader, check_no_new_damage, options};
use crate::bulk::{Transactions, check_write, replies, write_bytes};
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
    /// Returns the number of keys written. `known` is the damage that the survey has found.
    pub(super) async fn copy_serial(&self, spec: &KeyspaceSpec, known: &Damage) -> Result<u64, Error> {
        let name = &self.target.specs[&spec.id].name;
        let (options, only) = (options(self.args).keyspace(name), std::slice::from_ref(spec));
        // A keyspace without keys may still be freeing pages that have the same ids as those of the backup.
        check_empty(self.client, name, self.args).await?;
        self.client.truncate(Force::Yes, &options).await?;
        let transactions = Transactions::new(self.client, Some(name), options);
        let value_bytes_max = self.target.capacity.value_bytes_max();
        let (mut batch, mut keys, mut due) = (
            Batch { transactions, commands: Vec::new(), bytes: 0, value_bytes_max, first: String::new() },
            0,
            None,
        );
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
                } else {
                    keys += u64::from(!are_internal && !values.is_empty());
                    batch.add(&entry, only).await?;
                }
            }
            batch.send().await?;
            check_no_new_damage(known, records)?;
        }
        // It is not repeated, because the list may have changed by then.
        let output = batch.transactions.run_once(due.as_slice()).await?;
        replies(output).map(|_| keys).map_err(refused)
    }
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

struct Batch {
    transactions: Transactions,
    commands: Vec<Instruction>,
    bytes: usize,
    value_bytes_max: usize,
    /// The name of its first record.
    first: String,
}

impl Batch {
    async fn add(&mut self, entry: &Entry, keyspaces: &[KeyspaceSpec]) -> Result<(), Error> {
        let bytes = self.bytes + size(entry);
        if self.commands.len() == BATCH_RECORDS_MAX
            || bytes > BATCH_BYTES_MAX
            || check_write(bytes, self.value_bytes_max).is_err()
        {
            self.send().await?;
        }
        if self.commands.is_empty() {
            self.first = entry.name(keyspaces);
        }
        self.bytes += size(entry);
        self.commands.push(load_command(entry));
        Ok(())
    }

    async fn send(&mut self) -> Result<(), Error> {
        if self.commands.is_empty() {
            return Ok(());
        }
        let output = self.transactions.run(&self.commands).await.map_err(Error::from);
        (self.commands, self.bytes) = (Vec::new(), 0);
        output
            .and_then(|output| replies(output).map(drop).map_err(refused))
            .map_err(|cause| Error::Batch { first: self.first.clone(), cause: Box::new(cause) })
    }
}
