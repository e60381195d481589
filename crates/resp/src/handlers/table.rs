//! The table of supported commands. Dispatch, the check of arguments, `COMMAND` and docs/redis/commands.md use it.
//!
//! Invariant: names are lower case and unique, and subcommands are sorted.

use std::sync::LazyLock;

use quorate_commands::{ByName, Group, Spec, commands};

use super::help::help;
use super::{
    acl, client, cluster, database, introspection, keys, keyspace, kv, pubsub, script, slowlog, tracking,
    transaction,
};
use crate::call::Verb::{Handler, Statement, Subcommands, Unqueued};
use crate::call::{Command, Verb};
use crate::cluster::ClusterView;
use crate::command_stats::Label;

/// The commands of this crate and of `quorate-commands`, sorted by name.
pub(crate) static COMMANDS: LazyLock<Vec<Command>> = LazyLock::new(|| {
    let mut all = OWN.to_vec();
    all.extend(pubsub::COMMANDS);
    all.extend(script::COMMANDS);
    for row in quorate_commands::COMMANDS.iter() {
        all.push(Spec {
            name: row.name,
            number: 0,
            arity: row.arity,
            access: row.access,
            needs: row.needs,
            keys: row.keys,
            group: row.group,
            flags: row.flags,
            since: row.since,
            syntax: row.syntax,
            summary: row.summary,
            verb: Statement(row.verb),
            subcommands: &[],
            protocol: row.protocol,
            event: row.event,
            import: row.import,
        });
    }
    all.sort_unstable_by_key(|command| command.name);
    // `INFO commandstats` lists the subcommands after all commands.
    let mut numbers_of_subcommands = all.len() as u16 + 1..;
    for (command, number) in all.iter_mut().zip(1..) {
        // They live as long as the table, which is made once.
        let subcommands = command.subcommands.to_vec().leak();
        for (row, number) in subcommands.iter_mut().zip(&mut numbers_of_subcommands) {
            row.number = number;
        }
        (command.number, command.subcommands) = (number, subcommands);
    }
    all
});

/// The label of each command and subcommand, by its number. No command has the number 0.
pub(crate) static LABELS: LazyLock<Vec<Label>> = LazyLock::new(|| {
    let label = |row: &Command, of| Label { name: row.full_name(of), group: row.group, flags: row.flags };
    let mut labels = vec![Label { name: String::new(), group: Group::Server, flags: &[] }];
    labels.extend(COMMANDS.iter().map(|command| label(command, None)));
    for command in COMMANDS.iter() {
        labels.extend(command.subcommands.iter().map(|sub| label(sub, Some(command))));
    }
    labels
});

/// The supported command of this name, in any case.
// Its second caller, the refusal of a large value, must not cost every command a call.
#[inline(always)]
pub(crate) fn command(name: &[u8]) -> Option<&'static Command> {
    static BY_NAME: LazyLock<ByName<Verb>> = LazyLock::new(|| ByName::new(&COMMANDS));
    static FREQUENT: LazyLock<[Option<&Command>; 3]> =
        LazyLock::new(|| ["get", "set", "incr"].map(|name| Spec::find(&COMMANDS, name.as_bytes())));
    match name {
        b"GET" | b"get" => FREQUENT[0],
        b"SET" | b"set" => FREQUENT[1],
        b"INCR" | b"incr" => FREQUENT[2],
        _ => BY_NAME.find(name),
    }
}

