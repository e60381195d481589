//! The tested clients and their test cases.

/// The language of a client, which determines how it is installed and run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Language {
    Go,
    Java,
    Node,
    /// With the libraries of the system.
    Php,
    Python,
    /// With the libraries of the system.
    Ruby,
    Rust,
    /// Programs of the system, driven by a shell script.
    Shell,
}

/// One client in one version.
#[derive(Clone, Copy, Debug)]
pub struct Client {
    pub name: &'static str,
    pub language: Language,
    /// The program under `tests/clients/<language>` that drives it, without its ending.
    pub program: &'static str,
    /// The dependency of its program: a requirement for pip, or a system program. Others have it in their manifest.
    pub requires: &'static str,
    /// Whether it runs by default: it is installed, or quick to install.
    pub cheap: bool,
    pub cases: &'static [&'static str],
    /// Whether its program has the cases of a cluster client, too.
    pub spreads: bool,
}

/// The cases for every client.
///
/// `tls_user` sets and gets a short value and one of 341 KiB, and sends a pipeline. `tls_verification` shows that the same
/// settings refuse a certificate for another host; redis-cli checks only the CA, so it gets an unknown one.
const CASES: &[&str] = &[
    "connect",
    "set",
    "get",
    "mget",
    "expire",
    "scan",
    "pipeline",
    "password",
    "wrong_password",
    "quit",
    "lock",
    "counter",
    "transaction",
    "tls_user",
    "tls_verification",
    "tls_wrong_secret",
    "tls_no_permission",
];

const fn client(
    name: &'static str,
    language: Language,
    program: &'static str,
    requires: &'static str,
) -> Client {
    Client { name, language, program, requires, cheap: false, cases: CASES, spreads: false }
}

const fn cheap(client: Client) -> Client {
    Client { cheap: true, ..client }
}

const fn spreading(client: Client) -> Client {
    Client { spreads: true, ..client }
}

/// All of them. Versions are exact, so that a fixture of its handshake stays that of its client.
pub const CLIENTS: &[Client] = &[
    cheap(client("redis-cli", Language::Shell, "redis_cli", "redis-cli")),
    Client {
        // No `tls_verification`: after a failed handshake it loops forever.
        cases: &["unpipelined", "pipelined", "resp3", "tls_user", "tls_wrong_secret", "tls_no_permission"],
        ..cheap(client("redis-benchmark", Language::Shell, "redis_benchmark", "redis-benchmark"))
    },
    client("redis-py-5", Language::Python, "redis_py", "redis==5.3.1"),
    client("redis-py-6", Language::Python, "redis_py", "redis==6.4.0"),
    client("redis-py-7", Language::Python, "redis_py", "redis==7.4.1"),
    cheap(spreading(client("redis-py-8", Language::Python, "redis_py", "redis==8.1.0"))),
    client("coredis", Language::Python, "coredis_suite", "coredis==6.9.0"),
    client("valkey-glide", Language::Python, "valkey_glide", "valkey-glide==2.6.0"),
    spreading(client("ioredis", Language::Node, "ioredis", "")),
    client("node-redis", Language::Node, "node_redis", ""),
    client("iovalkey", Language::Node, "iovalkey", ""),
    client("go-redis", Language::Go, "go_redis", ""),
    client("rueidis", Language::Go, "rueidis", ""),
    client("jedis", Language::Java, "JedisSuite", ""),
    client("lettuce", Language::Java, "LettuceSuite", ""),
    client("redis-rs", Language::Rust, "redis-rs", ""),
    client("fred", Language::Rust, "fred", ""),
    client("rustis", Language::Rust, "rustis", ""),
];

/// The name of the programs that test libraries, and of the folder with their sources and manifests.
pub const LIBRARIES: &str = "libraries";

/// The program that tests the libraries of `language`.
pub fn libraries(language: Language) -> Client {
    let (program, requires) = match language {
        Language::Java => ("Cases", ""),
        Language::Php => ("cases", "Illuminate/Queue Symfony/Component/Lock"),
        Language::Python => ("cases", include_str!("libraries/python/requirements.txt")),
        Language::Ruby => ("cases", "active_support rack/attack redis-rack rollout sidekiq/version"),
        _ => ("cases", ""),
    };
    Client { cases: &[], ..client(LIBRARIES, language, program, requires) }
}

/// Users of atomic commands. Each case gets four nodes of its own, and kills one while it uses all.
pub const APPLICATIONS: &[Client] = &[
    Client {
        cases: &["cache", "lock", "rate_limiter"],
        ..cheap(client("django", Language::Python, "applications", "django==5.2.7 redis==8.1.0"))
    },
    Client {
        cases: &["cache"],
        ..cheap(client("rails", Language::Ruby, "rails_cache", "active_support redis"))
    },
    Client { cases: &["cache"], ..client("spring", Language::Java, "SpringCache", "") },
];
