//! The body of one message, field by field.
//!
//! Invariants:
//! - writes, reads, requests, and the record of a reply copy no key and no value: they are slices of the frame;
//! - the batch's `Vec` is the only allocation of a batch, never larger than what follows it can fill.

use bytes::Bytes;
use quorate_types::{Expiry, KeyspaceId, PageStart, PartitionId, ReadOutcome, Receipt, Record, Version};
use serde::Deserialize;
use serde_bytes::Bytes as Slice;

use crate::{
    Acks, BatchRange, ChangesAsk, ChangesReply, CombinedProposal, Compare, CompareSum, ConfirmReads, FullIf,
    Inventory, Kind, LinkEpoch, Message, OutlineRequest, PageOutcome, PageResult, PeerMessage, RangeAsk,
    ReadResult, ReplicaWrite, Request, RequestBody, Response, ResponseBody, ScanScope, UnconfirmedRead,
    WireError, WriteBatch, legacy,
};

/// The fewest bytes of a write in a batch: keyspace, key of one byte, version, no value, no expiry, purpose, time.
const WRITE_BYTES_MIN: usize = 9;

/// How `ReadResult::Record(Some(_))` begins: the variants' numbers.
const RECORD_SOME: [u8; 2] = [0, 1];
/// How `ResponseBody::Read(ReadOutcome::Found { .. })` begins: the variants' numbers.
const READ_FOUND: [u8; 2] = [1, 0];
/// The number of the variant `RequestBody::Admin`.
const REQUEST_ADMIN: u32 = 11;
/// The same of `RequestBody::Change`.
const REQUEST_CHANGE: u32 = 12;
/// The largest admin request. Decoded, its lists take 24 times their bytes, and it is kept until it is decided.
const ADMIN_BYTES_MAX: usize = 128 << 10;

/// The undecoded rest of one message's body.
pub(crate) struct Body<'a> {
    pub(crate) kind: Kind,
    pub(super) frame: &'a Bytes,
    pub(super) rest: &'a [u8],
}

impl<'a> Body<'a> {
    pub(super) fn message(mut self, version: u8) -> Result<Message, WireError> {
        let message =
            if version == self.kind.version() { self.current_message() } else { legacy::read(&mut self) }?;
        match self.rest.len() {
            0 => Ok(message),
            bytes => Err(WireError::TrailingBytes { kind: self.kind, bytes: bytes as u64 }),
        }
    }

    #[inline]
    pub(crate) fn current_message(&mut self) -> Result<Message, WireError> {
        Ok(match self.kind {
            Kind::Hello => Message::Hello(self.take()?),
            Kind::HelloReply => Message::HelloReply(self.take()?),
            Kind::Login => Message::Login(self.take()?),
            Kind::Lineage => Message::Lineage(self.take()?),
            Kind::Commands => Message::Request(self.commands()?),
            Kind::Replies => Message::Response(self.replies()?),
            Kind::Request => Message::Request(self.request()?),
            Kind::Response => Message::Response(self.response(Body::take)?),
            Kind::StorageRequest => Message::StorageRequest(self.take()?),
            Kind::StorageReply => Message::StorageReply(self.take()?),
            _ => Message::Peer(self.peer_message()?),
        })
    }

