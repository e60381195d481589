//! The encodings of a keyspace's options, and of changes to them.
//!
//! Both end with the compression in protocol 6. The settings of later protocols are in further variants of that field, so whatever does
//! not use them keeps its bytes, and an older node fails to decode whatever does.

use quorate_types::{Compression, Consistency, KeyspaceSettings};
use serde::{Deserialize, Serialize};

use super::{Aside, Conversion, Copies, KeyspaceEdit, KeyspaceOptions, Notifications};

/// The first two variants are those of [`Compression`].
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Last {
    None,
    Lz4,
    Cache { memory_compression: Option<Compression>, cache_bytes_max: u64 },
    Serial { memory_compression: Option<Compression>, cache_bytes_max: Option<u64>, serial: bool },
    All(LastSettings),
    Notifying(LastSettings, Notifications),
    Converted(LastSettings, Option<Notifications>, Conversion),
    Ordered(LastSettings, Option<Notifications>, Option<Conversion>, bool),
    Quotas(LastSettings, Option<Notifications>, Option<Conversion>, Option<bool>, [Option<u64>; 2]),
}

/// The settings that [`Last`] holds.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct LastSettings {
    memory_compression: Option<Compression>,
    cache_bytes_max: Option<u64>,
    serial: Option<bool>,
    purge_by_majority: Option<bool>,
    aside: Option<Aside>,
    is_handed_over: bool,
    #[serde(skip)]
    notify_keyspace_events: Option<Notifications>,
    #[serde(skip)]
    conversion: Option<Conversion>,
    #[serde(skip)]
    ordered: Option<bool>,
    #[serde(skip)]
    quotas: [Option<u64>; 2],
}

impl Last {
    fn new(settings: LastSettings) -> Option<Last> {
        let LastSettings { memory_compression, cache_bytes_max, serial, .. } = settings;
        let LastSettings { notify_keyspace_events, conversion, ordered, quotas, .. } = settings;
        if quotas != [None; 2] {
            return Some(Last::Quotas(settings, notify_keyspace_events, conversion, ordered, quotas));
        }
        if let Some(ordered) = ordered {
            return Some(Last::Ordered(settings, notify_keyspace_events, conversion, ordered));
        }
        if let Some(conversion) = settings.conversion {
            return Some(Last::Converted(settings, settings.notify_keyspace_events, conversion));
        }
        if let Some(flags) = settings.notify_keyspace_events {
            return Some(Last::Notifying(settings, flags));
        }
        if settings.purge_by_majority.is_some() || settings.aside.is_some() || settings.is_handed_over {
            return Some(Last::All(settings));
        }
        match (serial, cache_bytes_max) {
            (Some(serial), _) => Some(Last::Serial { memory_compression, cache_bytes_max, serial }),
            (None, Some(cache_bytes_max)) => Some(Last::Cache { memory_compression, cache_bytes_max }),
            (None, None) => {
                memory_compression.map(|it| if it == Compression::Lz4 { Last::Lz4 } else { Last::None })
            }
        }
    }

