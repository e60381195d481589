//! Copies the keys of a serial keyspace as they are into an empty one, with the pages of its large collections.
//!
//! Invariant: a head and all its pages are written in one transaction, so no interruption leaves a page without its key. The pages
//! keep their ids, which is safe because the keyspace had no pages at the start, and each is written once. A key that a client
//! has written, and a collection that is too large for a transaction, are left to [`keys`](super::keys), which builds new pages.
//!
//! Clients may write meanwhile. So each transaction watches its keys, and fails after a flush.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_commands::{instruction, is_absent_token, transaction_start};
use quorate_types::KeyspaceId;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_wire::{Instruction, KeyspaceSpec, Output, Reply};

use super::{Loader, Written, check_no_new_damage, options};
use crate::bulk::{Patience, Transactions, check_write, replies, write_bytes};
use crate::clock::wall_ms;
use crate::damage::Damage;
use crate::error::{Error, Refused};
use crate::pages::Pages;
use crate::records::{Entry, Records};

/// The most keys in one transaction, and their most bytes, unless one alone has more.
const BATCH_KEYS_MAX: usize = 512;
const BATCH_BYTES_MAX: usize = 256 << 10;
/// The most records in one transaction. A request can have 4,096 commands, of which the first starts it.
const RECORDS_MAX: usize = 4_095;
/// A node refuses a page from more than a minute in the future. This leaves half of that for the difference to its clock.
const AHEAD_MS_MAX: u64 = 30_000;
/// The byte after the reserved prefix in the key of the journal.
const JOURNAL_TAG: u8 = b'j';

/// A key with all its records.
pub(super) struct WholeKey {
    key: Bytes,
    commands: Vec<Instruction>,
    /// What they count in a transaction.
    bytes: usize,
    /// The size of their keys and values.
    pub(super) data_bytes: usize,
}

impl Loader<'_> {
    /// `entry` with its pages, or `None` if it can't be copied in one transaction.
    pub(super) fn whole_key(&self, entry: &Entry, pages: &mut Pages) -> Result<Option<WholeKey>, Error> {
        let (Entry { key, record, .. }, capacity) = (entry, &self.target.capacity);
        let mut whole = WholeKey { key: key.clone(), commands: Vec::new(), bytes: 0, data_bytes: 0 };
        let mut add = |key: &[u8], value: &[u8], at_ms: u64| {
            whole.commands.push(instruction([b"KV.LOAD", key, value, at_ms.to_string().as_bytes()]));
            whole.bytes += write_bytes(key, value);
            whole.data_bytes += key.len() + value.len();
            whole.commands.len() <= RECORDS_MAX
                && check_write(whole.bytes, capacity.value_bytes_max()).is_ok()
        };
        let mut fits =
            add(key, record.value.as_deref().unwrap_or_default(), record.expiry.at_ms.unwrap_or(0));
        if let Some(head) = entry.head() {
            let spec = entry.spec(&self.keyspaces);
            fits &= (head.expires_at_ms.is_none() || capacity.frees_loaded_heads())
                && pages.all_below(&self.sources, spec, head, |key, page| add(key, page, 0))?;
        }
        Ok(fits.then_some(whole))
    }

    /// Returns the keys that it has left out. `known` is the damage that the survey has found.
    pub(super) async fn copy_serial(
        &self,
        spec: &KeyspaceSpec,
        known: &Damage,
        written: &mut Written,
    ) -> Result<BTreeSet<Bytes>, Error> {
        let name = &self.target.specs[&spec.id].name;
        let (options, only) = (options(self.args).keyspace(name), std::slice::from_ref(spec));
        let transactions = Transactions::new(self.client, Some(name), options);
        let unused = unused_key(&transactions).await?;
        let mut batch = Batch { transactions, unused, keys: Vec::new(), left_out: BTreeSet::new() };
        let mut records = Records::of(&self.sources, only, Damage::default())?;
        let (mut pages, mut first, mut bytes, mut count) = (Pages::default(), String::new(), 0, 0);
        while let Some(entry) = records.next()? {
            if entry.is_internal(only) || entry.values(wall_ms()).is_empty() {
                continue;
            }
            let Some(whole) = self.whole_key(&entry, &mut pages)? else {
                batch.left_out.insert(entry.key);
                continue;
            };
            (bytes, count) = (bytes + whole.bytes, count + whole.commands.len());
            if batch.keys.len() == BATCH_KEYS_MAX
                || count > RECORDS_MAX
                || bytes > BATCH_BYTES_MAX
                || check_write(bytes, self.target.capacity.value_bytes_max()).is_err()
            {
                written.keys += batch.send(&first).await?;
                (bytes, count) = (whole.bytes, whole.commands.len());
            }
            if batch.keys.is_empty() {
                first = entry.name(only);
            }
            batch.keys.push(whole);
        }
        written.keys += batch.send(&first).await?;
        check_no_new_damage(known, records).map(|()| batch.left_out)
    }
}

