//! The users of a node, and the decision whether one may do something.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use quorate_types::KeyspaceId;
use quorate_wire::{UserRecord, UserRecords};
use serde::Deserialize;

use crate::{Action, Rights, SecretHash};

/// The user of Redis clients that send only a password, and of clients that need not log in.
pub const DEFAULT_USER: &str = "default";

/// Which of a user's requests for keys are written to the audit log. Those that need `operate` always are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuditLevel {
    /// None.
    #[default]
    None,
    /// Writes.
    Changes,
    /// Reads and writes.
    All,
}

impl AuditLevel {
    /// As the users file has it.
    pub fn name(self) -> &'static str {
        match self {
            AuditLevel::None => "none",
            AuditLevel::Changes => "changes",
            AuditLevel::All => "all",
        }
    }
}

/// The keyspaces in which a user has a right.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Keyspaces {
    names: Vec<String>,
    ids: BTreeSet<KeyspaceId>,
    is_all: bool,
}

impl Keyspaces {
    pub(crate) const ALL: &str = "*";

    pub(crate) fn of(names: Vec<String>) -> Keyspaces {
        let ids = names.iter().map(|name| KeyspaceId::of_name(name)).collect();
        Keyspaces { ids, is_all: names.iter().any(|name| name == Keyspaces::ALL), names }
    }

    fn contains(&self, keyspace: Option<KeyspaceId>) -> bool {
        self.is_all || keyspace.is_some_and(|id| self.ids.contains(&id))
    }
}

/// One user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub(crate) name: String,
    pub(crate) secrets: Vec<SecretHash>,
    pub(crate) read: Keyspaces,
    pub(crate) write: Keyspaces,
    pub(crate) observe: bool,
    pub(crate) operate: bool,
    pub(crate) audit: AuditLevel,
}

/// Whether an action is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// It is.
    Allow,
    /// It is, and it is written to the audit log.
    AllowAndAudit,
    /// It is not.
    Deny {
        /// The rights that the user lacks.
        missing: Rights,
    },
}

impl User {
    /// `default`, with `read`, `write` and `observe`.
    fn default_in(keyspace: &str) -> User {
        let keyspaces = Keyspaces::of(vec![keyspace.to_owned()]);
        let name = DEFAULT_USER.to_owned();
        User { name, read: keyspaces.clone(), write: keyspaces, observe: true, ..User::default() }
    }

    fn with_all_rights() -> Arc<User> {
        Arc::new(User { operate: true, ..User::default_in(Keyspaces::ALL) })
    }

    fn of_record(name: &str, record: &UserRecord) -> User {
        let audit = [AuditLevel::None, AuditLevel::Changes].into_iter().find(|it| it.name() == record.audit);
        User {
            name: name.to_owned(),
            secrets: record.secrets.iter().copied().map(SecretHash).collect(),
            read: Keyspaces::of(record.read.clone()),
            write: Keyspaces::of(record.write.clone()),
            observe: record.observe,
            operate: record.operate,
            audit: audit.unwrap_or(AuditLevel::All),
        }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The keyspaces that it may read; `*`: all.
    pub fn readable(&self) -> &[String] {
        &self.read.names
    }

    /// The keyspaces that it may write; `*`: all.
    pub fn writable(&self) -> &[String] {
        &self.write.names
    }

    /// The hashes of its secrets, the oldest first.
    pub fn secrets(&self) -> &[SecretHash] {
        &self.secrets
    }

    /// Which of its requests for keys are audited.
    pub fn audit(&self) -> AuditLevel {
        self.audit
    }

    /// Its rights in `keyspace`; `None`: those that it has in all. `operate` includes `observe`.
    pub fn rights(&self, keyspace: Option<KeyspaceId>) -> Rights {
        Rights::LOGIN
            .with(Rights::READ.only_if(self.read.contains(keyspace)))
            .with(Rights::WRITE.only_if(self.write.contains(keyspace)))
            .with(Rights::OBSERVE.only_if(self.observe || self.operate))
            .with(Rights::OPERATE.only_if(self.operate))
    }

    /// The rights that it uses without a line in the audit log.
    pub fn unaudited_rights(&self, keyspace: Option<KeyspaceId>) -> Rights {
        let audited = match self.audit {
            AuditLevel::None => Rights::NONE,
            AuditLevel::Changes => Rights::WRITE,
            AuditLevel::All => Rights::READ_WRITE,
        };
        self.rights(keyspace).without(audited.with(Rights::OPERATE))
    }

    /// Whether it may do `action`.
    pub fn decide(&self, action: &Action<'_>) -> Decision {
        if self.unaudited_rights(action.keyspace).contains(action.needs) {
            return Decision::Allow;
        }
        match action.needs.without(self.rights(action.keyspace)) {
            Rights::NONE => Decision::AllowAndAudit,
            missing => Decision::Deny { missing },
        }
    }
}

/// The user of a connection, and how the connection became it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    user: Arc<User>,
    proof: Proof,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    /// The client did not have to log in.
    Anonymous,
    /// A secret of the users file.
    Secret(SecretHash),
    /// `resp.password_file`.
    Password,
    /// The certificate of a node.
    NodeCertificate,
}

