//! Some settings of a keyspace, as an operator gives them to create or alter it.

use std::fmt;
use std::str::FromStr;

use quorate_types::internal::{SIZE_EXPECTED, size_from_text, size_to_text};
use quorate_types::{Compression, Consistency, KeyspacePolicy, KeyspaceSettings};
use serde::{Deserialize, Serialize};

use super::{Copies, KeyspaceSpec, Notifications};

/// The value of `home` for a keyspace without one. No data centre can have this name.
pub const NO_HOME: &str = "none";

/// Settings of a keyspace. Those that are not given keep their value, or get their default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "super::encoding::EncodedEdit", into = "super::encoding::EncodedEdit")]
#[non_exhaustive]
pub struct KeyspaceEdit {
    /// The settings that all releases know.
    pub settings: KeyspaceSettings,
    /// The new copies in some data centres. The others keep theirs.
    pub copies: Copies,
    /// The name of the home, or `"none"`.
    pub home: Option<String>,
    /// The default level of reads. It takes priority over the one in `settings`.
    pub read_level: Option<Consistency>,
    /// The same for writes.
    pub write_level: Option<Consistency>,
    /// How values are kept in memory.
    pub memory_compression: Option<Compression>,
    /// The size of a cache. Only a new keyspace can become one.
    pub cache_bytes_max: Option<u64>,
    /// Whether the keyspace is serial. An ordinary keyspace can become serial, but a serial one stays so.
    pub serial: Option<bool>,
    /// Whether a majority may purge deleted keys while one replica is down.
    pub purge_by_majority: Option<bool>,
    /// The events that a serial keyspace announces to Redis subscribers.
    pub notify_keyspace_events: Option<Notifications>,
    /// Whether its keys can be listed in order.
    pub ordered: Option<bool>,
    /// The quota of bytes; 0 removes it.
    pub bytes_max: Option<u64>,
    /// The quota of keys; 0 removes it.
    pub keys_max: Option<u64>,
}

