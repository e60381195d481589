//! A cluster of one `replica` process, for tests of a front end.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

/// A node on a loopback address of its own; killed when dropped.
pub struct OneNode {
    /// The process.
    pub child: Child,
    /// Its address, without a port.
    pub host: String,
    _folder: tempfile::TempDir,
}

impl OneNode {
    /// Starts it at an address that ends with `subnet.host`, with the result of `config` for it. Returns when it serves.
    pub fn start(subnet: u8, host: u8, config: impl FnOnce(&str) -> String) -> OneNode {
        let host = format!("127.{}.{subnet}.{host}", 1 + std::process::id() % 250);
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("cluster.toml");
        std::fs::write(&file, config(&host)).expect("written");
        let mut child = Command::new(crate::binary("replica"))
            .arg("--config")
            .arg(&file)
            .env("KV__LOG__FILTER", "error")
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .expect("the replica starts");
        let mut line = String::new();
        let out = child.stdout.take().expect("piped");
        BufReader::new(out).read_line(&mut line).expect("it says that it is ready");
        assert!(line.contains("ready on"), "{line}");
        OneNode { child, host, _folder: folder }
    }
}

impl Drop for OneNode {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The configuration that is shipped for one node, at `host`.
pub fn shipped(host: &str) -> String {
    include_str!("../../../docs/configs/single.toml").replace("127.0.0.1", host)
}
