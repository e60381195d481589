//! One round of a case: a cluster under recorded load, the faults that are planted, and how it ends.
//!
//! Invariants:
//! - whatever ends a round, its load and its replicas end with it;
//! - a fault that touches a node is passed to the recorder after it has happened, so that it is in the history;
//! - a round that did not pass keeps its history and the replicas' logs, and prints their location.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use libtest_mimic::Failed;
use quorate_checker::history::{History, Limits, NodeEventKind, read};
use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_wal::testkit::SplitMix;

use crate::epilogue;
use crate::settings::Settings;
use crate::tools::{PATIENCE, poll};
use crate::verdict::{self, Judged};

/// Keys that are used again and again.
const HOT_KEYS: &str = "24";
/// Time between two polls of the load.
const PACE: Duration = Duration::from_millis(20);
/// Values on all replicas together, without which a round proves little.
const KEYS_MIN: u64 = 150;
/// Longer than any round: the load is stopped explicitly.
const LOAD_TIME_MAX: &str = "24h";

/// Replicas with fast failure detection.
pub fn spec() -> Spec {
    let more = "[liveness]\nping_every = \"100ms\"\nsilent_after = \"1s\"\n";
    Spec { shards: 2, more, ..Spec::default() }
}

/// Injects faults into a cluster while its load is recorded.
pub struct Nemesis {
    pub cluster: Cluster,
    pub chance: SplitMix,
    name: String,
    load: Child,
    history: PathBuf,
    until: Instant,
    faults: BTreeMap<&'static str, u64>,
    fine: bool,
}

impl Nemesis {
    /// Puts `cluster`, which runs, under load.
    pub fn begin(case: &str, seed: u64, settings: &Settings, cluster: Cluster) -> Result<Nemesis, Failed> {
        let history = cluster.folder().join("history.jsonl");
        let load = load(&cluster, &history, seed, settings)?;
        let mut nemesis = Nemesis {
            cluster,
            chance: SplitMix::new(seed),
            name: format!("{case}-{seed}"),
            load,
            history,
            until: Instant::now(),
            faults: BTreeMap::new(),
            fine: false,
        };
        nemesis.await_load(seed, settings)?;
        nemesis.until = Instant::now() + settings.nemesis;
        Ok(nemesis)
    }

    /// Waits until something is written. On a busy machine the load may need several starts to fetch the ring; a failed one
    /// has sent no request and created no history.
    fn await_load(&mut self, seed: u64, settings: &Settings) -> Result<(), Failed> {
        let deadline = Instant::now() + PATIENCE;
        while self.keys() == 0 {
            if let Some(status) = self.load.try_wait()? {
                let output = std::fs::read_to_string(load_output(&self.cluster)).unwrap_or_default();
                if self.history.exists() || Instant::now() > deadline {
                    return Err(format!("kvctl bench ended with {status} before any fault: {output}").into());
                }
                self.load = load(&self.cluster, &self.history, seed, settings)?;
            }
            if Instant::now() > deadline {
                return Err(format!("nothing is written within {PATIENCE:?}").into());
            }
            std::thread::park_timeout(PACE);
        }
        Ok(())
    }

    /// Whether there is time for another fault.
    pub fn has_time_left(&self) -> bool {
        Instant::now() < self.until
    }

    /// Lets the load go on for a while.
    pub fn pause(&mut self, up_to_ms: u64) {
        Nemesis::pause_for(Duration::from_millis(self.chance.below(up_to_ms)));
    }

    pub fn pause_for(time: Duration) {
        let end = Instant::now() + time;
        while let left @ 1.. = end.saturating_duration_since(Instant::now()).as_millis() {
            std::thread::park_timeout(Duration::from_millis(left as u64));
        }
    }

    /// A random replica.
    pub fn anyone(&mut self) -> usize {
        1 + self.chance.below(self.cluster.nodes() as u64) as usize
    }

    /// Records that something happened to replica `k`, and returns when that has its time in the history.
    pub fn happened(&mut self, k: usize, what: NodeEventKind) {
        self.send_line(&format!("n{k} {}\n", what.name()));
        // The load reads this line only after it has recorded the first.
        self.send_line("\n");
        self.count(what.name());
    }

    /// Waits until the load has read `line`. A load that has ended is noticed at the end of the round.
    fn send_line(&mut self, line: &str) {
        let Some(mut stdin) = self.load.stdin.take() else { return };
        let _ = stdin.write_all(line.as_bytes());
        poll(|| {
            rustix::io::ioctl_fionread(&stdin).is_ok_and(|unread| unread == 0)
                || !matches!(self.load.try_wait(), Ok(None))
        });
        self.load.stdin = Some(stdin);
    }

    /// Counts a fault that is not a node event.
    pub fn count(&mut self, fault: &'static str) {
        *self.faults.entry(fault).or_default() += 1;
    }

    /// SIGKILL.
    pub fn kill(&mut self, k: usize) {
        self.cluster.kill(k);
        self.happened(k, NodeEventKind::Crash);
    }

