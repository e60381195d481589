//! The seeds and findings of the fuzz targets, on any toolchain: the same checks over the same bytes, so that neither can rot.
//!
//! `fuzz/src/lib.rs` says what is checked, and how to look for more.
#![expect(clippy::unwrap_used, reason = "a test that unwraps an error fails, as it should")]

#[path = "../../fuzz/src/lib.rs"]
mod fuzzed;

use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use quorate_wal::{Io, StdIo};

/// Says which input it was, if the check fails.
struct Named(String);

impl Drop for Named {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("the input was {}", self.0);
        }
    }
}

/// The bound on memory is the process's: one check at a time.
fn alone() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The inputs in the corpus of `target`, without the seeds that may have been written there.
fn findings(target: &str) -> Vec<(String, Vec<u8>)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(target);
    let names = if folder.exists() { StdIo.list(&folder).unwrap() } else { Vec::new() };
    let names = names.into_iter().filter(|name| !name.starts_with("seed-"));
    names.map(|name| (name.clone(), StdIo.read(&folder.join(name), 1 << 20).unwrap())).collect()
}

/// Checks the seeds and the findings of `target`. The repository keeps `kept` findings.
fn replay(target: &str, kept: usize, check: fn(&[u8])) {
    let _alone = alone();
    let seeds = fuzzed::seeds(target);
    assert!(seeds.len() > 50, "only {} seeds for {target}", seeds.len());
    let findings = findings(target);
    assert!(findings.len() >= kept, "only {} findings for {target}", findings.len());
    for (name, bytes) in seeds.into_iter().chain(findings) {
        let _input = Named(format!("{target}/{name}"));
        check(&bytes);
    }
}

#[test]
fn recovery_terminates_on_any_bytes_and_delivered_records_persist() {
    replay("recover", 3, fuzzed::recover);
}

#[test]
fn all_readers_of_changing_files_stop_at_the_same_record() {
    replay("replay", 0, fuzzed::replay);
}

#[test]
fn salvage_ends_and_a_cut_does_what_was_planned_or_nothing() {
    replay("repair", 3, fuzzed::repair);
}

#[test]
fn the_originals_that_edits_start_from_are_logs_without_fault_of_different_kinds() {
    let _alone = alone();
    let kinds: Vec<_> = fuzzed::originals().iter().map(|files| files.keys().len()).collect();
    assert_eq!(kinds, [1, 1, 1, 4, 4, 1, 3, 5]);
    for nth in 0..8 {
        fuzzed::recover(&[1, nth]);
        (0..fuzzed::EDITS).for_each(|edit| fuzzed::repair(&[3, 1, nth, edit, 0, 1, 130]));
    }
}