    #[expect(clippy::too_many_lines, reason = "an arm for each kind")]
    pub(super) fn peer_message(&mut self) -> Result<PeerMessage, WireError> {
        match self.kind {
            Kind::Ping => self.take().map(|(number, wall_ms)| PeerMessage::Ping { number, wall_ms }),
            Kind::Pong => self.take().map(|(number, wall_ms)| PeerMessage::Pong { number, wall_ms }),
            Kind::Writes => self.writes().map(PeerMessage::Writes),
            Kind::Acks => self.acks().map(PeerMessage::Acks),
            Kind::Read => self.read(),
            Kind::ReadReply => self.read_reply(),
            Kind::ReadPage => self.read_page(),
            Kind::ReadRange => self.read_range(),
            Kind::PageReply => self.page_reply(),
            Kind::Traced => self.traced(),
            Kind::Truncate => Ok(PeerMessage::Truncate {
                keyspace: self.take()?,
                mark: self.take()?,
                time_left_ms: self.take()?,
            }),
            Kind::Truncated => Ok(PeerMessage::Truncated {
                keyspace: self.take()?,
                mark: self.take()?,
                refused: self.take()?,
                epoch: if self.rest.is_empty() { None } else { Some(self.take()?) },
            }),
            Kind::AskNewest => self.take().map(|(id, keyspace)| PeerMessage::AskNewest { id, keyspace }),
            Kind::Newest => self.take().map(|(id, newest)| PeerMessage::Newest { id, newest }),
            Kind::LatestSeal => self.take().map(|through| PeerMessage::LatestSeal { through }),
            Kind::Inventory => self.inventory(),
            Kind::Room => self.take().map(PeerMessage::Room),
            Kind::Conversion => self.take().map(PeerMessage::Conversion),
            Kind::Health => self.take().map(PeerMessage::Health),
            Kind::Delays => self.take().map(PeerMessage::Delays),
            Kind::Quotas => self.take().map(PeerMessage::Quotas),
            Kind::Hold => self.take().map(PeerMessage::Hold),
            Kind::Expiring => self.take().map(PeerMessage::Expiring),
            Kind::KeysThatFit => self.take().map(PeerMessage::KeysThatFit),
            Kind::Settings => self.take().map(PeerMessage::Settings),
            Kind::Undelete => self.take().map(PeerMessage::Undelete),
            Kind::Readiness => self.take().map(PeerMessage::Readiness),
            Kind::Reasons => self.take().map(PeerMessage::Reasons),
            Kind::Broadcast => self.take().map(|(id, request)| PeerMessage::Broadcast { id, request }),
            Kind::BroadcastReply => self.take().map(|(id, reply)| PeerMessage::BroadcastReply { id, reply }),
            Kind::Compare => self.compare(),
            Kind::CompareSum => self.compare_sum(),
            Kind::Identical => self.take().map(|as_of_ms| PeerMessage::Identical { as_of_ms }),
            Kind::Compared => self.take().map(|(id, result)| PeerMessage::Compared { id, result }),
            Kind::Outline => self.outline(),
            Kind::Outlined => self.take().map(|(id, result)| PeerMessage::Outlined { id, result }),
            Kind::Propose => self.proposal(),
            Kind::ProposeReply => self.take().map(|(id, result)| PeerMessage::ProposeReply { id, result }),
            Kind::ProposeCombined => self.combined_proposals(),
            Kind::Accepted => self.take().map(PeerMessage::Accepted),
            Kind::ConfirmReads => self.confirm_reads(),
            Kind::ReadsConfirmed => self.reads_confirmed(),
            Kind::Changes => self.changes(),
            Kind::Changed => self.changed(),
            Kind::IssueDot => self.take().map(|(id, request)| PeerMessage::IssueDot { id, request }),
            Kind::DotIssued => self.take().map(|(id, result)| PeerMessage::DotIssued { id, result }),
            Kind::Topology => self.take().map(PeerMessage::Topology),
            Kind::Gossip => self.take().map(PeerMessage::Gossip),
            Kind::Vote => self.take().map(|vote| PeerMessage::Vote(Box::new(vote))),
            Kind::Resume => {
                self.take().map(|(id, keyspace, mark)| PeerMessage::Resume { id, keyspace, mark })
            }
            Kind::Resumed => self.take().map(|(id, arrival)| PeerMessage::Resumed { id, arrival }),
            Kind::Delegate => self.delegate(),
            Kind::Decided => self.take().and_then(|decided| self.decided(decided)),
            Kind::ValueSizes => {
                self.take().map(|(bytes_max, large_bytes)| PeerMessage::ValueSizes { bytes_max, large_bytes })
            }
            Kind::Serial => self.serial(),
            Kind::Hello
            | Kind::HelloReply
            | Kind::Request
            | Kind::Response
            | Kind::Commands
            | Kind::Replies
            | Kind::Login
            | Kind::Lineage
            | Kind::StorageRequest
            | Kind::StorageReply => {
                Err(WireError::Unexpected { kind: self.kind, expected: "a message between nodes" })
            }
        }
    }