impl Principal {
    /// A node that asks about the cluster, as a client.
    pub fn of_node() -> Principal {
        let user = User { name: "(node)".to_owned(), observe: true, ..User::default() };
        Principal { user: Arc::new(user), proof: Proof::NodeCertificate }
    }

    /// Whether the client is a node.
    pub fn is_node(&self) -> bool {
        self.proof == Proof::NodeCertificate
    }

    /// Whether the client did not have to log in.
    pub fn is_anonymous(&self) -> bool {
        self.proof == Proof::Anonymous
    }
}

impl Deref for Principal {
    type Target = User;

    fn deref(&self) -> &User {
        &self.user
    }
}

/// All users of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Users {
    by_name: BTreeMap<String, Arc<User>>,
    /// The user of clients that don't log in, if they need not.
    anonymous: Option<Arc<User>>,
    /// A further secret of `default`.
    password: Option<SecretHash>,
}

/// Without a users file: only `default`, who needs no secret and has all rights.
impl Default for Users {
    fn default() -> Users {
        let user = User::with_all_rights();
        Users {
            by_name: [(user.name.clone(), Arc::clone(&user))].into(),
            anonymous: Some(user),
            password: None,
        }
    }
}

impl Users {
    pub(crate) fn of(by_name: BTreeMap<String, Arc<User>>) -> Users {
        Users { by_name, anonymous: None, password: None }
    }

    /// The users of `records` that are not removed. All clients must log in.
    pub fn of_records(records: &UserRecords) -> Users {
        let present = records.iter().filter(|(_, record)| !record.secrets.is_empty());
        Users::of(
            present.map(|(name, record)| (name.clone(), Arc::new(User::of_record(name, record)))).collect(),
        )
    }

    /// The records of the users that have a secret of their own.
    pub fn records(&self) -> UserRecords {
        let record = |user: &User| UserRecord {
            secrets: user.secrets.iter().map(|hash| hash.0).collect(),
            read: user.read.names.clone(),
            write: user.write.names.clone(),
            observe: user.observe,
            operate: user.operate,
            audit: user.audit.name().to_owned(),
        };
        self.all()
            .filter(|user| !user.secrets.is_empty())
            .map(|user| (user.name.clone(), record(user)))
            .collect()
    }

    /// A hash of the names, secrets and permissions of those users. It does not depend on how they were written down.
    pub fn fingerprint(&self) -> SecretHash {
        let mut words = Vec::new();
        for user in self.all().filter(|user| !user.secrets.is_empty()) {
            words.extend([user.name.clone(), user.rights(None).to_string(), user.audit.name().to_owned()]);
            let secrets: Vec<_> = user.secrets.iter().map(ToString::to_string).collect();
            for list in [&secrets, &user.read.names, &user.write.names] {
                words.extend(list.iter().cloned().collect::<BTreeSet<_>>());
                words.push(String::new());
            }
        }
        SecretHash::of(words.join("\n").as_bytes())
    }

    /// The same, but clients that don't log in have all rights.
    #[must_use]
    pub fn with_anonymous(self) -> Users {
        Users { anonymous: Some(User::with_all_rights()), ..self }
    }

    /// The same with `password` as a secret of `default`, and all clients must log in. If there is no such user, it may read and
    /// write `keyspace`, and observe.
    #[must_use]
    pub fn with_password(mut self, password: SecretHash, keyspace: &str) -> Users {
        self.by_name.entry(DEFAULT_USER.to_owned()).or_insert_with(|| Arc::new(User::default_in(keyspace)));
        Users { password: Some(password), anonymous: None, ..self }
    }

    /// The secret of `resp.password_file`.
    pub fn password(&self) -> Option<SecretHash> {
        self.password
    }

    /// The users, by name.
    pub fn all(&self) -> impl Iterator<Item = &User> {
        self.by_name.values().map(Deref::deref)
    }

    /// The user of this name.
    pub fn named(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(std::str::from_utf8(name).ok()?)
    }

    /// The principal of a client that does not log in. `None`: it must.
    pub fn anonymous(&self) -> Option<Principal> {
        Some(Principal { user: Arc::clone(self.anonymous.as_ref()?), proof: Proof::Anonymous })
    }

    /// The principal of a client with this name and secret. `None`: one of them is wrong.
    pub fn log_in(&self, name: &[u8], secret: &[u8]) -> Option<Principal> {
        // First, so that the time does not show whether the user exists.
        let hash = SecretHash::of(secret);
        let user = self.named(name)?;
        let proof = match self.password {
            _ if user.secrets.contains(&hash) => Proof::Secret(hash),
            Some(password) if password == hash && user.name == DEFAULT_USER => Proof::Password,
            // Any password is right for a user without one, as in Redis.
            None if user.secrets.is_empty() => return self.anonymous(),
            _ => return None,
        };
        Some(Principal { user: Arc::clone(user), proof })
    }

