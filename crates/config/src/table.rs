//! The configuration keys with their types, defaults, ranges and documentation. `keyspace.rs` has `[[keyspace]]`.
//!
//! `docs/configs/all-settings.toml` and `kvctl config show` are rendered from this table.
//!
//! A row is `key: type = default, least => greatest; [reloadable]`. The range and the mark are optional. A key with that mark
//! follows a reload. It must be read from `settings.current()`, or be passed on by `start/reload.rs`.

use std::path::PathBuf;
use std::time::Duration;

use quorate_types::limits::{SHARDS_MAX, VALUE_BYTES_MAX};
use quorate_types::{ByteSize, DEFAULT_DATACENTER, NodeId};
use quorate_wire::PROTOCOL_MAX;

use super::databases::Databases;
use super::hosts::HostNames;
use super::listeners::RespListeners;
use super::section::section;
use super::seeds::Seeds;
use super::sentinel::SentinelNames;
use super::setting::word_setting;

/// The defaults of the Redis front end.
fn redis() -> quorate_resp::Limits {
    quorate_resp::Limits::default()
}

/// The defaults of the HTTP front end.
fn http() -> quorate_http::Limits {
    quorate_http::Limits::default()
}

/// The default limits on watches.
fn watches() -> quorate_node::WatchLimits {
    quorate_node::WatchLimits::default()
}

const fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

const fn millis(n: u64) -> Duration {
    Duration::from_millis(n)
}

const fn kib(n: u64) -> ByteSize {
    ByteSize(n << 10)
}

const fn mib(n: u64) -> ByteSize {
    ByteSize(n << 20)
}

word_setting! {
    /// When a write counts as durable.
    pub enum SyncPolicy {
        /// After an fdatasync: acknowledged writes survive a power failure.
        Always = "always",
        /// An fdatasync every `sync_interval`: a power failure loses the writes since the last one.
        Interval = "interval",
        /// When the operating system syncs: acknowledged writes survive only a crash of the process.
        Os = "os",
    }
    "\"always\", \"interval\" or \"os\""
}

word_setting! {
    /// How the blocks of runs are compressed.
    pub enum Compression {
        /// With LZ4, where that saves an eighth.
        Lz4 = "lz4",
        /// Not at all.
        None = "none",
    }
    "\"lz4\" or \"none\""
}

word_setting! {
    /// Which transactions of Redis clients may have several keys.
    pub enum SplitPolicy {
        /// None.
        None = "none",
        /// Those that only set, expire and delete keys unconditionally, and those that only read.
        Writes = "writes",
        /// All of them, and `RENAME`.
        All = "all",
    }
    "\"none\", \"writes\" or \"all\""
}

word_setting! {
    /// Which connections use TLS.
    pub enum TlsMode {
        /// None.
        Off = "off",
        /// Both kinds are accepted. Dials try TLS first.
        Optional = "optional",
        /// All.
        Required = "required",
    }
    "\"off\", \"optional\" or \"required\""
}

word_setting! {
    /// How log lines are written.
    pub enum LogFormat {
        /// Plain text.
        Text = "text",
        /// One JSON object a line.
        Json = "json",
    }
    "\"text\" or \"json\""
}

section! {
    /// What all nodes must agree on.
    pub struct ClusterConfig = cluster {
        /// Name of the cluster. It can't change later: its hash is the cluster's id and the seed of the token hash.
        name: String = "demo".to_owned();
        /// Addresses of some members, in place of a list of all nodes. A node without data joins through the first one that
        /// answers; the first node of a new cluster needs `replica --bootstrap`. A node with data asks them only while it can't
        /// reach a majority.
        seeds: Seeds = Seeds::default();
        /// How long a node tries to join before it exits.
        join_timeout: Duration = secs(60), millis(0) => secs(86_400);
        /// Newest protocol version that this node offers its peers until the cluster is founded. A version that this release does
        /// not speak counts as its oldest.
        protocol_max: u16 = PROTOCOL_MAX, 2 => PROTOCOL_MAX;
    }
}

