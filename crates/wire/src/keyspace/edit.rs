//! Some settings of a keyspace, as an operator gives them to create or alter it.

use std::fmt;

use quorate_types::{KeyspacePolicy, KeyspaceSettings, Level, SIZE_EXPECTED, size_from_text};

use super::options::parse;
use super::{Copies, KeyspaceEdit, KeyspaceOptions, KeyspaceSpec};

/// The value of `home` for a keyspace without one. No data centre can have this name.
pub const NO_HOME: &str = "none";

impl KeyspaceEdit {
    /// The configuration keys of all settings.
    pub fn keys() -> impl Iterator<Item = &'static str> {
        KeyspaceSettings::KEYS.iter().chain(&["copies", "home"]).chain(KeyspaceOptions::KEYS).copied()
    }

    /// Sets the setting with the configuration key `key`. The error says what is wrong with `text`.
    pub fn set(&mut self, key: &str, text: &str) -> Result<(), String> {
        match key {
            "copies" => self.copies = parse(text)?,
            "home" => self.home = Some(text.to_owned()),
            "read" => self.read_level = Some(parse(text)?),
            "write" => self.write_level = Some(parse(text)?),
            _ => self.set_option(key, text)?,
        }
        Ok(())
    }

    /// The bytes of a size such as `10GiB`. Only 0 needs no unit.
    #[doc(hidden)]
    pub fn parse_size(text: &str) -> Result<u64, String> {
        let bytes = size_from_text(text).or((text == "0").then_some(0));
        bytes.ok_or_else(|| format!("it must be {SIZE_EXPECTED}"))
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
                _ => self.option_text(key)?,
            };
            Some((key, value))
        })
    }

    /// The levels of reads and of writes, if they are given.
    pub fn levels(&self) -> [Option<Level>; 2] {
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
            ..KeyspaceEdit::between_options(&KeyspaceOptions::default(), &spec.options)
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
            ..KeyspaceEdit::between_options(&old.options, &new.options)
        }
    }

    /// Without the settings that `others` has. Both must come from [`KeyspaceEdit::between`].
    #[must_use]
    pub fn except(mut self, others: &KeyspaceEdit) -> KeyspaceEdit {
        self.settings.n.take_if(|_| !others.copies.0.is_empty());
        self.copies.0.retain(|name, _| others.settings.n.is_none() && !others.copies.0.contains_key(name));
        self.settings = self.settings.except(others.settings);
        self.home.take_if(|_| others.home.is_some());
        self.read_level.take_if(|_| others.read_level.is_some());
        self.write_level.take_if(|_| others.write_level.is_some());
        self.except_options(others)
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
        spec.options = self.applied_to_options(spec.options);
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

    /// The same settings for nodes before protocol 6, if they know all of them.
    pub(crate) fn as_basic(&self) -> Option<KeyspaceSettings> {
        let [read_level, write_level] = self.levels().map(|level| level.map(Level::in_one_datacenter));
        let settings = KeyspaceSettings { read_level, write_level, ..self.settings };
        settings.given().eq(self.given()).then_some(settings)
    }
}

fn changed<T: PartialEq>(old: &T, new: T) -> Option<T> {
    (*old != new).then_some(new)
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
