//! The nearest known name to a misspelt one.

use strsim::osa_distance as distance;

/// The nearest of `known` to `written`, if it is near enough to be meant.
///
/// Near: at most a third of the longer name's letters have to be changed, added, dropped or swapped.
pub(super) fn nearest<'a>(written: &str, known: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let written = written.to_ascii_lowercase();
    known
        .into_iter()
        .map(|name| (distance(&written, &name.to_ascii_lowercase()), name))
        .filter(|(edits, name)| *edits * 3 <= written.chars().count().max(name.chars().count()))
        .min()
        .map(|(_, name)| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_name_finds_its_neighbour_and_a_foreign_one_finds_none() {
        let known = ["read_repair", "hinted_handoff", "n", "read", "write"];
        assert_eq!(nearest("raed_repair", known).as_deref(), Some("read_repair"));
        assert_eq!(nearest("hinted-handof", known).as_deref(), Some("hinted_handoff"));
        assert_eq!(nearest("wrtie", known).as_deref(), Some("write"));
        assert_eq!(nearest("Read", known).as_deref(), Some("read"));
        assert_eq!(nearest("colour", known), None);
    }

    #[test]
    fn a_swap_of_neighbours_is_one_edit() {
        assert_eq!(distance("abcd", "abdc"), 1);
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(distance("kitten", "sitting"), 3);
    }
}