    /// `principal` of earlier users, with the rights that it has now. `None`: its user or its secret was removed.
    ///
    /// A changed password ends no connection, since there can't be an old and a new one at the same time.
    pub fn renew(&self, principal: &Principal) -> Option<Principal> {
        let user = self.by_name.get(&principal.name);
        let user = match principal.proof {
            Proof::Anonymous => self.anonymous.as_ref(),
            Proof::Secret(hash) => user.filter(|user| user.secrets.contains(&hash)),
            Proof::Password => user.filter(|user| self.password.is_some() || user.secrets.is_empty()),
            Proof::NodeCertificate => Some(&principal.user),
        };
        Some(Principal { user: Arc::clone(user?), proof: principal.proof })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(secrets: &[&str], rights: &str) -> Users {
        let hashes: Vec<String> =
            secrets.iter().map(|one| SecretHash::of(one.as_bytes()).to_string()).collect();
        Users::parse(&format!("[[user]]\nname = \"shop\"\nsecret = {hashes:?}\n{rights}")).unwrap()
    }

    #[test]
    fn a_connection_follows_changed_rights_and_ends_with_its_secret() {
        let cache = Some(KeyspaceId::of_name("cache"));
        let shop = users(&["old"], "read = [\"cache\"]").log_in(b"shop", b"old").unwrap();
        assert_eq!(shop.rights(cache), Rights::LOGIN.with(Rights::READ));
        assert_eq!(shop.rights(None), Rights::LOGIN);
        let renewed = users(&["old", "new"], "write = [\"*\"]").renew(&shop).unwrap();
        assert_eq!(renewed.rights(cache), Rights::LOGIN.with(Rights::WRITE));
        assert_eq!(users(&["new"], "").renew(&shop), None);
    }

    #[test]
    fn the_fingerprint_follows_secrets_and_permissions_but_not_their_order() {
        let of = |secrets, rights| users(secrets, rights).fingerprint();
        assert_eq!(of(&["a", "b"], "read = [\"x\", \"y\"]"), of(&["b", "a"], "read = ['y', 'x', 'y']\r\n"));
        let rights = ["", "read = 'x'", "write = 'x'", "observe = true", "operate = true", "audit = 'all'"];
        let all = rights.map(|rights| of(&["a"], rights)).into_iter().chain([of(&["b"], "")]);
        assert_eq!(all.map(|hash| hash.to_string()).collect::<BTreeSet<_>>().len(), 7);
        // Nodes of different releases compare it.
        let text = format!("shop\nlogin\nnone\n{}\n\nx\n\n", SecretHash::of(b"a"));
        assert_eq!(of(&["a"], "read = 'x'"), SecretHash::of(text.as_bytes()));
        for users in rights.map(|rights| users(&["a", "b"], rights)) {
            assert_eq!(Users::of_records(&users.records()), users);
        }
    }

    #[test]
    fn clients_that_did_not_log_in_lose_their_rights_when_logins_are_required() {
        let anonymous = Users::default().anonymous().unwrap();
        assert!(users(&["s"], "").with_anonymous().renew(&anonymous).unwrap().is_anonymous());
        assert_eq!(users(&["s"], "").renew(&anonymous), None);
        assert_eq!(users(&["s"], "").with_anonymous().log_in(b"shop", b"wrong"), None);
    }

    #[test]
    fn a_password_ends_anonymous_access_and_without_a_users_file_gives_all_rights() {
        let anonymous = Users::default().anonymous().unwrap();
        let guarded = |open: Users| open.with_password(SecretHash::of(b"p"), "cache");
        for users in [Users::default(), users(&["s"], "").with_anonymous()].map(guarded) {
            assert_eq!(
                [users.anonymous(), users.renew(&anonymous), users.log_in(b"default", b"")],
                [None, None, None]
            );
        }
        assert!(
            guarded(Users::default()).log_in(b"default", b"p").unwrap().rights(None).contains(Rights::ALL)
        );
    }

    #[test]
    fn the_password_is_a_secret_of_default_only_and_its_change_ends_no_connection() {
        let with =
            |password: &str| users(&["s"], "").with_password(SecretHash::of(password.as_bytes()), "cache");
        assert_eq!((with("p").log_in(b"shop", b"p"), with("p").log_in(b"default", b"s")), (None, None));
        let default = with("p").log_in(b"default", b"p").unwrap();
        let rights = Rights::LOGIN.with(Rights::OBSERVE);
        assert_eq!(default.rights(Some(KeyspaceId::of_name("cache"))), rights.with(Rights::READ_WRITE));
        assert_eq!(default.rights(Some(KeyspaceId::of_name("other"))), rights);
        assert_eq!(with("q").renew(&default).as_ref(), Some(&default));
        assert_eq!(users(&["s"], "").renew(&default), None);
    }
}