section! {
    /// One node. Without `seeds`, the list has the first members, and all of them need the same list. Later, members change by
    /// `replica --join` and `kvctl topology`, not by editing the list.
    pub struct NodeConfig = node {
        /// Name of the node. It can't change while the node has data.
        id: String = String::new();
        /// Address for other nodes and native clients, host:port. It listens there unless `listen_host` is set.
        addr: String = String::new();
        /// Addresses for Redis clients, separated by commas; empty: none.
        resp_addr: RespListeners = RespListeners::default();
        /// Address for HTTP clients, host:port; empty: none.
        http_addr: String = String::new();
        /// Address for operators (HTTP; loopback only, unless `admin.allow_remote` is set), host:port; empty: none.
        admin_addr: String = String::new();
        /// Its share of the data relative to other nodes, in any unit.
        capacity: f64 = 1.0, 0.001 => 1_000_000.0;
        /// Failure zone. The replicas of a key are in different zones if there are enough.
        zone: String = String::new();
        /// Data directory, relative to this file (or to the symbolic link, if this file is one). The default is
        /// $STATE_DIRECTORY/ID under systemd, /var/lib/quorate/ID if this file is in /etc/quorate, and otherwise data/ID.
        data_dir: PathBuf = PathBuf::new();
        /// Its data centre. Each data centre has its own ring and its own zones. A member can't move to another one.
        datacenter: String = DEFAULT_DATACENTER.to_owned();
        /// Address for clients that are set up for Redis Sentinel, host:port, usually with port 26379; empty: none. They are sent
        /// to the first `resp_addr` of a ready node.
        sentinel_addr: String = String::new();
    }
}

section! {
    /// The server process.
    pub struct ServerConfig = server {
        /// Number of threads that own data. 0 means one for every two cores, up to 8. You can change it at a restart.
        shards: usize = 0, 0 => SHARDS_MAX;
        /// Host to listen on, such as "0.0.0.0" or "::" for all addresses of the machine. Others still connect to the hosts in
        /// `addr`, `resp_addr` and `http_addr`, on which the node listens if this is empty. Set it if the machine resolves its
        /// own name to 127.0.1.1, as Debian does.
        listen_host: String = String::new();
        /// How long a shutdown waits for requests in progress. Before that, the node keeps serving while it writes a
        /// checkpoint, for up to half of this time.
        drain_timeout: Duration = secs(10), millis(0) => secs(600); [reloadable]
        /// How long a node still serves after SIGTERM while `/health/ready` fails, so that load balancers stop using it first.
        stop_delay: Duration = secs(0), millis(0) => secs(600); [reloadable]
    }
}