    #[inline]
    pub(crate) fn take<T: Deserialize<'a>>(&mut self) -> Result<T, WireError> {
        let (value, rest) = postcard::take_from_bytes(self.rest)
            .map_err(|source| WireError::Body { kind: self.kind, source })?;
        self.rest = rest;
        Ok(value)
    }

    /// What the body continues with, if that is a `T`. It is not consumed.
    pub(crate) fn peek<T: Deserialize<'a>>(&self) -> Option<T> {
        postcard::from_bytes(self.rest).ok()
    }

    /// Consumes `prefix`, if the body continues with it.
    #[inline]
    pub(crate) fn skip(&mut self, prefix: &[u8]) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn writes(&mut self) -> Result<WriteBatch, WireError> {
        let (epoch, batch, ring_hash, count): (LinkEpoch, u64, u64, usize) = self.take()?;
        self.check_range(BatchRange { first: batch, last: batch })?;
        let mut writes = Vec::with_capacity(count.min(self.rest.len() / WRITE_BYTES_MIN));
        for _ in 0..count {
            writes.push(self.write()?);
        }
        Ok(WriteBatch { epoch, batch, ring_hash, writes })
    }

    #[inline]
    fn write(&mut self) -> Result<ReplicaWrite, WireError> {
        let ReplicaWrite { keyspace, key, version, value, expiry, purpose, time_left_ms } = self.take()?;
        let (key, value) = (self.key(key)?, value.map(|value| self.value(value)).transpose()?);
        Ok(ReplicaWrite { keyspace, key, version, value, expiry, purpose, time_left_ms })
    }

    fn proposal(&mut self) -> Result<PeerMessage, WireError> {
        let (id, tag, mut proposal, time_left_ms): (_, _, Box<crate::Proposal>, _) = self.take()?;
        if !self.rest.is_empty() && proposal.accept.is_some() {
            let next: quorate_types::Version = self.take()?;
            self.check_encoding(next.timestamp > proposal.ballot.timestamp)?;
            proposal.next = Some(next);
        } else if !self.rest.is_empty() {
            proposal.omits_value = self.take()?;
            self.check_encoding(proposal.omits_value)?;
        }
        Ok(PeerMessage::Propose { id, tag, proposal, time_left_ms })
    }

    fn combined_proposals(&mut self) -> Result<PeerMessage, WireError> {
        let (tag, count): (u64, usize) = self.take()?;
        self.check_encoding(count <= CombinedProposal::PER_MESSAGE_MAX.min(self.rest.len()))?;
        let mut proposals = Vec::with_capacity(count);
        for _ in 0..count {
            let (id, CombinedProposal::<&Slice> { keyspace, key, ballot, base, value, expires_at_ms, chain }) =
                self.take()?;
            let (key, value) = (self.key(key)?, value.map(|value| self.value(value)).transpose()?);
            let chain = self.value(chain)?;
            proposals
                .push((id, CombinedProposal { keyspace, key, ballot, base, value, expires_at_ms, chain }));
        }
        Ok(PeerMessage::ProposeCombined { tag, proposals })
    }

    fn confirm_reads(&mut self) -> Result<PeerMessage, WireError> {
        let (id, tag, keyspace, entries): (_, _, _, &Slice) = self.take()?;
        let request = ConfirmReads { id, tag, keyspace, entries: self.frame.slice_ref(entries) };
        self.check_encoding(request.is_valid())?;
        Ok(PeerMessage::ConfirmReads(request))
    }

    fn reads_confirmed(&mut self) -> Result<PeerMessage, WireError> {
        let (id, count): (u64, usize) = self.take()?;
        self.check_encoding(count <= ConfirmReads::KEYS_MAX)?;
        let except: Vec<UnconfirmedRead> = (0..count).map(|_| self.take()).collect::<Result<_, _>>()?;
        self.check_encoding(except.is_sorted_by(|a, b| a.0 < b.0))?;
        Ok(PeerMessage::ReadsConfirmed { id, except })
    }

    fn changes(&mut self) -> Result<PeerMessage, WireError> {
        let (stream, ask) = self.take()?;
        if let ChangesAsk::Next(request) = &ask {
            self.check_filter(&request.filter)?;
            self.check_next_page(request.page.as_ref())?;
        }
        Ok(PeerMessage::Changes { stream, ask })
    }

    fn changed(&mut self) -> Result<PeerMessage, WireError> {
        let reply: Box<ChangesReply> = self.take()?;
        reply.result.iter().try_for_each(|page| self.check_changed_keys(page))?;
        Ok(PeerMessage::Changed(reply))
    }

    fn acks(&mut self) -> Result<Acks, WireError> {
        let acks: Acks = self.take()?;
        let partial = acks.partial.iter().map(|p| BatchRange { first: p.batch, last: p.batch });
        acks.ranges.iter().copied().chain(partial).try_for_each(|range| self.check_range(range))?;
        Ok(acks)
    }

    fn read(&mut self) -> Result<PeerMessage, WireError> {
        let (id, ring_hash, keyspace): (u64, u64, KeyspaceId) = self.take()?;
        let (key, full, time_left_ms): (&'a Slice, FullIf, u32) = self.take()?;
        Ok(PeerMessage::Read { id, ring_hash, keyspace, key: self.key(key)?, full, time_left_ms })
    }

    fn read_reply(&mut self) -> Result<PeerMessage, WireError> {
        let id = self.take()?;
        let result =
            if self.skip(&RECORD_SOME) { ReadResult::Record(Some(self.record()?)) } else { self.take()? };
        Ok(PeerMessage::ReadReply { id, result })
    }

    fn read_page(&mut self) -> Result<PeerMessage, WireError> {
        let (id, ring_hash, keyspace, partition): (u64, u64, KeyspaceId, PartitionId) = self.take()?;
        let (start, limit, bytes_max, time_left_ms): (PageStart<&'a Slice>, u32, u32, u32) = self.take()?;
        let start = self.start(start)?;
        let partition = self.partition(partition)?;
        let scope: Option<Box<ScanScope>> = if self.rest.is_empty() { None } else { Some(self.take()?) };
        scope.iter().try_for_each(|scope| self.check_scope(scope))?;
        Ok(PeerMessage::ReadPage {
            id,
            ring_hash,
            keyspace,
            partition,
            start,
            limit,
            bytes_max,
            time_left_ms,
            scope,
        })
    }

    fn read_range(&mut self) -> Result<PeerMessage, WireError> {
        let (id, ask): (_, Box<RangeAsk>) = self.take()?;
        self.check_bounds(&ask.range)?;
        Ok(PeerMessage::ReadRange { id, ask })
    }

    fn page_reply(&mut self) -> Result<PeerMessage, WireError> {
        let (id, result): (u64, PageResult) = self.take()?;
        match &result {
            PageResult::Page { entries, .. } | PageResult::WithChanges { entries, .. } => {
                self.check_entries(entries)?;
            }
            PageResult::WithFurther { entries, further } => {
                further.iter().chain([entries]).try_for_each(|entries| self.check_entries(entries))?;
            }
            PageResult::Range(page) => {
                self.check_entries(&page.entries)?;
                page.next.iter().try_for_each(|key| self.check_key(key))?;
            }
            PageResult::Refused(_) => {}
        }
        Ok(PeerMessage::PageReply { id, result })
    }

    fn compare(&mut self) -> Result<PeerMessage, WireError> {
        let compare: Compare = self.take()?;
        let mut partitions = compare.buckets.iter().map(|summary| summary.bucket.partition);
        partitions.try_for_each(|partition| self.partition(partition).map(drop))?;
        Ok(PeerMessage::Compare(Box::new(compare)))
    }

    fn compare_sum(&mut self) -> Result<PeerMessage, WireError> {
        let compare: CompareSum = self.take()?;
        compare.partitions.iter().try_for_each(|partition| self.partition(*partition).map(drop))?;
        Ok(PeerMessage::CompareSum(Box::new(compare)))
    }

    fn inventory(&mut self) -> Result<PeerMessage, WireError> {
        let inventory: Inventory = self.take()?;
        inventory.partitions.iter().try_for_each(|(partition, _)| self.partition(*partition).map(drop))?;
        Ok(PeerMessage::Inventory(Box::new(inventory)))
    }

    fn outline(&mut self) -> Result<PeerMessage, WireError> {
        let request: OutlineRequest = self.take()?;
        self.partition(request.bucket.partition)?;
        Ok(PeerMessage::Outline(Box::new(request)))
    }

    pub(crate) fn check_admin_size(&self) -> Result<(), WireError> {
        if self.rest.len() > ADMIN_BYTES_MAX
            && let Ok((.., REQUEST_ADMIN)) = postcard::from_bytes::<(u64, u32, bool, u32)>(self.rest)
        {
            let (bytes, bytes_max) = (self.rest.len() as u64, ADMIN_BYTES_MAX as u64);
            return Err(WireError::AdminTooLarge { bytes, bytes_max });
        }
        Ok(())
    }

    fn request(&mut self) -> Result<Request, WireError> {
        self.check_admin_size()?;
        // A command of one byte takes a hundred when it is decoded. The node refuses smaller excesses by name.
        if self.rest.len() > ADMIN_BYTES_MAX
            && let Ok((.., REQUEST_CHANGE, _, _, ADMIN_BYTES_MAX..)) =
                postcard::from_bytes::<(u64, u32, bool, u32, KeyspaceId, &Slice, usize)>(self.rest)
        {
            return Err(WireError::Body { kind: self.kind, source: postcard::Error::DeserializeBadEncoding });
        }
        let Request { number, time_left_ms, want_receipt, body }: Request<&'a Slice> = self.take()?;
        Ok(Request { number, time_left_ms, want_receipt, body: self.request_body(&body)? })
    }

    fn request_body(&self, body: &RequestBody<&'a Slice>) -> Result<RequestBody, WireError> {
        use RequestBody::{Exists, Get};
        Ok(match *body {
            Get { keyspace, key, level } => Get { keyspace, key: self.key(key)?, level },
            Exists { keyspace, key, level } => Exists { keyspace, key: self.key(key)?, level },
            RequestBody::Put { keyspace, key, value, level, expiry, version } => {
                let (key, value) = (self.key(key)?, self.value(value)?);
                RequestBody::Put { keyspace, key, value, level, expiry, version }
            }
            RequestBody::Delete { keyspace, key, level, version } => {
                RequestBody::Delete { keyspace, key: self.key(key)?, level, version }
            }
            RequestBody::Page { keyspace, partition, start, limit, level } => {
                let (partition, start) = (self.partition(partition)?, self.start(start)?);
                RequestBody::Page { keyspace, partition, start, limit, level }
            }
            RequestBody::Scan { keyspace, partition, start, limit, level, ref scope } => {
                self.check_scope(scope)?;
                let (partition, start) = (self.partition(partition)?, self.start(start)?);
                RequestBody::Scan { keyspace, partition, start, limit, level, scope: scope.clone() }
            }
            RequestBody::Explain { keyspace, key } => RequestBody::Explain { keyspace, key: self.key(key)? },
            RequestBody::Expire { keyspace, key, expiry, read, write, version } => {
                RequestBody::Expire { keyspace, key: self.key(key)?, expiry, read, write, version }
            }
            RequestBody::Truncate { keyspace, level, version, force } => {
                RequestBody::Truncate { keyspace, level, version, force }
            }
            RequestBody::Repair { start } => RequestBody::Repair { start },
            RequestBody::Outline { bucket, as_of, ref outline } => {
                self.partition(bucket.partition)?;
                RequestBody::Outline { bucket, as_of, outline: outline.clone() }
            }
            RequestBody::Change { keyspace, key, ref commands, id } => {
                RequestBody::Change { keyspace, key: self.key(key)?, commands: commands.clone(), id }
            }
            RequestBody::CausalGet { keyspace, key, level, ref context } => {
                RequestBody::CausalGet { keyspace, key: self.key(key)?, level, context: context.clone() }
            }
            RequestBody::CausalWrite { keyspace, key, ref value, level, expiry, version, ref context } => {
                let (key, value) = (
                    self.key(key)?,
                    value.as_deref().map(|value| self.value(value).map(Box::new)).transpose()?,
                );
                RequestBody::CausalWrite {
                    keyspace,
                    key,
                    value,
                    level,
                    expiry,
                    version,
                    context: context.clone(),
                }
            }
            RequestBody::Watch(ref watch) => {
                self.check_watch(watch).map(|()| RequestBody::Watch(watch.clone()))?
            }
            RequestBody::Range(ref it) => {
                self.check_bounds(&it.range).map(|()| RequestBody::Range(it.clone()))?
            }
            RequestBody::Unwatch { keyspace, id } => RequestBody::Unwatch { keyspace, id },
            RequestBody::Admin(ref admin) => RequestBody::Admin(admin.clone()),
            RequestBody::Status => RequestBody::Status,
            RequestBody::Ring => RequestBody::Ring,
            RequestBody::Users => RequestBody::Users,
            RequestBody::Datacenters => RequestBody::Datacenters,
            RequestBody::Program { .. } | RequestBody::Settle { .. } => {
                unreachable!("these are of the kind `Commands`")
            }
        })
    }

    pub(crate) fn response(
        &mut self,
        take_body: impl FnOnce(&mut Self) -> Result<ResponseBody, WireError>,
    ) -> Result<Response, WireError> {
        let number = self.take()?;
        let body = if self.skip(&READ_FOUND) {
            ResponseBody::Read(ReadOutcome::Found { record: self.record()? })
        } else {
            take_body(self)?
        };
        if let ResponseBody::Page(PageOutcome::Page { entries, .. }) = &body {
            self.check_entries(entries)?;
        } else if let ResponseBody::Page(PageOutcome::WithFurther { entries, further, .. }) = &body {
            self.check_entries(entries)?;
            further.iter().try_for_each(|(_, entries)| self.check_entries(entries))?;
        } else if let ResponseBody::Watched(watched) = &body {
            watched.events.iter().try_for_each(|event| self.check_event(event))?;
        }
        let receipt: Option<Box<Receipt>> = self.take()?;
        Ok(Response { number, body, receipt })
    }

    /// A record whose value is a slice of the frame.
    fn record(&mut self) -> Result<Record, WireError> {
        let (version, value, expiry): (Version, Option<&'a Slice>, Expiry) = self.take()?;
        let value = value.map(|value| self.value(value)).transpose()?;
        Ok(Record { version, value, expiry })
    }
}
