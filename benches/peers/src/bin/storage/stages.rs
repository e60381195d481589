//! The order of the benchmark for one size of values.
//!
//! 1. Load; kill.
//! 2. For each amount of memory: restart, warm the cache, read, scan, overwrite; kill.
//! 3. Before the last kill: churn. After it: restart with little memory, for the memory of a cold record.
//!
//! Engines take turns in every step, and another one begins each round.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::engines::Kind;
use crate::files;
use crate::records::KEY_BYTES;
use crate::report::Table;
use crate::usage::Usage;
use crate::worker::{Command, Setup, Worker};

/// Memory that every engine gets for each record, beside that for values: the index of `quorate-store` needs it.
const INDEX_BYTES: u64 = 64;
/// The memory for the last start: no room for values.
const COLD_MEMORY_BYTES: u64 = 1 << 20;
/// Load and churn take turns in this many parts.
const PARTS: u32 = 10;

/// The parameters of a run.
pub struct Plan<'a> {
    pub dir: PathBuf,
    pub engines: Vec<Kind>,
    pub records: u64,
    pub value_bytes: usize,
    pub memory_percents: Vec<u64>,
    pub rounds: u32,
    pub burst: Duration,
    pub churn: Duration,
    pub table: &'a mut Table,
}

impl Plan<'_> {
    /// Adds a column for each engine to the table.
    pub fn run(&mut self) -> Result<()> {
        self.table.head(&self.engines);
        let last = *self.memory_percents.last().context("no amount of memory")?;
        self.load(last)?;
        for (seed, &percent) in (1..).zip(&self.memory_percents.clone()) {
            let mut workers = self.start(self.memory_bytes(percent), seed)?;
            self.serve(&mut workers, percent)?;
            if seed == self.memory_percents.len() as u64 {
                self.churn(&mut workers, percent)?;
            } else {
                // The kill interrupts writing.
                each(&mut workers, Command::Set { time: self.burst, count: self.records / 20 })?;
            }
            each(&mut workers, Command::Save)?;
        }
        self.cold_memory()
    }

    fn memory_bytes(&self, percent: u64) -> u64 {
        self.records * (INDEX_BYTES + self.value_bytes as u64 * percent / 100)
    }

    fn start(&self, memory_bytes: u64, seed: u64) -> Result<Vec<Worker>> {
        let Self { records, value_bytes, .. } = *self;
        let setup = |kind: Kind| Setup {
            kind,
            dir: self.dir.join(kind.name()),
            records,
            value_bytes,
            memory_bytes,
            seed,
        };
        self.engines.iter().map(|kind| Worker::start(&setup(*kind))).collect()
    }

    fn load(&mut self, percent: u64) -> Result<()> {
        let workers = &mut self.start(self.memory_bytes(percent), 0)?;
        each(workers, Command::Open)?;
        let bound = |part: u32| self.records * u64::from(part) / u64::from(PARTS);
        let loaded =
            in_turn(workers, PARTS, |part| Command::Load { from: bound(part), to: bound(part + 1) })?;
        let loaded = settled(workers, loaded)?;
        self.table.rates(&format!("load, {percent} %"), &loaded);
        self.written("load", &loaded)?;
        each(workers, Command::Save).map(drop)
    }

    fn serve(&mut self, workers: &mut [Worker], percent: u64) -> Result<()> {
        let opened = each(workers, Command::Open)?;
        let finished = each(workers, Command::FinishOpening)?;
        let ms = |usage: &Usage| usage.wall.as_secs_f64() * 1e3;
        let times = opened
            .iter()
            .zip(finished)
            .map(|(first, rest)| format!("{:.0}; {:.0}", ms(first), ms(&first.plus(rest))));
        self.table.row(&format!("restart, {percent} %: ms to first read; to all loaded"), times);
        each(workers, Command::Settle)?;
        each(workers, Command::Warm(self.records * 2 * percent / 100))?;
        for (name, command) in
            [("uniform", Command::GetUniform(self.burst)), ("zipfian", Command::GetZipfian(self.burst))]
        {
            each(workers, command)?;
            self.table
                .rates(&format!("GET {name}, {percent} %"), &in_turn(workers, self.rounds, |_| command)?);
        }
        self.table.rates(&format!("scan, {percent} %"), &each(workers, Command::Scan)?);
        if Some(&percent) == self.memory_percents.last() {
            let read = self.get_from_device(workers)?;
            self.table.rates(&format!("GET uniform from the device, {percent} %"), &read);
        }
        let set = in_turn(workers, self.rounds, |_| Command::Set { time: self.burst, count: u64::MAX })?;
        let set = settled(workers, set)?;
        self.table.rates(&format!("SET uniform, {percent} %"), &set);
        let memory = set.iter().map(|usage| (usage.memory_bytes >> 20).to_string());
        let given = self.memory_bytes(percent);
        self.table.row(&format!("MiB of memory, {percent} % ({} given)", given >> 20), memory);
        Ok(())
    }

    /// Each burst begins with no file in the page cache. Afterwards they are read back into it.
    fn get_from_device(&self, workers: &mut [Worker]) -> Result<Vec<Usage>> {
        let mut sums = vec![Usage::default(); workers.len()];
        for round in 0..self.rounds {
            files::forget(&self.dir)?;
            add_round(workers, round, Command::GetUniform(self.burst), &mut sums)?;
        }
        files::read(&self.dir).map(|()| sums)
    }

    /// Overwrites for long enough that merges and compactions take their share.
    fn churn(&mut self, workers: &mut [Worker], percent: u64) -> Result<()> {
        let part = Command::Set { time: self.churn / PARTS, count: 2 * self.records / u64::from(PARTS) };
        let churned = in_turn(workers, PARTS, |_| part)?;
        let churned = settled(workers, churned)?;
        self.table.rates(&format!("churn, {percent} %"), &churned);
        let per_record =
            churned.iter().map(|usage| format!("{:.1}", usage.operations as f64 / self.records as f64));
        self.table.row("churn: overwrites per record", per_record);
        self.written("churn", &churned)
    }

    fn written(&mut self, name: &str, usages: &[Usage]) -> Result<()> {
        let record_bytes = (KEY_BYTES + self.value_bytes) as u64;
        let per_byte =
            |bytes: u64, records: u64| format!("{:.2}", bytes as f64 / (records * record_bytes) as f64);
        let written = usages.iter().map(|usage| per_byte(usage.written_bytes, usage.operations));
        self.table.row(&format!("{name}: bytes written per byte"), written);
        let sizes: Result<Vec<_>> =
            self.engines.iter().map(|kind| files::size(&self.dir.join(kind.name()))).collect();
        self.table.row(
            &format!("{name}: bytes on disk per byte"),
            sizes?.into_iter().map(|bytes| per_byte(bytes, self.records)),
        );
        Ok(())
    }

    /// What opening adds to the process's memory; memtables that are refilled from a log count. Then checks all records a last time.
    fn cold_memory(&mut self) -> Result<()> {
        let workers = &mut self.start(COLD_MEMORY_BYTES, u64::MAX)?;
        let before = each(workers, Command::Nothing)?;
        each(workers, Command::Open)?;
        each(workers, Command::FinishOpening)?;
        let after = each(workers, Command::Settle)?;
        let grown = before
            .iter()
            .zip(after)
            .map(|(before, after)| after.memory_bytes.saturating_sub(before.memory_bytes));
        self.table.row(
            "bytes of memory per cold record",
            grown.map(|bytes| format!("{:.1}", bytes as f64 / self.records as f64)),
        );
        each(workers, Command::Scan).map(drop)
    }
}

fn each(workers: &mut [Worker], command: Command) -> Result<Vec<Usage>> {
    in_turn(workers, 1, |_| command)
}

/// The sum of each worker's rounds.
fn in_turn(workers: &mut [Worker], rounds: u32, command: impl Fn(u32) -> Command) -> Result<Vec<Usage>> {
    let mut sums = vec![Usage::default(); workers.len()];
    for round in 0..rounds {
        add_round(workers, round, command(round), &mut sums)?;
    }
    Ok(sums)
}

/// Each round begins with another worker.
fn add_round(workers: &mut [Worker], round: u32, command: Command, sums: &mut [Usage]) -> Result<()> {
    for nth in 0..workers.len() {
        let at = (nth + round as usize) % workers.len();
        sums[at] = sums[at].plus(workers[at].ask(command)?);
    }
    Ok(())
}

/// Adds the CPU time and the bytes of the background work that the writes left, but not the wait for it.
fn settled(workers: &mut [Worker], writes: Vec<Usage>) -> Result<Vec<Usage>> {
    let rest = each(workers, Command::Settle)?;
    Ok(writes
        .into_iter()
        .zip(rest)
        .map(|(writes, rest)| writes.plus(Usage { wall: Duration::ZERO, ..rest }))
        .collect())
}
