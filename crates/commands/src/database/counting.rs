//! Counts the keys and the results of a program while it runs, so that it stops as soon as it exceeds a limit.

use bytes::Bytes;
use quorate_types::Limit;
use quorate_wire::{ExpiryRequest, Reply};

use super::Database;
use crate::chunks::Chunks;
use crate::error::Error;
use crate::state::KeyState;
use crate::tree::Tree;
use crate::usage::{READ_BYTES_MAX, RESULT_BYTES_MAX};

/// What the state of a key takes besides its name and its value.
pub(super) const STATE_BYTES: usize = size_of::<KeyState>() + size_of::<Tree>() + size_of::<Chunks>();
/// In a large run, a collection above this size becomes a tree at once. As one value, it would be copied several times at the end.
const FLAT_BYTES_MAX: usize = 256 << 10;

impl Database {
    /// Says that the request of this small run becomes a large run if it is [too large](super::Finished::is_too_large). A slow command
    /// then stops early, and the limits of scripts don't count as hit.
    pub fn allow_large_run(&mut self) {
        self.run.progress().usage.may_become_large = true;
    }

    /// Counts what a command has made of the key `name`.
    pub(crate) fn count_key(&mut self, name: &[u8]) {
        let Some(key) = self.keys.get_mut(name) else { return };
        let is_large = self.run.is_large();
        if key.is_written {
            if is_large && key.large().is_none() && key.value_bytes() > FLAT_BYTES_MAX {
                key.end_sequence();
                if let Some(large) = key.divide() {
                    key.write_large(large, ExpiryRequest::Keep);
                }
            }
            let bytes = if is_large { key.memory_bytes() } else { name.len() + key.value_bytes() };
            let before = std::mem::replace(&mut key.counted_bytes, bytes);
            self.run.count(|usage| usage.written_values = usage.written_values + bytes - before);
        } else if is_large && key.value.is_none() {
            // A script that removes jobs deletes several keys for each, and most of those never existed.
            self.absent.extend(self.keys.remove(name));
            self.run.count(|usage| usage.other -= STATE_BYTES);
        }
    }

    /// Counts a reply of `bytes`, with which the replies of the program have `total_bytes`.
    pub(crate) fn count_reply(&self, bytes: usize, total_bytes: usize) -> Result<(), Error> {
        if self.run.is_large() {
            // The program goes on after a missing page to find further ones, so only the limit ends it here.
            let is_within = self.run.count(|usage| {
                usage.end_command();
                usage.other += size_of::<Reply>() + bytes;
            });
            return if is_within { Ok(()) } else { Err(super::STOPPED) };
        }
        // The results of a small run travel between nodes in one frame, unless it is flat.
        let bytes_max = if self.is_flat() { READ_BYTES_MAX } else { RESULT_BYTES_MAX };
        if total_bytes <= bytes_max {
            return Ok(());
        }
        Err(Error::exceeds(Limit::ChangeResultBytes, format!(
            "the reply would exceed {bytes_max} bytes (change_result_bytes_max); nothing was written. Request fewer elements"
        )).aborting())
    }

    /// Suggests the declared `keys` of a script that has failed, if a guess may be the cause. Each further run would otherwise find
    /// only one more of them.
    pub(crate) fn suggest_keys(&self, keys: &[Bytes]) {
        if self.guessed.is_empty() && self.run.progress().guessed.is_empty() {
            return;
        }
        for name in keys.iter().filter(|name| super::check_name(name).is_ok()) {
            self.run.record_or_suggest(name);
        }
    }
}
