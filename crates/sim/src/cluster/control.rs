//! What a test can do to a cluster: send requests, and inject faults of links and disks.

use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{Origin, Tag};
use quorate_node::{Event, TracedRequest};
use quorate_store::{DiskError, LostValue};
use quorate_transport::memory::LinkFaults;
use quorate_types::failpoints::{Kind, Point};
use quorate_types::{Level, ReadOutcome, SessionId, Trace};
use quorate_wal::testkit::SplitMix;
use quorate_wire::{
    Admin, AdminReply, Explanation, FailedIn, Failure, IntentCounts, Request, RequestBody, Response,
    ResponseBody, Target,
};

use super::client::put_body;
use super::disks::{DiskImage, SECTOR_BYTES, files, flip_bit, hint_segments, is_run, sector_of};
use super::machine::{DiskEvent, Moment};
use super::process::Process;
use super::responses::ClientResponse;
use super::start_queues::{ClientKind, Started};
use super::tasks::Work;
use super::{Capacity, Cluster, Storage, WriteResult, backups, node_id};

/// The session of the cluster's own client.
const SESSION: u64 = 0;
/// The longest wait for a response. The timeout in the request is two seconds.
const TIMEOUT: Duration = Duration::from_secs(10);

/// # Requests
impl Cluster {
    /// The responses since the last call.
    pub fn take_responses(&mut self) -> Vec<ClientResponse> {
        self.clients.take_responses()
    }

    /// Writes through replica `k`, and waits for the response.
    pub fn put(&mut self, k: usize, key: &str, value: &str, level: Level) -> WriteResult {
        let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
        self.write(k, put_body(self.keyspace(), key, value, level))
    }

    /// Deletes through replica `k`, and waits for the response.
    pub fn delete(&mut self, k: usize, key: &str, level: Level) -> WriteResult {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let body = RequestBody::Delete { keyspace: self.keyspace(), key, level: Some(level), version: None };
        self.write(k, body)
    }

    fn write(&mut self, k: usize, body: RequestBody) -> WriteResult {
        match self.call(k, body) {
            ResponseBody::Write(outcome) => WriteResult::Outcome(outcome),
            ResponseBody::Failed(_, failure) => WriteResult::Failed(failure),
            other => panic!("{other:?} answers a write"),
        }
    }

    /// Reads through replica `k`, and waits for the response.
    pub fn get(&mut self, k: usize, key: &str, level: Level) -> Result<ReadOutcome, Failure> {
        let key = Bytes::copy_from_slice(key.as_bytes());
        match self.call(k, RequestBody::Get { keyspace: self.keyspace(), key, level: Some(level) }) {
            ResponseBody::Read(outcome) => Ok(outcome),
            ResponseBody::Failed(FailedIn::Read, failure) => Err(failure),
            other => panic!("{other:?} answers a get"),
        }
    }

    /// The value that a read through replica `k` returns.
    pub fn value(&mut self, k: usize, key: &str, level: Level) -> Option<String> {
        match self.get(k, key, level) {
            Ok(ReadOutcome::Found { record }) => {
                Some(String::from_utf8(record.value.expect("found has a value").to_vec()).expect("text"))
            }
            _ => None,
        }
    }

    /// The copies of `key`, as replica `k` reports them.
    pub fn explain(&mut self, k: usize, key: &str) -> Explanation {
        let key = Bytes::copy_from_slice(key.as_bytes());
        match self.call(k, RequestBody::Explain { keyspace: self.keyspace(), key }) {
            ResponseBody::Explain(explanation) => *explanation,
            other => panic!("{other:?} answers an explain request"),
        }
    }

    /// Sends an operator's request to node `k`, and waits for the reply.
    pub fn admin(&mut self, k: usize, admin: Admin) -> AdminReply {
        match self.call(k, RequestBody::Admin(Box::new(admin))) {
            ResponseBody::Admin(reply) => *reply,
            other => panic!("{other:?} answers an operator's request"),
        }
    }

    /// A put request to send with [`Cluster::send`], also more than once.
    pub fn put_request(&mut self, key: &str, value: &str, level: Level) -> Request {
        let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
        self.request(put_body(self.keyspace(), key, value, level))
    }

    /// A request with the next number of the cluster's own client.
    pub fn request(&mut self, body: RequestBody) -> Request {
        self.clients.request(body)
    }

    /// Sends a new request with this body to replica `k`, and waits for the answer.
    pub fn call(&mut self, k: usize, body: RequestBody) -> ResponseBody {
        let request = self.request(body);
        self.ask(k, request).body
    }

    /// Sends a request to replica `k`, and waits for the response.
    pub fn ask(&mut self, k: usize, request: Request) -> Response {
        let number = request.number;
        self.send(k, request);
        self.answer(number)
    }

