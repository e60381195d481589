//! Lists the keys that will expire in `due`, so that each is announced once when it has.
//!
//! A record that has expired looks like one that was deleted, and is soon purged. So the entry is the only evidence:
//! - a key gets an entry with its expiry, and loses it when it is deleted, loses its expiry or is announced. An entry whose key
//!   is absent therefore means that the key has expired;
//! - an entry may be earlier than the expiry, and is moved when it is due. So extending an expiry does not write `due`;
//! - nothing removes entries while notifications are off. So each names the commit that switched them on, and older ones mean nothing.
//!
//! A large collection needs no such entry, because its head stays until a run replaces it.

use bytes::Bytes;
use quorate_types::Timestamp;
use quorate_wire::KeyEvent;

use super::due::FREED_PAGES_MAX;
use super::{Database, Stored};
use crate::chunks::Chunks;
use crate::records::{Conditions, Guess, Need, Summary};
use crate::tree::{Due, Run};

/// A change of one entry rewrites at most about this many pages of `due`.
const PAGES_PER_ENTRY: usize = 8;
/// The values that one commit reads for their expiries have about this size together.
const READ_BYTES_MAX: usize = 16 << 20;

impl Database {
    /// Gives entries to the first of `names`, which may have got their expiries before notifications were switched on. Returns how
    /// many it has handled, which is at least one if there are any.
    pub fn list_expiring(&mut self, names: &[Bytes]) -> usize {
        let run = self.run.clone();
        let mut left = FREED_PAGES_MAX;
        for (handled, name) in names.iter().enumerate() {
            if left == 0 {
                return handled;
            }
            let (live, weight) = self.look_at(&run, name, FREED_PAGES_MAX);
            // One that has expired meanwhile may have been announced already.
            if let Some(at_ms) = live.and_then(Summary::record_expires_at_ms) {
                self.set_entry(name, Some(at_ms));
            }
            left = left.saturating_sub(weight);
        }
        names.len()
    }

    /// Announces the key `name`, whose entry is due and has been removed, or lists it again if it expires later. Returns how much
    /// work that was, if one commit may do `work_max`.
    pub(super) fn announce_if_expired(&mut self, since: Timestamp, name: &[u8], work_max: usize) -> usize {
        if self.events.announcing.listed_since != Some(since) {
            return self.entry_weight(name, work_max);
        }
        let run = self.run.clone();
        let (live, weight) = self.look_at(&run, name, work_max);
        if let Some(summary) = live {
            self.set_entry(name, summary.record_expires_at_ms());
        } else {
            self.cleanup.expired.push(KeyEvent { name: "expired", key: Bytes::copy_from_slice(name) });
        }
        weight
    }

    /// Changes the entry of the key `name`, which becomes `new`.
    pub(super) fn follow_expiry(&mut self, name: &Bytes, new: &Stored) {
        if self.events.announcing.listed_since.is_none() {
            return;
        }
        let old = self.run.records.summary(name);
        let is_live = old.is_some_and(|old| self.is_live(old));
        if !is_live && old.and_then(Summary::head).is_some() {
            self.cleanup.expired.push(KeyEvent { name: "expired", key: name.clone() });
        } else if !is_live {
            self.cleanup.absent.push(name.clone());
        }
        match (old.and_then(Summary::record_expires_at_ms).filter(|_| is_live), new.expires_at_ms) {
            (None, None) => {}
            (Some(old_ms), Some(new_ms)) if old_ms <= new_ms => {}
            (_, new_ms) => self.set_entry(name, new_ms),
        }
    }

    /// Announces the keys that this run has written after they had expired, and before their entries in `due` were handled.
    pub(super) fn announce_replaced(&mut self, due: &Chunks) {
        let Some(since) = self.events.announcing.listed_since else { return };
        for name in std::mem::take(&mut self.cleanup.absent) {
            let member = Due::Expiry(since, &name).member();
            if due.find(&member).is_some() {
                self.cleanup.entries.entry(member).or_default();
                self.cleanup.expired.push(KeyEvent { name: "expired", key: name });
            }
        }
    }

    fn set_entry(&mut self, name: &[u8], at_ms: Option<u64>) {
        if let Some(since) = self.events.announcing.listed_since {
            self.cleanup.entries.insert(Due::Expiry(since, name).member(), at_ms);
        }
    }

    /// The summary of the key `name` if that exists, and its share of `work_max`. A large value takes long to read, although it is not kept.
    fn look_at<'r>(&mut self, run: &'r Run, name: &[u8], work_max: usize) -> (Option<Summary<'r>>, usize) {
        let summary = run.records.summary(name);
        if summary.is_none() {
            self.guessed.push(Guess { key: Bytes::copy_from_slice(name), need: Need::Summary });
        }
        let read_weight = summary.and_then(Summary::value_bytes).unwrap_or(0) * work_max / READ_BYTES_MAX;
        (summary.filter(|summary| self.is_live(*summary)), read_weight.max(self.entry_weight(name, work_max)))
    }

    /// The share of `work_max` that the entry of `name` has, so that all fit into a quarter of the journal.
    pub(super) fn entry_weight(&self, name: &[u8], work_max: usize) -> usize {
        let Conditions { page_bytes, value_bytes_max, .. } = self.run.conditions;
        let bytes = PAGES_PER_ENTRY * page_bytes.max(name.len());
        (4 * bytes * work_max).div_ceil(value_bytes_max as usize)
    }
}

#[cfg(test)]
mod tests;
