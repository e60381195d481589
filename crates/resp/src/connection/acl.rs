//! `ACL` shows the users in the terms of Redis, with their rights in the keyspace of the listener. It shows no hash.

use quorate_auth::{Rights, User};

use super::Connection;
use crate::effects::Effects;
use crate::parse::Args;
use crate::table::{COMMANDS, Verb};

/// The category of each right.
const CATEGORIES: [(&str, Rights); 5] = [
    ("connection", Rights::LOGIN),
    ("read", Rights::READ),
    ("write", Rights::WRITE),
    ("observe", Rights::OBSERVE),
    ("admin", Rights::OPERATE),
];

impl Connection {
    pub(super) fn acl(&mut self, verb: Verb, args: &Args<'_>, effects: &mut Effects) {
        match verb {
            Verb::AclWhoAmI => {
                let name = self.client_info().user;
                self.reply(|w| w.bulk(name.as_bytes()));
            }
            Verb::AclUsers => self.reply_for_each_user(|_, user| user.name().to_owned()),
            Verb::AclList => self.reply_for_each_user(|this, user| {
                format!("user {} on ~* resetchannels {}", user.name(), this.rules(user))
            }),
            Verb::AclGetUser => self.get_user(args.at(2)),
            _ if args.len() == 2 => self.reply(|w| w.bulks(CATEGORIES.iter().map(|(name, _)| name))),
            _ if args.len() == 3 => self.category(args, effects),
            _ => self.wrong_arity("acl|cat", effects),
        }
    }

    /// Subcommands that change users.
    #[cold]
    pub(super) fn acl_refused(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let name = args.text(1).to_uppercase();
        let why = "users are in the file of [auth] users_file on each node. Use `kvctl user`; refusals are in the audit log";
        self.error(&format!("ERR ACL {name} is not offered: {why}."), effects);
    }

    fn reply_for_each_user(&mut self, text: impl Fn(&Connection, &User) -> String) {
        let lines: Vec<String> = self.users.all().map(|user| text(self, user)).collect();
        self.reply(|w| w.bulks(lines.iter()));
    }

    /// `-@all +@connection +@read`.
    fn rules(&self, user: &User) -> String {
        let rights = user.rights(Some(self.settings.keyspace));
        let held = CATEGORIES.iter().filter(|(_, right)| rights.contains(*right));
        held.fold("-@all".to_owned(), |rules, (name, _)| format!("{rules} +@{name}"))
    }

    fn get_user(&mut self, name: &[u8]) {
        let rules = self.users.named(name).map(|user| self.rules(user));
        self.reply(|w| {
            let Some(rules) = rules else { return w.null() };
            w.map(6);
            w.bulk(b"flags");
            w.set(1);
            w.bulk(b"on");
            w.bulk(b"passwords");
            w.array(0);
            w.field("commands", rules);
            w.field("keys", "~*");
            w.field("channels", "");
            w.bulk(b"selectors");
            w.array(0);
        });
    }

    fn category(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let Some(&(_, right)) = CATEGORIES.iter().find(|(name, _)| args.is(2, name)) else {
            return self.error(&format!("ERR Unknown category '{}'", args.text(2)), effects);
        };
        let mut names = Vec::new();
        for command in COMMANDS {
            let subcommands = command.subcommands.iter().map(|sub| (sub, Some(command)));
            for (one, of) in subcommands.chain([(command, None)]) {
                if one.needs.contains(right) || one.needs == Rights::NONE && right == Rights::LOGIN {
                    names.push(one.full_name(of));
                }
            }
        }
        self.reply(|w| w.bulks(names.iter()));
    }
}
