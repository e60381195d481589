//! Identifiers of records and logs.
//!
//! Invariants: LSNs are dense and start at 1; [`Lsn::ZERO`] means "before the first record". An LSN identifies the same
//! record across restarts, and does not expose its position on disk.

use std::fmt;

/// The number of a record in its log: dense, starting at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lsn(u64);

impl Lsn {
    /// Before the first record.
    pub const ZERO: Self = Self(0);

    /// The LSN with this number.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The LSN as an integer.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// No log reaches this LSN: a larger one is damaged or crafted.
    pub(crate) const LIMIT: Self = Self(u64::MAX >> 1);

    /// The next LSN; saturates.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The previous LSN; saturates at [`Lsn::ZERO`].
    #[must_use]
    pub const fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A log's identity: 128 random bits, drawn when its first segment is made, in every segment header since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId(u128);

impl LogId {
    /// The id with these bits.
    pub const fn new(bits: u128) -> Self {
        Self(bits)
    }

    /// The id as an integer.
    pub const fn get(self) -> u128 {
        self.0
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}
