//! Some settings of a keyspace, as an operator gives them to create or alter it.
//!
//! An edit travels as the list of the given keys and their values, so a new setting needs no new encoding.

use std::collections::BTreeMap;
use std::fmt;

use quorate_types::{ByteSize, Copies, KeyspacePolicy};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{KeyspaceEdit, KeyspaceSetting, KeyspaceSpec};
use crate::PROTOCOL_MIN;

impl KeyspaceEdit {
    /// Sets the setting with the configuration key `key`. The error says what is wrong with `text`.
    pub fn set(&mut self, key: &str, text: &str) -> Result<(), String> {
        let setting = KeyspaceSetting::ALL.iter().find(|setting| setting.key == key);
        (setting.ok_or_else(|| format!("a keyspace has no option {key}"))?.set)(self, text)
    }

    /// Each setting that is given, with its value.
    pub fn values(&self) -> impl Iterator<Item = (&'static KeyspaceSetting, String)> {
        KeyspaceSetting::ALL.iter().filter_map(|setting| Some((setting, (setting.text)(self)?)))
    }

    /// The configuration key and the value of each setting that is given, with `none` for an empty value.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.values()
            .map(|(setting, text)| (setting.key, if text.is_empty() { "none".to_owned() } else { text }))
    }

    /// The settings of `policy` that are not at their default.
    pub fn beyond_defaults(policy: &KeyspacePolicy) -> KeyspaceEdit {
        KeyspaceEdit::differences(Some(&KeyspacePolicy::default()), policy)
    }

    /// The oldest protocol in which a peer can decode it.
    pub(crate) fn protocol_min(&self) -> u16 {
        let newer = KeyspaceSetting::ALL.iter().filter(|setting| setting.protocol > Some(PROTOCOL_MIN));
        let given = newer.filter(|setting| (setting.text)(self).is_some());
        given.filter_map(|setting| setting.protocol).max().unwrap_or(PROTOCOL_MIN)
    }

    /// Without the settings that `is_removed` selects.
    pub(crate) fn without(mut self, is_removed: impl Fn(&KeyspaceSetting) -> bool) -> KeyspaceEdit {
        for setting in KeyspaceSetting::ALL.iter().filter(|setting| is_removed(setting)) {
            (setting.clear)(&mut self);
        }
        self
    }

    /// The settings that create a keyspace like `spec`. An option is left out if it is at its default.
    pub fn creating(spec: &KeyspaceSpec) -> KeyspaceEdit {
        let used = KeyspaceEdit::beyond_defaults(&spec.policy);
        let all = KeyspaceEdit::differences(None, &spec.policy);
        let edit = all.without(|setting| setting.protocol.is_some() && (setting.text)(&used).is_none());
        let n = edit.n.filter(|_| used.copies.is_none());
        KeyspaceEdit { n, copies: used.copies, home: used.home, ..edit }
    }

    /// The settings that turn `old` into `new`, except that a cache stays one.
    pub fn between(old: &KeyspaceSpec, new: &KeyspaceSpec) -> KeyspaceEdit {
        let mut edit = KeyspaceEdit::differences(Some(&old.policy), &new.policy);
        edit.cache_bytes_max.take_if(|bytes| *bytes == ByteSize(0));
        let before = old.copies();
        let mut copies = new.copies();
        if copies.only_datacenter().is_some() && copies.only_datacenter() == before.only_datacenter() {
            return KeyspaceEdit { copies: None, ..edit };
        }
        for name in before.0.keys() {
            copies.0.entry(name.clone()).or_default();
        }
        KeyspaceEdit { n: None, copies: Some(copies), ..edit }
            .with_copies(|name, count| before.0.get(name) != Some(&count))
    }

    /// With only those of its copies that `is_kept` selects by their data centre and number.
    #[must_use]
    pub fn with_copies(mut self, is_kept: impl Fn(&str, u8) -> bool) -> KeyspaceEdit {
        if let Some(copies) = &mut self.copies {
            copies.0.retain(|name, count| is_kept(name, *count));
        }
        self.copies.take_if(|copies| copies.0.is_empty());
        self
    }

    /// Without the settings that `others` has. Both must come from [`KeyspaceEdit::between`].
    #[must_use]
    pub fn except(mut self, others: &KeyspaceEdit) -> KeyspaceEdit {
        self.n.take_if(|_| others.copies.is_some());
        let is_named = |name: &str| others.copies.as_ref().is_some_and(|copies| copies.0.contains_key(name));
        self.with_copies(|name, _| others.n.is_none() && !is_named(name))
            .without(|setting| setting.key != "copies" && (setting.text)(others).is_some())
    }

    /// `old` with these settings, which are not validated. `n` applies only if all copies are in one data centre, and
    /// a data centre that `copies` does not name keeps its own.
    pub fn applied_to(&self, old: &KeyspaceSpec) -> KeyspaceSpec {
        let mut spec = KeyspaceSpec { policy: self.clone().over(old.policy.clone()), ..old.clone() };
        let mut copies = old.copies();
        if let Some(datacenter) = copies.only_datacenter() {
            copies = Copies::only_in(datacenter, spec.policy.n);
        }
        copies.0.extend(self.copies.clone().unwrap_or_default().0);
        spec.set_copies(copies);
        spec
    }

    /// A keyspace with these settings, and the defaults for the others.
    pub fn new_keyspace(&self, name: &str) -> KeyspaceSpec {
        let mut spec = KeyspaceSpec::new(name, self.clone().over(KeyspacePolicy::default()));
        spec.set_copies(spec.copies());
        spec
    }
}

/// Such as `copies us=3, write = LOCAL_QUORUM`.
impl fmt::Display for KeyspaceEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |(key, value)| {
            if key == "copies" { format!("{key} {value}") } else { format!("{key} = {value}") }
        };
        let given: Vec<String> = self.given().map(text).collect();
        f.write_str(&given.join(", "))
    }
}

/// Only the settings that are given.
impl fmt::Debug for KeyspaceEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{ {self} }}")
    }
}

/// The list is in the order of its keys, so that its hash does not depend on the order of the table.
impl Serialize for KeyspaceEdit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let given: BTreeMap<_, _> = self.values().map(|(setting, text)| (setting.key, text)).collect();
        given.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for KeyspaceEdit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<KeyspaceEdit, D::Error> {
        let mut edit = KeyspaceEdit::default();
        for (key, text) in BTreeMap::<String, String>::deserialize(deserializer)? {
            edit.set(&key, &text).map_err(D::Error::custom)?;
        }
        Ok(edit)
    }
}
