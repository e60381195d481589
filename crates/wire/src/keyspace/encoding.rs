//! The encodings of a keyspace's options, and of changes to them.
//!
//! Both end with the compression in protocol 6. The options of later protocols are in further variants of that field, so whatever does
//! not use them keeps its bytes, and an older node fails to decode whatever does.
//!
//! Variants 0 to 7 each have their own fields. From 8 on, the number of the variant says how many of the [`listed_rows`] follow:
//! two in variant 8, three in variant 9, and so on. So a new row of the table needs no code here.

use std::cmp::Ordering;
use std::fmt;

use quorate_types::{Compression, Consistency, KeyspaceSettings};
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::options::{ROWS, Row, next_field};
use super::{Aside, Conversion, Copies, KeyspaceEdit, KeyspaceOptions};

/// The number of a variant with a list is this plus the length of the list.
const LIST_BASE: usize = 6;
/// The shortest list has both quotas.
const LIST_MIN: usize = 2;
/// The fields in front of a list, with the number of the variant.
const FIELDS_BEFORE_LIST: usize = 5;

/// The rows from protocol 9 on.
pub(crate) fn listed_rows() -> &'static [Row] {
    &ROWS[ROWS.partition_point(|(_, protocol)| *protocol < crate::PROTOCOL_QUOTAS)..]
}

/// The last field of both encodings. An edit has none of the states.
#[derive(Default)]
pub(super) struct Last {
    /// Only its rows of the table are encoded here.
    edit: KeyspaceEdit,
    aside: Option<Aside>,
    is_handed_over: bool,
    conversion: Option<Conversion>,
}

