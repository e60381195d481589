//! One Redis client: its state machine, its socket, and the memory of its commands.

use std::io;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use quorate_http::Permit;
use quorate_resp::{Connection, Settings};
use quorate_transport::Socket;
use quorate_types::{Limit, Mono};
use quorate_wire::Traffic;
use tokio::task::AbortHandle;

use super::connections::room::RepeatableReads;
use super::pipelines::Pipeline;
use super::reader::ReadControl;
use crate::connection_id::ConnectionId;
use crate::inbox::caller::{Caller, Counted};
use crate::state::client_memory::Holding;
use crate::state::client_traffic::TrackedClient;
use crate::state::counters::Counters;
use crate::state::partial_commands::PartialCommand;

/// Memory for replies that an idle connection keeps.
const OUTPUT_KEPT_BYTES: usize = 16 << 10;
/// The memory of a client is rounded down to this, so that ordinary commands and replies take no lock.
const MEMORY_STEP_BYTES: usize = 16 << 10;
/// The node reads ahead for a client only while the others have fewer bytes buffered. More means that it can't keep up, and then
/// buffering only takes time from the commands.
const READ_AHEAD_BESIDE_BYTES_MAX: usize = 2 << 20;
/// Reading ahead takes at most this part of `commands_bytes_max`. The rest is for clients that can't go on without more bytes.
const READ_AHEAD_PART: usize = 4;

/// A change of a keyspace on which the members are agreeing.
pub(super) struct Changing {
    pub(super) change: quorate_wire::Change,
    pub(super) user: quorate_auth::Principal,
    /// The keyspaces that get the same notifications afterwards.
    pub(super) further: Vec<String>,
}

pub(super) struct RedisClient {
    pub(super) machine: Connection,
    /// The settings of its listener when it connected.
    pub(super) listener: Arc<Settings>,
    pub(super) socket: Arc<Socket>,
    pub(super) caller: Arc<Caller>,
    pub(super) tracked: TrackedClient,
    pub(super) reader: AbortHandle,
    pub(super) read_control: Arc<ReadControl>,
    /// Set while the socket does not take all replies.
    pub(super) blocked: Option<Blocked>,
    /// Whether it is in the list of clients with replies to send.
    pub(super) is_dirty: bool,
    pub(super) pipeline: Pipeline,
    pub(super) partial_command: PartialCommand,
    /// The memory that the node knows it to hold.
    pub(super) reported: Holding,
    /// Its parts of the node's memory for replies.
    pub(super) building: Permit,
    pub(super) unsent: Permit,
    pub(super) repeatable: Option<Box<RepeatableReads>>,
    /// When it last sent something, or its socket took replies.
    pub(super) last_progress: Mono,
    /// Whether it is not read from, because it does not read its replies and its commands have no space.
    pub(super) is_read_stopped: bool,
    /// Whether messages wait for room in its output.
    pub(super) has_messages: bool,
    /// The change of a keyspace that its `SELECT` or `CONFIG SET` waits for. No other request is in progress meanwhile.
    pub(super) changing: Option<Box<Changing>>,
    pub(super) closing: Option<Closing>,
    /// Its permit within `resp.connections_max`, and its place among the open connections.
    pub(super) _permit: (Permit, Counted),
}

pub(super) struct Blocked {
    pub(super) since: Mono,
    /// The task that reports when the socket is writable.
    pub(super) task: AbortHandle,
}

/// All replies were sent, but the client may still be sending.
#[derive(Clone, Copy)]
pub(super) struct Closing {
    pub(super) since: Mono,
    /// When it last sent something.
    pub(super) silent_since: Mono,
}

fn in_steps(bytes: usize) -> usize {
    bytes / MEMORY_STEP_BYTES * MEMORY_STEP_BYTES
}

impl RedisClient {
    /// Whether one of its timeouts may expire.
    pub(super) fn has_timeout(&self) -> bool {
        self.blocked.is_some()
            || self.closing.is_some()
            || self.machine.incomplete_command_bytes() > 0
            || self.machine.needs_ticks()
    }

    pub(super) fn holding(&self) -> Holding {
        let bytes = in_steps(self.machine.memory_bytes());
        Holding { bytes, idle_since: (bytes > 0 && !self.waits_for_node()).then_some(self.last_progress) }
    }

    /// Whether the node will free its memory, so that a pause is not the client's fault. That is not so if it leaves replies
    /// unread, a command or a transaction incomplete, or commands behind one that is blocked.
    fn waits_for_node(&self) -> bool {
        let machine = &self.machine;
        self.blocked.is_none() && !machine.is_blocked() && (machine.is_paused() || machine.kept_bytes() == 0)
    }

    pub(super) fn memory_has_changed(&self) -> bool {
        self.holding() != self.reported
            || self.reported.bytes > 0 && self.building.amount() != in_steps(self.machine.building_bytes())
    }

    /// Updates what the node knows of its memory.
    pub(super) fn count_memory(&mut self) {
        self.reported = self.holding();
        self.unsent.resize(in_steps(self.machine.output().len()));
        self.building.resize(in_steps(self.machine.building_bytes()));
    }

    /// Counts the bytes of its commands, and lets its reader go on if more are useful and have space. `false`: there is no
    /// space for its partial command.
    pub(super) fn update_reading(&mut self, counters: &Counters) -> bool {
        let machine = &self.machine;
        let max = machine.limits().commands_bytes_max;
        let fits = self.partial_command.set(machine.kept_bytes(), max);
        let (wants, is_paused) = (machine.wants_bytes(), machine.is_paused());
        let reads = wants && (!is_paused || machine.discards_input() || self.partial_command.has_space(max));
        // It has commands to go on with, and its next responses bring it here again.
        let can_wait = || is_paused && !machine.discards_input() && !machine.reads_no_replies();
        let has_enough = || {
            self.partial_command.bytes_of_others() > READ_AHEAD_BESIDE_BYTES_MAX
                || !self.partial_command.has_space(max / READ_AHEAD_PART)
        };
        if reads && !(can_wait() && has_enough()) {
            self.read_control.resume();
        } else {
            self.read_control.pause();
        }
        let is_full = machine.is_full();
        let was_stopped = std::mem::replace(&mut self.is_read_stopped, is_full || wants && !reads);
        if self.is_read_stopped && !was_stopped {
            counters.hits.add(if is_full { Limit::RespPipelineBytes } else { Limit::RespCommandsBytes });
        }
        fits || is_paused
    }

    /// Adds itself, which is `id`, to the clients with replies to send.
    pub(super) fn mark_dirty(&mut self, id: ConnectionId, dirty: &mut Vec<ConnectionId>) {
        if !std::mem::replace(&mut self.is_dirty, true) {
            dirty.push(id);
        }
    }

    /// Sends replies until the socket is full; `write` writes to it.
    pub(super) fn send(&mut self, write: impl Fn(&Socket, &[u8]) -> io::Result<usize>) -> io::Result<()> {
        let output = self.machine.output();
        while !output.is_empty() {
            let sent = write(&self.socket, output)?;
            self.tracked.counters.add(Traffic::BytesOut, sent);
            if sent == output.len() {
                output.clear();
            } else {
                output.advance(sent);
            }
        }
        if output.capacity() > OUTPUT_KEPT_BYTES {
            *output = BytesMut::new();
        }
        Ok(())
    }

    pub(super) async fn send_all(&mut self) {
        while self.send(Socket::try_write).is_err_and(|e| e.kind() == io::ErrorKind::WouldBlock) {
            if self.socket.writable().await.is_err() {
                return;
            }
        }
    }
}
