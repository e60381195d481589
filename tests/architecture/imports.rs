//! The modules of a crate import each other in no circle, so that each can be understood from those below it.
//!
//! A module counts together with its submodules, and is compared with the other modules of its parent. Tests don't count.

use std::collections::{BTreeMap, BTreeSet};

use crate::sizes::sources;
use crate::{read, root};

/// The code of each module of a crate, without comments and tests, by a path such as `replica/voting`.
pub(crate) fn modules(name: &str) -> BTreeMap<String, String> {
    let (folder, mut files) = (root().join("crates").join(name).join("src"), Vec::new());
    sources(&folder, &mut files);
    let modules = files.iter().map(|file| {
        let (path, text) = (file.strip_prefix(&folder).unwrap().with_extension(""), read(file));
        let lines = text.lines().take_while(|line| *line != "mod tests {");
        let code: Vec<_> = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
        (path.to_str().unwrap().to_owned(), code.join("\n"))
    });
    modules.filter(|(path, _)| !path.contains("tests")).collect()
}

/// Reads the path at the start of `text`, or all paths of a group such as `a::{b, c::d}`. Returns the text after it.
fn read_paths<'a>(text: &'a str, mut path: Vec<&'a str>, found: &mut Vec<Vec<&'a str>>) -> &'a str {
    let mut text = text.trim_start();
    if text.starts_with('{') {
        while !text.starts_with('}') {
            text = read_paths(&text[1..], path.clone(), found).trim_start_matches(|c| c != ',' && c != '}');
        }
        return &text[1..];
    }
    let rest = text.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
    match &text[..text.len() - rest.len()] {
        "crate" => path.clear(),
        "super" => path.truncate(path.len() - 1),
        "self" | "" => {}
        name => path.push(name),
    }
    if let Some(rest) = rest.strip_prefix("::") {
        return read_paths(rest, path, found);
    }
    found.push(path);
    rest
}

/// Each module with a module of the same parent that it names, directly or through a re-export of `lib.rs`.
pub(crate) fn imports(modules: &BTreeMap<String, String>) -> BTreeSet<(String, String)> {
    let (mut exported, mut imports) = (Vec::new(), BTreeSet::new());
    for export in modules["lib"].split(" use ").skip(1) {
        read_paths(export, Vec::new(), &mut exported);
    }
    for (module, code) in modules.iter().filter(|(module, _)| *module != "lib") {
        let (from, mut paths): (Vec<_>, _) = (module.split('/').collect(), Vec::new());
        let starts = code.match_indices("crate::").chain(code.match_indices("super::"));
        for (at, _) in starts.filter(|(at, _)| !code[..*at].ends_with("::")) {
            read_paths(&code[at..], from.clone(), &mut paths);
        }
        for path in &paths {
            let to = exported
                .iter()
                .find(|export| export.len() > 1 && export.last() == path.first())
                .unwrap_or(path);
            let depth = from.iter().zip(to).position(|(a, b)| a != b);
            imports.extend(depth.map(|depth| (from[..=depth].join("/"), to[..=depth].join("/"))));
        }
    }
    imports.retain(|(_, to)| modules.contains_key(to));
    imports
}

/// The imports that are part of a circle, or lead from one circle to another.
fn circles(modules: &BTreeMap<String, String>) -> Vec<String> {
    let mut imports = imports(modules);
    for _ in modules {
        let (importers, imported): (BTreeSet<_>, BTreeSet<_>) = imports.iter().cloned().unzip();
        imports.retain(|(from, to)| imported.contains(from) && importers.contains(to));
    }
    imports.iter().map(|(from, to)| format!("{from} -> {to}")).collect()
}

#[test]
fn modules_import_each_other_in_no_circle() {
    let found =
        ["commands", "coordinator", "http", "node", "resp"].map(|name| (name, circles(&modules(name))));
    assert!(
        found.iter().all(|(_, circles)| circles.is_empty()),
        "move what they share to a module below them: {found:#?}"
    );
}

#[test]
fn a_circle_is_found_through_groups_submodules_and_re_exports() {
    let modules = [
        ("lib", "pub use a::{A, Other};"),
        ("a", "use crate::{d::D as E, b::{self, B}};"),
        ("b", ""),
        ("b/inner", "use super::B; fn f() { super::super::c::g() }"),
        ("c", "use crate::A;"),
        ("d", ""),
    ];
    let modules = modules.map(|(path, code)| (path.to_owned(), code.to_owned())).into();
    assert_eq!(circles(&modules), ["a -> b", "b -> c", "c -> a"]);
}
