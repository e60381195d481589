//! Compares output with a line of a transcript.

/// Whether `line` is `pattern`, where each `…` stands for anything.
pub fn matches(line: &str, pattern: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('…') else { return line == pattern };
    let Some(line) = line.strip_prefix(first) else { return false };
    (0..=line.len()).filter_map(|skipped| line.get(skipped..)).any(|tail| matches(tail, rest))
}
