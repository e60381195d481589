//! The groups and examples of `--help`, and advice for the verbs of other stores.
//!
//! `examples.txt` has a paragraph for each group: its title, then command lines. A verb belongs to the group that has its examples.

#[cfg(test)]
mod reference;

use std::fmt::Write as _;

use clap::Command;

use crate::output::terminal::Terminal;

const EXAMPLES: &str = include_str!("examples.txt");
/// The width of the column of verbs.
const NAME_COLUMNS: usize = 13;

/// Verbs of Redis, etcd and Cassandra whose arguments differ from ours, so that they can't be aliases.
const FOREIGN_VERBS: [(&[&str], &str); 15] = [
    (&["keys"], "scan --keys-only --prefix TEXT"),
    (&["exists", "mget", "read", "cat"], "get KEY"),
    (&["mset", "insert", "write"], "put KEY VALUE"),
    (&["setex", "psetex"], "put KEY VALUE --ttl 30s"),
    (&["setnx", "add"], "create KEY VALUE"),
    (&["incrby", "decr", "decrby"], "incr KEY -1"),
    (&["persist"], "expire KEY --never"),
    (&["remove", "unlink"], "del KEY"),
    (&["flushdb", "flushall"], "truncate KEYSPACE"),
    (&["ping", "health", "cluster", "dbsize"], "status"),
    (&["member", "members", "join", "decommission"], "topology --help"),
    (&["use", "select"], "shell -k KEYSPACE"),
    (&["repl", "cli", "connect"], "shell"),
    (&["save", "bgsave"], "backup --to DIR"),
    (&["version"], "--version"),
];

/// Our command line for a verb that another store has.
pub fn instead_of(verb: &str) -> Option<&'static str> {
    let ours = FOREIGN_VERBS.iter().find(|(verbs, _)| verbs.contains(&verb)).map(|(_, ours)| *ours);
    ours.or(quorate_resp::is_command(verb).then_some("shell"))
}

/// `root` with its verbs listed in groups, and examples in the help of each.
pub fn with_groups_and_examples(root: Command) -> Command {
    let (header, literal) = (*root.get_styles().get_header(), *root.get_styles().get_literal());
    let terminal = Terminal::of_output();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, verbs) in groups(&root) {
        let _ = writeln!(template, "\n{header}{title}:{header:#}");
        for verb in verbs {
            let name = verb.get_name();
            let line = format!("  {name:NAME_COLUMNS$}{}\n", summary(verb));
            let line = terminal.map(|terminal| terminal.wrap(&line, 2 + NAME_COLUMNS)).unwrap_or(line);
            template += &line.replacen(name, &format!("{literal}{name}{literal:#}"), 1);
        }
    }
    template += "\n`kvctl help COMMAND` shows the options of a command, with examples.\n";
    let _ = write!(template, "\n{header}Global options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template).mut_subcommands(|verb| with_examples(verb, &[]))
}

/// The title and the verbs of each group.
fn groups(root: &Command) -> impl Iterator<Item = (&'static str, Vec<&Command>)> {
    EXAMPLES.split("\n\n").filter_map(|group| group.split_once('\n')).map(|(title, lines)| {
        let mut verbs: Vec<_> =
            lines.lines().filter_map(|line| root.find_subcommand(line.split(' ').next()?)).collect();
        verbs.dedup_by(|a, b| a.get_name() == b.get_name());
        (title, verbs)
    })
}

/// What a verb does, and its other names.
fn summary(verb: &Command) -> String {
    let about = verb.get_about().unwrap_or_default();
    let aliases = verb.get_visible_aliases().collect::<Vec<_>>().join(", ");
    if aliases.is_empty() { about.to_string() } else { format!("{about} (also: {aliases})") }
}

/// The examples that begin with the words of `path`.
fn examples(path: &[&str]) -> Vec<String> {
    let begins_with_path = |line: &&str| line.split(' ').take(path.len()).eq(path.iter().copied());
    EXAMPLES.lines().filter(begins_with_path).map(|line| format!("kvctl {line}")).collect()
}

