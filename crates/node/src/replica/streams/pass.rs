//! Makes one page of changed keys, from the store or from the set of a stream.
//!
//! A page *vouches* for a partition if no key can have disappeared from it without a report:
//!
//! | the request's position | reported | vouched for |
//! |---|---|---|
//! | is from a time when this disk held the partition | later changes | unless a later change was purged |
//! | is from before the partition moved here, or there is none | all keys | unless anything was ever purged |
//! | is of another disk, or this one has gone back since | all keys | never, because that disk may have had other keys |
//!
//! A page from a set vouches for all partitions, because a purge removes no key from the set.

use bytes::Bytes;
use quorate_store::{Held, History, Store};
use quorate_types::{BucketId, KeyRange, PartitionId, Token, mutant};
use quorate_wire::{
    ChangedKey, ChangedKeys, ChangesRequest, Coverage, NextPage, Position, Since, WatchFilter,
};

use super::holdings::Holdings;
use super::key_sets::KeySets;

/// The limit on a page if the request allows more.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// A record with its token and key.
type Found<'a> = (Token, &'a [u8], Held<'a>);

/// What a page is made from.
pub(super) struct Pass<'a> {
    pub(super) store: &'a Store,
    pub(super) holdings: &'a Holdings,
    pub(super) request: &'a ChangesRequest,
    /// The current position of the shard.
    pub(super) position: Position,
    /// No position with an earlier checkpoint is vouched for.
    pub(super) horizon: u64,
    /// What [`is_own`] says about the request's position.
    pub(super) is_own: bool,
}

/// Whether the disk that is now at `position` has given out `since`, and still has all that it had then.
pub(super) fn is_own(store: &Store, position: Position, since: Since) -> bool {
    let Since::Position(since) = since else { return false };
    let (disk, is_of_disk) = (position.disk ^ u64::from(store.start_id()), since.has_disk_of(position));
    mutant!(watches::StartIgnored => return is_of_disk && since.checkpoint <= position.checkpoint);
    mutant!(watches::CursorIsTimestamp => return is_of_disk);
    is_of_disk && store.has_published((since.disk ^ disk) as u32, since.checkpoint)
}

/// The bytes that are left in a page. The first key always fits.
struct Room {
    used: usize,
    bytes_max: usize,
}

impl Room {
    fn take(&mut self, key: &[u8]) -> bool {
        let is_first = self.used == 0;
        self.used += ChangedKey::bytes_for(key);
        is_first || self.used <= self.bytes_max
    }
}

impl<'a> Pass<'a> {
    /// Moves the next keys of the set `id` into a page.
    pub(super) fn page_of_set<Id: Copy + Ord>(&self, sets: &mut KeySets<Id>, id: Id) -> ChangedKeys {
        let ((mut page, mut room), start) = (self.empty_page(), self.start());
        while let Some(first) = sets.first_from(id, &start) {
            if !room.take(&first.key) {
                page.next = Some(first);
                break;
            }
            sets.remove(id, &first);
            let NextPage { token, key } = first;
            if self.holdings.held_since(token.partition()).is_some() {
                let held = self.store.held(self.request.keyspace, token, &key);
                self.report(&mut page, key, held);
            }
        }
        if self.request.page.is_some() || page.next.is_some() {
            let end = page.next.as_ref().map(|next| next.token.partition());
            let partitions = self.partitions(start.token).map(|(partition, _)| partition);
            let vouched = partitions.take_while(|partition| end.is_none_or(|end| *partition < end)).collect();
            page.coverage = Some(Coverage { vouched, unvouched: Vec::new() });
        }
        page
    }

    /// As [`Pass::page_of_store`], if the keyspace is ordered and the shard has at most `keys_max` keys with the prefix.
    ///
    /// Pages go by tokens, because they vouch for whole partitions. So each would read all these keys again, and a pass over the
    /// buckets is cheaper if they are many. The keys that it has examined to find that out count as work too.
    pub(super) fn page_of_index(&self, keys_max: usize) -> (Option<ChangedKeys>, usize) {
        let ChangesRequest { keyspace, ref filter, since, .. } = *self.request;
        let WatchFilter::Prefix(prefix) = filter else { return (None, 0) };
        // An empty prefix matches all keys, so the index would spare none.
        if prefix.is_empty() || since == Since::Now || !self.store.is_all_indexed(keyspace) {
            return (None, 0);
        }
        let (range, mark) = (KeyRange::default().with_prefix(prefix), self.store.truncation(keyspace));
        let keys = self.store.keys_of_range(keyspace, &range).take(keys_max + 1);
        let mut found: Vec<_> = keys.collect();
        let examined = found.len();
        if examined > keys_max {
            return (None, examined);
        }
        found.retain(|(_, _, held)| mark.is_none_or(|mark| held.newest() > mark.version()));
        found.sort_unstable_by_key(|&(token, key, _)| (token, key));
        let (page, work) = self.page(Some(&found), usize::MAX);
        (Some(page), examined + work)
    }

    /// The next page of the store, and how many buckets and records were examined for it. It ends with the slice in
    /// which that number reaches `work_max`.
    pub(super) fn page_of_store(&self, work_max: usize) -> (ChangedKeys, usize) {
        self.page(None, work_max)
    }

