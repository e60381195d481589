//! Backs up what a run has left, and restores it after a new node has joined and all keyspaces were truncated.
//!
//! The nodes that were no members at the backup start with their old disks, before or after the restored ones. Only replies are
//! judged: every key has the values that it had at the backup, writes succeed again, and no old disk changes either.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::Level;
use quorate_wire::{Admin, Capacity, Change, NodeSettings, RequestBody};

use crate::cluster::{Cluster, node_id, put_body};
use crate::pairs::Feature;
use crate::random::{Stream, Streams, pick};
use crate::run::context::Context;
use crate::run::recorder::Key;
use crate::run::retry::{is_applied, is_written, repeat};
use crate::run::watches::{Watchers, read_by};
use crate::run::{ranges, transactions};

/// The time between two attempts of a request.
const PAUSE: Duration = Duration::from_millis(500);
/// Longest virtual time until the restored nodes have compared their copies, with the smallest limits that plans have.
const CATCH_UP_MAX: Duration = Duration::from_mins(5);

/// The values of a key, each with the time at which it expires.
pub(in crate::run) type Values = Vec<(Bytes, Option<u64>)>;

pub(super) fn check(cx: &mut Context<'_>, watchers: &mut Watchers) {
    let failed = back_up_and_restore(cx, watchers).err();
    for what in failed.into_iter().chain(cx.cluster.violations().to_vec()) {
        cx.fail(format!("in the restore of a backup, {what}"));
    }
}

fn back_up_and_restore(cx: &mut Context<'_>, watchers: &mut Watchers) -> Result<(), String> {
    let streams = Streams::new(cx.plan.seed);
    let mut draw = streams.stream("restore", &[]);
    let is_member = |k: &usize| cx.cluster.topology().voters().contains(&node_id(*k));
    let (members, mut others): (Vec<_>, Vec<_>) = (1..=cx.plan.cluster.nodes).partition(is_member);
    let mut expected = vec![put(cx, members[0], "before-the-backup")?];
    expected.extend(read_keys(cx, members[0])?);
    let deleted = put(cx, members[0], "deleted-before-the-backup")?.0;
    delete(&mut cx.cluster, members[0], &deleted)?;
    expected.push((deleted, Vec::new()));
    let skipped = purge_without_a_member(cx, members[0], &mut expected)?;
    let (cluster, saved) = (&mut cx.cluster, || members.iter().filter(|k| Some(**k) != skipped));
    saved().try_for_each(|k| cluster.back_up(*k)).map_err(|why| format!("the backup fails: {why}"))?;
    if let Some(k) = skipped {
        cluster.restart(k);
    }

    others.push(join_and_truncate(cluster, members[0], streams)?);
    expected.push((put(cx, members[0], "after-the-backup")?.0, Vec::new()));
    let cluster = &mut cx.cluster;
    members.iter().chain(&others).for_each(|k| cluster.kill(*k));
    saved()
        .try_for_each(|k| cluster.restore_backup(*k))
        .map_err(|why| format!("the restore fails: {why}"))?;
    if let Some(k) = skipped {
        cluster.wipe_disk(k);
        if draw.one_in(2) {
            overlook_later_member(cluster, &members, k, others[others.len() - 1]);
        }
    }

    let (early, late): (Vec<usize>, Vec<usize>) = others.iter().partition(|_| draw.one_in(2));
    // An empty node takes the topology of the first node that reaches it, so that must be a restored one.
    let order = if skipped.is_some() { [&members, &early] } else { [&early, &members] };
    for nodes in order {
        start(cluster, nodes, &mut draw);
    }
    let is_complete = |cluster: &Cluster| {
        let mut actives = members.iter().map(|k| cluster.active_topology(*k));
        actives.all(|active| active.behind.is_empty() && active.topology.aside().is_none())
    };
    cluster.run_until("the copies are complete", CATCH_UP_MAX, is_complete)?;
    for &k in &members {
        expected.push(put(cx, k, &format!("after-the-restore-{k}"))?);
    }
    start(&mut cx.cluster, &late, &mut draw);
    cx.cluster.run_for(Duration::from_secs(2));
    check_values(cx, &members, expected)?;
    ranges::end::check_through(cx, &members)?;
    watchers.check_after_restore(cx, members[0]);
    cx.count("backup restored");
    cx.add("backup without a member restored", skipped.is_some().into());
    let started_early = if skipped.is_some() { 0 } else { early.len() as u64 };
    cx.add("old disk started before the restored ones", started_early);
    Ok(())
}