    /// Sends a request to replica `k`. [`Cluster::answer`] waits for the response.
    pub fn send(&mut self, k: usize, request: Request) {
        self.send_in(SESSION, k, request);
    }

    /// Sends a request to replica `k` in another session. [`Cluster::take_responses`] has the response.
    pub fn send_in(&mut self, session: u64, k: usize, request: Request) {
        self.send_traced(session, k, request, None);
    }

    /// Sends a request to replica `k` in this session, for a client that may name a trace.
    #[doc(hidden)]
    pub fn send_traced(&mut self, session: u64, k: usize, request: Request, trace: Option<Trace>) {
        let shard = self.shard_of(k, &request.body);
        let tag = Tag::new(self.kernel.now(), 0);
        let origin = Origin { connection: session, session: SessionId(session), number: request.number, tag };
        let running = self.replicas[k].shards().get(shard);
        self.invariants.on_request(session, &request, k, running.map(|it| &*it.active_topology().topology));
        self.in_process(k, |process, _| process.counts.requests += 1);
        let event = match trace {
            Some(trace) => Event::TracedRequest(Box::new(TracedRequest { origin, request, trace })),
            None => Event::Request { origin, request },
        };
        self.replicas[k].machine.feed(&mut self.kernel, shard, event);
    }

    /// Tells replica `k` how to treat the requests of a session, until it stops.
    pub(crate) fn set_client_kind(&mut self, session: u64, k: usize, kind: ClientKind) {
        self.in_process(k, |process, _| process.start_queues.set_kind(session, kind));
    }

    /// The requests of such sessions that replica `k` has started since the last call.
    pub(crate) fn take_started(&mut self, k: usize) -> Vec<Started> {
        self.in_process(k, |process, _| process.start_queues.take_started()).unwrap_or_default()
    }

    /// Tells replica `k`, which runs, that the connection of a session was closed.
    pub(crate) fn close_session(&mut self, session: u64, k: usize) {
        for shard in 0..self.shards(k) {
            let event = Event::SessionClosed { session: SessionId(session) };
            self.replicas[k].machine.feed(&mut self.kernel, shard, event);
        }
    }

    /// Tells replica `k`, which runs, that the Redis client with this session has disconnected.
    pub(crate) fn close_connection(&mut self, session: u64, k: usize) {
        self.in_process(k, |_, host| host.feed_all(|| Event::ConnectionClosed { connection: session }));
    }

    /// Waits for the response to the request with this number.
    pub fn answer(&mut self, number: u64) -> Response {
        let key = (SESSION, number);
        self.run_until("a request is answered", TIMEOUT, |cluster| cluster.clients.is_answered(key))
            .unwrap_or_else(|late| panic!("request {number}: {late}"));
        self.clients.take_answer(key).expect("it was just there")
    }

    fn shard_of(&self, k: usize, body: &RequestBody) -> usize {
        let partition = match body.target() {
            Target::Key(_, key) => self.partition_of(key),
            Target::Partition(_, partition) => partition,
            Target::Keyspace(_) | Target::Topology => return 0,
            Target::Node => panic!("not a request for a shard"),
        };
        partition.shard(self.replicas[k].machine.shards())
    }
}

/// # Capacity
impl Cluster {
    /// Sets the capacity of all shards, disks and links from now on.
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.links.capacity = capacity;
        (1..=self.spec.nodes).for_each(|k| self.replicas[k].machine.capacity = capacity);
    }

    /// Each sync and read that replica `k` begins from now on takes `time` longer than usual.
    pub fn slow_disk(&mut self, k: usize, time: Duration) {
        self.replicas[k].machine.disk_delay = time;
    }
}

/// # Faults of the network
impl Cluster {
    /// Limits the protocol on the future links of node `k`, as if it ran an older release.
    #[doc(hidden)]
    pub fn set_protocol(&mut self, k: usize, protocol: u16) {
        self.links.protocols.insert(k, protocol);
    }

    /// Sets the conditions of all links.
    pub fn set_all_links(&mut self, faults: LinkFaults) {
        self.links.network.set_all_faults(faults);
    }

    /// Sets the conditions of one directed link, until [`Cluster::set_all_links`].
    pub fn set_link(&mut self, from: usize, to: usize, faults: LinkFaults) {
        self.links.network.set_faults(node_id(from), node_id(to), faults);
    }

    /// Sets the round trip between data centres.
    pub fn set_round_trip(&mut self, round_trip: Duration) {
        self.links.datacenters.rtt_ms = round_trip.as_millis() as u64;
    }

