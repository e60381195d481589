//! A Markdown table with a column for each engine.

use std::fmt;

use crate::engines::Kind;
use crate::usage::Usage;

/// Rows with their names, in the order in which they were first added.
#[derive(Default)]
pub struct Table(Vec<(String, Vec<String>)>);

impl Table {
    pub fn head(&mut self, engines: &[Kind]) {
        self.row("", engines.iter().map(|kind| kind.name().to_owned()));
    }

    /// Appends cells to a row, and shows them on standard error.
    pub fn row(&mut self, name: &str, cells: impl Iterator<Item = String>) {
        let cells: Vec<_> = cells.collect();
        eprintln!("{name}: {}", cells.join(" | "));
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, row)) => row.extend(cells),
            None => self.0.push((name.to_owned(), cells)),
        }
    }

    /// Thousands of records a second, and the CPU time of all threads for one.
    pub fn rates(&mut self, name: &str, usages: &[Usage]) {
        let cell = |usage: &Usage| {
            let operations = usage.operations as f64;
            let (rate, cpu_us) =
                (operations / usage.wall.as_secs_f64(), usage.cpu.as_secs_f64() * 1e6 / operations);
            format!("{:.0} k/s, {cpu_us:.2} us", rate / 1e3)
        };
        self.row(name, usages.iter().map(cell));
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (name, cells)) in self.0.iter().enumerate() {
            writeln!(f, "| {name} | {} |", cells.join(" | "))?;
            if at == 0 {
                writeln!(f, "|{}", "---|".repeat(cells.len() + 1))?;
            }
        }
        Ok(())
    }
}
