//! The types of configuration values: how each is parsed from text and written as TOML.
//!
//! Invariants:
//! - what [`Setting::to_toml`] writes, [`Setting::from_text`] and the file reader take back, unchanged;
//! - durations and sizes are strings with a unit (`"2s"`, `"64MiB"`), so that no reader has to guess one.

use std::path::PathBuf;
use std::time::Duration;

pub use quorate_status::text::{duration_from_text, duration_to_text};
use quorate_types::{
    ByteSize, Compression, ConflictPolicy, DefaultTtl, Evict, Home, Level, Notifications, ReadRepairPolicy,
    SIZE_EXPECTED, is_name,
};

use super::address::Address;
use super::databases::Databases;
use super::hosts::{HostNames, is_host_name};
use super::listeners::{RespListener, RespListeners};
use super::seeds::Seeds;
use super::sentinel::SentinelNames;

/// Which TOML types a setting may be written as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    /// `"text"`.
    Text,
    /// `7`.
    Integer,
    /// `true`.
    Boolean,
    /// `"text"` or `7`.
    TextOrInteger,
    /// `7` or `0.5`.
    Number,
}

/// A type that a key of the config can have.
pub trait Setting: Clone + PartialEq {
    /// What a valid value looks like, for error texts: `a duration like "2s"`.
    const EXPECTED: &'static str;
    /// How it is written in TOML.
    const WRITTEN: Written;

    /// Parses `text`, which has no quotes. `None`: it is invalid.
    fn from_text(text: &str) -> Option<Self>;
    /// The value as TOML.
    fn to_toml(&self) -> String;
}

/// Implements [`Setting`] from rows of: type, TOML type, description; parser; formatter.
macro_rules! settings {
    ($($($ty:ty),+: $written:ident $expected:expr, |$text:ident| $parse:expr, |$value:ident| $show:expr;)*) => {$($(
        impl Setting for $ty {
            const EXPECTED: &'static str = $expected;
            const WRITTEN: Written = Written::$written;

            fn from_text($text: &str) -> Option<Self> {
                $parse
            }

            fn to_toml(&self) -> String {
                let $value = self;
                $show
            }
        }
    )+)*};
}

settings! {
    ByteSize: Text SIZE_EXPECTED,
        |text| ByteSize::from_text(text),
        |size| format!("\"{size}\"");
    Duration: Text "a duration like \"2s\" (units us, ms, s, m, h, d)",
        |text| duration_from_text(text),
        |duration| quoted(&duration_to_text(*duration));
    Level: TextOrInteger "a level: \"ONE\", \"TWO\", \"THREE\", \"QUORUM\", \"ALL\", \"LINEARIZABLE\", \"LOCAL_ONE\", \
            \"LOCAL_QUORUM\", \"EACH_QUORUM\" or a number",
        |text| text.parse().ok(),
        |level| if let Level::Exactly(k) = level { k.to_string() } else { format!("\"{level}\"") };
    Compression: Text "\"none\" or \"lz4\"",
        |text| text.parse().ok(),
        |compression| format!("\"{compression}\"");
    ReadRepairPolicy: Text "\"blocking\", \"background\" or \"off\"",
        |text| toml::Value::from(text.to_ascii_lowercase()).try_into().ok(),
        |policy| toml::Value::try_from(policy).expect("it is a word").to_string();
    ConflictPolicy: Text "\"lww\" or \"siblings\"",
        |text| text.to_ascii_lowercase().parse().ok(),
        |policy| format!("\"{policy}\"");
    Notifications: Text "flags of Redis' notify-keyspace-events, like \"Egx\"",
        |text| text.parse().ok(),
        |flags| format!("\"{flags}\"");
    Evict: Text "\"none\", \"expiring\" or \"all\"",
        |text| text.parse().ok(),
        |policy| format!("\"{policy}\"");
    DefaultTtl: Text Duration::EXPECTED,
        |text| duration_from_text(text).map(DefaultTtl::of),
        |ttl| Duration::from_millis(ttl.ms().unwrap_or(0)).to_toml();
    Home: Text String::EXPECTED,
        |text| Some(if text.is_empty() { Home(None) } else { Home::named(text) }),
        |home| quoted(&home.to_string());
    bool: Boolean "true or false",
        |text| match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Some(true),
            "false" | "no" | "off" | "0" => Some(false),
            _ => None,
        },
        |value| value.to_string();
    u16, u32, u64, usize: Integer "a whole number",
        |text| text.parse().ok(),
        |number| number.to_string();
    f64: Number "a number",
        |text| text.parse().ok().filter(|number: &f64| number.is_finite()),
        |number| format!("{number:?}");
    String: Text "a string",
        |text| Some(text.to_owned()),
        |text| quoted(text);
    // Relative paths are resolved against the folder of the file when it is read.
    PathBuf: Text "a path written out, without ~, $NAME, quotes or control characters",
        // A shell would replace these; here they would be names of directories.
        |text| (!text.starts_with(['~', '$', '"', '\'']) && !text.chars().any(char::is_control)).then(|| text.into()),
        |path| quoted(&path.display().to_string());
    Seeds: Text "addresses as host:port, with commas between them: \"db1:7381, db2:7381\"",
        |text| {
            let seeds = text.split(',').filter(|seed| !seed.trim().is_empty());
            list(seeds, |seed| Address::of(seed).is_some()).map(Seeds)
        },
        |seeds| joined(&seeds.0);
    HostNames: Text "names of hosts without port, with commas between them: \"kv.example.com, kv\"",
        |text| list(items(text), is_host_name).map(HostNames),
        |names| joined(&names.0);
    Databases: Text "names of keyspaces, with commas between them: \"cache, sessions\"",
        |text| list(text.trim().split_terminator(','), is_name).map(Databases),
        |names| joined(&names.0);
    SentinelNames: Text "one or more names, with commas between them: \"mymaster, jobs\"",
        |text| list(text.split(','), is_name).map(SentinelNames),
        |names| joined(&names.0);
    RespListeners: Text "host:port, with levels if they are not the keyspace's: \"127.0.0.1:7379 read=ONE write=QUORUM\"",
        |text| items(text).map(RespListener::from_text).collect::<Option<_>>().map(RespListeners),
        |listeners| joined(&listeners.0);
}