    pub fn start(&mut self, k: usize) {
        self.cluster.spawn(k);
        self.happened(k, NodeEventKind::Start);
    }

    /// The sum of this counter over all replicas, since their starts.
    pub fn counted(&self, name: &str) -> u64 {
        let status = (1..=self.cluster.nodes()).filter_map(|k| self.cluster.status(k));
        let counters = status.flat_map(|status| status.counters);
        counters.filter(|(counter, _)| counter == name).map(|(_, times)| times).sum()
    }

    /// Values on all replicas, as far as they answer.
    pub fn keys(&self) -> u64 {
        let status = (1..=self.cluster.nodes()).filter_map(|k| self.cluster.status(k));
        status.flat_map(|status| status.keyspaces).map(|keyspace| keyspace.keys).sum()
    }

    /// Waits until all nodes are up, ends the load, reads all keys and checks the history. All faults must be healed.
    pub fn end(mut self) -> Result<Judged, Failed> {
        self.settle()?;
        let judged = verdict::judge(&self.history, &self.faults)?;
        self.fine = true;
        Ok(judged)
    }

    /// The same for replicas that are known to violate durability. Returns the violation.
    pub fn end_with_violation(mut self) -> Result<String, Failed> {
        self.settle()?;
        let violation = verdict::expect_lost_write(&self.history)?;
        self.fine = true;
        Ok(violation)
    }

    /// Ends the load, and returns what it has recorded.
    pub fn load_history(&mut self) -> Result<History, Failed> {
        self.end_load()?;
        Ok(read(BufReader::new(File::open(&self.history)?), Limits::default())?)
    }

    fn settle(&mut self) -> Result<(), Failed> {
        let running = self.cluster.running();
        for &k in &running {
            self.cluster.await_peers_up(k, running.len() - 1);
        }
        // On a slow machine the load continues until there is enough to check.
        self.cluster.await_that("the load has written enough", || self.keys() >= KEYS_MIN);
        self.end_load()?;
        epilogue::append(&self.cluster, &self.history)
    }

    fn end_load(&mut self) -> Result<(), Failed> {
        self.load.stdin = None;
        let mut ended = None;
        poll(|| {
            ended = self.load.try_wait().ok().flatten();
            ended.is_some()
        });
        match ended {
            Some(status) if status.success() => Ok(()),
            Some(status) => {
                let said = std::fs::read_to_string(load_output(&self.cluster)).unwrap_or_default();
                Err(format!("kvctl bench ended with {status}: {said}").into())
            }
            None => Err("kvctl bench did not end when its standard input did".into()),
        }
    }

    fn keep(&self) -> std::io::Result<PathBuf> {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("faults").join(&self.name);
        std::fs::create_dir_all(&folder)?;
        for entry in std::fs::read_dir(self.cluster.folder())? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                std::fs::copy(entry.path(), folder.join(entry.file_name()))?;
            }
        }
        Ok(folder)
    }
}

impl Drop for Nemesis {
    fn drop(&mut self) {
        let _ = self.load.kill().and_then(|()| self.load.wait());
        if !self.fine {
            match self.keep() {
                Ok(folder) => eprintln!(
                    "{}: history and logs are kept in {}; `kvctl check` judges history.jsonl there",
                    self.name,
                    folder.display()
                ),
                Err(error) => eprintln!("{}: history and logs are lost: {error}", self.name),
            }
        }
    }
}

/// The output file of the load.
fn load_output(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("bench.log")
}

fn load(cluster: &Cluster, history: &Path, seed: u64, settings: &Settings) -> Result<Child, Failed> {
    let log = File::create(load_output(cluster))?;
    let mut command = Command::new(binary("kvctl"));
    command.arg("--config").arg(cluster.config()).args([
        "--timeout",
        settings.timeout,
        "bench",
        "--preset",
        "mixed",
    ]);
    command.args(["--duration", LOAD_TIME_MAX, "--keys", HOT_KEYS, "--value-size", "64"]);
    command.args(["--connections", "8", "--in-flight", "4", "-o", "json", "--events"]);
    command.args(["--rate", &settings.rate.to_string(), "--seed", &seed.to_string(), "--history"]);
    command.arg(history).env_remove("KV_ENDPOINTS").env_remove("KV_CONSISTENCY");
    Ok(command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).spawn()?)
}

/// Runs `round` with each seed of `settings`, and says which failed.
pub fn rounds(
    settings: &Settings,
    mut round: impl FnMut(u64) -> Result<Judged, Failed>,
) -> Result<Judged, Failed> {
    let mut sum: Option<Judged> = None;
    for seed in settings.seeds() {
        let judged = round(seed).map_err(|why| {
            Failed::from(format!("seed {seed}: {}", why.message().unwrap_or("no word why")))
        })?;
        sum = Some(match sum {
            Some(before) => before.and(judged),
            None => judged,
        });
    }
    sum.ok_or_else(|| "no round".into())
}
