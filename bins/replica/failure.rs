//! The last message of `replica` when it fails: the error, the state of the data, what to do, and the exit code.

use std::{fmt, io};

use anyhow::anyhow;
use quorate_config::{Config, ConfigError, NodeConfig, NodeUnknown, Origin};
use quorate_server::logs::LogError;
use quorate_server::{JoinError, StartError};
use quorate_types::host_and_port;

/// Why the process ends, in the words that the operator reads.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) code: u8,
    error: anyhow::Error,
    state: &'static str,
    remedy: String,
}

const CONFIG: u8 = 2;
const ADDRESS: u8 = 3;
const DIRECTORY: u8 = 11;
const DAMAGED: u8 = 12;
const BUG: u8 = 70;

const NOTHING_STARTED: &str = "nothing was started, no data was touched";
const UNCHANGED: &str = "nothing was started, no data was changed";

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error: {}\n  state: {}\n  try:   {}", with_causes(&self.error), self.state, self.remedy)
    }
}

impl Failure {
    pub(crate) fn config(error: ConfigError) -> Failure {
        Failure { code: CONFIG, remedy: error.remedy().into(), error: error.into(), state: NOTHING_STARTED }
    }

    pub(crate) fn usage(error: String, remedy: &'static str) -> Failure {
        Failure { code: CONFIG, error: anyhow!(error), state: NOTHING_STARTED, remedy: remedy.into() }
    }

    pub(crate) fn config_missing() -> Failure {
        Failure::usage(
            "no configuration: there is no ./cluster.toml and no /etc/quorate/cluster.toml".to_owned(),
            "`replica --single` for one node; for a cluster, --config FILE or `kvctl config print-default > cluster.toml`",
        )
    }

    pub(crate) fn addr_missing() -> Failure {
        Failure::usage(
            "this node has no address".to_owned(),
            "add --node ID --addr HOST:PORT, with the address at which other nodes reach it",
        )
    }

    pub(crate) fn node_unknown(why: &NodeUnknown, known: &[String]) -> Failure {
        let error = format!("{why}; the configuration has {}", known.join(", "));
        Failure::usage(error, "choose one with --node ID or KV_NODE")
    }

    pub(crate) fn logs(error: LogError) -> Failure {
        Failure {
            code: CONFIG,
            error: anyhow!(error).context("log.filter"),
            state: NOTHING_STARTED,
            remedy: "correct log.filter; `replica --check-config` shows where the configuration is".into(),
        }
    }

    /// As [`Failure::start`]. For an address that can't be used, the remedy names the place from which `node` has it.
    pub(crate) fn start_of(
        error: StartError,
        config: &Config,
        node: &NodeConfig,
        listen: Option<&str>,
    ) -> Failure {
        let (StartError::AddressTaken { addr } | StartError::Listen { addr, .. }) = &error else {
            return Failure::start(error);
        };
        // The host may be that of `listen_host`.
        let port = |addr: &str| host_and_port(addr).map(|(_, port)| port);
        let same_port = node.addresses().into_iter().filter(|(_, own)| port(own) == port(addr));
        let (key, own) = same_port.max_by_key(|(_, own)| own == addr).unwrap_or(("addr", addr));
        let is_of_host = matches!(error, StartError::Listen { .. }) && own != addr;
        let path =
            if is_of_host { "server.listen_host".to_owned() } else { format!("node.{}.{key}", node.id) };
        let place = match (config.origin(&path), config.file()) {
            _ if listen == Some(addr) => "with --listen".to_owned(),
            (Origin::Env(name), _) => format!("with {name}"),
            (Origin::File { .. }, Some(file)) => format!("as {path} in {}", file.display()),
            _ => format!("with --{}", key.replace('_', "-")),
        };
        let behind_nat = if key == "addr" && listen.is_none() { "; behind NAT, use --listen" } else { "" };
        let failure = Failure::start(error);
        Failure { remedy: format!("{} {place}{behind_nat}", failure.remedy), ..failure }
    }

