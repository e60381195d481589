//! Completion by Tab: of a system's shell, and of our own, by one grammar.
//!
//! Names of nodes and keyspaces come from the cluster if it answers soon, else from the configuration.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::builder::Str;
use clap::{Arg, Command, FromArgMatches as _};
use clap_complete::Shell;
use clap_complete::engine::{ArgValueCandidates, CompletionCandidate, complete};
use clap_complete::env::{CompleteEnv, Shells};
use quorate_config::Config;
use quorate_wire::RingView;

use crate::cli::{Global, grammar};
use crate::cluster::endpoints;
use crate::cluster::session::{Session, runtime};
use crate::commands::shell::words;

/// Set by the scripts of [`script`] when they ask for completions; its value is the name of the shell.
const ENV: &str = "KVCTL_COMPLETE";
/// Timeout for fetching names from the cluster; short, because the user waits.
const NAMES_TIMEOUT: Duration = Duration::from_millis(300);
const LEVELS: [&str; 9] =
    ["one", "two", "three", "quorum", "all", "linearizable", "local_one", "local_quorum", "each_quorum"];

/// Names that arguments can have as values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Known {
    pub nodes: Vec<String>,
    pub keyspaces: Vec<String>,
}

impl Known {
    pub fn of_ring(view: &RingView) -> Known {
        let sorted = |names: BTreeSet<String>| Vec::from_iter(names);
        Known {
            nodes: sorted(view.nodes.iter().map(|node| node.name.clone()).collect()),
            keyspaces: sorted(view.keyspaces.iter().map(|keyspace| keyspace.name.clone()).collect()),
        }
    }

    fn of(config: &Config) -> Known {
        Known {
            nodes: config.nodes.iter().map(|node| node.id.clone()).collect(),
            keyspaces: config.keyspaces.iter().map(|keyspace| keyspace.name.clone()).collect(),
        }
    }
}

/// Where names are found, asked only if one is to be completed.
pub type Names = Arc<dyn Fn() -> Known + Send + Sync>;

/// `command`, whose arguments complete names of nodes and keyspaces, and levels.
pub fn with_names(command: Command, names: &Names) -> Command {
    let candidates = |pick: fn(Known) -> Vec<String>| {
        let names = Arc::clone(names);
        ArgValueCandidates::new(move || pick(names()).into_iter().map(CompletionCandidate::new).collect())
    };
    let named = |arg: Arg| match arg.get_value_names().and_then(|names| names.first()).map(Str::as_str) {
        Some("NODE") => arg.add(candidates(|known| known.nodes)),
        Some("NAME") => arg.add(candidates(|known| known.keyspaces)),
        Some("LEVEL") => arg.add(candidates(|_| LEVELS.map(str::to_owned).to_vec())),
        _ => arg,
    };
    command.mut_args(named).mut_subcommands(|verb| with_names(verb, names))
}

/// If a script of [`script`] asks for completions: prints them and ends the process.
pub fn answer_scripts() {
    let names: Names = Arc::new(|| known().unwrap_or_default());
    CompleteEnv::with_factory(|| with_names(grammar(), &names)).var(ENV).complete();
}

/// The names of the cluster that the command line is about, as far as it is typed.
fn known() -> Option<Known> {
    let typed = std::env::args_os().skip_while(|word| word != "--").skip(1);
    let typed = grammar().ignore_errors(true).try_get_matches_from(typed).ok()?;
    let global = Global { timeout: NAMES_TIMEOUT, ..Global::from_arg_matches(&typed).ok()? };
    let asked = async {
        tokio::time::timeout(NAMES_TIMEOUT, Session::open(&global, Path::new(""))).await.ok()?.ok()?.view
    };
    let Some(view) = runtime().ok()?.block_on(asked) else {
        let file = PathBuf::from(endpoints::find(&global, Path::new("")).ok()?.source);
        return Config::load(&file).ok().as_ref().map(Known::of);
    };
    Some(Known::of_ring(&view))
}

