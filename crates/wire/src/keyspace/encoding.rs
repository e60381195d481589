//! The encodings of a keyspace's options, and of changes to them.
//!
//! Both end with the compression in protocol 6. The options of later protocols are in further variants of that field, so whatever does
//! not use them keeps its bytes, and an older node fails to decode whatever does.
//!
//! The last variant has the options after protocol 9 by name, so a new row of the table needs no code here. The names of the fields and
//! variants are released too, because programs can write these types as JSON.

use quorate_types::{Compression, KeyspaceSettings, Level};
use serde::{Deserialize, Serialize};

use super::options::ROWS;
use super::{Aside, Conversion, Copies, KeyspaceEdit, KeyspaceOptions, Notifications};

/// The last field of both encodings. The first two variants are those of [`Compression`].
#[derive(Serialize, Deserialize)]
enum Last {
    None,
    Lz4,
    Cache { memory_compression: Option<Compression>, cache_bytes_max: u64 },
    Serial { memory_compression: Option<Compression>, cache_bytes_max: Option<u64>, serial: bool },
    All(Common),
    Notifying(Common, Notifications),
    Converted(Common, Option<Notifications>, Conversion),
    Ordered(Common, Option<Notifications>, Option<Conversion>, bool),
    Quotas(Common, Option<Notifications>, Option<Conversion>, Option<bool>, [Option<u64>; 2]),
    Named(Common, Option<Conversion>, Vec<(String, String)>),
}

/// The protocol of the last options that have a variant of [`Last`] of their own.
const PROTOCOL_QUOTAS: u16 = 9;

/// The first field of the variants from protocol 8 on. An edit has neither of the states.
#[derive(Default, Serialize, Deserialize)]
struct Common {
    memory_compression: Option<Compression>,
    cache_bytes_max: Option<u64>,
    serial: Option<bool>,
    purge_by_majority: Option<bool>,
    aside: Option<Aside>,
    is_handed_over: bool,
}

impl Last {
    /// The oldest variant that has the rows of `edit` and the states of `options`.
    fn new(edit: &KeyspaceEdit, options: &KeyspaceOptions) -> Last {
        let KeyspaceEdit { memory_compression, cache_bytes_max, serial, purge_by_majority, .. } = *edit;
        let KeyspaceOptions { aside, is_handed_over, conversion, .. } = *options;
        let common =
            Common { memory_compression, cache_bytes_max, serial, purge_by_majority, aside, is_handed_over };
        if edit.options_protocol() > Some(PROTOCOL_QUOTAS) {
            let named = ROWS.iter().filter_map(|(key, _)| Some(((*key).to_owned(), edit.option_text(key)?)));
            return Last::Named(common, conversion, named.collect());
        }
        let (events, quotas) = (edit.notify_keyspace_events, [edit.bytes_max, edit.keys_max]);
        match (edit.ordered, conversion, events, serial, cache_bytes_max) {
            _ if quotas != [None; 2] => Last::Quotas(common, events, conversion, edit.ordered, quotas),
            (Some(ordered), ..) => Last::Ordered(common, events, conversion, ordered),
            (_, Some(conversion), ..) => Last::Converted(common, events, conversion),
            (_, _, Some(events), ..) => Last::Notifying(common, events),
            _ if purge_by_majority.is_some() || aside.is_some() || is_handed_over => Last::All(common),
            (.., Some(serial), _) => Last::Serial { memory_compression, cache_bytes_max, serial },
            (.., Some(cache_bytes_max)) => Last::Cache { memory_compression, cache_bytes_max },
            _ if memory_compression == Some(Compression::Lz4) => Last::Lz4,
            _ => Last::None,
        }
    }