    pub(crate) fn start(error: StartError) -> Failure {
        let (code, state, remedy) = match error {
            StartError::NoSuchNode { .. } => (CONFIG, NOTHING_STARTED, "choose one of those with --node"),
            StartError::AddressTaken { .. } => {
                (ADDRESS, UNCHANGED, "stop the other process, or set another port")
            }
            StartError::Listen { .. } => {
                (ADDRESS, UNCHANGED, "set an address of this machine, with a port that this user may open,")
            }
            StartError::PasswordFile { .. } => (
                CONFIG,
                NOTHING_STARTED,
                "write the password into the first line of the file, readable for this user",
            ),
            StartError::Exposed(error) => return Failure::config(error),
            StartError::Tls(_) => (
                CONFIG,
                NOTHING_STARTED,
                "`kvctl cert show` lists the certificates, `kvctl cert init` and `kvctl cert renew` make them; this user must be \
                 able to read the files",
            ),
            StartError::UsersFile { .. } => (
                CONFIG,
                NOTHING_STARTED,
                "correct the file, or write it with `kvctl user add`; this user must be able to read it",
            ),
            StartError::AuditFile { .. } => {
                (CONFIG, NOTHING_STARTED, "create its directory, writable for this user")
            }
            StartError::Disk(ref error) => disk_remedy(error),
            StartError::NotRefilled { .. } => (
                DAMAGED,
                "nothing was started, nothing was moved or overwritten",
                "remove that obstacle and start again; otherwise restore a backup, or move the data directory aside and start with \
                 --join, which loses what only this node has",
            ),
            StartError::Join(ref error) => join_remedy(error),
            StartError::Topology { .. } => (
                DAMAGED,
                UNCHANGED,
                "start a release at least as new as the last one; if it is, empty this directory: the node copies its keys from the others",
            ),
            StartError::Thread(ref error) if error.kind() == io::ErrorKind::WouldBlock => (
                BUG,
                "the data directory is unchanged",
                "allow it more threads: `ulimit -u`, TasksMax of systemd, or the container's limit of pids",
            ),
            _ => (BUG, "the data directory is unchanged", "start it again; if the error stays, report it"),
        };
        Failure { code, error: error.into(), state, remedy: remedy.into() }
    }

    pub(crate) fn while_running(why: String) -> Failure {
        Failure {
            code: DAMAGED,
            error: anyhow!(why),
            state: "acknowledged writes are on disk; writes in progress may or may not be",
            remedy: "check disk space and disk errors, then start the node again: it recovers from its log"
                .into(),
        }
    }
}

fn disk_remedy(error: &quorate_server::DiskError) -> (u8, &'static str, &'static str) {
    use quorate_server::DiskError as E;
    let (code, remedy) = match error {
        E::Locked { .. } => (DIRECTORY, "stop the process that uses it, or use another --data-dir"),
        E::OtherIdentity { .. } => {
            (DIRECTORY, "use this node's own --data-dir, or the right --node and --config")
        }
        E::Io { source, .. } | E::Wal(quorate_wal::Error::Io { source, .. }) => {
            (DIRECTORY, io_remedy(source))
        }
        E::UnknownVersion { .. } => {
            (DAMAGED, "install the newer release that has written this directory, and keep the data")
        }
        _ if error.is_damage() => (
            DAMAGED,
            "check the disk, then start with refill = true in [repair], or KV__REPAIR__REFILL=true: the node keeps these files \
             and copies its data from the other replicas, if they have it all. Without other replicas, restore a backup",
        ),
        _ => (DAMAGED, "as above; `kvctl wal verify` on the directory shows what can be read"),
    };
    (code, "nothing was started, nothing was overwritten", remedy)
}