section! {
    /// Limits. A request that exceeds one is refused at once, and the error names the limit.
    pub struct LimitsConfig = limits {
        /// Deadline of a request. A client can ask for a shorter one. A reload raises it only up to purge_delay / 2 - clock_skew_max.
        request_deadline: Duration = secs(2), millis(1) => secs(600); [reloadable]
        /// Maximum size of a value. 0 means the largest size up to 8 MiB that every member allows. A node then
        /// allows at least 1 MiB, and at most a 128th of `memory_bytes_max` and nearly half of `wal.segment_bytes`.
        value_bytes_max: ByteSize = ByteSize(0), ByteSize(0) => ByteSize(VALUE_BYTES_MAX as u64);
        /// Values of this size or more are logged as a warning.
        value_bytes_warn: ByteSize = kib(64), ByteSize(1) => ByteSize(VALUE_BYTES_MAX as u64); [reloadable]
        /// Maximum number of requests that this node coordinates at a time. Clients wait for their turn when half of them
        /// are in progress, or sooner if latency rises.
        requests_max: usize = 16_384, 1 => 1_048_576; [reloadable]
        /// Maximum total size of these requests.
        request_bytes_max: ByteSize = mib(256), mib(1) => ByteSize(64 << 30); [reloadable]
        /// Maximum number of requests in progress from other coordinators.
        peer_requests_max: usize = 16_384, 1 => 1_048_576; [reloadable]
        /// Maximum size of the send queue of one connection. While it has values above 1 MiB, it may be up to eight
        /// times as large, within an eighth of `memory_bytes_max`.
        link_queue_bytes_max: ByteSize = mib(32), mib(16) => ByteSize(4 << 30);
        /// Maximum number of connections from `kvctl` and the Rust client.
        connections_max: usize = 4_096, 1 => 1_000_000; [reloadable]
        /// Maximum number of batches that other shards can queue for one shard.
        shard_queue_max: usize = 1_024, 1 => 1_048_576;
        /// Memory budget of the process, at least 32 MiB. 0 means three quarters of the machine's memory or of the container's
        /// limit. Values that don't fit are read from disk. If the keys alone fill it, new keys are refused. Redis clients
        /// may hold a quarter of it, and the limits on the bytes of all commands, bodies and watches are at most an eighth.
        memory_bytes_max: ByteSize = ByteSize(0), ByteSize(0) => ByteSize(1 << 50); [reloadable]
        /// Processor time after which a script is stopped. All commands of a transaction share it. Their shard waits meanwhile.
        script_time_max: Duration = millis(100), millis(20) => secs(5); [reloadable]
        /// Maximum memory of the scripts of one shard, and maximum size of a script's reply.
        script_memory_max: ByteSize = mib(32), mib(4) => mib(256); [reloadable]
        /// Whether `..`, `table.concat` and `%s` in scripts write all digits of a number, instead of 14 as in Redis.
        script_all_digits: bool = false; [reloadable]
        /// Size of the pages in which a serial keyspace keeps a large collection or a stream.
        serial_page_bytes: ByteSize = kib(1), ByteSize(64) => kib(64);
        /// Memory of the one request of a serial keyspace that may exceed the usual limits at a time. It is taken from the cache of
        /// values meanwhile. 0 means a quarter of `memory_bytes_max` if keys and clients leave that, and at least 32 MiB.
        serial_work_bytes_max: ByteSize = ByteSize(0), ByteSize(0) => ByteSize(64 << 30); [reloadable]
        /// Processor time after which such a request is stopped. Only its own keyspace waits meanwhile.
        serial_time_max: Duration = secs(10), millis(20) => secs(600); [reloadable]
        /// Maximum number of watches of a prefix that each shard serves.
        watch_prefixes_max: usize = watches().watch_prefixes_max, 1 => 65_536; [reloadable]
        /// Maximum number of watches of one key that each shard serves.
        watch_keys_max: usize = watches().watch_keys_max, 1 => 1_048_576; [reloadable]
        /// Maximum memory for the keys and events of one watch. At the limit, the watch pauses until its client has read them.
        watch_bytes_max: ByteSize = ByteSize(watches().watch_bytes_max as u64), kib(64) => mib(4); [reloadable]
        /// The same limit for all watches that this node serves.
        watches_bytes_max: ByteSize = ByteSize(watches().watches_bytes_max as u64), mib(8) => ByteSize(64 << 30); [reloadable]
        /// Maximum memory in which a shard collects changed keys for one watch. Beyond it, the shard has to search its keys.
        watch_set_bytes_max: ByteSize = ByteSize(watches().watch_set_bytes_max as u64), kib(1) => mib(64); [reloadable]
        /// A watch whose client has not asked for this long is forgotten. The client then resumes from its cursor.
        watch_idle: Duration = watches().watch_idle, secs(1) => secs(3600); [reloadable]
    }
}

