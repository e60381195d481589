//! Renders the sample file, the reference, and the current values with their origin.

use super::reader::LISTS;
use super::reload::is_reloadable;
use super::section::KeyInfo;
use super::{Config, Origin};

/// One current value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveValue {
    /// The full name of the setting, such as `limits.request_deadline` or `node.n1.addr`.
    pub path: String,
    /// The value, as TOML.
    pub value: String,
    /// Its origin.
    pub origin: Origin,
}

impl Config {
    /// All current values, in the order of the sample file.
    pub fn shown(&self) -> Vec<EffectiveValue> {
        let mut out = Vec::new();
        for (path, table) in self.tables() {
            for info in table.keys() {
                let path = format!("{path}.{}", info.name);
                let value = table.shown(info.name).unwrap_or_default();
                out.push(EffectiveValue { origin: self.origin(&path), path, value });
            }
        }
        out
    }
}

/// Every section with its documentation and keys, in the order of the sample file.
pub fn reference() -> Vec<(&'static str, &'static [&'static str], Vec<KeyInfo>)> {
    let mut config = Config::empty(None);
    for list in LISTS {
        config.push(list);
    }
    config.tables().into_iter().map(|(_, table)| (table.name(), table.doc(), table.keys())).collect()
}

/// The sample `cluster.toml`: four nodes, n = 3, and every key with its documentation.
pub fn render_default() -> String {
    let mut out = vec![include_str!("sample_head.toml").trim_end().to_owned()];
    for (name, doc, keys) in reference() {
        out.push(String::new());
        out.extend(doc.iter().map(|line| format!("#{line}")));
        match name {
            "node" => render_nodes(&keys, &mut out),
            "keyspace" => render_table("[[keyspace]]", &keys, &["name", "n", "read", "write"], &mut out),
            "cluster" => render_table("[cluster]", &keys, &["name"], &mut out),
            _ => render_table(&format!("[{name}]"), &keys, &[], &mut out),
        }
    }
    out.push(String::new());
    out.join("\n")
}

/// A table. Keys that are not in `set` are commented out.
fn render_table(header: &str, keys: &[KeyInfo], set: &[&str], out: &mut Vec<String>) {
    out.push(header.to_owned());
    for info in keys {
        render_doc(info, out);
        if is_reloadable(&format!("{}.{}", header.trim_matches(['[', ']']), info.name)) {
            match out.last_mut().filter(|line| line.starts_with("# (")) {
                Some(line) => line.insert_str(line.len() - 1, "; reloadable"),
                None => out.push("# (reloadable)".to_owned()),
            }
        }
        let mark = if set.contains(&info.name) { "" } else { "# " };
        out.push(format!("{mark}{} = {}", info.name, info.default));
    }
}

fn render_doc(info: &KeyInfo, out: &mut Vec<String>) {
    out.extend(info.doc.iter().map(|line| format!("#{line}")));
    let expected = info.expected;
    match &info.range {
        Some((min, max)) => out.push(format!("# ({expected}; {min} to {max})")),
        // The value shows it.
        None if matches!(expected, "a string" | "true or false") => {}
        None => out.push(format!("# ({expected})")),
    }
}

/// Four nodes, the first with the documentation.
fn render_nodes(keys: &[KeyInfo], out: &mut Vec<String>) {
    for k in 1..=4 {
        let values = [
            ("id", format!("\"n{k}\"")),
            ("addr", format!("\"127.0.0.1:{}\"", 7381 + 10 * (k - 1))),
            ("resp_addr", format!("\"127.0.0.1:{}\"", 7379 + 10 * (k - 1))),
            ("http_addr", format!("\"127.0.0.1:{}\"", 7380 + 10 * (k - 1))),
            ("data_dir", format!("\"data/n{k}\"")),
        ];
        out.push(if k == 1 { "[[node]]" } else { "\n[[node]]" }.to_owned());
        for info in keys {
            let value = values.iter().find(|(key, _)| *key == info.name);
            if k == 1 {
                render_doc(info, out);
            }
            match value {
                Some((key, value)) => out.push(format!("{key} = {value}")),
                None if k == 1 => out.push(format!("# {} = {}", info.name, info.default)),
                None => {}
            }
        }
    }
}
