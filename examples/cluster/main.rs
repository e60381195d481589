//! A cluster of four replicas, made of Quorate's layers. One replica misses a write, and catches up.
//!
//! ```text
//! cargo run --example cluster -- memory read-repair
//! cargo run --example cluster -- tcp hinted-handoff
//! ```
//!
//! Read the files in this order:
//!
//! | file | what it does | with |
//! |---|---|---|
//! | `main.rs` | chooses the network and the policy, and runs the steps | `ring` |
//! | `driver.rs` | passes requests and replies to the coordinator, and carries out its effects | `coordinator` |
//! | `link.rs` | is the driver's connection to one replica | `transport`, `wire` |
//! | `replica.rs` | answers the messages of that connection | `transport`, `wire` |
//! | `storage.rs` | logs a write, and then applies it | `wal`, `store` |
//!
//! The six crates are those that a node runs. The files here are miniatures, and each says where the real code is.

mod driver;
mod link;
mod replica;
mod storage;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use quorate_ring::{Member, Ring};
use quorate_transport::memory::{Fabric, FabricOptions, LinkFaults, Network};
use quorate_transport::{Tcp, Transport};
use quorate_types::{ClusterId, KeyspaceId, KeyspacePolicy, Level, NodeId, ReadRepairPolicy};

use self::driver::Driver;
use self::replica::Replica;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
/// Gives each node its access to the network. No other code knows which network that is.
type Transports = Box<dyn Fn(NodeId) -> Box<dyn Transport>>;

const USAGE: &str = "usage: cargo run --example cluster -- tcp|memory read-repair|hinted-handoff";
const CLUSTER: ClusterId = ClusterId(1);
const CLUSTER_NAME: &str = "example";
const NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
const KEYSPACE: KeyspaceId = KeyspaceId(1);
const KEY: &str = "fruit";
const HASH_SEED: u64 = 7;
/// The limit of every wait. No step relies on it, so it is long enough for a slow disk.
const TIMEOUT: Duration = Duration::from_mins(1);

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match &arguments[..] {
        [network, mechanism] => run(network, mechanism, &mut std::io::stdout()).await,
        _ => Err(USAGE.into()),
    };
    result.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// The steps are the same for all arguments. Only the policy decides at which of them the replica catches up.
async fn run(network: &str, mechanism: &str, out: &mut impl Write) -> Result<()> {
    let (transport_of, policy) = (transports(network)?, policy(mechanism)?);
    let members = NODES.map(|node| Member::new(node, 1.0, None));
    let ring = Arc::new(Ring::build(HASH_SEED, &members, &[(KEYSPACE, policy.n)])?);
    let data = tempfile::tempdir()?;
    let dir_of = |node| data.path().join(name(node));

    let mut replicas = Vec::new();
    for node in NODES {
        replicas.push(Replica::start(node, &ring, &dir_of(node), &*transport_of(node)).await?);
    }
    // Every real node coordinates. Here only the first does, and it dials its own replica like the others.
    let [first, .., last] = NODES;
    let mut driver = Driver::new(first, &ring, policy, &dir_of(first), transport_of(first))?;
    for replica in &replicas {
        driver.connect(replica.node, &replica.addr).await?;
    }

    let report = driver.put(KEY, "apple").await?;
    writeln!(out, "put {KEY} apple at TWO: {report}\n{}", copies(&replicas))?;

    replicas.pop().expect("four replicas run").stop().await?;
    writeln!(out, "stop {}", name(last))?;

    let report = driver.put(KEY, "pear").await?;
    writeln!(out, "put {KEY} pear at TWO: {report}\n{}", copies(&replicas))?;

    let restarted = Replica::start(last, &ring, &dir_of(last), &*transport_of(last)).await?;
    driver.connect(last, &restarted.addr).await?;
    writeln!(out, "restart {}: replayed {} record of its log", name(last), restarted.replayed_records)?;
    replicas.push(restarted);
    writeln!(out, "{}", copies(&replicas))?;

    let report = driver.get(KEY).await?;
    writeln!(out, "get {KEY} at TWO: {report}\n{}", copies(&replicas))?;

    let delivered = driver.deliver_hints(last).await?;
    writeln!(out, "deliver the hints for {}: {delivered} delivered\n{}", name(last), copies(&replicas))?;

    for replica in replicas {
        replica.stop().await?;
    }
    Ok(())
}

fn transports(network: &str) -> Result<Transports> {
    match network {
        "tcp" => Ok(Box::new(|_| Box::new(Tcp::default()))),
        "memory" => {
            let fabric = Fabric::new(Network::new(1, LinkFaults::default()), FabricOptions::default());
            Ok(Box::new(move |node| Box::new(fabric.node(node))))
        }
        _ => Err(USAGE.into()),
    }
}

/// A real keyspace uses both mechanisms by default, and anti-entropy besides.
fn policy(mechanism: &str) -> Result<KeyspacePolicy> {
    let (read_repair, hinted_handoff) = match mechanism {
        "read-repair" => (ReadRepairPolicy::Background, false),
        "hinted-handoff" => (ReadRepairPolicy::Off, true),
        _ => return Err(USAGE.into()),
    };
    let (n, read_level, write_level) = (NODES.len(), Level::Two, Level::Two);
    Ok(KeyspacePolicy { n, read_level, write_level, read_repair, hinted_handoff, ..Default::default() })
}

fn name(node: NodeId) -> String {
    format!("n{}", node.0)
}

/// The value in the store of each replica. This bypasses the coordinator, so it repairs nothing.
fn copies(replicas: &[Replica]) -> String {
    let copy = |replica: &Replica| {
        let value = replica.stored(KEY).and_then(|record| record.value).unwrap_or("nothing".into());
        format!("    {} has {}", name(replica.node), value.escape_ascii())
    };
    replicas.iter().map(copy).collect()
}
