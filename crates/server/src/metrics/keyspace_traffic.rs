//! Counts the requests, bytes and errors of each keyspace.
//!
//! Each keyspace has a slot, whose number travels in the tags of its requests, so that a response needs no lookup. A slot keeps
//! its number while other keyspaces are created and dropped.

use quorate_node::Labels;
use quorate_types::{KeyspaceId, Level, ReadOutcome};
use quorate_wire::{
    Command, CommandResult, Entries, Instruction, KeyspaceEntry, PageOutcome, Reply, RequestBody,
    ResponseBody, Verb,
};

/// The counts of one keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) requests: u64,
    pub(crate) errors: u64,
    pub(crate) request_bytes: u64,
    pub(crate) response_bytes: u64,
}

impl Traffic {
    pub(crate) fn add(&mut self, other: Traffic) {
        self.requests += other.requests;
        self.errors += other.errors;
        self.request_bytes += other.request_bytes;
        self.response_bytes += other.response_bytes;
    }
}

/// One keyspace with its default levels and its counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    keyspace: Option<KeyspaceId>,
    read: Option<Level>,
    write: Option<Level>,
    /// The labels of a get and of a put at these levels.
    pub(super) get: Labels,
    pub(super) put: Labels,
    pub(super) traffic: Traffic,
}

impl Default for Slot {
    fn default() -> Slot {
        Slot::new(None, None, None)
    }
}

impl Slot {
    fn new(keyspace: Option<KeyspaceId>, read: Option<Level>, write: Option<Level>) -> Slot {
        let (get, put) = (Labels::new(Verb::Get, read), Labels::new(Verb::Put, write));
        Slot { keyspace, read, write, get, put, traffic: Traffic::default() }
    }

    /// The labels of any request in this keyspace.
    #[inline(never)]
    pub(super) fn labels_of(&self, body: &RequestBody) -> Labels {
        Labels::of_request(body, || if body.is_write() { self.write } else { self.read })
    }
}

/// The slots of one shard. The first is for requests without a known keyspace.
#[derive(Debug)]
pub(super) struct Slots {
    all: Vec<Slot>,
    /// The slot of the last request, which is tried first.
    last: usize,
}

impl Slots {
    pub(super) fn new() -> Slots {
        Slots { all: vec![Slot::default()], last: 0 }
    }

    /// Frees the slots of keyspaces that are gone, and gives the new ones a slot.
    pub(super) fn set_keyspaces(&mut self, keyspaces: &[KeyspaceEntry]) {
        let specs = || keyspaces.iter().map(|keyspace| &keyspace.spec);
        for slot in self.all.iter_mut().filter(|slot| specs().all(|spec| Some(spec.id) != slot.keyspace)) {
            *slot = Slot::default();
        }
        for spec in specs() {
            let having = |keyspace| (1..self.all.len()).find(|at| self.all[*at].keyspace == keyspace);
            let at = having(Some(spec.id)).or_else(|| having(None)).unwrap_or(self.all.len());
            self.all.resize(self.all.len().max(at + 1), Slot::default());
            let (read, write) = (Some(spec.read_level()), Some(spec.write_level()));
            self.all[at] = Slot { traffic: self.all[at].traffic, ..Slot::new(Some(spec.id), read, write) };
        }
    }

    /// The number of the slot of `keyspace`.
    #[inline]
    pub(super) fn find(&mut self, keyspace: Option<KeyspaceId>) -> usize {
        if self.all[self.last].keyspace != keyspace {
            self.last = self.search(keyspace);
        }
        self.last
    }

    #[inline(never)]
    fn search(&self, keyspace: Option<KeyspaceId>) -> usize {
        self.all.iter().position(|slot| slot.keyspace == keyspace).unwrap_or(0)
    }

    #[inline]
    pub(super) fn at(&mut self, number: usize) -> &mut Slot {
        &mut self.all[number]
    }

    /// The counts of each keyspace.
    pub(super) fn traffic(&self) -> Vec<(KeyspaceId, Traffic)> {
        self.all.iter().filter_map(|slot| Some((slot.keyspace?, slot.traffic))).collect()
    }
}

/// The bytes of the keys, values and arguments in a request.
#[inline(never)]
pub(super) fn request_bytes(body: &RequestBody) -> usize {
    let of_instruction = |instruction: &Instruction| match instruction {
        Instruction::Command(_, spans) => spans.iter().map(|(from, to)| (to - from) as usize).sum(),
        Instruction::Script(script) => script.arguments.iter().map(bytes::Bytes::len).sum(),
        Instruction::Reply(_) => 0,
    };
    match body {
        RequestBody::Program { program, .. } => program.instructions.iter().map(of_instruction).sum(),
        RequestBody::Settle { pause_ms, .. } => quorate_wire::settle_bytes(*pause_ms),
        RequestBody::Change { key, commands, .. } => {
            key.len() + commands.iter().map(Command::bytes).sum::<usize>() - size_of_val(&commands[..])
        }
        _ => body.key().into_iter().chain(body.value()).map(bytes::Bytes::len).sum(),
    }
}

/// The bytes of the keys and values in a response.
#[inline]
pub(super) fn response_bytes(body: &ResponseBody) -> usize {
    match body {
        ResponseBody::Read(ReadOutcome::Found { record }) => {
            record.value.as_ref().map_or(0, bytes::Bytes::len)
        }
        ResponseBody::Read(_) | ResponseBody::Write(_) => 0,
        _ => other_response_bytes(body),
    }
}

#[inline(never)]
fn other_response_bytes(body: &ResponseBody) -> usize {
    let of_page = |entries: &Entries| -> usize {
        entries
            .iter()
            .map(|(key, record)| key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len))
            .sum()
    };
    let of_result = |result: &_| if let CommandResult::Value(Some(value)) = result { value.len() } else { 0 };
    match body {
        ResponseBody::Siblings(siblings) => siblings.values.iter().map(|sibling| sibling.value.len()).sum(),
        ResponseBody::Changed(changed) => changed.results.iter().map(of_result).sum(),
        ResponseBody::Executed(executed) => executed.replies().iter().map(string_bytes).sum(),
        ResponseBody::Page(PageOutcome::Page { entries, .. }) => of_page(entries),
        ResponseBody::Page(PageOutcome::WithFurther { entries, further, .. }) => {
            of_page(entries) + further.iter().map(|(_, entries)| of_page(entries)).sum::<usize>()
        }
        _ => 0,
    }
}

fn string_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Bulk(string) => string.len(),
        Reply::Array(items) | Reply::Set(items) => items.iter().map(string_bytes).sum(),
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            pairs.iter().map(|(a, b)| string_bytes(a) + string_bytes(b)).sum()
        }
        _ => 0,
    }
}
