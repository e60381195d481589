//! Users as the topology keeps them, and the changes that `kvctl user` makes there and in a file.

use std::collections::BTreeMap;
use std::fmt;

use quorate_types::is_name;
use serde::{Deserialize, Serialize};

use crate::ChangeRefused;
use crate::ChangeRefusedKind::{Conflict, Exists, Invalid, NotFound};

/// Users by name.
pub type UserRecords = BTreeMap<String, UserRecord>;

/// A SHA-256 that `Debug` does not show.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HashBytes(pub [u8; 32]);

impl fmt::Debug for HashBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// One user. A removed user has the default record, which has no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UserRecord {
    /// The hashes of its secrets, the oldest first.
    pub secrets: Vec<HashBytes>,
    /// The keyspaces that it may read; `*` means all.
    pub read: Vec<String>,
    /// The keyspaces that it may write.
    pub write: Vec<String>,
    /// Whether it may see the status.
    pub observe: bool,
    /// Whether it may change the cluster.
    pub operate: bool,
    /// `none`, `changes` or `all`.
    pub audit: String,
}

/// New values for the fields of a [`UserRecord`]; `None` leaves one as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields of `UserRecord`")]
pub struct PermissionEdit {
    pub read: Option<Vec<String>>,
    pub write: Option<Vec<String>>,
    pub observe: Option<bool>,
    pub operate: Option<bool>,
    pub audit: Option<String>,
}

/// A change of one user.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum UserEdit {
    /// Adds it.
    Add(UserRecord),
    /// Changes its permissions.
    Set(PermissionEdit),
    /// Gives it a second secret.
    AddSecret(HashBytes),
    /// Removes all its secrets but the newest.
    FinishRotation,
    /// Removes it.
    Remove,
}

/// A change of the users that the cluster keeps.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UserChange {
    /// The name of the user.
    pub name: String,
    /// What changes.
    pub edit: UserEdit,
    /// The users file of the node that has received the request. That node fills it in.
    #[serde(skip)]
    pub file: UserRecords,
}

impl UserChange {
    /// Its command in `kvctl`.
    pub fn verb(&self) -> &'static str {
        match self.edit {
            UserEdit::Add(_) => "user add",
            UserEdit::Set(_) => "user set",
            UserEdit::AddSecret(_) | UserEdit::FinishRotation => "user rotate",
            UserEdit::Remove => "user remove",
        }
    }

    /// What becomes of the user, who has the record `old`. A refusal names the `place` of the users.
    pub fn applied_to(&self, old: Option<&UserRecord>, place: &str) -> Result<UserRecord, ChangeRefused> {
        let name = &self.name;
        if !is_name(name) {
            let problem = "`name` must have 1 to 64 letters, digits, dots, dashes or underscores";
            return Err(Invalid.because(problem, "another name"));
        }
        let new = match (self.edit.clone(), old.filter(|old| !old.secrets.is_empty()).cloned()) {
            (UserEdit::Add(new), None) => new,
            (UserEdit::Add(_), Some(_)) => {
                let advice = format!(
                    "`kvctl user set {name}` for other permissions, or `kvctl user rotate {name}` for a new secret"
                );
                return Err(Exists.because(format!("{place} has the user {name} already"), advice));
            }
            (_, None) => {
                return Err(NotFound.because(format!("{place} has no user {name:?}"), "`kvctl user list`"));
            }
            (UserEdit::Remove, Some(_)) => return Ok(UserRecord::default()),
            (UserEdit::Set(edit), Some(old)) => UserRecord {
                secrets: old.secrets,
                read: edit.read.unwrap_or(old.read),
                write: edit.write.unwrap_or(old.write),
                observe: edit.observe.unwrap_or(old.observe),
                operate: edit.operate.unwrap_or(old.operate),
                audit: edit.audit.unwrap_or(old.audit),
            },
            (UserEdit::AddSecret(_), Some(old)) if old.secrets.len() > 1 => {
                let advice =
                    format!("`kvctl user rotate {name} --finish` when all its clients have the newer one");
                return Err(Conflict.because(format!("{name} has two secrets already"), advice));
            }
            (UserEdit::AddSecret(hash), Some(old)) => {
                UserRecord { secrets: vec![old.secrets[0], hash], ..old }
            }
            (UserEdit::FinishRotation, Some(mut old)) => {
                UserRecord { secrets: Vec::from_iter(old.secrets.pop()), ..old }
            }
        };
        if !new.read.iter().chain(&new.write).all(|keyspace| is_name(keyspace) || keyspace == "*") {
            let problem =
                "`read` and `write` must be lists of keyspace names, or \"*\" for all; there are no patterns";
            return Err(Invalid.because(problem, "quote '*', or the shell replaces it"));
        }
        Ok(new)
    }
}
