//! The flags of `demo`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_types::is_name;

use super::{PageArgs, duration};

/// All nodes share one process.
const NODES_MAX: u8 = 9;
/// With a longer round trip, a compare-and-set would miss the default deadline.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(400);

/// `demo`
#[derive(Args, Debug)]
pub struct Demo {
    /// How many nodes
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    pub nodes: u8,
    /// Data centres with their numbers of nodes, such as eu:3,us:3
    #[arg(long, value_parser = datacenters, conflicts_with = "nodes", value_name = "DC:N,...")]
    datacenters: Option<Sizes>,
    /// Round trip between the data centres, up to 400ms
    #[arg(long, value_parser = round_trip, requires = "datacenters", value_name = "TIME")]
    pub rtt: Option<Duration>,
    /// Make the keyspace `default` serial, for job queues and streams
    #[arg(long)]
    pub serial: bool,
    /// Data directory, kept and reused [default: a temporary one, removed at the end]
    #[arg(long)]
    pub dir: Option<PathBuf>,
    #[command(flatten)]
    pub page: PageArgs,
}

/// An alias, so that clap parses the list as one value.
type Sizes = Vec<(String, u8)>;

impl Demo {
    /// The name and number of nodes of each data centre; empty without the flag.
    pub fn datacenters(&self) -> Vec<(&str, u8)> {
        self.datacenters.iter().flatten().map(|(name, nodes)| (name.as_str(), *nodes)).collect()
    }

    /// Whether the demo starts with sample keys and a load. They are for the dashboard, and must not stay in a kept directory.
    pub fn has_samples(&self) -> bool {
        self.page.open && self.dir.is_none()
    }

    /// The number of all nodes.
    pub fn node_count(&self) -> u8 {
        self.datacenters.as_ref().map_or(self.nodes, |sizes| sizes.iter().map(|(_, nodes)| nodes).sum())
    }
}

fn datacenters(text: &str) -> Result<Sizes, String> {
    let mut sizes = Sizes::new();
    for entry in text.split(',') {
        let parsed =
            entry.trim().split_once([':', '=']).and_then(|(name, nodes)| Some((name, nodes.parse().ok()?)));
        let Some((name, nodes @ 1..)) = parsed.filter(|(name, _)| is_name(name)) else {
            return Err("give each data centre a name and at least one node, as in eu:3,us:3".to_owned());
        };
        if sizes.iter().any(|(known, _)| known == name) {
            return Err(format!("name {name} only once"));
        }
        sizes.push((name.to_owned(), nodes));
    }
    if sizes.iter().map(|(_, nodes)| usize::from(*nodes)).sum::<usize>() > NODES_MAX.into() {
        return Err(format!("use at most {NODES_MAX} nodes in all"));
    }
    Ok(sizes)
}

fn round_trip(text: &str) -> Result<Duration, String> {
    Some(duration(text)?)
        .filter(|time| *time <= ROUND_TRIP_MAX)
        .ok_or_else(|| format!("use at most {ROUND_TRIP_MAX:?}"))
}
