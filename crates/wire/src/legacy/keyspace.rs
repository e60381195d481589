//! The stored form of a keyspace, which messages have too.
//!
//! The hash of a topology is that of its bytes, and nodes of all releases must compute the same one. So a keyspace is
//! written in the oldest form that holds it: its [basics](StoredBasics), and [options](StoredOptions) only if it has
//! any. An empty string in front of its name announces them.
//!
//! The options end with an enum, whose last variant has them by name. So a new row of the table needs no code here,
//! and an older node fails to decode a keyspace that uses it.

use std::fmt;

use quorate_types::{
    ByteSize, Compression, ConflictPolicy, Copies, Home, KeyspacePolicy, Level, Notifications,
    ReadRepairPolicy,
};
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Aside, Conversion, KeyspaceEdit, KeyspaceSpec};

/// The protocol of the last options that have a variant of [`Last`] of their own.
const PROTOCOL_QUOTAS: u16 = 9;

/// The order of the first options in [`Last::Named`]. Later ones follow by their protocol and key.
const NAMED: [&str; 10] = [
    "memory_compression",
    "cache_bytes_max",
    "serial",
    "purge_by_majority",
    "notify_keyspace_events",
    "ordered",
    "bytes_max",
    "keys_max",
    "evict",
    "default_ttl",
];

/// The first half of a stored [`KeyspacePolicy`].
#[derive(Debug, Serialize, Deserialize)]
pub struct StoredBasics {
    n: usize,
    /// Those of reads and writes, as they are in one data centre.
    levels: [Level; 2],
    read_repair: ReadRepairPolicy,
    hinted_handoff: bool,
    protect: bool,
    /// 1 is `sloppy`, and 2 is siblings.
    flags: u8,
}

impl From<&KeyspacePolicy> for StoredBasics {
    fn from(policy: &KeyspacePolicy) -> StoredBasics {
        let KeyspacePolicy { n, read_repair, hinted_handoff, protect, .. } = *policy;
        let levels = [policy.read_level, policy.write_level].map(Level::in_one_datacenter);
        let flags = u8::from(policy.sloppy) | u8::from(policy.has_siblings()) << 1;
        StoredBasics { n, levels, read_repair, hinted_handoff, protect, flags }
    }
}

impl StoredBasics {
    /// The policy of which this is the first half. It fails for flags or options that this release does not know.
    pub fn with(self, options: StoredOptions) -> postcard::Result<KeyspacePolicy> {
        let StoredBasics {
            n,
            levels: [read_level, write_level],
            read_repair,
            hinted_handoff,
            protect,
            flags,
        } = self;
        if flags > 3 {
            return Err(postcard::Error::SerdeDeCustom);
        }
        let sloppy = flags & 1 != 0;
        let conflict = if flags & 2 == 0 { ConflictPolicy::Lww } else { ConflictPolicy::Siblings };
        let basics = KeyspacePolicy {
            n,
            read_level,
            write_level,
            read_repair,
            hinted_handoff,
            protect,
            sloppy,
            conflict,
            ..KeyspacePolicy::default()
        };
        Ok(options.0.into_edit(Last::into_edit)?.over(basics))
    }
}

/// The second half of a stored [`KeyspacePolicy`]. It is left out if it is the default.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StoredOptions(Options<Last>);

impl From<&KeyspacePolicy> for StoredOptions {
    fn from(policy: &KeyspacePolicy) -> StoredOptions {
        StoredOptions::new(policy, States::default(), None)
    }
}

impl StoredOptions {
    fn new(policy: &KeyspacePolicy, states: States, conversion: Option<Conversion>) -> StoredOptions {
        let mut edit = KeyspaceEdit::beyond_defaults(policy);
        // The bytes have the compression even if it is off.
        edit.memory_compression = Some(policy.memory_compression);
        let levels =
            [policy.read_level, policy.write_level].map(|level| level.uses_datacenters().then_some(level));
        let last = Last::new(&edit, states, conversion);
        StoredOptions(Options { copies: policy.copies.clone(), home: policy.home.0.clone(), levels, last })
    }
}

/// What a stored keyspace and an edit of protocol 11 have in common.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Options<End> {
    pub(super) copies: Copies,
    pub(super) home: Option<String>,
    /// Those of reads and writes. They take priority over those of the basics.
    pub(super) levels: [Option<Level>; 2],
    pub(super) last: End,
}

impl<End> Options<End> {
    pub(super) fn into_edit(
        self,
        of_last: impl FnOnce(End) -> postcard::Result<KeyspaceEdit>,
    ) -> postcard::Result<KeyspaceEdit> {
        let [read_level, write_level] = self.levels;
        let copies = Some(self.copies).filter(|copies| !copies.0.is_empty());
        let home = self.home.as_deref().map(Home::named);
        Ok(KeyspaceEdit { copies, home, read_level, write_level, ..of_last(self.last)? })
    }
}

/// The first two variants are those of [`Compression`].
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Last {
    #[default]
    None,
    Lz4,
    Cache(Option<Compression>, ByteSize),
    Serial(Option<Compression>, Option<ByteSize>, bool),
    All(Common),
    Notifying(Common, Notifications),
    Converted(Common, Option<Notifications>, Conversion),
    Ordered(Common, Option<Notifications>, Option<Conversion>, bool),
    Quotas(Common, Option<Notifications>, Option<Conversion>, Option<bool>, Option<ByteSize>, Option<u64>),
    Named(Common, Option<Conversion>, Vec<(String, String)>),
}

/// The first field of the variants from protocol 8 on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Common {
    memory_compression: Option<Compression>,
    cache_bytes_max: Option<ByteSize>,
    serial: Option<bool>,
    purge_by_majority: Option<bool>,
    states: States,
}

