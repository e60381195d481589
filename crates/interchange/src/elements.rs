//! Builds a collection from the elements that a reader finds, within a limit on its size.

use bytes::Bytes;
use quorate_types::collection::{Builder, Collection, Element, Invalid, Kind, encode};

use crate::entry::too_large;

/// A reader ends a part when it has this size.
const PART_BYTES: usize = 256 << 10;

/// The elements so far, in any order. After a rejection it ignores further ones, so that a reader can go on to their end.
pub(crate) struct Elements {
    kind: Kind,
    unsorted: Result<Builder, String>,
    /// A lower bound of the encoded size.
    bytes: usize,
    bytes_max: usize,
}

impl Elements {
    pub(crate) fn new(kind: Kind, bytes_max: usize) -> Elements {
        Elements { kind, unsorted: Ok(Builder::replacing(Collection::empty(kind))), bytes: 0, bytes_max }
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// How many more bytes could fit; none after a rejection.
    pub(crate) fn room(&self) -> usize {
        if self.unsorted.is_ok() { self.bytes_max - self.bytes } else { 0 }
    }

    pub(crate) fn is_rejected(&self) -> bool {
        self.unsorted.is_err()
    }

    pub(crate) fn push(&mut self, element: Element<'_>) {
        let score_bytes = if self.kind == Kind::SortedSet { size_of::<f64>() } else { 0 };
        let bytes = 1 + element.member.len() + element.value.len() + score_bytes;
        let room = self.room();
        match &mut self.unsorted {
            Ok(builder) if bytes <= room => {
                builder.push(element);
                self.bytes += bytes;
            }
            _ => self.reject_as_too_large(),
        }
    }

    /// Rejects the whole collection. The first reason is kept.
    pub(crate) fn reject(&mut self, reason: impl FnOnce() -> String) {
        if self.unsorted.is_ok() {
            self.unsorted = Err(reason());
        }
    }

    pub(crate) fn reject_as_too_large(&mut self) {
        let bytes_max = self.bytes_max;
        self.reject(|| too_large(bytes_max));
    }

    /// Removes and returns the elements so far, if they are enough for a part.
    pub(crate) fn take_part(&mut self) -> Option<Bytes> {
        if self.bytes < PART_BYTES || self.unsorted.is_err() {
            return None;
        }
        let part = std::mem::replace(self, Elements::new(self.kind, self.bytes_max)).finish();
        part.map_err(|why| self.reject(|| why)).ok()
    }

    /// The value to store, or why the collection is rejected.
    pub(crate) fn finish(self) -> Result<Bytes, String> {
        let unsorted = self.unsorted?.finish().unwrap_or_default();
        let value = Collection::parse_header(&unsorted)
            .and_then(|unsorted| encode(self.kind, unsorted.ok_or(Invalid::Empty)?.iter()))
            .map_err(|why| why.to_string())?;
        if value.len() > self.bytes_max { Err(too_large(self.bytes_max)) } else { Ok(value) }
    }
}
