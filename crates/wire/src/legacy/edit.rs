//! The two forms that protocol 11 has for the settings in a change of a keyspace.

use quorate_types::{ConflictPolicy, Level, ReadRepairPolicy};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::keyspace::{Last, Options, States};
use crate::KeyspaceEdit;

/// The settings of an edit that are no options.
#[derive(Serialize, Deserialize)]
pub(super) struct BasicEdit {
    n: Option<usize>,
    levels: [Option<Level>; 2],
    read_repair: Option<ReadRepairPolicy>,
    hinted_handoff: Option<bool>,
    protect: Option<bool>,
    end: BasicEnd,
}

#[derive(Serialize, Deserialize)]
enum BasicEnd {
    None,
    Sloppy(bool),
    Conflict(Option<bool>, ConflictPolicy),
}

impl BasicEdit {
    /// Those of `edit`, with the `levels` of reads and writes.
    fn of(edit: &KeyspaceEdit, levels: [Option<Level>; 2]) -> BasicEdit {
        let KeyspaceEdit { n, read_repair, hinted_handoff, protect, sloppy, conflict, .. } = *edit;
        let end = match conflict {
            Some(conflict) => BasicEnd::Conflict(sloppy, conflict),
            None => sloppy.map_or(BasicEnd::None, BasicEnd::Sloppy),
        };
        BasicEdit { n, levels, read_repair, hinted_handoff, protect, end }
    }

    /// The same as `edit`, if it has nothing else.
    pub(super) fn of_all(edit: &KeyspaceEdit) -> Option<BasicEdit> {
        let levels = [edit.read_level, edit.write_level].map(|level| level.map(Level::in_one_datacenter));
        Some(BasicEdit::of(edit, levels)).filter(|basic| basic.with(KeyspaceEdit::default()) == *edit)
    }

    /// `options` with these settings. Its own levels take priority.
    pub(super) fn with(&self, options: KeyspaceEdit) -> KeyspaceEdit {
        let BasicEdit { n, levels: [read, write], read_repair, hinted_handoff, protect, .. } = *self;
        let (sloppy, conflict) = match self.end {
            BasicEnd::None => (None, None),
            BasicEnd::Sloppy(sloppy) => (Some(sloppy), None),
            BasicEnd::Conflict(sloppy, conflict) => (sloppy, Some(conflict)),
        };
        let read_level = options.read_level.or(read);
        let write_level = options.write_level.or(write);
        KeyspaceEdit {
            n,
            read_level,
            write_level,
            read_repair,
            hinted_handoff,
            sloppy,
            protect,
            conflict,
            ..options
        }
    }
}

/// Writes an edit that [`BasicEdit`] can't hold.
pub(super) fn serialize<S: Serializer>(edit: &KeyspaceEdit, serializer: S) -> Result<S::Ok, S::Error> {
    let has_options = edit.values().any(|(setting, _)| setting.protocol.is_some());
    let options = Options {
        copies: edit.copies.clone().unwrap_or_default(),
        home: edit.home.as_ref().map(ToString::to_string),
        levels: [edit.read_level, edit.write_level],
        last: has_options.then(|| Last::new(edit, States::default(), None)),
    };
    (BasicEdit::of(edit, [None; 2]), options).serialize(serializer)
}

/// Reads what [`serialize`] writes.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<KeyspaceEdit, D::Error> {
    let (basic, options) = <(BasicEdit, Options<Option<Last>>)>::deserialize(deserializer)?;
    let options = options.into_edit(|last| last.map_or(Ok(KeyspaceEdit::default()), Last::into_edit));
    Ok(basic.with(options.map_err(D::Error::custom)?))
}