/// The commands on the connection, the node and the keyspace.
const OWN: &[Command] = commands! {
    "acl" -2 None LOGIN NONE Server "6.0.0" Subcommands, ACL;
        "ACL subcommand"
        "Shows the users. They are changed in the users file.";
    "auth" -2 None NONE NONE Connection [Secret] "1.0.0" Handler(client::auth);
        "AUTH [username] password"
        "Authenticates the connection.";
    "client" -2 None LOGIN NONE Connection "2.4.0" Subcommands, CLIENT;
        "CLIENT subcommand"
        "Inspects and manages the connections of this node.";
    "cluster" -2 None LOGIN NONE Server [NeedsCluster] "3.0.0" Subcommands, CLUSTER;
        "CLUSTER subcommand"
        "For cluster clients, with `resp.cluster`; without it, answers as a Redis without cluster support.";
    "command" -1 None LOGIN NONE Server "2.8.13" Handler(introspection::describe), COMMAND;
        "COMMAND [subcommand]"
        "Describes the arguments and flags of commands.";
    "config" -2 None LOGIN NONE Server "2.0.0" Subcommands, CONFIG;
        "CONFIG subcommand"
        "Returns the few settings that clients ask for.";
    "dbsize" 1 Read READ NONE Server [InTransactions, SerialPrograms] "1.0.0" Handler(keyspace::db_size);
        "DBSIZE"
        "Returns the number of keys in the keyspace, or with resp.cluster in this node's part of the ring. Above about 10,000 keys or 16 MiB, it is exact if all nodes are up and their copies agree.";
    "discard" 1 None LOGIN NONE Transactions "2.0.0" Unqueued(transaction::discard);
        "DISCARD"
        "Drops the commands since MULTI.";
    "exec" 1 None LOGIN NONE Transactions [ChecksArity] "1.2.0" Unqueued(transaction::exec);
        "EXEC"
        "Runs the commands since MULTI, atomically if they are on one key.";
    "flushall" -1 Write WRITE NONE Server [InTransactions, SerialPrograms] "1.0.0" Handler(keyspace::flush);
        "FLUSHALL [ASYNC | SYNC]"
        "Deletes all keys of all databases. Without `resp.all_databases`, it is refused while any but the selected one has keys.";
    "flushdb" -1 Write WRITE NONE Server [InTransactions, SerialPrograms] "1.0.0" Handler(keyspace::flush);
        "FLUSHDB [ASYNC | SYNC]"
        "Deletes all keys of the keyspace, on all nodes, unless it is protected; memory is freed soon after, either way.";
    "hello" -1 None NONE NONE Connection [Secret] "6.0.0" Handler(client::hello);
        "HELLO [protover [AUTH username password] [SETNAME name]]"
        "Chooses the protocol version, and returns a description of the server.";
    "info" -1 None LOGIN NONE Server "1.0.0" Handler(introspection::info);
        "INFO [section ...]"
        "Returns information and statistics of this node; without the `observe` permission, only the sections that clients need to connect.";
    "keys" 2 Read READ NONE Generic [InTransactions, SerialPrograms, FindsKeys] "1.0.0" Handler(keyspace::keys);
        "KEYS pattern"
        "Returns the matching keys, if the reply is not too large (keys_listed_max); with resp.cluster, of this node's part of the ring.";
    "kv.consistency" -1 None LOGIN NONE Quorate "0.1.0" Handler(kv::consistency);
        "KV.CONSISTENCY [READ level] [WRITE level]"
        "Sets how many replicas must answer the reads and writes of this connection; without arguments, shows it.";
    "kv.del" -2 Write WRITE ONE Quorate "0.1.0" Handler(kv::del);
        "KV.DEL key [LEVEL level] [VERSION version] [CONTEXT context] [META]"
        "Deletes a key without reading it.";
    "kv.explain" 2 Read READ ONE Quorate "0.1.0" Handler(kv::explain);
        "KV.EXPLAIN key"
        "Returns the replicas of a key, and the version that each has.";
    "kv.get" -2 Read READ ONE Quorate "0.1.0" Handler(kv::get);
        "KV.GET key [LEVEL level] [CONTEXT context] [META]"
        "Returns the value of a key; with META, its version and expiry too, or all its siblings.";
    "kv.put" -3 Write WRITE ONE Quorate "0.1.0" Handler(kv::put);
        "KV.PUT key value [LEVEL level] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] [VERSION version] [CONTEXT context] [META]"
        "Sets the value of a key. With META, returns its version and how many replicas had acknowledged.";
    "kv.receipt" -1 None LOGIN NONE Quorate "0.1.0" Handler(kv::receipt);
        "KV.RECEIPT [ON | OFF]"
        "Turns receipts on or off, or shows that of the last read or write: which replicas answered when, and for which a hint was kept.";
    // Cluster clients send no command without a key, so the prefix counts as one. Any node returns the whole range.
    "kv.scan" -2 Read READ ONE Quorate "0.5.0" Handler(keyspace::scan_in_order);
        "KV.SCAN prefix [FROM key] [TO key] [REV] [AFTER key] [LIMIT count] [WITHVALUES]"
        "Returns the key to pass as AFTER next, or null at the end, and a page of the keys of an ordered keyspace.";
    "kv.session" -1 None LOGIN NONE Quorate "0.2.0" Handler(kv::session);
        "KV.SESSION [ON | OFF]"
        "Lets this connection read its own writes, and never an older value than before, at any level; without arguments, shows it.";
    "memory" -2 Read LOGIN NONE Server "4.0.0" Subcommands, MEMORY;
        "MEMORY subcommand"
        "Reports memory usage.";
    "module" -2 None LOGIN NONE Server "4.0.0" Subcommands, MODULE;
        "MODULE subcommand"
        "Shows that there are no modules.";
    "multi" 1 None LOGIN NONE Transactions "1.2.0" Unqueued(transaction::multi);
        "MULTI"
        "Begins a transaction.";
    "quit" -1 None NONE NONE Connection [WhileSubscribed] "1.0.0" Unqueued(client::quit);
        "QUIT"
        "Ends the connection.";
    "randomkey" 1 Read READ NONE Generic [InTransactions, SerialPrograms] "1.0.0" Handler(keyspace::random_key);
        "RANDOMKEY"
        "Returns a random key of the whole keyspace, also with resp.cluster.";
    "readonly" 1 None LOGIN NONE Connection "3.0.0" Handler(|call, _| call.ok());
        "READONLY"
        "Accepted without effect: every node takes reads.";
    "readwrite" 1 None LOGIN NONE Connection "3.0.0" Handler(|call, _| call.ok());
        "READWRITE"
        "Accepted without effect: every node takes writes.";
    "reset" 1 None NONE NONE Connection [WhileSubscribed] "6.2.0" Unqueued(client::reset);
        "RESET"
        "Resets the connection to its initial state.";
    "role" 1 None LOGIN NONE Server "2.8.12" Handler(cluster::role);
        "ROLE"
        "Returns `master` without replicas, because every node takes writes.";
    "scan" -2 Read READ NONE Generic [InTransactions, SerialPrograms] "2.8.0" Handler(keyspace::scan);
        "SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]"
        "Iterates over all keys, with resp.cluster over those of this node's part of the ring. Any node accepts a cursor.";
    "select" 2 None LOGIN NONE Connection "1.0.0" Unqueued(database::select);
        "SELECT index | keyspace"
        "Selects a database by its number, or by the name of its keyspace.";
    "slowlog" -2 None LOGIN NONE Server "2.2.12" Subcommands, slowlog::SUBCOMMANDS;
        "SLOWLOG subcommand"
        "Shows the slow commands of this node's Redis clients.";
    "time" 1 None LOGIN NONE Server [InTransactions] "2.6.0" Handler(introspection::time);
        "TIME"
        "Returns the time of this node.";
    "unwatch" 1 None LOGIN NONE Transactions "2.2.0" Unqueued(transaction::unwatch);
        "UNWATCH"
        "Forgets the watched key.";
    "wait" 3 None LOGIN NONE Generic "3.0.0" Handler(keys::wait);
        "WAIT numreplicas timeout"
        "Waits until this many replicas besides the first have the connection's writes since its last successful WAIT, and returns how many do. A timeout of 0 waits forever.";
    "waitaof" 4 None LOGIN NONE Generic "7.2.0" Handler(keys::wait_aof);
        "WAITAOF numlocal numreplicas timeout"
        "WAIT for replicas that have synced the writes. Any one of them counts as the local one. Unless wal.sync is always, it returns 0 and 0 at once.";
    "watch" -2 Read READ ALL Transactions "2.2.0" Unqueued(transaction::watch);
        "WATCH key"
        "Makes the next EXEC return nil if the key has changed by then.";
};

