//! The definition of a keyspace.

mod aside;
mod conversion;
mod edit;
mod notifications;
mod settings;

use quorate_types::{
    Copies, DEFAULT_DATACENTER, Evict, KeyspaceId, KeyspacePolicy, Level, Limit, Refusal, Timestamp,
};

pub use self::aside::Aside;
pub use self::conversion::{Conversion, ConversionReport};
pub use self::notifications::{KeyEvent, KeyEvents};
pub use self::settings::{KeyspaceEdit, KeyspaceSetting, SettingForm};

/// The smallest `cache_bytes_max`. A smaller one is more likely a mistake in the unit than a cache.
const CACHE_BYTES_MIN: u64 = 64 << 10;
/// The key and the reason with which a smaller one is refused.
pub const CACHE_TOO_SMALL: (&str, &str) = ("cache_bytes_max", "a cache has at least 64KiB");

/// The definition of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyspaceSpec {
    /// Its number.
    pub id: KeyspaceId,
    /// Its name.
    pub name: String,
    /// Its settings. Use [`copies`](KeyspaceSpec::copies) and [`set_copies`](KeyspaceSpec::set_copies) for its copies.
    pub policy: KeyspacePolicy,
    /// The member that is set aside.
    pub aside: Option<Aside>,
    /// Set only in a proposed goal: no stand-in holds a copy any more, so
    /// [`was_sloppy`](crate::KeyspaceEntry::was_sloppy) ends.
    pub is_handed_over: bool,
    /// Set if it was created as an ordinary keyspace, and is or is becoming serial.
    pub conversion: Option<Conversion>,
}

impl KeyspaceSpec {
    /// A new keyspace of this name.
    pub fn new(name: &str, policy: KeyspacePolicy) -> KeyspaceSpec {
        let id = KeyspaceId::of_name(name);
        KeyspaceSpec {
            id,
            name: name.to_owned(),
            policy,
            aside: None,
            is_handed_over: false,
            conversion: None,
        }
    }

    /// The oldest protocol in which a peer can decode it.
    pub fn protocol_min(&self) -> u16 {
        KeyspaceEdit::beyond_defaults(&self.policy).protocol_min()
    }

    /// Turns off the options that came after `protocol`.
    pub fn restrict_to(&mut self, protocol: u16) {
        let known =
            KeyspaceEdit::beyond_defaults(&self.policy).without(|setting| setting.protocol > Some(protocol));
        self.policy = known.over(KeyspacePolicy::default());
    }

    /// If it is a cache: the size of one copy of its keys and values above which the oldest are evicted.
    #[inline]
    pub fn cache_bytes_max(&self) -> Option<u64> {
        Some(self.policy.cache_bytes_max.0).filter(|bytes| *bytes > 0)
    }

    /// The name of its home, if it has one.
    #[inline]
    pub fn home(&self) -> Option<&str> {
        self.policy.home.0.as_deref()
    }

    /// Whether it evicts keys above its `cache_bytes_max`.
    #[inline]
    pub fn is_cache(&self) -> bool {
        self.cache_bytes_max().is_some()
    }

    /// Whether it is serial, and evicts keys to stay below its quotas.
    #[inline]
    pub fn evicts_at_quota(&self) -> bool {
        self.policy.evict != Evict::None
    }

    /// Whether its requests run one after another, so that each may use any keys.
    #[inline]
    pub fn is_serial(&self) -> bool {
        self.policy.serial
    }

    /// Whether its requests on several keys can be transactions without a runner. An eviction could take an intent from a cache, and
    /// siblings have no rounds.
    pub fn takes_transactions(&self) -> bool {
        !(self.is_serial() || self.is_cache() || self.policy.has_siblings())
    }

    /// Whether its keys can be listed in order.
    #[inline]
    pub fn is_ordered(&self) -> bool {
        self.policy.ordered
    }

    /// Its quotas of bytes and of keys; 0 is none.
    pub fn quotas(&self) -> [(Limit, u64); 2] {
        [(Limit::QuotaBytes, self.policy.bytes_max.0), (Limit::QuotaKeys, self.policy.keys_max)]
    }

    /// Whether it has a quota of bytes or of keys.
    pub fn has_quota(&self) -> bool {
        self.policy.bytes_max.0 > 0 || self.policy.keys_max > 0
    }

    /// If it was ordinary and has become serial: a timestamp that none of its records had exceeded until then.
    #[inline]
    pub fn converted_at(&self) -> Option<Timestamp> {
        if let Some(Conversion::Done { top }) = self.conversion { Some(top) } else { None }
    }

