//! Writes the keys of a backup one by one, while clients use the keyspace. Each key appears whole or not at all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::instruction;
use quorate_interchange::{Entry as Small, Value};
use quorate_types::KeyspaceId;
use quorate_types::collection::has_mark;
use quorate_wire::{Output, Reply};

use super::survey::Survey;
use super::{Existing, Loader, Written, check_no_new_damage, destination, options};
use crate::bulk::{
    Failure, Finished, Stopped, Stored, Transactions, Upload, Writes, check_serial, entry_of,
    is_about_one_key, paged_bytes, split_if_large,
};
use crate::clock::wall_ms;
use crate::damage::Damage;
use crate::error::{Error, Refused};
use crate::pages::Pages;
use crate::records::{Entry, Records};

/// How a key gets into the cluster.
pub(crate) enum Prepared {
    /// With one write for each value.
    Small(Small),
    /// In several steps. The value is a head, or a collection as its own only part.
    Large(Value),
    /// Not at all, for this reason.
    Refused(String),
}

impl Loader<'_> {
    /// `None` if the key is deleted or has expired.
    pub(super) fn prepare(&self, entry: &Entry) -> Option<Prepared> {
        let (theirs, capacity) = (&self.target.specs[&entry.keyspace], &self.target.capacity);
        let mut small = entry_of(&entry.key, &entry.values(wall_ms()));
        let first = small.values.first_mut()?;
        let refusal = if theirs.is_serial() {
            if entry.head().is_some() {
                return Some(Prepared::Large(first.clone()));
            }
            split_if_large(first, capacity.value_bytes_max());
            match check_serial(&entry.key, first, capacity.value_bytes_max()) {
                Ok(()) if first.part.is_some() => return Some(Prepared::Large(first.clone())),
                checked => checked.err(),
            }
        } else if entry.head().is_some() {
            Some("only a serial keyspace can hold a large collection or a stream".to_owned())
        } else if theirs.policy.has_siblings() && has_mark(&first.bytes) {
            Some("a keyspace with siblings can't hold a collection".to_owned())
        } else {
            capacity.too_large(theirs, &small.values)
        };
        Some(refusal.map_or(Prepared::Small(small), Prepared::Refused))
    }

    /// Writes the large `value` of `entry` to `keyspace`, and also returns its size. The inner error is about this key.
    pub(super) async fn upload(
        &self,
        entry: &Entry,
        value: &Value,
        pages: &mut Pages,
        keyspace: Transactions,
    ) -> Result<Result<(Stored, usize), Stopped<Failure>>, Error> {
        let (mut upload, mut bytes) = (Upload::new(keyspace, &entry.key), 0);
        let mut add = async |part: Value| {
            bytes += paged_bytes(&part);
            upload.add(&part).await
        };
        let added = match entry.head() {
            Some(head) => {
                pages.open(&self.sources, entry.spec(&self.keyspaces), &entry.key, head)?.read(add).await
            }
            None => add(value.clone()).await.map_err(Stopped::Write),
        };
        let rename = if self.args.existing == Existing::Replace { "RENAME" } else { "RENAMENX" };
        let stored = match added {
            Ok(()) => upload.finish(rename, &entry.key, value.expires_at_ms).await.map_err(Stopped::Write),
            Err(stopped) => Err(stopped),
        };
        if stored.is_err() {
            upload.discard().await;
        }
        Ok(stored.map(|stored| (stored, bytes)))
    }

    /// Writes the keys that `survey` has not reported. Of a keyspace that was copied, it writes only the `uncopied` ones.
    pub(super) async fn write_keys(
        &self,
        survey: &Survey,
        uncopied: &BTreeMap<KeyspaceId, BTreeSet<Bytes>>,
        written: &mut Written,
    ) -> Result<(), Error> {
        let mut keyspaces = self.keyspaces.clone();
        keyspaces.retain(|spec| uncopied.get(&spec.id).is_none_or(|keys| !keys.is_empty()));
        let to = |theirs| Arc::new(destination(self.client, theirs, self.args));
        let destinations: BTreeMap<_, _> =
            self.target.specs.iter().map(|(id, theirs)| (id, to(theirs))).collect();
        let (mut writes, mut pages) = (Writes::default(), Pages::default());
        let mut records = Records::of(&self.sources, &keyspaces, Damage::default())?;
        while let Some(entry) = records.next()? {
            let is_copied = uncopied.get(&entry.keyspace).is_some_and(|keys| !keys.contains(&entry.key));
            if is_copied || !self.is_selected(&entry) || survey.excludes(&entry) {
                continue;
            }
            match self.prepare(&entry) {
                // Any other value would have stopped the restore.
                Some(_) if self.target.present.has(&entry) => written.equal += 1,
                Some(Prepared::Small(small)) => {
                    while let Some(Finished { label, result, .. }) = writes.make_room(&small).await {
                        self.count(label, result.map_err(Failure::Cluster), written)?;
                    }
                    writes.start(&destinations[&entry.keyspace], entry.name(&keyspaces), small);
                }
                Some(Prepared::Large(value)) => {
                    // Collecting pages blocks this thread, and writes in flight would time out meanwhile.
                    self.drain(&mut writes, written).await?;
                    let result = self.write_large(&entry, &value, &mut pages).await?;
                    self.count(entry.name(&keyspaces), result, written)?;
                }
                Some(Prepared::Refused(_)) | None => {}
            }
        }
        self.drain(&mut writes, written).await?;
        check_no_new_damage(&survey.damage, records)
    }

    pub(super) async fn drain(
        &self,
        writes: &mut Writes<String>,
        written: &mut Written,
    ) -> Result<(), Error> {
        while let Some(Finished { label, result, .. }) = writes.next().await {
            self.count(label, result.map_err(Failure::Cluster), written)?;
        }
        Ok(())
    }

    async fn write_large(
        &self,
        entry: &Entry,
        value: &Value,
        pages: &mut Pages,
    ) -> Result<Result<Stored, Failure>, Error> {
        let name = &self.target.specs[&entry.keyspace].name;
        let keyspace = Transactions::new(self.client, Some(name), options(self.args));
        // This only saves the upload. Its last step decides.
        if self.args.existing != Existing::Replace
            && let Ok(Output::Finished { replies, .. }) =
                keyspace.run_once(&[instruction([b"EXISTS", &entry.key[..]])]).await
            && replies == [Reply::Integer(1)]
        {
            // An interrupted restore may have built a part of it.
            Upload::new(keyspace, &entry.key).discard().await;
            return Ok(Ok(Stored::ExistingKept));
        }
        let uploaded = self.upload(entry, value, pages, keyspace).await?;
        Ok(uploaded.map(|(stored, _)| stored).map_err(|(Stopped::Read(why) | Stopped::Write(why))| why))
    }

    /// Counts the write of the key `name`. A failure that would repeat with other keys ends even a partial restore.
    fn count(
        &self,
        mut name: String,
        result: Result<Stored, Failure>,
        written: &mut Written,
    ) -> Result<(), Error> {
        match result {
            Ok(Stored::Written) => written.keys += 1,
            Ok(Stored::ExistingKept) => written.existing.add(name),
            Err(Failure::Cluster(error)) if !is_about_one_key(&error) => {
                return Err(Error::Write { name, cause: Arc::new(error) });
            }
            Err(why) if self.args.partial => {
                name.extend([" (", &why.to_string(), ")"]);
                written.refused.add(name);
            }
            Err(why) => return Err(Refused::Key { name, why: why.to_string() }.into()),
        }
        Ok(())
    }
}