    /// Cuts a directed link. It may be cut several times, and must be healed as often.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.links.cut(from, to);
    }

    /// Undoes one [`Cluster::cut`].
    pub fn heal(&mut self, from: usize, to: usize) {
        self.links.heal(from, to);
    }

    /// Heals all links and releases all messages.
    pub fn heal_all(&mut self) {
        self.links.heal_all();
        let nodes: Vec<usize> = (1..=self.spec.nodes).collect();
        for (from, to) in pairs(&nodes, &nodes).filter(|(a, b)| a != b) {
            self.unclog(from, to);
        }
    }

    /// Holds back the messages of a directed link until [`Cluster::unclog`].
    pub fn clog(&mut self, from: usize, to: usize) {
        self.links.clog(from, to);
    }

    /// Releases the messages of a directed link. Links whose sender has stopped are closed after them.
    pub fn unclog(&mut self, from: usize, to: usize) {
        self.links.unclog(&mut self.kernel, from, to);
    }

    /// Cuts both directions between every node of `left` and every node of `right`.
    pub fn partition(&mut self, left: &[usize], right: &[usize]) {
        for (a, b) in pairs(left, right) {
            self.cut(a, b);
            self.cut(b, a);
        }
    }

    /// Other nodes do not connect to replica `k`, which is down, before it has connected to one and sent a request.
    pub fn hide(&mut self, k: usize) {
        self.links.hide(k);
    }
}

/// # Storage and its faults
impl Cluster {
    /// Sets how all replicas use memory and disk from now on.
    pub fn set_storage(&mut self, storage: Storage) {
        self.invariants.on_storage(&storage);
        self.storage = storage;
        for k in 1..=self.spec.nodes {
            self.replicas[k].apply_memory_limits(&storage);
            self.in_process(k, |process, host| process.files.wake(host));
        }
    }

    /// Sets the size at which the index of a shard of replica `k` is full, also after a restart; `None`: unlimited.
    pub fn set_index_bytes_max(&mut self, k: usize, bytes: Option<usize>) {
        self.replicas[k].set_index_bytes_max(bytes, &self.storage);
    }

    /// Pauses the transactions of replica `k`, which runs, as a backup does. Returns the counts of its shards.
    pub(crate) fn pause_transactions(&mut self, k: usize, time: Duration) -> Vec<IntentCounts> {
        let (now, shards) = (self.now_at(k), self.replicas[k].running_mut().shards_mut());
        let counts = shards.iter_mut().map(|shard| shard.pause_transactions(now, time)).collect();
        // The shards need a tick to start what has waited, and no client has this connection.
        self.close_connection(0, k);
        counts
    }

    /// Writes a whole checkpoint of replica `k`, which must run, at once.
    ///
    /// # Panics
    /// If the disk fails.
    pub fn checkpoint(&mut self, k: usize) {
        assert!(self.is_up(k), "the replica runs");
        if self.replicas[k].running().waits_for_sync(Work::Checkpoint) {
            self.end_sync(k);
        }
        self.in_process(k, Process::checkpoint);
    }

    /// Begins a checkpoint of replica `k`, unless one is being written.
    pub fn begin_checkpoint(&mut self, k: usize) {
        self.in_process(k, |process, host| process.files.begin_checkpoint(host));
    }

    /// Does on replica `k`, which runs, what `kvctl vacuum` does. Returns the number of the erasure.
    pub(crate) fn request_erasure(&mut self, k: usize) -> u64 {
        let disk = &self.replicas[k].running().disk;
        // A server does this all the time. Unless the plan says so, a simulated node would not notice that its disk has room again.
        disk.wal.retry_preparation();
        disk.space.check(&disk.wal, None).expect("the faults have ended");
        disk.erasures.request()
    }

    /// Scrubs all runs of replica `k`, which must run, at once.
    pub fn scrub(&mut self, k: usize) {
        assert!(self.is_up(k), "the replica runs");
        self.in_process(k, |process, host| process.files.scrub_all(host));
    }

    /// Does on replica `k`, which runs, what `kvctl lost give-up` does. Returns the values that it has given up.
    pub(crate) fn give_up_lost_values(&mut self, k: usize) -> Vec<LostValue> {
        let lost = self.replicas[k].lost_values();
        self.in_process(k, |process, host| process.give_up(host, lost)).expect("the replica runs")
    }

    /// Takes a snapshot of replica `k`, which must run. Like a server, it first waits until all partitions are loaded.
    pub(crate) fn back_up(&mut self, k: usize) -> Result<(), DiskError> {
        self.run_until("the replica is loaded", Duration::from_mins(10), |it| !it.is_loading(k))
            .expect("the faults have ended");
        self.checkpoint(k);
        backups::back_up(&self.replicas[k], self.now_at(k).wall_ms)
    }

    /// Takes replica `k`, which is down, back to its snapshot. From then on only replies tell what the cluster holds.
    pub(crate) fn restore_backup(&mut self, k: usize) -> Result<(), DiskError> {
        self.end_invariants();
        backups::restore(&mut self.replicas[k])
    }

    /// Ends the checks that assume one history.
    pub fn end_invariants(&mut self) {
        self.invariants.end();
        self.changes = None;
    }

