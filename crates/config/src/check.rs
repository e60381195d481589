//! Checks values against each other.

use std::collections::{BTreeMap, BTreeSet};

use quorate_ring::MEMBERS_MAX;
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_DEFAULT};
use quorate_types::{ByteSize, ConflictPolicy, Level, is_name};
use quorate_wire::KeyspaceSpec;

use super::address::{Address, Host};
use super::error::{Origin, Problem, ProblemKind};
use super::setting::Setting;
use super::{Config, KeyspaceConfig, NodeConfig, datacenters, log_filter, sentinel};

/// The most bytes of a log record beside its key and value.
const RECORD_OVERHEAD_BYTES: u64 = 256;

/// All contradictions in `config`.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let mut found = Vec::new();
    names(config, &mut found);
    datacenters::check_names(config, &mut found);
    addresses(config, &mut found);
    sentinel::check(config, &mut found);
    distinct(config, &mut found);
    collisions(config, &mut found);
    if config.has_member_list() {
        for nodes in config.by_datacenter(&config.nodes).values() {
            zones(nodes, &mut found);
        }
    }
    for (keyspace, spec) in config.keyspaces.iter().zip(config.first_keyspaces(&config.nodes)) {
        replication(config, keyspace, &spec, &mut found);
    }
    contradictions(config, &mut found);
    if let Err(failure) = log_filter::parse_log_filter(&config.log.filter) {
        found.push(("log.filter".into(), ProblemKind::NotAFilter { why: failure.to_string() }));
    }
    found.into_iter().map(|(path, wrong)| config.problem_at(&path, wrong)).collect()
}

pub(super) type Located = (String, ProblemKind);

fn names(config: &Config, found: &mut Vec<Located>) {
    let not_a_name = |key, text: &String| ProblemKind::NotAName { key, found: text.clone() };
    if !is_name(&config.cluster.name) {
        found.push(("cluster.name".into(), not_a_name("name", &config.cluster.name)));
    }
    for node in &config.nodes {
        if node.id.is_empty() {
            let missing =
                ProblemKind::Missing { section: "[[node]]".into(), key: "id", example: "id = \"n1\"".into() };
            found.push(("node.?".into(), missing));
        } else if !is_name(&node.id) {
            found.push((format!("node.{}.id", node.id), not_a_name("id", &node.id)));
        }
    }
    for keyspace in config.keyspaces.iter().filter(|keyspace| !is_name(&keyspace.name)) {
        found.push((format!("keyspace.{}.name", keyspace.name), not_a_name("name", &keyspace.name)));
    }
    match config.nodes.len() {
        0 if config.seeds().is_empty() => found.push((String::new(), ProblemKind::NoNodes)),
        nodes if nodes > MEMBERS_MAX => found.push((String::new(), ProblemKind::TooManyNodes { nodes })),
        _ => {}
    }
}

fn addresses(config: &Config, found: &mut Vec<Located>) {
    if !config.server.listen_host.is_empty() && Host::of(&config.server.listen_host).is_none() {
        let wrong = ProblemKind::NotAHost { found: config.server.listen_host.clone() };
        found.push(("server.listen_host".into(), wrong));
    }
    for node in &config.nodes {
        let path = |key: &str| format!("node.{}.{key}", if node.id.is_empty() { "?" } else { &node.id });
        if node.addr.is_empty() {
            let example = "addr = \"127.0.0.1:7381\"".to_owned();
            let section = format!("[[node]] {:?}", node.id);
            let wrong = ProblemKind::Missing { section, key: "addr", example };
            found.push((path("").trim_end_matches('.').to_owned(), wrong));
        }
        for (key, addr) in node.addresses() {
            match Address::of(addr).map(|addr| addr.host) {
                None if key == "addr" => {
                    found.push((path(key), ProblemKind::NotAnAddress { found: addr.into() }));
                }
                None => found.push((path(key), ProblemKind::NotAnAddressIn { key, found: addr.into() })),
                Some(host) if key == "admin_addr" && !config.admin.allow_remote && !host.is_loopback() => {
                    found.push((path(key), ProblemKind::AdminNotLoopback { found: addr.into() }));
                }
                Some(host) if host.is_unspecified() && is_advertised(config, node, key) => {
                    found.push((path(key), ProblemKind::NotReachable { key, found: addr.into() }));
                }
                Some(_) => {}
            }
        }
    }
}

/// Whether others connect to the address of this key. For a Redis listener on all addresses, cluster and Sentinel clients get the
/// host of `addr`.
fn is_advertised(config: &Config, node: &NodeConfig, key: &str) -> bool {
    match key {
        "addr" => config.has_peers(),
        "resp_addr" => {
            (config.resp.cluster || config.sentinel_addr(&node.id).is_some())
                && Address::of(&node.addr).is_some_and(|addr| addr.host.is_unspecified())
        }
        _ => false,
    }
}

/// Ids, names, and the directories and addresses on one machine must be unique.
fn distinct(config: &Config, found: &mut Vec<Located>) {
    unique("[[node]]", "id", config.nodes.iter().map(|node| &node.id), found);
    listeners(config, found);
    folders(config, found);
    unique("[[keyspace]]", "name", config.keyspaces.iter().map(|keyspace| &keyspace.name), found);
}

