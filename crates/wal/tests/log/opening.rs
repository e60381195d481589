//! The cost of opening a log with large segments, and of keeping an idle one.

use quorate_wal::testkit::SimIo;
use quorate_wal::{CorruptionProof, Error, Io, Lsn, Options, Wal};

use crate::{DIR, append, options, records, segment, shared};

fn large() -> Options {
    options().segment_bytes(5 << 20).staged_bytes_max(5 << 20)
}

/// Record `lsn` is 10,000 times its lowest byte.
fn payload(lsn: u64) -> Vec<u8> {
    vec![lsn as u8; 10_000]
}

/// The disk after a crash of a process that had appended `count` records, each in its own frame.
fn killed_after(count: u64) -> SimIo {
    let disk = SimIo::new(1);
    let (wal, _) = Wal::open(&large(), shared(&disk)).unwrap();
    for lsn in 1..=count {
        append(&wal, &payload(lsn));
    }
    drop(wal);
    disk.kill();
    disk
}

#[test]
fn a_replay_begins_at_any_record_of_the_scanned_segment() {
    let disk = killed_after(30);
    let (_wal, recovery) = Wal::open(&large(), shared(&disk)).unwrap();
    for from in 1..=31 {
        let (mut plain, mut ahead) = (Vec::new(), Vec::new());
        let note = |all: &mut Vec<_>, record: quorate_wal::Record<'_>| {
            all.push((record.lsn.get(), record.payload.to_vec()));
            Ok::<(), Error>(())
        };
        recovery.replay(Lsn::new(from)).unwrap().for_each(|record| note(&mut plain, record)).unwrap();
        recovery.replay_ahead(Lsn::new(from)).unwrap().for_each(|record| note(&mut ahead, record)).unwrap();
        let expected: Vec<_> = (from..=30).map(|lsn| (lsn, payload(lsn))).collect();
        assert!(plain == expected && ahead == expected, "from {from}");
    }
}

#[test]
fn a_replay_of_the_tail_does_not_read_the_start_of_the_segment_again() {
    let disk = killed_after(30);
    let (_wal, recovery) = Wal::open(&large(), shared(&disk)).unwrap();
    disk.fail_reads_at(segment(1), 200_000);
    let from = Lsn::new(28);
    assert_eq!(recovery.replay(from).unwrap().next_record().unwrap().unwrap().lsn, from);
    assert_eq!(recovery.replay_ahead(from).unwrap().next_record().unwrap().unwrap().lsn, from);
    assert!(matches!(records(&recovery), Err(Error::Io { .. })));
}

#[test]
fn the_only_proof_of_damage_is_found_wherever_it_lies_in_a_read() {
    // The first read ends 1 MiB after the first frame's start; the second frame moves across that in steps of 8.
    for bytes in ((1 << 20) - 240..(1 << 20) + 8).step_by(8) {
        let disk = SimIo::new(1);
        let (wal, _) = Wal::open(&large(), shared(&disk)).unwrap();
        append(&wal, &vec![7; bytes - 5]);
        append(&wal, b"confirm");
        drop(wal);
        disk.kill();
        disk.flip_bit(segment(1), 128 + 28, 0);
        let Err(Error::Corrupt(found)) = Wal::open(&large(), shared(&disk)) else { panic!("{bytes}") };
        let offset = 128 + 32 + bytes as u64;
        assert_eq!(found.proof, CorruptionProof::Witness { offset, durable: Lsn::new(1) });
    }
}

#[test]
fn opening_keeps_the_prepared_segment_for_the_next_rotation() {
    let disk = killed_after(200);
    assert_eq!(disk.list(DIR.as_ref()).unwrap(), ["0000000001.seg", "0000000002.seg"]);
    let (wal, _) = Wal::open(&large(), shared(&disk)).unwrap();
    assert_eq!(disk.list(DIR.as_ref()).unwrap(), ["0000000001.seg", "0000000002.free", "0000000002.seg"]);
    disk.set_capacity(Some(disk.used_bytes()));
    while wal.stats().segments < 3 {
        append(&wal, &payload(0));
    }
    assert_eq!(disk.list(DIR.as_ref()).unwrap(), ["0000000001.seg", "0000000002.seg", "0000000003.seg"]);
}

#[test]
fn power_may_fail_at_any_change_while_the_prepared_segment_becomes_a_spare() {
    let open = killed_after(417);
    // The next record does not fit: the power fails after the seal, before the next header.
    let sealed = SimIo::new(1);
    let (wal, _) = Wal::open(&large(), shared(&sealed)).unwrap();
    for lsn in 1..=417 {
        append(&wal, &payload(lsn));
    }
    sealed.cut_power_after(3);
    assert!(wal.append(1, &[&payload(418)]).unwrap().wait().is_err());
    drop(wal);
    sealed.cut_power();
    assert_eq!(sealed.contents(segment(1)).unwrap()[128 + 417 * 10_040 + 27], 2, "the kind of a seal");

    for log in [open, sealed] {
        for changes in (1..).step_by(crate::tally::size(3, 1)) {
            let disk = log.fork(changes);
            disk.cut_power_after(changes);
            let is_done = Wal::open(&large(), shared(&disk)).is_ok();
            for left in disk.crash_states(3).take(crate::tally::size(1, 8)) {
                let (_wal, recovery) = Wal::open(&large(), shared(&left)).unwrap();
                assert_eq!(records(&recovery).unwrap().len(), 417, "after {changes} changes");
            }
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn checkpoints_and_idleness_touch_the_disk_only_once_per_finished_segment() {
    let disk = SimIo::new(1);
    let (wal, _) = Wal::open(&options(), shared(&disk)).unwrap();
    while wal.stats().segments < 2 {
        append(&wal, &[3; 200]);
    }
    wal.note_idle();
    let before = disk.operations();
    for _ in 0..100 {
        wal.checkpoint(wal.last_lsn());
        wal.note_idle();
    }
    assert_eq!(disk.operations() - before, 2, "one rename, one sync of the directory");
}
