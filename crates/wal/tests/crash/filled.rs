//! Real file systems that a log or another program fills. Each refuses other operations when it is full.

use std::path::{Path, PathBuf};
use std::process::Command;

use libtest_mimic::Failed;
use quorate_wal::io::OpenMode;
use quorate_wal::{Error, Io, Lsn, Options, Recovery, StdIo, Wal};

use crate::cases::{Outcome, passed, skip_unless};
use crate::disk::Mount;
use crate::folder::Folder;
use crate::namespace;
use crate::settings::Settings;
use crate::tools::{poll, tool};

/// The smallest XFS that can be made.
const IMAGE_BYTES: u64 = 300 << 20;
const SEGMENT_BYTES: u64 = 256 << 10;

pub fn logs_get_off_a_full_xfs(_: &Settings) -> Result<Outcome, Failed> {
    on_file_system("mkfs.xfs")
}

pub fn logs_get_off_a_full_ext4(_: &Settings) -> Result<Outcome, Failed> {
    on_file_system("mkfs.ext4")
}

pub fn logs_get_off_a_full_btrfs(_: &Settings) -> Result<Outcome, Failed> {
    on_file_system("mkfs.btrfs")
}

fn on_file_system(mkfs: &str) -> Result<Outcome, Failed> {
    skip_unless!(namespace::has("--mount"));
    skip_unless!(tool(Command::new(mkfs).arg("-V")));
    let folder = Folder::make()?;
    let (image, point) = (folder.path().join("image"), folder.path().join("disk"));
    StdIo.open(&image, OpenMode::Create)?.write_all_at(&[0], IMAGE_BYTES - 1)?;
    tool(Command::new(mkfs).arg("-q").arg(&image))?;
    let mount = Mount::image(&point, &image);
    if let Err(why) = mount {
        folder.done()?;
        return crate::cases::skipped(why);
    }
    let disk = Disk(point);
    let mut records = 0;
    for kib in [1500, 2900, 6400] {
        records += a_log_fills_the_disk(&disk, kib << 10)?;
    }
    another_program_fills_the_disk(&disk)?;
    drop(mount);
    folder.done()?;
    passed(format!("{records} records filled it"))
}

struct Disk(PathBuf);

impl Disk {
    /// Empties the disk, and takes all of it but about `bytes`.
    fn leave(&self, bytes: u64) -> Result<(), Failed> {
        tool(Command::new("find").arg(&self.0).args(["-mindepth", "1", "-delete"]))?;
        // XFS and btrfs free the blocks of removed files later.
        let is_empty = || {
            StdIo.sync_file_system(&self.0).is_ok()
                && StdIo.free_bytes(&self.0).is_some_and(|free| free > IMAGE_BYTES / 2)
        };
        assert!(poll(is_empty), "{:?} bytes are free", StdIo.free_bytes(&self.0));
        StdIo.open(&self.0.join("other"), OpenMode::Create)?;
        let taken = StdIo.free_bytes(&self.0).ok_or("no free space is reported")? - bytes;
        tool(Command::new("fallocate").args(["-l", &taken.to_string()]).arg(self.0.join("ballast")))?;
        Ok(())
    }

    /// Takes every block that is free.
    fn fill(&self) -> Result<(), Failed> {
        let file = StdIo.open(&self.0.join("other"), OpenMode::ReadWrite)?;
        for bytes in [1 << 20, 4096] {
            let piece = vec![1; bytes];
            let refusal = loop {
                if let Err(error) = file.write_all_at(&piece, file.len()?).and_then(|()| file.sync_data()) {
                    break error;
                }
            };
            assert_eq!(refusal.kind(), std::io::ErrorKind::StorageFull);
        }
        Ok(())
    }
}

fn payload(lsn: Lsn) -> Vec<u8> {
    lsn.get().to_le_bytes().repeat(500)
}

fn append(wal: &Wal) -> Result<Lsn, Error> {
    wal.append(1, &[&payload(wal.last_lsn().next())])?.wait()
}

/// Opens the log, and checks that it has the records after its checkpoint up to `durable`.
fn reopen(options: &Options, durable: Lsn) -> Result<(Wal, Recovery), Failed> {
    let (wal, recovery) = Wal::open(&options.clone().at_least(durable), StdIo::shared())?;
    let mut next = recovery.resume_lsn();
    recovery.replay(next)?.for_each::<Error>(|record| {
        assert!(record.lsn == next && record.payload == payload(next), "record {next} has changed");
        next = next.next();
        Ok(())
    })?;
    assert_eq!(next, recovery.last_lsn().next());
    Ok((wal, recovery))
}

/// Appends until a record has to wait for space, and returns that one.
fn append_until_full(wal: &Wal) -> Result<Lsn, Failed> {
    loop {
        match append(wal) {
            Ok(_) => {}
            Err(Error::NoRoom { .. }) => return Ok(wal.last_lsn()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// The log is opened and drained three times. At last it goes on without a restart when another file is removed.
fn a_log_fills_the_disk(disk: &Disk, free_bytes: u64) -> Result<u64, Failed> {
    disk.leave(free_bytes)?;
    let options = Options::new(disk.0.join("log"));
    let (mut wal, _) = Wal::open(&options, StdIo::shared())?;
    for _ in 0..3 {
        append_until_full(&wal)?;
        let durable = wal.durable_lsn();
        drop(wal);
        (wal, _) = reopen(&options, durable)?;
        assert_eq!(wal.store_checkpoint(durable)?, durable);
        wal.recycle()?;
        assert!(wal.stats().segments <= 2, "{:?}", wal.stats());
    }
    let waiting = append_until_full(&wal)?;
    StdIo.remove(&disk.0.join("ballast"))?;
    assert!(poll(|| wal.sync_to(waiting).is_ok()), "{:?}", wal.sync_to(waiting));
    wal.close()?;
    reopen(&options, waiting)?;
    Ok(waiting.get())
}

/// Logs of several lengths, whose directories take a new name more or less easily. The disk is filled again before each step.
fn another_program_fills_the_disk(disk: &Disk) -> Result<(), Failed> {
    disk.leave(30 << 20)?;
    let mut logs = Vec::new();
    for segments in 1..=6 {
        let options = Options::new(disk.0.join(segments.to_string())).segment_bytes(SEGMENT_BYTES);
        let (wal, _) = Wal::open(&options, StdIo::shared())?;
        (0..segments * 60).try_for_each(|_| append(&wal).map(drop))?;
        logs.push((options, wal));
    }
    for (options, wal) in logs {
        let (last, pin) = (wal.last_lsn(), wal.retain("reader", Lsn::new(1))?);
        for lsn in [1, 2, last.get() - 1].map(Lsn::new) {
            disk.fill()?;
            assert_eq!(wal.store_checkpoint(lsn)?, lsn);
        }
        disk.fill()?;
        drop(pin);
        wal.recycle()?;
        assert_eq!(wal.stats().segments, 1);
        wal.remove_spares();
        disk.fill()?;
        wal.close()?;
        for _ in 0..3 {
            disk.fill()?;
            let (wal, recovery) = reopen(&options, last)?;
            assert_eq!(recovery.resume_lsn(), last);
            disk.fill()?;
            wal.close()?;
        }
        assert!(bytes_in(options.dir())? <= 2 * SEGMENT_BYTES + StdIo.reserve_bytes(options.dir()));
    }
    Ok(())
}

fn bytes_in(dir: &Path) -> std::io::Result<u64> {
    StdIo.list(dir)?.iter().map(|name| StdIo.open(&dir.join(name), OpenMode::Read)?.len()).sum()
}
