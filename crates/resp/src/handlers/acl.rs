//! `ACL` shows the users in the terms of Redis, with their rights in the selected database. It shows no hash.

use quorate_auth::{Rights, User};
use quorate_commands::{Args, err, wrong_arity};

use crate::call::{Call, Handled};
use crate::context::Context;
use crate::unsupported::refusal;

/// The category of each right.
const CATEGORIES: [(&str, Rights); 5] = [
    ("connection", Rights::LOGIN),
    ("read", Rights::READ),
    ("write", Rights::WRITE),
    ("observe", Rights::OBSERVE),
    ("admin", Rights::OPERATE),
];

pub(super) fn who_am_i(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    let name = call.login.user_name().to_owned();
    call.reply(|w| w.bulk(name.as_bytes()))
}

pub(super) fn users(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    reply_for_each_user(call, |_, user| user.name().to_owned())
}

pub(super) fn list(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    reply_for_each_user(call, |context, user| {
        format!("user {} on ~* &* {}", user.name(), rules(context, user))
    })
}

fn reply_for_each_user(call: &mut Call<'_>, text: impl Fn(&Context, &User) -> String) -> Handled {
    let lines: Vec<String> = call.login.users().all().map(|user| text(call.context, user)).collect();
    call.reply(|w| w.bulks(lines.iter()))
}

/// `-@all +@connection +@read`.
fn rules(context: &Context, user: &User) -> String {
    let rights = user.rights(Some(context.settings.keyspace));
    let held = CATEGORIES.iter().filter(|(_, right)| rights.contains(*right));
    held.fold("-@all".to_owned(), |rules, (name, _)| format!("{rules} +@{name}"))
}

pub(super) fn get_user(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let rules = call.login.users().named(args.at(2)).map(|user| rules(call.context, user));
    call.reply(|w| {
        let Some(rules) = rules else { return w.null() };
        w.map(6);
        w.bulk(b"flags");
        w.set(1);
        w.bulk(b"on");
        w.bulk(b"passwords");
        w.array(0);
        w.field("commands", rules);
        w.field("keys", "~*");
        w.field("channels", "&*");
        w.bulk(b"selectors");
        w.array(0);
    })
}

pub(super) fn category(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    match args.len() {
        2 => return call.reply(|w| w.bulks(CATEGORIES.iter().map(|(name, _)| name))),
        3 => {}
        _ => return Err(wrong_arity("acl|cat")),
    }
    let Some(&(_, right)) = CATEGORIES.iter().find(|(name, _)| args.is(2, name)) else {
        let unknown = || err!("Unknown category '{}'", args.text(2));
        return Err(refusal("acl cat", args, 2).unwrap_or_else(unknown));
    };
    let mut names = Vec::new();
    for command in call.commands {
        let subcommands = command.subcommands.iter().map(|sub| (sub, Some(command)));
        for (one, of) in subcommands.chain([(command, None)]) {
            if one.needs.contains(right) || one.needs == Rights::NONE && right == Rights::LOGIN {
                names.push(one.full_name(of));
            }
        }
    }
    call.reply(|w| w.bulks(names.iter()))
}
