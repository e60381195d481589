//! The table of a keyspace's settings.
//!
//! A row makes a field of [`KeyspacePolicy`](crate::KeyspacePolicy), one of `KeyspaceEdit` in the crate `wire`, a key
//! of `[[keyspace]]`, a flag and a column of `kvctl keyspace`, a parameter of HTTP and a field of its JSON.
//!
//! A row is `field: type = default, least => greatest; flag(form, "help") protocol N`, in the order of the flags:
//! - Its comment describes the key of the configuration, and the optional range applies there.
//! - `field as "key"` gives it another name everywhere but in Rust.
//! - The type implements `FromStr` and `Display`, and `Setting` of the crate `config`.
//! - The form is a `SettingForm` of the crate `wire`.
//! - An *option* names the first protocol that has it. Its default must be how nodes behave that don't know it.

/// Calls the macro `$declare` with the rows of all settings of a keyspace. The caller imports the types that it uses.
#[macro_export]
macro_rules! keyspace_settings {
    ($declare:ident) => {
        $declare! {
            /// Replication factor; at most the number of nodes, or 3 on a single node. With several data centres, set
            /// `copies` instead.
            n: usize = 3, 1 => $crate::limits::REPLICAS_MAX;
                flag(Number, "Replicas of each key")
            /// Number of copies in each data centre, in place of `n`; at most 15 together. Only `kvctl` removes all
            /// copies from a data centre.
            copies: Copies = Copies::default();
                flag(Text("DATACENTER=N"), "Copies in each data centre, such as eu=3,us=3; those that are not named \
                    keep theirs, and 0 removes them")
            /// The data centre whose copies count for compare-and-set and for levels such as QUORUM. With "none", all
            /// copies count.
            home: Home = Home(None);
                flag(Text("DATACENTER"), "The data centre whose copies count for compare-and-set and levels such as \
                    QUORUM; with `none`, all count")
            /// Default consistency level of reads. Scans at LINEARIZABLE are read at QUORUM.
            read_level as "read": Level = Level::Quorum;
                flag(Text("LEVEL"), "Level of reads that name none")
            /// Default consistency level of writes.
            write_level as "write": Level = Level::Quorum;
                flag(Text("LEVEL"), "Level of writes that name none")
            /// How a read updates stale replicas. Reads at LINEARIZABLE always use "blocking".
            read_repair: ReadRepairPolicy = ReadRepairPolicy::Blocking;
                flag(Text("POLICY"), "How reads repair stale replicas")
            /// Whether a coordinator stores writes that a replica missed, and delivers them when it is back.
            hinted_handoff: bool = true;
                flag(Switch, "Keep the writes that a replica misses, and deliver them later")
            /// Whether other nodes stand in for replicas that are down (sloppy quorum). More writes succeed, but a read
            /// may miss an acknowledged write until it is handed over. ALL and LINEARIZABLE never use stand-ins.
            sloppy: bool = false;
                flag(Switch, "Let other nodes stand in for replicas that are down; reads may then miss writes")
            /// Whether truncating it (FLUSHALL, FLUSHDB, kvctl truncate, HTTP) needs force.
            protect: bool = false;
                flag(Switch, "Refuse truncate and drop without --force")
            /// What becomes of concurrent writes of a key: the newest wins, or all are kept until a client resolves
            /// them. Fixed when the keyspace is created. Siblings exclude LINEARIZABLE, conditional writes and
            /// increments.
            conflict: ConflictPolicy = ConflictPolicy::Lww;
                flag(Text("POLICY"), "Concurrent writes: lww keeps the last one, siblings keeps all; fixed at creation \
                    [default: lww]")
            /// How all nodes compress its values in memory. More values fit, and reading them takes more processor
            /// time.
            memory_compression: Compression = Compression::None;
                flag(Text("METHOD"), "Compression of values in memory: none or lz4 [default: none]") protocol 6
            /// Makes the keyspace a cache, which evicts the keys that were written longest ago when one copy of its
            /// keys and values is larger than this. With "0B" it keeps every key. Only a new keyspace can become a
            /// cache, and it stays one.
            cache_bytes_max: ByteSize = ByteSize(0);
                flag(Size, "Evict the oldest keys above this size of one copy, such as 256MiB; only a new keyspace can \
                    become a cache") protocol 7
            /// Its quota: writes that add data are refused once one copy of its keys and values has this size. "0B" is
            /// no quota.
            bytes_max: ByteSize = ByteSize(0);
                flag(Size, "Refuse writes that add data once one copy has this size, such as 10GiB; 0 removes the \
                    quota") protocol 9
            /// The same for the number of its keys.
            keys_max: u64 = 0;
                flag(Number, "Refuse writes that add data once it has this many keys; 0 removes the quota") protocol 9
            /// The keys that a serial keyspace evicts from 90 % of a quota on, in place of refusing writes. Those that
            /// were written longest ago go first. With "expiring", a key without an expiry is never evicted.
            evict: Evict = Evict::None;
                flag(Text("POLICY"), "In a serial keyspace, evict the oldest keys from 90 % of a quota on: all, \
                    expiring (only those with an expiry) or none") protocol 11
            /// The time to live of the keys that are written without one. With "0s" they never expire. A serial
            /// keyspace can't have it.
            default_ttl: DefaultTtl = DefaultTtl::NONE, DefaultTtl::NONE => DefaultTtl::MAX;
                flag(Text("TIME"), "Time to live of the keys that are written without one, such as 7d; 0 removes it. \
                    Existing keys don't change") protocol 11
            /// Runs all requests of the keyspace one after another, as Redis does. Commands, transactions and scripts
            /// may then use any keys, and blocking commands, streams and large collections work. For an existing
            /// keyspace, run `kvctl keyspace alter`.
            serial: bool = false;
                flag(Switch, "Run all requests one after another, for job queues and streams; \
                    `alter` can turn this on, but not off") protocol 7
            /// Keeps the keys in order, so that they can be listed by range, and a scan by prefix reads no others. This
            /// takes about 21 bytes of memory for each key. It can be turned on and off while the keyspace has data.
            ordered: bool = false;
                flag(Switch, "Keep the keys in order, for ranges and fast scans by prefix; takes about 21 bytes of \
                    memory for each key") protocol 8
            /// Lets a majority purge deleted and expired keys while one replica is down for long. Writes that only this
            /// replica has, such as those at ONE, may then be lost. Serial keyspaces and caches always do this.
            purge_by_majority: bool = false;
                flag(Switch, "Go on purging deleted keys while one replica is down; writes that only it has, such as \
                    those at ONE, may be lost") protocol 8
            /// The events that a serial keyspace announces to Redis subscribers. `CONFIG SET` changes it too.
            notify_keyspace_events: Notifications = Notifications::default();
                flag(Text("FLAGS"), "Events that a serial keyspace announces to Redis subscribers, such as Egx, or \
                    none") protocol 8
        }
    };
}