section! {
    /// Redis clients. The address is `resp_addr` of each node.
    pub struct RespConfig = resp {
        /// Keyspace of database 0, in which Redis clients begin.
        keyspace: String = "default".to_owned();
        /// Keyspaces of databases 1, 2 and so on. Beyond this list and up to 15, database N is the keyspace dbN.
        databases: Databases = Databases::default();
        /// File with a password in its first line, relative to this file; empty: no password. All ports demand it, also those for
        /// HTTP and kvctl. It is a secret of the user `default`, who has all permissions if there is no users file.
        password_file: PathBuf = PathBuf::new(); [reloadable]
        /// Whether cluster clients get the addresses of all nodes (CLUSTER SLOTS), to distribute their requests.
        cluster: bool = false;
        /// In caches, with siblings, and before `kvctl upgrade finish`: which MULTI blocks on several keys run key by key,
        /// which is not atomic. The others are refused. "writes" allows blocks that only set, expire and delete unconditionally,
        /// or only read; "all" allows any block, and RENAME.
        split: SplitPolicy = SplitPolicy::Writes; [reloadable]
        /// Maximum number of connections from Redis clients.
        connections_max: usize = 10_000, 1 => 1_000_000; [reloadable]
        /// Maximum number of arguments of a command.
        arguments_max: u32 = redis().arguments_max, 16 => 1_048_576; [reloadable]
        /// Maximum size of a command with its arguments.
        command_bytes_max: ByteSize = ByteSize(redis().command_bytes_max.into()), mib(1) => ByteSize(2 << 30); [reloadable]
        /// Maximum number of commands in progress on one connection. Further commands wait.
        pipeline_max: usize = redis().pipeline_max, 1 => 65_536; [reloadable]
        /// Number of reads in progress on one connection from which further commands wait. It bounds the memory for their values.
        reads_max: usize = redis().reads_max, 1 => 65_536; [reloadable]
        /// When a client's unsent replies exceed this size, its further commands wait.
        output_pause_bytes: ByteSize = ByteSize(redis().output_pause_bytes as u64), kib(16) => ByteSize(1 << 30); [reloadable]
        /// Maximum size of the values in one reply. A command with a larger reply is refused.
        output_bytes_max: ByteSize = ByteSize(redis().output_bytes_max as u64), mib(1) => ByteSize(4 << 30); [reloadable]
        /// A subscriber is disconnected when the messages that wait for it exceed this size.
        subscriber_bytes_max: ByteSize = mib(32), kib(64) => ByteSize(4 << 30); [reloadable]
        /// A client that reads none of its replies for this long is disconnected.
        write_timeout: Duration = redis().write_timeout, millis(10) => secs(3600); [reloadable]
        /// Longest time from the first byte of a command to the last.
        command_timeout: Duration = redis().command_timeout, millis(10) => secs(3600); [reloadable]
        /// How much a client may send before it reads a reply. Beyond that, the node stops reading from it.
        pipeline_bytes_max: ByteSize = ByteSize(redis().pipeline_bytes_max as u64), mib(1) => ByteSize(4 << 30); [reloadable]
        /// Maximum total size of the incomplete and waiting commands of all clients.
        commands_bytes_max: ByteSize = ByteSize(redis().commands_bytes_max as u64), mib(1) => ByteSize(4 << 30); [reloadable]
        /// Whether FLUSHALL and CONFIG SET notify-keyspace-events cover all databases, as in Redis. Otherwise FLUSHALL is
        /// refused while another database has keys, and CONFIG SET covers the selected one and logs which it has left out.
        all_databases: bool = false; [reloadable]
        /// Whether CLIENT LIST covers all nodes, so that BullMQ finds its workers behind a load balancer.
        all_clients: bool = false; [reloadable]
        /// Names by which clients ask for the primary at `sentinel_addr`. All lead to the same node.
        sentinel_names: SentinelNames = SentinelNames::default();
        /// Whether `sentinel_addr` also answers without TLS and without a login. It reveals only the addresses of the nodes.
        sentinel_open: bool = false; [reloadable]
        /// Maximum number of connections to `sentinel_addr`.
        sentinel_connections_max: usize = 10_000, 1 => 1_000_000; [reloadable]
    }
}

section! {
    /// HTTP clients. The address is `http_addr` of each node.
    pub struct HttpConfig = http {
        /// Keyspace for requests that don't name one.
        keyspace: String = "default".to_owned();
        /// Host names of the nodes in addition to those in their addresses. Requests for other names with a dot are refused,
        /// except health checks, scrapes, and those of programs beyond loopback if the node requires a login.
        hosts: HostNames = HostNames::default();
        /// Maximum number of connections from HTTP clients.
        connections_max: usize = http().connections_max, 1 => 1_000_000; [reloadable]
        /// Maximum number of requests in progress.
        requests_max: usize = http().requests_max, 1 => 1_048_576; [reloadable]
        /// Maximum size of the request line and headers.
        head_bytes_max: ByteSize = ByteSize(http().head_bytes_max as u64), kib(8) => mib(1); [reloadable]
        /// Maximum size of a request body.
        body_bytes_max: ByteSize = ByteSize(http().body_bytes_max as u64), kib(64) => mib(256); [reloadable]
        /// Maximum total size of all request bodies in progress.
        bodies_bytes_max: ByteSize = ByteSize(http().bodies_bytes_max as u64), mib(1) => ByteSize(4 << 30); [reloadable]
        /// How long a client may take to send the request line and headers of its first request.
        head_timeout: Duration = http().head_timeout, millis(10) => secs(3600); [reloadable]
        /// How long a connection may wait for the headers of a further request. If only `head_timeout` is set, that applies instead.
        idle_timeout: Duration = http().idle_timeout, millis(10) => secs(3600); [reloadable]
        /// How long a client may take to send a request body.
        body_timeout: Duration = http().body_timeout, millis(10) => secs(3600); [reloadable]
        /// A client that reads nothing of its response for this long is disconnected.
        write_timeout: Duration = http().write_timeout, millis(10) => secs(3600); [reloadable]
        /// Maximum number of open event streams.
        subscribers_max: usize = http().subscribers_max, 1 => 65_536; [reloadable]
        /// Events kept for clients that reconnect. A client that is further behind is disconnected.
        events_kept_max: usize = 1_024, 16 => 65_536;
        /// Time between two heartbeats on an idle event stream.
        heartbeat_every: Duration = http().heartbeat_every, millis(100) => secs(600); [reloadable]
    }
}

