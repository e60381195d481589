//! Each row from symptom to command in the manual names, in a comment, the test of real processes that replays it.

use crate::sizes::sources;
use crate::{read, root};

#[test]
fn every_symptom_in_the_manual_has_its_test() {
    let mut files = Vec::new();
    sources(&root().join("tests"), &mut files);
    let (tests, page): (String, _) = (files.iter().map(read).collect(), read("docs/operations/failures.md"));
    let tables = page.split("\n\n").filter(|block| block.starts_with("| symptom |"));
    let rows: Vec<&str> = tables.flat_map(|table| table.lines().skip(2)).collect();
    assert!(!rows.is_empty());
    for row in rows {
        let name = row.split_once("<!-- test: ").and_then(|(_, rest)| rest.split(' ').next());
        assert!(name.is_some_and(|name| tests.contains(&format!("fn {name}("))), "no such test: {row}");
    }
}