/// One address that a node listens on.
struct Listener<'a> {
    node: &'a NodeConfig,
    key: &'static str,
    addr: &'a str,
    advertised: Address,
    bound: Address,
    machine: Host,
}

impl Listener<'_> {
    /// Whether the addresses conflict: on one machine if they overlap, else if two machines have the same address.
    fn clashes(&self, other: &Listener<'_>) -> bool {
        if self.machine.is_same_machine(&other.machine) {
            return self.bound.overlaps(&other.bound);
        }
        let host = &self.advertised.host;
        self.advertised == other.advertised && !host.is_loopback() && !host.is_unspecified()
    }
}

fn listener<'a>(
    config: &Config,
    node: &'a NodeConfig,
    key: &'static str,
    addr: &'a str,
) -> Option<Listener<'a>> {
    let advertised = Address::of(addr)?;
    let bound =
        if key == "admin_addr" { advertised.clone() } else { Address::of(&config.listen_addr(addr))? };
    Some(Listener { node, key, addr, advertised, bound, machine: Address::of(&node.addr)?.host })
}

fn listeners(config: &Config, found: &mut Vec<Located>) {
    let mut by_port: BTreeMap<u16, Vec<Listener<'_>>> = BTreeMap::new();
    for node in &config.nodes {
        for later in node.addresses().into_iter().filter_map(|(key, addr)| listener(config, node, key, addr))
        {
            let before = by_port.entry(later.advertised.port).or_default();
            if let Some(first) = before.iter().find(|first| first.clashes(&later)) {
                found.push((format!("node.{}.{}", node.id, later.key), clash(config, first, &later)));
            }
            before.push(later);
        }
    }
}

fn clash(config: &Config, first: &Listener<'_>, later: &Listener<'_>) -> ProblemKind {
    let first_line = line(config, &format!("node.{}.{}", first.node.id, first.key));
    let (key, value) = (later.key, later.addr.to_owned());
    if key == first.key && value == first.addr && first.node.id != later.node.id {
        return ProblemKind::Twice { section: "[[node]]", key, value, first_line };
    }
    let other_value = first.addr.to_owned();
    ProblemKind::AddressShared { key, found: value, other: first.key, other_value, first_line }
}

fn folders(config: &Config, found: &mut Vec<Located>) {
    for (at, node) in config.nodes.iter().enumerate() {
        let Some(Address { host, .. }) = Address::of(&node.addr) else { continue };
        let has_it = |first: &&NodeConfig| {
            let machine = Address::of(&first.addr).map(|addr| addr.host);
            first.data_dir == node.data_dir && machine.is_some_and(|machine| machine.is_same_machine(&host))
        };
        if let Some(first) = config.nodes[..at].iter().find(has_it) {
            let first_line = line(config, &format!("node.{}.data_dir", first.id));
            let value = node.data_dir.display().to_string();
            let wrong = ProblemKind::Twice { section: "[[node]]", key: "data_dir", value, first_line };
            found.push((format!("node.{}.data_dir", node.id), wrong));
        }
    }
}

/// The line of `path` in the file.
fn line(config: &Config, path: &str) -> Option<usize> {
    match config.origin(path) {
        Origin::File { line, .. } => Some(line),
        _ => None,
    }
}

fn unique<'a>(
    section: &'static str,
    key: &'static str,
    values: impl Iterator<Item = &'a String>,
    found: &mut Vec<Located>,
) {
    let mut seen = BTreeSet::new();
    for value in values.filter(|value| !value.is_empty() && !seen.insert(*value)) {
        // Two tables with one id share a path, which has the line of the later one.
        let path = format!("{}.{value}.{key}", section.trim_matches(['[', ']']));
        found.push((path, ProblemKind::Twice { section, key, value: value.clone(), first_line: None }));
    }
}

fn collisions(config: &Config, found: &mut Vec<Located>) {
    let nodes =
        config.nodes.iter().map(|node| (format!("node.{}.id", node.id), &node.id, node.number().to_string()));
    one_number_each(nodes, found);
    let keyspaces = config.keyspaces.iter().map(|keyspace| {
        (format!("keyspace.{}.name", keyspace.name), &keyspace.name, keyspace.number().to_string())
    });
    one_number_each(keyspaces, found);
}

fn one_number_each<'a>(named: impl Iterator<Item = (String, &'a String, String)>, found: &mut Vec<Located>) {
    let mut seen: BTreeMap<String, &String> = BTreeMap::new();
    for (path, name, number) in named {
        if let Some(first) = seen.insert(number.clone(), name).filter(|first| *first != name) {
            let (first, second) = (first.clone(), name.clone());
            found.push((path, ProblemKind::NumberCollision { first, second, number }));
        }
    }
}

