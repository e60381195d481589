//! Damage in records that the caller has in a checkpoint.

use quorate_wal::testkit::SimIo;
use quorate_wal::{Error, Lsn, Wal};

use crate::{append, new_log, options, segment, shared};

const RECORDS: u8 = 40;

/// A closed log of three segments, in which each record consists of its LSN.
fn log() -> SimIo {
    let (disk, wal) = new_log(1);
    for lsn in 1..=RECORDS {
        append(&wal, &[lsn; 200]);
    }
    wal.close().unwrap();
    disk
}

/// Checks that all records after `spent` are replayed, and returns whether damage was reported.
fn replay_after(disk: &SimIo, spent: u8) -> Result<bool, Error> {
    let (lsn, mut found) = (Lsn::new(spent.into()), Vec::new());
    let (_wal, recovery) = Wal::open(&options().at_least(lsn).spent_through(lsn), shared(disk))?;
    recovery.replay(lsn.next())?.for_each(|record| {
        found.push(record.payload[0]);
        Ok::<(), Error>(())
    })?;
    assert_eq!(found, (spent + 1..=RECORDS).collect::<Vec<_>>());
    Ok(recovery.skipped_damage().is_some())
}

#[test]
fn a_flipped_bit_stops_a_replay_only_if_its_record_is_needed_also_at_the_next_open() {
    let log = log();
    for (damaged, spent) in
        (1..=RECORDS).flat_map(|damaged| [damaged - 1, damaged, RECORDS].map(move |spent| (damaged, spent)))
    {
        let disk = log.fork(1);
        for path in (1..=3).map(segment) {
            if let Some(at) = disk.contents(&path).unwrap().windows(200).position(|it| it == [damaged; 200]) {
                disk.flip_bit(&path, at as u64 + 100, 0);
            }
        }
        for is_first in [true, false] {
            match replay_after(&disk, spent) {
                Ok(is_reported) if damaged <= spent => assert!(is_reported || !is_first || damaged < 35),
                Err(Error::Corrupt(_)) if damaged > spent => {}
                other => panic!("record {damaged} is damaged, and {spent} are spent: {other:?}"),
            }
        }
    }
}

#[test]
fn a_broken_chain_of_segments_is_set_aside_only_if_they_are_spent() {
    let faults: [fn(&SimIo); 3] = [
        |disk| disk.flip_bit(segment(2), 20, 0),
        |disk| disk.set_contents(segment(2), Vec::new()),
        |disk| disk.vanish(segment(2)),
    ];
    for fault in faults {
        let disk = log();
        fault(&disk);
        let (paths, oldest) = (disk.paths(), disk.contents(segment(1)));
        assert!(matches!(replay_after(&disk, 20), Err(Error::Corrupt(_) | Error::Missing { .. })));
        assert_eq!(disk.paths(), paths);
        assert_eq!([35, 35].map(|spent| replay_after(&disk, spent).unwrap()), [true, false]);
        assert_eq!(disk.contents("/log/0000000001.damaged"), oldest);
    }
}
