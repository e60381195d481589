//! The commands on the connection, the node and the keyspace. Those on keys are in `quorate-commands`.

use quorate_commands::commands;

use super::{Command, Verb};

pub(super) const COMMANDS: &[Command] = commands! {
    "acl" -2 None LOGIN NONE Server "6.0.0" Verb::Acl, ACL;
        "ACL subcommand"
        "Shows the users. They are changed in the users file.";
    "auth" -2 None NONE NONE Connection "1.0.0" Verb::Auth;
        "AUTH [username] password"
        "Authenticates the connection.";
    "client" -2 None LOGIN NONE Connection "2.4.0" Verb::Client, CLIENT;
        "CLIENT subcommand"
        "Inspects and manages the connections of this node.";
    "cluster" -2 None LOGIN NONE Server "3.0.0" Verb::Cluster, CLUSTER;
        "CLUSTER subcommand"
        "For cluster clients, with `resp.cluster`; without it, answers as a Redis without cluster support.";
    "command" -1 None LOGIN NONE Server "2.8.13" Verb::Command, COMMAND;
        "COMMAND [subcommand]"
        "Describes the arguments and flags of commands.";
    "config" -2 None LOGIN NONE Server "2.0.0" Verb::Config, CONFIG;
        "CONFIG subcommand"
        "Returns the few settings that clients ask for.";
    "dbsize" 1 Read READ NONE Server "1.0.0" Verb::DbSize;
        "DBSIZE"
        "Returns the number of keys in the keyspace, or with resp.cluster in this node's part of the ring. Above about 10,000 keys or 16 MiB, it is estimated from this node's share.";
    "discard" 1 None LOGIN NONE Transactions "2.0.0" Verb::Discard;
        "DISCARD"
        "Drops the commands since MULTI.";
    "exec" 1 None LOGIN NONE Transactions "1.2.0" Verb::Exec;
        "EXEC"
        "Runs the commands since MULTI atomically.";
    "flushall" -1 Write WRITE NONE Server "1.0.0" Verb::Flush;
        "FLUSHALL [ASYNC | SYNC]"
        "Deletes all keys of the listener's keyspace, as FLUSHDB does.";
    "flushdb" -1 Write WRITE NONE Server "1.0.0" Verb::Flush;
        "FLUSHDB [ASYNC | SYNC]"
        "Deletes all keys of the keyspace, on all nodes, unless it is protected; memory is freed soon after, either way.";
    "hello" -1 None NONE NONE Connection "6.0.0" Verb::Hello;
        "HELLO [protover [AUTH username password] [SETNAME name]]"
        "Chooses the protocol version, and returns a description of the server.";
    "info" -1 None LOGIN NONE Server "1.0.0" Verb::Info;
        "INFO [section ...]"
        "Returns information and statistics of this node; without the `observe` permission, only the sections that clients need to connect.";
    "keys" 2 Read READ NONE Generic "1.0.0" Verb::Keys;
        "KEYS pattern"
        "Returns the matching keys of a small store (keys_listed_max); with resp.cluster, of this node's part of the ring.";
    "kv.consistency" -1 None LOGIN NONE Quorate "0.1.0" Verb::KvConsistency;
        "KV.CONSISTENCY [READ level] [WRITE level]"
        "Sets how many replicas must answer the reads and writes of this connection; without arguments, shows it.";
    "kv.del" -2 Write WRITE ONE Quorate "0.1.0" Verb::KvDel;
        "KV.DEL key [LEVEL level] [VERSION version] [CONTEXT context] [META]"
        "Deletes a key without reading it.";
    "kv.explain" 2 Read READ ONE Quorate "0.1.0" Verb::KvExplain;
        "KV.EXPLAIN key"
        "Returns the replicas of a key, and the version that each has.";
    "kv.get" -2 Read READ ONE Quorate "0.1.0" Verb::KvGet;
        "KV.GET key [LEVEL level] [CONTEXT context] [META]"
        "Returns the value of a key; with META, its version and expiry too, or all its siblings.";
    "kv.put" -3 Write WRITE ONE Quorate "0.1.0" Verb::KvPut;
        "KV.PUT key value [LEVEL level] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] [VERSION version] [CONTEXT context] [META]"
        "Sets the value of a key. With META, returns its version and how many replicas had acknowledged.";
    "kv.receipt" -1 None LOGIN NONE Quorate "0.1.0" Verb::KvReceipt;
        "KV.RECEIPT [ON | OFF]"
        "Turns receipts on or off, or shows that of the last read or write: which replicas answered when, and for which a hint was kept.";
    "kv.session" -1 None LOGIN NONE Quorate "0.2.0" Verb::KvSession;
        "KV.SESSION [ON | OFF]"
        "Lets this connection read its own writes, and never an older value than before, at any level; without arguments, shows it.";
    "memory" -2 Read LOGIN NONE Server "4.0.0" Verb::Memory, MEMORY;
        "MEMORY subcommand"
        "Reports memory usage.";
    "multi" 1 None LOGIN NONE Transactions "1.2.0" Verb::Multi;
        "MULTI"
        "Begins a transaction on one key.";
    "quit" -1 None NONE NONE Connection "1.0.0" Verb::Quit;
        "QUIT"
        "Ends the connection.";
    "readonly" 1 None LOGIN NONE Connection "3.0.0" Verb::NoOp;
        "READONLY"
        "Accepted without effect: every node takes reads.";
    "readwrite" 1 None LOGIN NONE Connection "3.0.0" Verb::NoOp;
        "READWRITE"
        "Accepted without effect: every node takes writes.";
    "reset" 1 None NONE NONE Connection "6.2.0" Verb::Reset;
        "RESET"
        "Resets the connection to its initial state.";
    "scan" -2 Read READ NONE Generic "2.8.0" Verb::Scan;
        "SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]"
        "Iterates over all keys, with resp.cluster over those of this node's part of the ring. Any node accepts a cursor.";
    "select" 2 None LOGIN NONE Connection "1.0.0" Verb::Select;
        "SELECT index"
        "Selects a database. Only database 0 exists.";
    "time" 1 None LOGIN NONE Server "2.6.0" Verb::Time;
        "TIME"
        "Returns the time of this node.";
    "wait" 3 None LOGIN NONE Generic "3.0.0" Verb::Wait;
        "WAIT numreplicas timeout"
        "Waits until this many replicas besides the first have the connection's writes since its last successful WAIT, and returns how many do. A timeout of 0 waits forever.";
};

