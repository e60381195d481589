//! The workers: each does one operation after the other.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use quorate_client::{Client, ClientError, Options, Read};
use quorate_types::Level;

use crate::cli::{Bench, Preset};
use crate::commands::bench::draw::{Keys, Random, Zipfian};
use crate::commands::bench::events::Events;
use crate::commands::bench::mixed::{Mixed, Operation, Overrides};
use crate::commands::bench::pace::Pace;
use crate::commands::bench::record::Recorder;
use crate::commands::bench::tally::{Op, Tally};

/// Values are slices of one random buffer, this much longer than a value.
const VALUE_OFFSETS: u64 = 4096;

/// Workers that share one client.
#[derive(Clone)]
pub struct WorkerGroup {
    pub client: Client,
    pub read: Options,
    pub write: Options,
    /// If `read` and `write` name a node to spread the load: the options after the run, or after its removal.
    pub unpinned: Option<(Options, Options)>,
    pub workers: usize,
}

impl WorkerGroup {
    /// Lets the client choose the coordinator from now on. Returns whether the group was pinned to a node.
    fn unpin(&mut self) -> bool {
        self.unpinned.take().map(|options| (self.read, self.write) = options).is_some()
    }
}

/// The settings that all workers share.
pub struct Plan {
    keys: Keys,
    value_bytes: usize,
    values: Bytes,
    seed: u64,
    mixed: Mixed,
    /// Levels that were asked for: (of reads, of writes). The mix draws the others.
    given: (Option<Level>, Option<Level>),
    /// Records the requests if `--history` is given.
    pub recorder: Option<Arc<Recorder>>,
    /// Present if `--events` is given.
    pub events: Option<Events>,
    /// The keys that were written: a bit for each.
    written: Mutex<Vec<u64>>,
}

impl Plan {
    /// The plan that `args` ask for.
    pub fn new(args: &Bench, recorder: Option<Arc<Recorder>>, events: Option<Events>) -> Plan {
        let uniform = matches!(args.preset, Preset::Write | Preset::Read);
        let keys = if uniform { Keys::Uniform(args.keys) } else { Keys::Zipfian(Zipfian::new(args.keys)) };
        let value_bytes = args.value_size as usize;
        let mut values = vec![0; value_bytes + VALUE_OFFSETS as usize];
        Random::new(args.seed, u64::MAX).fill(&mut values);
        Plan {
            keys,
            value_bytes,
            values: values.into(),
            seed: args.seed,
            mixed: Mixed::new(args.keys),
            given: (args.request.read_level(), args.request.write_level()),
            recorder,
            events,
            written: Mutex::new(Vec::new()),
        }
    }

    /// The keys that were written so far, in order.
    pub fn written(&self) -> Vec<u64> {
        let written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = (0..).step_by(64).zip(written.iter());
        keys.flat_map(|(first, bits)| {
            (0..64).filter(move |bit| bits >> bit & 1 == 1).map(move |bit| first + bit)
        })
        .collect()
    }

    fn note_written(&self, key: u64) {
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let place = (key / 64) as usize;
        if place >= written.len() {
            written.resize(place + 1, 0);
        }
        written[place] |= 1 << (key % 64);
    }

    fn draw_mixed(&self, random: &mut Random) -> Operation {
        let mut drawn = self.mixed.draw(random);
        let given = if drawn.op == Op::Get { self.given.0 } else { self.given.1 };
        drawn.overrides.level = given.or(drawn.overrides.level);
        drawn
    }

    fn key(&self, number: u64) -> Bytes {
        self.recorder.as_ref().map_or_else(|| key(number), |recorder| recorder.key(number))
    }

    fn value(&self, random: &mut Random) -> Bytes {
        let at = random.below(VALUE_OFFSETS) as usize;
        self.values.slice(at..at + self.value_bytes)
    }
}

/// The key of this number: 16 bytes.
pub fn key(number: u64) -> Bytes {
    let mut key = *b"bench-0000000000";
    let mut rest = number;
    for digit in key[6..].iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    Bytes::copy_from_slice(&key)
}

/// What the workers do.
pub enum Work {
    /// Put each key once.
    Load { keys: u64 },
    /// Draw operations until the time is over.
    Preset { preset: Preset, pace: Option<Arc<Pace>> },
    /// Read each of these keys once, at ALL.
    ReadBack { keys: Vec<u64> },
    /// Delete each of these keys.
    CleanUp { keys: Vec<u64> },
}

impl Work {
    /// How many operations it takes, if that is known.
    pub fn operations(&self) -> Option<u64> {
        match self {
            Work::Load { keys } => Some(*keys),
            Work::Preset { .. } => None,
            Work::ReadBack { keys } | Work::CleanUp { keys } => Some(keys.len() as u64),
        }
    }
}

/// The results of the workers.
#[derive(Default)]
pub struct Shared {
    tally: Mutex<Tally>,
    stopped: AtomicBool,
}

impl Shared {
    pub fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }
}

/// One of the tasks that send requests concurrently.
pub struct Worker {
    group: WorkerGroup,
    plan: Arc<Plan>,
    shared: Arc<Shared>,
    random: Random,
    /// The number of this worker, and the count of all workers.
    place: (u64, u64),
}

impl Worker {
    pub fn new(
        group: &WorkerGroup,
        plan: &Arc<Plan>,
        shared: &Arc<Shared>,
        number: usize,
        all: usize,
    ) -> Worker {
        Worker {
            group: group.clone(),
            plan: Arc::clone(plan),
            shared: Arc::clone(shared),
            random: Random::new(plan.seed, number as u64),
            place: (number as u64, all as u64),
        }
    }