/// Writes the oldest variant that has all its values. A tuple that begins with a `usize` has the bytes of that variant of an enum.
impl Serialize for Last {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Last { edit, aside, is_handed_over, conversion } = self;
        let KeyspaceEdit { cache_bytes_max: cache, serial, purge_by_majority, ordered, .. } = edit;
        let (compression, events) = (edit.memory_compression, edit.notify_keyspace_events);
        let common = (compression, cache, serial, purge_by_majority, aside, is_handed_over);
        if let Some(last) = listed_rows().iter().rposition(|(key, _)| edit.option_text(key).is_some()) {
            let rows = &listed_rows()[..LIST_MIN.max(last + 1)];
            let mut fields = serializer.serialize_tuple(FIELDS_BEFORE_LIST + rows.len())?;
            fields.serialize_element(&(LIST_BASE + rows.len()))?;
            fields.serialize_element(&common)?;
            fields.serialize_element(&events)?;
            fields.serialize_element(conversion)?;
            fields.serialize_element(ordered)?;
            edit.encode_rows(rows, &mut fields)?;
            return fields.end();
        }
        let needs_common = purge_by_majority.is_some() || aside.is_some() || *is_handed_over;
        match (ordered, conversion, events, serial, cache) {
            (Some(ordered), ..) => (7_usize, common, events, conversion, ordered).serialize(serializer),
            (_, Some(conversion), ..) => (6_usize, common, events, conversion).serialize(serializer),
            (_, _, Some(events), ..) => (5_usize, common, events).serialize(serializer),
            _ if needs_common => (4_usize, common).serialize(serializer),
            (.., Some(serial), _) => (3_usize, compression, cache, serial).serialize(serializer),
            (.., Some(cache)) => (2_usize, compression, cache).serialize(serializer),
            _ => [usize::from(compression == Some(Compression::Lz4))].serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Last {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Last, D::Error> {
        deserializer.deserialize_tuple(FIELDS_BEFORE_LIST + listed_rows().len(), Last::default())
    }
}

impl<'de> Visitor<'de> for Last {
    type Value = Last;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the options of a keyspace")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut fields: A) -> Result<Last, A::Error> {
        let (edit, fields) = (&mut self.edit, &mut fields);
        let variant: usize = next_field(fields)?;
        match variant {
            0 => edit.memory_compression = Some(Compression::None),
            1 => edit.memory_compression = Some(Compression::Lz4),
            2 | 3 => {
                edit.memory_compression = next_field(fields)?;
                edit.cache_bytes_max = field_since(2, variant, fields)?;
                edit.serial = field_since(3, variant, fields)?;
            }
            _ => {
                let (compression, cache, serial, purge, aside, is_handed_over) = next_field(fields)?;
                (edit.memory_compression, edit.cache_bytes_max, edit.serial) = (compression, cache, serial);
                (edit.purge_by_majority, self.aside, self.is_handed_over) = (purge, aside, is_handed_over);
            }
        }
        edit.notify_keyspace_events = field_since(5, variant, fields)?;
        self.conversion = field_since(6, variant, fields)?;
        edit.ordered = field_since(7, variant, fields)?;
        if variant >= LIST_BASE + LIST_MIN {
            let unknown = || A::Error::custom("an unknown option of a keyspace");
            edit.decode_rows(listed_rows().get(..variant - LIST_BASE).ok_or_else(unknown)?, fields)?;
        }
        Ok(self)
    }
}

/// Reads a field that came with the variant `first`. Earlier variants lack it, that one always has it, and later ones may have it.
fn field_since<'de, T, A>(first: usize, variant: usize, fields: &mut A) -> Result<Option<T>, A::Error>
where
    T: Deserialize<'de>,
    A: SeqAccess<'de>,
{
    match variant.cmp(&first) {
        Ordering::Less => Ok(None),
        Ordering::Equal => next_field(fields).map(Some),
        Ordering::Greater => next_field(fields),
    }
}

/// The default levels of reads and of writes.
type Levels = [Option<Consistency>; 2];

pub(super) type EncodedOptions = (Copies, Option<String>, Levels, Last);

impl From<KeyspaceOptions> for EncodedOptions {
    fn from(options: KeyspaceOptions) -> EncodedOptions {
        let mut edit = KeyspaceEdit::between_options(&KeyspaceOptions::default(), &options);
        // The released bytes have the compression even if it is off.
        edit.memory_compression = Some(options.memory_compression);
        let KeyspaceOptions { aside, is_handed_over, conversion, .. } = options;
        let last = Last { edit, aside, is_handed_over, conversion };
        (options.copies, options.home, [options.read_level, options.write_level], last)
    }
}

impl From<EncodedOptions> for KeyspaceOptions {
    fn from((copies, home, [read_level, write_level], last): EncodedOptions) -> KeyspaceOptions {
        let Last { edit, aside, is_handed_over, conversion } = last;
        let rows = edit.applied_to_options(KeyspaceOptions::default());
        KeyspaceOptions { copies, home, read_level, write_level, aside, is_handed_over, conversion, ..rows }
    }
}

pub(super) type EncodedEdit = (KeyspaceSettings, Copies, Option<String>, Levels, Option<Last>);

impl From<KeyspaceEdit> for EncodedEdit {
    fn from(edit: KeyspaceEdit) -> EncodedEdit {
        let last = edit.options_protocol().map(|_| Last { edit: edit.clone(), ..Last::default() });
        (edit.settings, edit.copies, edit.home, [edit.read_level, edit.write_level], last)
    }
}

impl From<EncodedEdit> for KeyspaceEdit {
    fn from((settings, copies, home, [read_level, write_level], last): EncodedEdit) -> KeyspaceEdit {
        KeyspaceEdit { settings, copies, home, read_level, write_level, ..last.unwrap_or_default().edit }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_have_these_bytes_and_an_edit_can_remove_one() {
        let options = KeyspaceOptions { ordered: true, keys_max: 5, ..KeyspaceOptions::default() };
        let bytes = [0, 0, 0, 0, 8, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 0, 1, 5];
        assert_eq!(postcard::to_stdvec(&options).unwrap(), bytes);
        assert_eq!(postcard::from_bytes::<KeyspaceOptions>(&bytes).unwrap(), options);
        let edit = KeyspaceEdit { bytes_max: Some(0), ..KeyspaceEdit::default() };
        assert_eq!(postcard::from_bytes::<KeyspaceEdit>(&postcard::to_stdvec(&edit).unwrap()).unwrap(), edit);
    }

    #[test]
    fn an_ordered_keyspace_has_these_bytes_and_an_edit_can_turn_the_order_off() {
        let options = KeyspaceOptions { ordered: true, serial: true, ..KeyspaceOptions::default() };
        let bytes = [0, 0, 0, 0, 7, 1, 0, 0, 1, 1, 0, 0, 0, 0, 0, 1];
        assert_eq!(postcard::to_stdvec(&options).unwrap(), bytes);
        assert_eq!(postcard::from_bytes::<KeyspaceOptions>(&bytes).unwrap(), options);
        let edit = KeyspaceEdit { ordered: Some(false), ..KeyspaceEdit::default() };
        assert_eq!(postcard::from_bytes::<KeyspaceEdit>(&postcard::to_stdvec(&edit).unwrap()).unwrap(), edit);
    }
}
