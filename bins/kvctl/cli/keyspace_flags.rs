//! The flags of `keyspace create` and `keyspace alter`: one for each setting of a keyspace.

use std::sync::LazyLock;

use clap::builder::TypedValueParser as _;
use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use quorate_wire::{KeyspaceEdit, KeyspaceSetting, SettingForm};

use super::read_repair;

/// The long flag of each setting. `clap` takes only names that live for ever.
static NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| KeyspaceSetting::ALL.iter().map(|setting| setting.key.replace('_', "-")).collect());

/// The settings that were given.
#[derive(Debug)]
pub struct KeyspaceFlags(pub KeyspaceEdit);

fn flag(setting: &'static KeyspaceSetting, name: &'static str) -> Arg {
    let checked = |text: &str| KeyspaceEdit::default().set(setting.key, text).map(|()| text.to_owned());
    let flag = Arg::new(setting.key).long(name).help(setting.help).value_parser(checked);
    let flag = match setting.form {
        SettingForm::Switch => flag
            .value_name("BOOL")
            .value_parser(["true", "false"])
            .num_args(0..=1)
            .default_missing_value("true"),
        SettingForm::Number => flag.value_name("N"),
        SettingForm::Size => flag.value_name("SIZE"),
        SettingForm::Text(placeholder) => flag.value_name(placeholder),
    };
    match setting.key {
        "n" => flag.short('n').long("replicas").alias("n"),
        "copies" => flag.conflicts_with("n"),
        "read" => flag.short('r'),
        "write" => flag.short('w'),
        "read_repair" => flag.value_parser(read_repair().map(|policy| policy.to_string())).ignore_case(true),
        _ => flag,
    }
}

impl Args for KeyspaceFlags {
    fn augment_args(command: Command) -> Command {
        command.args(KeyspaceSetting::ALL.iter().zip(&*NAMES).map(|(setting, name)| flag(setting, name)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for KeyspaceFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<KeyspaceFlags, clap::Error> {
        let mut flags = KeyspaceFlags(KeyspaceEdit::default());
        flags.update_from_arg_matches(matches).map(|()| flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for KeyspaceSetting { key, .. } in KeyspaceSetting::ALL {
            if let Some(text) = matches.get_one::<String>(key) {
                self.0.set(key, text).map_err(|why| clap::Error::raw(ErrorKind::ValueValidation, why))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::topology::KeyspaceChange;

    #[test]
    fn each_setting_of_a_keyspace_has_a_flag_that_reaches_the_edit() {
        for KeyspaceSetting { key, .. } in KeyspaceSetting::ALL {
            let mut expected = KeyspaceEdit::default();
            let mut values = ["true", "1", "1MiB", "eu=1", "off", "lww", "g", "all", "1h"].into_iter();
            let value = values.find(|text| expected.set(key, text).is_ok()).expect("a value that fits");
            let words = ["alter", "k", &format!("--{}={value}", key.replace('_', "-"))];
            let grammar = KeyspaceChange::augment_args(clap::Command::new("alter"));
            let change = KeyspaceChange::from_arg_matches(&grammar.try_get_matches_from(words).unwrap());
            assert_eq!(change.unwrap().settings.0, expected, "{key}");
        }
    }
}
