//! The values of the two options by which a keyspace removes keys by itself.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::{DURATION_SYNTAX, duration_from_text, duration_to_text};

/// The longest default time to live: a hundred years.
const TTL_MAX: Duration = Duration::from_hours(24 * 36_500);

/// The keys that a serial keyspace deletes when it is near a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Evict {
    /// None. At its quota, it refuses the writes that add data.
    #[default]
    None,
    /// Those that have an expiry.
    Expiring,
    /// Any.
    All,
}

impl Evict {
    /// Whether it may take a key that expires at `expires_at_ms`.
    pub fn takes(self, expires_at_ms: Option<u64>) -> bool {
        self == Evict::All || self == Evict::Expiring && expires_at_ms.is_some()
    }
}

impl FromStr for Evict {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Evict, &'static str> {
        let is_named = |policy: &Evict| policy.to_string().eq_ignore_ascii_case(text);
        [Evict::None, Evict::Expiring, Evict::All]
            .into_iter()
            .find(is_named)
            .ok_or("it must be none, expiring or all")
    }
}

impl fmt::Display for Evict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Evict::None => "none",
            Evict::Expiring => "expiring",
            Evict::All => "all",
        })
    }
}

/// The time to live of the keys that are written without one. As text, it is a duration such as `7d`, or `0` for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DefaultTtl(u64);

impl DefaultTtl {
    /// Keys don't expire by default.
    pub const NONE: DefaultTtl = DefaultTtl(0);
    /// The longest that a keyspace may have.
    pub const MAX: DefaultTtl = DefaultTtl(TTL_MAX.as_secs() * 1_000);

    /// `ttl`, rounded up to milliseconds. The caller compares it with [`DefaultTtl::MAX`].
    pub fn of(ttl: Duration) -> DefaultTtl {
        DefaultTtl(ttl.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX))
    }

    /// In milliseconds, unless there is none.
    #[inline]
    pub fn ms(self) -> Option<u64> {
        (self.0 > 0).then_some(self.0)
    }

    /// When a key expires that is written at `wall_ms`.
    #[inline]
    pub fn after(self, wall_ms: u64) -> Option<u64> {
        self.ms().map(|ms| wall_ms + ms)
    }
}

impl FromStr for DefaultTtl {
    type Err = String;

    fn from_str(text: &str) -> Result<DefaultTtl, String> {
        let is_none = ["0", "none", "never"].iter().any(|word| word.eq_ignore_ascii_case(text));
        match duration_from_text(text).or(is_none.then_some(Duration::ZERO)) {
            Some(ttl) if ttl <= TTL_MAX => Ok(DefaultTtl::of(ttl)),
            Some(_) => Err(format!("it must be at most {}, or 0 for none", duration_to_text(TTL_MAX))),
            None => Err(format!("{DURATION_SYNTAX}, or 0 for none")),
        }
    }
}

impl fmt::Display for DefaultTtl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.ms().map_or("0".to_owned(), |ms| duration_to_text(Duration::from_millis(ms))))
    }
}