/// Either all nodes of a data centre have a zone or none.
fn zones(nodes: &[&NodeConfig], found: &mut Vec<Located>) {
    let with = nodes.iter().find(|node| !node.zone.is_empty());
    let without = nodes.iter().find(|node| node.zone.is_empty());
    if let (Some(with), Some(without)) = (with, without) {
        let wrong = ProblemKind::ZonesMixed { with: with.id.clone(), without: without.id.clone() };
        found.push((format!("node.{}.zone", without.id), wrong));
    }
}

fn replication(config: &Config, keyspace: &KeyspaceConfig, spec: &KeyspaceSpec, found: &mut Vec<Located>) {
    let path = |key: &str| format!("keyspace.{}.{key}", keyspace.name);
    found.extend(
        datacenters::check_copies(config, spec, keyspace.n).map(|(key, problem)| (path(key), problem)),
    );
    if let Some((key, why)) = spec.conflicting_setting() {
        found.push((path(key), ProblemKind::ConflictingSetting { key, why }));
    }
    // A keyspace without copies in its home is reported above.
    let n = spec.counted_copies().max(1);
    for (key, level) in [("read", keyspace.read_level), ("write", keyspace.write_level)] {
        if let (Level::Linearizable, conflict @ ConflictPolicy::Siblings) = (level, keyspace.conflict) {
            let (other, other_value) = ("conflict", conflict.to_toml());
            let rule = "concurrent values have no order";
            let wrong = ProblemKind::Contradiction { key, found: level.to_toml(), other, other_value, rule };
            found.push((path(key), wrong));
        }
        if let Err(unmeetable) = level.required(n) {
            let (keyspace, required) = (keyspace.name.clone(), unmeetable.required);
            found.push((path(key), ProblemKind::LevelUnmeetable { keyspace, key, level, required, n }));
        }
    }
}

fn contradictions(config: &Config, found: &mut Vec<Located>) {
    let Config { wal, liveness, clock, hints, resp, http, .. } = config;
    // Reports `key` unless the rule holds. The other key is given in the same way, or as its name and value.
    macro_rules! rule {
    ($holds:expr, $section:ident.$key:ident, $of:ident.$other:ident, $rule:literal) => {
        rule!($holds, $section.$key, stringify!($other) => $of.$other.to_toml(), $rule)
    };
    ($holds:expr, $section:ident.$key:ident, $other:expr => $value:expr, $rule:literal) => {
        if !$holds {
            let (key, value) = (stringify!($key), $section.$key.to_toml());
            let kind = ProblemKind::Contradiction { key, found: value, other: $other, other_value: $value, rule: $rule };
            found.push((format!("{}.{key}", stringify!($section)), kind));
        }
    };
}
    let value_bytes_max = ByteSize(config.least_value_bytes_max());
    let segment_for = |value: ByteSize| 2 * (value.0 + KEY_BYTES_MAX as u64 + RECORD_OVERHEAD_BYTES);
    let fits = segment_for(value_bytes_max) <= wal.segment_bytes.0;
    rule!(fits, wal.segment_bytes, "value_bytes_max" => value_bytes_max.to_toml(), "a record must fit into half a segment");
    // Larger hints get segments of their own size.
    let fits =
        segment_for(value_bytes_max.min(ByteSize(VALUE_BYTES_DEFAULT as u64))) <= hints.hint_segment_bytes.0;
    rule!(fits, hints.hint_segment_bytes, "value_bytes_max" => value_bytes_max.to_toml(), "a hint must fit into half a segment");
    let fits = wal.segment_bytes.0 * 2 <= wal.wal_bytes_max.0;
    rule!(fits, wal.wal_bytes_max, wal.segment_bytes, "the log needs space for two segments");
    let covers = liveness.ping_every.saturating_mul(2) <= liveness.silent_after;
    rule!(covers, liveness.silent_after, liveness.ping_every, "it must cover two pings");
    let names: Vec<String> = config.keyspaces.iter().map(|keyspace| keyspace.name.clone()).collect();
    // Without a list, only the cluster knows all keyspaces.
    let may_exist = |name| names.contains(name) || !config.has_member_list();
    let valid = may_exist(&resp.keyspace) || config.nodes.iter().all(|node| node.resp_addr.0.is_empty());
    rule!(valid, resp.keyspace, "[[keyspace]] name" => names.join(", "), "add a [[keyspace]] entry for it");
    let valid = may_exist(&http.keyspace) || config.nodes.iter().all(|node| node.http_addr.is_empty());
    rule!(valid, http.keyspace, "[[keyspace]] name" => names.join(", "), "add a [[keyspace]] entry for it");
    let fits = value_bytes_max <= resp.output_bytes_max;
    rule!(fits, resp.output_bytes_max, "value_bytes_max" => value_bytes_max.to_toml(), "the largest value must fit a reply");
    let fits = http.body_bytes_max <= http.bodies_bytes_max;
    rule!(fits, http.bodies_bytes_max, http.body_bytes_max, "the largest body must fit");
    let auth = &config.auth;
    rule!(!auth.shared || config.has_users(), auth.shared, "users_file" => config.auth.users_file.to_toml(), "the first users come from that file");
    let is_first = clock.clock_skew_warn <= clock.clock_skew_max;
    rule!(is_first, clock.clock_skew_warn, clock.clock_skew_max, "the warning must come first");
}
