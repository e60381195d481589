//! What this process has used, all threads together.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// The cost of some operations.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub struct Usage {
    pub operations: u64,
    pub wall: Duration,
    pub cpu: Duration,
    /// Bytes passed to write calls.
    pub written_bytes: u64,
    /// Anonymous resident memory at the end.
    pub memory_bytes: u64,
}

impl Usage {
    /// The cost of `work`, which returns its number of operations.
    pub fn of(work: impl FnOnce() -> Result<u64>) -> Result<Self> {
        let (written, cpu_before, began) = (field("io", "wchar:")?, cpu(), Instant::now());
        let operations = work()?;
        let (wall, cpu) = (began.elapsed(), cpu().saturating_sub(cpu_before));
        Ok(Self {
            operations,
            wall,
            cpu,
            written_bytes: field("io", "wchar:")?.saturating_sub(written),
            memory_bytes: memory_bytes()?,
        })
    }

    /// Both, one after the other.
    pub fn plus(self, later: Self) -> Self {
        Self {
            operations: self.operations + later.operations,
            wall: self.wall + later.wall,
            cpu: self.cpu + later.cpu,
            written_bytes: self.written_bytes + later.written_bytes,
            memory_bytes: self.memory_bytes.max(later.memory_bytes),
        }
    }
}

/// Anonymous resident memory.
pub fn memory_bytes() -> Result<u64> {
    Ok(field("status", "RssAnon:")? * 1024)
}

/// Waits until the process has used next to no CPU for longer than the time between two checkpoints. Calls `tick` meanwhile.
pub fn wait_until_idle(mut tick: impl FnMut() -> Result<()>) -> Result<()> {
    loop {
        let before = cpu();
        for _ in 0..6 {
            std::thread::sleep(Duration::from_millis(100));
            tick()?;
        }
        if cpu().saturating_sub(before) < Duration::from_millis(5) {
            return Ok(());
        }
    }
}

fn cpu() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

fn field(file: &str, name: &str) -> Result<u64> {
    let path = format!("/proc/self/{file}");
    let text = std::fs::read_to_string(&path)?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(value.with_context(|| format!("no {name} in {path}"))?.parse()?)
}
