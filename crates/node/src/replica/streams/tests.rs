//! One shard with a store on a simulated disk, and a peer that asks it for changed keys.

use std::path::Path;
use std::sync::Arc;

use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy};
use quorate_membership::{PartitionSet, Topology};
use quorate_ring::{Member, Ring};
use quorate_store::disk::{self, Identity, OpenOptions, Opened};
use quorate_store::{Changes, MemoryLimits, record_digest};
use quorate_types::{
    ClusterId, DiskId, Generation, NodeId, Now, PARTITIONS, PartitionId, Record, Token, TruncationMark,
    Version,
};
use quorate_wal::{Maintenance, Options, testkit::SimIo};

use super::*;
use crate::clock::Clock;
use crate::counters::NodeCounters;
use crate::cross_shard::ActiveTopology;
use crate::effects::Effects;
use crate::peers::Peers;
use crate::report::Report;
use crate::topology::ShardTopology;

const KEYSPACE: KeyspaceId = KeyspaceId(1);
const NODE: NodeId = NodeId(1);
const SEED: u64 = 7;
const LINK: LinkId = LinkId(5);

struct Replica {
    io: Arc<SimIo>,
    disk: Opened,
    config: ShardConfig,
    topology: ShardTopology,
    streams: Streams,
    counters: NodeCounters,
    now: Mono,
    stream: u64,
    /// The next request of that stream.
    request: ChangesRequest,
    first_position: Option<Position>,
}

/// A topology in which `holder` has the only copy of every partition.
fn held_by(holder: NodeId) -> ActiveTopology {
    let ring = Arc::new(Ring::build(SEED, &[Member::new(holder, 1.0, None)], &[(KEYSPACE, 1)]).unwrap());
    let policy = KeyspacePolicy { n: 1, ..KeyspacePolicy::default() };
    ActiveTopology::fixed(Arc::new(Topology::unnamed(ring, &[(KEYSPACE, policy)].into())))
}

fn partition(key: &str) -> PartitionId {
    Token::of(key.as_bytes(), SEED).partition()
}

fn put(time: u64) -> Record {
    Record::put(Version::new(Timestamp(time), NODE), vec![7; 300], None)
}

fn keys(pages: &[ChangedKeys]) -> Vec<&str> {
    pages.iter().flat_map(|page| &page.keys).map(|changed| str::from_utf8(&changed.key).unwrap()).collect()
}

fn unvouched(pages: &[ChangedKeys]) -> Vec<PartitionId> {
    pages.iter().flat_map(|page| &page.coverage).flat_map(|coverage| coverage.unvouched.clone()).collect()
}

impl Replica {
    fn new() -> Replica {
        Replica::open(Arc::new(SimIo::new(1)), 1)
    }

    /// The first of so many `shards`.
    fn open(io: Arc<SimIo>, shards: usize) -> Replica {
        let dir = Path::new("/data");
        let identity =
            Identity { cluster: ClusterId(1), cluster_name: "c".into(), node: NODE, node_name: "n1".into() };
        let wal = Options::new(disk::wal_dir(dir)).segment_bytes(1 << 20).maintenance(Maintenance::Inline);
        let options = OpenOptions { identity, shards, hash_seed: SEED, wal };
        let disk = disk::open_lazily(io.clone(), dir, options, None, 1_000).unwrap();
        let config = ShardConfig::new(CoordinatorConfig::new(NODE), Generation(1), 0, shards);
        let (topology, streams) =
            (ShardTopology::new(&config, held_by(NODE)), Streams::new(&config, &disk.stores[0]));
        let request = ChangesRequest {
            sequence: 0,
            keyspace: KEYSPACE,
            filter: WatchFilter::Prefix("a".into()),
            since: Since::Now,
            page: None,
            bytes_max: 1_000,
            wait_ms: 5_000,
        };
        let counters = NodeCounters::default();
        Replica {
            io,
            disk,
            config,
            topology,
            streams,
            counters,
            now: Mono(1),
            stream: 0,
            request,
            first_position: None,
        }
    }

    fn restart(self, shards: usize) -> Replica {
        drop(self.disk);
        Replica::open(self.io, shards)
    }

    fn store(&mut self) -> &mut Store {
        &mut self.disk.stores[0]
    }

    fn write(&mut self, key: &str, record: &Record) {
        self.store()
            .apply(KEYSPACE, Token::of(key.as_bytes(), SEED), key.as_bytes(), record)
            .ready()
            .unwrap();
    }