fn with_examples(verb: Command, parents: &[&str]) -> Command {
    let name = verb.get_name().to_owned();
    let path = [parents, &[&name]].concat();
    let examples = examples(&path).join("\n  ");
    if examples.is_empty() {
        return verb;
    }
    let header = *verb.get_styles().get_header();
    let notes = verb.get_after_help().map(|notes| format!("{notes}\n\n")).unwrap_or_default();
    verb.after_help(format!("{notes}{header}Examples:{header:#}\n  {examples}"))
        .mut_subcommands(|child| with_examples(child, &path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Cli, grammar};

    fn assert_parses(line: &str) {
        if let Err(error) = Cli::of(shlex::split(line).unwrap()) {
            assert_eq!(error.exit_code(), 0, "{line}: {error}");
        }
    }

    fn assert_examples(parent: &Command, parents: &[&str]) {
        for verb in parent.get_subcommands().filter(|verb| !verb.is_hide_set()) {
            let path = [parents, &[verb.get_name()]].concat();
            let help = verb.clone().render_help().to_string();
            let example = format!("Examples:\n  kvctl {}", path.join(" "));
            assert!(help.contains(&example), "add an example of {path:?} to examples.txt");
            assert_examples(verb, &path);
        }
    }

    #[test]
    fn every_verb_is_in_one_group_and_has_an_example() {
        assert_examples(&grammar(), &[]);
        let help = grammar().render_help().to_string();
        for verb in grammar().get_subcommands().filter(|verb| !verb.is_hide_set()) {
            assert_eq!(help.matches(&format!("\n  {verb}  ")).count(), 1, "{verb} in\n{help}");
        }
    }

    fn assert_headings(parent: &Command, global: &[&str]) {
        for verb in parent.get_subcommands() {
            for arg in verb.get_arguments().filter(|arg| !arg.is_hide_set()) {
                let heading = arg.get_help_heading().unwrap_or_default();
                let is_global = arg.get_long().is_some_and(|long| global.contains(&long));
                assert_eq!(heading.starts_with("Global options"), is_global, "{} of {verb}", arg.get_id());
            }
            assert_headings(verb, global);
        }
    }

    #[test]
    fn every_command_lists_the_global_options_apart_from_its_own() {
        let mut root = grammar();
        root.build();
        let global = root.get_arguments().filter(|arg| arg.is_global_set()).filter_map(clap::Arg::get_long);
        assert_headings(&root, &global.collect::<Vec<_>>());
        let put = Cli::of(["kvctl", "put", "--help"]).unwrap_err().to_string();
        let (own, global) = put.split_once("\nGlobal options:\n").unwrap();
        assert!(own.contains("--ttl") && !own.contains("--endpoints"), "{put}");
        assert!(global.contains("--endpoints") && !global.contains("--ttl <TIME>"), "{put}");
    }

    #[test]
    fn every_example_parses() {
        for line in EXAMPLES.split("\n\n").flat_map(|group| group.lines().skip(1)) {
            assert_parses(&format!("kvctl {line}"));
        }
    }

    /// Placeholders stand for values, and a sentence may supply the arguments, so only the verbs and flags are checked.
    #[test]
    fn every_command_that_a_message_names_has_its_verbs_and_flags() {
        use clap::error::ErrorKind::{InvalidSubcommand, UnknownArgument};
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let (mut paths, mut lines) =
            (vec![root.join("bins"), root.join("crates")], std::collections::BTreeSet::new());
        while let Some(path) = paths.pop() {
            if path.is_dir() && !path.ends_with("target") {
                paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(&path).unwrap();
                let code = text
                    .lines()
                    .take_while(|line| *line != "mod tests {")
                    .filter(|line| !line.trim().starts_with("//"));
                let code: String = code.map(|line| line.trim_start().trim_end_matches('\\')).collect();
                let named = code
                    .split("`kvctl ")
                    .skip(1)
                    .filter_map(|rest| rest.split(['`', '{', '<', '>', '|', '"']).next());
                lines.extend(named.map(|line| format!("kvctl {line}")));
            }
        }
        assert!(lines.len() > 50, "{lines:?}");
        let mut grammar = crate::cli::grammar();
        lines.retain(|line| {
            grammar
                .try_get_matches_from_mut(line.split_whitespace())
                .is_err_and(|error| matches!(error.kind(), InvalidSubcommand | UnknownArgument))
        });
        assert_eq!(Vec::from_iter(lines), ["kvctl help COMMAND"]);
    }

    #[test]
    fn a_verb_of_another_store_is_an_alias_or_gets_advice_that_parses() {
        ["kvctl set k v", "kvctl ls", "kvctl list", "kvctl rm k"].into_iter().for_each(assert_parses);
        for (verbs, ours) in FOREIGN_VERBS.into_iter().chain([(&["GET"][..], "get --help")]) {
            assert_parses(&format!("kvctl {ours}"));
            for verb in verbs {
                let error = Cli::of(["kvctl", verb, "*"]).unwrap_err().to_string();
                assert!(error.contains(&format!("try `kvctl {ours}`")), "{error}");
            }
        }
    }
}