const ACL: &[Command] = commands! {
    "cat" -2 None LOGIN NONE Server "6.0.0" Handler(acl::category);
        "ACL CAT [category]"
        "Returns the categories, one for each right; or the commands of one.";
    "getuser" 3 None OPERATE NONE Server "6.0.0" Handler(acl::get_user);
        "ACL GETUSER username"
        "Returns the permissions of a user at this listener.";
    "help" 2 None LOGIN NONE Server "6.0.0" Handler(help);
        "ACL HELP"
        "Lists the subcommands.";
    "list" 2 None OPERATE NONE Server "6.0.0" Handler(acl::list);
        "ACL LIST"
        "Returns the users and their permissions at this listener.";
    "users" 2 None OPERATE NONE Server "6.0.0" Handler(acl::users);
        "ACL USERS"
        "Returns the names of the users.";
    "whoami" 2 None LOGIN NONE Server "6.0.0" Handler(acl::who_am_i);
        "ACL WHOAMI"
        "Returns the user of this connection.";
};

const CLIENT: &[Command] = commands! {
    "caching" 3 None LOGIN NONE Connection [ChangesReplies] "6.0.0" Handler(tracking::caching);
        "CLIENT CACHING YES|NO"
        "Says whether the next command or transaction is tracked.";
    "getname" 2 None LOGIN NONE Connection "2.6.9" Handler(client::get_name);
        "CLIENT GETNAME"
        "Returns the name of this connection.";
    "getredir" 2 None LOGIN NONE Connection "6.0.0" Handler(tracking::redirection);
        "CLIENT GETREDIR"
        "Returns 0 if tracking is on, and otherwise -1.";
    "help" 2 None LOGIN NONE Connection "5.0.0" Handler(help);
        "CLIENT HELP"
        "Lists the subcommands.";
    "id" 2 None LOGIN NONE Connection "5.0.0" Handler(client::id);
        "CLIENT ID"
        "Returns the number of this connection.";
    "info" 2 None LOGIN NONE Connection "6.2.0" Handler(client::info);
        "CLIENT INFO"
        "Returns information about this connection.";
    "kill" -3 None OPERATE NONE Connection "2.4.0" Handler(client::kill);
        "CLIENT KILL addr:port | [ID id] [TYPE type] [USER name] [ADDR addr:port] [LADDR addr:port] [MAXAGE seconds] [SKIPME yes|no]"
        "Ends connections of this node.";
    "list" -2 None OBSERVE NONE Connection "2.4.0" Handler(client::list);
        "CLIENT LIST [TYPE type | ID id [id ...]]"
        "Returns the connections of this node, a line each.";
    "no-evict" 3 None LOGIN NONE Connection "7.0.0" Handler(client::ignore_switch);
        "CLIENT NO-EVICT ON|OFF"
        "Accepted without effect: it protects no connection.";
    "no-touch" 3 None LOGIN NONE Connection "7.2.0" Handler(client::ignore_switch);
        "CLIENT NO-TOUCH ON|OFF"
        "Accepted without effect: reads are not recorded.";
    "reply" 3 None LOGIN NONE Connection [ChangesReplies] "3.2.0" Handler(client::reply_mode);
        "CLIENT REPLY ON|OFF|SKIP"
        "Turns replies to this connection on or off.";
    "setinfo" 4 None LOGIN NONE Connection "7.2.0" Handler(client::set_info);
        "CLIENT SETINFO LIB-NAME name | LIB-VER version"
        "Notes the name or version of the client library.";
    "setname" 3 None LOGIN NONE Connection "2.6.9" Handler(client::set_name);
        "CLIENT SETNAME name"
        "Names this connection.";
    "tracking" -3 None LOGIN NONE Connection [ChangesReplies] "6.0.0" Handler(tracking::switch);
        "CLIENT TRACKING ON|OFF [OPTIN | OPTOUT] [NOLOOP]"
        "Has each key invalidated directly after its read, so that the client caches nothing.";
    "trackinginfo" 2 None LOGIN NONE Connection "6.2.0" Handler(tracking::info);
        "CLIENT TRACKINGINFO"
        "Returns the options of tracking for this connection.";
};

