//! `backup.json`, which lists the complete backups of a directory or bucket, and `backup list`, which shows it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_wal::Io;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::problem::of_io;
use super::{Problem, location};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::table::{Side, Table};
use crate::output::text::{bytes, count, counted};

pub const INDEX: &str = "backup.json";
pub const NODE_PREFIX: &str = "node-";
const INDEX_BYTES_MAX: u64 = 16 << 20;
/// The format of a single backup, which releases 0.2.0 and 0.3.0 use too.
const FORMAT_OF_ONE: u32 = 1;
/// Those releases refuse this format. Otherwise their next backup would delete all earlier ones.
const FORMAT_OF_SEVERAL: u32 = 2;

/// The contents of `backup.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Index {
    pub cluster: String,
    /// Tells clusters of one name apart; empty before the founding.
    pub founding: String,
    #[serde(flatten)]
    pub newest: Entry,
    /// The other backups, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Entry>,
    /// The last `--keep` that was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<u16>,
}

/// One complete backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    pub number: u64,
    pub created: String,
    pub nodes: Vec<String>,
    /// A hash of the keys whose values it lacks; 0 if it has all.
    #[serde(default)]
    pub lost_keys_hash: u64,
    /// The size of its runs. Releases up to 0.3.0 did not record it.
    #[serde(default)]
    pub bytes: Option<u64>,
}

impl Index {
    pub fn write(&self, io: &dyn Io, dir: &Path) -> Result<(), Problem> {
        let (path, mut fields) = (dir.join(INDEX), json!(self));
        fields["format"] = json!(if self.earlier.is_empty() { FORMAT_OF_ONE } else { FORMAT_OF_SEVERAL });
        io.replace(&path, format!("{fields:#}\n").as_bytes()).map_err(of_io("write", &path))
    }

    pub fn read(io: &dyn Io, dir: &Path) -> Result<Option<Index>, Problem> {
        let path = dir.join(INDEX);
        let bytes = match io.read(&path, INDEX_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(of_io("read", &path))?,
        };
        let invalid = |why: String| {
            Problem::new(Exit::Corrupt, format!("{} is invalid: {why}", path.display()), "another directory")
        };
        let fields: serde_json::Value =
            serde_json::from_slice(&bytes).map_err(|why| invalid(why.to_string()))?;
        let format = fields["format"].as_u64().ok_or_else(|| invalid("it has no format".to_owned()))?;
        if format > FORMAT_OF_SEVERAL.into() {
            let error =
                format!("{} has format {format}, this release reads {FORMAT_OF_SEVERAL}", path.display());
            return Err(Problem::refused(error, "a newer kvctl"));
        }
        let index: Index = serde_json::from_value(fields).map_err(|why| invalid(why.to_string()))?;
        let has_nodes = |entry: &Entry| {
            !entry.nodes.is_empty() && entry.nodes.iter().all(|name| quorate_types::is_name(name))
        };
        if index.entries().all(has_nodes) {
            Ok(Some(index))
        } else {
            Err(invalid("its list of nodes is empty or has an invalid name".to_owned()))
        }
    }

    /// All backups, newest first.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        [&self.newest].into_iter().chain(&self.earlier)
    }
}

/// The directory of `node` in the backups of `dir`.
pub fn node_dir(dir: &Path, node: &str) -> PathBuf {
    dir.join(format!("{NODE_PREFIX}{node}"))
}

/// The problem of a `dir` without `backup.json`.
pub fn no_backup(dir: &Path) -> Problem {
    Problem::refused(
        format!("{} has no complete backup: {INDEX} is missing", dir.display()),
        "name a directory for which `kvctl backup --to` has succeeded",
    )
}

/// Lists the backups in `dir`, oldest first. It needs no lock, because `backup.json` is replaced as a whole.
pub fn list(dir: &Path) -> Result<Answer, Answer> {
    let read = || Index::read(&*location::open(dir)?, dir)?.ok_or_else(|| no_backup(dir));
    let index = read().map_err(|problem| problem.answer("backup list", "nothing was changed"))?;
    let mut table = Table::new(&[
        ("BACKUP", Side::Right),
        ("CREATED", Side::Left),
        ("NODES", Side::Right),
        ("SIZE", Side::Right),
        ("STATE", Side::Left),
    ]);
    let mut rows = Vec::new();
    for entry in index.earlier.iter().rev().chain([&index.newest]) {
        let state = if entry.lost_keys_hash == 0 { "complete" } else { "partial" };
        table.row([
            entry.number.to_string(),
            entry.created.clone(),
            count(entry.nodes.len() as u64),
            entry.bytes.map_or("-".to_owned(), bytes),
            state.to_owned(),
        ]);
        rows.push(json!({
            "number": entry.number, "created": entry.created, "nodes": entry.nodes, "bytes": entry.bytes, "state": state,
        }));
    }
    let (cluster, keep) = (&index.cluster, index.keep.unwrap_or(1));
    let backups = counted(rows.len() as u64, "backup");
    let text = format!("{}cluster {cluster}, {backups} of at most {keep}\n", table.render());
    let fields = json!({ "verb": "backup list", "result": "listed", "cluster": cluster, "keep": keep, "backups": rows });
    Ok(Answer::new(Exit::Ok, text, fields))
}
