//! A write that begins after another was acknowledged wins, as Redis clients see it.
//!
//! Each client writes a fresh key through one node, overwrites or deletes it through a second, and reads it through a third.
//! Only the replies are judged. A pair with an error or a lost connection is counted and not judged.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, mpsc};

use libtest_mimic::Failed;
use quorate_test_support::cluster::{Cluster, PATIENCE, Spec};
use quorate_wal::testkit::SplitMix;

use crate::cases::{Outcome, passed, skipped};
use crate::clocks;
use crate::nemesis::spec;
use crate::settings::Settings;

const NODES: usize = 5;
/// The clients of the shortest and of the longest runs.
const CLIENTS_MIN: u64 = 6;
const CLIENTS_MAX: u64 = 48;
/// The offset of each node's clock, seconds. A node takes the next one at each restart.
const OFFSETS: [&str; NODES] = ["-1", "+1", "+0", "-0.3", "+0.05"];
/// The most pairs between two faults.
const PAIRS_BETWEEN_FAULTS_MAX: u64 = 2_000;

/// All nodes have the machine's clock.
pub fn a_later_write_wins_while_nodes_restart(settings: &Settings) -> Result<Outcome, Failed> {
    run(settings, None)
}

/// The clocks are up to two seconds apart.
pub fn a_later_write_wins_while_nodes_restart_and_clocks_differ(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    match clocks::probe() {
        Ok(library) => run(settings, Some(&library)),
        Err(why) => skipped(why),
    }
}

#[derive(Default)]
struct Tally {
    judged: AtomicU64,
    failed: AtomicU64,
    /// Of those judged, the pairs with two racing deletions.
    races: AtomicU64,
    /// The replies of pairs whose last read did not show the second write.
    lost: Mutex<Vec<String>>,
    /// The replies of pairs whose deletions did not count the key exactly once.
    miscounted: Mutex<Vec<String>>,
}

fn run(settings: &Settings, faketime: Option<&Path>) -> Result<Outcome, Failed> {
    let mut cluster = Cluster::prepare(&Spec { nodes: NODES, ..spec() });
    let addrs: Vec<String> = (1..=NODES).map(|k| cluster.listener(k, 7379)).collect();
    let clock_files: Vec<_> = (1..=NODES).map(|k| cluster.folder().join(format!("clock-{k}"))).collect();
    for (k, clock) in (1..).zip(&clock_files) {
        clocks::set(clock, OFFSETS[k - 1])?;
        cluster.launch(k).environment =
            faketime.map_or_else(Vec::new, |library| clocks::faked(library, clock));
        cluster.set_variable(k, &format!("KV__NODE__N{k}__RESP_ADDR"), &addrs[k - 1]);
    }
    cluster.start_all();
    let (tally, mut restarts) = (Tally::default(), 0);
    std::thread::scope(|scope| {
        // The clients end when these senders are dropped, also by a panic.
        let start = |number| {
            let ((running, stopped), tally) = (mpsc::channel::<()>(), &tally);
            let chance = SplitMix::new(settings.seed * CLIENTS_MAX + number);
            let mut client = Client { addrs: &addrs, connections: Default::default(), chance };
            scope.spawn(move || {
                for pair in (0u64..).take_while(|_| stopped.try_recv() == Err(mpsc::TryRecvError::Empty)) {
                    if client.judge_pair(&format!("{number}:{pair}"), tally).is_none() {
                        tally.failed.fetch_add(1, Relaxed);
                    }
                }
            });
            running
        };
        let _running: Vec<_> =
            (0..(settings.pairs / 10_000).clamp(CLIENTS_MIN, CLIENTS_MAX)).map(start).collect();
        let (mut chance, step) =
            (SplitMix::new(!settings.seed), (settings.pairs / 12).clamp(1, PAIRS_BETWEEN_FAULTS_MAX));
        while tally.judged.load(Relaxed) < settings.pairs || restarts < 2 {
            let k = 1 + chance.below(NODES as u64) as usize;
            if restarts % 2 == 0 {
                assert_eq!(cluster.terminate(k), Some(0));
            } else {
                cluster.kill(k);
            }
            await_pairs(&cluster, &tally, step / 4);
            restarts += 1;
            clocks::set(&clock_files[k - 1], OFFSETS[(k + restarts) % NODES]).unwrap();
            cluster.spawn(k);
            cluster.await_whole();
            await_pairs(&cluster, &tally, step);
        }
    });
    verdict(tally, restarts)
}

