//! What a node says to Sentinel clients, in the replies and events of Redis Sentinel.

use std::fmt::Write as _;

use quorate_commands::{Args, Error, Reply, err, unsupported, wrong_arity};
use quorate_types::{ClusterId, NodeId};

use crate::cluster::ClusterEndpoint;
use crate::encode::Writer;
use crate::settings::REDIS_VERSION;

/// The answers of one node, while it knows a ready one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentinelView {
    /// The cluster, which is a part of each `runid`.
    pub cluster: ClusterId,
    /// The names by which clients ask for the primary.
    pub names: Vec<String>,
    /// The Redis listener of the node that is named.
    pub primary: ClusterEndpoint,
    /// It grows when another node is named.
    pub epoch: u64,
    /// The other Sentinels of the data centre.
    pub others: Vec<OtherSentinel>,
}

/// The Sentinel port of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherSentinel {
    /// Its address.
    pub endpoint: ClusterEndpoint,
    /// One that is down is still listed, because some clients require a minimum number of Sentinels.
    pub is_up: bool,
}

impl SentinelView {
    /// Answers the command `SENTINEL`.
    pub(super) fn reply(&self, args: &Args<'_>, w: &mut Writer<'_>) -> Result<(), Error> {
        let subcommand = if args.len() > 1 { args.text(1).to_lowercase() } else { String::new() };
        let find = || self.names.iter().find(|name| name.as_bytes() == args.at(2));
        let name = || find().ok_or("No such master with that name");
        match (&*subcommand, args.len()) {
            (_, 1) => return Err(wrong_arity("sentinel")),
            ("masters", 2) => {
                w.array(self.names.len());
                self.names.iter().for_each(|name| self.write_primary(name, w));
            }
            ("master", 3) => self.write_primary(name()?, w),
            ("get-master-addr-by-name", 3) if find().is_none() => w.reply(&Reply::NullArray),
            ("get-master-addr-by-name", 3) => {
                w.bulks([&self.primary.host, &self.primary.port.to_string()].iter());
            }
            ("sentinels", 3) => name().map(|_| self.write_others(w))?,
            // Clients would send reads to them at the same levels, so they would gain nothing.
            ("replicas" | "slaves", 3) => name().map(|_| w.array(0))?,
            ("masters" | "master" | "get-master-addr-by-name" | "sentinels" | "replicas" | "slaves", _) => {
                return Err(wrong_arity(&format!("sentinel|{subcommand}")));
            }
            ("failover", _) => {
                return Err(unsupported("SENTINEL FAILOVER", "drain or restart the node that is named"));
            }
            _ => {
                return Err(err!(
                    "unknown subcommand '{subcommand:.128}'. Nodes only answer the questions of clients"
                ));
            }
        }
        Ok(())
    }

    fn write_primary(&self, name: &str, w: &mut Writer<'_>) {
        w.map(9);
        self.write_instance(name, &self.primary, "master", w);
        w.field("num-slaves", "0");
        w.field("num-other-sentinels", self.others.len().to_string());
        w.field("quorum", "1");
        w.field("config-epoch", self.epoch.to_string());
    }

    fn write_others(&self, w: &mut Writer<'_>) {
        w.array(self.others.len());
        for OtherSentinel { endpoint, is_up } in &self.others {
            let flags = if *is_up { "sentinel" } else { "s_down,sentinel,disconnected" };
            w.map(5);
            self.write_instance(&self.run_id(endpoint.node), endpoint, flags, w);
        }
    }

    /// Predis reads these fields by their position.
    fn write_instance(&self, name: &str, at: &ClusterEndpoint, flags: &str, w: &mut Writer<'_>) {
        w.field("name", name);
        w.field("ip", &at.host);
        w.field("port", at.port.to_string());
        w.field("runid", self.run_id(at.node));
        w.field("flags", flags);
    }

    fn run_id(&self, node: NodeId) -> String {
        crate::cluster::node_id(self.cluster, node)
    }

    /// The text of `INFO`. StackExchange.Redis checks its mode.
    pub(super) fn info(&self) -> String {
        let (ClusterEndpoint { host, port, .. }, sentinels) = (&self.primary, self.others.len() + 1);
        let mut text = format!(
            "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\n\r\n# Sentinel\r\nsentinel_masters:{}\r\n",
            self.names.len()
        );
        for (at, name) in self.names.iter().enumerate() {
            let _ = write!(
                text,
                "master{at}:name={name},status=ok,address={host}:{port},slaves=0,sentinels={sentinels}\r\n"
            );
        }
        text
    }

    /// The channels and messages that announce the change from `old`. Jedis listens for the second, and node-redis for the first.
    pub(super) fn events(&self, old: &ClusterEndpoint) -> impl Iterator<Item = (&'static str, String)> {
        let [old, new] = [old, &self.primary].map(|at| format!("{} {}", at.host, at.port));
        self.names.iter().flat_map(move |name| {
            [("+sdown", format!("master {name} {old}")), ("+switch-master", format!("{name} {old} {new}"))]
        })
    }
}
