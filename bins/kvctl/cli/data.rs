//! The arguments of the verbs that read and write keys.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_client::Options;
use quorate_commands::Selection;
use quorate_types::{CausalContext, Level, Version};

use super::{RequestArgs, level, positive_duration};
use crate::cli::key::Key;

/// A key to read.
#[derive(Args, Debug)]
pub struct Get {
    /// The key, as text or as kvctl prints it: '\xac\xed', '{"base64":"rO0="}'
    pub key: Key,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `get`
#[derive(Args, Debug)]
pub struct GetValue {
    #[command(flatten)]
    pub read: Get,
    /// Print at most this many elements of a collection or stream in a serial keyspace; with the next four flags, it is 100 on a terminal, and needed elsewhere if more match
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(Selection::LIMIT_MAX)), value_name = "N")]
    pub limit: Option<u32>,
    /// Skip this many elements of a collection
    #[arg(long, conflicts_with_all = ["from", "to", "reverse"], value_name = "N")]
    offset: Option<u32>,
    /// The lowest field of a hash or id of a stream
    #[arg(long, value_name = "FIELD")]
    from: Option<Key>,
    /// The highest field or id
    #[arg(long, value_name = "FIELD")]
    to: Option<Key>,
    /// Begin with the highest field or id
    #[arg(long)]
    reverse: bool,
}

impl GetValue {
    /// The elements to print, unless it is the whole value.
    pub fn selection(&self) -> Option<Selection> {
        let is_range =
            self.limit.or(self.offset).is_some() || self.from.is_some() || self.to.is_some() || self.reverse;
        let [from, to] =
            [&self.from, &self.to].map(|bound| bound.clone().map(|key| key.0).unwrap_or_default());
        let (offset, limit) = (self.offset.unwrap_or(0), self.limit.unwrap_or(Selection::LIMIT_DEFAULT));
        is_range.then_some(Selection { offset, limit, from, to, is_reversed: self.reverse })
    }
}

/// The value of `--ttl`; `None` is `never`.
#[derive(Clone, Copy, Debug)]
pub struct Ttl(pub Option<Duration>);

impl std::str::FromStr for Ttl {
    type Err = String;

    fn from_str(text: &str) -> Result<Ttl, String> {
        (!text.eq_ignore_ascii_case("never")).then(|| positive_duration(text)).transpose().map(Ttl)
    }
}

impl Ttl {
    /// `options` with this time to live.
    pub fn add_to(options: Options, Ttl(ttl): Ttl) -> Options {
        ttl.into_iter().fold(options.without_expiry(), Options::ttl)
    }
}

