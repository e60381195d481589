//! `backup.json`, which lists the complete backups of a directory or bucket.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_membership::Topology;
use quorate_status::text::time;
use quorate_wal::Io;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::{Damaged, Error, Refused, of_io};
use crate::source::{Source, created_ms};

pub(crate) const INDEX: &str = "backup.json";
/// An index of one backup, which is among the small files of each of its nodes.
pub(crate) const DESCRIPTION: &str = "description";
/// An empty file that exists until the first backup is complete, so that a failed attempt is not taken for a lost index.
pub(crate) const FIRST_ATTEMPT: &str = "backup.json.first";
pub(crate) const NODE_PREFIX: &str = "node-";
const INDEX_BYTES_MAX: u64 = 16 << 20;
/// The format of a single backup, which releases 0.2.0 and 0.3.0 use too.
const FORMAT_OF_ONE: u32 = 1;
/// Those releases refuse this format. Otherwise their next backup would delete all earlier ones.
const FORMAT_OF_SEVERAL: u32 = 2;

/// The contents of `backup.json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Index {
    /// The name of the cluster.
    pub cluster: String,
    /// Tells clusters of one name apart; empty before the founding.
    pub(crate) founding: String,
    #[serde(flatten)]
    pub(crate) newest: Entry,
    /// The other backups, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier: Vec<Entry>,
    /// How many backups to keep, as the operator last set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keep: Option<u16>,
}

/// One complete backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// Each backup gets the number after that of the last.
    pub number: u64,
    /// The time before which it has every acknowledged write, in RFC 3339.
    pub created: String,
    /// The names of the nodes that it has.
    pub nodes: Vec<String>,
    /// A hash of the keys whose values it lacks; 0 if it has all.
    #[serde(default)]
    pub lost_keys_hash: u64,
    /// The size of its runs. Releases up to 0.3.0 did not record it.
    #[serde(default)]
    pub bytes: Option<u64>,
    /// Whether it was found without a description, and lacks the snapshot of some member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unconfirmed: bool,
}

impl Index {
    /// The index of one backup that consists of `sources`.
    pub(crate) fn of(sources: &[Source], number: u64) -> Index {
        Index {
            cluster: sources[0].snapshot.identity.cluster_name.clone(),
            founding: founding(&sources[0].saved.topology),
            newest: Entry {
                number,
                created: time(created_ms(sources)),
                nodes: sources.iter().map(|source| source.node().to_owned()).collect(),
                bytes: Some(sources.iter().map(|source| source.snapshot.bytes()).sum()),
                ..Entry::default()
            },
            earlier: Vec::new(),
            keep: None,
        }
    }

    /// The same index with no other backup than `entry`.
    pub(crate) fn only(&self, entry: &Entry) -> Index {
        let (cluster, founding) = (self.cluster.clone(), self.founding.clone());
        Index { cluster, founding, newest: entry.clone(), earlier: Vec::new(), keep: self.keep }
    }

    /// How many backups are to be kept.
    pub fn kept(&self) -> usize {
        self.keep.map_or(1, usize::from)
    }

    /// Whether its cluster had another founding than the one with `topology`.
    pub(crate) fn is_of_other_founding(&self, topology: &Topology) -> bool {
        !self.founding.is_empty() && self.founding != founding(topology)
    }

    pub(crate) fn write(&self, io: &dyn Io, path: &Path) -> Result<(), Error> {
        let mut fields = json!(self);
        fields["format"] = json!(if self.earlier.is_empty() { FORMAT_OF_ONE } else { FORMAT_OF_SEVERAL });
        fields["checksum"] = json!(checksum(fields.clone()));
        io.replace(path, format!("{fields:#}\n").as_bytes()).map_err(of_io("write", path))
    }

    pub(crate) fn read(io: &dyn Io, path: &Path) -> Result<Option<Index>, Error> {
        let bytes = match io.read(path, INDEX_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(of_io("read", path))?,
        };
        let invalid = |why: String| Error::from(Damaged::Index { path: path.to_owned(), why });
        let mut fields: Value = serde_json::from_slice(&bytes).map_err(|why| invalid(why.to_string()))?;
        let stored = fields.as_object_mut().and_then(|fields| fields.remove("checksum"));
        if stored.as_ref().is_some_and(|stored| *stored != checksum(fields.clone())) {
            return Err(invalid("its checksum is wrong".to_owned()));
        }
        let format = fields["format"].as_u64().ok_or_else(|| invalid("it has no format".to_owned()))?;
        if format > FORMAT_OF_SEVERAL.into() {
            return Err(
                Refused::NewerIndex { path: path.to_owned(), format, known: FORMAT_OF_SEVERAL }.into()
            );
        }
        let index: Index = serde_json::from_value(fields).map_err(|why| invalid(why.to_string()))?;
        // Releases up to 0.4.0 wrote no checksum, and a damaged `keep` would remove backups.
        if stored.is_none() && index.entries().count() > index.kept() {
            return Err(invalid("it lists more backups than it keeps".to_owned()));
        }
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
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        [&self.newest].into_iter().chain(&self.earlier)
    }
}

fn checksum(mut fields: Value) -> u32 {
    fields.sort_all_objects();
    crc32fast::hash(fields.to_string().as_bytes())
}

fn founding(topology: &Topology) -> String {
    topology.founding().map(|hash| format!("{hash:016x}")).unwrap_or_default()
}

/// The name of the empty file that lets the cluster with `topology` continue the backups of an earlier one. The name says it all,
/// because the user who makes backups may not be able to read a file of the one who restores.
pub(crate) fn successor_file(topology: &Topology) -> String {
    format!("{INDEX}.successor-{}", founding(topology))
}

/// The directory with the small files of `node` in one backup of `dir`.
pub(crate) fn small_dir(dir: &Path, node: &str, number: u64) -> PathBuf {
    node_dir(dir, node).join(number.to_string())
}

/// The directory of `node` in the backups of `dir`.
pub(crate) fn node_dir(dir: &Path, node: &str) -> PathBuf {
    dir.join(format!("{NODE_PREFIX}{node}"))
}