const CLUSTER: &[Command] = commands! {
    "help" 2 None LOGIN NONE Server "5.0.0" Handler(help);
        "CLUSTER HELP"
        "Lists the subcommands.";
    "info" 2 None LOGIN NONE Server "3.0.0" Handler(|call, _| cluster::view(call, ClusterView::Summary));
        "CLUSTER INFO"
        "Returns how many slots and nodes there are.";
    "keyslot" 3 None LOGIN NONE Server "3.0.0" Handler(cluster::key_slot);
        "CLUSTER KEYSLOT key"
        "Returns the slot of a key.";
    "myid" 2 None LOGIN NONE Server "3.0.0" Handler(cluster::my_id);
        "CLUSTER MYID"
        "Returns the id of this node for cluster clients.";
    "nodes" 2 None LOGIN NONE Server "3.0.0" Handler(|call, _| cluster::view(call, ClusterView::Nodes));
        "CLUSTER NODES"
        "Returns the nodes and their slots, a line each.";
    "shards" 2 None LOGIN NONE Server "7.0.0" Handler(|call, _| cluster::view(call, ClusterView::Shards));
        "CLUSTER SHARDS"
        "Returns the nodes and their slots; a node that is down has none.";
    "slots" 2 None LOGIN NONE Server "3.0.0" Handler(|call, _| cluster::view(call, ClusterView::Slots));
        "CLUSTER SLOTS"
        "Returns the slots and their nodes.";
};

