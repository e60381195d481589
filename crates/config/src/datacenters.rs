//! The data centres of the nodes, and the copies and homes of the keyspaces.

use std::collections::BTreeMap;

use quorate_types::limits::COPIES_MAX;
use quorate_types::{Copies, DEFAULT_DATACENTER, DatacenterId, KeyspacePolicy, NO_HOME, is_name};
use quorate_wire::KeyspaceSpec;

use super::check::Located;
use super::error::ProblemKind;
use super::setting::{Setting, Written};
use super::{Config, NodeConfig};

impl Setting for Copies {
    const EXPECTED: &'static str = "up to 7 copies for each data centre, like { eu = 3, us = 3 }";
    const WRITTEN: Written = Written::Text;

    fn from_text(text: &str) -> Option<Copies> {
        let pairs = text.trim_matches(['{', '}', ' ']).replace('"', "");
        if pairs.is_empty() { Some(Copies::default()) } else { pairs.parse().ok() }
    }

    fn to_toml(&self) -> String {
        let key = |name: &str| if name.contains('.') { format!("{name:?}") } else { name.to_owned() };
        let pairs: Vec<String> =
            self.iter().map(|(name, count)| format!("{} = {count}", key(name))).collect();
        if pairs.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", pairs.join(", ")) }
    }
}

impl Config {
    /// `datacenter` of the node with this id.
    pub fn datacenter(&self, node: &str) -> &str {
        self.node(node).map_or(DEFAULT_DATACENTER, |node| &node.datacenter)
    }

    /// The same, if the file, a variable or a flag sets it.
    pub fn given_datacenter(&self, node: &str) -> Option<&str> {
        self.is_set(&format!("node.{node}.datacenter")).then(|| self.datacenter(node))
    }

    /// `nodes` by the name of their data centre.
    pub(super) fn by_datacenter<'a>(&self, nodes: &'a [NodeConfig]) -> BTreeMap<&str, Vec<&'a NodeConfig>> {
        let mut groups: BTreeMap<&str, Vec<&NodeConfig>> = BTreeMap::new();
        for node in nodes {
            groups.entry(self.datacenter(&node.id)).or_default().push(node);
        }
        groups
    }
}

pub(super) fn check_names(config: &Config, found: &mut Vec<Located>) {
    let datacenters = config.by_datacenter(&config.nodes);
    for (&name, nodes) in &datacenters {
        let is_alike = |other: &&&str| {
            other.eq_ignore_ascii_case(name) || DatacenterId::of_name(other) == DatacenterId::of_name(name)
        };
        let problem = match datacenters.keys().find(is_alike).filter(|first| **first != name) {
            _ if !is_name(name) => ProblemKind::NotAName { key: "datacenter", found: name.to_owned() },
            _ if name == NO_HOME => {
                misfit(format!("a data centre can't be called {NO_HOME:?}"), "choose another name")
            }
            Some(other) => misfit(
                format!("data centre {name:?} could be mistaken for {other:?}"),
                "use exactly that name, or a different one",
            ),
            None => continue,
        };
        found.push((format!("node.{}.datacenter", nodes[0].id), problem));
    }
}

/// The first problem with the copies or the home of `spec`, with the key that has it. `n` is what its entry says.
pub(super) fn check_copies(
    config: &Config,
    spec: &KeyspaceSpec,
    n: usize,
) -> Option<(&'static str, ProblemKind)> {
    let (keyspace, total) = (&spec.name, spec.policy.n);
    let is_set = |key: &str| config.is_set(&format!("keyspace.{keyspace}.{key}"));
    if !(1..=COPIES_MAX).contains(&total) {
        let problem = format!("keyspace {keyspace:?} has {total} copies, and needs 1 to {COPIES_MAX}");
        return Some(("copies", misfit(problem, "change `copies`")));
    }
    if is_set("n") && n != total {
        let problem = format!("keyspace {keyspace:?} has n = {n}, but its copies add up to {total}");
        return Some(("n", misfit(problem, "remove `n`")));
    }
    if let Some(home) = spec.home().filter(|_| spec.counted_copies() == 0) {
        let problem = format!("keyspace {keyspace:?} has no copies in its home, {home:?}");
        return Some(("home", misfit(problem, "name a data centre of `copies`, or remove `home`")));
    }
    if !config.has_member_list() || config.nodes.is_empty() {
        return None;
    }
    // A single node makes the usual copies as members join.
    if config.nodes.len() == 1 && !is_set("copies") && n <= KeyspacePolicy::default().n {
        return None;
    }
    let (datacenters, copies) = (config.by_datacenter(&config.nodes), spec.copies());
    let nodes_in = |name: &str| datacenters.get(name).map_or(0, Vec::len);
    let (name, n) = copies.iter().find(|(name, n)| *n > nodes_in(name))?;
    let (nodes, names) = (nodes_in(name), datacenters.keys().copied().collect::<Vec<_>>().join(", "));
    Some(match (is_set("copies"), nodes) {
        (false, 0) => {
            let example =
                datacenters.iter().map(|(name, nodes)| ((*name).to_owned(), nodes.len().min(3) as u8));
            let advice =
                format!("write copies = {} in its [[keyspace]] entry", Copies(example.collect()).to_toml());
            let problem =
                format!("the nodes are in several data centres, and keyspace {keyspace:?} has no `copies`");
            ("n", misfit(problem, &advice))
        }
        (false, _) => ("n", ProblemKind::ReplicasAboveNodes { keyspace: keyspace.clone(), n, nodes }),
        (true, 0) => {
            let problem = format!("keyspace {keyspace:?} has copies in {name:?}, but no node is there");
            ("copies", misfit(problem, &format!("the data centres are {names}")))
        }
        (true, _) => {
            let problem = format!("keyspace {keyspace:?} needs {n} nodes in {name:?}, which has {nodes}");
            ("copies", misfit(problem, "add nodes or lower the copies"))
        }
    })
}

fn misfit(problem: String, advice: &str) -> ProblemKind {
    ProblemKind::Datacenters { problem, advice: advice.to_owned() }
}
