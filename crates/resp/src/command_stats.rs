//! The calls, time and errors of each command, for `INFO commandstats`, and the node's current rates.

use std::sync::{Mutex, PoisonError};

use quorate_commands::{Flag, Group};
use quorate_types::Mono;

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
pub struct CommandTotals {
    calls: Mutex<CommandStats>,
    /// The last two measurements of the traffic, the older one first.
    traffic: Mutex<[(Mono, [u64; 3]); 2]>,
}

impl CommandTotals {
    /// Notes the commands, the received bytes and the sent bytes of all clients since the start.
    pub fn measure(&self, now: Mono, totals: [u64; 3]) {
        let mut traffic = self.traffic.lock().unwrap_or_else(PoisonError::into_inner);
        *traffic = [traffic[1], (now, totals)];
    }

    /// Their growth per second between the last two measurements.
    pub(crate) fn rates(&self) -> [u64; 3] {
        let [(then, before), (now, totals)] = *self.traffic.lock().unwrap_or_else(PoisonError::into_inner);
        let ms = (now.since(then).as_millis() as u64).max(1);
        std::array::from_fn(|at| (totals[at].saturating_sub(before[at]) * 1_000 + ms / 2) / ms)
    }

    /// Adds the counts of a shard, and resets them.
    pub fn take_from(&self, stats: &mut CommandStats) {
        let mut totals = self.calls.lock().unwrap_or_else(PoisonError::into_inner);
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
        let mut totals = self.calls.lock().unwrap_or_else(PoisonError::into_inner);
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_rates_are_those_between_the_last_two_measurements() {
        let totals = CommandTotals::default();
        let measurements = [(0, [0; 3]), (2_000, [600, 40, 8]), (3_001, [601, 40, 8]), (4_000, [601, 40, 8])];
        let rates = measurements.map(|(ms, counts)| {
            totals.measure(Mono(0) + Duration::from_millis(ms), counts);
            totals.rates()
        });
        assert_eq!(rates, [[0; 3], [300, 20, 4], [1, 0, 0], [0; 3]]);
    }
}