/// If the plan allows it, deletes and purges a key that a member other than `by` keeps, because it is set aside or gets an older
/// disk. Returns that member, stopped, if the backup leaves it out.
fn purge_without_a_member(
    cx: &mut Context<'_>,
    by: usize,
    expected: &mut Vec<(Key, Values)>,
) -> Result<Option<usize>, String> {
    let keyspace = cx.cluster.topology().keyspace(cx.cluster.keyspace()).expect("plans drop no keyspace");
    // A node that has joined could not start with an empty disk in the restored cluster. In a data centre, a majority may need each replica.
    let is_plain = cx.plan.membership.spares == 0 && cx.plan.datacenters.is_default();
    let is_set_aside = keyspace.policy().purge_by_majority;
    // docs/operations/topology.md: "A sloppy keyspace may never be purged if `purge_delay` is only a few seconds"
    let purges = cx.plan.has_repair() && !keyspace.entry.was_sloppy;
    if !purges || keyspace.policy().n < 3 || !is_plain {
        return Ok(None);
    }
    let (key, _) = put(cx, by, "purged-before-the-backup")?;
    let (cluster, name) = (&mut cx.cluster, key.name.clone());
    let others: Vec<usize> = cluster.replicas_of(name.as_bytes()).into_iter().filter(|k| *k != by).collect();
    // After all clocks were far ahead, so are the versions, and a tombstone stays until its time has come.
    let soon_ms = cluster.now().wall_ms + CATCH_UP_MAX.as_millis() as u64 / 2;
    if cluster.copy(others[1], name.as_bytes()).is_some_and(|copy| copy.version.timestamp.wall_ms() > soon_ms)
    {
        return Ok(None);
    }
    let (member, image) = (others[0], cluster.disk_image(others[0]));
    if is_set_aside {
        cluster.kill(member);
    }
    delete(cluster, by, &key)?;
    cluster.run_until("a key is purged", CATCH_UP_MAX, |cluster| {
        cluster.copy(others[1], name.as_bytes()).is_none_or(|copy| copy.version.is_of_mark())
    })?;
    expected.push((key, Vec::new()));
    if !is_set_aside {
        // The other replicas purge at about the same time.
        cluster.run_for(Duration::from_millis(cx.plan.cluster.tuning.repair_interval_ms));
        cluster.end_invariants();
        cluster.kill(member);
        cluster.restore_disk(member, &image);
        cluster.restart(member);
        let mut draw = Streams::new(cx.plan.seed).stream("old disk", &[]);
        cluster.run_for(Duration::from_millis(pick(&mut draw, &[0, 10, 100, 1_000])));
        cx.count("backup beside an old disk");
        // A backup can't leave out the only copy of a key, so it fails until the member has caught up.
        if cx.cluster.topology().keyspaces().any(|keyspace| keyspace.policy().n == 1) {
            let has_caught_up = |cluster: &Cluster| !cluster.active_topology(member).may_be_old_copy();
            cx.cluster.run_until("an old disk has caught up", CATCH_UP_MAX, has_caught_up)?;
        }
        if !cx.cluster.active_topology(member).may_be_old_copy() {
            return Ok(None);
        }
        cx.cluster.kill(member);
        // The snapshots of a backup have one epoch.
        cx.cluster.run_for(4 * PAUSE);
    }
    Ok(Some(member))
}

fn delete(cluster: &mut Cluster, by: usize, key: &Key) -> Result<(), String> {
    let (keyspace, level) = (cluster.keyspace(), Some(Level::Quorum));
    let delete = RequestBody::Delete { keyspace, key: key.name.clone().into(), level, version: None };
    repeat(cluster, by, &delete, PAUSE, is_written).map(drop).map_err(|why| format!("a deletion {why}"))
}

/// Makes the changes that a restore must undo. Returns the new node.
fn join_and_truncate(cluster: &mut Cluster, by: usize, streams: Streams) -> Result<usize, String> {
    let new = cluster.start_spare(streams);
    let settings =
        NodeSettings { capacity: Some(Capacity::from(0.1)), ..NodeSettings::named(&format!("n{new}")) };
    let datacenter = cluster.topology().member(node_id(by)).filter(|_| cluster.topology().has_datacenters());
    let add =
        Admin::apply(u64::MAX, Change::add(vec![settings], datacenter.map(|it| it.datacenter.as_str())));
    repeat(cluster, by, &RequestBody::Admin(Box::new(add)), PAUSE, is_applied)
        .map_err(|why| format!("the join {why}"))?;
    for space in cluster.spec().keyspaces.clone() {
        let (keyspace, level) = (space.id(), Some(Level::All));
        let truncate = RequestBody::Truncate { keyspace, level, version: None, force: true };
        repeat(cluster, by, &truncate, PAUSE, is_written).map_err(|why| format!("a truncation {why}"))?;
    }
    cluster.run_for(PAUSE);
    Ok(new)
}

