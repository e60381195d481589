//! Commands that need no key, and can still be a part of a transaction.

use quorate_wire::Reply;

use crate::args::{Args, wrong_arity};
use crate::spec::Spec;
use crate::statement::{Context, Parse, Parsed, Statement};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "echo" 2 None LOGIN NONE Connection "1.0.0" echo;
        "ECHO message"
        "Returns the message.";
    "ping" -1 None LOGIN NONE Connection [WhileSubscribed] "1.0.0" echo;
        "PING [message]"
        "Returns PONG, or the message.";
};

fn echo(args: &Args<'_>, _: Context) -> Parsed {
    match args.len() {
        1 => Ok(Statement::Reply(Reply::Status("PONG".into()))),
        2 => Ok(Statement::Reply(Reply::Bulk(args.bytes(1)))),
        _ => Err(wrong_arity("ping")),
    }
}
