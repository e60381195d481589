//! Replays the `console` blocks of a page with real processes, at ports of their own.
//!
//! | line | meaning |
//! |---|---|
//! | `$ COMMAND` | run by bash; it must succeed, unless a line with `error:` is expected |
//! | `$ COMMAND &` | a job; a replica is awaited until it is ready |
//! | `$ kill [-9|-HUP] %?TEXT…`, `$ wait %?TEXT`, `$ export …` | as in bash; jobs that end are awaited |
//! | other lines | must be in the output, in this order; `…` stands for anything |
//!
//! Commands that only show a state, or end in `# eventually`, are repeated until their output matches.
//!
//! These waits are for a busy machine. With `AS_PASTED=1`, no replica is awaited, only `# eventually` is repeated, and timeouts
//! keep their defaults. The pages of the manual must pass that way too, with release binaries.

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, PATIENCE, Spec};
use quorate_test_support::pattern::matches;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

const COMMAND_TIMEOUT: Duration = Duration::from_mins(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SHOWING: [&str; 4] = ["kvctl status", "kvctl gossip", "kvctl explain", "kvctl hints"];

/// Dropping it kills the jobs.
struct Shell {
    place: Cluster,
    exports: String,
    jobs: Vec<(String, Child)>,
}

/// `path` is relative to this file.
pub fn replay(path: &str) {
    let place = Cluster::prepare(&Spec::default());
    // An empty file hides that of an installed package.
    std::fs::write(place.config(), "").expect("written");
    replay_on(place, path);
}

/// The same beside the nodes of `place`.
pub fn replay_on(place: Cluster, path: &str) {
    replay_with(place, path, "");
}

/// The same with further environment variables, given as `NAME=VALUE` and separated by spaces.
pub fn replay_with(place: Cluster, path: &str, variables: &str) {
    let page = std::fs::read_to_string(format!("{}/tests/cluster/{path}", env!("CARGO_MANIFEST_DIR")))
        .expect("a page");
    let page = place.addresses().translate(&page);
    let (binaries, variables) = (binary(""), if is_as_pasted() { "" } else { variables });
    let exports = format!(
        "export PATH='{}':$PATH SOURCE='{}' KV_ENDPOINTS={} KV__WAL__SEGMENT_BYTES=4MiB no_proxy='*' {variables}\n",
        binaries.display(),
        env!("CARGO_MANIFEST_DIR"),
        place.addr(1)
    );
    let mut shell = Shell { place, exports, jobs: Vec::new() };
    let blocks = page.split("```console").skip(1).filter_map(|rest| rest.split("```").next());
    let steps: Vec<&str> = blocks.flat_map(|block| block.split("\n$ ").skip(1)).collect();
    assert!(!steps.is_empty(), "the page has no commands");
    for step in steps {
        let lines: Vec<&str> = step.lines().collect();
        println!("$ {}", lines[0]);
        shell.step(lines[0], &lines[1..]);
    }
}

fn is_as_pasted() -> bool {
    std::env::var_os("AS_PASTED").is_some()
}

impl Shell {
    fn step(&mut self, line: &str, expected: &[&str]) {
        if let Some(job) = line.strip_suffix(" &") {
            self.start(job);
        } else if line.starts_with("export ") {
            self.exports.extend([line, "\n"]);
        } else if line.contains(" %?") {
            self.end(line);
        } else {
            self.run(line, expected);
        }
    }

    fn bash(&self, script: &str) -> Command {
        let mut bash = Command::new("bash");
        bash.args(["-c", &format!("{}exec {script} 2>&1", self.exports)])
            .current_dir(self.place.folder())
            .stdin(Stdio::null());
        bash
    }

    fn start(&mut self, job: &str) {
        let name: String = job.chars().filter(char::is_ascii_alphanumeric).take(40).collect();
        let log = self.place.folder().join(name + ".log");
        let child = self.bash(job).stdout(File::create(&log).expect("created")).spawn().expect("bash runs");
        self.jobs.push((job.to_owned(), child));
        let (started, child) = (Instant::now(), &mut self.jobs.last_mut().expect("just added").1);
        let is_ready = |line: &str| line.contains(" ready on ");
        while job.starts_with("replica ")
            && !is_as_pasted()
            && !std::fs::read_to_string(&log).expect("text").lines().any(is_ready)
        {
            assert!(
                started.elapsed() < COMMAND_TIMEOUT && matches!(child.try_wait(), Ok(None)),
                "not ready: {job}"
            );
            std::thread::park_timeout(POLL_INTERVAL);
        }
    }

    fn end(&mut self, line: &str) {
        let signal = if line.contains(" -9 ") { Signal::KILL } else { Signal::TERM };
        for text in line.split(" %?").skip(1) {
            let at = self.jobs.iter().position(|(job, _)| job.contains(text)).expect("a job");
            if line.contains(" -HUP ") {
                kill_process(Pid::from_child(&self.jobs[at].1), Signal::HUP).expect("sent");
                continue;
            }
            let (job, mut child) = self.jobs.remove(at);
            if line.starts_with("kill ") {
                kill_process(Pid::from_child(&child), signal).expect("sent");
            }
            assert!(child.wait().expect("reaped").success() || signal == Signal::KILL, "failed: {job}");
        }
    }

    /// Runs `line`, and kills all its processes if it does not end in time.
    fn output_of(&self, line: &str) -> Output {
        let mut bash = self.bash("bash -e -o pipefail -c \"$STEP\"");
        let child =
            bash.env("STEP", line).process_group(0).stdout(Stdio::piped()).spawn().expect("bash runs");
        let (group, (_running, ended)) = (Pid::from_child(&child), mpsc::channel::<()>());
        std::thread::spawn(move || {
            if ended.recv_timeout(COMMAND_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
                let _ = kill_process_group(group, Signal::KILL);
            }
        });
        child.wait_with_output().expect("bash ends")
    }

    fn run(&self, line: &str, expected: &[&str]) {
        let only_shows = line == "kvctl topology" || SHOWING.iter().any(|verb| line.starts_with(verb));
        let is_repeated = line.ends_with("# eventually") || only_shows && !is_as_pasted();
        let must_fail = expected.iter().any(|line| line.starts_with("error:"));
        let started = Instant::now();
        loop {
            let output = self.output_of(line);
            let text = String::from_utf8_lossy(&output.stdout);
            let mut lines = text.lines();
            if output.status.success() != must_fail
                && expected.iter().all(|pattern| lines.any(|line| matches(line, pattern)))
            {
                return print!("{text}");
            }
            let may_repeat = is_repeated && started.elapsed() < PATIENCE;
            assert!(may_repeat, "$ {line}\n{text}{}; expected:\n{}", output.status, expected.join("\n"));
            std::thread::park_timeout(4 * POLL_INTERVAL);
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Ok(state) = self.bash("sh -c 'kvctl topology; tail -n 8 *.log'").output()
        {
            print!("{}", String::from_utf8_lossy(&state.stdout));
        }
        for (_, child) in &mut self.jobs {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}
