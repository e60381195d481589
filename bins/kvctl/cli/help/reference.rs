//! Renders docs/kvctl.md from the grammar, and checks that the page is current.
//!
//! An argument is described once. Later commands that have the same one link to that description.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use clap::{Arg, ArgAction, Args as _, Command, CommandFactory as _};

use super::{examples, groups, summary};
use crate::cli::{Cli, RequestArgs};
use crate::output::exit::Exit;

/// The commands for developers of Quorate, whose arguments are left to `--help`.
const FOR_DEVELOPERS: [&str; 2] = ["check", "sim"];
/// A positional argument whose help has fewer words, such as "The key", needs no description beside its name.
const DESCRIPTION_WORDS_MIN: usize = 5;
/// A single description with fewer words is repeated, because a link would be no shorter.
const LINKED_WORDS_MIN: usize = 10;

/// The command under which each argument is described, by the line that describes it.
type Described = BTreeMap<String, String>;

fn page() -> String {
    let root = Cli::command();
    let mut page = format!("{}\n| group | commands |\n|---|---|\n", include_str!("introduction.md"));
    for (title, verbs) in groups(&root) {
        let _ = writeln!(page, "| {title} | {} |", links(verbs));
    }
    let requests = groups(&root).flat_map(|(_, verbs)| verbs).filter(|verb| is_request(verb));
    let _ = write!(page, "\n## Global options\n\n{}", lines(&root).concat());
    let _ = write!(page, "\n## Request options\n\nThese apply to {}.\n\n", links(requests));
    page += &request_lines().concat();
    let mut described = Described::new();
    for (title, verbs) in groups(&root) {
        let _ = writeln!(page, "\n## {title}");
        page.extend(verbs.iter().map(|verb| section(verb, &[], &mut described)));
    }
    let codes = Exit::table();
    let codes = codes.split_once('\n').unwrap().1;
    format!("{page}\n## Exit codes\n\n```text\n{codes}\n```\n\n{}", include_str!("inputs.md"))
}

fn links<'a>(verbs: impl IntoIterator<Item = &'a Command>) -> String {
    verbs.into_iter().map(|verb| link(verb.get_name())).collect::<Vec<_>>().join(", ")
}

fn link(command: &str) -> String {
    format!("[{command}](#{})", command.replace(' ', "-"))
}

fn section(verb: &Command, parents: &[&str], described: &mut Described) -> String {
    let path = [parents, &[verb.get_name()]].concat();
    let name = path.join(" ");
    let mut text = format!("\n##{} {name}\n\n{}.\n", "#".repeat(path.len()), usage_and_summary(verb, &name));
    let is_for_developers = FOR_DEVELOPERS.contains(&name.as_str());
    if is_for_developers || !verb.has_subcommands() {
        let shown = examples(&path).join("\n");
        // An example that is only the name of the command repeats the heading.
        if shown != format!("kvctl {name}") {
            let _ = writeln!(text, "\n```sh\n{shown}\n```");
        }
    }
    if is_for_developers {
        return format!("{text}\n`kvctl help {name}` shows its options.\n");
    }
    text += &arguments(verb, &name, described);
    text.extend(verb.get_after_help().map(|notes| format!("\n```text\n{notes}\n```\n")));
    text.extend(verb.get_subcommands().map(|child| section(child, &path, described)));
    text
}

/// Such as "`put KEY VALUE` sets the value of a key".
fn usage_and_summary(verb: &Command, name: &str) -> String {
    let positionals: Vec<_> = verb.get_positionals().map(syntax).collect();
    let mut summary = summary(verb);
    if positionals.is_empty() {
        return summary;
    }
    summary[..1].make_ascii_lowercase();
    format!("`{name} {}` {summary}", positionals.join(" "))
}

/// The list of the arguments of the command `name`, without the request options.
fn arguments(verb: &Command, name: &str, described: &mut Described) -> String {
    let shared = if is_request(verb) { request_lines() } else { Vec::new() };
    let mut list = String::new();
    let mut repeated: BTreeMap<String, Vec<&Arg>> = BTreeMap::new();
    for arg in worth_describing(verb).filter(|arg| !shared.contains(&line(arg))) {
        match described.entry(line(arg)).or_insert_with(|| name.to_owned()) {
            first if first == name => list += &line(arg),
            first => repeated.entry(first.clone()).or_default().push(arg),
        }
    }
    for (first, args) in repeated {
        if args.len() == 1 && words(args[0]) < LINKED_WORDS_MIN {
            list += &line(args[0]);
        } else {
            let names: Vec<_> = args.iter().map(|arg| format!("`{}`", short_name(arg))).collect();
            let _ = writeln!(list, "- {}: as for {}", names.join(", "), link(&first));
        }
    }
    if list.is_empty() { list } else { format!("\n{list}") }
}

fn is_request(verb: &Command) -> bool {
    let own = lines(verb);
    request_lines().iter().all(|line| own.contains(line))
}

fn request_lines() -> Vec<String> {
    lines(&RequestArgs::augment_args(Command::new("request")))
}

fn worth_describing(verb: &Command) -> impl Iterator<Item = &Arg> {
    let is_obvious = |arg: &Arg| arg.is_positional() && words(arg) < DESCRIPTION_WORDS_MIN;
    verb.get_arguments().filter(move |arg| !arg.is_hide_set() && !is_obvious(arg))
}

fn words(arg: &Arg) -> usize {
    meaning(arg).split(' ').count()
}

fn lines(verb: &Command) -> Vec<String> {
    worth_describing(verb).map(line).collect()
}

fn line(arg: &Arg) -> String {
    format!("- `{}`: {}\n", syntax(arg), meaning(arg))
}

fn short_name(arg: &Arg) -> String {
    arg.get_long().map_or_else(|| syntax(arg), |long| format!("--{long}"))
}

fn syntax(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short},"));
    let long = arg.get_long().map(|long| format!("--{long}"));
    let value =
        arg.get_value_names().filter(|_| arg.get_action().takes_values()).map(|names| names[0].to_string());
    let text = [short, long, value].into_iter().flatten().collect::<Vec<_>>().join(" ");
    let is_list = arg.is_positional() && matches!(arg.get_action(), ArgAction::Append);
    let text = if is_list { format!("{text}...") } else { text };
    if arg.is_positional() && !arg.is_required_set() { format!("[{text}]") } else { text }
}

fn meaning(arg: &Arg) -> String {
    let mut text = arg.get_help().unwrap_or_default().to_string();
    let values: Vec<_> =
        arg.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
    if arg.get_action().takes_values() && !values.is_empty() && !arg.is_hide_possible_values_set() {
        let _ = write!(text, " [one of {}]", values.join(", "));
    }
    let default = arg.get_default_values().first().filter(|_| !arg.is_hide_default_value_set());
    text.extend(default.map(|value| format!(" [default: {}]", value.display())));
    text.extend(arg.get_env().map(|name| format!(" [variable: `{}`]", name.display())));
    text
}

#[test]
fn the_reference_page_is_rendered_from_the_grammar() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/kvctl.md");
    if std::env::var_os("WRITE_KVCTL_DOCS").is_some() {
        std::fs::write(path, page()).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == page();
    assert!(is_current, "docs/kvctl.md is outdated: WRITE_KVCTL_DOCS=1 cargo test --bin kvctl reference");
}
