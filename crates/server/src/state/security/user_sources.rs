//! Combines the users of the file with those that the cluster keeps.
//!
//! With `auth.shared`, a name that the cluster has hides the file's user of that name. The cluster keeps the names of removed
//! users, so an outdated file brings nobody back.

use std::collections::BTreeMap;

use quorate_auth::{SecretHash, Users};
use quorate_wire::{UserRecord, UserRecords};

use quorate_config::Config;

/// Everything from which the users in force follow.
#[derive(Clone, Debug, Default)]
pub(crate) struct UserSources {
    pub(crate) file: UserRecords,
    /// The secret in `resp.password_file`.
    pub(crate) password: Option<SecretHash>,
    /// `None` while the node has not learnt whether its cluster has users, as after the loss of its disk.
    pub(crate) cluster: Option<UserRecords>,
    /// For each hidden user, what the file had at the start, or when the cluster last changed that user.
    unedited: BTreeMap<String, Option<UserRecord>>,
}

impl UserSources {
    /// Replaces the users of the cluster. `old` are the sources that were in force until now.
    pub(super) fn set_cluster(&mut self, cluster: Option<UserRecords>, old: &UserSources, config: &Config) {
        let unedited = cluster.iter().flatten().filter(|_| config.shares_users()).map(|(name, user)| {
            let kept = old.unedited.get(name).filter(|_| old.of_cluster(name) == Some(user));
            (name.clone(), kept.cloned().unwrap_or_else(|| self.file.get(name).cloned()))
        });
        self.unedited = unedited.collect();
        self.cluster = cluster;
    }

    pub(crate) fn of_cluster(&self, name: &str) -> Option<&UserRecord> {
        self.cluster.as_ref()?.get(name)
    }

    /// The users of the file that are in force although the cluster has removed or changed them.
    pub(crate) fn outdated(&self, config: &Config) -> impl Iterator<Item = &String> {
        let names = self.file.keys().filter(|_| !config.shares_users());
        names.filter(|name| self.of_cluster(name).is_some_and(|user| *user != self.file[*name]))
    }

    /// The hidden users that were edited in the file, to something else than the cluster has.
    pub(crate) fn ignored_edits(&self) -> impl Iterator<Item = &String> {
        self.unedited.keys().filter(|name| {
            let in_force = self.of_cluster(name).filter(|user| !user.secrets.is_empty());
            ![self.unedited[*name].as_ref(), in_force].contains(&self.file.get(*name))
        })
    }

    pub(crate) fn in_force(&self, config: &Config) -> Users {
        let mut records = self.file.clone();
        match &self.cluster {
            _ if !config.shares_users() => {}
            Some(cluster) => records.extend(cluster.clone()),
            // The cluster may have removed any of them, and would later get what they write here.
            None => {
                for user in records.values_mut() {
                    user.observe |= std::mem::take(&mut user.operate);
                    (user.read, user.write) = (Vec::new(), Vec::new());
                }
            }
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
