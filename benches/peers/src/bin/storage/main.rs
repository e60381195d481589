//! `quorate-store` beside fjall, RocksDB and redb: `storage --help`.

mod engines;
mod files;
mod records;
mod report;
mod stages;
mod usage;
mod worker;
mod zipf;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use quorate_peers::speed::{describe, load};

use crate::engines::Kind;
use crate::report::Table;
use crate::stages::Plan;

/// The allocator of `replica`, without huge pages: RocksDB keeps that of the system, which has none.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Loads, reads, scans, overwrites, kills and restarts storage engines in turn, checks every value that is read, and prints
/// Markdown.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// Work in a folder below this one, removed afterwards [default: the system's folder for temporary files]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Records in each engine; keys have 16 bytes
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1_000..1 << 32))]
    records: u64,
    /// Sizes of values, each in a run of its own
    #[arg(long, value_delimiter = ',', default_values_t = [100, 1024], value_parser = clap::value_parser!(u32).range(8..=65_536))]
    value_bytes: Vec<u32>,
    /// Percent of the values for which there is memory, beside 64 bytes a record. The last is also that of load and churn
    #[arg(long, value_delimiter = ',', default_values_t = [100, 50, 10])]
    memory: Vec<u64>,
    /// Only these engines
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Kind::ALL)]
    engines: Vec<Kind>,
    /// Run the engines one after the other, not in turns: for more data than the machine holds of all at once
    #[arg(long)]
    separately: bool,
    /// Bursts of each workload and engine
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Length of a burst in milliseconds
    #[arg(long, default_value_t = 250)]
    burst_ms: u64,
    /// Seconds after which an engine's churn (twice as many overwrites as records) is cut short
    #[arg(long, default_value_t = 15)]
    churn_seconds: u64,
    /// Run one engine, with commands from standard input
    #[arg(long, hide = true)]
    worker: Option<String>,
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("storage: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<()> {
    if let Some(setup) = &arguments.worker {
        return worker::serve(&serde_json::from_str(setup)?);
    }
    let dir = arguments.dir.unwrap_or_else(std::env::temp_dir);
    println!("{}", describe(&dir));
    for value_bytes in arguments.value_bytes {
        let mut table = Table::default();
        for engines in arguments.engines.chunks(if arguments.separately { 1 } else { usize::MAX }) {
            let work = tempfile::tempdir_in(&dir)?;
            let mut plan = Plan {
                dir: work.path().to_owned(),
                engines: engines.to_vec(),
                records: arguments.records,
                value_bytes: value_bytes as usize,
                memory_percents: arguments.memory.clone(),
                rounds: arguments.rounds,
                burst: Duration::from_millis(arguments.burst_ms),
                churn: Duration::from_secs(arguments.churn_seconds),
                table: &mut table,
            };
            plan.run()?;
        }
        print!("\n{} records with values of {value_bytes} bytes:\n\n{table}", arguments.records);
    }
    println!("\nLoad afterwards: {}.", load());
    Ok(())
}