    /// Writes so many matching keys, and returns them in the order of pages.
    fn write_many(&mut self, count: usize) -> Vec<String> {
        let mut all: Vec<_> = (0..count).map(|number| format!("a{number}")).collect();
        all.sort_by_key(|key| Token::of(key.as_bytes(), SEED));
        for key in &all {
            self.write(key, &put(5));
        }
        all
    }

    fn delete_and_purge(&mut self, key: &str) {
        self.write(key, &Record::tombstone(Version::new(Timestamp(9), NODE)));
        assert_eq!(self.store().purge(KEYSPACE, partition(key), Timestamp(9)), 1);
    }

    /// Publishes a checkpoint, and returns the position after it.
    fn checkpoint(&mut self) -> Position {
        let Opened { stores, checkpoints, wal, .. } = &mut self.disk;
        checkpoints.add(stores[0].take_changes(Changes::default()), wal.last_lsn(), Timestamp(0));
        checkpoints.write(wal).unwrap();
        stores[0].set_runs(checkpoints.runs().clone());
        Position {
            disk: stores[0].start_id().into(),
            checkpoint: checkpoints.runs().checkpoint(),
            epoch: self.topology.current().epoch(),
        }
    }

    /// Runs a tick with one `event`, and returns the answers.
    fn tick(&mut self, event: impl FnOnce(&mut Streams, &mut Context)) -> Vec<Result<ChangedKeys, Refusal>> {
        let cx = &mut Context {
            now: Now { mono: self.now, wall_ms: 1 },
            config: &self.config,
            topology: &self.topology,
            peers: &mut Peers::new(&self.config, self.topology.current()),
            clock: &mut Clock::new(0, Generation(1), Timestamp(0), self.config.clock),
            report: &mut Report::default(),
            counters: &mut self.counters,
            outcomes: &mut [].into(),
            out: &mut Effects::new(),
        };
        event(&mut self.streams, cx);
        self.streams.poll(cx, &mut self.disk.stores[0]);
        let results = cx.out.sends.drain(..).map(|sent| match sent {
            (LINK, PeerMessage::Changed(reply)) => reply.result,
            other => panic!("{other:?}"),
        });
        results.collect()
    }

    /// Sends the next request, or a duplicate of the one that waits.
    fn ask(&mut self) -> Option<Result<ChangedKeys, Refusal>> {
        self.send(ChangesAsk::Next(Box::new(self.request.clone())))
    }

    fn send(&mut self, ask: ChangesAsk) -> Option<Result<ChangedKeys, Refusal>> {
        let stream = self.stream;
        let result = self.tick(|streams, cx| streams.on_ask(cx, Requester::Link(LINK), stream, ask)).pop()?;
        if let Ok(page) = &result {
            let first = *self.first_position.get_or_insert(page.position);
            self.request.sequence += 1;
            self.request.page.clone_from(&page.next);
            if page.next.is_none() {
                (self.request.since, self.first_position) = (Since::Position(first), None);
            }
        }
        Some(result)
    }

    /// The remaining pages of a pass that does not wait.
    fn pass(&mut self) -> Vec<ChangedKeys> {
        let mut pages = Vec::new();
        while pages.is_empty() || self.request.page.is_some() {
            pages.push(self.ask().unwrap().unwrap());
        }
        pages
    }

    /// Whether a new stream is refused as that of another cluster.
    fn refuses(&mut self, since: Position) -> bool {
        self.begin_stream(since);
        matches!(self.ask(), Some(Err(Refusal::CursorForeign)))
    }

    fn begin_stream(&mut self, since: Position) {
        (self.stream, self.request.sequence, self.request.since) =
            (self.stream + 1, 0, Since::Position(since));
    }

    /// The first pass of a new stream.
    fn resume(&mut self, since: Position) -> Vec<ChangedKeys> {
        self.begin_stream(since);
        self.pass()
    }
}

#[test]
fn a_pass_reports_the_matching_keys_that_arrived_later_whatever_their_versions() {
    let mut replica = Replica::new();
    replica.write("a-early", &put(5));
    let position = replica.checkpoint();
    replica.write("a-late", &put(1));
    replica.write("b", &put(6));
    assert_eq!(keys(&replica.resume(position)), ["a-late"]);
    for (key, reported) in [("a-late", 1), ("a-early", 0), ("a", 0)] {
        replica.request.filter = WatchFilter::Key(key.into());
        let page = replica.resume(position).remove(0);
        assert_eq!((page.keys.len(), page.coverage.unwrap().vouched), (reported, vec![partition(key)]));
    }
}

