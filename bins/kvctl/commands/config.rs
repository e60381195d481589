//! `config`: reads and writes configurations; needs no cluster.

use std::path::{Path, PathBuf};

use quorate_config::{
    Config, ConfigError, EffectiveValue, Origin, ProblemKind, Setting as _, render_default,
};
use quorate_types::bare_value;
use serde_json::{Value, json};

use crate::cli::{ConfigVerb, Global};
use crate::cluster::endpoints::config_file;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::table::Table;
use crate::output::text::counted;

/// Does what `verb` asks for.
pub fn run(verb: &ConfigVerb, global: &Global, here: &Path) -> Answer {
    let file = |named: &Option<PathBuf>| named.clone().or_else(|| config_file(global, here));
    match verb {
        ConfigVerb::PrintDefault => {
            let text = render_default();
            Answer::new(Exit::Ok, text.clone(), json!({ "verb": "config print-default", "toml": text }))
        }
        ConfigVerb::Check { file: named } => with_file(file(named), checked),
        ConfigVerb::Show { file: named, origin } => with_file(file(named), |config| {
            shown(config, origin.then(|| file_origin(named.as_deref(), global)))
        }),
    }
}

fn with_file(file: Option<PathBuf>, then: impl FnOnce(&Config) -> Answer) -> Answer {
    let Some(file) = file else {
        let note = "error: no configuration: there is no ./cluster.toml and no /etc/quorate/cluster.toml\n  \
                    try:   name one, or `kvctl config print-default > cluster.toml`\n";
        return Answer::failure(Exit::Usage, json!({ "verb": "config", "result": "no_file" }), note);
    };
    Config::load(&file).map_or_else(Answer::from, |config| then(&config))
}

impl From<ConfigError> for Answer {
    fn from(error: ConfigError) -> Answer {
        let mut note = format!("error: {}", error.to_string().replace('\n', "\nerror: "));
        note.push_str("\n  state: nothing was started, no data was touched\n");
        if let ConfigError::Unreadable { .. } = error {
            note.extend(["  try:   ", error.remedy(), "\n"]);
        }
        let problems: Vec<Value> = match &error {
            ConfigError::Invalid { problems } => {
                problems.iter().map(|problem| problem_json(&problem.origin, &problem.wrong)).collect()
            }
            other => vec![json!({ "problem": other.to_string() })],
        };
        let fields = json!({ "verb": "config", "result": "invalid", "problems": problems });
        Answer::failure(Exit::Usage, fields, note)
    }
}

fn problem_json(origin: &Origin, wrong: &ProblemKind) -> Value {
    let problem = wrong.to_string();
    match origin {
        Origin::File { line, column } => json!({ "problem": problem, "line": line, "column": column }),
        Origin::Env(name) => json!({ "problem": problem, "env": name }),
        Origin::Flag(flag) => json!({ "problem": problem, "flag": flag }),
        Origin::Default => json!({ "problem": problem }),
    }
}

fn checked(config: &Config) -> Answer {
    if let Err(exposed) = config.check_exposure() {
        return exposed.into();
    }
    let file = config.file().map_or_else(String::new, |file| file.display().to_string());
    if !config.has_member_list() {
        let text = format!(
            "ok  {file}: members and keyspaces are those of the cluster at {}\n",
            config.seeds().join(", ")
        );
        let fields = json!({ "verb": "config check", "result": "valid", "seeds": config.seeds() });
        return Answer::new(Exit::Ok, text, fields);
    }
    let topology = config.listed_topology();
    let specs =
        config.keyspaces.iter().filter_map(|keyspace| Some(topology.keyspace(keyspace.number())?.spec()));
    let keyspaces: Vec<String> = specs
        .map(|spec| {
            let copies = if topology.has_datacenters() {
                spec.copies().to_string()
            } else {
                format!("n={}", spec.policy.n)
            };
            format!("{} ({copies} r={} w={})", spec.name, spec.read_level(), spec.write_level())
        })
        .collect();
    let hash = format!("{:016x}", topology.ring_hash());
    let text = format!(
        "ok  {file}: cluster {}, {}, keyspaces {}, ring {hash}\n",
        config.cluster.name,
        counted(config.nodes.len() as u64, "node"),
        keyspaces.join(", ")
    );
    let fields = json!({
        "verb": "config check",
        "result": "valid",
        "cluster": config.cluster.name,
        "nodes": config.nodes.len(),
        "ring": hash,
    });
    Answer::new(Exit::Ok, text, fields)
}