/// What is between the commas of `text`. A blank text has no items.
fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').filter(move |_| !text.trim().is_empty())
}

/// The trimmed `items`, if all are valid.
fn list<'a>(items: impl Iterator<Item = &'a str>, is_valid: fn(&str) -> bool) -> Option<Vec<String>> {
    items.map(str::trim).map(|item| is_valid(item).then(|| item.to_owned())).collect()
}

/// `items` as one TOML string, with commas between them.
fn joined(items: &[impl ToString]) -> String {
    format!("\"{}\"", items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
}

/// `text` as a TOML basic string.
fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            c if c.is_control() => out.extend(format!("\\u{:04X}", u32::from(c)).chars()),
            c => out.push(c),
        }
    }
    out + "\""
}

/// Declares a fieldless enum that is written as one of a few words.
macro_rules! word_setting {
    ($(#[$doc:meta])* pub enum $Name:ident { $($(#[$vdoc:meta])* $Variant:ident = $word:literal,)* } $expected:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $Name { $($(#[$vdoc])* $Variant,)* }

        impl $crate::setting::Setting for $Name {
            const EXPECTED: &'static str = $expected;
            const WRITTEN: $crate::setting::Written = $crate::setting::Written::Text;

            fn from_text(text: &str) -> Option<Self> {
                $(if text.eq_ignore_ascii_case($word) { return Some($Name::$Variant); })*
                None
            }

            fn to_toml(&self) -> String {
                format!("\"{self}\"")
            }
        }

        impl std::fmt::Display for $Name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(match self { $($Name::$Variant => $word,)* })
            }
        }
    };
}
pub(crate) use word_setting;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_and_durations_need_a_known_unit() {
        assert_eq!(ByteSize::from_text("256MiB"), Some(ByteSize(256 << 20)));
        assert_eq!(duration_from_text("3h"), Some(Duration::from_hours(3)));
        assert_eq!(ByteSize::from_text("2TiB"), Some(ByteSize(2 << 40)));
        assert_eq!(duration_from_text("2d 4h"), Some(Duration::from_hours(52)));
        assert_eq!(duration_from_text("1h30m"), Some(Duration::from_mins(90)));
        assert_eq!(duration_from_text("250ms"), Some(Duration::from_millis(250)));
        assert_eq!(
            (ByteSize::from_text("5 MiB"), duration_from_text("3 h ")),
            (Some(ByteSize(5 << 20)), Some(Duration::from_hours(3)))
        );
        for bad in ["", "5", "MiB", "5MB", "5 M B", "-1B", "99999999999GiB", "1.5GiB"] {
            assert_eq!(ByteSize::from_text(bad), None, "{bad}");
        }
        for bad in ["", "5", "h", "3hours", "-2s", "1.5h", "1h30", "5s5s", "1m1h", "9999999999999h"] {
            assert_eq!(duration_from_text(bad), None, "{bad}");
        }
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(bytes in any::<u64>(), nanos in any::<u64>(), text in ".*") {
            let size = ByteSize(bytes).to_toml();
            prop_assert_eq!(ByteSize::from_text(size.trim_matches('"')), Some(ByteSize(bytes)));
            let duration = Duration::from_nanos(nanos);
            prop_assert_eq!(duration_from_text(&duration_to_text(duration)), Some(duration));
            let line = format!("k = {}", text.to_toml());
            let table = toml::de::DeTable::parse(&line).unwrap().into_inner();
            prop_assert_eq!(table["k"].get_ref().as_str(), Some(text.as_str()));
        }
    }
}
