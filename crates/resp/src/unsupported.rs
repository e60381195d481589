//! The commands and subcommands of Redis 8 that are not offered, by reason.
//!
//! An option that is not offered is refused by the parser of its command. `tests/clients` checks both against a real Redis.

use quorate_commands::{Args, Error, unsupported};

/// Names that are refused for the same reason.
pub(crate) struct Refused {
    /// The words before the name: none for a command, and the command for a subcommand.
    pub(crate) parent: &'static str,
    /// The names in lower case, sorted. One that ends with `.*` stands for all commands of a module.
    pub(crate) names: &'static str,
    /// The error text after `NAME is not offered: `.
    pub(crate) why: &'static str,
}

pub(crate) const UNSUPPORTED: &[Refused] = &[
    Refused {
        parent: "",
        names: "fcall fcall_ro function",
        why: "nodes do not store functions. Make each one a script, and call it with EVAL or EVALSHA",
    },
    Refused {
        parent: "",
        names: "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext \
            arop arring arscan arseek arset vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem \
            vsetattr vsim",
        why: "the only types are strings, hashes, sets, sorted sets, lists and streams",
    },
    Refused {
        parent: "",
        names: "xcfgset xidmprecord",
        why: "streams do not track producers. Use a script with SET NX",
    },
    Refused {
        parent: "",
        names: "xnack",
        why: "a pending entry always has a consumer. Use XCLAIM with IDLE",
    },
    Refused {
        parent: "",
        names: "json.*",
        why: "there is no type for JSON. Store a document as a string and change it in a script with cjson, or store its fields in a hash",
    },
    Refused {
        parent: "",
        names: "_ft.* ft.* search.*",
        why: "there are no search indexes. Keep your own in sets or sorted sets, or feed a search engine from a watch",
    },
    Refused {
        parent: "",
        names: "bf.* cf.* cms.* tdigest.* timeseries.* topk.* ts.*",
        why: "there are no modules, and the only types are strings, hashes, sets, sorted sets, lists and streams",
    },
    Refused {
        parent: "",
        names: "hexpire hexpireat hexpiretime hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl httl",
        why: "hashes have the commands of Redis 7.2, in which fields do not expire. Use EXPIRE on the key, one key per field, or in Redisson RMapCache instead of RMapCacheNative",
    },
    Refused {
        parent: "",
        names: "pfdebug pfselftest",
        why: "they serve the tests of Redis. GET returns the bytes of a HyperLogLog",
    },
    Refused { parent: "", names: "increx", why: "use INCRBY and EXPIRE in a transaction, or a script" },
    Refused {
        parent: "",
        names: "move swapdb",
        why: "each database is a separate keyspace. Move a key with DUMP, SELECT, RESTORE and DEL",
    },
    Refused {
        parent: "",
        names: "bgrewriteaof bgsave lastsave save",
        why: "writes are logged as they happen. `kvctl backup --to DIR` makes a backup",
    },
    Refused {
        parent: "",
        names: "debug monitor",
        why: "use `kvctl hot-keys` for the traffic, `kvctl watch --prefix TEXT` for changes, and `kvctl explain KEY` for one key",
    },
    Refused {
        parent: "",
        names: "migrate psync replconf replicaof slaveof sync",
        why: "copy keys with `kvctl export FILE` and `kvctl import FILE`, which also takes a redis:// URL",
    },
    Refused {
        parent: "",
        names: "asking failover trimslots",
        why: "every node serves every key. `kvctl topology` manages the nodes",
    },
    Refused { parent: "", names: "shutdown", why: "send the node SIGTERM, or use `systemctl stop quorate`" },
    Refused {
        parent: "",
        names: "hotkeys",
        why: "nodes always sample their requests. Use `kvctl hot-keys` for the busiest and the largest keys of the cluster",
    },
    Refused { parent: "", names: "lolwut", why: "use INFO server for the version" },
    Refused {
        parent: "",
        names: "latency",
        why: "latencies are in the node's metrics. Use SLOWLOG for slow commands, and KV.RECEIPT for the time that each replica took",
    },
    Refused {
        parent: "",
        names: "digest",
        why: "use GETRANGE for a part of a value, or GET and process it in the client",
    },
    Refused {
        parent: "acl",
        names: "deluser dryrun genpass load log save setuser",
        why: "use `kvctl user` to change users; refusals are in the audit log",
    },
    Refused {
        parent: "acl cat",
        names: "array bitmap blocking bloom cms cuckoo dangerous fast geo hash hyperloglog json keyspace list pubsub \
            scripting search set slow sortedset stream string tdigest timeseries topk transaction",
        why: "there is one category for each permission. ACL CAT lists them",
    },
    Refused {
        parent: "client",
        names: "pause unblock unpause",
        why: "one client can't suspend or wake another. Use CLIENT KILL to end a connection",
    },
    Refused {
        parent: "cluster",
        names: "addslots addslotsrange bumpepoch count-failure-reports countkeysinslot delslots delslotsrange failover \
            flushslots forget getkeysinslot links meet migration myshardid replicas replicate reset saveconfig \
            set-config-epoch setslot slaves slot-stats syncslots",
        why: "slots only distribute clients over the nodes and do not place keys. Use SCAN to iterate over keys, \
            KV.EXPLAIN for the replicas of a key, and `kvctl topology` to manage nodes",
    },
    Refused { parent: "command", names: "getkeysandflags", why: "use COMMAND GETKEYS and COMMAND INFO" },
    Refused {
        parent: "config",
        names: "resetstat",
        why: "counters run from the start of the node. Subtract an earlier reading",
    },
    Refused { parent: "config", names: "rewrite", why: "a node takes its settings from its config file" },
    Refused {
        parent: "memory",
        names: "doctor malloc-stats purge stats",
        why: "use INFO memory for the node, and MEMORY USAGE for a key",
    },
    Refused { parent: "module", names: "load loadex unload", why: "nodes can't load modules" },
    Refused { parent: "script", names: "debug", why: "there is no debugger for scripts" },
];

/// The commands above that Redis 7.2 lacks too. Programs fall back from them if the error says `unknown command`.
const NEWER: &str = "_ft.* ar* bf.* cf.* cms.* digest ft.* hexpire* hgetex hotkeys hpersist hpexpire* hpttl httl increx json.* search.* \
    tdigest.* timeseries.* topk.* trimslots ts.* v* xcfgset xidmprecord xnack";

/// The error for argument `at`, if Redis has that name after the words `parent` and Quorate does not.
pub(crate) fn refusal(parent: &str, args: &Args<'_>, at: usize) -> Option<Error> {
    let has_name = |row: &&Refused| row.parent == parent && is_among(row.names, args.at(at));
    let Refused { why, .. } = UNSUPPORTED.iter().find(has_name)?;
    let name = format!("{parent} {:.64}", args.text(at)).to_uppercase();
    let is_newer = parent.is_empty() && is_among(NEWER, args.at(at));
    let why = if is_newer {
        format!("{why}. As in Redis 7.2, it is an unknown command")
    } else {
        (*why).to_owned()
    };
    Some(unsupported(name.trim_start(), &why))
}

/// Whether `name` is one of `names`, which have blanks between them, and may end with `*`.
pub(crate) fn is_among(names: &str, name: &[u8]) -> bool {
    names.split(' ').any(|known| match known.strip_suffix('*') {
        Some(prefix) => name.get(..prefix.len()).is_some_and(|it| it.eq_ignore_ascii_case(prefix.as_bytes())),
        None => name.eq_ignore_ascii_case(known.as_bytes()),
    })
}
