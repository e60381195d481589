//! Renders docs/kvctl.md from the grammar, and checks that the page is current.

use std::fmt::Write as _;

use clap::{Arg, Args as _, Command, CommandFactory as _};

use super::{examples, groups, summary};
use crate::cli::{Cli, RequestArgs};
use crate::output::exit::Exit;

fn page() -> String {
    let root = Cli::command();
    let mut page =
        format!("{}\n## Commands\n\n| group | commands |\n|---|---|\n", include_str!("reference.md"));
    for (title, verbs) in groups(&root) {
        let links: Vec<_> = verbs.iter().map(|verb| format!("[{verb}](#{verb})")).collect();
        let _ = writeln!(page, "| {title} | {} |", links.join(", "));
    }
    let _ = write!(page, "\n## Global options\n{}", table(&rows(&root)));
    let _ = write!(page, "\n## Request options\n{}", table(&request_rows()));
    for (title, verbs) in groups(&root) {
        let _ = writeln!(page, "\n## {title}");
        page.extend(verbs.iter().map(|verb| section(verb, &[])));
    }
    let codes = Exit::table();
    format!("{page}\n## Exit codes\n\n```text\n{}\n```\n", codes.split_once('\n').unwrap().1)
}

fn section(verb: &Command, parents: &[&str]) -> String {
    let path = [parents, &[verb.get_name()]].concat();
    let mut text = format!("\n##{} {}\n\n{}.\n", "#".repeat(path.len()), path.join(" "), summary(verb));
    let (mut rows, shared) = (rows(verb), request_rows());
    if shared.iter().all(|row| rows.contains(row)) {
        rows.retain(|row| !shared.contains(row));
        text += "It takes the [request options](#request-options).\n";
    }
    if !verb.has_subcommands() {
        let _ = writeln!(text, "\n```sh\n{}\n```", examples(&path).join("\n"));
    }
    text += &table(&rows);
    text.extend(verb.get_after_help().map(|notes| format!("\n```text\n{notes}\n```\n")));
    text.extend(verb.get_subcommands().map(|child| section(child, &path)));
    text
}

fn table(rows: &[String]) -> String {
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n| argument | meaning |\n|---|---|\n{}", rows.concat())
    }
}

fn request_rows() -> Vec<String> {
    rows(&RequestArgs::augment_args(Command::new("request")))
}

fn rows(verb: &Command) -> Vec<String> {
    let row =
        |arg| format!("| `{}` | {} |\n", syntax(arg).replace('|', "\\|"), meaning(arg).replace('|', "\\|"));
    verb.get_arguments().filter(|arg| !arg.is_hide_set()).map(row).collect()
}

fn syntax(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short},"));
    let long = arg.get_long().map(|long| format!("--{long}"));
    let value =
        arg.get_value_names().filter(|_| arg.get_action().takes_values()).map(|names| names[0].to_string());
    let text = [short, long, value].into_iter().flatten().collect::<Vec<_>>().join(" ");
    if arg.is_positional() && !arg.is_required_set() { format!("[{text}]") } else { text }
}

fn meaning(arg: &Arg) -> String {
    let mut text = arg.get_help().unwrap_or_default().to_string();
    let values: Vec<_> =
        arg.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
    if arg.get_action().takes_values() && !values.is_empty() {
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