/// What makes `shell` complete the words of kvctl.
pub fn script(shell: Shell) -> io::Result<Vec<u8>> {
    let shells = Shells::builtins();
    let shell = shells.completer(&shell.to_string()).expect("every shell that clap names has a completer");
    let mut script = Vec::new();
    shell.write_registration(ENV, "kvctl", "kvctl", &program(), &mut script)?;
    if shell.is("zsh") {
        // Without a configuration of its own, zsh has no completion that the script could add to.
        let first_line = script.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        let begin = *b"(( $+functions[compdef] )) || { autoload -Uz compinit && compinit -i }\n";
        script.splice(first_line..first_line, begin);
        // As a file `_kvctl` in `fpath`, it is run for the first time when somebody already waits for completions.
        let run = "if [ \"$funcstack[1]\" = _kvctl ]; then _clap_dynamic_completer_kvctl \"$@\"; fi";
        writeln!(script, "{run}")?;
    }
    Ok(script)
}

/// What runs this program again from any folder.
fn program() -> String {
    let named = std::env::args_os().next().map(PathBuf::from).filter(|path| path.components().count() > 1);
    let path = named.and_then(|path| std::path::absolute(path).ok());
    path.map_or_else(|| "kvctl".to_owned(), |path| path.to_string_lossy().into_owned())
}

/// Where the last word of `line` begins, and what it may be: whole words with the blank after them.
pub fn of_line(grammar: &Command, line: &str) -> (usize, Vec<String>) {
    let start = line.rfind(' ').map_or(0, |blank| blank + 1);
    let (before, last) = line.split_at(start);
    // Nothing is completed inside an open quote.
    let Ok(mut words) = words::split(before) else { return (start, Vec::new()) };
    if !words.first().is_some_and(|word| words::is_kvctl(word)) {
        words.insert(0, "kvctl".to_owned());
    }
    let index = words.len();
    let words = words.into_iter().chain([last.to_owned()]).map(OsString::from).collect();
    let found = complete(&mut grammar.clone(), words, index, std::env::current_dir().ok().as_deref());
    let found = found.unwrap_or_default();
    let found = found.iter().filter_map(|candidate| candidate.get_value().to_str());
    // Flags are many; they are only completed after a dash.
    let found = found.filter(|word| last.starts_with('-') || !word.starts_with('-'));
    (start, found.filter_map(typed).collect())
}

/// `word` as it is typed, with a blank unless more of it follows.
fn typed(word: &str) -> Option<String> {
    let quoted = shlex::try_quote(word).ok()?;
    Some(if word.ends_with(['/', '=']) { quoted.into_owned() } else { quoted.into_owned() + " " })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(line: &str) -> (usize, Vec<String>) {
        let known = Known { nodes: vec!["n1".into(), "n2".into()], keyspaces: vec!["carts".into()] };
        of_line(&with_names(grammar(), &(Arc::new(move || known.clone()) as Names)), line)
    }

    #[test]
    fn verbs_flags_levels_nodes_and_keyspaces_are_completed_with_or_without_the_programs_name() {
        assert_eq!(completed("sta"), (0, vec!["status ".to_owned()]));
        assert_eq!(completed("kvctl sta"), (6, vec!["status ".to_owned()]));
        assert_eq!(completed("./kvctl sta"), (8, vec!["status ".to_owned()]));
        assert_eq!(completed("get k --coordinator "), (20, vec!["n1 ".to_owned(), "n2 ".to_owned()]));
        assert_eq!(completed("get k -k "), (9, vec!["carts ".to_owned()]));
        assert_eq!(completed("get k -r qu"), (9, vec!["quorum ".to_owned()]));
        assert_eq!(completed("put k v --tt"), (8, vec!["--ttl ".to_owned()]));
        assert_eq!(completed("put 'a b"), (7, vec![]));
    }
}
