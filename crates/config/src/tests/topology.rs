//! Seeds, nodes that only flags describe, and keyspaces.

use std::path::Path;

use quorate_wire::KeyspaceEdit;

use crate::{Config, Overlay};

fn of_n5(text: &str, addr: &str) -> Result<Config, String> {
    let overlay = Overlay::default().with_flag("--addr", "node.n5.addr", addr);
    Config::parse_with(text, Path::new(""), &overlay).map_err(|error| error.to_string())
}

#[test]
fn seeds_are_a_string_or_an_array_and_replace_the_list() {
    let parse = |seeds| Config::parse(&format!("[cluster]\nseeds = {seeds}\n"), Path::new(""));
    for seeds in [r#""a:1, [::1]:2,""#, r#"["a:1", "[::1]:2"]"#] {
        let config = parse(seeds).unwrap();
        assert_eq!(config.seeds(), ["a:1", "[::1]:2"]);
        assert!(!config.has_member_list());
    }
    for (seeds, error) in [(r#""a""#, "host:port"), ("[7381]", "host:port"), ("[]", "no node")] {
        assert!(parse(seeds).unwrap_err().to_string().contains(error), "{seeds}");
    }
}

#[test]
fn a_node_without_a_file_imposes_no_keyspace_and_needs_an_address_that_others_can_dial() {
    let config = of_n5("", "db5:7381").unwrap();
    assert_eq!((config.has_member_list(), config.configured_keyspaces()), (false, Vec::new()));
    assert_eq!(config.nodes[0].data_dir, Path::new("data/n5"));
    assert!(of_n5("", "0.0.0.0:7381").unwrap_err().contains("--addr 0.0.0.0:7381"));
}

#[test]
fn sloppy_belongs_to_its_keyspace() {
    let text = "[[keyspace]]\n[[keyspace]]\nname = \"carts\"\nsloppy = true\n";
    let keyspaces = of_n5(text, "db5:1").unwrap().configured_keyspaces();
    assert_eq!([0, 1].map(|at| keyspaces[at].policy.sloppy), [false, true]);
}

/// n1 and n2 in `eu`, n3 in `third`, and one keyspace with these keys.
fn with_datacenters(third: &str, keyspace: &str) -> Result<Config, String> {
    let node = |(k, datacenter)| {
        format!("[[node]]\nid = \"n{k}\"\naddr = \"h{k}:1\"\ndatacenter = \"{datacenter}\"\n")
    };
    let nodes = [(1, "eu"), (2, "eu"), (3, third)].map(node).concat();
    Config::parse(&format!("{nodes}[[keyspace]]\n{keyspace}"), Path::new(""))
        .map_err(|error| error.to_string())
}

#[test]
fn copies_and_levels_reach_the_topology() {
    let keys =
        "copies = { eu = 1, us = 1 }\nhome = \"eu\"\nread = \"local_one\"\nmemory_compression = \"lz4\"";
    let config = with_datacenters("us", keys).unwrap();
    let settings = |config: &Config| {
        let plain = KeyspaceEdit::default().new_keyspace("default");
        KeyspaceEdit::between(&plain, &config.listed_topology().goal().keyspaces[0]).to_string()
    };
    assert_eq!(
        settings(&config),
        "copies default=0,eu=1,us=1, home = eu, read = LOCAL_ONE, memory_compression = lz4"
    );
    assert_eq!(config.keyspaces[0].n, 2);
    assert_eq!(settings(&with_datacenters("eu", "n = 2").unwrap()), "copies default=0,eu=2");
}

#[test]
fn each_option_of_an_entry_reaches_the_topology() {
    for keys in [
        "cache_bytes_max = \"65537B\"",
        "serial = true\nnotify_keyspace_events = \"g$E\"",
        "bytes_max = \"3GiB\"\nkeys_max = 7\nordered = true\npurge_by_majority = true",
    ] {
        let topology = with_datacenters("eu", keys).unwrap().listed_topology();
        let edit = KeyspaceEdit::creating(&topology.goal().keyspaces[0]).to_string();
        let expected = keys.replace('"', "").replace('\n', ", ");
        assert!(edit.starts_with("copies eu=3, ") && edit.ends_with(&format!("lww, {expected}")), "{edit}");
    }
}

#[test]
fn copies_that_do_not_fit_the_data_centres_are_refused_with_advice() {
    for (third, keys, error) in [
        ("us", "", "write copies = { eu = 2, us = 1 } in"),
        ("us", "copies = { eu = 2, usa = 1 }", "no node is there; the data centres are eu, us"),
        ("us", "copies = { eu = 3 }", "needs 3 nodes in \"eu\", which has 2"),
        ("us", "copies = { eu = 0 }", "has 0 copies"),
        ("us", "copies = { eu = 8 }", "up to 7 copies"),
        ("us", "copies = 3", "like { eu = 3, us = 3 }"),
        ("us", "n = 3\ncopies = { eu = 2 }", "remove `n`"),
        ("us", "copies = { eu = 2 }\nhome = \"us\"", "no copies in its home"),
        ("us", "copies = { eu = 2, us = 1 }\nhome = \"us\"\nread = \"TWO\"", "needs 2 replicas"),
        ("EU", "copies = { eu = 2 }", "could be mistaken"),
        ("none", "copies = { eu = 2 }", "can't be called"),
    ] {
        let refused = with_datacenters(third, keys).unwrap_err();
        assert!(refused.contains(error), "{keys}: {refused}");
    }
}
