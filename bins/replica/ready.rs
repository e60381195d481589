//! Reports that the node serves: on standard output, and to systemd. The latter also gets the result of each reload.

use std::ffi::OsStr;
use std::io::{self, Write as _};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

use quorate_server::Replica;
use quorate_wire::KeyspaceSpec;

/// systemd ignores a message of more than 4,096 bytes.
const STATUS_BYTES_MAX: usize = 4_000;

/// The line for a node of a cluster.
pub(crate) fn line(replica: &Replica) -> String {
    format!(
        "{} (cluster {}, generation {}, {})",
        addresses(replica),
        replica.cluster_name(),
        replica.generation().0,
        if replica.shards() == 1 { "1 shard".to_owned() } else { format!("{} shards", replica.shards()) },
    )
}

/// The lines for a single node.
pub(crate) fn single_lines(replica: &Replica, data_dir: &Path, notes: &[String]) -> String {
    let mut lines = vec![format!("{}; data in {}", addresses(replica), data_dir.display())];
    lines.extend(
        replica
            .resp_addrs()
            .first()
            .map(|addr| format!("try:   redis-cli -p {} set hello world", addr.port())),
    );
    lines.extend(replica.resp_keyspace().map(|keyspace| format!("kind:  {}", kind(&keyspace))));
    [&lines, notes].concat().join("\n")
}

fn kind(keyspace: &KeyspaceSpec) -> &'static str {
    if keyspace.evicts_at_quota() {
        "serial keyspace that evicts its oldest keys, with scripts and commands on several keys"
    } else if keyspace.is_serial() {
        "serial keyspace, with job queues and streams"
    } else if keyspace.is_cache() {
        "cache, which evicts its oldest keys"
    } else {
        "ordinary keyspace; job queues and streams need a serial one, as `replica --redis` has"
    }
}

fn addresses(replica: &Replica) -> String {
    let scheme = if replica.requires_tls() { "https" } else { "http" };
    let mut addresses = vec![replica.local_addr().to_string()];
    addresses.extend(replica.resp_addrs().iter().map(|addr| format!("redis {addr}")));
    addresses.extend(replica.http_addr().map(|addr| format!("{scheme}://{addr}")));
    format!("{} ready on {}", replica.name(), addresses.join(", "))
}

/// Notifies systemd and prints `text`.
pub(crate) fn report(text: String) {
    notify("READY=1\n");
    let write = move || {
        let mut out = io::stdout().lock();
        // Standard output may be closed.
        let _ = writeln!(out, "{text}").and_then(|()| out.flush());
    };
    // In a thread, since standard output may be a full pipe. Without the thread there is no line, but the node serves.
    let _ = std::thread::Builder::new().name("ready-line".to_owned()).spawn(write);
}

/// Makes `line` the status that `systemctl status` shows.
pub(crate) fn report_reload(line: &str) {
    notify(&format!("STATUS={}\n", &line[..line.floor_char_boundary(STATUS_BYTES_MAX)]));
}

fn notify(message: &str) {
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty())
        && let Err(failure) = send(&socket, message)
    {
        tracing::warn!(?socket, %failure, "the node serves, but can't notify the service manager; check NOTIFY_SOCKET");
    }
}

/// The protocol of sd_notify(3).
fn send(name: &OsStr, message: &str) -> io::Result<()> {
    let addr = match name.as_encoded_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    // This thread also handles the signals.
    socket.set_write_timeout(Some(std::time::Duration::from_secs(10)))?;
    socket.send_to_addr(message.as_bytes(), &addr).map(drop)
}
