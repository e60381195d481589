//! The table of a keyspace's options.
//!
//! A row makes a field of [`KeyspaceOptions`] and one of [`KeyspaceEdit`]. Parsing, display, differences, encoding and what older
//! peers may get follow from it. Copies, the home and the levels depend on each other, and have their own code in `edit.rs`.
//!
//! Invariants:
//! - an option is off at the `Default` of its type, which is how nodes that don't know it behave;
//! - the rows are in the order of their protocols, so a new row comes last, with a protocol that no release speaks yet.

use std::fmt::Display;
use std::str::FromStr;

use quorate_types::{Compression, KeyspaceSettings, Level, size_to_text};
use serde::{Deserialize, Serialize};

use super::{Aside, Conversion, Copies, DefaultTtl, Evict, Notifications};
use crate::PROTOCOL_MIN;

/// The configuration key of an option, and the first protocol that has it.
pub(crate) type Row = (&'static str, u16);

/// Declares both structs, and the methods that name each option.
macro_rules! options {
    (@stored $Value:ty) => { $Value };
    (@stored $Value:ty, $Stored:ty) => { $Stored };
    ($($(#[$doc:meta])+ $key:ident: $Value:ty $(as $Stored:ty)?, text($parse:path, $show:path), protocol $protocol:literal;)+) => {
        /// The settings of a keyspace beside its [policy](quorate_types::KeyspacePolicy), whose stored form can't grow.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(try_from = "super::encoding::EncodedOptions", into = "super::encoding::EncodedOptions")]
        #[non_exhaustive]
        pub struct KeyspaceOptions {
            /// Empty if all copies are in the data centre `default`. Use [`copies`](super::KeyspaceSpec::copies) and
            /// [`set_copies`](super::KeyspaceSpec::set_copies).
            pub copies: Copies,
            /// The data centre whose replicas count for compare-and-set and for levels such as QUORUM. Without one, all count.
            pub home: Option<String>,
            /// The default level of reads, if it refers to data centres. The policy then has the nearest older level.
            pub read_level: Option<Level>,
            /// The same for writes.
            pub write_level: Option<Level>,
            $($(#[$doc])+ pub $key: options!(@stored $Value $(, $Stored)?),)+
            /// The member that is set aside. It is no setting: the members change it themselves.
            pub aside: Option<Aside>,
            /// Set only in a proposed goal: no stand-in holds a copy any more, so [`was_sloppy`](crate::KeyspaceEntry::was_sloppy) ends.
            pub is_handed_over: bool,
            /// Set if it was created as an ordinary keyspace, and is or is becoming serial. It is no setting.
            pub conversion: Option<Conversion>,
        }

        /// Settings of a keyspace. Those that are not given keep their value, or get their default.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(try_from = "super::encoding::EncodedEdit", into = "super::encoding::EncodedEdit")]
        #[non_exhaustive]
        pub struct KeyspaceEdit {
            /// The settings that all releases know.
            pub settings: KeyspaceSettings,
            /// The new copies in some data centres. The others keep theirs.
            pub copies: Copies,
            /// The name of the home, or `"none"`.
            pub home: Option<String>,
            /// The default level of reads. It takes priority over the one in `settings`.
            pub read_level: Option<Level>,
            /// The same for writes.
            pub write_level: Option<Level>,
            $($(#[$doc])+ pub $key: Option<$Value>,)+
        }

        pub(super) const ROWS: &[Row] = &[$((stringify!($key), $protocol)),+];

        impl KeyspaceOptions {
            /// The configuration keys of the rows.
            pub const KEYS: &[&str] = &[$(stringify!($key)),+];

            /// The key and the value of each row. A size is in bytes, and a number that is not set is 0.
            pub fn values(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
                [$((stringify!($key), Option::<$Value>::from(self.$key).unwrap_or_default().to_string())),+].into_iter()
            }

            /// The key and the protocol of each row that is not at its default.
            pub fn rows_in_use(&self) -> impl Iterator<Item = Row> + use<> {
                let off = KeyspaceOptions::default();
                [$((self.$key != off.$key).then_some((stringify!($key), $protocol))),+].into_iter().flatten()
            }

            /// Removes the options that came with `protocol`.
            pub fn remove_all_of(&mut self, protocol: u16) {
                $(if protocol == $protocol { self.$key = Default::default(); })+
            }
        }

        impl KeyspaceEdit {
            /// Sets the row with this `key`, or else one of `settings`.
            pub(super) fn set_option(&mut self, key: &str, text: &str) -> Result<(), String> {
                match key {
                    $(stringify!($key) => self.$key = Some($parse(text)?),)+
                    _ => self.settings.set(key, text)?,
                }
                Ok(())
            }

            /// The value of the row with this `key`, or else of one of `settings`, if it is given.
            pub(super) fn option_text(&self, key: &str) -> Option<String> {
                match key {
                    $(stringify!($key) => self.$key.map($show),)+
                    _ => self.settings.given().find_map(|(given, text)| (given == key).then_some(text)),
                }
            }

            /// The newest protocol among the rows that are given. `None`: no row is given.
            pub(crate) fn options_protocol(&self) -> Option<u16> {
                [$(self.$key.map(|_| $protocol)),+].into_iter().flatten().max()
            }

            /// The rows in which `new` differs from `old`.
            pub(super) fn between_options(old: &KeyspaceOptions, new: &KeyspaceOptions) -> KeyspaceEdit {
                KeyspaceEdit { $($key: if old.$key == new.$key { None } else { new.$key.into() },)+ ..KeyspaceEdit::default() }
            }

            /// Without the rows that `others` has.
            pub(super) fn except_options(self, others: &KeyspaceEdit) -> KeyspaceEdit {
                KeyspaceEdit { $($key: self.$key.filter(|_| others.$key.is_none()),)+ ..self }
            }

            /// `old` with the rows that are given.
            pub(super) fn applied_to_options(&self, old: KeyspaceOptions) -> KeyspaceOptions {
                KeyspaceOptions { $($key: self.$key.map_or(old.$key, Into::into),)+ ..old }
            }
        }
    };
}

// A row has the key, the type of its value, the functions that read and write that as text, and its first protocol. With `as`,
// `KeyspaceOptions` has another type.
options! {
    /// How values are kept in memory.
    memory_compression: Compression, text(parse, show), protocol 6;
    /// If it is a cache, the size of one copy of its keys and values above which the oldest are evicted. Only a new keyspace can
    /// become a cache.
    cache_bytes_max: u64 as Option<u64>, text(Self::parse_size, size_to_text), protocol 7;
    /// Whether its requests run one after another, so that each may use any keys. An ordinary keyspace can become serial, but a
    /// serial one stays so.
    serial: bool, text(parse, show), protocol 7;
    /// Whether a majority may purge deleted keys while one replica is down, although that can lose writes which only this replica
    /// has. Serial keyspaces and caches don't need it.
    purge_by_majority: bool, text(parse, show), protocol 8;
    /// The events that a serial keyspace announces to Redis subscribers.
    notify_keyspace_events: Notifications, text(parse, show_events), protocol 8;
    /// Whether each replica keeps an index of its keys in order, which ranges need.
    ordered: bool, text(parse, show), protocol 8;
    /// Its quota for the size of one copy of its keys and values, or 0 for none.
    bytes_max: u64, text(Self::parse_size, size_to_text), protocol 9;
    /// Its quota for the number of its keys, or 0 for none.
    keys_max: u64, text(parse, show), protocol 9;
    /// The keys that a serial keyspace deletes to stay below its quotas.
    evict: Evict, text(parse, show), protocol 11;
    /// The time to live of the keys that are written without one. A serial keyspace has none.
    default_ttl: DefaultTtl, text(parse, show), protocol 11;
}

impl KeyspaceOptions {
    /// The oldest protocol in which a peer can decode them.
    pub fn protocol_min(&self) -> u16 {
        self.rows_in_use().map(|(_, protocol)| protocol).fold(PROTOCOL_MIN, u16::max)
    }
}

pub(super) fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|why: T::Err| why.to_string())
}

fn show(value: impl Display) -> String {
    format!("{value}")
}

fn show_events(flags: Notifications) -> String {
    if flags.is_empty() { "none".to_owned() } else { flags.to_string() }
}