#[test]
fn compressed_and_evicted_values_are_reported_with_their_digests() {
    for bytes_max in [usize::MAX, 0] {
        let mut replica = Replica::new();
        replica.store().set_compressed(&[KEYSPACE]);
        let position = replica.checkpoint();
        replica.write("a", &put(5));
        replica.checkpoint();
        replica.store().set_limits(MemoryLimits { bytes_max, ..MemoryLimits::default() });
        while replica.store().evict(1_000) {}
        assert!(replica.store().view(KEYSPACE, Token::of(b"a", SEED), b"a").ready().is_none());
        let changed = replica.resume(position).remove(0).keys.remove(0);
        assert_eq!((changed.digest, changed.value_bytes), (record_digest(b"a", put(5).view()) as u64, 300));
    }
}

#[test]
fn an_idle_stream_waits_and_gets_a_new_position_without_a_pass() {
    let mut replica = Replica::new();
    replica.pass();
    assert_eq!(replica.ask(), None);
    let position = replica.checkpoint();
    let empty = ChangedKeys { position, mark: None, keys: Vec::new(), next: None, coverage: None };
    assert_eq!(replica.ask(), Some(Ok(empty.clone())));
    replica.write("b", &put(5));
    let empty = ChangedKeys { position: replica.checkpoint(), ..empty };
    assert_eq!(replica.ask(), None);
    replica.now = replica.streams.next_timer().unwrap();
    assert_eq!((replica.now.since(Mono(1)).as_secs(), replica.ask()), (5, Some(Ok(empty.clone()))));
    assert_eq!((replica.ask(), replica.send(ChangesAsk::Hurry)), (None, Some(Ok(empty))));
    assert_eq!(replica.counters.watch_passes, 1);
}

#[test]
fn the_checkpoint_after_a_change_is_reported_at_once_only_for_a_prefix() {
    for (filter, is_reported) in
        [(WatchFilter::Prefix("a".into()), true), (WatchFilter::Key("a".into()), false)]
    {
        let mut replica = Replica::new();
        replica.request.filter = filter;
        replica.pass();
        replica.checkpoint();
        replica.write("a", &put(5));
        assert_eq!(keys(&replica.pass()), ["a"]);
        replica.checkpoint();
        assert_eq!(replica.ask().is_some(), is_reported);
    }
}

#[test]
fn a_waiting_stream_gets_a_change_even_if_it_is_purged_at_once() {
    let mut replica = Replica::new();
    replica.pass();
    assert_eq!(replica.ask(), None);
    replica.delete_and_purge("a");
    let pages = replica.pass();
    assert_eq!((keys(&pages), pages[0].keys[0].digest, &pages[0].coverage), (vec!["a"], 0, &None));
}

#[test]
fn pages_have_each_key_and_partition_once_even_if_the_set_overflows_or_expires() {
    for (set_bytes_max, pause, overflows) in
        [(1 << 20, Duration::ZERO, 0), (100, Duration::ZERO, 1), (1 << 20, IDLE_MAX, 0)]
    {
        let mut replica = Replica::new();
        replica.config.watches.watch_set_bytes_max = set_bytes_max;
        replica.pass();
        let all = replica.write_many(1_000);
        let mut pages = vec![replica.ask().unwrap().unwrap()];
        replica.now = replica.now + pause;
        replica.tick(|_, _| {});
        assert_eq!(replica.streams.len(), usize::from(pause.is_zero()));
        pages.extend(replica.pass());
        assert_eq!(keys(&pages), all);
        assert!(pages.iter().all(|page| page.keys.len() < 20));
        assert!(pages.into_iter().flat_map(|page| page.coverage.unwrap().vouched).eq(PartitionId::all()));
        assert_eq!(replica.counters.hits[Limit::WatchSetBytes], overflows);
    }
}

#[test]
fn a_key_that_changes_behind_a_pass_is_in_the_next_one() {
    let mut replica = Replica::new();
    let all = replica.write_many(50);
    replica.request.since = Since::Beginning;
    replica.ask();
    replica.write(&all[0], &put(6));
    replica.checkpoint();
    replica.pass();
    assert_eq!(keys(&replica.pass()), all[..1]);
}