const ACL: &[Command] = commands! {
    "cat" -2 None LOGIN NONE Server "6.0.0" Verb::AclCat;
        "ACL CAT [category]"
        "Returns the categories, one for each right; or the commands of one.";
    "getuser" 3 None OPERATE NONE Server "6.0.0" Verb::AclGetUser;
        "ACL GETUSER username"
        "Returns the permissions of a user at this listener.";
    "help" 2 None LOGIN NONE Server "6.0.0" Verb::Help;
        "ACL HELP"
        "Lists the subcommands.";
    "list" 2 None OPERATE NONE Server "6.0.0" Verb::AclList;
        "ACL LIST"
        "Returns the users and their permissions at this listener.";
    "users" 2 None OPERATE NONE Server "6.0.0" Verb::AclUsers;
        "ACL USERS"
        "Returns the names of the users.";
    "whoami" 2 None LOGIN NONE Server "6.0.0" Verb::AclWhoAmI;
        "ACL WHOAMI"
        "Returns the user of this connection.";
};

const CLIENT: &[Command] = commands! {
    "getname" 2 None LOGIN NONE Connection "2.6.9" Verb::ClientGetName;
        "CLIENT GETNAME"
        "Returns the name of this connection.";
    "help" 2 None LOGIN NONE Connection "5.0.0" Verb::Help;
        "CLIENT HELP"
        "Lists the subcommands.";
    "id" 2 None LOGIN NONE Connection "5.0.0" Verb::ClientId;
        "CLIENT ID"
        "Returns the number of this connection.";
    "info" 2 None LOGIN NONE Connection "6.2.0" Verb::ClientInfo;
        "CLIENT INFO"
        "Returns information about this connection.";
    "kill" -3 None OPERATE NONE Connection "2.4.0" Verb::ClientKill;
        "CLIENT KILL addr:port | [ID id] [ADDR addr:port] [LADDR addr:port] [SKIPME yes|no]"
        "Ends connections of this node.";
    "list" -2 None OBSERVE NONE Connection "2.4.0" Verb::ClientList;
        "CLIENT LIST"
        "Returns the connections of this node, a line each.";
    "no-evict" 3 None LOGIN NONE Connection "7.0.0" Verb::ClientNoOp;
        "CLIENT NO-EVICT ON|OFF"
        "Accepted without effect: no connection is evicted.";
    "no-touch" 3 None LOGIN NONE Connection "7.2.0" Verb::ClientNoOp;
        "CLIENT NO-TOUCH ON|OFF"
        "Accepted without effect: reads are not recorded.";
    "reply" 3 None LOGIN NONE Connection "3.2.0" Verb::ClientReply;
        "CLIENT REPLY ON|OFF|SKIP"
        "Turns replies to this connection on or off.";
    "setinfo" 4 None LOGIN NONE Connection "7.2.0" Verb::ClientSetInfo;
        "CLIENT SETINFO LIB-NAME name | LIB-VER version"
        "Notes the name or version of the client library.";
    "setname" 3 None LOGIN NONE Connection "2.6.9" Verb::ClientSetName;
        "CLIENT SETNAME name"
        "Names this connection.";
};