    /// Keys are divided among the workers round-robin.
    pub async fn run(mut self, work: Arc<Work>) {
        if matches!(*work, Work::ReadBack { .. } | Work::CleanUp { .. }) {
            self.group.unpin();
        }
        let (first, step) = self.place;
        for at in (first..work.operations().unwrap_or(u64::MAX)).step_by(step as usize) {
            if self.shared.is_stopped() {
                return;
            }
            let mut started = Instant::now();
            let (op, outcome) = match &*work {
                Work::Load { .. } => (Op::Put, self.perform(Op::Put, at, Overrides::default()).await),
                Work::ReadBack { keys } => {
                    let at_all = Overrides { level: Some(Level::All), ttl: None };
                    (Op::Get, self.perform(Op::Get, keys[at as usize], at_all).await)
                }
                // These deletions are not recorded in the history.
                Work::CleanUp { keys } => {
                    let key = self.plan.key(keys[at as usize]);
                    (Op::Delete, self.group.client.delete(key, &self.group.write).await.map(|_| "removed"))
                }
                Work::Preset { preset, pace } => {
                    if let Some(pace) = pace {
                        let Some(due) = pace.next_due().await else { return };
                        started = due;
                    }
                    let Operation { op, key, overrides } = self.draw(*preset);
                    (op, self.perform(op, key, overrides).await)
                }
            };
            let latency = started.elapsed();
            match outcome {
                Ok(outcome) => self.shared.tally().done(op, latency, outcome),
                Err(error) => self.shared.tally().failed_with(&error),
            }
        }
    }

    fn draw(&mut self, preset: Preset) -> Operation {
        let (gets_percent, other) = match preset {
            Preset::Write => (0, Op::Put),
            Preset::Read | Preset::C => (100, Op::Put),
            Preset::A => (50, Op::Put),
            Preset::B => (95, Op::Put),
            Preset::F => (50, Op::Modify),
            Preset::Mixed => return self.plan.draw_mixed(&mut self.random),
        };
        let op = if self.random.below(100) < gets_percent { Op::Get } else { other };
        Operation { op, key: self.plan.keys.draw(&mut self.random), overrides: Overrides::default() }
    }

    async fn perform(&mut self, op: Op, key: u64, overrides: Overrides) -> Result<&'static str, ClientError> {
        loop {
            let result = self.send(op, key, overrides).await;
            if !(matches!(result, Err(ClientError::UnknownCoordinator { .. })) && self.group.unpin()) {
                return result;
            }
        }
    }

    async fn send(&mut self, op: Op, key: u64, overrides: Overrides) -> Result<&'static str, ClientError> {
        if op != Op::Get {
            self.plan.note_written(key);
        }
        let key = self.plan.key(key);
        match op {
            Op::Get => self.get(key, overrides).await,
            Op::Put => self.put(key, overrides).await,
            Op::Delete => self.delete(key, overrides).await,
            Op::Modify => {
                self.get(key.clone(), overrides).await?;
                self.put(key, overrides).await.map(|_| "modified")
            }
        }
    }

    async fn get(&self, key: Bytes, overrides: Overrides) -> Result<&'static str, ClientError> {
        let recorder = self.plan.recorder.as_deref();
        let id = recorder.map(|recorder| recorder.get(self.place.0, &key, overrides));
        let reply = self.group.client.get(key, &with_overrides(&self.group.read, overrides)).await;
        if let Some((recorder, id)) = recorder.zip(id) {
            recorder.got(id, &reply);
        }
        Ok(match reply?.value {
            Read::Found(_) => "found",
            Read::Deleted { .. } => "deleted",
            Read::NotFound { .. } => "not_found",
        })
    }

    async fn put(&mut self, key: Bytes, overrides: Overrides) -> Result<&'static str, ClientError> {
        let value = self.plan.value(&mut self.random);
        let options = with_overrides(&self.group.write, overrides);
        let Some(recorder) = self.plan.recorder.as_deref() else {
            return self.group.client.put(key, value, &options).await.map(|_| "written");
        };
        let (id, value) = recorder.put(self.place.0, &key, &value, overrides);
        let reply = self.group.client.put(key, value, &options).await;
        recorder.write_done(id, &reply);
        reply.map(|_| "written")
    }

    async fn delete(&self, key: Bytes, overrides: Overrides) -> Result<&'static str, ClientError> {
        let recorder = self.plan.recorder.as_deref();
        let id = recorder.map(|recorder| recorder.delete(self.place.0, &key, overrides));
        let reply = self.group.client.delete(key, &with_overrides(&self.group.write, overrides)).await;
        if let Some((recorder, id)) = recorder.zip(id) {
            recorder.write_done(id, &reply);
        }
        reply.map(|_| "removed")
    }
}

/// The options of one request.
fn with_overrides(options: &Options, overrides: Overrides) -> Options {
    let options = options.clone();
    let options = overrides.level.into_iter().fold(options, Options::level);
    // The history says which values expire, so none may get the default of its keyspace.
    overrides.ttl.into_iter().fold(options.without_expiry(), Options::ttl)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_16_bytes_and_are_distinct() {
        assert_eq!(&key(42)[..], b"bench-0000000042");
        assert_eq!(&key(9_999_999_999)[..], b"bench-9999999999");
    }
}