const COMMAND: &[Command] = commands! {
    "count" 2 None LOGIN NONE Server "2.8.13" Handler(introspection::count);
        "COMMAND COUNT"
        "Returns how many commands there are.";
    "docs" -2 None LOGIN NONE Server "7.0.0" Handler(introspection::docs);
        "COMMAND DOCS [name ...]"
        "Returns the documentation of commands.";
    "getkeys" -3 None LOGIN NONE Server "2.8.13" Handler(introspection::get_keys);
        "COMMAND GETKEYS command [argument ...]"
        "Returns the keys among the arguments of a command.";
    "help" 2 None LOGIN NONE Server "5.0.0" Handler(help);
        "COMMAND HELP"
        "Lists the subcommands.";
    "info" -2 None LOGIN NONE Server "2.8.13" Handler(introspection::describe);
        "COMMAND INFO [name ...]"
        "Describes the arguments and flags of commands.";
    "list" -2 None LOGIN NONE Server "7.0.0" Handler(introspection::list);
        "COMMAND LIST"
        "Returns the names of all commands.";
};

const CONFIG: &[Command] = commands! {
    "get" -3 None LOGIN NONE Server "2.0.0" Handler(introspection::config_get);
        "CONFIG GET pattern [pattern ...]"
        "Returns the few settings that clients ask for.";
    "help" 2 None LOGIN NONE Server "5.0.0" Handler(help);
        "CONFIG HELP"
        "Lists the subcommands.";
    "set" -4 None LOGIN NONE Server "2.0.0" Handler(introspection::config_set);
        "CONFIG SET name value [name value ...]"
        "Sets slowlog-log-slower-than and slowlog-max-len on this node, and notify-keyspace-events for the selected serial keyspace or with `resp.all_databases` for all, which needs the `operate` permission. Accepts the limits of Redis' encodings, such as hash-max-listpack-entries, without effect. Other settings are refused, unless they have that value already.";
};

const MEMORY: &[Command] = commands! {
    "help" 2 None LOGIN NONE Server "5.0.0" Handler(help);
        "MEMORY HELP"
        "Lists the subcommands.";
    "usage" -3 Read READ SECOND Server [InTransactions, SerialPrograms] "4.0.0" Handler(keys::memory_usage);
        "MEMORY USAGE key [SAMPLES count]"
        "Returns an estimate of the memory that a key takes on one replica.";
};

