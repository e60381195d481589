//! A Markdown table with a column for each engine.

use crate::engines::Kind;
use crate::usage::Usage;

pub fn head(engines: &[Kind]) {
    row("", engines.iter().map(|kind| kind.name().to_owned()));
    println!("|{}", "---|".repeat(engines.len() + 1));
}

pub fn row(name: &str, cells: impl Iterator<Item = String>) {
    println!("| {name} | {} |", cells.collect::<Vec<_>>().join(" | "));
}

/// Thousands of records a second, and the CPU time of all threads for one.
pub fn rates(name: &str, usages: &[Usage]) {
    let cell = |usage: &Usage| {
        let operations = usage.operations as f64;
        let (rate, cpu_us) =
            (operations / usage.wall.as_secs_f64(), usage.cpu.as_secs_f64() * 1e6 / operations);
        format!("{:.0} k/s, {cpu_us:.2} us", rate / 1e3)
    };
    row(name, usages.iter().map(cell));
}
