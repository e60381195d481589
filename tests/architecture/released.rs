//! The promise to Rust programs grows only on purpose, and old shapes stay at the edge. `.ci/interfaces` checks that it is kept.

use std::collections::BTreeSet;

use crate::imports::{imports, modules};
use crate::sizes::sources;
use crate::{read, root};

/// The public crates that other crates of ours also use. Each has a module `internal`.
const SHARED_CRATES: [&str; 5] = ["ring", "server", "store", "transport", "types"];

fn words(text: &str) -> BTreeSet<&str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').collect()
}

/// The names that the front page of a crate exports without hiding them.
fn exports(lib: &str) -> Vec<&str> {
    let uses = lib.match_indices("\npub use ").filter(|(at, _)| !lib[..*at].ends_with("#[doc(hidden)]"));
    let paths = uses.flat_map(|(at, _)| lib[at..].split(';').next().unwrap().split(','));
    let names = paths.filter_map(|path| path.trim_end_matches(['}', '\n']).rsplit([':', '{', ' ']).next());
    names.filter(|name| !["", "*"].contains(name)).collect()
}

#[test]
fn exports_are_read_from_groups_and_hidden_ones_do_not_count() {
    let lib = "\npub use a::{\n    A, b as c,\n};\n#[doc(hidden)]\npub use d::D;\npub use e::*;\npub use f::{F, G};\n";
    assert_eq!(exports(lib), ["A", "c", "F", "G"]);
}

#[test]
fn a_new_export_of_a_public_crate_is_in_the_changelog() {
    let mut files = Vec::new();
    sources(&root().join("tests/released"), &mut files);
    let announced: String = files.iter().map(read).chain([read("CHANGELOG.md")]).collect();
    let announced = words(&announced);
    for name in SHARED_CRATES {
        let lib = read(format!("crates/{name}/src/lib.rs"));
        assert!(
            lib.contains("#[doc(hidden)]\npub mod internal"),
            "crates/{name} has no hidden module `internal`"
        );
        let new: Vec<_> = exports(&lib).into_iter().filter(|export| !announced.contains(export)).collect();
        assert!(
            new.is_empty(),
            "crates/{name}: export {new:?} from `internal`, or name them in CHANGELOG.md"
        );
    }
}

#[test]
fn the_coordinator_knows_neither_its_released_shapes_nor_the_released_level() {
    let modules = modules("coordinator");
    let importers: Vec<_> = imports(&modules).into_iter().filter(|(_, to)| to == "released").collect();
    assert_eq!(importers, []);
    let naming: Vec<_> =
        modules.iter().filter(|(_, code)| words(code).contains("Level")).map(|(name, _)| name).collect();
    assert_eq!(naming, ["released"]);
}
