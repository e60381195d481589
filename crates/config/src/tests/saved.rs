//! Files and variables as people, editors and other systems save them.

use std::path::Path;
use std::time::Duration;

use super::{ONE_NODE, overlay, refused};
use crate::{Config, ConfigError, Overlay, SyncPolicy, render_default};

fn saved(bytes: &[u8]) -> Result<Config, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cluster.toml");
    std::fs::write(&file, bytes).unwrap();
    Config::load_with(&file, &Overlay::default())
}

#[test]
fn the_same_file_in_every_marked_encoding_and_with_every_line_end_is_the_same() {
    let text = format!("# Größe\n{ONE_NODE}");
    let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(unit).collect()
    };
    for bytes in [
        text.clone().into_bytes(),
        format!("\u{feff}{text}").into_bytes(),
        format!("\u{feff}# The first part\r\n\u{feff}{text}").into_bytes(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "\r").into_bytes(),
    ] {
        let config = saved(&bytes).unwrap();
        assert_eq!((config.nodes.len(), config.nodes[0].addr.as_str()), (1, "127.0.0.1:7381"));
    }
    let windows_1252: Vec<u8> = text.chars().map(|c| u32::from(c) as u8).collect();
    let error = saved(&windows_1252).unwrap_err().to_string();
    assert!(error.ends_with("cluster.toml:1:5: the byte 0xF6 is not UTF-8; save it as UTF-8"), "{error}");
}

#[test]
fn a_syntax_error_is_refused_with_its_position_and_the_message_of_the_parser() {
    let node = "[[node]]\nid = \"n1\"\naddr = \"h:1\"\n";
    let cases = [
        ("[[node]]\nid = db2\n".to_owned(), "2:6", "must be quoted"),
        ("[resp]\ncluster = yes\n".to_owned(), "2:11", "must be quoted"),
        ("[[node]]\nid = “n1”\n".to_owned(), "2:6", "must be quoted"),
        ("[[node]]\nid: \"n1\"\n".to_owned(), "2:5", "expected `=`"),
        ("[[node]]\nid = \"n1\n".to_owned(), "2:9", "invalid basic string"),
        ("[[node]]\ndata_dir = \"C:\\data\"\n".to_owned(), "2:16", "escaped value"),
        ("[node]\nid = \"n1\"\n[node]\nid = \"n2\"\n".to_owned(), "3:2", "duplicate key"),
        (format!("{node}id = \"n2\"\n"), "4:1", "duplicate key"),
    ];
    for (text, at, wrong) in cases {
        let error = refused(&text);
        assert!(
            error.starts_with(&format!("cluster.toml:{at}: not TOML: ")) && error.contains(wrong),
            "{text}{error}"
        );
        assert_eq!(error.lines().count(), 1, "{error}");
    }
}

#[test]
fn values_are_read_in_every_spelling_that_has_one_meaning() {
    let text = format!(
        "{ONE_NODE}[wal]\nsync = \" OS\u{a0}\"\n[resp]\ncluster = \"Yes\"\n[server]\nshards = \"2\"\n[limits]\nrequest_deadline = \"10 s\"\n"
    );
    let config = saved(text.as_bytes()).unwrap();
    assert_eq!((config.wal.sync, config.resp.cluster, config.server.shards), (SyncPolicy::Os, true, 2));
    assert_eq!(config.limits.request_deadline, Duration::from_secs(10));
}

#[test]
fn the_sample_is_the_same_with_all_its_defaults_uncommented() {
    let sample = render_default();
    let is_default = |line: &str| {
        line.strip_prefix("# ")
            .and_then(|line| line.split_once(" = "))
            .is_some_and(|(key, _)| key.chars().all(|c| c.is_ascii_lowercase() || c == '_'))
    };
    let all: Vec<&str> =
        sample.lines().map(|line| if is_default(line) { &line[2..] } else { line }).collect();
    let (plain, all) = (saved(sample.as_bytes()).unwrap(), saved(all.join("\n").as_bytes()).unwrap());
    assert_eq!((all.resp, all.http, all.log, all.server), (plain.resp, plain.http, plain.log, plain.server));
}

#[test]
fn an_empty_variable_for_a_folder_leaves_it_where_it_is() {
    let over = overlay(&[("KV__NODE__N1__DATA_DIR", "")]);
    let config = Config::parse_with(ONE_NODE, Path::new("/base"), &over).unwrap();
    assert_eq!(config.nodes[0].data_dir, Path::new("/base/data/n1"));
}

