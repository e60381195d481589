//! Validation of decoded fields.

use bytes::Bytes;
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_types::{KeyRange, PARTITIONS, PageStart, PartitionId, Record};
use serde_bytes::Bytes as Slice;

use super::body::Body;
use crate::{
    BatchRange, CURSOR_BYTES_MAX, ChangedKeys, FURTHER_PARTITIONS_MAX, NextPage, ScanScope, WatchEvent,
    WatchFilter, WatchRequest, WatchStart, WireError,
};

impl<'a> Body<'a> {
    /// A slice of the frame, if it can be a key.
    #[inline]
    pub(super) fn key(&self, key: &'a Slice) -> Result<Bytes, WireError> {
        self.check_key(key)?;
        Ok(self.frame.slice_ref(key))
    }

    /// A slice of the frame, if it can be a value.
    #[inline]
    pub(super) fn value(&self, value: &'a Slice) -> Result<Bytes, WireError> {
        self.check_value(value)?;
        Ok(self.frame.slice_ref(value))
    }

    /// A page start whose key, if any, is a slice of the frame.
    pub(super) fn start(&self, start: PageStart<&'a Slice>) -> Result<PageStart, WireError> {
        Ok(match start {
            PageStart::First => PageStart::First,
            PageStart::After(key) => PageStart::After(self.key(key)?),
            PageStart::At(token) => PageStart::At(token),
        })
    }

    /// `partition`, if there is one of that number.
    pub(super) fn partition(&self, partition: PartitionId) -> Result<PartitionId, WireError> {
        if usize::from(partition.0) < PARTITIONS {
            return Ok(partition);
        }
        let partitions = PARTITIONS as u16;
        Err(WireError::NoSuchPartition { kind: self.kind, partition: partition.0, partitions })
    }

    pub(super) fn check_scope(&self, scope: &ScanScope) -> Result<(), WireError> {
        let ScanScope { prefix, further, .. } = scope;
        self.check_encoding(further.len() <= FURTHER_PARTITIONS_MAX && further.is_sorted_by(|a, b| a < b))?;
        further.last().map(|last| self.partition(*last)).transpose()?;
        if prefix.is_empty() { Ok(()) } else { self.check_key(prefix) }
    }

    pub(super) fn check_bounds(&self, range: &KeyRange) -> Result<(), WireError> {
        let longest = range.start().len().max(range.end().map_or(0, <[u8]>::len));
        self.check_encoding(longest <= KeyRange::BOUND_BYTES_MAX)
    }

    pub(super) fn check_watch(&self, request: &WatchRequest) -> Result<(), WireError> {
        if let WatchStart::Cursor(cursor) = &request.start {
            self.check_encoding(cursor.len() <= CURSOR_BYTES_MAX)?;
        }
        self.check_filter(&request.query.filter)
    }

    pub(super) fn check_filter(&self, filter: &WatchFilter) -> Result<(), WireError> {
        match filter {
            WatchFilter::Prefix(prefix) if prefix.is_empty() => Ok(()),
            _ => self.check_key(filter.bytes()),
        }
    }

    pub(super) fn check_next_page(&self, next: Option<&NextPage>) -> Result<(), WireError> {
        self.check_encoding(next.is_none_or(|next| next.key.len() <= KEY_BYTES_MAX))
    }

    pub(super) fn check_changed_keys(&self, page: &ChangedKeys) -> Result<(), WireError> {
        for partition in page.coverage.iter().flat_map(|all| all.vouched.iter().chain(&all.unvouched)) {
            self.partition(*partition)?;
        }
        page.keys.iter().try_for_each(|changed| self.check_key(&changed.key))?;
        self.check_next_page(page.next.as_ref())
    }

    pub(super) fn check_event(&self, event: &WatchEvent) -> Result<(), WireError> {
        match event {
            WatchEvent::Put { key, record } => self.check_entry(key, record),
            WatchEvent::Delete { key, .. } => self.check_key(key),
            WatchEvent::Reset(_) | WatchEvent::Synced | WatchEvent::Stalled => Ok(()),
        }
    }

    #[expect(clippy::fn_params_excessive_bools, reason = "it is a condition, as in an assertion")]
    pub(super) fn check_encoding(&self, is_valid: bool) -> Result<(), WireError> {
        let source = postcard::Error::DeserializeBadEncoding;
        if is_valid { Ok(()) } else { Err(WireError::Body { kind: self.kind, source }) }
    }

    pub(super) fn check_range(&self, range: BatchRange) -> Result<(), WireError> {
        let BatchRange { first, last } = range;
        if first >= 1 && first <= last {
            return Ok(());
        }
        Err(WireError::BatchNumber { kind: self.kind, first, last })
    }

    pub(super) fn check_entries(&self, entries: &[(Bytes, Record)]) -> Result<(), WireError> {
        entries.iter().try_for_each(|(key, record)| self.check_entry(key, record))
    }

    pub(super) fn check_entry(&self, key: &[u8], record: &Record) -> Result<(), WireError> {
        self.check_key(key)?;
        record.value.as_deref().map_or(Ok(()), |value| self.check_value(value))
    }

    pub(super) fn check_key(&self, key: &[u8]) -> Result<(), WireError> {
        let (bytes, bytes_max) = (key.len() as u64, KEY_BYTES_MAX as u64);
        if bytes == 0 || bytes > bytes_max {
            return Err(WireError::KeyLength { kind: self.kind, bytes, bytes_max });
        }
        Ok(())
    }

    pub(super) fn check_value(&self, value: &[u8]) -> Result<(), WireError> {
        let (bytes, bytes_max) = (value.len() as u64, VALUE_BYTES_MAX as u64);
        if bytes > bytes_max {
            return Err(WireError::ValueLength { kind: self.kind, bytes, bytes_max });
        }
        Ok(())
    }
}
