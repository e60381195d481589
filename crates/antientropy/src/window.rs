//! Limits the bytes that the answers to this shard's pulls have in flight.
//!
//! The size of an answer is not known when it is requested. Keys are spread by a hash, so the buckets of one keyspace are alike,
//! and its recent answers serve as an estimate. The first answers count with the largest size that is usual for their kind.

use std::collections::BTreeMap;

use quorate_types::KeyspaceId;
use quorate_wire::{FullIf, Outline};

use crate::effect::Request;

/// No request is sent while answers of this size are expected. It is a quarter of a link's send queue.
const BYTES_MAX: usize = 8 << 20;
/// Every answer counts with at least this size, which limits the number of requests.
const ANSWER_BYTES_MIN: usize = 8 << 10;
/// The size of a full page.
const PAGE_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AnswerKind {
    Digests,
    Keys,
    Page,
    SmallValue,
    LargeValue,
}

/// The part of the window that one request takes until it ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reservation {
    kind: (KeyspaceId, AnswerKind),
    bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Window {
    reserved: usize,
    /// An estimate rises at once with a larger answer, and falls by a quarter with each smaller one.
    estimates: BTreeMap<(KeyspaceId, AnswerKind), usize>,
}

impl Window {
    pub(crate) fn is_full(&self) -> bool {
        self.reserved >= BYTES_MAX
    }

    pub(crate) fn reserve(&mut self, request: &Request) -> Reservation {
        let (kind, first_bytes) = match request {
            Request::Page { .. } => (AnswerKind::Page, PAGE_BYTES),
            Request::Outline { outline: Outline::Keys { .. }, .. } => (AnswerKind::Keys, PAGE_BYTES),
            Request::Read { full: FullIf::UpTo(bytes), .. } => (AnswerKind::SmallValue, *bytes as usize),
            Request::Read { .. } => (AnswerKind::LargeValue, PAGE_BYTES),
            _ => (AnswerKind::Digests, ANSWER_BYTES_MIN),
        };
        let kind = (request.bucket().keyspace, kind);
        let bytes = *self.estimates.entry(kind).or_insert(first_bytes);
        self.reserved += bytes;
        Reservation { kind, bytes }
    }

    /// A request has ended, with an answer of this size or without one.
    pub(crate) fn release(&mut self, reservation: Reservation, answer_bytes: Option<usize>) {
        self.reserved -= reservation.bytes;
        if let Some(estimate) = self.estimates.get_mut(&reservation.kind) {
            // The link may have failed because the answers were larger than expected.
            let bytes = answer_bytes.unwrap_or((2 * reservation.bytes).min(PAGE_BYTES));
            *estimate = bytes.max(*estimate / 4 * 3).max(ANSWER_BYTES_MIN);
        }
    }

    /// Forgets the estimates, because the data may be different by the next pull.
    pub(crate) fn reset_estimates(&mut self) {
        self.estimates.clear();
    }
}
