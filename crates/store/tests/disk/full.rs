//! Writes on a disk that another program has filled.

use std::path::Path;
use std::sync::Arc;

use quorate_store::disk::{DiskSpace, SpaceLimits, publish_topology, read_topology, wal_dir};
use quorate_wal::testkit::SimIo;
use quorate_wal::{Io, Maintenance, Options, Wal};

#[test]
fn without_a_reserve_a_write_takes_the_space_of_spare_log_segments() {
    let (disk, dir) = (SimIo::new(0), Path::new("data"));
    let io: Arc<dyn Io> = Arc::new(disk.clone());
    io.create_dir(dir).unwrap();
    let options = Options::new(wal_dir(dir)).segment_bytes(4_096).maintenance(Maintenance::Inline);
    let (wal, _) = Wal::open(&options, Arc::clone(&io)).unwrap();
    for _ in 0..20 {
        wal.sync_to(wal.stage(1, &[&[7; 1_500]]).unwrap()).unwrap();
    }
    wal.checkpoint(wal.last_lsn());
    disk.set_capacity(Some(disk.used_bytes()));

    let space = DiskSpace::new(io, dir, SpaceLimits::new(4_096, 1_500));
    let publish = || publish_topology(&disk, dir, b"members");
    assert!(space.with_reserve(publish).unwrap_err().is_disk_full());
    space.retry_if_full(&wal, publish).unwrap();
    assert_eq!(read_topology(&disk, dir).unwrap().unwrap(), b"members");
}