    /// The refusal of `what`, which only a serial keyspace offers.
    pub fn refusal_unless_serial(&self, what: &str) -> Refusal {
        let what = format!("{what} needs a serial keyspace (`kvctl keyspace alter {} --serial`)", self.name);
        Refusal::Unsupported { what }
    }

    /// Whether a member may be set aside in it. A serial keyspace acknowledges nothing without a majority, and a cache may lose keys.
    pub fn purges_by_majority(&self) -> bool {
        self.policy.purge_by_majority || self.is_serial() || self.is_cache()
    }

    /// If its options can't work together: the key of the setting that prevents it, and why.
    pub fn conflicting_setting(&self) -> Option<(&'static str, &'static str)> {
        let (is_cache, is_serial, policy) = (self.is_cache(), self.is_serial(), &self.policy);
        let by_majority = self.policy.purge_by_majority;
        let is_tiny = self.cache_bytes_max().is_some_and(|bytes| bytes < CACHE_BYTES_MIN);
        let (evicts, has_ttl) = (self.evicts_at_quota(), self.policy.default_ttl.ms().is_some());
        let conflicts = [
            (
                is_serial && is_cache,
                "cache_bytes_max",
                "a serial keyspace can't be a cache; give it bytes_max and evict",
            ),
            (is_serial && has_ttl, "default_ttl", "a serial keyspace can't have a default_ttl"),
            (
                evicts && !is_serial,
                "evict",
                "only a serial keyspace has evict; others evict with cache_bytes_max",
            ),
            (
                evicts && !self.has_quota(),
                "evict",
                "a keyspace with evict needs bytes_max or keys_max as its size",
            ),
            (is_serial && policy.has_siblings(), "conflict", "a serial keyspace can't have siblings"),
            (is_serial && policy.sloppy, "sloppy", "a serial keyspace can't be sloppy"),
            (
                is_serial && (1..policy.n).contains(&self.counted_copies()),
                "home",
                "a serial keyspace with copies in several data centres needs home = none, because copies outside \
                 its home could hold parts of transactions",
            ),
            (
                !is_serial && !self.policy.notify_keyspace_events.is_empty(),
                "notify_keyspace_events",
                "only a serial keyspace has notifications",
            ),
            (
                is_cache && self.has_quota(),
                "cache_bytes_max",
                "a cache evicts keys, so it can't have bytes_max or keys_max",
            ),
            (is_tiny, CACHE_TOO_SMALL.0, CACHE_TOO_SMALL.1),
            (is_cache && policy.has_siblings(), "conflict", "a cache can't have siblings"),
            (
                is_cache && policy.sloppy,
                "sloppy",
                "a cache can't be sloppy, because it must not return replaced values",
            ),
            (
                by_majority && policy.has_siblings(),
                "purge_by_majority",
                "a keyspace with siblings can't purge by a majority",
            ),
            (
                by_majority && policy.sloppy,
                "purge_by_majority",
                "a sloppy keyspace can't purge by a majority, because any member may hold its writes",
            ),
        ];
        conflicts.into_iter().find_map(|(applies, key, why)| applies.then_some((key, why)))
    }

    /// Its copies in each data centre that has any.
    pub fn copies(&self) -> Copies {
        if self.policy.copies.0.is_empty() {
            Copies::only_in(DEFAULT_DATACENTER, self.policy.n)
        } else {
            self.policy.copies.clone()
        }
    }

    /// Replaces its copies, and sets `n` to their sum.
    pub fn set_copies(&mut self, mut copies: Copies) {
        copies.0.retain(|_, count| *count > 0);
        self.policy.n = copies.total();
        let is_implied = copies.only_datacenter() == Some(DEFAULT_DATACENTER);
        self.policy.copies = if is_implied { Copies::default() } else { copies };
    }

    /// The same keyspace with its `n` copies in `datacenter`, unless it names data centres itself.
    #[must_use]
    pub fn located_in(mut self, datacenter: Option<&str>) -> KeyspaceSpec {
        if let Some(datacenter) = datacenter.filter(|_| self.policy.copies.0.is_empty()) {
            self.set_copies(Copies::only_in(datacenter, self.policy.n));
        }
        self
    }

    /// The copies that count for levels such as QUORUM: those in its home, or all.
    pub fn counted_copies(&self) -> usize {
        self.home().map_or(self.policy.n, |home| self.copies().of(home))
    }

    /// The level of reads that name none.
    #[inline]
    pub fn read_level(&self) -> Level {
        self.policy.read_level
    }

    /// The level of writes that name none.
    #[inline]
    pub fn write_level(&self) -> Level {
        self.policy.write_level
    }
}

#[cfg(test)]
mod tests;