#[test]
fn a_tick_examines_a_bounded_number_of_records_and_skips_unchanged_buckets() {
    let mut replica = Replica::new();
    replica.write_many(TICK_WORK);
    let position = replica.checkpoint();
    assert_eq!(replica.resume(position).len(), 1);
    let request = ChangesRequest {
        since: Since::Beginning,
        filter: WatchFilter::Prefix("b".into()),
        ..replica.request.clone()
    };
    let pages = replica.tick(|streams, cx| {
        (10..12).for_each(|stream| streams.on_request(cx, (Requester::Link(LINK), stream), request.clone()));
    });
    assert!(matches!(pages[..], [Ok(ChangedKeys { next: Some(_), .. })]), "{pages:?}");
    assert_eq!((replica.streams.next_timer(), replica.tick(|_, _| {})), (Some(replica.now), pages));
}

#[test]
fn a_purged_change_is_not_vouched_for_even_after_a_restart_with_more_shards() {
    let mut replica = Replica::new();
    let mut own = (0..99).map(|number| format!("a{number}")).filter(|key| partition(key).shard(2) == 0);
    let (deleted, written) = (own.next().unwrap(), own.next().unwrap());
    // The second purge up to the same time does not change the marks of the bucket.
    replica.delete_and_purge(&deleted);
    let before = replica.checkpoint();
    replica.delete_and_purge(&deleted);
    replica.write(&written, &put(10));
    let after = replica.checkpoint();
    let check = |replica: &mut Replica| {
        let (older, newer) = (replica.resume(before), replica.resume(after));
        assert_eq!((keys(&older), unvouched(&older)), (vec![&written[..]], vec![partition(&deleted)]));
        assert_eq!((keys(&newer), unvouched(&newer)), (vec![], vec![]));
    };
    check(&mut replica);
    replica = replica.restart(2);
    assert_eq!(replica.ask(), Some(Err(Refusal::CatchingUp)));
    replica.store().finish_fetches().unwrap();
    check(&mut replica);
}

#[test]
fn a_position_of_another_disk_gets_all_keys_and_no_guarantee_and_one_from_the_future_is_refused() {
    let mut replica = Replica::new();
    replica.write("a", &put(5));
    let own = replica.checkpoint();
    let pages = replica.resume(Position { disk: 1 << 32, ..own });
    assert_eq!((keys(&pages), unvouched(&pages).len()), (vec!["a"], PARTITIONS));
    assert!(replica.refuses(Position { checkpoint: 2, ..own }));
}

#[test]
fn a_disk_that_has_gone_back_knows_no_later_position_but_those_of_its_earlier_starts() {
    let mut replica = Replica::new();
    replica.write("a", &put(5));
    // Release 0.3.0 gives out such a position at any start.
    let first = replica.checkpoint();
    assert_eq!(first.disk, 0);
    let io = replica.io.clone();
    let snapshot: Vec<_> = io.paths().into_iter().filter_map(|it| Some((io.contents(&it)?, it))).collect();
    let of_same_start = replica.checkpoint();
    replica = replica.restart(1);
    let of_next_start = replica.checkpoint();
    drop(replica);
    io.paths().iter().for_each(|path| io.vanish(path));
    for (bytes, path) in snapshot {
        io.set_contents(&path, bytes);
    }
    replica = Replica::open(io, 1);
    replica.store().finish_fetches().unwrap();
    let [.., last] = [(); 3].map(|()| replica.checkpoint());
    assert!(last.checkpoint > of_next_start.checkpoint);
    replica = replica.restart(1);
    replica.store().finish_fetches().unwrap();
    assert_eq!([first, last].map(|it| unvouched(&replica.resume(it)).len()), [0, 0]);
    assert!(replica.refuses(of_same_start) && replica.refuses(of_next_start));
}

#[test]
fn with_an_unsynced_log_no_position_from_before_the_start_is_vouched_for() {
    let mut replica = Replica::new();
    let before = replica.checkpoint();
    replica.config.syncs_every_write = false;
    replica.streams = Streams::new(&replica.config, &replica.disk.stores[0]);
    let after = replica.checkpoint();
    assert_eq!([before, after].map(|position| unvouched(&replica.resume(position)).len()), [PARTITIONS, 0]);
}

