//! What a node reports so that its peers notice if they are configured differently.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::HashBytes;

/// The settings of a node that all nodes should have alike. A name that either side lacks is not compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The time since the node has loaded them.
    pub age_seconds: u64,
    /// The values by name, such as `resp.databases`.
    pub values: BTreeMap<String, SettingValue>,
}

/// The value of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingValue {
    /// The value as TOML.
    Text(String),
    /// The hash of users, a password or CAs. It must not reach a client, who could guess a weak password from it.
    Hash(HashBytes),
}