section! {
    /// Operators. The address is `admin_addr` of each node.
    pub struct AdminConfig = admin {
        /// Maximum number of connections to `admin_addr`.
        connections_max: usize = 16, 1 => 1_024; [reloadable]
        /// Whether other machines may reach `admin_addr`. Without users or a password, everyone who reaches it can drain the node.
        allow_remote: bool = false;
        /// Whether operators may fail, pause or isolate this node at its `admin_addr`, for at most 10 minutes.
        faults: bool = false;
    }
}

section! {
    /// TLS at all addresses of a node, on the same ports. `kvctl cert init` makes the files.
    pub struct TlsConfig = tls {
        /// "optional" is for turning it on or off without a restart: it accepts connections with and without TLS.
        mode: TlsMode = TlsMode::Off; [reloadable]
        /// Certificates of the trusted CAs, PEM. This and the other files are relative to this file.
        ca: PathBuf = "certs/ca.crt".into(); [reloadable]
        /// Certificate of the node, for the host in its `addr`. {node} is its id.
        cert: PathBuf = "certs/{node}.crt".into(); [reloadable]
        /// Private key of the node.
        key: PathBuf = "certs/{node}.key".into(); [reloadable]
        /// Whether clients with TLS need a certificate too.
        client_certs: bool = false; [reloadable]
        /// Certificates of the CAs that sign client certificates, in PEM format. They are never trusted for nodes. If this is
        /// empty, clients are verified with `ca`.
        client_ca: PathBuf = PathBuf::new(); [reloadable]
        /// Whether a peer's certificate may lack the URI urn:quorate:node:ID although that of this node has it. Every server
        /// certificate of the CA can then join the cluster, so set it only until all nodes have the URI.
        allow_unnamed_peers: bool = false; [reloadable]
    }
}

section! {
    /// Users.
    pub struct AuthConfig = auth {
        /// File with the users and their permissions, relative to this file; `kvctl user add` writes it. Empty: no users.
        users_file: PathBuf = PathBuf::new(); [reloadable]
        /// Whether clients must log in if there is a users file. If false, a client that does not log in has all permissions,
        /// so use that only while you introduce users in a running cluster. With `resp.password_file`, they always must.
        required: bool = true; [reloadable]
        /// Whether the cluster keeps the users, so that `kvctl user` changes them on all nodes at once. Its first change copies
        /// the users file. From then on, the file only adds users whose names the cluster has never had.
        shared: bool = false; [reloadable]
    }
}

section! {
    /// The audit log: logins, refusals, requests of operators, reloads.
    pub struct AuditConfig = audit {
        /// File for the audit log, relative to this file; {node} is the node's id. It is reopened at SIGHUP. If this is empty,
        /// a node with a users file writes the audit log to standard error, and other nodes write none.
        file: PathBuf = PathBuf::new(); [reloadable]
    }
}

section! {
    /// Safe defaults.
    pub struct SecurityConfig = security {
        /// Whether the node may listen beyond loopback without TLS and users. Everyone who reaches it can then read and change
        /// everything.
        insecure: bool = false; [reloadable]
        /// Time between two checks whether certificates, users or the password have changed on disk.
        reload_interval: Duration = secs(30), millis(100) => secs(86_400); [reloadable]
    }
}

