//! The arguments of `sim`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_sim::plan::Forced;

use super::{PageArgs, duration};

/// `sim`
#[derive(Subcommand, Debug)]
pub enum SimVerb {
    /// Runs a scenario, or random faults and requests, and checks the result
    Run(SimRun),
    /// Repeats the run of a seed or plan
    Replay(SimReplay),
    /// Reduces a failing plan to the steps that matter
    Shrink(SimShrink),
    /// Lists the scenarios
    List,
}

/// `sim run`
#[derive(Args, Debug)]
pub struct SimRun {
    /// A scenario (`kvctl sim list`) or a plan file [default: random faults and requests]
    pub scenario: Option<String>,
    /// Run this seed
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seeds", "from"])]
    pub seed: Option<u64>,
    /// Run this many seeds
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: Option<u64>,
    /// The first of these seeds [default: 1]
    #[arg(long, value_name = "SEED")]
    pub from: Option<u64>,
    /// Seeds that are run in parallel [default: the number of processors]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub jobs: Option<u64>,
    #[command(flatten)]
    pub shape: SimShape,
    /// Write the events of the run to this new file (JSON Lines)
    #[arg(long, value_name = "FILE")]
    pub events: Option<PathBuf>,
    /// Write the history to this new file, for `kvctl check`
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
    /// Afterwards, serve the dashboard with a recording of the run, until Ctrl-C
    #[arg(long)]
    pub watch: bool,
    #[command(flatten)]
    pub page: PageArgs,
}

/// The shape of random plans.
#[derive(Args, Debug, Clone, Copy)]
pub struct SimShape {
    /// Virtual duration of a random run, at most 6h [default: 20s]
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub until: Option<Duration>,
    /// Number of nodes in a random run [default: random]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(3..=32))]
    pub nodes: Option<u64>,
    /// Features that random plans must or must not have, such as serial,burst,no-faults
    #[arg(long, value_name = "FEATURES")]
    pub with: Option<Forced>,
}

/// `sim replay`
#[derive(Args, Debug)]
pub struct SimReplay {
    /// A seed, a scenario or a plan file
    #[arg(value_name = "SEED|FILE")]
    pub what: String,
    /// Print the trace
    #[arg(long)]
    pub trace: bool,
    #[command(flatten)]
    pub shape: SimShape,
}

/// `sim shrink`
#[derive(Args, Debug)]
pub struct SimShrink {
    /// A seed or a plan file
    #[arg(value_name = "SEED|FILE")]
    pub what: String,
    /// Write the reduced plan to this new file [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub into: Option<PathBuf>,
    /// The largest number of runs
    #[arg(long, default_value = "2000", value_name = "COUNT")]
    pub runs: u64,
    #[command(flatten)]
    pub shape: SimShape,
}
