//! Keeps the short arguments of a command that is skipped because one of its arguments is too large.

use quorate_commands::OwnedArgs;

/// Enough for `SET` with its options, and for any key.
const ARGUMENTS_MAX: usize = 8;
const ARGUMENT_BYTES_MAX: usize = 64 << 10;

/// The first arguments of such a command. Those that are not short are `None`.
#[derive(Debug, Default)]
pub(crate) struct Skipped(Vec<Option<Vec<u8>>>);

impl Skipped {
    pub(super) fn begin_argument(&mut self, bytes: usize, argument_bytes_max: u32) {
        if self.0.len() <= ARGUMENTS_MAX {
            let is_short = bytes <= ARGUMENT_BYTES_MAX.min(argument_bytes_max as usize);
            self.0.push((is_short && self.0.len() < ARGUMENTS_MAX).then(Vec::new));
        }
    }

    /// Adds bytes of the current argument.
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        if let Some(Some(argument)) = self.0.last_mut() {
            argument.extend_from_slice(bytes);
        }
    }

    /// The command with an empty argument in place of the large one, and the position of that; `None` unless all others were kept.
    pub(crate) fn without_large_argument(&self) -> Option<(OwnedArgs, usize)> {
        let position = self.0.iter().position(Option::is_none)?;
        let is_only = self.0.iter().rposition(Option::is_none) == Some(position);
        is_only.then(|| {
            (self.0.iter().map(|argument| argument.as_deref().unwrap_or_default()).collect(), position)
        })
    }
}
