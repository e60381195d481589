//! Random reads, short runs and small logs of `quorate-wal`, `raft-engine` and `okaywal`, which take turns. `TMPDIR` chooses the disk.

mod logs;

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use quorate_wal::testkit::SplitMix;

use logs::{LOGS, Log, number_of};

const RECORDS: u64 = 1_000_000;
const RECORD_BYTES: usize = 1000;
const READS_PER_ROUND: u32 = 20_000;
const ROUNDS: usize = 15;
const RUNS: u64 = 1000;
const TENANTS: u64 = 500;

fn main() -> Result<()> {
    let parse = |word: String| word.parse().ok().filter(|batch| (1..=10_000).contains(batch));
    let batches: Option<Vec<u64>> = std::env::args().skip(1).map(parse).collect();
    let batches = batches.context("each argument is a number of records for one sync, from 1 to 10000")?;
    println!("| | {} |\n|---|---|---|---|", LOGS.map(|(name, _)| name).join(" | "));
    batches.into_iter().try_for_each(random_reads)?;
    short_runs()?;
    small_logs()
}

fn print_row(title: &str, values: [f64; 3], decimals: usize) {
    println!("| {title} | {} |", values.map(|value| format!("{value:.decimals$}")).join(" | "));
}

fn random_reads(batch: u64) -> Result<()> {
    let (dir, mut logs) = (tempfile::tempdir()?, Vec::new());
    for (name, open) in LOGS {
        let mut log = open(&dir.path().join(name))?;
        for first in (1..=RECORDS).step_by(batch as usize) {
            log.append(
                (first..first + batch).map(|number| number.to_le_bytes().repeat(RECORD_BYTES / 8)).collect(),
            )?;
        }
        logs.push(log);
    }
    let mut rates = [[0.0; 3]; 1 + ROUNDS];
    for (round, rates) in rates.iter_mut().enumerate() {
        for log in (round..round + 3).map(|turn| turn % 3) {
            rates[log] = read_rate(&*logs[log], round as u64)?;
        }
    }
    let [first, mut later @ ..] = rates;
    let medians = [0, 1, 2].map(|log| {
        later.sort_by(|a, b| a[log].total_cmp(&b[log]));
        later[ROUNDS / 2][log]
    });
    print_row(&format!("reads per second, written in batches of {batch}"), medians, 0);
    print_row("the same in the first round", first, 0);
    logs.into_iter().try_for_each(Log::close)
}

fn read_rate(log: &dyn Log, seed: u64) -> Result<f64> {
    let (mut chance, began) = (SplitMix::new(seed), Instant::now());
    for _ in 0..READS_PER_ROUND {
        let number = 1 + chance.below(RECORDS);
        let record = log.read(number)?;
        ensure!(number_of(&record) == number && record.len() == RECORD_BYTES, "record {number} is wrong");
    }
    Ok(f64::from(READS_PER_ROUND) / began.elapsed().as_secs_f64())
}

/// Each run opens the log, appends eight bytes and closes it.
fn short_runs() -> Result<()> {
    let (dir, mut seconds, mut mib) = (tempfile::tempdir()?, [0.0; 3], [0.0; 3]);
    for run in 1..=RUNS {
        for ((name, open), seconds) in LOGS.iter().zip(&mut seconds) {
            let began = Instant::now();
            let mut log = open(&dir.path().join(name))?;
            log.append(vec![run.to_le_bytes().to_vec()])?;
            log.close()?;
            *seconds += began.elapsed().as_secs_f64();
        }
    }
    for ((name, _), mib) in LOGS.iter().zip(&mut mib) {
        *mib = mib_in(&dir.path().join(name))?;
    }
    print_row(&format!("seconds for {RUNS} short runs"), seconds, 1);
    print_row("MiB on disk after them", mib, 2);
    Ok(())
}

/// Each log gets one record of 104 bytes, and another after a restart.
fn small_logs() -> Result<()> {
    let dir = tempfile::tempdir()?;
    for (run, title) in [
        (1_u64, format!("MiB for {TENANTS} logs with one record")),
        (2, "the same after a second run".into()),
    ] {
        let mut mib = [0.0; 3];
        for ((name, open), mib) in LOGS.iter().zip(&mut mib) {
            for tenant in 0..TENANTS {
                let path = dir.path().join(format!("{name}-{tenant}"));
                let mut log = open(&path)?;
                log.append(vec![run.to_le_bytes().repeat(13)])?;
                log.close()?;
                *mib += mib_in(&path)?;
            }
        }
        print_row(&title, mib, 2);
    }
    Ok(())
}

/// The disk space of the files in `dir`.
fn mib_in(dir: &Path) -> Result<f64> {
    dir.read_dir()?.map(|file| Ok((file?.metadata()?.blocks() * 512) as f64 / f64::from(1 << 20))).sum()
}
