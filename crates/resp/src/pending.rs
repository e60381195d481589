//! Commands without a reply, in order.
//!
//! Invariant: replies are sent in that order, each in the protocol version that was set when its command was received.
//!
//! The number of a request has the position of its command on the connection and its index in the command, so responses are
//! assigned without a search.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_commands::Reply;
use quorate_types::KeyspaceId;
use quorate_wire::{Executed, KeyCounts, Publication};

use crate::Proto;
use crate::any_keys::AnyKeysCommand;
use crate::census::Census;
use crate::cluster::ClusterView;
use crate::effects::DriverRequest;
use crate::flush::Flush;
use crate::info::Sections;
use crate::key_request::KeyRequest;
use crate::multi_key::MultiKey;
use crate::operation::Operation;
use crate::scan::Scan;
use crate::slow_commands::SlowQuery;
use crate::wait::Wait;

/// Bits for the request index: enough for the maximum number of arguments.
const REQUEST_BITS: u32 = 20;
/// Capacity that an idle connection keeps.
const IDLE_CAPACITY: usize = 16;

/// The number of `request` of the command at `position`.
pub(crate) fn number(position: u64, request: usize) -> u64 {
    position << REQUEST_BITS | request as u64
}

/// The command and the request index in a number.
pub(crate) fn command_and_request(number: u64) -> (u64, usize) {
    (number >> REQUEST_BITS, (number & ((1 << REQUEST_BITS) - 1)) as usize)
}

/// Which command was started, and where its arguments are.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Started {
    /// Its number in the table of commands, or 0 if it is not counted.
    pub(crate) number: u16,
    /// Its first byte in its buffer.
    pub(crate) base: u32,
}

/// One command.
#[derive(Debug)]
pub(crate) struct PendingCommand {
    pub(crate) proto: Proto,
    /// Whether it gets no reply.
    pub(crate) muted: bool,
    pub(crate) started: Started,
    pub(crate) work: Work,
}

/// The state of a command.
#[derive(Debug)]
pub(crate) enum Work {
    /// Finished with this reply.
    Ready(Bytes),
    /// One request.
    One(KeyRequest),
    /// Requests on several keys.
    MultiKey(Box<MultiKey>),
    /// A transaction in an ordinary keyspace. It becomes one of the two above when it has finished.
    AnyKeys(Box<AnyKeysCommand>),
    /// A scan or status request that waits for earlier commands.
    Deferred(Box<Work>),
    /// An operation and its first request, which wait for all earlier commands.
    DeferredOne(Box<(KeyRequest, quorate_wire::RequestBody)>),
    /// A scan.
    Scan(Box<Scan>),
    /// A request for the node's status, on a node that replaces `taken_over` others.
    Status {
        reply: StatusReply,
        taken_over: usize,
        /// What the nodes have counted before that, for [`StatusReply::keyspaces_to_count`].
        counted: Vec<KeyCounts>,
        answer: Option<Box<quorate_wire::ResponseBody>>,
    },
    /// A request to the driver that waits for earlier commands.
    DeferredDriver(Box<DriverRequest>, ReplyFormat),
    /// A request to the driver, and its encoded reply.
    Driver(ReplyFormat, Option<Bytes>),
    /// `KV.RECEIPT`: replies with the receipt of the last earlier command.
    Receipt,
    /// `SLOWLOG`: runs when its reply is due, so that the log has the earlier commands.
    SlowLog(Box<SlowQuery>),
    /// `WAIT`, while it is paused.
    Wait(Wait),
    /// `FLUSHDB` or `FLUSHALL`: later commands wait until it is finished.
    Flush(Box<Flush>),
    /// A `WAIT` that has ended.
    Waited(Wait),
}

/// The format of a driver reply.
#[derive(Debug)]
pub(crate) enum ReplyFormat {
    /// A list or a number.
    AsIs,
    /// `CLIENT KILL addr:port`: an error if there is no such client.
    OneClient,
    /// A view of the cluster.
    Cluster(ClusterView),
    /// This reply, unless the request fails.
    Fixed(Reply),
    /// How many subscribers got a message. Until then its bytes count as a buffered reply, which slows the publisher down.
    Deliveries { sent_bytes: usize },
    /// The listed names as one text.
    Lines,
    /// How many names were listed.
    NumberOfNames,
    /// Each of these names with its count.
    CountOfEach(Vec<Bytes>),
}

/// The reply from a node's status.
#[derive(Debug)]
pub(crate) enum StatusReply {
    Info(Box<Sections>, Box<Census>),
    DbSize,
}

