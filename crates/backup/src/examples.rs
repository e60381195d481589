//! Names the first of many keys or partitions.

use std::fmt;

use quorate_status::text::count;

/// The most keys or partitions that a message names.
const NAMED_MAX: usize = 10;

/// A count of keys or partitions, with the names of the first ones.
#[derive(Clone, Debug, Default)]
pub struct Examples {
    pub(crate) count: u64,
    first: Vec<String>,
}

impl Examples {
    pub(crate) fn add(&mut self, name: String) {
        self.count += 1;
        if self.first.len() < NAMED_MAX {
            self.first.push(name);
        }
    }

    /// A copy, unless there are none.
    pub(crate) fn if_any(&self) -> Option<Examples> {
        (self.count > 0).then(|| self.clone())
    }
}

impl fmt::Display for Examples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.first.join(", "))?;
        match self.count - self.first.len() as u64 {
            0 => Ok(()),
            more => write!(f, " and {} more", count(more)),
        }
    }
}