#[test]
fn a_path_that_a_shell_would_change_is_refused_where_none_does() {
    for path in [r#""data\n1""#, r#""~/kv""#, r#""$HOME/kv""#, r#""${STATE_DIRECTORY}""#, r#"'"/kv"'"#] {
        let error = refused(&format!(
            "[[node]]\nid = \"n1\"\naddr = \"h:1\"\ndata_dir = {path}\n[[keyspace]]\nn = 1\n"
        ));
        assert!(
            error.starts_with("cluster.toml:4:12: `data_dir` must be a path written out, without ~"),
            "{error}"
        );
    }
}

#[test]
fn a_key_in_the_wrong_section_is_refused_with_the_right_one() {
    assert_eq!(
        refused(&format!("{ONE_NODE}request_deadline = \"5s\"\n")),
        "cluster.toml:6:1: `request_deadline` is not a key of [[keyspace]], but of [limits]"
    );
    assert_eq!(
        refused(&format!("[cluster]\nread_repair = \"off\"\n{ONE_NODE}")),
        "cluster.toml:2:1: `read_repair` is not a key of [cluster], but of [[keyspace]]"
    );
}

#[test]
fn variables_are_read_without_what_their_files_add() {
    let with = |value: &str| {
        Config::parse_with(ONE_NODE, Path::new(""), &overlay(&[("KV__LIMITS__REQUEST_DEADLINE", value)]))
    };
    for value in ["5s", "5s\r", "5s\r\n", "\u{feff}5s", "\"5s\"", "'5s'\r", " 5s "] {
        assert_eq!(with(value).unwrap().limits.request_deadline, Duration::from_secs(5), "{value:?}");
    }
    let error = with("5\u{fffd}").unwrap_err().to_string();
    assert!(error.contains("REQUEST_DEADLINE: \"5\u{fffd}\" is not UTF-8"), "{error}");
}

#[test]
fn a_variable_in_other_letters_counts_and_one_with_single_underscores_is_refused_not_ignored() {
    let with = |name: &str| Config::parse_with(ONE_NODE, Path::new(""), &overlay(&[(name, "5s")]));
    assert_eq!(with("kv__limits__request_deadline").unwrap().limits.request_deadline, Duration::from_secs(5));
    assert_eq!(
        with("KV_LIMITS_REQUEST_DEADLINE").unwrap_err().to_string(),
        "environment variable KV_LIMITS_REQUEST_DEADLINE: unknown key; did you mean `KV__LIMITS__REQUEST_DEADLINE`?"
    );
    // Kubernetes sets these for a service called `kv`.
    for name in ["KV_PORT", "KV_SERVICE_HOST", "KV_PORT_7381_TCP_ADDR"] {
        assert_eq!(with(name).unwrap().limits.request_deadline, Duration::from_secs(2));
    }
}

#[test]
fn after_a_syntax_error_variables_are_not_reported() {
    let over = overlay(&[("KV__NODE__N1__ADDR", "h:2")]);
    let error = Config::parse_with(&format!("{ONE_NODE}read = one\n"), Path::new(""), &over).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cluster.toml:6:8: not TOML: string values must be quoted, expected literal string"
    );
}

#[test]
fn an_invalid_filter_is_refused_before_the_start() {
    for filter in ["info,quorate-node=debug", "info;quorate_node=debug", "warning"] {
        let error = refused(&format!("{ONE_NODE}[log]\nfilter = \"{filter}\"\n"));
        assert!(error.starts_with("cluster.toml:7:10: `filter`: "), "{error}");
    }
    let error = refused(&format!("{ONE_NODE}[log]\nfilter = \"inffo\"\n"));
    assert!(error.starts_with("cluster.toml:7:10: `filter`: invalid filter \"inffo\": "), "{error}");
}

#[test]
fn a_missing_file_has_its_own_remedy() {
    let missing = Config::load(Path::new("/nowhere/cluster.toml")).unwrap_err();
    assert!(missing.remedy().starts_with("name the file with --config FILE, or write one: "));
}

/// The files of a ConfigMap are links into a folder that changes with each version: data beside the target would be gone.
#[cfg(unix)]
#[test]
fn the_data_directory_is_relative_to_a_link_to_the_file() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("..2026")).unwrap();
    std::fs::write(dir.path().join("..2026/cluster.toml"), ONE_NODE).unwrap();
    let link = dir.path().join("cluster.toml");
    std::os::unix::fs::symlink("..2026/cluster.toml", &link).unwrap();
    let config = Config::load_with(&link, &Overlay::default()).unwrap();
    assert_eq!(config.nodes[0].data_dir, dir.path().join("data/n1"));
}
