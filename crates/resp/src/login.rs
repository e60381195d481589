//! The user of a connection, and the checks of its permissions.

use std::sync::Arc;

use bytes::Bytes;
use quorate_auth::{Action, Decision, Principal, Rights, Subject, Users};
use quorate_commands::{Code, Error};
use quorate_types::KeyspaceId;
use quorate_wire::RequestBody;

use crate::effects::{AccessEvent, Effects, Names};
use crate::settings::Settings;

pub(crate) const NO_AUTH: Error = Error::fixed(Code::NoAuth, "Authentication required.");
pub(crate) const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
/// The verb of a conditional command or a transaction in the audit log.
const CHANGE: &str = "change";

/// The known users, and which of them the client is.
#[derive(Debug)]
pub(crate) struct Login {
    users: Arc<Users>,
    /// `None` until the client has logged in, if it must.
    user: Option<Principal>,
    unaudited: Rights,
}

impl Login {
    /// A client that has not logged in.
    pub(crate) fn new(users: Arc<Users>, keyspace: KeyspaceId) -> Login {
        let user = users.anonymous();
        let mut login = Login { users, user: None, unaudited: Rights::NONE };
        login.set_user(user, keyspace);
        login
    }

    pub(crate) fn users(&self) -> &Arc<Users> {
        &self.users
    }

    pub(crate) fn user(&self) -> Option<&Principal> {
        self.user.as_ref()
    }

    pub(crate) fn user_name(&self) -> &str {
        self.user.as_ref().map_or("", |user| user.name())
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        self.user.is_some()
    }

    /// Commands that need only these rights run without a call of [`Login::authorize`].
    pub(crate) fn unaudited(&self) -> Rights {
        self.unaudited
    }

    pub(crate) fn may_write(&self, keyspace: KeyspaceId) -> bool {
        self.rights_in(keyspace).contains(Rights::WRITE)
    }

    /// Replaces the users. Returns false if the client's user or its secret was removed.
    pub(crate) fn renew(&mut self, users: Arc<Users>, keyspace: KeyspaceId) -> bool {
        self.users = users;
        let Some(user) = &self.user else { return true };
        let Some(renewed) = self.users.renew(user) else { return false };
        self.set_user(Some(renewed), keyspace);
        true
    }

    /// Becomes `user` and returns it, if the secret is right.
    pub(crate) fn log_in(&mut self, user: &[u8], secret: &[u8], keyspace: KeyspaceId) -> Option<Principal> {
        self.set_user(Some(self.users.log_in(user, secret)?), keyspace);
        self.user.clone()
    }

    /// Takes the user's rights in another keyspace.
    pub(crate) fn select(&mut self, keyspace: KeyspaceId) {
        self.set_user(self.user.clone(), keyspace);
    }

    pub(crate) fn rights_in(&self, keyspace: KeyspaceId) -> Rights {
        self.user.as_ref().map_or(Rights::NONE, |user| user.rights(Some(keyspace)))
    }

    /// The user, if it may write `keyspace` and the audit log has its writes.
    pub(crate) fn audited_writer(&self, keyspace: KeyspaceId) -> Option<&Principal> {
        let is_audited = |user: &&Principal| !user.unaudited_rights(Some(keyspace)).contains(Rights::WRITE);
        self.user.as_ref().filter(|_| self.may_write(keyspace)).filter(is_audited)
    }

    /// The user, unless it has `rights` in the selected keyspace and uses them without an entry in the audit log.
    pub(crate) fn audited_user(&self, rights: Rights) -> Option<&Principal> {
        self.user.as_ref().filter(|_| !self.unaudited.contains(rights))
    }

    /// The user, if it may create keyspaces.
    pub(crate) fn operator(&self) -> Option<Principal> {
        self.user.clone().filter(|user| user.rights(None).contains(Rights::OPERATE))
    }

    pub(crate) fn may_select(&self, keyspace: KeyspaceId) -> bool {
        self.may_write(keyspace) || self.rights_in(keyspace).contains(Rights::READ)
    }

    /// Checks that the user may read or write `keyspace`.
    pub(crate) fn authorize_select(&self, keyspace: &str, effects: &mut Effects) -> Result<(), Error> {
        if self.rights_in(KeyspaceId::of_name(keyspace)).contains(Rights::WRITE) {
            return Ok(());
        }
        self.authorize_in(keyspace, "select", Rights::READ, Names::Keys(Vec::new()), effects)
    }

    fn set_user(&mut self, user: Option<Principal>, keyspace: KeyspaceId) {
        self.unaudited = user.as_ref().map_or(Rights::NONE, |user| user.unaudited_rights(Some(keyspace)));
        self.user = user;
    }

    /// Checks that the user may run the command `name`, and passes it to the audit log.
    #[cold]
    pub(crate) fn authorize(
        &self,
        name: &str,
        needs: Rights,
        keys: Vec<Bytes>,
        settings: &Settings,
        effects: &mut Effects,
    ) -> Result<(), Error> {
        self.authorize_in(&settings.about.keyspace, name, needs, Names::Keys(keys), effects)
    }

    /// The same for a keyspace that need not be the selected one.
    pub(crate) fn authorize_in(
        &self,
        keyspace_name: &str,
        name: &str,
        needs: Rights,
        names: Names,
        effects: &mut Effects,
    ) -> Result<(), Error> {
        let (user, keyspace) = (self.user.clone().ok_or(NO_AUTH)?, Some(KeyspaceId::of_name(keyspace_name)));
        let decision = user.decide(&Action { verb: name, needs, keyspace, subject: Subject::None });
        if decision == Decision::Allow {
            return Ok(());
        }
        effects.access.push(AccessEvent::Command { user, name: name.to_owned(), needs, keyspace, names });
        let Decision::Deny { missing } = decision else { return Ok(()) };
        let (user, missing) = (self.user_name(), missing.in_keyspace(Some(keyspace_name)));
        // A change is named by its request, which is no command of Redis.
        let which = if name == CHANGE { "this".to_owned() } else { format!("the '{name}'") };
        Err(Error::new(
            Code::NoPerm,
            format!("User {user} has no permissions to run {which} command: it needs {missing}"),
        ))
    }

    /// Checks the change that a command or a transaction has become: its options may read, and the rights may have changed
    /// since its commands were queued.
    pub(crate) fn authorize_change(
        &self,
        key: &Bytes,
        change: &RequestBody,
        settings: &Settings,
        effects: &mut Effects,
    ) -> Result<(), Error> {
        if self.unaudited.contains(Rights::READ_WRITE) {
            return Ok(());
        }
        let action = Action::of_body(change);
        let is_allowed = |user: &Principal| !matches!(user.decide(&action), Decision::Deny { .. });
        if self.user.as_ref().is_some_and(is_allowed) {
            return Ok(());
        }
        self.authorize(CHANGE, action.needs, vec![key.clone()], settings, effects)
    }
}