impl StatusReply {
    /// The keyspaces whose keys the nodes must count for it, if `selected` is that of the connection.
    pub(crate) fn keyspaces_to_count(&self, selected: KeyspaceId) -> Vec<KeyspaceId> {
        match self {
            StatusReply::DbSize => vec![selected],
            StatusReply::Info(sections, _) if sections.is_named("keyspace") => {
                sections.databases.iter().map(|(_, name)| KeyspaceId::of_name(name)).collect()
            }
            StatusReply::Info(..) => Vec::new(),
        }
    }
}

impl Work {
    /// A request for the node's status that has not started.
    pub(crate) fn status(reply: StatusReply) -> Work {
        Work::Status { reply, taken_over: 0, counted: Vec::new(), answer: None }
    }

    /// Bytes buffered for the reply.
    pub(crate) fn buffered_bytes(&self) -> usize {
        match self {
            Work::Ready(reply) | Work::Driver(_, Some(reply)) => reply.len(),
            Work::One(request) if request.reads() => request.value_bytes(),
            Work::MultiKey(command) => command.value_bytes(),
            Work::Scan(scan) => scan.found_bytes(),
            _ => 0,
        }
    }

    /// The messages of its committed programs.
    pub(crate) fn publications(&self) -> &[Publication] {
        match self {
            Work::One(request) => request.executed().map_or(&[], Executed::publications),
            Work::MultiKey(command) => command.publications(),
            _ => &[],
        }
    }

    /// Whether it waits because the client has asked for that. As in Redis, such a command is never slow.
    pub(crate) fn waits_on_purpose(&self) -> bool {
        match self {
            Work::One(request) => matches!(request.operation, Operation::Blocking),
            Work::MultiKey(command) => command.wait().is_some(),
            work => matches!(work, Work::Waited(_)),
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        match self {
            Work::Ready(_) | Work::Receipt | Work::SlowLog(_) | Work::Waited(_) => true,
            Work::Wait(_)
            | Work::AnyKeys(_)
            | Work::Deferred(_)
            | Work::DeferredOne(_)
            | Work::DeferredDriver(..) => false,
            Work::Flush(flush) => flush.result.is_some(),
            Work::One(request) => request.is_done(),
            Work::MultiKey(command) => command.is_done(),
            Work::Scan(scan) => scan.is_done(),
            Work::Status { reply: StatusReply::Info(_, census), .. } if !census.is_done() => false,
            Work::Status { answer, .. } => answer.is_some(),
            Work::Driver(_, answer) => answer.is_some(),
        }
    }
}

/// The commands of a connection, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    entries: VecDeque<PendingCommand>,
    /// The position of the oldest.
    first: u64,
}

impl Pending {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The positions of its commands.
    pub(crate) fn positions(&self) -> std::ops::Range<u64> {
        self.first..self.next_position()
    }

    /// The position of the next command.
    pub(crate) fn next_position(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    #[expect(clippy::inline_always, reason = "a call would copy the entry")]
    #[inline(always)]
    pub(crate) fn push(&mut self, entry: PendingCommand) {
        self.entries.push_back(entry);
    }

    pub(crate) fn at(&mut self, position: u64) -> Option<&mut PendingCommand> {
        let at = usize::try_from(position.checked_sub(self.first)?).ok()?;
        self.entries.get_mut(at)
    }

    /// The operation that has sent the request `number`, if it is a whole command.
    pub(crate) fn key_request(&mut self, number: u64) -> Option<&mut KeyRequest> {
        if let Work::One(request) = &mut self.at(command_and_request(number).0)?.work {
            Some(request)
        } else {
            None
        }
    }

    pub(crate) fn any_keys(&mut self, position: u64) -> Option<&mut AnyKeysCommand> {
        if let Work::AnyKeys(command) = &mut self.at(position)?.work { Some(command) } else { None }
    }

    /// The oldest command and its position.
    pub(crate) fn oldest(&self) -> Option<(u64, &Work)> {
        self.entries.front().map(|entry| (self.first, &entry.work))
    }

    pub(crate) fn newest(&self) -> Option<&Work> {
        self.entries.back().map(|entry| &entry.work)
    }

    /// The oldest command, if it is finished.
    #[inline]
    pub(crate) fn oldest_done(&self) -> Option<&PendingCommand> {
        self.entries.front().filter(|entry| entry.work.is_done())
    }

    /// Removes the oldest command.
    pub(crate) fn pop(&mut self) {
        let Some(oldest) = self.entries.front_mut() else { return };
        // The work is dropped in its place, so that the large entry need not be copied out of the queue.
        oldest.work = Work::Receipt;
        std::mem::forget(self.entries.pop_front());
        self.first += 1;
        if self.entries.is_empty() && self.entries.capacity() > 4 * IDLE_CAPACITY {
            self.entries.shrink_to(IDLE_CAPACITY);
        }
    }
}
