//! Seeds, nodes that only flags describe, and keyspaces.

use std::path::Path;

use crate::config::{Config, Overlay};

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
