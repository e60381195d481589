//! Reads the large collections and streams of a backup. Their pages are spread over all partitions, so those of a keyspace are
//! collected in a pass of their own when the first is needed.

use std::sync::{Arc, Mutex};

use quorate_commands::pages_below;
use quorate_interchange::Value;
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_types::{Head, KeyspaceId};
use quorate_wire::KeyspaceSpec;

use crate::bulk::{Failure, LocalKeyspace, Parts, Stopped, Transactions};
use crate::damage::Damage;
use crate::error::{Error, Files};
use crate::records::Records;
use crate::source::Source;

/// The pages of the keyspace that was used last.
#[derive(Default)]
pub(crate) struct Pages(Option<(KeyspaceId, Arc<Mutex<LocalKeyspace>>)>);

/// A large collection or a stream that is ready to be read.
pub(crate) struct Large<'a> {
    pub(crate) keyspace: Transactions,
    pub(crate) key: &'a bytes::Bytes,
    pub(crate) head: Head<'a>,
}

impl Pages {
    /// The value of `key`, which has `head` in the keyspace `spec` of `sources`.
    pub(crate) fn open<'a>(
        &mut self,
        sources: &[Arc<Source>],
        spec: &KeyspaceSpec,
        key: &'a bytes::Bytes,
        head: Head<'a>,
    ) -> Result<Large<'a>, Error> {
        let pages = self.of(sources, spec)?;
        // The caller decides whether it has expired.
        let lasting = Head::new(head.kind, head.len, None, head.roots).encode();
        pages.lock().expect("a panic ends the process").insert(key, &lasting, None).map_err(of_temporary)?;
        Ok(Large { keyspace: Transactions::Local(pages), key, head })
    }

    /// Whether `accept` is true for the key and the bytes of each page below `head` that exists. It stops at the first other one.
    pub(crate) fn all_below(
        &mut self,
        sources: &[Arc<Source>],
        spec: &KeyspaceSpec,
        head: Head<'_>,
        mut accept: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<bool, Error> {
        let mut unread: Vec<_> = head.roots.into_iter().flat_map(pages_below).collect();
        while let Some(key) = unread.pop() {
            let stored = self.of(sources, spec)?.lock().expect("a panic ends the process").fetch(&key);
            let Some(page) = stored.map_err(of_temporary)?.value else { continue };
            if !accept(&key, &page) {
                return Ok(false);
            }
            unread.extend(pages_below(&page));
        }
        Ok(true)
    }

    fn of(
        &mut self,
        sources: &[Arc<Source>],
        spec: &KeyspaceSpec,
    ) -> Result<Arc<Mutex<LocalKeyspace>>, Error> {
        let pages = match self.0.take().filter(|(id, _)| *id == spec.id) {
            Some((_, pages)) => pages,
            None => Arc::new(Mutex::new(collect(sources, spec)?)),
        };
        Ok(Arc::clone(&self.0.insert((spec.id, pages)).1))
    }
}

impl Large<'_> {
    /// Passes each of its parts to `write`.
    pub(crate) async fn read<E>(
        &self,
        mut write: impl AsyncFnMut(Value) -> Result<(), E>,
    ) -> Result<(), Stopped<E>> {
        let mut is_complete = false;
        let write = async |value: Value| {
            is_complete = !value.is_continued();
            write(value.into_part().expiring(self.head.expires_at_ms)).await
        };
        let has_changed =
            Box::pin(Parts::new(&self.keyspace, self.key, self.head.kind, write).export()).await?;
        if has_changed || !is_complete {
            return Err(Stopped::Read(Failure::Rejected("its head is invalid".to_owned())));
        }
        Ok(())
    }
}

/// A page that is damaged or lost is left out, so that reading fails only for its key.
fn collect(sources: &[Arc<Source>], spec: &KeyspaceSpec) -> Result<LocalKeyspace, Error> {
    let (only, mut pages) = (std::slice::from_ref(spec), LocalKeyspace::new(VALUE_BYTES_MAX));
    let mut records = Records::of(sources, only, Damage::default())?;
    while let Some(entry) = records.next()? {
        if let Some(page) = entry.record.value.as_ref().filter(|_| entry.is_internal(only)) {
            pages.insert(&entry.key, page, None).map_err(of_temporary)?;
        }
    }
    Ok(pages)
}

fn of_temporary(error: std::io::Error) -> Files {
    Files::Temporary(Arc::new(error))
}
