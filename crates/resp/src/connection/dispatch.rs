//! Dispatches commands by name.

use super::access::NO_AUTH;
use super::{Closing, Connection};
use crate::effects::Effects;
use crate::key_request::Operation;
use crate::multi_key::ForEach;
use crate::options;
use crate::parse::Args;
use crate::table::{self, Command, Verb};

/// Bytes of an unknown command that its error quotes.
const QUOTED_BYTES_MAX: usize = 128;

impl Connection {
    pub(super) fn dispatch(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let name = args.at(0);
        let Some(command) = table::command(name) else { return self.unsupported(args, effects) };
        let (command, of) = if command.subcommands.is_empty() || args.len() < 2 {
            (command, None)
        } else {
            let Some(sub) = table::subcommand(command, args.at(1)) else {
                return self.no_subcommand(command, args, effects);
            };
            (sub, Some(command))
        };
        let needs_check = !self.session.unaudited.contains(command.needs);
        if needs_check && self.session.user.is_none() {
            return self.error(NO_AUTH, effects);
        }
        if !command.takes(args.len()) && command.verb != Verb::Exec {
            return self.wrong_arity(&command.full_name(of), effects);
        }
        if needs_check && !self.authorize(command, &command.full_name(of), args, effects) {
            return;
        }
        if !self.queue(command, args, effects) {
            self.run(command, args, effects);
        }
    }

    fn run(&mut self, command: &Command, args: &Args<'_>, effects: &mut Effects) {
        match command.verb {
            Verb::Get => self.read(Operation::Get, args.bytes(1), effects),
            Verb::Dump => self.read(Operation::Dump, args.bytes(1), effects),
            Verb::Set => self.set(args, effects),
            Verb::SetEx(unit) => self.set_ex(unit, args, effects),
            Verb::MGet => self.begin_multi_key(ForEach::Get, args, effects),
            Verb::MSet => self.mset(args, effects),
            Verb::Del => self.del(args, effects),
            Verb::Unlink => self.on_each(ForEach::Unlink, args, effects),
            Verb::Exists => self.on_each(ForEach::Exists, args, effects),
            Verb::Strlen | Verb::Type | Verb::Ttl(_) | Verb::ExpireTime(_) | Verb::MemoryUsage => {
                self.read_property(command, args, effects);
            }
            Verb::GetRange => self.get_range(args, effects),
            Verb::Expire(unit) => self.expire(unit, args, effects),
            Verb::Persist => self.read(Operation::Persist { expires: false }, args.bytes(1), effects),
            Verb::GetEx => self.get_ex(args, effects),
            Verb::Atomic(_) => self.atomic(command.verb, args, effects),
            Verb::Multi | Verb::Exec | Verb::Discard => self.transaction(command.verb, args, effects),
            Verb::Keys => self.keys(args, effects),
            Verb::DbSize => self.db_size(effects),
            Verb::Scan => self.scan(args, effects),
            Verb::KvGet => self.kv_get(args, effects),
            Verb::KvPut => self.kv_put(args, effects),
            Verb::KvDel => self.kv_del(args, effects),
            Verb::KvConsistency => self.kv_consistency(args, effects),
            Verb::KvExplain => self.kv_explain(args, effects),
            Verb::KvSession => self.kv_session(args, effects),
            Verb::KvReceipt => self.kv_receipt(args, effects),
            Verb::Command
            | Verb::CommandCount
            | Verb::CommandDocs
            | Verb::CommandGetKeys
            | Verb::CommandInfo
            | Verb::CommandList => self.describe_commands(command.verb, args, effects),
            Verb::Info | Verb::ConfigGet | Verb::Config | Verb::Memory | Verb::Time => {
                self.server(command.verb, args, effects);
            }
            Verb::AclCat | Verb::AclGetUser | Verb::AclList | Verb::AclUsers | Verb::AclWhoAmI => {
                self.acl(command.verb, args, effects);
            }
            Verb::Wait => self.wait(args, effects),
            Verb::Flush => self.flush(args, effects),
            Verb::Help => self.help(args, effects),
            Verb::ClusterInfo
            | Verb::ClusterKeySlot
            | Verb::ClusterMyId
            | Verb::ClusterNodes
            | Verb::ClusterShards
            | Verb::ClusterSlots => self.cluster(command.verb, args, effects),
            _ => self.connection_command(command.verb, args, effects),
        }
    }

    #[cold]
    fn unsupported(&mut self, args: &Args<'_>, effects: &mut Effects) {
        if is_http(args) {
            return self.close_http(effects);
        }
        effects.counts.refused += 1;
        let name = args.at(0);
        if self.session.user.is_none() {
            return self.error(NO_AUTH, effects);
        }
        if let Some(why) = table::refused(name) {
            if why == table::RefusalReason::Watch && self.session.transaction.is_none() {
                self.session.has_refused_watch = args.is(0, "WATCH");
            }
            let name = args.text(0).to_uppercase();
            return self.error(&format!("ERR {name} is not offered: {}.", why.text()), effects);
        }
        let mut beginning = String::new();
        for at in 1..args.len() {
            if beginning.len() >= QUOTED_BYTES_MAX {
                break;
            }
            let left = QUOTED_BYTES_MAX - beginning.len();
            beginning.extend(["'", &clipped(args.at(at), left), "' "]);
        }
        let name = clipped(name, QUOTED_BYTES_MAX);
        self.error(&format!("ERR unknown command '{name}', with args beginning with: {beginning}"), effects);
    }

    /// Closes the connection of an HTTP client without a reply, as Redis does. Otherwise a web page could send commands in the
    /// body of a request.
    #[cold]
    fn close_http(&mut self, effects: &mut Effects) {
        effects.counts.cross_protocol += 1;
        effects.cross_protocol = true;
        self.closing = Closing::Close;
    }

    #[cold]
    fn no_subcommand(&mut self, command: &Command, args: &Args<'_>, effects: &mut Effects) {
        effects.counts.refused += 1;
        if self.session.user.is_none() {
            return self.error(NO_AUTH, effects);
        }
        if command.verb == Verb::Cluster && table::is_among(table::UNSUPPORTED_OF_CLUSTER, args.at(1)) {
            return self.cluster_refused(args, effects);
        }
        if command.verb == Verb::Acl && table::is_among(table::UNSUPPORTED_OF_ACL, args.at(1)) {
            return self.acl_refused(args, effects);
        }
        let (sub, name) = (clipped(args.at(1), QUOTED_BYTES_MAX), command.name.to_uppercase());
        self.error(&format!("ERR unknown subcommand '{sub}'. Try {name} HELP."), effects);
    }

    #[cold]
    pub(super) fn wrong_arity(&mut self, named: &str, effects: &mut Effects) {
        self.error(&options::wrong_arity(named), effects);
    }

    #[cold]
    pub(super) fn syntax_error(&mut self, effects: &mut Effects) {
        self.error(options::SYNTAX_ERROR, effects);
    }

    #[cold]
    pub(super) fn not_a_number(&mut self, effects: &mut Effects) {
        self.error(options::NOT_A_NUMBER, effects);
    }
}

/// Whether it is the first line of an HTTP request with a body, or its `Host` header.
fn is_http(args: &Args<'_>) -> bool {
    args.is(0, "POST") || args.is(0, "Host:")
}

fn clipped(text: &[u8], bytes_max: usize) -> String {
    String::from_utf8_lossy(&text[..text.len().min(bytes_max)]).into_owned()
}