#[test]
fn a_partition_is_reported_only_once_it_has_moved_here_and_then_in_full() {
    let mut replica = Replica::new();
    replica.topology.replace(held_by(NodeId(2)));
    replica.pass();
    replica.write("a", &put(5));
    replica.delete_and_purge("b");
    let position = replica.checkpoint();
    assert!(keys(&replica.pass()).is_empty());
    let mut moved = held_by(NODE).topology.view().clone();
    (moved.epoch, moved.lineage) = (position.epoch + 1, vec![1]);
    moved.members[0].disk = Some(DiskId(0));
    replica.topology.replace(ActiveTopology::fixed(Arc::new(Topology::of_view(moved, None).unwrap())));
    replica.tick(|streams, cx| streams.on_new_epoch(cx));
    let pages = replica.pass();
    assert_eq!((keys(&pages), unvouched(&pages)), (vec!["a"], vec![partition("b")]));
}

#[test]
fn an_incomplete_partition_stops_the_watches_that_include_it() {
    let mut replica = Replica::new();
    let behind = Arc::new(PartitionSet::from_iter([partition("b")]));
    replica.topology.replace(ActiveTopology { behind, ..held_by(NODE) });
    assert_eq!(replica.ask(), Some(Err(Refusal::CatchingUp)));
    for (key, refusal) in [("b", Some(Refusal::CatchingUp)), ("a", None)] {
        replica.request.filter = WatchFilter::Key(key.into());
        assert_eq!(replica.ask().unwrap().err(), refusal);
    }
}

#[test]
fn a_truncation_between_two_requests_is_reported_without_waiting() {
    let (mut replica, mark) = (Replica::new(), TruncationMark(Timestamp(6)));
    replica.pass();
    let _ = replica.store().truncate(KEYSPACE, mark);
    replica.streams.wake_all(replica.now);
    assert_eq!((replica.pass()[0].mark, replica.ask()), (Some(mark), None));
}

#[test]
fn memory_is_limited_and_is_freed_with_the_link() {
    let mut replica = Replica::new();
    replica.config.watches.watch_streams_bytes_max = 2 * STREAM_BYTES + 6;
    replica.config.watches.watch_sets_bytes_max = 60;
    let position = replica.checkpoint();
    replica.resume(position);
    replica.resume(position);
    replica.write("a", &put(5));
    replica.stream += 1;
    assert_eq!(replica.ask(), Some(Err(Refusal::overloaded(Limit::WatchStreamsBytes))));
    assert_eq!(
        (replica.counters.hits[Limit::WatchStreamsBytes], replica.counters.hits[Limit::WatchSetsBytes]),
        (1, 1)
    );
    replica.tick(|streams, _| streams.on_link_down(LINK));
    assert_eq!((replica.streams.bytes(), replica.streams.next_timer()), (0, None));
    assert!(replica.store().journal_mut().is_none());
}

#[test]
fn a_pass_in_an_ordered_keyspace_gives_the_same_pages_and_examines_only_keys_near_the_prefix() {
    let [(plain, examined_plain), (ordered, examined)] = [&[][..], &[KEYSPACE]].map(|ordered| {
        let mut replica = Replica::new();
        replica.store().set_ordered(ordered);
        replica.write("a-early", &put(5));
        let position = replica.checkpoint();
        let matching = replica.write_many(60);
        (0..2_000).for_each(|number| replica.write(&format!("b{number}"), &put(5)));
        while replica.store().continue_indexing() {}
        let before = replica.store().records_examined();
        let pages = replica.resume(position);
        assert_eq!(keys(&pages), matching);
        (pages, replica.store().records_examined() - before)
    });
    assert!(plain.len() > 1 && ordered == plain);
    assert!(examined < examined_plain / 4, "{examined} of {examined_plain}");
}

#[test]
fn a_search_of_the_index_that_finds_too_many_keys_counts_for_the_work_of_a_tick() {
    let mut replica = Replica::new();
    replica.store().set_ordered(&[KEYSPACE]);
    replica.write_many(TICK_WORK + 1);
    let request = ChangesRequest { since: Since::Beginning, ..replica.request.clone() };
    let pages = replica.tick(|streams, cx| {
        for stream in 10..12 + TURN_TICKS as u64 {
            streams.on_request(cx, (Requester::Link(LINK), stream), request.clone());
        }
    });
    assert_eq!(pages.len(), 1);
}
