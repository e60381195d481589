//! Bounds the memory of Redis commands that are incomplete, or wait until the client reads its replies, over all shards:
//! `resp.commands_bytes_max`.
//!
//! Invariant: the bytes of a connection are released when its command is complete, and when it closes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Smaller ones are not counted: reads often end within a command, and `resp.connections_max` bounds their number.
const COUNTED_FROM_BYTES: usize = 4 << 10;

/// The bytes of all connections.
#[derive(Debug, Default)]
pub(crate) struct PartialCommands(AtomicUsize);

impl PartialCommands {
    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// The bytes of one connection.
#[derive(Debug)]
pub(crate) struct PartialCommand {
    all: Arc<PartialCommands>,
    bytes: usize,
}

impl PartialCommand {
    pub(crate) fn new(all: &Arc<PartialCommands>) -> PartialCommand {
        PartialCommand { all: Arc::clone(all), bytes: 0 }
    }

    /// Whether all connections together have less than `max`.
    pub(crate) fn has_space(&self, max: usize) -> bool {
        self.all.bytes() < max
    }

    /// The bytes of all other connections.
    pub(crate) fn bytes_of_others(&self) -> usize {
        self.all.bytes() - self.bytes
    }

    /// Sets the bytes of this connection. `false`: they have grown, and all together are above `max`.
    pub(crate) fn set(&mut self, bytes: usize, max: usize) -> bool {
        let bytes = if bytes < COUNTED_FROM_BYTES { 0 } else { bytes };
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes <= before {
            if bytes < before {
                self.all.0.fetch_sub(before - bytes, Ordering::Relaxed);
            }
            return true;
        }
        let more = bytes - before;
        self.all.0.fetch_add(more, Ordering::Relaxed) + more <= max
    }
}

impl Drop for PartialCommand {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_above_the_limit_of_all_is_reported_and_finished_commands_are_released() {
        let all = Arc::new(PartialCommands::default());
        let (mut one, mut other) = (PartialCommand::new(&all), PartialCommand::new(&all));
        assert!(one.set(60_000, 100_000));
        assert!(other.set(4_000, 100_000), "too small to count");
        assert!(!other.set(50_000, 100_000));
        assert!(one.set(60_000, 100_000), "it has not grown");
        assert_eq!(all.bytes(), 110_000);
        drop(other);
        assert!(one.set(100_000, 100_000));
        assert!(one.set(0, 100_000));
        assert_eq!(all.bytes(), 0);
    }
}
