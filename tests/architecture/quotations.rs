//! An exception of the simulator or the checker quotes the words of the manual that permit it, in a comment such as
//! `// docs/cache.md: "Any key can vanish"`. A quotation begins a line, and ends with the first line that ends with a quotation mark.

use crate::sizes::sources;
use crate::{read, root};

/// `text` on one line, without emphasis, comment signs and the targets of links.
fn plain(text: &str) -> String {
    let mut parts = text.split("](");
    let first = parts.next().unwrap().to_owned();
    let text = parts.fold(first, |text, part| text + part.split_once(')').map_or(part, |(_, rest)| rest));
    text.replace(['[', '*', '#', '/'], "").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn the_manual_has_the_words_that_the_exceptions_of_the_checks_quote() {
    let mut files = Vec::new();
    sources(&root().join("crates/sim/src"), &mut files);
    sources(&root().join("crates/checker/src"), &mut files);
    let code: String = files.iter().map(read).collect();
    let quotations = code.match_indices("// docs/").map(|(at, _)| {
        let (page, rest) = code[at + "// ".len()..].split_once(": \"").unwrap();
        (page, plain(rest.split_once("\"\n").unwrap().0))
    });
    let (found, missing): (Vec<_>, Vec<_>) =
        quotations.partition(|(page, words)| plain(&read(page)).contains(words));
    assert!(missing.is_empty(), "the manual does not say: {missing:#?}");
    assert!(found.len() > 100, "only {} quotations were recognised", found.len());
}
