//! The section `[admin]`. Its keys are in two structs, since a new field in `AdminConfig` would break programs that
//! construct it.

use super::section::{Found, InvalidValue, KeyInfo};
use super::{AnySection, Config};

impl Config {
    /// `admin.faults`: whether operators may inject faults at `admin_addr`.
    pub fn allows_faults(&self) -> bool {
        self.faults.faults
    }
}

impl AnySection for Config {
    fn name(&self) -> &'static str {
        self.admin.name()
    }

    fn doc(&self) -> &'static [&'static str] {
        self.admin.doc()
    }

    fn keys(&self) -> Vec<KeyInfo> {
        [self.admin.keys(), self.faults.keys()].concat()
    }

    fn set(&mut self, key: &str, found: &Found<'_>) -> Result<(), InvalidValue> {
        match self.admin.set(key, found) {
            Err(InvalidValue::NoSuchKey) => self.faults.set(key, found),
            result => result,
        }
    }

    fn shown(&self, key: &str) -> Option<String> {
        self.admin.shown(key).or_else(|| self.faults.shown(key))
    }
}
