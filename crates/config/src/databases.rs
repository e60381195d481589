//! The keyspaces behind the numbered databases of Redis clients.

/// The number of databases unless more are listed, as in Redis.
const DATABASES_MIN: usize = 16;

/// The keyspaces of databases 1, 2 and so on, written with commas between them or as an array.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Databases(pub(super) Vec<String>);

impl Databases {
    /// The keyspace of each database, given that of database 0.
    pub fn all(&self, first: &str) -> Vec<String> {
        let unlisted = (1 + self.0.len()..DATABASES_MIN).map(|number| format!("db{number}"));
        [first.to_owned()].into_iter().chain(self.0.iter().cloned()).chain(unlisted).collect()
    }
}
