//! Overrides of the file: environment variables `KV__SECTION__KEY`, then flags.

use quorate_types::bare_value;

use super::error::{Origin, Problem, ProblemKind};
use super::reader::{LISTS, set};
use super::section::Found;
use super::suggest::nearest;
use super::{Config, EffectiveValue, Section};

const PREFIX: &str = "KV__";

/// A value given on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flag {
    /// The flag as the user writes it: `--listen`.
    pub flag: String,
    /// The key it sets: `node.n1.addr`, `limits.request_deadline`. The `addr` of an unknown node adds that node.
    pub path: String,
    /// The value, without quotes.
    pub value: String,
}

/// Overrides of the file. Flags have priority over the environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overlay {
    /// Variables of the environment; those without the prefix `KV__`, in any letter case, are ignored.
    ///
    /// `KV__LIMITS__REQUEST_DEADLINE=5s`; a node or keyspace by its name: `KV__NODE__N1__ADDR=…`.
    pub env: Vec<(String, String)>,
    /// The settings that were given on the command line.
    pub flags: Vec<Flag>,
}

impl Overlay {
    /// The environment of this process.
    pub fn of_process() -> Overlay {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.to_string_lossy().into_owned()))
        };
        Overlay { env: std::env::vars_os().filter_map(text).collect(), flags: Vec::new() }
    }

    /// The same with one more flag.
    #[must_use]
    pub fn with_flag(mut self, flag: &str, path: &str, value: &str) -> Overlay {
        self.flags.push(Flag { flag: flag.to_owned(), path: path.to_owned(), value: value.to_owned() });
        self
    }

    /// Sets the values in `config`. Returns those that are invalid, which are not set.
    pub(super) fn apply(&self, config: &mut Config) -> Vec<Problem> {
        for id in self.flags.iter().filter_map(|flag| flag.path.strip_prefix("node.")?.strip_suffix(".addr"))
        {
            if config.node(id).is_none() {
                let index = config.push("node");
                id.clone_into(&mut config.nodes[index].id);
                config.origins.insert(format!("node.{id}.id"), Origin::Flag(format!("--node {id}")));
                config.has_unlisted_node = true;
            }
        }
        let mut env: Vec<_> =
            self.env.iter().filter_map(|(name, value)| Some((path_of(name, config)?, name, value))).collect();
        env.sort_by_key(|(_, name, _)| *name);
        let from_env =
            env.into_iter().map(|(path, name, value)| (path, bare_value(value), Origin::Env(name.clone())));
        let from_flags = self.flags.iter().map(|flag| {
            (flag.path.clone(), flag.value.as_str(), Origin::Flag(format!("{} {}", flag.flag, flag.value)))
        });
        let all = from_env.chain(from_flags);
        all.filter_map(|(path, value, origin)| override_one(config, &path, value, origin)).collect()
    }
}

/// The path that a variable sets; `None`: it is not for Quorate, such as `KV_PORT`, which Kubernetes sets.
/// `KV_LIMITS_REQUEST_DEADLINE`, with single underscores, is a mistake: its path is returned too, and reported as unknown.
fn path_of(name: &str, config: &Config) -> Option<String> {
    let name = name.to_ascii_uppercase();
    if let Some(path) = name.strip_prefix(PREFIX) {
        return Some(path.replace("__", ".").to_ascii_lowercase());
    }
    let path = name.strip_prefix("KV_")?.to_ascii_lowercase();
    let is_meant = |known: &EffectiveValue| known.path.replace(['.', '-'], "_").eq_ignore_ascii_case(&path);
    config.shown().iter().any(is_meant).then_some(path)
}

/// Sets one value, or returns its error.
fn override_one(config: &mut Config, path: &str, value: &str, origin: Origin) -> Option<Problem> {
    let found = match find(config, path) {
        // Invalid UTF-8 was replaced: a path would be wrong.
        Some(_) if value.contains(char::REPLACEMENT_CHARACTER) => {
            Err(ProblemKind::NotText { why: format!("{value:?} is not UTF-8") })
        }
        Some((exact, section, key)) => set(section, &key, &Found::Text(value)).map(|()| exact),
        None => Err(ProblemKind::UnknownPath { meant: None }),
    };
    let wrong = match found {
        Ok(exact) => {
            config.origins.insert(exact, origin);
            return None;
        }
        Err(ProblemKind::UnknownKey { .. } | ProblemKind::UnknownPath { .. }) => {
            ProblemKind::UnknownPath { meant: nearest_path(config, path, &origin) }
        }
        Err(wrong) => wrong,
    };
    Some(Problem { file: config.file.clone(), origin, wrong })
}

/// The path as the configuration spells it, its section and its key.
fn find<'a>(config: &'a mut Config, path: &str) -> Option<(String, &'a mut dyn Section, String)> {
    let (table, key) = path.rsplit_once('.')?;
    if let Some(label) = LISTS.iter().find_map(|list| table.strip_prefix(list)?.strip_prefix('.')) {
        let list = &table[..table.len() - label.len() - 1];
        let (index, name) = labelled(config, list, label)?;
        return Some((format!("{list}.{name}.{key}"), config.listed(list, index)?, key.to_owned()));
    }
    Some((path.to_owned(), config.single(table)?, key.to_owned()))
}

/// The index and name of the node or keyspace of `label`, which may be in any letter case, with `_` for other signs.
fn labelled(config: &Config, list: &str, label: &str) -> Option<(usize, String)> {
    let plain = |name: &str| name.to_ascii_lowercase().replace(['-', '.'], "_");
    let names: Vec<&String> = if list == "node" {
        config.nodes.iter().map(|node| &node.id).collect()
    } else {
        config.keyspaces.iter().map(|keyspace| &keyspace.name).collect()
    };
    let exact = names.iter().position(|name| *name == label);
    let index = exact.or_else(|| names.iter().position(|name| plain(name) == plain(label)))?;
    Some((index, names[index].clone()))
}

/// The nearest existing path, in the notation of `origin`.
fn nearest_path(config: &Config, path: &str, origin: &Origin) -> Option<String> {
    let meant = nearest(path, config.shown().iter().map(|known| known.path.as_str()))?;
    Some(match origin {
        Origin::Env(_) => format!("{PREFIX}{}", meant.replace('.', "__").to_ascii_uppercase()),
        _ => meant,
    })
}
