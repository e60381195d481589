//! Runs external programs with a timeout, after which they are killed with their children.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

/// The interval of checks whether it has ended.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// The output and exit code of a program.
#[derive(Clone, Debug)]
pub struct Finished {
    /// `None`: it was killed.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

/// Runs `command`, for `timeout` at most.
pub fn run(command: &mut Command, timeout: Duration) -> io::Result<Finished> {
    let (mut stdout, mut stderr) = (tempfile::tempfile()?, tempfile::tempfile()?);
    command.stdout(stdout.try_clone()?).stderr(stderr.try_clone()?).process_group(0);
    let code = ended(&mut command.spawn()?, timeout)?;
    Ok(Finished { code, stdout: text(&mut stdout)?, stderr: text(&mut stderr)? })
}

fn ended(child: &mut Child, timeout: Duration) -> io::Result<Option<i32>> {
    let start = Instant::now();
    while start.elapsed() < timeout {
        if let Some(status) = child.try_wait()? {
            return Ok(status.code());
        }
        std::thread::park_timeout(POLL_EVERY);
    }
    // dash accepts `--` only after `-s`.
    let group = format!("kill -s KILL -- -{}", child.id());
    Command::new("sh").args(["-c", &group]).status()?;
    child.wait()?;
    Ok(None)
}

fn text(file: &mut File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
