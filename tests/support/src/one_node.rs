//! A cluster of one `replica` process, for tests of a front end.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use crate::addresses::Addresses;

/// The configuration that is shipped for one node.
pub const SHIPPED: &str = include_str!("../../../docs/configs/single.toml");

/// A node at addresses of its own; killed when dropped.
pub struct OneNode {
    /// The process.
    pub child: Child,
    pub addresses: Addresses,
    _folder: tempfile::TempDir,
}

impl OneNode {
    /// Starts it with `config`, whose ports are translated. Returns when it serves.
    pub fn start(config: &str) -> OneNode {
        let addresses = Addresses::reserve();
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("cluster.toml");
        std::fs::write(&file, addresses.translate(config)).expect("written");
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
        OneNode { child, addresses, _folder: folder }
    }
}

impl Drop for OneNode {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
