//! Reads the further partitions of a scan, after the page of its first partition.
//!
//! A further partition is returned whole or not at all, and the replica stops at the first one that it can't return at once.
//! The scan later asks for that one as a first partition, which may wait for the disk, be cut into pages, or be refused.

use quorate_coordinator::{IfBehind, PageAsk};
use quorate_store::{Page, ScanBudget, Store};
use quorate_types::{BucketId, PartitionId, mutant};
use quorate_wire::PageResult;

use crate::context::Context;

/// The most keys of further partitions that one request compares with its prefix. It bounds how long other requests wait.
const KEYS_EXAMINED_MAX: usize = 8_192;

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
            && cx.topology.check_readable(*partition, if_behind).is_ok()
    };
    let mut budget =
        ScanBudget::after(&entries, ask.limit as usize, ask.bytes_max as usize, KEYS_EXAMINED_MAX);
    let further = scope.further.iter().copied().take_while(is_readable).map_while(|partition| {
        store.scan_bucket(BucketId { keyspace: ask.keyspace, partition }, &scope.prefix, &mut budget)
    });
    PageResult::WithFurther { entries, further: further.collect() }
}
