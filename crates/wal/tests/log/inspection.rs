//! Looking at a log from outside, while it is in use and when it is damaged.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_wal::inspect::{self, SegmentState};
use quorate_wal::testkit::SimIo;
use quorate_wal::{Error, FrameKind, Lsn, TailState, Wal};

use crate::intercept::{Call, intercept};
use crate::{DIR, append, new_log, segment, shared};

#[test]
fn a_log_in_use_is_listed_verified_and_dumped_without_its_lock() {
    let (disk, wal) = new_log(1);
    for number in 0..100_u8 {
        append(&wal, &[number; 60]);
    }
    let files = inspect::segments(&disk, DIR.as_ref()).unwrap();
    assert_eq!(files.iter().map(|file| file.index).collect::<Vec<_>>(), [1, 2, 3, 4]);
    assert!(files.iter().all(|file| file.bytes == 4096));
    let SegmentState::Begun(header) = &files[1].state else { panic!("{files:?}") };
    assert_eq!((header.index, header.log_id), (2, wal.log_id()));
    assert_eq!(files[3].state, SegmentState::Prepared);

    let verdict = inspect::verify(&disk, DIR.as_ref()).unwrap().expect("a log");
    assert_eq!((verdict.oldest_lsn, verdict.last_lsn), (Lsn::new(1), Lsn::new(100)));
    assert_eq!((verdict.witnessed_lsn, verdict.tail), (Lsn::new(99), TailState::Open));
    assert_eq!(verdict.segments.iter().map(|segment| segment.records).sum::<u64>(), 100);

    let mut replay = inspect::records(&shared(&disk), DIR.as_ref(), Lsn::new(99)).unwrap().expect("a log");
    assert_eq!(replay.next_record().unwrap().unwrap().payload, [98; 60]);
    assert_eq!(replay.next_record().unwrap().unwrap().lsn, Lsn::new(100));
    assert!(replay.next_record().unwrap().is_none());
    assert_eq!(append(&wal, b"undisturbed"), Lsn::new(101));
}

#[test]
fn frames_show_their_places_kinds_and_records() {
    let (disk, wal) = new_log(1);
    let batch: [(u8, &[&[u8]]); 2] = [(7, &[b"one"]), (8, &[b"two"])];
    wal.append_batch(batch).unwrap().wait().unwrap();
    wal.close().unwrap();
    let mut frames = inspect::frames(&disk, DIR.as_ref(), 1).unwrap();
    let frame = frames.next_frame().unwrap().unwrap();
    assert_eq!((frame.offset, frame.header.kind, frame.header.count), (128, FrameKind::Records, 2));
    let records: Vec<_> = frame.records().map(|r| (r.lsn.get(), r.kind, r.payload)).collect();
    assert_eq!(records, [(1, 7, &b"one"[..]), (2, 8, b"two")]);
    let close = frames.next_frame().unwrap().unwrap();
    assert_eq!((close.header.kind, close.header.durable_lsn), (FrameKind::Close, Lsn::new(2)));
    assert!(frames.next_frame().unwrap().is_none());
}

#[test]
fn verify_finds_what_opening_would_and_in_old_segments_too() {
    let (disk, wal) = new_log(1);
    for number in 0..100_u8 {
        append(&wal, &[number; 60]);
    }
    drop(wal);
    disk.kill();
    disk.flip_bit(segment(1), 3000, 0);
    let Err(Error::Corrupt(at)) = inspect::verify(&disk, DIR.as_ref()) else { panic!("went unnoticed") };
    assert_eq!(at.path.to_str(), Some(&segment(1)[..]));
    assert!(at.offset <= 3000 && at.offset + 104 > 3000);
    disk.vanish(segment(2));
    assert!(matches!(inspect::verify(&disk, DIR.as_ref()), Err(Error::Missing { segment: 2, .. })));
}

#[test]
fn where_there_is_no_log_there_is_no_verdict() {
    let disk = SimIo::new(1);
    disk.set_contents("/log/README", b"not a segment".to_vec());
    assert_eq!(inspect::verify(&disk, DIR.as_ref()).unwrap(), None);
    assert!(inspect::segments(&disk, DIR.as_ref()).unwrap().is_empty());
}

/// What a log in use does between two reads of somebody who looks at it.
const CHANGES: [fn(&Wal); 4] = [
    |wal| fill(wal, 1),
    |wal| {
        fill(wal, 1);
        wal.note_idle();
    },
    // Through two segments.
    |wal| fill(wal, 80),
    |wal| {
        wal.checkpoint(wal.last_lsn());
        fill(wal, 80);
    },
];

fn fill(wal: &Wal, records: usize) {
    for _ in 0..records {
        append(wal, &[7; 60]);
    }
}

#[test]
fn a_log_that_changes_at_any_read_of_it_is_sound_and_read_up_to_where_it_was() {
    let mut looks = 0;
    for change in CHANGES {
        for nth in 1.. {
            let (disk, wal) = new_log(nth);
            fill(&wal, 100);
            wal.note_idle();
            let before = wal.last_lsn();
            let reads = Arc::new(AtomicU64::new(0));
            let (writer, count) = (wal.clone(), Arc::clone(&reads));
            let busy = intercept(&disk, move |call| {
                if matches!(call, Call::Read) && count.fetch_add(1, Ordering::Relaxed) + 1 == nth {
                    change(&writer);
                }
                Ok(())
            });
            let verdict = inspect::verify(&*busy, DIR.as_ref());
            let verdict = verdict.unwrap_or_else(|error| panic!("read {nth}: {error}")).expect("a log");
            assert!(verdict.last_lsn >= before && verdict.tail == TailState::Open, "read {nth}: {verdict:?}");
            looks += 1;
            if reads.load(Ordering::Relaxed) < nth {
                break;
            }
        }
    }
    assert!(looks > 20, "{looks}");
}

#[test]
fn a_frame_that_is_being_written_is_no_torn_tail_and_one_that_stays_cut_short_is() {
    let record: fn(&Wal) = |wal| {
        append(wal, &[2; 600]);
    };
    for (last_frame, missing) in [(record, 400), (Wal::note_idle, 4)] {
        let (disk, wal) = new_log(1);
        append(&wal, &[1; 60]);
        last_frame(&wal);
        let whole = disk.contents(segment(1)).unwrap();
        let mut cut = whole.clone();
        let end = cut.iter().rposition(|byte| *byte != 0).expect("two frames");
        cut[end + 1 - missing..].fill(0);
        drop(wal);
        disk.kill();
        // What is there before the directory is listed for the `nth` time, and from then on.
        let tail = |nth: u64, then: &[u8]| {
            disk.set_contents(segment(1), cut.clone());
            let (disk, then, lists) = (disk.clone(), then.to_vec(), AtomicU64::new(0));
            let written = disk.clone();
            let busy = intercept(&disk, move |call| {
                if matches!(call, Call::List(_)) && lists.fetch_add(1, Ordering::Relaxed) + 1 == nth {
                    written.set_contents(segment(1), then.clone());
                }
                Ok(())
            });
            inspect::verify(&*busy, DIR.as_ref()).unwrap().expect("a log").tail
        };
        assert_eq!([tail(2, &whole), tail(3, &whole)], [TailState::Open; 2]);
        assert!(matches!(tail(2, &cut), TailState::Torn { .. }));
    }
}
