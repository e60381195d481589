//! Follows the parts of a large collection or a stream through the events of a source. Together they count as one record.

use bytes::Bytes;
use quorate_backup::bulk::{Failure, Finished, Stored, Upload, paged_bytes};
use quorate_interchange::{Entry, Event, Part, Value};

use super::Importer;
use crate::cli::key::to_text;
use crate::output::problem::Problem;
use crate::output::text::wall_ms;

const INCOMPLETE: &str = "some of its parts are missing or out of order";

/// A value whose last part has not come yet.
pub(super) struct Open {
    /// Its key in the source.
    key: Bytes,
    line: u64,
    /// The part that must come next.
    next: Part,
    /// The size of its parts so far.
    bytes: usize,
    /// `None` if the value has been counted already, so that its other parts are skipped.
    upload: Option<Upload>,
}

impl Importer<'_> {
    /// Begins the value of `key` with `first`. Without an `upload`, all its parts are skipped.
    pub(super) async fn begin(
        &mut self,
        line: u64,
        key: Bytes,
        first: &Value,
        upload: Option<Upload>,
    ) -> Result<(), Problem> {
        self.open = first.part.map(|part| Open { key, line, next: Part::first(part.kind), bytes: 0, upload });
        self.add_part(first).await
    }

    /// Handles `event` if it continues the open value. Otherwise it ends that value, and returns the event.
    pub(super) async fn continue_open(&mut self, event: Event) -> Result<Option<Event>, Problem> {
        let Some(open) = &mut self.open else { return Ok(Some(event)) };
        match event {
            Event::Entry(Entry { ref key, ref values, .. })
                if *key == open.key
                    && let [value @ Value { part: Some(Part { number: 1.., .. }), .. }] = &values[..] =>
            {
                self.add_part(value).await.map(|()| None)
            }
            // The reader has found a fault after some parts, and this event counts the record.
            Event::Rejected { key: Some(ref key), .. } if *key == open.key => {
                let Some(upload) = open.upload.take() else { return Ok(None) };
                upload.discard().await;
                Ok(Some(event))
            }
            Event::Note(_) | Event::Evicted(_) | Event::Incomplete(_) => Ok(Some(event)),
            _ => self.abandon_open().await.map(|()| Some(event)),
        }
    }

    /// Rejects the open value, if there is one.
    pub(super) async fn abandon_open(&mut self) -> Result<(), Problem> {
        let Some(Open { key, line, upload: Some(upload), .. }) = self.open.take() else { return Ok(()) };
        upload.discard().await;
        let key = self.prefixed(key);
        self.reject(line, Some(&key), INCOMPLETE, &to_text(&key))
    }

    /// Adds a part to the open value, and writes that to its key if the part is the last.
    async fn add_part(&mut self, value: &Value) -> Result<(), Problem> {
        let (Some(mut open), Some(part)) = (self.open.take(), value.part) else { return Ok(()) };
        if let Some(mut upload) = open.upload.take() {
            let entry = Entry::new(self.prefixed(open.key.clone()), []);
            // An earlier record with the same key must not overwrite this one.
            while let Some(finished) = self.writes.make_room(&entry).await {
                self.on_finished(finished)?;
            }
            open.bytes += paged_bytes(value);
            if let Err(problem) = self.reserve(&entry.key, entry.key.len() + open.bytes, value).await {
                upload.discard().await;
                return Err(problem);
            }
            let is_next = (part.number, part.kind) == (open.next.number, open.next.kind);
            let added = if is_next {
                self.upload(&mut upload, &entry.key, value, part).await
            } else {
                Err(Failure::Rejected(INCOMPLETE.into()))
            };
            match added {
                Ok(None) => open.upload = Some(upload),
                Ok(Some(stored)) => {
                    self.on_finished(Finished { label: open.line, entry, result: Ok(stored) })?;
                }
                Err(Failure::Cluster(error)) => {
                    self.on_finished(Finished { label: open.line, entry, result: Err(error) })?;
                }
                Err(Failure::Rejected(why)) => {
                    upload.discard().await;
                    self.reject(open.line, Some(&entry.key), &why, &to_text(&entry.key))?;
                }
            }
        }
        open.next.number += 1;
        self.open = (!part.is_last).then_some(open);
        Ok(())
    }

    /// Returns what became of the value, once it is complete.
    async fn upload(
        &mut self,
        upload: &mut Upload,
        key: &[u8],
        value: &Value,
        part: Part,
    ) -> Result<Option<Stored>, Failure> {
        self.counts.sent += u64::from(!self.args.dry_run);
        self.forecast.add(key, value.bytes.len());
        upload.add(value).await?;
        if !part.is_last {
            return Ok(None);
        }
        let ttl = self.args.ttl.and_then(|ttl| ttl.0);
        let expires_at_ms =
            value.expires_at_ms.or(ttl.map(|ttl| wall_ms().saturating_add(ttl.as_millis() as u64)));
        let rename = if self.args.if_absent { "RENAMENX" } else { "RENAME" };
        upload.finish(rename, key, expires_at_ms).await.map(Some)
    }
}
