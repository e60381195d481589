//! A MinIO on loopback with the bucket `backups`. The variable `MINIO` names its program.

use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::proxy::{KEY, Request, SECRET};

pub struct Minio {
    pub addr: String,
    /// With `public.crt` and `private.key` in its folder `certs`, the next start serves TLS.
    pub dir: TempDir,
    process: Mutex<Option<Child>>,
}

impl Minio {
    pub fn start() -> Minio {
        let addr = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("a free port");
        let dir = tempfile::tempdir().expect("created");
        let minio = Minio { addr: addr.to_string(), dir, process: Mutex::default() };
        minio.spawn();
        let create = Request::signed(&minio.addr, "PUT", "", &[]);
        await_minio(|| create.send(&minio.addr).is_ok_and(|response| response.get(9) == Some(&b'2')));
        minio
    }

    pub fn spawn(&self) {
        let mut command = Command::new(std::env::var_os("MINIO").expect("MINIO names the program"));
        command
            .args(["server", "data", "--certs-dir", "certs", "--address", &self.addr])
            .current_dir(&self.dir);
        command
            .env_clear()
            .env("HOME", self.dir.path())
            .envs([("MINIO_ROOT_USER", KEY), ("MINIO_ROOT_PASSWORD", SECRET)]);
        // Buckets have virtual hosts, and there is a KMS key named `own`.
        command
            .env("MINIO_DOMAIN", "localhost")
            .env("MINIO_KMS_SECRET_KEY", format!("own:{}=", "A".repeat(43)));
        // It must not look for a new release, nor open a second port.
        command
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        *self.process.lock().expect("no panic") = Some(command.spawn().expect("MinIO starts"));
        await_minio(|| TcpStream::connect(&self.addr).is_ok());
    }

    /// The bytes that it has written to files and sockets since its start.
    pub fn bytes_moved(&self) -> u64 {
        let process = self.process.lock().expect("no panic");
        process.as_ref().and_then(|process| figure(process.id(), "io", "wchar:")).unwrap_or(0)
    }

    pub fn kill(&self) {
        if let Some(mut process) = self.process.lock().expect("no panic").take() {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The number after `name` in a file of a process in `/proc`.
pub fn figure(pid: u32, file: &str, name: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    text.split_once(name)?.1.split_whitespace().next()?.parse().ok()
}

fn await_minio(condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < Duration::from_mins(2), "MinIO does not serve");
        std::thread::park_timeout(Duration::from_millis(50));
    }
}
