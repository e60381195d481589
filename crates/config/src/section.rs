//! A macro that makes a section of the configuration from one declaration: structs, defaults, documentation and parser.

use std::fmt;

use super::Config;
use super::setting::{Setting, Written};

/// One key of a section, as the reference and the error texts name it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyInfo {
    /// The key's name.
    pub name: &'static str,
    /// Its documentation, a line each.
    pub doc: &'static [&'static str],
    /// What a valid value looks like.
    pub expected: &'static str,
    /// Least and greatest value, as TOML.
    pub range: Option<(String, String)>,
    /// The default, as TOML.
    pub default: String,
}

/// The value of a key before it is checked.
#[derive(Clone, Debug)]
pub enum Found<'a> {
    /// From the file: its TOML type, and its text without quotes.
    File(Kind, &'a str),
    /// From the environment or the command line, where everything is text.
    Text(&'a str),
}

/// The TOML type of a value, as an error names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    String,
    /// An integer.
    Integer,
    /// A boolean.
    Boolean,
    /// A number with a point.
    Float,
    /// A type that no key has; its name.
    Other(&'static str),
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::String => "string",
            Kind::Integer => "integer",
            Kind::Boolean => "boolean",
            Kind::Float => "float",
            Kind::Other(name) => name,
        })
    }
}

/// Why a value does not fit its key. The old value stays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InvalidValue {
    /// The section has no such key.
    NoSuchKey,
    /// The value is not of the key's type.
    NotOfType {
        /// What a valid value looks like.
        expected: &'static str,
    },
    /// The value lies outside the key's range.
    OutOfRange {
        /// The least valid value, as TOML.
        min: String,
        /// The greatest valid value, as TOML.
        max: String,
    },
}

/// A struct whose fields are the keys of one section.
pub(crate) trait Section {
    /// The name in brackets.
    fn name(&self) -> &'static str;
    /// The documentation of the section, a line each.
    fn doc(&self) -> &'static [&'static str];
    /// The keys, in the order of the struct.
    fn keys(&self) -> Vec<KeyInfo>;
    /// Sets `key` to `found`. On an error nothing has changed.
    fn set(&mut self, key: &str, found: &Found<'_>) -> Result<(), InvalidValue>;
    /// The value of `key`, as TOML.
    fn shown(&self, key: &str) -> Option<String>;
}

/// `found` as a `T`.
pub(super) fn typed<T: Setting>(found: &Found<'_>) -> Result<T, InvalidValue> {
    let invalid = InvalidValue::NotOfType { expected: T::EXPECTED };
    let text = match (found, T::WRITTEN) {
        // Every value may be quoted.
        (Found::Text(text) | Found::File(Kind::String, text), _)
        | (Found::File(Kind::Integer, text), Written::Integer | Written::TextOrInteger | Written::Number)
        | (Found::File(Kind::Float, text), Written::Number)
        | (Found::File(Kind::Boolean, text), Written::Boolean) => Some(*text),
        _ => None,
    };
    // Blanks at the ends are never meant, and hard to see.
    text.and_then(|text| T::from_text(text.trim())).ok_or(invalid)
}

/// `value` if it lies between `min` and `max`.
pub(super) fn within<T: Setting + PartialOrd>(value: T, min: &T, max: &T) -> Result<T, InvalidValue> {
    if (min..=max).contains(&&value) {
        Ok(value)
    } else {
        Err(InvalidValue::OutOfRange { min: min.to_toml(), max: max.to_toml() })
    }
}

/// The path of a setting, and a function that copies it into the first configuration.
pub(super) type Reloadable = (&'static str, fn(&mut Config, &Config));

/// Declares a section; `table.rs` explains the rows.
macro_rules! section {
    // The name of a key in a file.
    (@name $key:ident) => { stringify!($key) };
    (@name $key:ident $name:literal) => { $name };
    // The entry of a row in `RELOADABLE`.
    (@copy $section:ident.$key:ident) => { None };
    (@copy $section:ident.$key:ident reloadable) => {
        Some((
            concat!(stringify!($section), ".", stringify!($key)),
            |to, from| to.$section.$key.clone_from(&from.$section.$key),
        ))
    };

    (
        $(#[doc = $head:literal])*
        pub struct $Name:ident = $section:ident {
            $(
                $(#[doc = $doc:literal])+
                $key:ident $(as $name:literal)?: $ty:ty = $default:expr $(, $min:expr => $max:expr)?; $([$mark:ident])?
            )*
        }
    ) => {
        $(#[doc = $head])*
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        pub struct $Name {
            $($(#[doc = $doc])* pub $key: $ty,)*
        }

        impl $Name {
            #[allow(dead_code, reason = "the entries of a list follow no reload")]
            pub(super) const RELOADABLE: &[Option<$crate::section::Reloadable>] =
                &[$(section!(@copy $section.$key $($mark)?)),*];
        }

        impl Default for $Name {
            fn default() -> Self {
                Self { $($key: $default,)* }
            }
        }

        impl $crate::section::Section for $Name {
            fn name(&self) -> &'static str {
                stringify!($section)
            }

            fn doc(&self) -> &'static [&'static str] {
                &[$($head),*]
            }

            fn keys(&self) -> Vec<$crate::section::KeyInfo> {
                use $crate::setting::Setting;
                let defaults = Self::default();
                vec![$($crate::section::KeyInfo {
                    name: section!(@name $key $($name)?),
                    doc: &[$($doc),*],
                    expected: <$ty as Setting>::EXPECTED,
                    range: None$(.or(Some((<$ty as Setting>::to_toml(&$min), <$ty as Setting>::to_toml(&$max)))))?,
                    default: defaults.$key.to_toml(),
                }),*]
            }

            fn set(
                &mut self,
                key: &str,
                found: &$crate::section::Found<'_>,
            ) -> Result<(), $crate::section::InvalidValue> {
                match key {
                    $(section!(@name $key $($name)?) => {
                        let value: $ty = $crate::section::typed(found)?;
                        $(let value = $crate::section::within(value, &$min, &$max)?;)?
                        self.$key = value;
                    })*
                    _ => return Err($crate::section::InvalidValue::NoSuchKey),
                }
                Ok(())
            }

            fn shown(&self, key: &str) -> Option<String> {
                use $crate::setting::Setting;
                match key {
                    $(section!(@name $key $($name)?) => Some(self.$key.to_toml()),)*
                    _ => None,
                }
            }
        }
    };
}
pub(crate) use section;
