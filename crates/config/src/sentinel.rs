//! The settings of the port for Sentinel clients.

use std::time::Duration;

use super::Config;
use super::check::Located;
use super::error::ProblemKind;

/// The names by which Sentinel clients ask for the primary, written with commas between them or as an array. Never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentinelNames(pub Vec<String>);

impl Default for SentinelNames {
    fn default() -> SentinelNames {
        SentinelNames(vec!["mymaster".to_owned()])
    }
}

impl Config {
    /// `sentinel_addr` of the node with this id, if it has one.
    pub fn sentinel_addr(&self, node: &str) -> Option<&str> {
        Some(&*self.node(node)?.sentinel_addr).filter(|addr| !addr.is_empty())
    }

    /// The shortest pause of a node after which its peers may name another. They count its silence from the last answer to their
    /// pings, which may have come before the pause began.
    pub fn noticed_pause(&self) -> Duration {
        self.liveness.silent_after.saturating_sub(self.liveness.ping_every)
    }
}

/// Reports the nodes whose Sentinel port could not name a listener with all keys.
pub(super) fn check(config: &Config, found: &mut Vec<Located>) {
    for node in &config.nodes {
        let Some(addr) = config.sentinel_addr(&node.id) else { continue };
        let (other, other_value, rule) = if config.resp.cluster {
            ("cluster", "true", "Sentinel clients use one node, whose SCAN would miss the keys of the others")
        } else if node.resp_addr.0.is_empty() {
            ("resp_addr", "\"\"", "Sentinel clients are sent to that address")
        } else {
            continue;
        };
        let (key, other_value) = ("sentinel_addr", other_value.to_owned());
        let problem =
            ProblemKind::Contradiction { key, found: format!("{addr:?}"), other, other_value, rule };
        found.push((format!("node.{}.{key}", node.id), problem));
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn parsed(node: &str, resp: &str) -> Result<Config, String> {
        let text = format!("[[keyspace]]\nn = 1\n[[node]]\nid = \"n1\"\n{node}\n[resp]\n{resp}");
        Config::parse(&text, Path::new("")).map_err(|error| error.to_string())
    }

    #[test]
    fn the_port_needs_a_reachable_listener_with_all_keys_and_an_address_of_its_own() {
        let node = "addr = \"h:1\"\nresp_addr = \"h:2\"\nsentinel_addr = \"h:3\"";
        let config = parsed(node, "sentinel_names = [\"a\", \"b\"]").unwrap();
        assert_eq!(config.sentinel_addr("n1"), Some("h:3"));
        assert_eq!(config.resp.sentinel_names.0, ["a", "b"]);
        for (node, resp, error) in [
            (node, "cluster = true", "`sentinel_addr` = \"h:3\" conflicts with `cluster` = true"),
            (&node.replace("h:2", ""), "", "conflicts with `resp_addr`"),
            (&node.replace("h:3", "h:2"), "", "`sentinel_addr`"),
            (&node.replace("h:3", "26379"), "", "26379"),
            (&node.replace("h:", "0.0.0.0:"), "", "0.0.0.0:2"),
            (node, "sentinel_names = \"my master\"", "one or more names"),
            (node, "sentinel_names = []", "one or more names"),
        ] {
            let found = parsed(node, resp).unwrap_err();
            assert!(found.contains(error), "{found}");
        }
    }
}
