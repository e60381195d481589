//! Finds the write that a read returns.
//!
//! A value names its put, if no other put of the key has the same. Else, and for deletions and expired values, the
//! version of an acknowledgement does. Versions are only compared for equality.

use std::collections::BTreeMap;

use quorate_types::Version;

use super::register::{Read, Register, Write};

/// The writes of a key, as indexes into [`Register::writes`]; `None` where there are several.
pub(super) struct Sources<'a, 'b> {
    writes: &'b [Write<'a>],
    by_value: BTreeMap<u64, Option<usize>>,
    by_version: BTreeMap<Version, Option<usize>>,
}

impl<'a, 'b> Sources<'a, 'b> {
    pub(super) fn new(register: &'b Register<'a>) -> Sources<'a, 'b> {
        let (mut by_value, mut by_version) = (BTreeMap::new(), BTreeMap::new());
        // A truncation may have the mark of another, and shows again when a later deletion is purged.
        let is_named = |(_, write): &(usize, &Write<'_>)| write.may_exist && !write.truncates;
        for (index, write) in register.writes.iter().enumerate().filter(is_named) {
            if let Some(value) = write.value {
                by_value.entry(value.hash()).and_modify(|only| *only = None).or_insert(Some(index));
            }
            if let Some(ack) = write.first_ack() {
                by_version.entry(ack.version).and_modify(|only| *only = None).or_insert(Some(index));
            }
        }
        Sources { writes: &register.writes, by_value, by_version }
    }

    /// The write that `read` returns, if that is certain.
    pub(super) fn of(&self, read: &Read<'_>) -> Option<&'b Write<'a>> {
        let by_value = read.value().and_then(|value| *self.by_value.get(&value.hash())?);
        let write = &self.writes[by_value.or_else(|| *self.by_version.get(&read.version?)?)?];
        (write.value == read.value() || (write.expires && read.value().is_none())).then_some(write)
    }
}
