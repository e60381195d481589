//! The inputs from which the fuzzers start: every kind of log as its raw bytes, and each edit of each kind.

use std::path::Path;

use super::EDITS;
use super::original::originals;

/// The seeds of the fuzz target `target`, each with a name for its file.
pub fn seeds(target: &str) -> Vec<(String, Vec<u8>)> {
    // `repair` reads the last record to keep before it reads the files.
    let prefix: &[u8] = if target == "repair" { &[5] } else { &[] };
    let mut seeds = Vec::new();
    for (nth, files) in (0..).zip(originals()) {
        let mut raw = vec![0];
        for (path, bytes) in files.iter().take(5) {
            raw.extend(file(path, bytes));
        }
        let edited = (0..EDITS).map(|edit| vec![1, nth, edit, 1, 2, 130, 126, 0, 3, 8, 1, 2, 3, 4]);
        for (number, seed) in edited.chain([raw, vec![1, nth]]).enumerate() {
            seeds.push((format!("seed-{nth}-{number:02}"), [prefix, &seed].concat()));
        }
    }
    seeds
}

/// A file as an input has it: its role, its length, its bytes without the zeros at the end, checksums as they are.
fn file(path: &Path, bytes: &[u8]) -> Vec<u8> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let index: u8 = name.get(..10).and_then(|digits| digits.parse().ok()).unwrap_or(1);
    let suffix = match path.extension().and_then(|suffix| suffix.to_str()) {
        Some("new") => 2,
        Some("free") => 3,
        _ => 0,
    };
    let filled = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let length = (filled as u16).to_le_bytes();
    [&[(index.clamp(1, 5) - 1) << 2 | suffix][..], &length, &bytes[..filled], &[0]].concat()
}
