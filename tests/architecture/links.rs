//! Relative links in the documentation lead to a file, and to a heading if they name one.

use std::path::{Path, PathBuf};

use crate::sizes::sources;
use crate::{read, root};

const FOLDERS: [&str; 10] = [
    ".",
    "docs",
    "docs/internals",
    "docs/internals/adr",
    "docs/operations",
    "docs/redis",
    "benches",
    "benches/peers",
    "crates/wal",
    "tests",
];

fn pages() -> Vec<PathBuf> {
    let entries = FOLDERS.iter().flat_map(|folder| std::fs::read_dir(root().join(folder)).unwrap());
    entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension() == Some("md".as_ref()))
        .collect()
}

/// The text of a page without its code blocks.
fn prose(page: &Path) -> String {
    read(page).split("```").step_by(2).collect()
}

/// The anchor that GitHub gives a heading.
fn anchor_of(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

fn resolves(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    let is_heading = |line: &str| line.starts_with('#') && anchor_of(line) == anchor;
    target.exists() && (anchor.is_empty() || prose(&target).lines().any(is_heading))
}

#[test]
fn every_relative_link_resolves() {
    let mut links = Vec::new();
    for page in pages() {
        let text = prose(&page);
        let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        links
            .extend(targets.filter(|link| !link.contains("://")).map(|link| (page.clone(), link.to_owned())));
    }
    assert!(links.len() > 100, "only {} links found", links.len());
    links.retain(|(page, link)| !resolves(page, link));
    assert!(links.is_empty(), "broken links: {links:#?}");
}

#[test]
fn every_page_that_a_message_or_a_comment_names_exists() {
    let mut files = ["cluster.toml", "docs/configs/all-settings.toml", "docs/operations/alerts.yml"]
        .map(|file| root().join(file))
        .to_vec();
    sources(&root().join("bins"), &mut files);
    sources(&root().join("crates"), &mut files);
    let text: String = files.iter().map(read).collect();
    let words = text.split(|c: char| !c.is_alphanumeric() && !"/-_.#".contains(c));
    let named =
        words.filter(|word| word.starts_with("docs/") && (word.contains(".md") || word.contains(".toml")));
    let (found, missing): (Vec<_>, Vec<_>) =
        named.partition(|link| resolves(&root().join("README.md"), link.trim_end_matches('.')));
    assert!(missing.is_empty(), "these pages do not exist: {missing:#?}");
    assert!(found.len() > 100, "only {} names found", found.len());
}

#[test]
fn the_index_of_the_manual_leads_to_every_page() {
    for (folder, index) in [("", ""), ("operations/", ""), ("internals/", ""), ("redis/", "redis/")] {
        let docs = root().join("docs");
        let links = read(docs.join(index).join("README.md"));
        for page in pages().iter().filter(|page| page.parent() == Some(&docs.join(folder))) {
            let path = page.strip_prefix(docs.join(index)).unwrap();
            let is_listed =
                path == Path::new("README.md") || links.contains(&format!("]({})", path.display()));
            assert!(is_listed, "docs/{index}README.md lacks {}", path.display());
        }
    }
}

#[test]
fn the_index_lists_every_design_decision_with_its_title() {
    let folder = root().join("docs/internals/adr");
    let index = read(folder.join("README.md"));
    for page in pages().iter().filter(|page| page.starts_with(&folder) && !page.ends_with("README.md")) {
        let text = read(page);
        let title = text.lines().next().unwrap().trim_start_matches("# ");
        let link = format!("[{title}]({})", page.file_name().unwrap().display());
        assert!(index.contains(&link), "docs/internals/adr/README.md lacks {link}");
    }
}

#[test]
fn the_page_on_the_tests_lists_exactly_their_folders() {
    let entries = std::fs::read_dir(root().join("tests")).unwrap().map(|entry| entry.unwrap());
    let folders = entries.filter(|entry| entry.path().is_dir());
    let mut names: Vec<String> = folders.map(|folder| folder.file_name().into_string().unwrap()).collect();
    // Python leaves these beside the scripts.
    names.retain(|name| name != "__pycache__" && !name.starts_with('.'));
    names.sort_unstable();
    let page = read("tests/README.md");
    let listed: Vec<&str> =
        page.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next()).collect();
    assert_eq!(listed, names, "tests/README.md needs one row for each folder, sorted by name");
}

#[test]
fn a_link_needs_both_its_file_and_its_heading() {
    let readme = root().join("README.md");
    assert!(resolves(&readme, "docs/tutorial.md#n-r-and-w"));
    assert!(!resolves(&readme, "docs/tutorial.md#missing"));
    assert!(!resolves(&readme, "docs/missing.md"));
}
