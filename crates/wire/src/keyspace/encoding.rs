//! The encodings of a keyspace's options, and of changes to them.
//!
//! Both end with the compression in protocol 6. The settings of protocol 7 are in a further variant of that field, so whatever does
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
}

impl Last {
    fn new(memory_compression: Option<Compression>, cache_bytes_max: Option<u64>) -> Option<Last> {
        match cache_bytes_max {
            Some(cache_bytes_max) => Some(Last::Cache { memory_compression, cache_bytes_max }),
            None => memory_compression.map(|it| if it == Compression::Lz4 { Last::Lz4 } else { Last::None }),
        }
    }

    fn into_settings(self) -> (Option<Compression>, Option<u64>) {
        match self {
            Last::None => (Some(Compression::None), None),
            Last::Lz4 => (Some(Compression::Lz4), None),
            Last::Cache { memory_compression, cache_bytes_max } => {
                (memory_compression, Some(cache_bytes_max))
            }
        }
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
        let KeyspaceOptions { copies, home, read_level, write_level, memory_compression, cache_bytes_max } =
            options;
        let last = Last::new(Some(memory_compression), cache_bytes_max).unwrap_or(Last::None);
        EncodedOptions { copies, home, read_level, write_level, memory_compression: last }
    }
}

impl From<EncodedOptions> for KeyspaceOptions {
    fn from(encoded: EncodedOptions) -> KeyspaceOptions {
        let EncodedOptions { copies, home, read_level, write_level, memory_compression: last } = encoded;
        let (compression, cache_bytes_max) = last.into_settings();
        let memory_compression = compression.unwrap_or_default();
        KeyspaceOptions { copies, home, read_level, write_level, memory_compression, cache_bytes_max }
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
        } = edit;
        let last = Last::new(memory_compression, cache_bytes_max);
        EncodedEdit { settings, copies, home, read_level, write_level, memory_compression: last }
    }
}

impl From<EncodedEdit> for KeyspaceEdit {
    fn from(encoded: EncodedEdit) -> KeyspaceEdit {
        let EncodedEdit { settings, copies, home, read_level, write_level, memory_compression: last } =
            encoded;
        let (memory_compression, cache_bytes_max) = last.map(Last::into_settings).unwrap_or_default();
        KeyspaceEdit { settings, copies, home, read_level, write_level, memory_compression, cache_bytes_max }
    }
}