const MODULE: &[Command] = commands! {
    "help" 2 None LOGIN NONE Server "5.0.0" Handler(help);
        "MODULE HELP"
        "Lists the subcommands.";
    "list" 2 None LOGIN NONE Server "4.0.0" Handler(|call, _| call.reply(|w| w.array(0)));
        "MODULE LIST"
        "Returns an empty list.";
};

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_commands::{Builtin, Flag};

    use super::*;
    use crate::unsupported::UNSUPPORTED;

    #[test]
    fn names_are_lower_case_sorted_and_unique() {
        let mut all = BTreeSet::new();
        let offered =
            |parent, rows: &[Command]| (parent, rows.iter().map(|row| row.name).collect::<Vec<_>>());
        let subcommands = COMMANDS.iter().map(|command| offered(command.name, command.subcommands));
        let refused = UNSUPPORTED.iter().map(|row| (row.parent, row.names.split(' ').collect()));
        for (parent, names) in subcommands.chain(refused).chain([offered("", &COMMANDS)]) {
            assert!(names.is_sorted(), "{names:?}");
            for name in names {
                assert_eq!(name, name.to_ascii_lowercase());
                assert!(all.insert((parent, name)), "{parent} {name} is listed twice");
            }
        }
    }

    #[test]
    fn every_command_is_found_in_any_case_and_has_a_syntax() {
        for command in COMMANDS.iter() {
            assert_eq!(
                super::command(command.name.to_uppercase().as_bytes()).map(|c| c.name),
                Some(command.name)
            );
            assert!(command.syntax.starts_with(&command.name.to_uppercase()), "{}", command.name);
            assert!(command.summary.ends_with('.'), "{}", command.name);
        }
        assert!(command(b"nope").is_none());
    }

    #[test]
    fn the_number_of_a_command_is_the_index_of_its_label() {
        for command in COMMANDS.iter() {
            for (row, of) in
                command.subcommands.iter().map(|sub| (sub, Some(command))).chain([(command, None)])
            {
                assert_eq!(LABELS[usize::from(row.number)].name, row.full_name(of));
            }
        }
    }

    #[test]
    fn a_command_that_a_transaction_may_have_is_a_builtin_of_the_same_keyspaces() {
        for command in COMMANDS.iter().filter(|command| command.has(Flag::InTransactions)) {
            let builtin = Builtin::find(command.name.as_bytes()).unwrap();
            assert_eq!(
                builtin.has(Flag::SerialPrograms),
                command.has(Flag::SerialPrograms),
                "{}",
                command.name
            );
        }
    }

    #[test]
    fn keys_are_where_the_table_says() {
        for (line, keys) in [
            ("get a", "a"),
            ("set a v EX 1", "a"),
            ("mset a 1 b 2", "a b"),
            ("del a b c", "a b c"),
            ("ping x", ""),
            ("blpop a b 0", "a b"),
            ("bitop AND a b c", "a b c"),
            ("lmpop 2 a b LEFT", "a b"),
            ("lmpop 9 a b LEFT", ""),
            ("blmpop 0 1 a LEFT", "a"),
            ("zunionstore a 2 b c WEIGHTS 1 2", "a b c"),
            ("eval s 2 a b c", "a b"),
            ("evalsha s 0 a", ""),
            ("msetex 2 a 1 b 2 NX", "a b"),
            ("georadius a 1 1 1 km STORE b STOREDIST store ASC", "a store"),
            ("georadiusbymember a store 1 km", "a"),
            ("georadiusbymember a m 1 km STORE b", "a b"),
            ("sort a STORE b GET store STORE c BY store ALPHA", "a c"),
        ] {
            let words: quorate_commands::OwnedArgs = line.split(' ').collect();
            let args = words.args();
            let found = command(args.at(0)).unwrap().key_positions(&args).map(|at| args.text(at));
            assert_eq!(found.collect::<Vec<_>>().join(" "), keys, "{line}");
        }
    }
}