section! {
    /// Reads.
    pub struct ReadsConfig = reads {
        /// Larger values are read from one replica, and only their digest from the others.
        digest_above: ByteSize = kib(4), ByteSize(0) => ByteSize(VALUE_BYTES_MAX as u64); [reloadable]
        /// How many of 100 reads may ask an extra replica because another one is slow. 0 turns this off. With any other value,
        /// a replica that has stopped answering is replaced regardless of the limit.
        hedge_percent_max: u32 = 5, 0 => 100; [reloadable]
    }
}

section! {
    /// Failure detection.
    pub struct LivenessConfig = liveness {
        /// Time between two pings to a peer. Over a long link it grows to half of silent_after.
        ping_every: Duration = millis(250), millis(10) => secs(60);
        /// Time without a message after which a peer is down. A refused or reset connection shows it at once.
        /// A long link gets four round trips more.
        silent_after: Duration = secs(2), millis(50) => secs(600); [reloadable]
        /// Time between two heartbeats of this node.
        gossip_every: Duration = millis(500), millis(10) => secs(60);
        /// When a majority has not heard from a member for this long, its copies are rebuilt on other nodes. "0s" means never.
        /// It takes effect only if a majority of the members set it, and also needs a majority of that member's data centre.
        replace_after: Duration = secs(0), secs(0) => secs(30 * 86_400); [reloadable]
        /// Whether replace_after also gives up members that together are a majority of some replicas. Acknowledged writes can
        /// then be lost. If those members are only cut off, both sides answer at QUORUM, and a lock can have two holders.
        replace_from_minority: bool = false; [reloadable]
    }
}

section! {
    /// Clocks. The versions of values come from them.
    pub struct ClockConfig = clock {
        /// A warning is logged when the clock differs from that of a peer by this much.
        clock_skew_warn: Duration = millis(500), millis(1) => secs(3600);
        /// A node whose clock is ahead of most nodes' clocks by more than this refuses writes.
        clock_skew_max: Duration = secs(5), millis(1) => secs(3600);
        /// How far ahead the node reserves timestamps on disk, so that it never issues one twice after a restart.
        /// Unless this is set, it stops reserving soon after a write, and a write after a pause waits for one more sync.
        clock_ahead: Duration = secs(1), millis(10) => secs(60);
    }
}

section! {
    /// The write-ahead log.
    pub struct WalConfig = wal {
        /// When the log is synced to disk: before each write is acknowledged ("always"), every `sync_interval` ("interval"), or
        /// when the operating system decides ("os"). With the last two, a power loss can lose acknowledged writes.
        sync: SyncPolicy = SyncPolicy::Always;
        /// Time between two syncs under sync = "interval".
        sync_interval: Duration = millis(10), millis(1) => secs(60);
        /// Whether atomic commands and serial keyspaces sync each write under every policy. With false, they follow `sync` while
        /// the cluster has one member, as with Redis' `appendfsync`. A power loss then takes back whole transactions.
        sync_atomic: bool = true;
        /// Size of a log file. A record can take at most half of it. A node reads two such files when it starts.
        segment_bytes: ByteSize = mib(20), mib(1) => ByteSize(1 << 30);
        /// Size of the log that triggers a checkpoint.
        wal_bytes_max: ByteSize = ByteSize(1 << 30), mib(4) => ByteSize(1 << 40); [reloadable]
        /// If recent syncs took less than this, an idle shard syncs small batches itself, which saves a switch to the flusher
        /// thread.
        inline_sync_below: Duration = Duration::from_micros(300), Duration::ZERO => secs(1);
    }
}