    /// The rows as an edit, and options that have only the states.
    fn split(self) -> Result<(KeyspaceEdit, KeyspaceOptions), String> {
        let mut edit = KeyspaceEdit::default();
        let early = |memory_compression, cache_bytes_max, serial| Common {
            memory_compression,
            cache_bytes_max,
            serial,
            ..Common::default()
        };
        let (common, events, conversion, ordered) = match self {
            Last::None => (early(Some(Compression::None), None, None), None, None, None),
            Last::Lz4 => (early(Some(Compression::Lz4), None, None), None, None, None),
            Last::Cache { memory_compression: kind, cache_bytes_max: max } => {
                (early(kind, Some(max), None), None, None, None)
            }
            Last::Serial { memory_compression: kind, cache_bytes_max: max, serial } => {
                (early(kind, max, Some(serial)), None, None, None)
            }
            Last::All(common) => (common, None, None, None),
            Last::Notifying(common, events) => (common, Some(events), None, None),
            Last::Converted(common, events, conversion) => (common, events, Some(conversion), None),
            Last::Ordered(common, events, conversion, ordered) => (common, events, conversion, Some(ordered)),
            Last::Quotas(common, events, conversion, ordered, quotas) => {
                [edit.bytes_max, edit.keys_max] = quotas;
                (common, events, conversion, ordered)
            }
            Last::Named(common, conversion, named) => {
                named.iter().try_for_each(|(key, text)| edit.set_option(key, text))?;
                (common, edit.notify_keyspace_events, conversion, edit.ordered)
            }
        };
        let Common { memory_compression, cache_bytes_max, serial, purge_by_majority, aside, is_handed_over } =
            common;
        (edit.notify_keyspace_events, edit.ordered) = (events, ordered);
        let edit = KeyspaceEdit { memory_compression, cache_bytes_max, serial, purge_by_majority, ..edit };
        Ok((edit, KeyspaceOptions { aside, is_handed_over, conversion, ..KeyspaceOptions::default() }))
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct EncodedOptions {
    copies: Copies,
    home: Option<String>,
    read_level: Option<Level>,
    write_level: Option<Level>,
    memory_compression: Last,
}

impl From<KeyspaceOptions> for EncodedOptions {
    fn from(options: KeyspaceOptions) -> EncodedOptions {
        let mut edit = KeyspaceEdit::between_options(&KeyspaceOptions::default(), &options);
        // The released bytes have the compression even if it is off.
        edit.memory_compression = Some(options.memory_compression);
        let memory_compression = Last::new(&edit, &options);
        let KeyspaceOptions { copies, home, read_level, write_level, .. } = options;
        EncodedOptions { copies, home, read_level, write_level, memory_compression }
    }
}

impl TryFrom<EncodedOptions> for KeyspaceOptions {
    type Error = String;

    fn try_from(encoded: EncodedOptions) -> Result<KeyspaceOptions, String> {
        let EncodedOptions { copies, home, read_level, write_level, memory_compression: last } = encoded;
        let (rows, states) = last.split()?;
        Ok(KeyspaceOptions { copies, home, read_level, write_level, ..rows.applied_to_options(states) })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct EncodedEdit {
    settings: KeyspaceSettings,
    copies: Copies,
    home: Option<String>,
    read_level: Option<Level>,
    write_level: Option<Level>,
    memory_compression: Option<Last>,
}

impl From<KeyspaceEdit> for EncodedEdit {
    fn from(edit: KeyspaceEdit) -> EncodedEdit {
        let last = edit.options_protocol().map(|_| Last::new(&edit, &KeyspaceOptions::default()));
        let KeyspaceEdit { settings, copies, home, read_level, write_level, .. } = edit;
        EncodedEdit { settings, copies, home, read_level, write_level, memory_compression: last }
    }
}

impl TryFrom<EncodedEdit> for KeyspaceEdit {
    type Error = String;

    fn try_from(encoded: EncodedEdit) -> Result<KeyspaceEdit, String> {
        let EncodedEdit { settings, copies, home, read_level, write_level, memory_compression: last } =
            encoded;
        let (rows, _) = last.map(Last::split).transpose()?.unwrap_or_default();
        Ok(KeyspaceEdit { settings, copies, home, read_level, write_level, ..rows })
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