    /// Replica `k` crashes when it reaches `point` for the `nth` time from now on, also after a restart. Replaces its
    /// previous crash point.
    pub fn crash_at(&mut self, k: usize, point: Point, nth: u64, moment: Moment) {
        self.replicas[k].machine.crash_at(point, nth, moment);
    }

    /// The point at which replica `k` crashed, if it did since the last call.
    pub fn take_crash_point(&mut self, k: usize) -> Option<Point> {
        self.replicas[k].machine.take_crash_point()
    }

    /// All points at which a replica can crash.
    pub fn crash_points() -> Vec<Point> {
        Point::all().filter(|point| point.kind() == Kind::Crash).collect()
    }

    /// A sector of the disk of replica `k` can't be read. `sector` is its index among those that are not empty, modulo
    /// their number.
    pub fn fail_reads(&mut self, k: usize, sector: u64) {
        let disk = self.disk(k);
        if let Some((path, offset)) = sector_of(disk, sector) {
            disk.fail_reads_at(path, offset);
        }
    }

    /// The next `reads` reads of some sectors of a file of replica `k` return the data before their last write.
    /// `sector` is the index of the first, as in [`Cluster::fail_reads`].
    pub fn stale_reads(&mut self, k: usize, (sector, sectors): (u64, u64), reads: u64) {
        let disk = self.disk(k);
        if let Some((path, offset)) = sector_of(disk, sector) {
            disk.stale_reads(path, offset..offset + sectors * SECTOR_BYTES, reads);
        }
    }

    /// Sets the free space of the disk of replica `k`; `None`: unlimited.
    pub fn set_free_space(&mut self, k: usize, more_bytes: Option<u64>) {
        let disk = self.disk(k);
        if self.storage.watches_space() {
            disk.tell_room();
        }
        let held: u64 = files(disk).map(|(_, bytes)| bytes.len() as u64).sum();
        disk.set_capacity(more_bytes.map(|more| held + more));
    }

    /// No sync of replica `k` ends before `time` has passed.
    pub fn stall_disk(&mut self, k: usize, time: Duration) {
        self.replicas[k].machine.stall_until(self.kernel.now() + time);
    }

    /// Replica `k`, which is down, gets an empty disk.
    pub fn wipe_disk(&mut self, k: usize) {
        self.replicas[k].replace_disk(&DiskImage(Vec::new()));
    }

    /// Replaces the data on the disk of replica `k`, which is down.
    pub fn restore_disk(&mut self, k: usize, image: &DiskImage) {
        self.invariants.on_old_disk(&self.replicas, k);
        self.replicas[k].replace_disk(image);
    }

    /// Flips bits in the runs of replica `k`, if it has any. `place` decides which.
    pub fn flip_bits_of_runs(&mut self, k: usize, bits: u64, place: u64) {
        let (disk, mut random) = (self.disk(k), SplitMix::new(place));
        let runs = files(disk).filter(|(path, bytes)| is_run(path) && !bytes.is_empty());
        let runs: Vec<_> = runs.map(|(path, bytes)| (path, bytes.len())).collect();
        (0..bits).for_each(|_| flip_bit(disk, &runs, &mut random));
    }

    /// Flips a bit in the written part of one segment of the hint logs of replica `k`, if it has any.
    pub(crate) fn flip_bit_of_hints(&mut self, k: usize) {
        let disk = self.disk(k).clone();
        flip_bit(&disk, &hint_segments(&disk), self.replicas[k].machine.random());
    }

    /// After a failed start: restores the power, if it was lost. Whether it was.
    pub fn restore_power(&mut self, k: usize) -> bool {
        let disk = self.disk(k);
        let was_off = disk.is_powered_off();
        if was_off {
            disk.cut_power();
        } else {
            disk.kill();
        }
        was_off
    }

    /// Ends all faults of this disk, also planned ones. A power loss that has happened is handled now, not at the next
    /// write.
    pub fn clear_disk_faults(&mut self, k: usize) {
        self.in_process(k, |_, host| host.detect_power_loss());
        self.replicas[k].machine.clear_faults();
    }

    /// Replicas that lost power at a planned operation or point since the last call.
    pub fn take_power_losses(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.incidents.power_losses)
    }

    /// Replicas whose log has failed since the last call.
    pub fn take_failed(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.incidents.log_failures)
    }

    /// What has happened to the replicas' data since the last call.
    pub(crate) fn take_disk_events(&mut self) -> Vec<(usize, DiskEvent)> {
        std::mem::take(&mut self.incidents.disk_events)
    }
}

fn pairs<'a>(left: &'a [usize], right: &'a [usize]) -> impl Iterator<Item = (usize, usize)> + 'a {
    left.iter().flat_map(|a| right.iter().map(move |b| (*a, *b)))
}