    /// `indexed` has all matching records in the order of their tokens. Without it, they are searched in the buckets.
    fn page(&self, indexed: Option<&[Found<'a>]>, work_max: usize) -> (ChangedKeys, usize) {
        let ((mut page, mut room), start) = (self.empty_page(), self.start());
        let (mut coverage, mut found, mut work) = (Coverage::default(), Vec::new(), 0);
        'page: for (partition, held_since) in self.partitions(start.token) {
            if work >= work_max {
                page.next = Some(NextPage { token: partition.first_token(), key: Bytes::new() });
                break;
            }
            let history = self.store.history(BucketId { keyspace: self.request.keyspace, partition });
            let (from, checkpoint) =
                (start.token.max(partition.first_token()), self.reported_after(held_since));
            let (examined, rest) = match (indexed, history) {
                (Some(all), _) => {
                    let later = all[all.partition_point(|(token, ..)| *token < from)..].iter();
                    let within = later.take_while(|(token, ..)| token.partition() == partition);
                    found.extend(within.filter(|(.., held)| held.has_changed_after(checkpoint)));
                    (0, None)
                }
                (None, Some(history)) => self.find(history, from, checkpoint, work_max - work, &mut found),
                (None, None) => (0, None),
            };
            work += 1 + examined;
            found.retain(|&(token, key, _)| (token, key) >= (start.token, &start.key[..]));
            found.sort_unstable_by_key(|&(token, key, _)| (token, key));
            for (token, key, held) in found.drain(..) {
                let key = Bytes::copy_from_slice(key);
                if !room.take(&key) {
                    page.next = Some(NextPage { token, key });
                    break 'page;
                }
                self.report(&mut page, key, Some(held));
            }
            if let Some(token) = rest {
                page.next = Some(NextPage { token, key: Bytes::new() });
                break;
            }
            let list = if self.vouches(history, held_since) {
                &mut coverage.vouched
            } else {
                &mut coverage.unvouched
            };
            list.push(partition);
        }
        (ChangedKeys { coverage: Some(coverage), ..page }, work)
    }

    /// The checkpoint after which the changes of a partition are reported.
    fn reported_after(&self, mut held_since: u64) -> u64 {
        mutant!(watches::NewBucketNotListed => held_since = 0);
        mutant!(watches::CursorIsTimestamp if self.request.since != Since::Now => return 0);
        match self.request.since {
            Since::Now => u64::MAX,
            Since::Position(since) if self.is_own && since.epoch >= held_since => since.checkpoint,
            Since::Position(_) | Since::Beginning => 0,
        }
    }

    fn vouches(&self, history: Option<History<'_>>, mut held_since: u64) -> bool {
        mutant!(watches::PullKeepsFloor => held_since = 0);
        match self.request.since {
            Since::Now => true,
            Since::Position(since) if !self.is_own || since.checkpoint < self.horizon => false,
            Since::Position(since) if since.epoch >= held_since => {
                history.is_none_or(|history| history.is_complete_after(since.checkpoint))
            }
            Since::Position(_) | Since::Beginning => history.is_none_or(History::is_complete),
        }
    }

    /// Whether the request's position is of this disk, which has since been replaced by an older copy of itself.
    pub(super) fn has_gone_back(&self) -> bool {
        matches!(self.request.since, Since::Position(since) if since.has_disk_of(self.position) && !self.is_own)
    }

    /// Adds the matching records of a bucket that changed after `checkpoint` to `found`. See [`History::changes_from`].
    fn find(
        &self,
        history: History<'a>,
        from: Token,
        checkpoint: u64,
        work_max: usize,
        found: &mut Vec<Found<'a>>,
    ) -> (usize, Option<Token>) {
        match &self.request.filter {
            WatchFilter::Key(key) => {
                let token = self.token(key);
                let held = self.store.held(self.request.keyspace, token, key);
                found.extend(
                    held.filter(|held| held.has_changed_after(checkpoint))
                        .map(|held| (token, &key[..], held)),
                );
                (1, None)
            }
            WatchFilter::Prefix(prefix) => history.changes_from(from, checkpoint, work_max, |key, held| {
                if key.starts_with(prefix) {
                    found.push((self.token(key), key, held));
                }
            }),
        }
    }

    fn report(&self, page: &mut ChangedKeys, key: Bytes, held: Option<Held<'_>>) {
        if let (Since::Position(since), Some(held)) = (self.request.since, held) {
            mutant!(watches::CursorIsTimestamp if held.newest().timestamp.0 <= since.checkpoint => return);
            mutant!(watches::ExpiryChangeDropped if held.newest() != held.version() => return);
        }
        let digest_of = |held| self.store.held_digest(self.request.keyspace, self.token(&key), &key, held);
        let (digest, value_bytes) =
            held.map_or((0, 0), |held| (digest_of(held) as u64, held.value_bytes() as u32));
        page.keys.push(ChangedKey { key, digest, value_bytes });
    }

    /// The partitions of the filter that the shard holds, from that of `start` on.
    fn partitions(&self, start: Token) -> impl Iterator<Item = (PartitionId, u64)> {
        let only = match &self.request.filter {
            WatchFilter::Key(key) => Some(self.token(key).partition()),
            WatchFilter::Prefix(_) => None,
        };
        let all = self.holdings.starting_at(only.unwrap_or(start.partition()));
        all.take_while(move |(partition, _)| only.is_none_or(|only| only == *partition))
    }

    fn start(&self) -> NextPage {
        self.request.page.clone().unwrap_or(NextPage { token: Token(0), key: Bytes::new() })
    }

    fn empty_page(&self) -> (ChangedKeys, Room) {
        let mark = self.store.truncation(self.request.keyspace);
        let page =
            ChangedKeys { position: self.position, mark, keys: Vec::new(), next: None, coverage: None };
        (page, Room { used: 0, bytes_max: PAGE_BYTES_MAX.min(self.request.bytes_max as usize) })
    }

    fn token(&self, key: &[u8]) -> Token {
        Token::of(key, self.store.config().hash_seed)
    }
}
