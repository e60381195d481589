//! Appends to the log on a real disk, each writer waiting for its own before the next, and reads: `cargo bench -p quorate-wal`.
//! It writes below the target directory, or below `WAL_BENCH_DIR`.
//!
//! This program has the same name as the one for the other steps of a write in Quorate, so that `--bench write_path` runs both.

#![expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]

use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use criterion::measurement::WallTime;
use criterion::{BenchmarkGroup, Criterion, Throughput};
use quorate_wal::testkit::SplitMix;
use quorate_wal::{Error, Lsn, Options, StdIo, SyncPolicy, Wal};

const MEASURED_FOR: Duration = Duration::from_secs(2);
const PAYLOAD: usize = 256;
const SEGMENT_BYTES: u64 = 8 << 20;
const BATCH: u64 = 100;
/// `cargo test` runs each case once, with fewer records.
const SCALE: u64 = if cfg!(debug_assertions) { 1 } else { 100 };
/// The records of the log that is read.
const RECORDS: u64 = 1000 * SCALE;
/// The appends that a new log is timed for.
const FIRST_APPENDS: u64 = 128 * SCALE;

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let below = std::env::var_os("WAL_BENCH_DIR").map_or(env!("CARGO_TARGET_TMPDIR").into(), PathBuf::from);
    eprintln!("The logs are written below {}. Set WAL_BENCH_DIR to measure another disk.", below.display());
    let policies = [
        ("always", SyncPolicy::Always),
        ("interval", SyncPolicy::Interval { every: Duration::from_millis(10) }),
        ("os", SyncPolicy::Os),
    ];
    let mut group = criterion.benchmark_group("wal");
    group.measurement_time(MEASURED_FOR).warm_up_time(MEASURED_FOR / 4).sample_size(10);
    group.throughput(Throughput::Elements(1));
    for (name, policy) in policies {
        for writers in [1, 8, 64] {
            let dir = folder(&below);
            let options = Options::new(dir.path()).sync(policy).segment_bytes(SEGMENT_BYTES);
            let (wal, _) = Wal::open(&options, StdIo::shared()).expect("an empty folder");
            let name = format!("append/sync={name}/writers={writers}/payload={PAYLOAD}");
            group.bench_function(name, |b| b.iter_custom(|appends| appending(&wal, writers, appends)));
            wal.close().expect("the disk works");
        }
    }
    new_logs(&mut group, &below);
    batches(&mut group, &below);
    reads(&mut group, &below);
    group.finish();
    criterion.final_summary();
}

fn folder(below: &Path) -> tempfile::TempDir {
    std::fs::create_dir_all(below).and_then(|()| tempfile::tempdir_in(below)).expect("a temporary folder")
}

fn open(dir: &Path) -> Wal {
    Wal::open(&Options::new(dir), StdIo::shared()).expect("an empty folder").0
}

/// The first durable appends of a log with the default options, whose segments grow meanwhile.
fn new_logs(group: &mut BenchmarkGroup<'_, WallTime>, below: &Path) {
    group.throughput(Throughput::Elements(FIRST_APPENDS));
    for writers in [1, 8, 64] {
        let once = |_| appending(&open(folder(below).path()), writers, FIRST_APPENDS);
        let name = format!("new_log/writers={writers}/payload={PAYLOAD}");
        group.bench_function(name, |b| b.iter_custom(|logs| (0..logs).map(once).sum()));
    }
}

fn append_batch(wal: &Wal) -> Lsn {
    let parts: &[&[u8]] = &[&[7; PAYLOAD]];
    wal.append_batch((0..BATCH).map(|_| (1, parts))).and_then(|append| append.wait()).expect("the disk works")
}

fn batches(group: &mut BenchmarkGroup<'_, WallTime>, below: &Path) {
    let dir = folder(below);
    let wal = open(dir.path());
    group.throughput(Throughput::Elements(BATCH));
    let name = format!("batch/records={BATCH}/payload={PAYLOAD}");
    group.bench_function(name, |b| b.iter(|| wal.checkpoint(append_batch(&wal))));
}

/// Both read from the page cache.
fn reads(group: &mut BenchmarkGroup<'_, WallTime>, below: &Path) {
    let dir = folder(below);
    let log = std::cell::LazyCell::new(|| {
        let wal = open(dir.path());
        while append_batch(&wal).get() < RECORDS {}
        wal.close()
            .and_then(|()| Wal::open(&Options::new(dir.path()), StdIo::shared()))
            .expect("the disk works")
    });
    let mut chance = SplitMix::new(1);
    group.throughput(Throughput::Elements(1)).bench_function(format!("read/payload={PAYLOAD}"), |b| {
        let wal = &log.0;
        b.iter(|| {
            wal.read(Lsn::new(1 + chance.below(RECORDS))).expect("it is intact").expect("it is written")
        });
    });
    group.throughput(Throughput::Elements(RECORDS)).bench_function(
        format!("replay/payload={PAYLOAD}"),
        |b| {
            let recovery = &log.1;
            b.iter(|| {
                let mut count = 0;
                let replayed =
                    recovery.replay(Lsn::ZERO).expect("nothing is recycled").for_each::<Error>(|record| {
                        count += u64::from(black_box(record.payload).len() == PAYLOAD);
                        Ok(())
                    });
                assert!(replayed.is_ok() && count == RECORDS, "all of them are replayed");
            });
        },
    );
}

/// How long `appends` appends take, split over `writers`.
fn appending(wal: &Wal, writers: u64, appends: u64) -> Duration {
    let each = appends.div_ceil(writers);
    let before = wal.last_lsn().get();
    let begun = Instant::now();
    thread::scope(|scope| {
        for _ in 0..writers {
            scope.spawn(|| (0..each).for_each(|_| append(wal)));
        }
    });
    let took = begun.elapsed();
    assert_eq!(wal.last_lsn().get() - before, each * writers, "all of them are in the log");
    assert_eq!(wal.committed_lsn(), wal.last_lsn(), "all of them are as safe as the policy says");
    wal.checkpoint(wal.durable_lsn());
    took.mul_f64(appends as f64 / (each * writers) as f64)
}

fn append(wal: &Wal) {
    let lsn = wal.append(1, &[&[7; PAYLOAD]]).and_then(|append| append.wait()).expect("the disk works");
    assert!(wal.committed_lsn() >= lsn, "it was waited for");
}