impl KeyspaceEdit {
    /// The configuration keys of all settings.
    pub fn keys() -> impl Iterator<Item = &'static str> {
        KeyspaceSettings::KEYS.iter().copied().chain([
            "copies",
            "home",
            "memory_compression",
            "cache_bytes_max",
            "serial",
            "purge_by_majority",
            "notify_keyspace_events",
            "ordered",
            "bytes_max",
            "keys_max",
        ])
    }

    /// Sets the setting with the configuration key `key`. The error says what is wrong with `text`.
    pub fn set(&mut self, key: &str, text: &str) -> Result<(), String> {
        match key {
            "copies" => self.copies = parse(text)?,
            "home" => self.home = Some(text.to_owned()),
            "read" => self.read_level = Some(parse(text)?),
            "write" => self.write_level = Some(parse(text)?),
            "memory_compression" => self.memory_compression = Some(parse(text)?),
            "cache_bytes_max" => self.cache_bytes_max = Some(KeyspaceEdit::parse_size(text)?),
            "bytes_max" => self.bytes_max = Some(KeyspaceEdit::parse_size(text)?),
            "keys_max" => self.keys_max = Some(parse(text)?),
            "serial" => self.serial = Some(parse(text)?),
            "purge_by_majority" => self.purge_by_majority = Some(parse(text)?),
            "notify_keyspace_events" => self.notify_keyspace_events = Some(parse(text)?),
            "ordered" => self.ordered = Some(parse(text)?),
            _ => self.settings.set(key, text)?,
        }
        Ok(())
    }

    /// The bytes of a size such as `10GiB`. Only 0 needs no unit.
    #[doc(hidden)]
    pub fn parse_size(text: &str) -> Result<u64, String> {
        size_from_text(text)
            .or((text == "0").then_some(0))
            .ok_or_else(|| format!("it must be {SIZE_EXPECTED}"))
    }

    /// The configuration key and the value of each setting that is given.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, String)> {
        let [read, write] = self.levels();
        KeyspaceEdit::keys().filter_map(move |key| {
            let value = match key {
                "copies" => (!self.copies.0.is_empty()).then_some(&self.copies)?.to_string(),
                "home" => self.home.clone()?,
                "read" => read?.to_string(),
                "write" => write?.to_string(),
                "memory_compression" => self.memory_compression?.to_string(),
                "cache_bytes_max" => size_to_text(self.cache_bytes_max?),
                "serial" => self.serial?.to_string(),
                "purge_by_majority" => self.purge_by_majority?.to_string(),
                "notify_keyspace_events" if self.notify_keyspace_events?.is_empty() => "none".to_owned(),
                "notify_keyspace_events" => self.notify_keyspace_events?.to_string(),
                "ordered" => self.ordered?.to_string(),
                "bytes_max" => size_to_text(self.bytes_max?),
                "keys_max" => self.keys_max?.to_string(),
                _ => self.settings.given().find(|(given, _)| *given == key)?.1,
            };
            Some((key, value))
        })
    }

    /// The levels of reads and of writes, if they are given.
    pub fn levels(&self) -> [Option<Consistency>; 2] {
        [
            self.read_level.or(self.settings.read_level.map(Into::into)),
            self.write_level.or(self.settings.write_level.map(Into::into)),
        ]
    }

    /// The settings that create a keyspace like `spec`.
    pub fn creating(spec: &KeyspaceSpec) -> KeyspaceEdit {
        let options = spec.options.clone();
        let n = options.copies.0.is_empty().then_some(spec.policy.n);
        KeyspaceEdit {
            settings: KeyspaceSettings { n, ..KeyspaceSettings::between(None, spec.policy) },
            copies: options.copies,
            home: options.home,
            read_level: options.read_level,
            write_level: options.write_level,
            memory_compression: changed(&Compression::None, options.memory_compression),
            cache_bytes_max: options.cache_bytes_max,
            serial: changed(&false, options.serial),
            purge_by_majority: changed(&false, options.purge_by_majority),
            notify_keyspace_events: changed(&Notifications::default(), options.notify_keyspace_events),
            ordered: changed(&false, options.ordered),
            bytes_max: changed(&0, options.bytes_max),
            keys_max: changed(&0, options.keys_max),
        }
    }

    /// The settings that turn `old` into `new`.
    pub fn between(old: &KeyspaceSpec, new: &KeyspaceSpec) -> KeyspaceEdit {
        let (before, mut copies) = (old.copies(), new.copies());
        let mut settings = KeyspaceSettings::between(Some(old.policy), new.policy);
        if copies.only_datacenter().is_some() && copies.only_datacenter() == before.only_datacenter() {
            copies.0.clear();
        } else {
            settings.n = None;
            for name in before.0.keys() {
                copies.0.entry(name.clone()).or_default();
            }
            copies.0.retain(|name, count| before.0.get(name) != Some(count));
        }
        let home = changed(&old.options.home, new.options.home.clone());
        KeyspaceEdit {
            settings: KeyspaceSettings { read_level: None, write_level: None, ..settings },
            copies,
            home: home.map(|home| home.unwrap_or_else(|| NO_HOME.to_owned())),
            read_level: changed(&old.read_level(), new.read_level()),
            write_level: changed(&old.write_level(), new.write_level()),
            memory_compression: changed(&old.options.memory_compression, new.options.memory_compression),
            cache_bytes_max: changed(&old.options.cache_bytes_max, new.options.cache_bytes_max).flatten(),
            serial: changed(&old.options.serial, new.options.serial),
            purge_by_majority: changed(&old.options.purge_by_majority, new.options.purge_by_majority),
            notify_keyspace_events: changed(
                &old.options.notify_keyspace_events,
                new.options.notify_keyspace_events,
            ),
            ordered: changed(&old.options.ordered, new.options.ordered),
            bytes_max: changed(&old.options.bytes_max, new.options.bytes_max),
            keys_max: changed(&old.options.keys_max, new.options.keys_max),
        }
    }

    /// Without the settings that `others` has. Both must come from [`KeyspaceEdit::between`].
    #[must_use]
    pub fn except(mut self, others: &KeyspaceEdit) -> KeyspaceEdit {
        self.settings.n.take_if(|_| !others.copies.0.is_empty());
        self.copies.0.retain(|name, _| others.settings.n.is_none() && !others.copies.0.contains_key(name));
        KeyspaceEdit {
            settings: self.settings.except(others.settings),
            copies: self.copies,
            home: self.home.filter(|_| others.home.is_none()),
            read_level: self.read_level.filter(|_| others.read_level.is_none()),
            write_level: self.write_level.filter(|_| others.write_level.is_none()),
            memory_compression: self.memory_compression.filter(|_| others.memory_compression.is_none()),
            cache_bytes_max: self.cache_bytes_max.filter(|_| others.cache_bytes_max.is_none()),
            serial: self.serial.filter(|_| others.serial.is_none()),
            purge_by_majority: self.purge_by_majority.filter(|_| others.purge_by_majority.is_none()),
            notify_keyspace_events: self
                .notify_keyspace_events
                .filter(|_| others.notify_keyspace_events.is_none()),
            ordered: self.ordered.filter(|_| others.ordered.is_none()),
            bytes_max: self.bytes_max.filter(|_| others.bytes_max.is_none()),
            keys_max: self.keys_max.filter(|_| others.keys_max.is_none()),
        }
    }

    /// `old` with these settings, which are not validated. `n` applies only if all copies are in one data centre.
    pub fn applied_to(&self, old: &KeyspaceSpec) -> KeyspaceSpec {
        let mut spec = KeyspaceSpec { policy: self.settings.applied_to(old.policy), ..old.clone() };
        let mut copies = old.copies();
        if let Some(datacenter) = copies.only_datacenter() {
            copies = Copies::only_in(datacenter, spec.policy.n);
        }
        copies.0.extend(self.copies.0.clone());
        spec.set_copies(copies);
        let [read, write] = self.levels();
        spec.set_levels(read.unwrap_or(old.read_level()), write.unwrap_or(old.write_level()));
        if let Some(home) = &self.home {
            spec.options.home = (home != NO_HOME).then(|| home.clone());
        }
        spec.options.memory_compression = self.memory_compression.unwrap_or(old.options.memory_compression);
        spec.options.cache_bytes_max = self.cache_bytes_max.or(old.options.cache_bytes_max);
        spec.options.serial = self.serial.unwrap_or(old.options.serial);
        spec.options.purge_by_majority = self.purge_by_majority.unwrap_or(old.options.purge_by_majority);
        spec.options.notify_keyspace_events =
            self.notify_keyspace_events.unwrap_or(old.options.notify_keyspace_events);
        spec.options.ordered = self.ordered.unwrap_or(old.options.ordered);
        spec.options.bytes_max = self.bytes_max.unwrap_or(old.options.bytes_max);
        spec.options.keys_max = self.keys_max.unwrap_or(old.options.keys_max);
        spec
    }

    /// A keyspace with these settings, and the defaults for the others.
    pub fn new_keyspace(&self, name: &str) -> KeyspaceSpec {
        let mut spec = self.applied_to(&KeyspaceSpec::new(name, KeyspacePolicy::default()));
        if !self.copies.0.is_empty() {
            spec.set_copies(self.copies.clone());
        }
        spec
    }

    /// Whether it has a setting that nodes before protocol 8 can't decode.
    pub(crate) fn needs_protocol_8(&self) -> bool {
        self.purge_by_majority.is_some() || self.notify_keyspace_events.is_some() || self.ordered.is_some()
    }

    /// The same settings for nodes before protocol 6, if they know all of them.
    pub(crate) fn as_basic(&self) -> Option<KeyspaceSettings> {
        let [read_level, write_level] = self.levels().map(|level| level.map(Consistency::level));
        let settings = KeyspaceSettings { read_level, write_level, ..self.settings };
        settings.given().eq(self.given()).then_some(settings)
    }
}

fn changed<T: PartialEq>(old: &T, new: T) -> Option<T> {
    (*old != new).then_some(new)
}

fn parse<T: FromStr<Err: fmt::Display>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|why: T::Err| why.to_string())
}

impl From<KeyspaceSettings> for KeyspaceEdit {
    fn from(settings: KeyspaceSettings) -> KeyspaceEdit {
        KeyspaceEdit { settings, ..KeyspaceEdit::default() }
    }
}

/// Such as `write = LOCAL_QUORUM, copies us=3`.
impl fmt::Display for KeyspaceEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |(key, value)| {
            if key == "copies" { format!("{key} {value}") } else { format!("{key} = {value}") }
        };
        let given: Vec<String> = self.given().map(text).collect();
        f.write_str(&given.join(", "))
    }
}