fn join_remedy(error: &JoinError) -> (u8, &'static str, &'static str) {
    let (code, remedy) = match error {
        JoinError::TimedOut { .. } => {
            return (
                ADDRESS,
                "this node has no data; if a seed answered, `kvctl topology` shows whether it was added",
                "give --join the addr of a running member, and start again; the first node of a new cluster needs --bootstrap; \
                 after the loss of all machines, use `kvctl setup bundle --restore` or `kvctl restore`",
            );
        }
        JoinError::WentBack { .. } => {
            return (
                DIRECTORY,
                "the node does not run; the other members keep their data and got none of these writes, which are still in the directory",
                "move the directory aside, and start with --join HOST:PORT: the node copies its keys from the others; to read \
                 these writes, delete the file went-back in it, and start it with other addresses and without seeds",
            );
        }
        JoinError::NoSeeds { .. } => (
            CONFIG,
            "check --data-dir; a new node needs --join HOST:PORT, the first node of a cluster --bootstrap",
        ),
        JoinError::OtherCluster { .. } => {
            (CONFIG, "check the seeds, and --cluster or [cluster] name in the configuration file")
        }
        JoinError::OlderMember { .. } => (
            CONFIG,
            "upgrade all nodes to 0.8.0 first, one by one; or stop all nodes, install this release on each, and start them",
        ),
        JoinError::ListMissing { .. } => {
            (CONFIG, "start it once with the [[node]] list that it had, without seeds")
        }
        JoinError::Separate { .. } => {
            (DIRECTORY, "join with an empty --data-dir; to serve the old data, start without seeds")
        }
        JoinError::ClusterExists { .. } => {
            (CONFIG, "check --data-dir; if its data is lost, use --join HOST:PORT instead of --bootstrap")
        }
        JoinError::NeedsTls => (
            CONFIG,
            "turn TLS on in the cluster as security.md describes, and give this node a certificate with `kvctl cert node`",
        ),
        JoinError::NodeRunning { .. } => {
            (ADDRESS, "stop that process first, or give this node another name with --node")
        }
        _ => (
            CONFIG,
            "what the error says, or correct --addr, --datacenter, --zone or --node; `kvctl topology` shows the members",
        ),
    };
    (code, "the node does not run, the cluster is unchanged", remedy)
}

fn io_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => {
            "use a writable volume, or check disk errors; under systemd, add ReadWritePaths=DIR with `systemctl edit quorate`"
        }
        io::ErrorKind::PermissionDenied => {
            "let this user read and write the directory and its files: `chown -R`, or fsGroup in Kubernetes"
        }
        io::ErrorKind::NotADirectory => {
            "a part of the path is a file: move that file, or use another --data-dir"
        }
        _ => "check that this user can read and write the directory, and that the disk has space",
    }
}

/// The error and what caused it, in one line. Unlike `{error:#}`, it leaves out a cause that the text already has.
fn with_causes(error: &anyhow::Error) -> String {
    let texts = error.chain().map(ToString::to_string);
    let line =
        texts.reduce(|line, cause| if line.contains(&cause) { line } else { format!("{line}: {cause}") });
    line.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_server::DiskError;

    use super::*;

    #[test]
    fn a_refused_thread_shows_the_limits_of_threads() {
        let refused = io::Error::from(io::ErrorKind::WouldBlock);
        let failure = Failure::start(StartError::Thread(refused));
        assert!(failure.to_string().contains("`ulimit -u`, TasksMax of systemd"), "{failure}");
    }

    #[test]
    fn a_full_disk_is_not_reported_as_damage() {
        let source = Arc::new(io::Error::from(io::ErrorKind::StorageFull));
        let wal =
            quorate_wal::Error::Io { action: "make", path: "data/n1/wal/0000000005.new".into(), source };
        let failure = Failure::start(StartError::Disk(DiskError::Wal(wal)));
        assert_eq!(failure.code, DIRECTORY);
        assert!(failure.to_string().ends_with("and that the disk has space"), "{failure}");
    }
}
