//! Reads the large collections and streams of a backup. Their pages are spread over all partitions, so those of a keyspace are
//! collected in a pass of their own when the first is needed.

use std::sync::{Arc, Mutex};

use quorate_interchange::Value;
use quorate_types::KeyspaceId;
use quorate_types::internal::Head;
use quorate_types::limits::VALUE_BYTES_MAX;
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
    keyspace: Transactions,
    key: &'a bytes::Bytes,
    head: Head<'a>,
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
        let pages = match self.0.take().filter(|(id, _)| *id == spec.id) {
            Some((_, pages)) => pages,
            None => Arc::new(Mutex::new(collect(sources, spec)?)),
        };
        // The caller decides whether it has expired.
        let lasting = Head::new(head.kind, head.len, None, head.roots).encode();
        pages.lock().expect("a panic ends the process").insert(key, &lasting, None).map_err(of_temporary)?;
        self.0 = Some((spec.id, Arc::clone(&pages)));
        Ok(Large { keyspace: Transactions::Local(pages), key, head })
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
