//! The calls, time and errors of each command, for `INFO commandstats`.

use std::sync::{Mutex, PoisonError};

use quorate_commands::{Flag, Group};

/// What statistics know of a command. They refer to it by its number, which is its index among the labels.
#[derive(Debug)]
pub(crate) struct Label {
    /// Its full name, such as `client|kill`.
    pub(crate) name: String,
    pub(crate) group: Group,
    pub(crate) flags: &'static [Flag],
}

/// The counts of one command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Calls {
    /// Those that ran, including the failed ones.
    pub(crate) count: u64,
    pub(crate) nanos: u64,
    /// Those that did not run, for a wrong number of arguments or a missing permission.
    pub(crate) rejected: u64,
    pub(crate) failed: u64,
}

/// What the connections of one shard have counted, by the numbers of the commands.
#[derive(Debug, Default)]
pub struct CommandStats(Vec<Calls>);

impl CommandStats {
    #[inline]
    pub(crate) fn of(&mut self, number: u16) -> &mut Calls {
        let at = usize::from(number);
        if at < self.0.len() { &mut self.0[at] } else { self.first_of(at) }
    }

    #[cold]
    fn first_of(&mut self, at: usize) -> &mut Calls {
        self.0.resize(at + 1, Calls::default());
        &mut self.0[at]
    }
}

/// The counts of a node. A shard adds its own only when a status is requested, so that commands take no lock.
#[derive(Debug, Default)]
pub struct CommandTotals(Mutex<CommandStats>);

impl CommandTotals {
    /// Adds the counts of a shard, and resets them.
    pub fn take_from(&self, stats: &mut CommandStats) {
        let mut totals = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (number, more) in (0..).zip(stats.0.iter_mut().map(std::mem::take)) {
            let sum = totals.of(number);
            sum.count += more.count;
            sum.nanos = sum.nanos.saturating_add(more.nanos);
            sum.rejected += more.rejected;
            sum.failed += more.failed;
        }
    }

    /// The name and the value of the field of each command that was used, in the format of Redis.
    pub(crate) fn fields(&self, labels: &[Label]) -> Vec<(String, String)> {
        let mut totals = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let field = |(number, label): (u16, &Label)| {
            let Calls { count, nanos, rejected, failed } = *totals.of(number);
            let (usec, per_call) = (nanos / 1_000, nanos as f64 / 1e3 / count.max(1) as f64);
            let value = || {
                format!(
                    "calls={count},usec={usec},usec_per_call={per_call:.2},rejected_calls={rejected},failed_calls={failed}"
                )
            };
            (count + rejected > 0).then(|| (format!("cmdstat_{}", label.name), value()))
        };
        // The number 0 stands for whatever is not counted.
        (0..).zip(labels).skip(1).filter_map(field).collect()
    }
}
