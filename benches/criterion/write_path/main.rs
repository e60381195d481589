//! The cost of each step of a write: `cargo bench --bench write_path`. That command also runs the benchmarks of the log, which
//! are in `crates/wal/benches`.
//!
//! Names say the parameters (`wire/encode/batch/writes=16/value=100`). Every bench checks what it measured: that what was
//! encoded decodes, that a write was acknowledged by a quorum and that all replicas hold the same afterwards.

mod changes;
mod checkpoints;
mod cluster;
mod coordinate;
mod encode;
mod holding;
mod quorum;
mod reads;
mod samples;
mod watches;

// A dependency on `quorate-sim` for this one file would compile the simulator, the Redis protocol and TLS.
#[expect(dead_code, reason = "the benchmarks stop no node")]
#[path = "../../../crates/sim/src/manual.rs"]
mod manual;

/// What `manual` needs of the simulator.
mod clocks {
    /// The wall time at the start. Any date would do.
    pub(crate) const EPOCH_MS: u64 = 1_700_000_000_000;
}

use criterion::Criterion;

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    encode::benches(&mut criterion);
    holding::benches(&mut criterion);
    checkpoints::benches(&mut criterion);
    coordinate::benches(&mut criterion);
    quorum::benches(&mut criterion);
    changes::benches(&mut criterion);
    reads::benches(&mut criterion);
    watches::benches(&mut criterion);
    criterion.final_summary();
}
