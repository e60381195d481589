//! A real `redis-server` for one test, in memory only. If it is not installed, the test is skipped;
//! if it does not start, the test fails.

use std::fs::{self, File};
use std::io;
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use libtest_mimic::Failed;
use quorate_test_support::addresses::Addresses;
use tempfile::TempDir;

/// How long it may take to listen.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(5);
const PORT: u16 = 6379;
/// The reason for skipping.
pub const NOT_INSTALLED: &str = "redis-server is not installed";

/// The process; killed when dropped.
pub struct Peer {
    child: Child,
    pub addr: String,
    pub version: String,
    folder: TempDir,
    _addresses: Addresses,
}

impl Peer {
    /// Starts it at a port of its own, with further settings; `None`: it is not installed.
    pub fn start(more: &[(&str, &str)]) -> Result<Option<Peer>, Failed> {
        let output = match Command::new("redis-server").arg("--version").output() {
            Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(None),
            output => output.map_err(|why| format!("redis-server: {why}"))?,
        };
        let output = String::from_utf8_lossy(&output.stdout).into_owned();
        let version =
            output.split_once("v=").and_then(|(_, rest)| rest.split(' ').next()).unwrap_or("?").to_owned();
        let addresses = Addresses::reserve();
        let addr = addresses.at(PORT);
        let settings = [
            ("--bind", "127.0.0.1"),
            ("--port", &addr.port().to_string()),
            ("--cluster-port", &addresses.at(PORT + 1).port().to_string()),
            ("--save", ""),
            ("--appendonly", "no"),
            // It looks for blocked commands whose time is up this often in a second.
            ("--hz", "500"),
            // The `value_bytes_max` of the nodes in these tests.
            ("--proto-max-bulk-len", "1mb"),
        ];
        let folder = tempfile::tempdir()?;
        let mut command = Command::new("redis-server");
        command.args(settings.iter().chain(more).flat_map(|(name, value)| [name, value]));
        let log = File::create(folder.path().join("log"))?;
        // `SORT ALPHA` of Redis follows the locale.
        command.env("LC_ALL", "C");
        command.current_dir(&folder).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().map_err(|why| format!("redis-server: {why}"))?;
        Peer { child, addr: addr.to_string(), version, folder, _addresses: addresses }.listening().map(Some)
    }

    fn listening(mut self) -> Result<Peer, Failed> {
        let start = Instant::now();
        while TcpStream::connect(&self.addr).is_err() {
            let ended = self.child.try_wait()?;
            if ended.is_some() || start.elapsed() > TIMEOUT {
                let log = fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
                let how =
                    ended.map_or(format!("did not listen within {TIMEOUT:?}"), |status| status.to_string());
                return Err(format!("redis-server at {}: {how}\n{log}", self.addr).into());
            }
            std::thread::park_timeout(POLL_EVERY);
        }
        Ok(self)
    }
}

impl Peer {
    /// Whether its version has the command and options in `line`.
    pub fn knows(&self, line: &str) -> bool {
        let needs_8_4 = line.starts_with("DELEX") || line.starts_with("MSETEX") || line.contains(" IF");
        let needs_7_4 = line.contains("NOVALUES");
        !(needs_7_4 && self.is_before(7, 4)
            || (line.starts_with("HGETDEL") || line.starts_with("HSETEX")) && self.is_before(8, 0)
            || line.starts_with("BITOP DIFF") && self.is_before(8, 2)
            || line.contains("AGGREGATE COUNT") && self.is_before(8, 8)
            || !super::streams::is_known_to(self, line)
            || needs_8_4 && self.is_before(8, 4)
            || line.ends_with("WITHSCORE") && self.is_before(7, 2))
    }

    /// Whether a script may call the commands in `text`. Before 7.2, those that can block are refused there.
    pub fn allows_in_script(&self, text: &str) -> bool {
        let blocking = ["BLPOP", "BRPOP", "BLM", "BZ", "BLOCK"];
        !self.is_before(7, 2) || !blocking.iter().any(|word| text.contains(word))
    }

    /// Whether its version is below `major.minor`.
    pub fn is_before(&self, major: u32, minor: u32) -> bool {
        let mut numbers = self.version.split('.').map(|number| number.parse().unwrap_or(0));
        (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) < (major, minor)
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