const CLUSTER: &[Command] = commands! {
    "help" 2 None LOGIN NONE Server "5.0.0" Verb::Help;
        "CLUSTER HELP"
        "Lists the subcommands.";
    "info" 2 None LOGIN NONE Server "3.0.0" Verb::ClusterInfo;
        "CLUSTER INFO"
        "Returns how many slots and nodes there are.";
    "keyslot" 3 None LOGIN NONE Server "3.0.0" Verb::ClusterKeySlot;
        "CLUSTER KEYSLOT key"
        "Returns the slot of a key.";
    "myid" 2 None LOGIN NONE Server "3.0.0" Verb::ClusterMyId;
        "CLUSTER MYID"
        "Returns the id of this node for cluster clients.";
    "nodes" 2 None LOGIN NONE Server "3.0.0" Verb::ClusterNodes;
        "CLUSTER NODES"
        "Returns the nodes and their slots, a line each.";
    "shards" 2 None LOGIN NONE Server "7.0.0" Verb::ClusterShards;
        "CLUSTER SHARDS"
        "Returns the nodes and their slots; a node that is down has none.";
    "slots" 2 None LOGIN NONE Server "3.0.0" Verb::ClusterSlots;
        "CLUSTER SLOTS"
        "Returns the slots and their nodes.";
};

const COMMAND: &[Command] = commands! {
    "count" 2 None LOGIN NONE Server "2.8.13" Verb::CommandCount;
        "COMMAND COUNT"
        "Returns how many commands there are.";
    "docs" -2 None LOGIN NONE Server "7.0.0" Verb::CommandDocs;
        "COMMAND DOCS [name ...]"
        "Returns the documentation of commands.";
    "getkeys" -3 None LOGIN NONE Server "2.8.13" Verb::CommandGetKeys;
        "COMMAND GETKEYS command [argument ...]"
        "Returns the keys among the arguments of a command.";
    "help" 2 None LOGIN NONE Server "5.0.0" Verb::Help;
        "COMMAND HELP"
        "Lists the subcommands.";
    "info" -2 None LOGIN NONE Server "2.8.13" Verb::CommandInfo;
        "COMMAND INFO [name ...]"
        "Describes the arguments and flags of commands.";
    "list" -2 None LOGIN NONE Server "7.0.0" Verb::CommandList;
        "COMMAND LIST"
        "Returns the names of all commands.";
};

const CONFIG: &[Command] = commands! {
    "get" -3 None LOGIN NONE Server "2.0.0" Verb::ConfigGet;
        "CONFIG GET pattern [pattern ...]"
        "Returns the few settings that clients ask for.";
    "help" 2 None LOGIN NONE Server "5.0.0" Verb::Help;
        "CONFIG HELP"
        "Lists the subcommands.";
};

const MEMORY: &[Command] = commands! {
    "help" 2 None LOGIN NONE Server "5.0.0" Verb::Help;
        "MEMORY HELP"
        "Lists the subcommands.";
    "usage" -3 Read READ SECOND Server "4.0.0" Verb::MemoryUsage;
        "MEMORY USAGE key [SAMPLES count]"
        "Returns an estimate of the memory that a key takes on one replica.";
};
