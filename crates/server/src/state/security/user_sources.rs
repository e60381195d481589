//! Combines the users of the file with those that the cluster keeps.
//!
//! With `auth.shared`, a name that the cluster has hides the file's user of that name. The cluster keeps the names of removed
//! users, so an outdated file brings nobody back.

use std::collections::BTreeMap;

use quorate_auth::{SecretHash, Users};
use quorate_wire::internal::{UserRecord, UserRecords};

use crate::config::Config;

/// Everything from which the users in force follow.
#[derive(Clone, Debug, Default)]
pub(crate) struct UserSources {
    pub(crate) file: UserRecords,
    /// The secret in `resp.password_file`.
    pub(crate) password: Option<SecretHash>,
    pub(crate) cluster: UserRecords,
    /// For each hidden user, what the file had at the start, or when the cluster last changed that user.
    unedited: BTreeMap<String, Option<UserRecord>>,
}

impl UserSources {
    /// Replaces the users of the cluster. `old` are the sources that were in force until now.
    pub(super) fn set_cluster(&mut self, cluster: UserRecords, old: &UserSources, config: &Config) {
        let unedited = cluster.iter().filter(|_| config.shares_users()).map(|(name, user)| {
            let kept = old.unedited.get(name).filter(|_| old.cluster.get(name) == Some(user));
            (name.clone(), kept.cloned().unwrap_or_else(|| self.file.get(name).cloned()))
        });
        self.unedited = unedited.collect();
        self.cluster = cluster;
    }

    /// The hidden users that were edited in the file, to something else than the cluster has.
    pub(crate) fn ignored_edits(&self) -> impl Iterator<Item = &String> {
        self.unedited.keys().filter(|name| {
            let in_force = self.cluster.get(*name).filter(|user| !user.secrets.is_empty());
            ![self.unedited[*name].as_ref(), in_force].contains(&self.file.get(*name))
        })
    }

    pub(crate) fn in_force(&self, config: &Config) -> Users {
        let mut records = self.file.clone();
        if config.shares_users() {
            records.extend(self.cluster.clone());
        }
        let mut users = if config.has_users() { Users::of_records(&records) } else { Users::default() };
        if !config.auth.required {
            users = users.with_anonymous();
        }
        match self.password {
            Some(password) => users.with_password(password, &config.resp.keyspace),
            None => users,
        }
    }
}