    fn into_settings(self) -> LastSettings {
        let (memory_compression, cache_bytes_max, serial) = match self {
            Last::None => (Some(Compression::None), None, None),
            Last::Lz4 => (Some(Compression::Lz4), None, None),
            Last::Cache { memory_compression, cache_bytes_max } => {
                (memory_compression, Some(cache_bytes_max), None)
            }
            Last::Serial { memory_compression, cache_bytes_max, serial } => {
                (memory_compression, cache_bytes_max, Some(serial))
            }
            Last::All(settings) => return settings,
            Last::Converted(settings, notify_keyspace_events, conversion) => {
                return LastSettings { notify_keyspace_events, conversion: Some(conversion), ..settings };
            }
            Last::Ordered(settings, notify_keyspace_events, conversion, ordered) => {
                return LastSettings {
                    notify_keyspace_events,
                    conversion,
                    ordered: Some(ordered),
                    ..settings
                };
            }
            Last::Quotas(settings, notify_keyspace_events, conversion, ordered, quotas) => {
                return LastSettings { notify_keyspace_events, conversion, ordered, quotas, ..settings };
            }
            Last::Notifying(settings, flags) => {
                return LastSettings { notify_keyspace_events: Some(flags), ..settings };
            }
        };
        LastSettings { memory_compression, cache_bytes_max, serial, ..LastSettings::default() }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct EncodedOptions {
    copies: Copies,
    home: Option<String>,
    read_level: Option<Consistency>,
    write_level: Option<Consistency>,
    memory_compression: Last,
}

impl From<KeyspaceOptions> for EncodedOptions {
    fn from(options: KeyspaceOptions) -> EncodedOptions {
        let last = Last::new(LastSettings {
            memory_compression: Some(options.memory_compression),
            cache_bytes_max: options.cache_bytes_max,
            serial: options.serial.then_some(true),
            purge_by_majority: options.purge_by_majority.then_some(true),
            aside: options.aside,
            is_handed_over: options.is_handed_over,
            conversion: options.conversion,
            notify_keyspace_events: Some(options.notify_keyspace_events).filter(|flags| !flags.is_empty()),
            ordered: options.ordered.then_some(true),
            quotas: [options.bytes_max, options.keys_max].map(|max| (max > 0).then_some(max)),
        });
        let KeyspaceOptions { copies, home, read_level, write_level, .. } = options;
        EncodedOptions {
            copies,
            home,
            read_level,
            write_level,
            memory_compression: last.unwrap_or(Last::None),
        }
    }
}

impl From<EncodedOptions> for KeyspaceOptions {
    fn from(encoded: EncodedOptions) -> KeyspaceOptions {
        let EncodedOptions { copies, home, read_level, write_level, memory_compression: last } = encoded;
        let last = last.into_settings();
        KeyspaceOptions {
            copies,
            home,
            read_level,
            write_level,
            memory_compression: last.memory_compression.unwrap_or_default(),
            cache_bytes_max: last.cache_bytes_max,
            serial: last.serial.unwrap_or_default(),
            purge_by_majority: last.purge_by_majority.unwrap_or_default(),
            notify_keyspace_events: last.notify_keyspace_events.unwrap_or_default(),
            ordered: last.ordered.unwrap_or_default(),
            bytes_max: last.quotas[0].unwrap_or_default(),
            keys_max: last.quotas[1].unwrap_or_default(),
            aside: last.aside,
            is_handed_over: last.is_handed_over,
            conversion: last.conversion,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct EncodedEdit {
    settings: KeyspaceSettings,
    copies: Copies,
    home: Option<String>,
    read_level: Option<Consistency>,
    write_level: Option<Consistency>,
    memory_compression: Option<Last>,
}

impl From<KeyspaceEdit> for EncodedEdit {
    fn from(edit: KeyspaceEdit) -> EncodedEdit {
        let last = Last::new(LastSettings {
            memory_compression: edit.memory_compression,
            cache_bytes_max: edit.cache_bytes_max,
            serial: edit.serial,
            purge_by_majority: edit.purge_by_majority,
            notify_keyspace_events: edit.notify_keyspace_events,
            ordered: edit.ordered,
            quotas: [edit.bytes_max, edit.keys_max],
            ..LastSettings::default()
        });
        let KeyspaceEdit { settings, copies, home, read_level, write_level, .. } = edit;
        EncodedEdit { settings, copies, home, read_level, write_level, memory_compression: last }
    }
}

impl From<EncodedEdit> for KeyspaceEdit {
    fn from(encoded: EncodedEdit) -> KeyspaceEdit {
        let EncodedEdit { settings, copies, home, read_level, write_level, memory_compression: last } =
            encoded;
        let last = last.map(Last::into_settings).unwrap_or_default();
        KeyspaceEdit {
            settings,
            copies,
            home,
            read_level,
            write_level,
            memory_compression: last.memory_compression,
            cache_bytes_max: last.cache_bytes_max,
            serial: last.serial,
            purge_by_majority: last.purge_by_majority,
            notify_keyspace_events: last.notify_keyspace_events,
            ordered: last.ordered,
            bytes_max: last.quotas[0],
            keys_max: last.quotas[1],
        }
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