/// A key that nobody writes, with its token. Only a flush changes that.
pub(crate) async fn unused_key(keyspace: &Transactions) -> Result<(Bytes, Bytes), Error> {
    let mut tokens = tokens(keyspace, vec![format!("kvctl-probe-{}", wall_ms()).into()]).await?;
    Ok(tokens.pop_first().expect("each key has a token"))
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
    let bytes = write_bytes(&entry.key, entry.record.value.as_deref().unwrap_or_default());
    !entry.is_lost
        && check_write(bytes, value_bytes_max).is_ok()
        && entry.record.version.timestamp.wall_ms() <= wall_ms() + AHEAD_MS_MAX
}

pub(crate) fn journal_key(keyspace: KeyspaceId) -> Bytes {
    [&RESERVED_KEY_PREFIX[..], &[JOURNAL_TAG], &keyspace.0.to_be_bytes()].concat().into()
}

pub(crate) fn is_journal(key: &[u8]) -> bool {
    matches!(key.strip_prefix(&RESERVED_KEY_PREFIX), Some([JOURNAL_TAG, ..]))
}

fn refused(why: String) -> Error {
    Refused::Transaction(why).into()
}

struct Batch {
    transactions: Transactions,
    /// The [`unused_key`] at the start.
    unused: (Bytes, Bytes),
    keys: Vec<WholeKey>,
    /// Those of all batches so far.
    left_out: BTreeSet<Bytes>,
}

impl Batch {
    /// Returns how many keys it has written. `first` names the batch in an error.
    async fn send(&mut self, first: &str) -> Result<u64, Error> {
        let failed = |cause| Error::Batch { first: first.to_owned(), cause: Box::new(cause) };
        self.commit().await.map_err(failed)?;
        Ok(self.keys.drain(..).count() as u64)
    }

    /// Leaves out the keys that clients have written, and commits the others. Each conflict removes at least one.
    async fn commit(&mut self) -> Result<(), Error> {
        let (mut patience, mut may_be_applied, mut first) = (Patience::default(), false, None);
        let (unused, at_start) = &self.unused;
        while !self.keys.is_empty() {
            let watched = self.keys.iter().map(|whole| &whole.key).chain([unused]);
            let mut now = tokens(&self.transactions, watched.cloned().collect()).await?;
            if now[unused] != at_start {
                return Err(Refused::FlushedMeanwhile.into());
            }
            let first = &*first.get_or_insert_with(|| now.clone());
            now.retain(|key, token| is_absent_token(token) && first[key] == *token);
            // Then an attempt whose outcome was unknown has written them all.
            if may_be_applied && now.len() == 1 {
                break;
            }
            let written = self.keys.extract_if(.., |whole| !now.contains_key(&whole.key));
            self.left_out.extend(written.map(|whole| whole.key));
            let mut commands = vec![transaction_start(now.iter())];
            commands.extend(self.keys.iter().flat_map(|whole| &whole.commands).cloned());
            match self.transactions.run_once(&commands).await {
                Ok(Output::WatchFailed) => {}
                Ok(output) => return replies(output).map(drop).map_err(refused),
                Err(error) => {
                    may_be_applied = true;
                    patience.wait(error).await?;
                }
            }
        }
        Ok(())
    }
}