section! {
    /// Checkpoints write what has changed to sorted data files, after which the log is truncated.
    pub struct CheckpointConfig = checkpoint {
        /// Time between two checkpoints, if anything has changed. Many changes trigger one earlier.
        /// Unless this is set, a few changes that no watch waits for stay in the log for up to 5 s.
        checkpoint_interval: Duration = millis(500), millis(100) => secs(86_400); [reloadable]
        /// Bytes of data files that a merge or the scrub reads in one step.
        checkpoint_slice_bytes: ByteSize = kib(256), kib(4) => mib(64); [reloadable]
        /// Time within which every data file is read and checked again, and deleted values are erased from the disk.
        scrub_interval: Duration = secs(7 * 86_400), secs(1) => secs(3_650 * 86_400); [reloadable]
        /// How long `kvctl undelete` can bring back a keyspace that was truncated or dropped. A value above a quarter of
        /// scrub_interval is lowered to that. "0s" keeps nothing.
        undelete_window: Duration = secs(86_400), secs(0) => secs(365 * 86_400); [reloadable]
    }
}

section! {
    /// Hints: writes that a coordinator stores for replicas that missed them.
    pub struct HintsConfig = hints {
        /// How long a replica may be down before no more hints are stored for it.
        hint_window: Duration = secs(3 * 3600), secs(0) => secs(30 * 86_400); [reloadable]
        /// Maximum disk space for the hints for one node. Further hints are dropped.
        hints_bytes_per_target_max: ByteSize = mib(256), mib(1) => ByteSize(1 << 40); [reloadable]
        /// Maximum number of hints that wait to be written to disk. Beyond that, writes are refused before anything is sent.
        /// As many again may wait for other data centres. Further ones for those are dropped, and no write is refused.
        hints_pending_max: usize = 131_072, 1 => 1_048_576; [reloadable]
        /// Size of a hint file. A hint above 1 MiB gets a larger file if it would take more than half of it.
        hint_segment_bytes: ByteSize = mib(4), kib(64) => mib(256);
        /// Bytes of hints in transit to one node, unless it grants fewer. A long link gets up to 12 times as many.
        hint_credit_bytes: ByteSize = mib(1), kib(64) => mib(16); [reloadable]
    }
}

section! {
    /// Anti-entropy repair, and removal of deleted keys.
    pub struct RepairConfig = repair {
        /// Time between two comparisons of all replicas.
        repair_interval: Duration = secs(10), secs(1) => secs(86_400); [reloadable]
        /// Maximum rate at which this node reads from others for repair and moves.
        background_bytes_per_second: ByteSize = mib(32), kib(64) => ByteSize(1 << 40); [reloadable]
        /// Deleted and expired keys are removed from memory after about twice this time, or after this time with one copy. A value
        /// below 2 × (request_deadline + clock_skew_max) is raised to that.
        purge_delay: Duration = secs(30), secs(1) => secs(86_400);
        /// When a member is silent for this long, and deleted keys take a quarter of the memory that other keys leave, the others
        /// purge without it in keyspaces that allow that. At a third, purge_delay is enough. "0s" on all nodes forbids it.
        set_aside_after: Duration = secs(600), secs(0) => secs(30 * 86_400); [reloadable]
        /// Whether a node that can't start because of damaged files moves them to replaced-TIME in its data directory, and copies
        /// its data from the other replicas. It does so only if it finds all of them complete within join_timeout.
        refill: bool = false;
    }
}

section! {
    /// Log lines on standard error.
    pub struct LogConfig = log {
        /// A level, or filters such as "info,quorate_node=debug".
        filter: String = "info".to_owned(); [reloadable]
        /// Format of the lines.
        format: LogFormat = LogFormat::Text;
        /// Requests that take at least this long are logged with what they waited for, at most one per second in each shard.
        /// "0s" turns this off.
        slow_request: Duration = millis(500), millis(0) => secs(600); [reloadable]
    }
}

impl NodeConfig {
    /// The node's number: a hash of its name.
    pub fn number(&self) -> NodeId {
        NodeId::of_name(&self.id)
    }

    /// The addresses at which it listens, each with its key.
    pub fn addresses(&self) -> Vec<(&'static str, &str)> {
        let resp = self.resp_addr.0.iter().map(|listener| ("resp_addr", listener.addr.as_str()));
        let others = [
            ("http_addr", self.http_addr.as_str()),
            ("admin_addr", self.admin_addr.as_str()),
            ("sentinel_addr", self.sentinel_addr.as_str()),
        ];
        let all = std::iter::once(("addr", self.addr.as_str())).chain(resp).chain(others);
        all.filter(|(_, addr)| !addr.is_empty()).collect()
    }
}
