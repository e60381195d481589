//! What follows from the [table of a keyspace's settings](keyspace_settings) for operators: the edit, and each row.

use quorate_types::{
    ByteSize, Compression, ConflictPolicy, Copies, DefaultTtl, Evict, Home, KeyspacePolicy, Level,
    Notifications, ReadRepairPolicy, keyspace_settings,
};

/// One setting of a keyspace.
#[derive(Debug)]
pub struct KeyspaceSetting {
    /// Its key in the configuration. Its flag and its HTTP parameter have dashes for the underscores.
    pub key: &'static str,
    /// The form of its value.
    pub form: SettingForm,
    /// The help text of its flag.
    pub help: &'static str,
    /// If it is an option: the first protocol that has it.
    pub protocol: Option<u16>,
    pub(super) text: fn(&KeyspaceEdit) -> Option<String>,
    pub(super) set: fn(&mut KeyspaceEdit, &str) -> Result<(), String>,
    pub(super) clear: fn(&mut KeyspaceEdit),
}

/// What the value of a setting looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingForm {
    /// `true` or `false`.
    Switch,
    /// A whole number.
    Number,
    /// A number of bytes with a unit.
    Size,
    /// Anything else, with its placeholder in the help of `kvctl`.
    Text(&'static str),
}

macro_rules! edit {
    (@either $first:expr $(, $second:expr)?) => { $first };
    ($(
        $(#[doc = $doc:literal])+
        $field:ident $(as $key:literal)?: $Type:ty = $default:expr $(, $min:expr => $max:expr)?;
        flag($form:ident $(($name:literal))?, $help:literal) $(protocol $protocol:literal)?
    )+) => {
        /// Some settings of a keyspace. Those that are not given keep their value, or get their default.
        #[derive(Clone, Default, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub struct KeyspaceEdit {
            $($(#[doc = $doc])+ pub $field: Option<$Type>,)+
        }

        impl KeyspaceSetting {
            /// All settings, in the order of the table.
            pub const ALL: &[KeyspaceSetting] = &[$(KeyspaceSetting {
                key: edit!(@either $($key,)? stringify!($field)),
                form: SettingForm::$form $(($name))?,
                help: $help,
                protocol: edit!(@either $(Some($protocol),)? None),
                text: |edit| edit.$field.as_ref().map(ToString::to_string),
                set: |edit, text| {
                    edit.$field = Some(text.parse::<$Type>().map_err(|why| why.to_string())?);
                    Ok(())
                },
                clear: |edit| edit.$field = None,
            }),+];
        }

        impl KeyspaceEdit {
            /// The settings of `new` that differ from `old`; all if there is no `old`.
            pub fn differences(old: Option<&KeyspacePolicy>, new: &KeyspacePolicy) -> KeyspaceEdit {
                KeyspaceEdit {
                    $($field: old.is_none_or(|old| old.$field != new.$field).then(|| new.$field.clone()),)+
                }
            }

            /// `old` with each field that is given. Unlike `applied_to`, it does not keep `n` and `copies` in step.
            pub(crate) fn over(self, old: KeyspacePolicy) -> KeyspacePolicy {
                KeyspacePolicy { $($field: self.$field.unwrap_or(old.$field),)+ }
            }
        }
    };
}

keyspace_settings!(edit);
