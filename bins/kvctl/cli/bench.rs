//! The arguments of `bench` and `check`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_types::{ByteSize, Level, ReadRepairPolicy};

use super::{RequestArgs, duration, read_repair};

/// `bench`
#[derive(Args, Debug, Clone)]
pub struct Bench {
    /// Workload
    #[arg(long, value_enum, default_value_t = Preset::Write, ignore_case = true)]
    pub preset: Preset,
    /// Duration, without loading
    #[arg(long, value_parser = duration, default_value = "10s", value_name = "TIME")]
    pub duration: Duration,
    /// Requests per second, sent at fixed times (open loop) [default: closed loop]
    #[arg(long, value_name = "N")]
    pub rate: Option<u64>,
    /// Connections, spread over the nodes
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub connections: u32,
    /// Requests in flight on each connection
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub in_flight: u32,
    /// Distinct keys
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub keys: u64,
    /// Size of each value, in bytes or with a unit, such as 4KiB
    #[arg(long, default_value_t = 100, value_parser = value_size, value_name = "SIZE")]
    pub value_size: u32,
    /// Seed of the random numbers
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Don't write the keys first and don't delete them: they exist already
    #[arg(long)]
    pub no_load: bool,
    /// Don't delete the keys at the end, for runs with --no-load
    #[arg(long)]
    pub keep: bool,
    /// Record requests and answers in this new file, for `kvctl check`; each run then has new keys and values
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
    /// Also record node events from standard input, lines `NODE EVENT` such as `n2 crash`; its end ends the run
    #[arg(long, requires = "history")]
    pub events: bool,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// A workload. The letters are those of YCSB.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// Puts, uniform keys
    Write,
    /// Gets, uniform keys
    Read,
    /// Half gets, half puts, zipfian keys
    A,
    /// 95 % gets, 5 % puts, zipfian keys
    B,
    /// Gets, zipfian keys
    C,
    /// Half gets, half read-modify-writes (a get, then a put of the same key), zipfian keys
    F,
    /// Gets, puts, deletes and expiries, on uniform keys and new ones, at all levels unless one is given; for --history
    Mixed,
}

/// `check`
#[derive(Args, Debug)]
pub struct Check {
    /// The history (JSON Lines); - reads standard input
    pub file: PathBuf,
    /// Assume this read repair instead of that in the history
    #[arg(long, value_parser = read_repair(), ignore_case = true, value_name = "POLICY")]
    pub read_repair: Option<ReadRepairPolicy>,
    /// Assume that these levels are linearizable instead of those in the history
    #[arg(long, value_parser = str::parse::<Level>, value_delimiter = ',', value_name = "LEVEL")]
    pub linearizable: Vec<Level>,
    /// Allow values from before the history
    #[arg(long)]
    pub initial_unknown: bool,
}

fn value_size(text: &str) -> Result<u32, String> {
    let largest = ByteSize(VALUE_BYTES_MAX as u64);
    let size = text.parse().ok().map(ByteSize).or_else(|| ByteSize::from_text(text));
    size.filter(|size| *size <= largest)
        .map(|size| size.0 as u32)
        .ok_or_else(|| format!("use 0B to {largest}"))
}
