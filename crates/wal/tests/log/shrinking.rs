//! Segments that shrink with the free space of the disk.

use quorate_wal::Wal;
use quorate_wal::testkit::SimIo;

use crate::{options, records, shared};

/// Each large record finds a prepared segment that is too small for it.
const RECORD_BYTES: [usize; 5] = [60_000, 200_000, 10, 30_000, 120_000];

/// Returns how many records were acknowledged.
fn append_on_a_small_disk(disk: &SimIo) -> usize {
    disk.tell_room();
    disk.set_capacity(Some(700 << 10));
    let Ok((wal, _)) = Wal::open(&options().segment_bytes(1 << 20).shrink_segments(), shared(disk)) else {
        return 0;
    };
    let append = |bytes: &&usize| wal.stage(1, &[&vec![7; **bytes]]).and_then(|lsn| wal.sync_to(lsn)).is_ok();
    RECORD_BYTES.iter().take_while(append).count()
}

#[test]
fn a_disk_smaller_than_a_segment_takes_records_and_keeps_them_through_a_power_cut_at_any_step() {
    let whole = SimIo::new(0);
    assert_eq!(append_on_a_small_disk(&whole), RECORD_BYTES.len());
    for step in 1..=whole.operations() {
        let disk = SimIo::new(step);
        disk.cut_power_after(step);
        let acknowledged = append_on_a_small_disk(&disk);
        disk.cut_power();
        disk.end_faults();
        let (_wal, recovery) = Wal::open(&options().segment_bytes(1 << 20), shared(&disk)).unwrap();
        let found: Vec<usize> = records(&recovery).unwrap().iter().map(|record| record.2.len()).collect();
        assert!(found.starts_with(&RECORD_BYTES[..acknowledged]), "step {step}: {found:?}");
    }
}

#[test]
fn removing_the_spares_frees_their_space_and_the_log_goes_on() {
    let disk = SimIo::new(0);
    let (wal, _) = crate::open(&disk).unwrap();
    let append = || (0..20).for_each(|_| wal.sync_to(wal.stage(1, &[&[7; 1_500]]).unwrap()).unwrap());
    append();
    wal.checkpoint(wal.last_lsn());
    let before = disk.used_bytes();
    wal.remove_spares();
    assert_eq!(before - disk.used_bytes(), 4 * 4096);
    append();
    assert_eq!(wal.durable_lsn().get(), 40);
}
