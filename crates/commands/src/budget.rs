//! Bounds the work of a command on several keys, which can name a large key many times.

use quorate_types::internal::Limit;

use crate::error::{Code, Error};

/// The limit `command_work_bytes_max`.
const WORK_BYTES_MAX: usize = 64 << 20;
/// What comparing an element costs besides its bytes.
const ELEMENT_BYTES: usize = 16;
/// What finding a key, or searching in it, costs.
const KEY_BYTES: usize = 512;

/// The reply to a command that exceeds its [`Budget`].
pub(crate) const TOO_MUCH_WORK: Error = Error::fixed(
    Code::Unsupported,
    "the command would process more than 64 MiB (command_work_bytes_max); nothing was written. Use fewer or smaller keys",
)
.with_limit(Limit::CommandWorkBytes);

/// The bytes that a command may still process.
#[derive(Debug)]
pub(crate) struct Budget(usize);

impl Budget {
    pub(crate) fn new() -> Budget {
        Budget(WORK_BYTES_MAX)
    }

    pub(crate) fn spend(&mut self, bytes: usize) -> Result<(), Error> {
        self.0 = self.0.checked_sub(bytes).ok_or(TOO_MUCH_WORK)?;
        Ok(())
    }

    pub(crate) fn spend_on_element(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.spend(ELEMENT_BYTES + bytes.len())
    }

    pub(crate) fn spend_on_key(&mut self) -> Result<(), Error> {
        self.spend(KEY_BYTES)
    }
}
