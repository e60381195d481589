//! How a keyspace keeps its values in memory.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The compression of a keyspace's values in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Compression {
    /// Values are kept as they were written.
    #[default]
    None,
    /// Values are compressed with LZ4 if that makes them smaller.
    Lz4,
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Compression::None => "none",
            Compression::Lz4 => "lz4",
        })
    }
}

impl FromStr for Compression {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Compression, &'static str> {
        match text.to_ascii_lowercase().as_str() {
            "none" | "off" => Ok(Compression::None),
            "lz4" => Ok(Compression::Lz4),
            _ => Err("use none or lz4"),
        }
    }
}
