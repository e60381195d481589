//! Logs a client in, and checks the rights of its commands.

use std::sync::Arc;

use bytes::Bytes;
use quorate_auth::{Action, DEFAULT_USER, Decision, Principal, Rights, Subject, Users};
use quorate_wire::RequestBody;

use super::{Closing, Connection};
use crate::effects::{AccessEvent, DriverRequest, Effects};
use crate::parse::Args;
use crate::pending::ReplyFormat;
use crate::table::Command;

pub(super) const NO_AUTH: &str = "NOAUTH Authentication required.";
pub(super) const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
/// The verb of a conditional command or a transaction in the audit log.
const CHANGE: &str = "change";
const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the default user. Are you \
    sure your configuration is correct?";

impl Connection {
    /// Replaces the users after a reload. Closes the connection if its user or its secret was removed.
    pub fn set_users(&mut self, users: Arc<Users>, effects: &mut Effects) {
        self.users = users;
        match self.session.user.as_ref().map(|user| self.users.renew(user)) {
            Some(None) if self.closing == Closing::No => {
                self.close_with_error("NOAUTH the users have changed, log in again", effects);
            }
            Some(None) | None => {}
            Some(renewed) => self.set_user(renewed),
        }
    }

    /// Becomes the user of a client that has not logged in.
    pub(super) fn log_out(&mut self) {
        self.set_user(self.users.anonymous().filter(|_| self.users.password().is_none()));
    }

    fn set_user(&mut self, user: Option<Principal>) {
        let keyspace = Some(self.settings.keyspace);
        self.session.unaudited = user.as_ref().map_or(Rights::NONE, |user| user.unaudited_rights(keyspace));
        self.session.user = user;
    }

    pub(super) fn auth(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let default = DEFAULT_USER.as_bytes();
        let (user, secret) = match args.len() {
            2 if self.users.log_in(default, b"").is_some_and(|user| user.is_anonymous()) => {
                return self.error(NO_PASSWORD, effects);
            }
            2 => (default, args.at(1)),
            3 => (args.at(1), args.at(2)),
            _ => return self.syntax_error(effects),
        };
        if self.log_in(user, secret, effects) {
            self.ok();
        }
    }

    /// Returns whether user and secret are right. If not, the command is answered when the driver says so.
    pub(super) fn log_in(&mut self, user: &[u8], secret: &[u8], effects: &mut Effects) -> bool {
        let Some(principal) = self.users.log_in(user, secret) else {
            effects.counts.auth_failures += 1;
            let user = self.users.named(user).map(|known| known.name().to_owned());
            self.request_from_driver(DriverRequest::LoginFailed { user }, ReplyFormat::AsIs, effects);
            return false;
        };
        effects.access.push(AccessEvent::LoggedIn(principal.clone()));
        effects.client_info_changed = true;
        self.set_user(Some(principal));
        true
    }

    /// Whether a command may run that needs more than the user's unaudited rights. If not, it is answered.
    #[cold]
    pub(super) fn authorize(
        &mut self,
        command: &Command,
        name: &str,
        args: &Args<'_>,
        effects: &mut Effects,
    ) -> bool {
        let keys = command.key_positions(args.len()).map(|at| args.bytes(at)).collect();
        self.report(name, command.needs, keys, effects)
    }

    /// The same for the change that a command or a transaction has become: its options may read, and the rights may have changed
    /// since its commands were queued.
    pub(super) fn authorize_change(
        &mut self,
        key: &Bytes,
        change: &RequestBody,
        effects: &mut Effects,
    ) -> bool {
        if self.session.unaudited.contains(Rights::READ_WRITE) {
            return true;
        }
        let action = Action::of_request(change);
        let is_allowed = |user: &Principal| !matches!(user.decide(&action), Decision::Deny { .. });
        self.session.user.as_ref().is_some_and(is_allowed)
            || self.report(CHANGE, action.needs, vec![key.clone()], effects)
    }

    /// Passes the decision to the audit log, and answers the command if it is denied.
    fn report(&mut self, name: &str, needs: Rights, keys: Vec<Bytes>, effects: &mut Effects) -> bool {
        let Some(user) = self.session.user.clone() else {
            self.error(NO_AUTH, effects);
            return false;
        };
        let keyspace = Some(self.settings.keyspace);
        let decision = user.decide(&Action { verb: name, needs, keyspace, subject: Subject::None });
        if let Decision::Deny { missing } = decision {
            let (user, missing) = (user.name(), missing.in_keyspace(Some(&self.settings.about.keyspace)));
            // A change is named by its request, which is no command of Redis.
            let which = if name == CHANGE { "this".to_owned() } else { format!("the '{name}'") };
            let text =
                format!("NOPERM User {user} has no permissions to run {which} command: it needs {missing}");
            self.error(&text, effects);
        }
        effects.access.push(AccessEvent::Command { user, name: name.to_owned(), needs, keyspace, keys });
        !matches!(decision, Decision::Deny { .. })
    }
}
