//! What must hold whatever bytes lie in a log's directory: no panic, no hang, no memory beyond what the files justify,
//! nothing delivered that is gone later.
//!
//! Three functions of arbitrary bytes, for libFuzzer and, over the [`seeds()`] and the kept findings, for
//! `cargo test` (`tests/corpus` includes this file). The bytes are a [`LogImage`]: files of noise, or a real log with edits,
//! with checksums put right afterwards if the bytes say so; else nothing would ever get past the first checksum.
//!
//! They panic if something does not hold. To fuzz, write the seeds first. In `crates/wal/fuzz`:
//!
//! ```sh
//! cargo run --bin seeds
//! cargo +nightly fuzz run recover    # or replay, repair
//! ```

mod edit;
mod image;
mod input;
mod log;
mod memory;
mod original;
mod seeds;

use std::path::Path;
use std::sync::Arc;

use quorate_wal::repair::{Cut, Salvaged, plan, salvage, truncate};
use quorate_wal::testkit::SimIo;
use quorate_wal::{CorruptionProof, Error, Io, Lsn, TailState, inspect};

use image::LogImage;
use input::Input;
use log::{DIR, Delivered, open, segments};
pub use original::originals;
pub use seeds::seeds;

/// Kinds of edits.
pub const EDITS: u8 = edit::EDITS.len() as u8;

/// Recovery: opens what lies there, or refuses; continues writing, closes, opens again.
pub fn recover(bytes: &[u8]) {
    let image = LogImage::of(&mut Input::new(bytes));
    memory::assert_bounded(image.bytes(), || {
        let disk = image.disk();
        let before = disk.fork(0);
        let verdict = inspect::verify(&disk, Path::new(DIR));
        let (wal, recovery) = match open(&disk) {
            Ok(opened) => opened,
            Err(refusal) => {
                assert!(!matches!(verdict, Ok(Some(_))), "verified, but {refusal}");
                return assert!(segments(&before) == segments(&disk), "{refusal}, and yet changed");
            }
        };
        let delivered = Delivered::from(&recovery);
        log::assert_agrees(verdict, &recovery, &delivered);
        if delivered.error().is_none() {
            delivered.assert_readable(&wal);
        } else {
            log::read_near_both_ends(&wal);
        }
        log::assert_untouched(&before, &disk);
        let appended = log::append_some(&wal, recovery.last_lsn());
        let pin = wal.retain("all", recovery.oldest_lsn()).expect("nothing was recycled");
        let stored = wal.store_checkpoint(recovery.last_lsn()).expect("a disk that works");
        wal.close().expect("a disk that works");
        drop((wal, pin));
        let (wal, recovery) = open(&disk).expect("it was open before");
        assert_eq!(recovery.resume_lsn(), stored.next());
        Delivered::from(&recovery).assert_continues(&delivered, &appended);
        // Recycles everything, then appends again.
        wal.checkpoint(recovery.last_lsn());
        wal.recycle().expect("a disk that works");
        log::append_some(&wal, recovery.last_lsn());
    });
}

/// Replay: a log is open, and its files change during the read. Every reader stops at the same place, for the same reason.
pub fn replay(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let from = Lsn::new(u64::from(input.byte() % 8));
    let image = LogImage::edited(&mut input);
    memory::assert_bounded(image.bytes(), || {
        let disk = image.original();
        let (wal, recovery) = open(&disk).expect("a log without fault");
        // The index is built before the change for some inputs, and after it for the others.
        if from.get().is_multiple_of(2) {
            log::read_near_both_ends(&wal);
        }
        image.put_on(&disk);
        log::read_near_both_ends(&wal);
        let Ok(plain) = recovery.replay(from) else { return };
        let plain = Delivered::all(plain, |replay| log::owned(replay.next_record()));
        let ahead = recovery.replay_ahead(from).expect("as without");
        let ahead = Delivered::all(ahead, |replay| log::owned(replay.next_record()));
        assert_eq!(plain, ahead, "reading ahead differs");
        if let Ok(tail) = wal.tail(from) {
            let tail = Delivered::all(tail, |tail| log::owned(tail.try_next()));
            assert!(
                tail.is_prefix_of_or_equal(&plain) || plain.is_prefix_of_or_equal(&tail),
                "{tail:?} and {plain:?}"
            );
        }
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        if let Ok(Some(replay)) = inspect::records(&io, Path::new(DIR), from) {
            Delivered::all(replay, |replay| log::owned(replay.next_record()));
        }
    });
}

/// Repair: everything that reads a damaged log, and the cut.
pub fn repair(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let last = Lsn::new(input.number());
    let image = LogImage::of(&mut input);
    memory::assert_bounded(image.bytes(), || {
        let disk = image.disk();
        log::look_at_everything(&disk);
        let (salvaged, gaps) = salvaged(&disk);
        match inspect::verify(&disk, Path::new(DIR)) {
            // Salvage also reads the unconfirmed frames after a torn one.
            Ok(Some(sound)) if matches!(sound.tail, TailState::Torn { .. }) => {}
            Ok(_) => assert_eq!(gaps, 0, "a gap in a sound log"),
            Err(fault) => assert!(gaps > 0 || hides_no_record(&fault), "no gap, but {fault}"),
        }
        log::add_checkpoint(&disk);
        let planned = plan(&disk, Path::new(DIR), last);
        match (planned, truncate(&disk, Path::new(DIR), last)) {
            (Ok(planned), Ok(cut)) => assert_cut(&disk, &planned, &cut, &salvaged),
            (Err(planned), Err(refused)) => assert_eq!(planned.to_string(), refused.to_string()),
            (planned, cut) => panic!("planned {planned:?}, came to {cut:?}"),
        }
    });
}

/// Whether `fault` is damage after the last record that its segment had, such as in the seal.
fn hides_no_record(fault: &Error) -> bool {
    let Error::Corrupt(found) = fault else { return false };
    matches!(found.proof, CorruptionProof::Successor { last, .. } if last == found.after_lsn)
}

/// The intact records and the number of gaps. Salvage must terminate; a failure to start counts as a gap.
fn salvaged(disk: &SimIo) -> (Delivered, usize) {
    let bytes: usize =
        disk.paths().iter().filter_map(|path| disk.contents(path)).map(|file| file.len()).sum();
    let mut delivered = Delivered::default();
    let Ok(mut intact) = salvage(Arc::new(disk.clone()), Path::new(DIR)) else { return (delivered, 1) };
    let mut gaps = 0;
    while let Some(found) = intact.next_item() {
        match found {
            Salvaged::Record(record) => delivered.push(&record),
            Salvaged::Gap(_) => gaps += 1,
            other => panic!("nobody judges {other:?} yet"),
        }
        assert!(delivered.len() + gaps <= 16 + bytes, "more items than bytes");
    }
    (delivered, gaps)
}

fn assert_cut(disk: &SimIo, planned: &Cut, cut: &Cut, salvaged: &Delivered) {
    assert_eq!(planned, cut);
    assert!(cut.aside.iter().all(|(_, to)| disk.contents(to).is_some()), "the evidence stays");
    let (_wal, recovery) = open(disk).unwrap_or_else(|error| panic!("cut, and yet {error}"));
    assert_eq!(recovery.last_lsn(), cut.last_lsn);
    assert!(recovery.resume_lsn() <= cut.last_lsn.next(), "the checkpoint covers a future record");
    let delivered = Delivered::from(&recovery);
    delivered.assert_within(salvaged);
    assert!(delivered.error().is_none_or(|error| matches!(error, Error::Corrupt(_))));
}
