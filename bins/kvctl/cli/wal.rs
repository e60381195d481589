//! The arguments of `wal`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// `wal`
#[derive(Subcommand, Debug)]
pub enum WalVerb {
    /// Lists the segments
    Ls(WalDir),
    /// Prints the records
    #[command(
        after_help = "-o json prints one object per line, and -o raw prints the payloads without separators.\n\
        If a segment is damaged, the records before the damage are printed, and then it is reported."
    )]
    Dump {
        #[command(flatten)]
        dir: WalDir,
        /// Begin at this LSN
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// Stop after this many
        #[arg(long, default_value_t = u64::MAX, hide_default_value = true)]
        limit: u64,
        #[command(flatten)]
        reading: Reading,
    },
    /// Checks the whole log for damage
    #[command(
        after_help = "If the log was not closed, damage to its last records looks like a write that a crash interrupted.\n\
        It is then reported as a torn tail, not as corruption."
    )]
    Verify(WalDir),
    /// Prints every intact record of a damaged log, and each gap; changes nothing in it
    #[command(after_help = "-o json prints one object per line. Gaps go to standard error.")]
    Salvage {
        #[command(flatten)]
        dir: WalDir,
        /// Write the records into a new log in this directory, which must be empty; they get new LSNs
        #[arg(long, value_name = "DIR")]
        into: Option<PathBuf>,
        #[command(flatten)]
        reading: Reading,
    },
    /// Ends a log after a record you name; asks you to type its LSN
    #[command(
        after_help = "Stop the node first. It loses all later records, so prefer to rebuild it from the other replicas."
    )]
    Truncate {
        #[command(flatten)]
        dir: WalDir,
        /// The last record that stays
        #[arg(long, value_name = "LSN")]
        at: u64,
        /// Confirm without a terminal, by repeating the LSN
        #[arg(long, value_name = "LSN")]
        yes_i_typed: Option<u64>,
    },
}

/// A log on disk.
#[derive(Args, Debug)]
pub struct WalDir {
    /// The directory of the log, or of the node that it belongs to
    pub dir: PathBuf,
}

/// What the records are.
#[derive(Args, Debug)]
pub struct Reading {
    /// How to print the payloads [default: node in the directory of a node, else bytes]
    #[arg(long = "as", value_enum, value_name = "WHAT")]
    pub payloads: Option<Payloads>,
}

/// What payloads are.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Payloads {
    /// Writes, clock ceilings and hints of a node
    Node,
    /// Bytes of whatever program
    Bytes,
}
