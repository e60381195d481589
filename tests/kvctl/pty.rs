//! `kvctl` on a pseudo-terminal, with typed input.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use rustix::fs::{Mode, OFlags, open};
use rustix::process::{ioctl_tiocsctty, setsid};
use rustix::pty::{grantpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};

/// The timeout of every wait.
const PATIENCE: Duration = Duration::from_mins(1);

/// A new terminal of 80 columns: the side at which a user types, and the side of the program. No child inherits them.
pub fn open_terminal() -> (File, File) {
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let controller = open("/dev/ptmx", flags, Mode::empty()).unwrap();
    grantpt(&controller).and_then(|()| unlockpt(&controller)).unwrap();
    let terminal = open(ptsname(&controller, Vec::new()).unwrap(), flags, Mode::empty()).unwrap();
    tcsetwinsize(&terminal, Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 }).unwrap();
    (controller.into(), terminal.into())
}

/// Waits until `child` has ended, and kills it if it does not.
pub fn await_exit(child: &mut Child) -> Option<ExitStatus> {
    let end = Instant::now() + PATIENCE;
    while Instant::now() < end {
        if let Some(status) = child.try_wait().unwrap() {
            return Some(status);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    let _ = child.kill().and_then(|()| child.wait());
    None
}

/// A terminal in which `kvctl` runs.
pub struct Pty {
    typed: File,
    shown: mpsc::Receiver<Vec<u8>>,
    /// Output that no wait has consumed yet.
    text: String,
    _terminal: File,
    child: Child,
}

impl Pty {
    /// Runs `kvctl` in `dir` on a terminal of 80 columns; `env` is set, and no `KV_…`.
    pub fn run(dir: &Path, args: &[&str], env: &[(&str, &str)]) -> Pty {
        let (typed, terminal) = open_terminal();
        let side = || terminal.try_clone().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvctl"));
        command.args(args).current_dir(dir);
        // Makes it the controlling terminal, so that it sends signals.
        let controlling = side();
        // SAFETY: both are plain system calls, which may be made between fork and exec.
        unsafe { command.pre_exec(move || Ok(setsid().and_then(|_| ioctl_tiocsctty(&controlling))?)) };
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("KV_")) {
            command.env_remove(name);
        }
        command.env_remove("NO_COLOR").env_remove("XDG_STATE_HOME");
        command.env("TMPDIR", dir).env("HOME", dir).env("TERM", "xterm").envs(env.iter().copied());
        let child = command.stdin(side()).stdout(side()).stderr(side()).spawn().unwrap();
        let mut output = typed.try_clone().unwrap();
        let (sender, shown) = mpsc::channel();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut buffer)
                && sender.send(buffer[..count].to_vec()).is_ok()
            {}
        });
        Pty { typed, shown, text: String::new(), _terminal: terminal, child }
    }

    /// Types these keys.
    pub fn press(&mut self, keys: &str) {
        self.typed.write_all(keys.as_bytes()).unwrap();
    }

    /// Waits until `what` is shown; all that was shown up to its end since the last time.
    pub fn wait_for(&mut self, what: &str) -> String {
        let end = Instant::now() + PATIENCE;
        loop {
            if let Some(at) = self.text.find(what) {
                let rest = self.text.split_off(at + what.len());
                return std::mem::replace(&mut self.text, rest);
            }
            let left = end.saturating_duration_since(Instant::now());
            let Ok(bytes) = self.shown.recv_timeout(left) else { panic!("no {what:?} in {:?}", self.text) };
            self.text += &String::from_utf8_lossy(&bytes);
        }
    }

    /// Whether the terminal shows what is typed.
    pub fn echoes(&self) -> bool {
        // macOS revokes the other side when the program ends.
        tcgetattr(&self.typed).unwrap().local_modes.contains(LocalModes::ECHO)
    }

    /// Waits until it [`echoes`](Self::echoes).
    pub fn wait_for_echo(&self) {
        let end = Instant::now() + PATIENCE;
        while !self.echoes() {
            assert!(Instant::now() < end, "the terminal does not echo");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Sends the signal of this name, without `SIG`.
    pub fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").args(["-s", name, &pid]).status().unwrap().success());
    }

    /// Waits until the process has ended.
    pub fn wait(&mut self) -> ExitStatus {
        await_exit(&mut self.child).unwrap_or_else(|| panic!("it does not end; shown: {:?}", self.text))
    }
}

impl Drop for Pty {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
