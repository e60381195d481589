//! Reads a large collection or a stream range by range, and passes each range on as a part.

use bytes::Bytes;
use quorate_commands::{Selection, Slice, instruction};
use quorate_interchange::{Part, Value, stream};
use quorate_types::collection::{Collection, Kind};
use quorate_wire::{Instruction, Output, Reply};

use super::transactions::{ABSENT, Failure, Transactions, of_read, replies};

/// The most elements in one range. It is halved whenever a range is too large for a reply.
const RANGE_ELEMENTS_MAX: u32 = 2_000;

/// Why not all parts were passed on.
pub enum Stopped<E> {
    /// The keyspace did not return one.
    Read(Failure),
    /// The caller did not take one.
    Write(E),
}

/// The export of one key.
pub struct Parts<'a, W> {
    transactions: &'a Transactions,
    key: &'a Bytes,
    write: W,
    part: Part,
    /// The elements that were read last. They are written once it is known whether more follow.
    unwritten: Bytes,
    limit: u32,
    /// What `WATCH` has returned with the first range.
    token: Option<Reply>,
    has_changed: bool,
    expires_at_ms: Option<u64>,
}

impl<'a, E, W: AsyncFnMut(Value) -> Result<(), E>> Parts<'a, W> {
    /// Reads nothing yet. `kind` is `None` for a stream.
    pub fn new(transactions: &'a Transactions, key: &'a Bytes, kind: Option<Kind>, write: W) -> Parts<'a, W> {
        let (part, unwritten, limit) = (Part::first(kind), Bytes::new(), RANGE_ELEMENTS_MAX);
        Parts {
            transactions,
            key,
            write,
            part,
            unwritten,
            limit,
            token: None,
            has_changed: false,
            expires_at_ms: None,
        }
    }

    /// Writes all parts. Returns whether the key has changed meanwhile.
    pub async fn export(mut self) -> Result<bool, Stopped<E>> {
        self.elements().await?;
        if self.part.kind.is_none() {
            self.state_and_groups().await?;
        }
        if !self.unwritten.is_empty() {
            let value = self.part.finish(self.unwritten).expiring(self.expires_at_ms);
            (self.write)(value).await.map_err(Stopped::Write)?;
        }
        Ok(self.has_changed)
    }

    /// Ends after as many elements as the first range has counted, so that it ends even if the key keeps growing.
    async fn elements(&mut self) -> Result<(), Stopped<E>> {
        let (mut next, mut left, key) = (Selection::default(), u64::MAX, self.key);
        while left > 0 {
            let reply = self.read(|limit| Selection { limit, ..next.clone() }.command(key)).await?;
            let Some(slice) = Slice::of(&reply) else { break };
            self.has_changed |= slice.kind != self.part.kind;
            let read = Collection::parse_header(&slice.elements).ok().flatten();
            let Some(read) = read.filter(|_| slice.kind == self.part.kind) else { break };
            left = if left == u64::MAX { slice.length } else { left }.saturating_sub(read.len() as u64);
            match read.iter().last().filter(|_| slice.kind.is_none()) {
                Some(row) => {
                    next.from = after(stream::decode(row.member).first().copied().unwrap_or_default());
                }
                None => next.offset = next.offset.saturating_add(read.len() as u32),
            }
            self.add(slice.elements.clone()).await?;
        }
        Ok(())
    }

    async fn state_and_groups(&mut self) -> Result<(), Stopped<E>> {
        let key = &self.key[..];
        let state = self.read(|_| instruction([b"XINFO", &b"STREAM"[..], key])).await?;
        if state == Reply::Null {
            return Ok(());
        }
        let counters =
            ["last-generated-id", "entries-added", "max-deleted-entry-id"].map(|name| field(&state, name));
        let mut rows = vec![stream::encode([&["state".into()], &counters[..]].concat())];
        for group in elements(&self.read(|_| instruction([b"XINFO", &b"GROUPS"[..], key])).await?) {
            let [name, last, read] =
                ["name", "last-delivered-id", "entries-read"].map(|name| field(group, name));
            rows.push(stream::encode([&b"group"[..], &name, &last, &read]));
            let consumers = self.read(|_| instruction([b"XINFO", &b"CONSUMERS"[..], key, &name])).await?;
            let row = |consumer| stream::encode([&b"consumer"[..], &name, &field(consumer, "name")]);
            rows.extend(elements(&consumers).iter().map(row));
            if field(group, "pending") != "0" {
                self.add(stream::encode(rows.drain(..))).await?;
                self.pending(&name).await?;
            }
        }
        self.add(stream::encode(rows)).await
    }

    async fn pending(&mut self, group: &[u8]) -> Result<(), Stopped<E>> {
        let (mut from, key) = (b"-".to_vec(), &self.key[..]);
        loop {
            let command = |limit: u32| {
                instruction([b"XPENDING", key, group, &from, b"+", limit.to_string().as_bytes()])
            };
            let (reply, mut rows) = (self.read(command).await?, Vec::new());
            for entry in elements(&reply) {
                let [id, consumer, Reply::Integer(idle_ms), deliveries] = elements(entry) else { continue };
                let at_ms = self.transactions.wall_ms().saturating_sub(idle_ms.cast_unsigned()).to_string();
                let [id, consumer, deliveries] = [id, consumer, deliveries].map(text);
                rows.push(stream::encode([b"pending", group, &consumer, &id, at_ms.as_bytes(), &deliveries]));
                from = after(&id);
            }
            let is_last = rows.len() < self.limit as usize;
            self.add(stream::encode(rows)).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    async fn add(&mut self, elements: Bytes) -> Result<(), Stopped<E>> {
        if elements.is_empty() {
            return Ok(());
        }
        let earlier = std::mem::replace(&mut self.unwritten, elements);
        if earlier.is_empty() {
            return Ok(());
        }
        (self.write)(self.part.fill(earlier).expiring(self.expires_at_ms)).await.map_err(Stopped::Write)
    }

    /// The reply to `command`, which is made for a limit on its elements. It is null if a change of the key has made it fail.
    async fn read(&mut self, command: impl Fn(u32) -> Instruction) -> Result<Reply, Stopped<E>> {
        let [watch, expiry] = ["WATCH", "PEXPIRETIME"].map(|name| instruction([name.as_bytes(), self.key]));
        let output = loop {
            let commands = [watch.clone(), expiry.clone(), command(self.limit)];
            let ran = self.transactions.run(&commands).await;
            match ran.map_err(|error| Stopped::Read(of_read(error).into()))? {
                Output::Aborted { .. } if self.limit > 1 => self.limit /= 2,
                output => break output,
            }
        };
        if let Output::Finished { replies, .. } = &output
            && let [token, Reply::Integer(at_ms), reply] = &replies[..]
        {
            self.has_changed |= self.token.get_or_insert_with(|| token.clone()) != token;
            self.expires_at_ms =
                u64::try_from(*at_ms).ok().or(self.expires_at_ms.filter(|_| *at_ms == ABSENT));
            let Reply::Error(why) = reply else { return Ok(reply.clone()) };
            self.has_changed |= why.starts_with("WRONGTYPE");
            if self.has_changed || *at_ms == ABSENT {
                return Ok(Reply::Null);
            }
        }
        Err(Stopped::Read(Failure::Rejected(replies(output).err().unwrap_or_default())))
    }
}

/// The bound of a range that begins after `id`.
fn after(id: &[u8]) -> Vec<u8> {
    [b"(", id].concat()
}

fn elements(reply: &Reply) -> &[Reply] {
    if let Reply::Array(elements) = reply { elements } else { &[] }
}

fn field(reply: &Reply, name: &str) -> Bytes {
    let Reply::Map(fields) = reply else { return Bytes::new() };
    fields.iter().find(|(found, _)| text(found) == name).map(|(_, value)| text(value)).unwrap_or_default()
}

/// A count that is null is unknown, for which commands take -1.
fn text(reply: &Reply) -> Bytes {
    match reply {
        Reply::Bulk(bytes) => bytes.clone(),
        Reply::Status(status) => status.to_string().into(),
        Reply::Integer(number) => number.to_string().into(),
        _ => "-1".into(),
    }
}