/// Fails the case unless `more` pairs are judged in time.
fn await_pairs(cluster: &Cluster, tally: &Tally, more: u64) {
    let goal = tally.judged.load(Relaxed) + more;
    cluster.await_that("pairs are judged", || tally.judged.load(Relaxed) >= goal);
}

fn verdict(tally: Tally, restarts: usize) -> Result<Outcome, Failed> {
    let [judged, failed, races] = [tally.judged, tally.failed, tally.races].map(AtomicU64::into_inner);
    let [lost, miscounted] = [tally.lost, tally.miscounted].map(|pairs| pairs.into_inner().unwrap());
    let summary = format!(
        "{judged} pairs judged, {} lost, {} with a wrong count of DEL; {races} races of two DELs; {failed} pairs with errors; \
         {restarts} restarts",
        lost.len(),
        miscounted.len()
    );
    let examples: Vec<&str> =
        lost.iter().take(5).chain(miscounted.iter().take(5)).map(String::as_str).collect();
    if !examples.is_empty() || failed > judged {
        return Err(format!("{summary}\n{}", examples.join("\n")).into());
    }
    passed(summary)
}

/// A Redis client with a connection to each node.
struct Client<'a> {
    addrs: &'a [String],
    connections: [Option<BufReader<TcpStream>>; NODES],
    chance: SplitMix,
}

impl Client<'_> {
    /// `None`: a command failed.
    fn judge_pair(&mut self, key: &str, tally: &Tally) -> Option<()> {
        let [first, second, third] = self.three_nodes()?;
        let (delete, kind) = (format!("DEL {key}"), self.chance.below(4));
        self.call(first, &format!("SET {key} a"))?;
        let replies = match kind {
            0 => vec![self.call(second, &delete)?],
            1 => {
                self.send(second, &delete);
                let racing = self.call(first, &delete);
                let (one, other) = self.receive(second).zip(racing)?;
                vec![one, other]
            }
            _ => vec![self.call(second, &format!("SET {key} b"))?],
        };
        let (read, is_deleted) = (self.call(third, &format!("GET {key}"))?, kind < 2);
        let describe = || {
            format!("{key}: SET a at n{}, then {replies:?} at n{}, then GET: {read}", first + 1, second + 1)
        };
        if read != if is_deleted { "$-1" } else { "b" } {
            tally.lost.lock().unwrap().push(describe());
        }
        if is_deleted && replies.iter().filter(|reply| *reply == ":1").count() != 1 {
            tally.miscounted.lock().unwrap().push(describe());
        }
        tally.races.fetch_add(u64::from(kind == 1), Relaxed);
        tally.judged.fetch_add(1, Relaxed);
        Some(())
    }

    /// Three random nodes among those that accept a connection.
    fn three_nodes(&mut self) -> Option<[usize; 3]> {
        let (mut others, mut chosen): (Vec<usize>, _) = ((0..NODES).collect(), Vec::new());
        while chosen.len() < 3 && !others.is_empty() {
            let node = others.swap_remove(self.chance.below(others.len() as u64) as usize);
            if self.connections[node].is_none() {
                let Ok(stream) = TcpStream::connect(&self.addrs[node]) else { continue };
                stream.set_read_timeout(Some(PATIENCE)).unwrap();
                self.connections[node] = Some(BufReader::new(stream));
            }
            chosen.push(node);
        }
        chosen.try_into().ok()
    }

    fn call(&mut self, node: usize, command: &str) -> Option<String> {
        self.send(node, command);
        self.receive(node)
    }

    fn send(&mut self, node: usize, command: &str) {
        let line = format!("{command}\r\n");
        self.connections[node].take_if(|connection| connection.get_mut().write_all(line.as_bytes()).is_err());
    }

    /// The line of a reply, or the value in it. After an error the connection is closed.
    fn receive(&mut self, node: usize) -> Option<String> {
        let mut connection = self.connections[node].take()?;
        let mut lines = (&mut connection).lines().map_while(Result::ok);
        let reply = lines.next().filter(|line| !line.starts_with('-'))?;
        let reply = if reply == "$1" { lines.next()? } else { reply };
        self.connections[node] = Some(connection);
        Some(reply)
    }
}
