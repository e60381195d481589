//! What the handlers of commands and the pipeline know about their connection.

use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::Cursor;
use quorate_types::{KeyspaceId, KeyspacePolicy, Level, Now, Token};
use quorate_wire::{ClientCounters, Request, RequestBody, Traffic};

use crate::client_info::{ClientInfo, ClientType, Peer};
use crate::cluster::ClusterMap;
use crate::command_stats::{CommandTotals, Label};
use crate::effects::Effects;
use crate::follow_up::FollowUp;
use crate::pending::Work;
use crate::purges::PurgeHorizon;
use crate::request_options::RequestOptions;
use crate::scan::{Scan, ScanOptions, ScanReply};
use crate::script_cache::ScriptCache;
use crate::sections::RingSections;
use crate::session::{ReplyMode, Session};
use crate::settings::Settings;
use crate::slow_commands::SlowCommands;

/// The settings and the time under which commands run. Handlers may change it; the pipeline only reads it.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(crate) struct Context {
    pub(crate) settings: Arc<Settings>,
    pub(crate) policy: Option<KeyspacePolicy>,
    /// Whether the nodes have changed since the client connected or last asked for them here.
    pub(crate) has_outdated_slots: bool,
    /// False from a `SELECT` until it has succeeded.
    pub(crate) has_database: bool,
    pub(crate) scripts: Arc<ScriptCache>,
    pub(crate) purges: Arc<PurgeHorizon>,
    /// The label of each command, by its number.
    pub(crate) labels: &'static [Label],
    pub(crate) command_totals: Arc<CommandTotals>,
    pub(crate) slow_commands: Arc<SlowCommands>,
    pub(crate) counters: Arc<ClientCounters>,
    pub(crate) peer: Peer,
    pub(crate) session: Session,
    /// What is left to do for the last command, if that is a program with commands on the node.
    pub(crate) follow_up: Option<Box<FollowUp>>,
    /// The key of the journal to which the last program of a serial keyspace has gone.
    pub(crate) journal_key: Option<(KeyspaceId, Bytes)>,
    /// The number of the last command.
    pub(crate) last_command: u16,
    /// Whether the client has closed its sending side.
    pub(crate) eof: bool,
    /// Whether the current command gets no reply.
    pub(crate) muted: bool,
    pub(crate) now: Now,
    /// Reads the wall clock in microseconds, for `TIME`.
    pub(crate) wall_us: fn() -> u64,
}

impl Context {
    /// Counts the command that starts now, and decides whether it gets a reply.
    pub(crate) fn begin_command(&mut self) {
        self.counters.add(Traffic::Requests, 1);
        self.muted = self.session.reply != ReplyMode::On;
        if self.session.reply == ReplyMode::SkipNext {
            self.session.reply = ReplyMode::On;
        }
    }

    pub(crate) fn for_parsing(&self) -> quorate_commands::Context {
        quorate_commands::Context {
            wall_ms: self.now.wall_ms,
            value_bytes_max: self.settings.limits.value_bytes_max,
        }
    }

    pub(crate) fn request_options(&self) -> RequestOptions {
        // After `WATCH`, a read must return neither an older value than was watched nor one that `EXEC` could overlook.
        let is_watching = self.session.watched.is_some() && !self.settings.about.has_siblings;
        RequestOptions {
            keyspace: self.settings.keyspace,
            read: if is_watching {
                Some(Level::Linearizable)
            } else {
                self.session.read.or(self.settings.read)
            },
            write: self.session.write.or(self.settings.write),
            version: None,
            is_in_session: self.session.is_causal,
        }
    }

    pub(crate) fn submit(&self, number: u64, body: RequestBody, effects: &mut Effects) {
        effects.asks.push(Request { number, want_receipt: self.session.receipts, time_left_ms: 0, body });
    }

    pub(crate) fn new_scan(&self, mut wanted: ScanOptions) -> Work {
        let sections = self.settings.cluster.as_ref().map_or(RingSections::WHOLE, ClusterMap::sections);
        if self.settings.about.is_ordered && wanted.range.is_none() {
            wanted.range = wanted.range_of_pattern();
        }
        // Without redirects, a client may not know of new nodes, and would miss their sections.
        if self.has_outdated_slots && !matches!(wanted.reply, ScanReply::Count { .. }) {
            wanted.cursor.get_or_insert(Cursor { from: Token(0), rest: sections.count - 1, is_long: false });
        }
        let (keyspace, read) = (self.settings.keyspace, self.session.read.or(self.settings.read));
        Work::Scan(Box::new(Scan::new(keyspace, self.settings.hash_seed, read, wanted, sections)))
    }

    /// The connection, for `CLIENT LIST`. The caller adds its memory.
    pub(crate) fn client_info(&self, user: &str) -> ClientInfo {
        ClientInfo {
            peer: self.peer.clone(),
            name: self.session.name.clone(),
            user: user.to_owned(),
            lib_name: self.session.lib_name.clone(),
            lib_version: self.session.lib_version.clone(),
            database: self.settings.about.database(),
            client_type: if self.session.is_subscribed() {
                ClientType::Subscriber
            } else {
                ClientType::Normal
            },
            protocol: self.session.proto as u8 + 2,
            since_ms: self.session.since_ms,
            memory_bytes: 0,
            traffic: self.counters.counts(),
            subscriptions: self.session.subscriptions,
            activity: self.counters.activity(),
        }
    }
}
