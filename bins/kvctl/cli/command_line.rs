//! Parses a command line, with the rules that clap's grammar can't express.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

use super::{CLUSTER_ARGS, OFFLINE, help};
use crate::output::text::without_password;

/// The id of `-k`, before and after a verb.
const KEYSPACE: &str = "keyspace";

/// A parsed command line.
pub struct CommandLine {
    /// Its words, the program's name first.
    pub words: Vec<OsString>,
    pub matches: ArgMatches,
}

impl CommandLine {
    /// Parses `words`. A verb that takes a keyspace and has none gets that of a `-k` before it, else `default_keyspace`.
    pub fn parse(
        mut grammar: Command,
        mut words: Vec<OsString>,
        default_keyspace: Option<&str>,
    ) -> Result<CommandLine, clap::Error> {
        let mut matches = grammar
            .clone()
            .try_get_matches_from(&words)
            .map_err(|error| with_advice(without_passwords(error), &grammar, &words))?;
        let leading = matches.get_one::<String>(KEYSPACE).map(String::as_str);
        let (verb, given) = innermost(&grammar, &matches);
        // `-k` is no global flag, because a verb such as `backup` must not seem to be limited to one keyspace.
        let takes_keyspace = verb.get_arguments().any(|arg| arg.get_id() == KEYSPACE && !arg.is_positional());
        if leading.is_some() && !takes_keyspace {
            let why = format!("{verb} has no --keyspace");
            return Err(grammar.error(ErrorKind::ArgumentConflict, why));
        }
        if let Some(name) =
            leading.or(default_keyspace).filter(|_| takes_keyspace && !is_given(given, KEYSPACE))
        {
            let end_of_flags = words.iter().position(|word| word == "--").unwrap_or(words.len());
            words.insert(end_of_flags, format!("--keyspace={name}").into());
            matches = grammar.try_get_matches_from_mut(&words)?;
        }
        if let Some(verb) = matches.subcommand_name().filter(|verb| OFFLINE.contains(verb))
            && let Some(arg) = CLUSTER_ARGS.into_iter().find(|arg| is_given(&matches, arg))
        {
            let why = format!("{verb} needs no cluster, so it has no --{}\n", arg.replace('_', "-"));
            return Err(grammar.error(ErrorKind::ArgumentConflict, why));
        }
        Ok(CommandLine { words, matches })
    }

    /// Whether the global flag with this id is on the line, as opposed to a variable or default.
    pub fn has(&self, id: &str) -> bool {
        is_given(&self.matches, id)
    }
}

fn is_given(matches: &ArgMatches, id: &str) -> bool {
    matches.value_source(id) == Some(ValueSource::CommandLine)
}

/// The last verb of the line, such as `dump` of `snapshot dump`, and its arguments.
fn innermost<'a>(verb: &'a Command, matches: &'a ArgMatches) -> (&'a Command, &'a ArgMatches) {
    let inner = matches.subcommand().and_then(|(name, matches)| Some((verb.find_subcommand(name)?, matches)));
    inner.map_or((verb, matches), |(verb, matches)| innermost(verb, matches))
}

/// `error` without the password of a URL that it repeats.
fn without_passwords(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand] {
        if let Some(ContextValue::String(word)) = error.get(kind) {
            error.insert(kind, ContextValue::String(without_password(word)));
        }
    }
    error
}

/// Replaces clap's suggestion of a similar spelling if we know what an unknown verb means.
fn with_advice(mut error: clap::Error, grammar: &Command, words: &[OsString]) -> clap::Error {
    let advice = || {
        let matches = grammar.clone().allow_external_subcommands(true).try_get_matches_from(words).ok()?;
        let verb = matches.subcommand_name()?.to_lowercase();
        let in_lower_case = grammar.find_subcommand(&verb).map(|verb| format!("{verb} --help"));
        in_lower_case.or(help::instead_of(&verb).map(str::to_owned))
    };
    if error.kind() == ErrorKind::InvalidSubcommand
        && let Some(ours) = advice()
    {
        error.remove(ContextKind::SuggestedSubcommand);
        let suggestion = ContextValue::StyledStrs(vec![format!("try `kvctl {ours}`").into()]);
        error.insert(ContextKind::Suggested, suggestion);
    }
    error
}

#[cfg(test)]
mod tests {
    use crate::cli::Cli;

    fn parsed(line: &str) -> Result<String, String> {
        let cli = Cli::of(["kvctl"].into_iter().chain(line.split(' ')));
        cli.map(|cli| format!("{:?}", cli.verb)).map_err(|error| error.to_string())
    }

    #[test]
    fn a_keyspace_before_the_verb_means_the_same_as_after_it() {
        for (before, after) in [
            ("-k a get k", "get k -k a"),
            ("--keyspace=a put k -- -k", "put -k a k -- -k"),
            ("-k a del x y", "del -k a x y"),
            ("-k a snapshot dump s", "snapshot dump s -k a"),
            ("-k a get k -k b", "get k -k b"),
        ] {
            assert_eq!(parsed(before).unwrap(), parsed(after).unwrap());
        }
        assert!(parsed("-k a truncate b").unwrap_err().contains("truncate has no --keyspace"));
        assert!(parsed("-k a restore --from dir").unwrap_err().contains("--into"));
    }

    #[test]
    fn all_flags_share_the_syntax_of_durations_and_sizes() {
        for flag in ["put k v --ttl", "expire k", "bench --duration", "cert init --valid-for"] {
            assert_eq!(parsed(&format!("{flag} 7d12h")).unwrap(), parsed(&format!("{flag} 180h")).unwrap());
        }
        assert_eq!(parsed("bench --value-size 4KiB").unwrap(), parsed("bench --value-size 4096").unwrap());
    }
}
