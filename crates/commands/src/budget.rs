//! Bounds the work of a command on several keys, which can name a large key many times.

use crate::error::Error;
use crate::state::KeyState;
use crate::usage::TOO_MUCH_WORK;

/// The limit `command_work_bytes_max`.
const WORK_BYTES_MAX: usize = 64 << 20;
/// What comparing an element costs besides its bytes.
const ELEMENT_BYTES: usize = 16;
/// What finding a key, or searching in it, costs.
const KEY_BYTES: usize = 512;
/// What an element costs each time that its key is named again.
const REPEATED_ELEMENT_BYTES: usize = 256;

/// The bytes that a command may still process.
#[derive(Debug)]
pub(crate) struct Budget(usize);

impl Budget {
    /// The budget of a command that uses `key`.
    pub(crate) fn new(key: &KeyState) -> Budget {
        Budget(key.work_max(WORK_BYTES_MAX))
    }

    /// The same for a command that keeps in memory what it spends.
    pub(crate) fn of_memory(key: &KeyState) -> Budget {
        Budget(key.bytes_max(WORK_BYTES_MAX))
    }

    pub(crate) fn spend(&mut self, bytes: usize) -> Result<(), Error> {
        self.0 = self.0.checked_sub(bytes).ok_or(TOO_MUCH_WORK)?;
        Ok(())
    }

    pub(crate) fn spend_on_element(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.spend(ELEMENT_BYTES + bytes.len())
    }

    pub(crate) fn spend_on_repetition(&mut self, elements: usize) -> Result<(), Error> {
        self.spend(elements.saturating_mul(REPEATED_ELEMENT_BYTES))
    }

    pub(crate) fn spend_on_key(&mut self) -> Result<(), Error> {
        self.spend(KEY_BYTES)
    }
}
