//! The encodings of a keyspace's options, and of changes to them.
//!
//! Both end with the compression in protocol 6. The settings of protocol 7 are in further variants of that field, so whatever does
//! not use them keeps its bytes, and an older node fails to decode whatever does.

use quorate_types::{Compression, Consistency, KeyspaceSettings};
use serde::{Deserialize, Serialize};

use super::{Copies, KeyspaceEdit, KeyspaceOptions};

/// The first two variants are those of [`Compression`].
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Last {
    None,
    Lz4,
    Cache { memory_compression: Option<Compression>, cache_bytes_max: u64 },
    Serial { memory_compression: Option<Compression>, cache_bytes_max: Option<u64>, serial: bool },
}

/// The settings that [`Last`] holds.
#[derive(Clone, Copy, Default)]
struct LastSettings {
    memory_compression: Option<Compression>,
    cache_bytes_max: Option<u64>,
    serial: Option<bool>,
}

impl Last {
    fn new(LastSettings { memory_compression, cache_bytes_max, serial }: LastSettings) -> Option<Last> {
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
        };
        LastSettings { memory_compression, cache_bytes_max, serial }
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
        let KeyspaceOptions {
            copies,
            home,
            read_level,
            write_level,
            memory_compression,
            cache_bytes_max,
            serial,
        } = options;
        let (memory_compression, serial) = (Some(memory_compression), serial.then_some(true));
        let last =
            Last::new(LastSettings { memory_compression, cache_bytes_max, serial }).unwrap_or(Last::None);
        EncodedOptions { copies, home, read_level, write_level, memory_compression: last }
    }
}

impl From<EncodedOptions> for KeyspaceOptions {
    fn from(encoded: EncodedOptions) -> KeyspaceOptions {
        let EncodedOptions { copies, home, read_level, write_level, memory_compression: last } = encoded;
        let LastSettings { memory_compression, cache_bytes_max, serial } = last.into_settings();
        let (memory_compression, serial) =
            (memory_compression.unwrap_or_default(), serial.unwrap_or_default());
        KeyspaceOptions { copies, home, read_level, write_level, memory_compression, cache_bytes_max, serial }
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
        let KeyspaceEdit {
            settings,
            copies,
            home,
            read_level,
            write_level,
            memory_compression,
            cache_bytes_max,
            serial,
        } = edit;
        let last = Last::new(LastSettings { memory_compression, cache_bytes_max, serial });
        EncodedEdit { settings, copies, home, read_level, write_level, memory_compression: last }
    }
}

impl From<EncodedEdit> for KeyspaceEdit {
    fn from(encoded: EncodedEdit) -> KeyspaceEdit {
        let EncodedEdit { settings, copies, home, read_level, write_level, memory_compression: last } =
            encoded;
        let LastSettings { memory_compression, cache_bytes_max, serial } =
            last.map(Last::into_settings).unwrap_or_default();
        KeyspaceEdit {
            settings,
            copies,
            home,
            read_level,
            write_level,
            memory_compression,
            cache_bytes_max,
            serial,
        }
    }
}
