//! One engine in a process of its own, so that CPU time, memory and written bytes are its own.
//!
//! Commands and results are lines of JSON. Between commands the process is stopped: its background work runs in its own
//! bursts, not in those of others.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group, set_parent_process_death_signal};
use serde::{Deserialize, Serialize};

use crate::engines::{Engine, Kind};
use crate::records::{Pair, Records, key, mix};
use crate::usage::{Usage, wait_until_idle};
use crate::zipf::Zipf;

/// Records in a durable batch.
pub const BATCH_RECORDS: u64 = 1000;

/// What a worker opens.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Setup {
    pub kind: Kind,
    pub dir: PathBuf,
    pub records: u64,
    pub value_bytes: usize,
    pub memory_bytes: u64,
    /// Differs between the processes of an engine, so that they choose different keys.
    pub seed: u64,
}

/// A step of the benchmark.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub enum Command {
    /// Only reports the memory.
    Nothing,
    /// Opens the engine, and reads one record if there are any.
    Open,
    /// Finishes what opening left for later.
    FinishOpening,
    /// Writes these records for the first time.
    Load {
        from: u64,
        to: u64,
    },
    /// Reads so many records once.
    Warm(u64),
    GetUniform(Duration),
    GetZipfian(Duration),
    /// Overwrites uniformly chosen records, until either limit is reached.
    Set {
        time: Duration,
        count: u64,
    },
    /// Reads all records in the engine's order.
    Scan,
    /// Waits for background work.
    Settle,
    /// Saves the expected versions for the next process.
    Save,
}

/// A running worker. Dropping it sends SIGKILL.
pub struct Worker {
    kind: Kind,
    child: Child,
    commands: ChildStdin,
    results: BufReader<ChildStdout>,
}

impl Worker {
    pub fn start(setup: &Setup) -> Result<Self> {
        let mut command = std::process::Command::new(std::env::current_exe()?);
        command.arg("--worker").arg(serde_json::to_string(setup)?).process_group(0);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let (commands, results) = child.stdin.take().zip(child.stdout.take()).context("no pipes")?;
        Ok(Self { kind: setup.kind, child, commands, results: BufReader::new(results) })
    }

    pub fn ask(&mut self, command: Command) -> Result<Usage> {
        let (pid, mut line) = (Pid::from_child(&self.child), String::new());
        kill_process_group(pid, Signal::CONT)?;
        writeln!(self.commands, "{}", serde_json::to_string(&command)?)?;
        ensure!(self.results.read_line(&mut line)? > 0, "{} failed in {command:?}", self.kind.name());
        kill_process_group(pid, Signal::STOP)?;
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        drop(self.child.wait());
    }
}

/// The worker's side: runs commands until its input ends.
pub fn serve(setup: &Setup) -> Result<()> {
    // A stopped process does not see the end of its input.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let versions = std::fs::read(setup.dir.with_extension("versions"));
    let records =
        Records::new(setup.value_bytes, versions.unwrap_or_else(|_| vec![0; setup.records as usize]));
    let mut client =
        Client { setup, records, zipf: Zipf::new(setup.records), drawn: mix(setup.seed), engine: None };
    for line in std::io::stdin().lines() {
        let command = serde_json::from_str(&line?)?;
        println!("{}", serde_json::to_string(&Usage::of(|| client.run(command))?)?);
    }
    Ok(())
}

/// The one thread that uses the engine.
struct Client<'a> {
    setup: &'a Setup,
    records: Records,
    zipf: Zipf,
    drawn: u64,
    engine: Option<Box<dyn Engine>>,
}

impl Client<'_> {
    /// Returns the number of records read or written.
    fn run(&mut self, command: Command) -> Result<u64> {
        let records = self.records.count();
        match command {
            Command::Nothing => Ok(0),
            Command::Open => {
                let is_new = !self.setup.dir.exists();
                std::fs::create_dir_all(&self.setup.dir)?;
                self.engine = Some(self.setup.kind.open(&self.setup.dir, self.setup.memory_bytes)?);
                if is_new { Ok(0) } else { self.get(&[records / 2]) }
            }
            Command::FinishOpening => opened(&mut self.engine)?.finish_opening().map(|()| 0),
            Command::Load { from, to } => batches(from, to).map(|numbers| self.set(&numbers)).sum(),
            Command::Warm(count) => batches(0, count.min(records)).map(|numbers| self.get(&numbers)).sum(),
            Command::GetUniform(time) => self.burst(time, u64::MAX, |_, bits| bits % records, Self::get),
            Command::GetZipfian(time) => self.burst(time, u64::MAX, Zipf::number, Self::get),
            Command::Set { time, count } => self.burst(time, count, |_, bits| bits % records, Self::set),
            Command::Scan => self.scan(),
            Command::Settle => {
                let engine = opened(&mut self.engine)?;
                wait_until_idle(|| engine.tick()).map(|()| 0)
            }
            Command::Save => {
                std::fs::write(self.setup.dir.with_extension("versions"), &self.records.versions)?;
                Ok(0)
            }
        }
    }

    fn burst(
        &mut self,
        time: Duration,
        count: u64,
        choose: impl Fn(&Zipf, u64) -> u64,
        act: fn(&mut Self, &[u64]) -> Result<u64>,
    ) -> Result<u64> {
        let (began, mut done) = (Instant::now(), 0);
        while done < count && began.elapsed() < time {
            let numbers: Vec<_> =
                (0..BATCH_RECORDS).map(|n| choose(&self.zipf, mix(self.drawn.wrapping_add(n)))).collect();
            self.drawn = self.drawn.wrapping_add(BATCH_RECORDS);
            done += act(self, &numbers)?;
        }
        Ok(done)
    }

    fn get(&mut self, numbers: &[u64]) -> Result<u64> {
        let keys: Vec<_> = numbers.iter().map(|number| key(*number)).collect();
        let mut found = 0;
        opened(&mut self.engine)?.get(&keys, &mut |at, value| {
            found += 1;
            self.records.check(numbers[at], value)
        })?;
        ensure!(found == keys.len(), "{found} of {} records were found", keys.len());
        Ok(found as u64)
    }

    fn set(&mut self, numbers: &[u64]) -> Result<u64> {
        // fjall gives all writes of a batch one sequence number: no key may occur twice.
        let mut seen = std::collections::HashSet::with_capacity(numbers.len());
        let mut batch = Vec::with_capacity(numbers.len());
        for number in numbers.iter().filter(|number| seen.insert(**number)) {
            let mut pair = Pair::default();
            self.records.next_version(*number, &mut pair);
            batch.push(pair);
        }
        opened(&mut self.engine)?.write(&batch)?;
        Ok(batch.len() as u64)
    }

    fn scan(&mut self) -> Result<u64> {
        let mut seen = vec![false; self.records.versions.len()];
        opened(&mut self.engine)?.scan(&mut |key, value| {
            let number = self.records.check_pair(key, value)?;
            ensure!(!std::mem::replace(&mut seen[number as usize], true), "the scan repeats record {number}");
            Ok(())
        })?;
        if let Some(number) = seen.iter().position(|seen| !seen) {
            bail!("the scan misses record {number}");
        }
        Ok(seen.len() as u64)
    }
}

fn opened(engine: &mut Option<Box<dyn Engine>>) -> Result<&mut Box<dyn Engine>> {
    engine.as_mut().context("the engine is not open")
}

fn batches(from: u64, to: u64) -> impl Iterator<Item = Vec<u64>> {
    (from..to)
        .step_by(BATCH_RECORDS as usize)
        .map(move |first| (first..to.min(first + BATCH_RECORDS)).collect())
}