/// A value to write.
#[derive(Args, Debug)]
pub struct Entry {
    /// The key, as text or as kvctl prints it: '\xac\xed', '{"base64":"rO0="}'
    pub key: Key,
    /// The value; - reads it from standard input, @FILE from a file, @@text is "@text"
    #[arg(allow_hyphen_values = true)]
    pub value: String,
    /// Time to live of the value, such as 30s or 7d, or never [default: the keyspace's default_ttl]
    #[arg(long, value_name = "TIME")]
    pub ttl: Option<Ttl>,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `put`
#[derive(Args, Debug)]
pub struct Put {
    #[command(flatten)]
    pub entry: Entry,
    /// Replace the siblings that `kvctl get` printed with this context
    #[arg(long)]
    pub context: Option<CausalContext>,
}

/// `create`
#[derive(Args, Debug)]
pub struct Create {
    #[command(flatten)]
    pub entry: Entry,
    /// Retry a command whose outcome was unknown, with the id that it printed; it is applied only once
    #[arg(long)]
    pub id: Option<Version>,
}

/// `update`
#[derive(Args, Debug)]
pub struct Update {
    #[command(flatten)]
    pub write: Create,
    /// Only if the value has this version, as create and update print it; version.text of `get -o json`
    #[arg(long, value_name = "VERSION")]
    pub if_version: Option<Version>,
}

/// `incr`
#[derive(Args, Debug)]
pub struct Incr {
    /// The key; without a value it counts as 0
    pub key: Key,
    /// The integer to add
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    pub by: i64,
    /// Retry a command whose outcome was unknown, with the id that it printed; it is applied only once
    #[arg(long)]
    pub id: Option<Version>,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `expire`
#[derive(Args, Debug)]
pub struct Expire {
    /// The key
    pub key: Key,
    /// Time to live from now on, such as 30s or 7d
    #[arg(value_parser = positive_duration, value_name = "TIME", required_unless_present = "never")]
    pub ttl: Option<Duration>,
    /// Remove the expiry
    #[arg(long, conflicts_with = "ttl")]
    pub never: bool,
    /// Retry a command whose outcome was unknown, with the id that it printed; it is applied only once
    #[arg(long)]
    pub id: Option<Version>,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `resolve`
#[derive(Args, Debug)]
pub struct Resolve {
    /// The key
    pub key: Key,
    /// The value that replaces all siblings, as for put
    #[arg(required_unless_present = "newest", allow_negative_numbers = true)]
    pub value: Option<String>,
    /// Keep the newest sibling, with its expiry
    #[arg(long, conflicts_with = "value")]
    pub newest: bool,
    /// Time to live of the value, such as 30s or 7d, or never [default: with --newest its own; else never if a sibling is permanent, or the keyspace's default_ttl]
    #[arg(long, value_name = "TIME")]
    pub ttl: Option<Ttl>,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `del`
#[derive(Args, Debug)]
pub struct Del {
    /// The keys
    #[arg(required_unless_present = "prefix", conflicts_with_all = ["prefix", "dry_run", "yes", "rate"])]
    pub keys: Vec<Key>,
    /// Delete all keys with this prefix, one by one; asks for confirmation
    #[arg(long, conflicts_with_all = ["condition", "id", "context"], value_name = "TEXT")]
    pub prefix: Option<Key>,
    /// With --prefix: only count the keys
    #[arg(long)]
    pub dry_run: bool,
    /// With --prefix: don't ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// With --prefix: delete at most this many keys in a second
    #[arg(long, value_name = "N")]
    pub rate: Option<NonZeroU32>,
    /// Exit with 1 if the key has no value; atomic
    #[arg(long, group = "condition")]
    pub if_exists: bool,
    /// Only if the value has this version; atomic
    #[arg(long, group = "condition", value_name = "VERSION")]
    pub if_version: Option<Version>,
    /// Retry a command whose outcome was unknown, with the id that it printed; it is applied only once
    #[arg(long, requires = "condition")]
    pub id: Option<Version>,
    /// Delete only the siblings that `kvctl get` printed with this context
    #[arg(long, conflicts_with = "condition")]
    pub context: Option<CausalContext>,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `truncate`
#[derive(Args, Debug)]
pub struct Truncate {
    /// The keyspace
    #[arg(value_name = "KEYSPACE")]
    pub name: String,
    /// Don't ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Truncate it even if it is protected (protect = true)
    #[arg(long)]
    pub force: bool,
    /// Replicas of each key that must have it on disk [default: the keyspace's write level]
    #[arg(short, long, value_parser = level, value_name = "LEVEL")]
    pub write: Option<Level>,
}

/// `scan`
#[derive(Args, Debug)]
pub struct Scan {
    /// Only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub prefix: Key,
    /// The lowest key; it needs an ordered keyspace, as do the next two flags
    #[arg(long, value_name = "KEY")]
    pub from: Option<Key>,
    /// The highest key
    #[arg(long, value_name = "KEY")]
    pub to: Option<Key>,
    /// Begin with the highest key
    #[arg(long)]
    pub reverse: bool,
    /// Most keys to list [default: 1000 on a terminal, else all]
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// List all keys, also on a terminal
    #[arg(long, conflicts_with = "limit")]
    pub all: bool,
    /// Continue an earlier scan
    #[arg(long, value_name = "CURSOR")]
    pub cursor: Option<String>,
    /// Don't print the values
    #[arg(long)]
    pub keys_only: bool,
    #[command(flatten)]
    pub request: RequestArgs,
}

const WATCH_EVENTS: &str = "\
A watch follows the state of its keys, so it may skip and repeat values. Each event is one line, with tabs
between its fields. With -o json or ndjson, it is one object.

  put KEY VALUE  the key has this value; `expires TIME` and `sibling VALUE` may follow
  delete KEY     the key has no value; there is no event when a value expires
  synced         the watch has caught up
  stalled WHY    changes may be missing until the next `synced`; the watch keeps trying
  reset WHY      forget all keys; a new listing follows";

/// `watch`
#[derive(Args, Debug)]
#[command(after_help = WATCH_EVENTS)]
pub struct Watch {
    /// The key
    #[arg(required_unless_present = "prefix")]
    pub key: Option<Key>,
    /// Watch all keys with this prefix, which may be empty
    #[arg(long, conflicts_with = "key", value_name = "TEXT")]
    pub prefix: Option<Key>,
    /// Save the position in this file after printing events, and continue from it if it exists
    #[arg(long, value_name = "FILE")]
    pub cursor_file: Option<PathBuf>,
    /// Don't list the keys first
    #[arg(long)]
    pub from_now: bool,
    /// Don't print the values
    #[arg(long)]
    pub keys_only: bool,
    /// Watch at this node only
    #[arg(long, value_name = "NODE")]
    pub coordinator: Option<String>,
    /// The keyspace
    #[arg(short, long, value_name = "NAME")]
    pub keyspace: Option<String>,
}

const TXN_STEPS: &str = "\
The conditions concern the state before the transaction. The operations run in order.

  if KEY absent             the key has no value
  if KEY exists             it has one
  if KEY version VERSION    it has the value of this version, as txn prints it
  if KEY value VALUE        it has this value
  get KEY
  put KEY VALUE [ttl TIME]  a VALUE of @FILE is read from that file, and @@text is \"@text\"
  del KEY
  incr KEY INTEGER

-o raw prints one line for each get and incr. A false condition exits with 1, and a failed operation with 2.";

/// `txn`
#[derive(Args, Debug)]
#[command(after_help = TXN_STEPS)]
pub struct Txn {
    /// The words of the steps below; a single - reads them from standard input, and a single @FILE from a file
    #[arg(required = true, allow_negative_numbers = true, value_name = "WORD")]
    pub steps: Vec<String>,
    #[command(flatten)]
    pub request: RequestArgs,
}
