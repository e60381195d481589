//! redis-py's `Lock`, Redlock, limits and rate-limiter-flexible through four nodes, each of which is killed and paused in turn.
//!
//! Each node has a *contender* in Python and one in Node: a process that calls its libraries for each line of input, and answers
//! with a number or an error. Only these answers are judged. Nothing expires during the test, and a call that fails or times out
//! may take effect at any later time.

use std::collections::{BTreeSet, VecDeque};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use libtest_mimic::Failed;
use quorate_test_support::cluster::{Cluster, PATIENCE};

use super::NODES;
use crate::endpoints;
use crate::install::Installations;
use crate::roster::{self, Client, Language};

/// How often each lock must be taken during each fault, and again after it.
const ACQUISITIONS_PER_PHASE: u64 = 5;
/// Keeps the contenders of a dead node from using up the processor.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

/// Runs the test. `Ok(Some)` has the reason why it was skipped.
pub fn check(installations: &Installations) -> Result<Option<String>, Failed> {
    let (mut cluster, _) = endpoints::start(NODES, "");
    let command =
        |language| installations.command(&Client { program: "contender", ..roster::libraries(language) });
    let contests = match (command(Language::Python), command(Language::Node)) {
        (Ok(python), Ok(node)) => [python, node].map(|program| Contest::start(program, &cluster)),
        (Err(missing), _) | (_, Err(missing)) => return missing.into_result(),
    };
    await_progress(&cluster, &contests, None);
    for node in 1..=NODES {
        cluster.kill(node);
        await_progress(&cluster, &contests, Some(node));
        cluster.start_all();
        await_progress(&cluster, &contests, None);
        cluster.signal(node, "STOP");
        await_progress(&cluster, &contests, Some(node));
        cluster.signal(node, "CONT");
        await_progress(&cluster, &contests, None);
    }
    contests.into_iter().for_each(Contest::finish);
    Ok(None)
}

/// Waits until the locks have changed hands, and every node but the faulty one has counted again.
fn await_progress(cluster: &Cluster, contests: &[Contest], faulty: Option<usize>) {
    let before: Vec<Progress> = contests.iter().map(|contest| contest.history.lock().progress).collect();
    for (contest, before) in contests.iter().zip(before) {
        cluster.await_that(&format!("progress from {before:?} with the faulty node {faulty:?}"), || {
            assert!(!contest.threads.iter().any(JoinHandle::is_finished), "a contender failed; see above");
            let now = contest.history.lock().progress;
            now.acquisitions >= before.acquisitions + ACQUISITIONS_PER_PHASE
                && (0..NODES).all(|at| faulty == Some(at + 1) || now.hits[at] > before.hits[at])
        });
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    acquisitions: u64,
    refusals: u64,
    hits_sent: u64,
    /// The hits that each node has answered.
    hits: [u64; NODES],
}

/// What the contenders of one language were answered.
#[derive(Default)]
struct History {
    progress: Progress,
    /// The token that has acquired the lock, until it makes a call that may release it.
    holder: Option<String>,
    /// Tokens whose acquisition or release failed. One of them may be in the lock, so others release them.
    abandoned: VecDeque<String>,
    counts: BTreeSet<u64>,
}

#[derive(Default)]
struct SharedHistory(Mutex<History>);

impl SharedHistory {
    fn lock(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The contenders of one language, which share a lock and a count.
struct Contest {
    history: Arc<SharedHistory>,
    threads: Vec<JoinHandle<()>>,
    /// The threads end when this is dropped, also by a panic.
    running: Arc<()>,
}

impl Contest {
    fn start(mut program: Command, cluster: &Cluster) -> Contest {
        let mut contest = Contest { history: Arc::default(), threads: Vec::new(), running: Arc::default() };
        for node in 1..=NODES {
            let (ours, theirs) = UnixStream::pair().unwrap();
            ours.set_read_timeout(Some(PATIENCE)).unwrap();
            program.stdin(OwnedFd::from(theirs.try_clone().unwrap())).stdout(OwnedFd::from(theirs));
            let contender = Contender {
                node,
                process: program.env("URL", endpoints::url_of(cluster, node)).spawn().unwrap(),
                stream: BufReader::new(ours),
                history: Arc::clone(&contest.history),
            };
            let running = Arc::downgrade(&contest.running);
            contest.threads.push(thread::spawn(move || contender.run(&running)));
        }
        contest
    }

    fn finish(self) {
        drop(self.running);
        for thread in self.threads {
            thread.join().expect("no contender fails");
        }
        let history = self.history.lock();
        assert!(history.progress.refusals > 0, "the lock was never contended");
        println!("{:?}, last count {:?}", history.progress, history.counts.last());
    }
}

struct Contender {
    node: usize,
    process: Child,
    stream: BufReader<UnixStream>,
    history: Arc<SharedHistory>,
}

impl Contender {
    fn run(mut self, running: &Weak<()>) {
        for attempt in (0..u64::MAX).take_while(|_| running.strong_count() > 0) {
            // A node that is known to fail is not asked for the lock, which keeps the abandoned tokens few.
            if self.hit().is_none() {
                thread::park_timeout(PAUSE_AFTER_ERROR);
                continue;
            }
            let token = format!("{}-{attempt}", self.node);
            match self.call("acquire", &token) {
                Some(0) => self.on_refusal(),
                Some(_) => self.hold(token),
                None => self.history.lock().abandoned.push_front(token),
            }
        }
    }

    /// Counts one request, and returns the new count unless the call failed.
    fn hit(&mut self) -> Option<u64> {
        self.history.lock().progress.hits_sent += 1;
        let highest = self.history.lock().counts.last().copied().unwrap_or(0);
        let count = self.call("hit", "user")?;
        let mut history = self.history.lock();
        assert!(count > highest, "a hit was lost: the count is {count} after {highest}");
        assert!(history.counts.insert(count), "a hit was lost: two got the count {count}");
        assert!(count <= history.progress.hits_sent, "a hit was counted twice: the count is {count}");
        history.progress.hits[self.node - 1] += 1;
        Some(count)
    }

    fn hold(&mut self, token: String) {
        let other = self.history.lock().holder.replace(token.clone());
        assert_eq!(other, None, "{token} acquired a lock that has a holder");
        self.history.lock().progress.acquisitions += 1;
        self.hit();
        // Redlock releases the lock by itself if extending it fails, so from here on the answers must show that it is held.
        self.history.lock().holder = None;
        let extended = self.call("extend", &token);
        assert_ne!(extended, Some(0), "{token} lost the lock before it extended it");
        match self.call("release", &token) {
            Some(released) => assert!(released == 1 || extended.is_none(), "{token} lost the lock"),
            None => self.history.lock().abandoned.push_front(token),
        }
    }

    fn on_refusal(&mut self) {
        self.history.lock().progress.refusals += 1;
        let Some(token) = self.history.lock().abandoned.pop_front() else { return };
        if self.call("release", &token) != Some(1) {
            self.history.lock().abandoned.push_back(token);
        }
    }

    /// The library's answer, or `None` if it raised an error.
    fn call(&mut self, name: &str, argument: &str) -> Option<u64> {
        self.stream.get_mut().write_all(format!("{name} {argument}\n").as_bytes()).unwrap();
        let mut line = String::new();
        assert_ne!(self.stream.read_line(&mut line).unwrap(), 0, "the contender has ended");
        line.trim().parse().ok()
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
