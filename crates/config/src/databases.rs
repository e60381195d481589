//! The keyspaces behind the numbered databases of Redis clients.

use quorate_types::is_name;

use super::setting::{Setting, Written};

/// The number of databases unless more are listed, as in Redis.
const DATABASES_MIN: usize = 16;

/// The keyspaces of databases 1, 2 and so on, written with commas between them or as an array.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Databases(Vec<String>);

impl Databases {
    /// The keyspace of each database, given that of database 0.
    pub fn all(&self, first: &str) -> Vec<String> {
        let unlisted = (1 + self.0.len()..DATABASES_MIN).map(|number| format!("db{number}"));
        [first.to_owned()].into_iter().chain(self.0.iter().cloned()).chain(unlisted).collect()
    }
}

impl Setting for Databases {
    const EXPECTED: &'static str = "names of keyspaces, with commas between them: \"cache, sessions\"";
    const WRITTEN: Written = Written::Text;

    fn from_text(text: &str) -> Option<Self> {
        let names = text.trim().split_terminator(',').map(str::trim);
        names.map(|name| is_name(name).then(|| name.to_owned())).collect::<Option<_>>().map(Databases)
    }

    fn to_toml(&self) -> String {
        format!("\"{}\"", self.0.join(", "))
    }
}
