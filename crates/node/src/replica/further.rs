//! Fills a page from the store, and reads the further partitions of a scan after it.
//!
//! A further partition is returned whole or not at all, and the replica stops at the first one that it can't return at once.
//! The scan later asks for that one as a first partition, which may wait for the disk, be cut into pages, or be refused.

use quorate_coordinator::PageAsk;
use quorate_store::{Access, Bounds, ListedValues, LostValue, Page, ScanBudget, Store};
use quorate_types::{BucketId, KeyspaceId, PartitionId, mutant};
use quorate_wire::{IfBehind, PageResult, ScanContent};

use crate::context::Context;

/// The most keys of further partitions that one request compares with its prefix. It bounds how long other requests wait.
const KEYS_EXAMINED_MAX: usize = 8_192;

fn listed_values(cx: &Context, ask: &PageAsk) -> ListedValues {
    mutant!(scans::KeysAreRecords => return ListedValues::All);
    if ask.scope.as_ref().is_none_or(|scope| scope.content != ScanContent::Keys) {
        ListedValues::All
    } else {
        values_of_listed_keys(cx, ask.keyspace)
    }
}

/// The values that a page needs although only its keys are wanted.
pub(super) fn values_of_listed_keys(cx: &Context, keyspace: KeyspaceId) -> ListedValues {
    if cx.topology.is_serial(keyspace) { ListedValues::PossibleHeads } else { ListedValues::None }
}

/// The page of the first partition of `ask`. Only one with values may have to wait for the disk.
pub(super) fn fill_page(cx: &Context, store: &mut Store, ask: &PageAsk) -> Access<Result<Page, LostValue>> {
    let mut bounds = Bounds::new(ask.start.as_deref(), ask.limit as usize, ask.bytes_max as usize);
    bounds.prefix = ask.scope.as_ref().map_or(&[][..], |scope| &scope.prefix);
    bounds.values = listed_values(cx, ask);
    store.get_page_of_scan(BucketId { keyspace: ask.keyspace, partition: ask.partition }, bounds)
}

/// The reply to `ask`, whose first partition has this page.
pub(super) fn with_further(cx: &Context, store: &Store, ask: &PageAsk, page: Page) -> PageResult {
    let Page { entries, done } = page;
    let Some(scope) = ask.scope.as_ref().filter(|scope| done && !scope.further.is_empty()) else {
        return PageResult::Page { entries, done };
    };
    let placement = cx.topology.current().keyspace(ask.keyspace);
    let is_readable = |partition: &PartitionId| {
        let mut if_behind = IfBehind::Refuse;
        mutant!(scans::ReadsIncomplete => if_behind = IfBehind::Answer);
        placement.as_ref().is_some_and(|it| it.is_held_by(*partition, cx.config.node))
            && store.is_loaded(*partition)
            && cx
                .topology
                .check_read(BucketId { keyspace: ask.keyspace, partition: *partition }, if_behind)
                .is_ok()
    };
    let mut budget =
        ScanBudget::after(&entries, ask.limit as usize, ask.bytes_max as usize, KEYS_EXAMINED_MAX);
    let values = listed_values(cx, ask);
    let further = scope.further.iter().copied().take_while(is_readable).map_while(|partition| {
        store.scan_bucket(BucketId { keyspace: ask.keyspace, partition }, &scope.prefix, &mut budget, values)
    });
    PageResult::WithFurther { entries, further: further.collect() }
}