/// What has selected the file.
fn file_origin(argument: Option<&Path>, global: &Global) -> &'static str {
    let variable = std::env::var("KV_CONFIG").unwrap_or_default();
    match (argument, &global.config) {
        (Some(_), _) => "argument",
        (None, Some(file)) if file == Path::new(bare_value(&variable)) => "env KV_CONFIG",
        (None, Some(_)) => "flag --config",
        (None, None) => "default",
    }
}

/// Key, value and origin of the file, node and data directory that `replica` uses on this machine.
fn replica_rows(config: &Config, file_origin: &str) -> Vec<[String; 3]> {
    let row = |key: &str, value: String, origin: &str| [format!("replica.{key}"), value, origin.to_owned()];
    let file = row("config", config.file().map(Path::to_owned).unwrap_or_default().to_toml(), file_origin);
    match config.local_node() {
        Ok((node, origin)) => {
            let dir_origin = config.origin(&format!("node.{}.data_dir", node.id)).to_string();
            vec![
                file,
                row("node", node.id.to_toml(), origin),
                row("data_dir", node.data_dir.to_toml(), &dir_origin),
            ]
        }
        Err(why) => vec![file, row("node", String::new().to_toml(), &why.to_string())],
    }
}

/// The values in use; with their origins if that of the file is given.
fn shown(config: &Config, file_origin: Option<&str>) -> Answer {
    let columns = if file_origin.is_some() { 3 } else { 2 };
    let mut table = Table::default().left(&["KEY", "VALUE", "ORIGIN"][..columns]);
    let mut rows: Vec<Value> = Vec::new();
    let values = config
        .shown()
        .into_iter()
        .map(|EffectiveValue { path, value, origin }| [path, value, origin.to_string()]);
    for row in values.chain(file_origin.into_iter().flat_map(|origin| replica_rows(config, origin))) {
        let cells = row.into_iter().take(columns);
        rows.push(["key", "value", "origin"].into_iter().zip(cells.clone()).collect());
        table.row(cells);
    }
    Answer::new(Exit::Ok, table.render(), json!({ "verb": "config show", "values": rows })).with_rows(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn global(config: Option<PathBuf>) -> Global {
        Global {
            local_datacenter: None,
            credentials: crate::cli::security::CredentialArgs::default(),
            endpoints: Vec::new(),
            config,
            output: crate::cli::Format::Table,
            timeout: std::time::Duration::from_secs(2),
        }
    }

    #[test]
    fn a_good_file_is_ok_and_a_bad_one_names_all_problems() {
        let dir = tempfile::tempdir().unwrap();
        let check = ConfigVerb::Check { file: None };
        let file = dir.path().join("cluster.toml");
        std::fs::write(&file, render_default()).unwrap();
        let good = run(&check, &global(None), dir.path());
        assert_eq!(good.exit, Exit::Ok);
        assert!(
            good.text.contains("cluster demo, 4 nodes, keyspaces default (n=3 r=QUORUM w=QUORUM), ring ")
        );

        std::fs::write(&file, "[wal]\nsnyc = \"os\"\n").unwrap();
        let bad = run(&check, &global(None), dir.path());
        assert_eq!(bad.exit, Exit::Usage);
        assert_eq!(
            bad.note,
            format!(
                "error: {}:2:1: unknown key `snyc` in [wal]; did you mean `sync`?\n  \
                 state: nothing was started, no data was touched\n",
                file.display()
            )
        );
        assert_eq!(bad.json["problems"][0]["line"], json!(2));
    }

    #[test]
    fn show_says_where_each_value_comes_from() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("c.toml");
        std::fs::write(
            &file,
            "[wal]\nsync = \"os\"\n[[node]]\nid = \"n1\"\naddr = \"h:1\"\n[[keyspace]]\nn = 1\n",
        )
        .unwrap();
        let answer = run(&ConfigVerb::Show { file: Some(file), origin: true }, &global(None), dir.path());
        let line = |key: &str| {
            answer
                .text
                .lines()
                .find(|line| line.starts_with(key))
                .unwrap()
                .split_whitespace()
                .collect::<Vec<_>>()
        };
        assert_eq!(line("wal.sync "), ["wal.sync", "\"os\"", "file:2"]);
        assert_eq!(line("limits.requests_max"), ["limits.requests_max", "16384", "default"]);
    }
}