/// The `emptied` member links to one that has joined `later`, before the restored ones start. The operator then does what the status says.
fn overlook_later_member(cluster: &mut Cluster, members: &[usize], emptied: usize, later: usize) {
    let restored: Vec<usize> = members.iter().copied().filter(|k| *k != emptied).collect();
    for nodes in [&[later, emptied], &restored[..]] {
        for &k in nodes {
            cluster.restart(k);
        }
        cluster.run_for(Duration::from_secs(3));
    }
    members.iter().chain([&later]).for_each(|k| cluster.kill(*k));
    cluster.wipe_disk(emptied);
}

/// Starts `nodes`, and cuts the power of some while they may be agreeing on the new lineage.
fn start(cluster: &mut Cluster, nodes: &[usize], draw: &mut Stream) {
    for &k in nodes {
        cluster.run_for(Duration::from_millis(draw.below(300)));
        cluster.restart(k);
    }
    for _ in 0..draw.below(nodes.len() as u64 + 1) {
        let k = pick(draw, nodes);
        cluster.run_for(Duration::from_millis(draw.below(150)));
        cluster.cut_power(k);
        cluster.restart(k);
    }
}

/// The values of all keys of the run that are not in a serial keyspace.
pub(in crate::run) fn read_keys(cx: &mut Context<'_>, by: usize) -> Result<Vec<(Key, Values)>, String> {
    let asked = cx.plan.steps.iter().filter_map(|step| step.act.request());
    let mut keys: BTreeSet<Key> =
        asked.map(|ask| cx.key(ask.space, &ask.key)).chain(cx.recorder.keys.clone()).collect();
    keys.extend(transactions::written_keys(cx));
    keys.retain(|key| Some(key.space) != cx.plan.serial_space());
    let read_key = |key| {
        cx.judges(&key, &[Feature::Restores]);
        read(cx, by, &key).map(|values| (key, values))
    };
    keys.into_iter().map(read_key).collect()
}

/// A value may be missing only if it has expired by the end of its read, or if its cache has evicted it. A full cache evicts up to half.
///
/// docs/cache.md: "They evict a tenth of the cache at a time, or up to half while writes come very fast."
pub(in crate::run) fn check_values(
    cx: &mut Context<'_>,
    members: &[usize],
    expected: Vec<(Key, Values)>,
) -> Result<(), String> {
    let (mut evicted, mut cached) = (0, 0);
    for ((key, mut value), &by) in expected.into_iter().zip(members.iter().cycle()) {
        let (begun_ms, found) = (cx.cluster.now().wall_ms, read(cx, by, &key)?);
        let ended_ms = cx.cluster.now().wall_ms;
        value.retain(|one| one.1.is_none_or(|at| at > ended_ms || at >= begun_ms && found.contains(one)));
        let bytes =
            value.iter().filter(|_| cx.plan.is_cache(key.space)).map(|one| one.0.len()).sum::<usize>();
        cached += bytes;
        if bytes > 0 && found.is_empty() {
            evicted += bytes;
        } else if found != value {
            return Err(format!("a read of {key} through n{by} finds {found:?} instead of {value:?}"));
        }
    }
    if 2 * evicted > cached {
        return Err(format!("a cache has lost {evicted} of its {cached} bytes"));
    }
    Ok(())
}

/// Writes a key at ALL with its name as the value.
fn put(cx: &mut Context<'_>, by: usize, name: &str) -> Result<(Key, Values), String> {
    let put = put_body(cx.cluster.keyspace(), name.to_owned().into(), name.to_owned().into(), Level::All);
    // It uses up the number of a request, so that a seed keeps its trace.
    let body = cx.cluster.request(put).body;
    repeat(&mut cx.cluster, by, &body, PAUSE, is_written).map_err(|why| format!("a put of {name} {why}"))?;
    Ok((Key { space: 0, name: name.to_owned() }, vec![(name.to_owned().into(), None)]))
}

/// The values of `key` at ALL.
fn read(cx: &mut Context<'_>, by: usize, key: &Key) -> Result<Values, String> {
    let values = read_by(cx, by, key, PAUSE).map_err(|why| format!("a read of {key} {why}"))?;
    Ok(values.into_iter().map(|one| (one.value, one.expires_at_ms)).collect())
}