/// The fields `aside` and `is_handed_over` of a keyspace.
pub(super) type States = (Option<Aside>, bool);

impl Last {
    /// The oldest variant that has the options of `edit`, and the states of a keyspace.
    pub(super) fn new(edit: &KeyspaceEdit, states: States, conversion: Option<Conversion>) -> Last {
        let KeyspaceEdit { memory_compression, cache_bytes_max, serial, purge_by_majority, .. } = *edit;
        let KeyspaceEdit { notify_keyspace_events: events, ordered, bytes_max, keys_max, .. } = *edit;
        let common = Common { memory_compression, cache_bytes_max, serial, purge_by_majority, states };
        let mut options: Vec<_> = edit.values().filter(|(setting, _)| setting.protocol.is_some()).collect();
        if options.iter().any(|(setting, _)| setting.protocol > Some(PROTOCOL_QUOTAS)) {
            let place = |key| NAMED.iter().position(|named| *named == key).unwrap_or(NAMED.len());
            options.sort_by_key(|(setting, _)| (place(setting.key), setting.protocol, setting.key));
            let named = options.into_iter().map(|(setting, text)| (setting.key.to_owned(), text));
            return Last::Named(common, conversion, named.collect());
        }
        match (ordered, conversion, events, serial, cache_bytes_max) {
            _ if bytes_max.is_some() || keys_max.is_some() => {
                Last::Quotas(common, events, conversion, ordered, bytes_max, keys_max)
            }
            (Some(ordered), ..) => Last::Ordered(common, events, conversion, ordered),
            (_, Some(conversion), ..) => Last::Converted(common, events, conversion),
            (_, _, Some(events), ..) => Last::Notifying(common, events),
            _ if purge_by_majority.is_some() || states != States::default() => Last::All(common),
            (.., Some(serial), _) => Last::Serial(memory_compression, cache_bytes_max, serial),
            (.., Some(cache_bytes_max)) => Last::Cache(memory_compression, cache_bytes_max),
            _ if memory_compression == Some(Compression::Lz4) => Last::Lz4,
            _ => Last::None,
        }
    }

    /// Its fields that are not only options.
    fn common(&self) -> (Common, Option<Conversion>) {
        let early = |memory_compression, cache_bytes_max, serial| {
            (Common { memory_compression, cache_bytes_max, serial, ..Common::default() }, None)
        };
        match *self {
            Last::None => early(Some(Compression::None), None, None),
            Last::Lz4 => early(Some(Compression::Lz4), None, None),
            Last::Cache(compression, bytes_max) => early(compression, Some(bytes_max), None),
            Last::Serial(compression, bytes_max, serial) => early(compression, bytes_max, Some(serial)),
            Last::All(common) | Last::Notifying(common, _) => (common, None),
            Last::Converted(common, _, conversion) => (common, Some(conversion)),
            Last::Ordered(common, _, conversion, _)
            | Last::Quotas(common, _, conversion, ..)
            | Last::Named(common, conversion, _) => (common, conversion),
        }
    }

    pub(super) fn into_edit(self) -> postcard::Result<KeyspaceEdit> {
        let Common { memory_compression, cache_bytes_max, serial, purge_by_majority, .. } = self.common().0;
        let mut edit = KeyspaceEdit::default();
        match self {
            Last::None | Last::Lz4 | Last::Cache(..) | Last::Serial(..) | Last::All(_) => {}
            Last::Notifying(_, events) => edit.notify_keyspace_events = Some(events),
            Last::Converted(_, events, _) => edit.notify_keyspace_events = events,
            Last::Ordered(_, notify_keyspace_events, _, ordered) => {
                edit = KeyspaceEdit { notify_keyspace_events, ordered: Some(ordered), ..edit };
            }
            Last::Quotas(_, notify_keyspace_events, _, ordered, bytes_max, keys_max) => {
                edit = KeyspaceEdit { bytes_max, keys_max, ordered, notify_keyspace_events, ..edit };
            }
            Last::Named(.., named) => {
                for (key, text) in named {
                    edit.set(&key, &text).map_err(|_| postcard::Error::SerdeDeCustom)?;
                }
            }
        }
        Ok(KeyspaceEdit { memory_compression, cache_bytes_max, serial, purge_by_majority, ..edit })
    }
}

impl Serialize for KeyspaceSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let KeyspaceSpec { id, name, policy, aside, is_handed_over, conversion } = self;
        let basics = StoredBasics::from(policy);
        let options = StoredOptions::new(policy, (*aside, *is_handed_over), *conversion);
        if options != StoredOptions::default() || name.is_empty() {
            (id, "", (name, basics, options)).serialize(serializer)
        } else {
            (id, name, basics).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for KeyspaceSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<KeyspaceSpec, D::Error> {
        deserializer.deserialize_tuple(3, KeyspaceVisitor)
    }
}

struct KeyspaceVisitor;

impl<'de> Visitor<'de> for KeyspaceVisitor {
    type Value = KeyspaceSpec;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a keyspace")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<KeyspaceSpec, A::Error> {
        let missing = || A::Error::custom("a field of the keyspace is missing");
        let id = fields.next_element()?.ok_or_else(missing)?;
        let name: String = fields.next_element()?.ok_or_else(missing)?;
        let (name, basics, options): (_, StoredBasics, _) = if name.is_empty() {
            fields.next_element()?.ok_or_else(missing)?
        } else {
            (name, fields.next_element()?.ok_or_else(missing)?, StoredOptions::default())
        };
        let (Common { states: (aside, is_handed_over), .. }, conversion) = options.0.last.common();
        let policy = basics.with(options).map_err(A::Error::custom)?;
        Ok(KeyspaceSpec { id, name, policy, aside, is_handed_over, conversion })
    }
}

#[cfg(test)]
mod tests;
