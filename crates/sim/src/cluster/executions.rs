//! The thread on which a node executes the large runs of serial keyspaces.
//!
//! An execution is computed at once, and its shard gets the result later. A crash in between loses the result.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_commands::Environment;
use quorate_node::{Event, LargeRun};
use quorate_types::Mono;

use super::machine::Host;
use super::tasks::Work;
use crate::interpreter::ListScripts;

/// One in so many executions may take as long as the plan allows. The others take up to a millisecond.
const SLOW_ONE_IN: u64 = 8;

#[derive(Default)]
pub(super) struct Executions {
    /// The results that are not delivered yet, by number.
    results: BTreeMap<u64, Event>,
    begun: u64,
    /// When the latest execution ends that takes more than a millisecond.
    pub slow_until: Mono,
}

impl Executions {
    pub fn begin(&mut self, host: &mut Host<'_>, shard: usize, run: LargeRun) {
        let mut environment = Environment::default();
        environment.interpreter = Some(Box::new(ListScripts));
        self.begun += 1;
        self.results.insert(self.begun, run.run(&mut environment));
        let random = host.machine.random();
        let most_ms = host.storage.execution_ms_most.filter(|_| random.one_in(SLOW_ONE_IN)).unwrap_or(1);
        let takes = Duration::from_micros(random.below(1 + 1_000 * most_ms));
        if takes > Duration::from_millis(1) {
            self.slow_until = host.now().mono + takes;
        }
        host.schedule(takes, Work::Executed { shard, number: self.begun });
    }

    pub fn end(&mut self, host: &mut Host<'_>, shard: usize, number: u64) {
        host.feed(shard, self.results.remove(&number).expect("each execution ends once"));
    }
}
