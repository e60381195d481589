//! The named entries of a topology. They travel beside its [view](crate::TopologyView), which clients get too.

use std::collections::BTreeMap;
use std::fmt;

use quorate_types::{DiskId, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};

use crate::{ClusterReport, Goal, GoalChange, PlaceId, Step};

/// Agreed values that only nodes get. A node keeps those whose names it does not know.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyEntries(BTreeMap<String, Vec<u8>>);

impl TopologyEntries {
    /// The entry `name`, if it exists and is a `T`.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        postcard::from_bytes(self.0.get(name)?).ok()
    }

    /// Adds or replaces the entry `name`.
    pub fn set(&mut self, name: &str, value: &impl Serialize) {
        let bytes = postcard::to_extend(value, Vec::new()).expect("memory suffices for an entry");
        self.0.insert(name.to_owned(), bytes);
    }

    /// Whether there are none, as before protocol 9.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Shows only the names, because a value may have the hashes of secrets.
impl fmt::Debug for TopologyEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// What a node learns from another one without a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedReport {
    /// What a client gets.
    pub cluster: ClusterReport,
    /// The entries of that topology.
    pub entries: TopologyEntries,
}

/// What the members decide for one epoch. Without entries, it has the bytes of its step.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "Encoded")]
pub struct Decree {
    /// The change of the view.
    pub step: Step,
    /// All entries afterwards, if it sets one.
    pub entries: Option<TopologyEntries>,
}

impl From<Step> for Decree {
    fn from(step: Step) -> Decree {
        Decree { step, entries: None }
    }
}

/// The variants of [`Step`], and one more.
#[derive(Serialize, Deserialize)]
enum Encoded {
    Found(Box<Goal>),
    Admit(NodeId, DiskId),
    Change(Box<GoalChange>),
    Move(NodeId, Vec<PlaceId>, Vec<PlaceId>),
    Cancel(NodeId),
    Leave(NodeId),
    WithEntries(Step, TopologyEntries),
}

impl Serialize for Decree {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some(entries) = self.entries.clone() else { return self.step.serialize(serializer) };
        Encoded::WithEntries(self.step.clone(), entries).serialize(serializer)
    }
}

impl From<Encoded> for Decree {
    fn from(encoded: Encoded) -> Decree {
        match encoded {
            Encoded::Found(goal) => Step::Found(goal).into(),
            Encoded::Admit(node, disk) => Step::Admit { node, disk }.into(),
            Encoded::Change(change) => Step::Change(change).into(),
            Encoded::Move(node, pulled, begun) => Step::Move { node, pulled, begun }.into(),
            Encoded::Cancel(node) => Step::Cancel(node).into(),
            Encoded::Leave(node) => Step::Leave(node).into(),
            Encoded::WithEntries(step, entries) => Decree { step, entries: Some(entries) },
        }
    }
}
