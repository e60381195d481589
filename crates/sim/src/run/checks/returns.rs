//! U1: whatever a node comes back with, reads at `QUORUM` find each acknowledged write and no deleted key, and each list is whole.
//! If most nodes have written on older disks, that holds for the side which the operator keeps.
//!
//! Only replies are judged, and no lost disk excuses anything. The rule covers all keyspaces of the run in which a quorum is
//! a majority of at least three replicas, or of two if no replica has to be down during a write.

mod client;

use std::sync::Arc;
use std::time::Duration;

use quorate_node::{Placement, Topology};
use quorate_types::Level::{self, All, Quorum};
use quorate_types::{BucketId, KeyspaceId, PartitionId};
use quorate_wire::{Admin, Change, KeyspaceEdit, RequestBody};

use self::client::{PAUSE, Written};
use crate::clocks::ClockError;
use crate::cluster::{Cluster, counted_groups, node_id};
use crate::plan::{Plan, ReturnKind};
use crate::random::{Stream, Streams, pick};
use crate::run::context::Context;
use crate::run::retry::{is_applied, repeat};

/// Long enough for links, and for the saves of the marks while a member is down.
const SETTLE: Duration = Duration::from_secs(3);
/// Longest virtual time until all copies are complete, with the smallest limits that plans have.
const CATCH_UP_MAX: Duration = Duration::from_mins(5);
/// A node can't take the writes of all keys while it is alone, and none of a serial keyspace.
const WRITES_ALONE_MAX: usize = 400;
/// The keyspace that becomes serial without a node.
const MISSED: &str = "missed";

struct Returns<'a> {
    cluster: &'a mut Cluster,
    plan: &'a Plan,
    draw: Stream,
    /// The member that comes back last or in another state, and the other members.
    node: usize,
    others: Vec<usize>,
    keyspaces: Vec<Written>,
}

pub(super) fn check(cx: &mut Context<'_>, how: ReturnKind) {
    let (topology, mut draw) =
        (Arc::clone(cx.cluster.topology()), Streams::new(cx.plan.seed).stream("return", &[]));
    let (mut others, spares): (Vec<_>, Vec<_>) =
        cx.running().partition(|k| topology.voters().contains(&node_id(*k)));
    let replicas_min =
        if matches!(how, ReturnKind::EmptyDisk | ReturnKind::OldDisk | ReturnKind::OldDiskAgain) {
            2
        } else {
            3
        };
    // docs/consistency.md: "so `R + W > n` does not guarantee a fresh read there"
    let is_covered = |keyspace: &Placement<'_>| {
        let bucket = BucketId { keyspace: keyspace.id(), partition: PartitionId(0) };
        counted_groups(&topology, bucket, Quorum, None).iter().all(|group| group.len() >= replicas_min)
            && !keyspace.entry.was_sloppy
            && (how != ReturnKind::OldMajority || keyspace.spec().is_serial())
    };
    let keyspaces: Vec<_> =
        topology.keyspaces().filter(is_covered).map(|it| Written::new(it.spec().clone())).collect();
    if keyspaces.is_empty() {
        return cx.count("no keyspace for a return");
    }
    cx.cluster.end_invariants();
    for k in spares {
        cx.cluster.kill(k);
    }
    let first = draw.below(others.len() as u64) as usize;
    others.rotate_left(first);
    let returns =
        Returns { cluster: &mut cx.cluster, plan: &cx.plan, draw, node: others.remove(0), others, keyspaces };
    match returns.run(how) {
        Ok(event) => cx.count(event),
        Err(what) => cx.fail(format!("in the return {how:?}, {what} (U1)")),
    }
    cx.report_cluster_violations();
}

impl Returns<'_> {
    /// Returns the name under which the run counts what has happened.
    fn run(mut self, how: ReturnKind) -> Result<&'static str, String> {
        self.wait_until_complete()?;
        self.write("old", All)?;
        self.cluster.run_for(PAUSE);
        let event = match how {
            ReturnKind::EmptyDisk | ReturnKind::OldDisk => self.replace_disk(how),
            ReturnKind::ShortLog => self.cut_log(),
            ReturnKind::OldDiskAgain => self.interrupt_catching_up(),
            ReturnKind::GivenUp => self.lose_disk_beside_absent_member(),
            ReturnKind::OldMajority => self.take_majority_back(),
            ReturnKind::OldTopology => self.miss_topology(),
            ReturnKind::SetAside => self.set_aside(),
        }?;
        self.check_through(self.node)?;
        self.wait_until_complete()?;
        // A runner's cache could hide a wrong record.
        self.cut_power_of_all();
        self.start(&self.members());
        self.members().into_iter().try_for_each(|by| self.check_through(by)).map(|()| event)
    }

    fn replace_disk(&mut self, how: ReturnKind) -> Result<&'static str, String> {
        let image = self.cluster.disk_image(self.node);
        self.write("new", Quorum)?;
        self.wait_for_purges();
        self.cut_power_of_all();
        if how == ReturnKind::OldDisk {
            self.cluster.restore_disk(self.node, &image);
        } else {
            self.cluster.wipe_disk(self.node);
        }
        self.start(&self.members());
        // docs/operations/failures.md: "Until it has met a peer, an emptied node goes by its configuration"
        if how == ReturnKind::EmptyDisk && self.plan.cluster.keyspaces.iter().any(|it| it.n == 1) {
            self.cluster.run_for(SETTLE);
        }
        Ok("disk replaced after a crash of all nodes")
    }

    fn interrupt_catching_up(&mut self) -> Result<&'static str, String> {
        let (node, image) = (self.node, self.cluster.disk_image(self.node));
        self.write("new", Quorum)?;
        self.wait_for_purges();
        let log_end = self.log_end();
        self.cut_power_of_all();
        // With its clock behind, it starts at the ceiling of this disk each time.
        self.cluster.set_clock(node, ClockError::Step { ms: -3_600_000 });
        let [first, second] = [(); 2].map(|()| {
            self.cluster.restore_disk(node, &image);
            self.start_cut_off();
            let version =
                (0..8).find_map(|number| self.keyspaces[0].write_other_key(self.cluster, node, number));
            self.cluster.cut_power(node);
            version
        });
        if let Some(version) = first.filter(|_| first == second) {
            return Err(format!("n{node} gives two writes the version {version:?}"));
        }
        self.cluster.set_clock(node, ClockError::None);
        self.cluster.restore_disk(node, &image);
        self.start_cut_off();
        if self.draw.one_in(2) {
            // Its log outgrows the marks of its peers.
            for number in 0..WRITES_ALONE_MAX {
                if self.log_end() <= log_end {
                    self.keyspaces[0].write_other_key(self.cluster, node, number);
                }
            }
            self.cluster.cut_power(node);
            self.start_cut_off();
        }
        // A node in a data centre without copies has nothing to catch up on.
        let has_copies = self.topology(self.others[0]).keyspaces().any(|keyspace| {
            PartitionId::all().any(|partition| keyspace.replicas(partition).contains(&node_id(node)))
        });
        let mut is_old = true;
        for _ in 0..3 {
            // It meets its peers, and may be unable to save what it learns from them.
            self.cluster.stall_disk(node, pick(&mut self.draw, &[Duration::ZERO, SETTLE]));
            self.cluster.heal_all();
            let has_met = |cluster: &Cluster| cluster.active_topology(node).is_disk_verified;
            if self.cluster.run_until("the disk is checked", SETTLE, has_met).is_ok()
                && is_old
                && has_copies
                && self.cluster.active_topology(node).behind.is_empty()
            {
                return Err(format!("n{node} answers from an old disk after it has met its peers"));
            }
            let end = self.cluster.now().mono + pick(&mut self.draw, &[PAUSE, SETTLE / 2, SETTLE]);
            while self.cluster.now().mono < end {
                self.cluster.run_for(PAUSE);
                let by = pick(&mut self.draw, &[node, self.others[0]]);
                self.keyspaces.iter().try_for_each(|keyspace| keyspace.check_deleted(self.cluster, by))?;
            }
            self.cluster.cut_power(node);
            is_old = self.draw.one_in(2);
            if is_old {
                self.cluster.restore_disk(node, &image);
            }
            self.start_cut_off();
        }
        self.cluster.heal_all();
        Ok("old disk restarted before it had caught up")
    }

    fn lose_disk_beside_absent_member(&mut self) -> Result<&'static str, String> {
        let replicas = self.keyspaces[0].replicas(self.cluster);
        let (emptied, absent, outdated) = (replicas[0], replicas[1], replicas[2]);
        // Only the coordinator has hints for the replica that misses the writes.
        self.cluster.kill(outdated);
        self.keyspaces
            .iter_mut()
            .try_for_each(|keyspace| keyspace.write(self.cluster, absent, "new", Quorum))?;
        let others: Vec<usize> = self.members().into_iter().filter(|k| *k != absent).collect();
        self.cluster.partition(&[absent], &others);
        self.cluster.kill(emptied);
        self.cluster.wipe_disk(emptied);
        self.start(&others);
        self.cluster.run_for(4 * SETTLE);
        self.keyspaces.iter().try_for_each(|keyspace| keyspace.check_if_answered(self.cluster, outdated))?;
        self.cluster.heal_all();
        Ok("disk lost beside an absent member")
    }

    fn cut_log(&mut self) -> Result<&'static str, String> {
        let away = self.others[1];
        self.cluster.kill(away);
        self.cluster.run_for(PAUSE);
        let image = self.cluster.disk_image(self.node);
        self.write("new", Quorum)?;
        self.cluster.run_for(SETTLE);
        self.cut_power_of_all();
        self.cluster.restore_disk(self.node, &image.with_topology_of(self.cluster.disk_image(self.node)));
        self.start(&[self.node, away]);
        self.cluster.run_for(SETTLE);
        self.keyspaces.iter().try_for_each(|keyspace| keyspace.check_if_answered(self.cluster, away))?;
        self.start(&self.members());
        Ok("synced end of a log lost")
    }

    fn take_majority_back(&mut self) -> Result<&'static str, String> {
        let (by, others) = (self.others[0], self.others.clone());
        let images: Vec<_> = others.iter().map(|k| self.cluster.disk_image(*k)).collect();
        let older = self.keyspaces.clone();
        self.flush_sometimes()?;
        self.write("new", All)?;
        self.wait_for_purges();
        // Only a node that has all copies can replace the others, and only listed ones can start empty without a seed.
        let has_all = !self.plan.has_changes()
            && self.cluster.converged()
            && self.topology(by).keyspaces().all(|it| it.replicas(PartitionId(0)).len() > others.len());
        self.cut_power_of_all();
        others.iter().zip(&images).for_each(|(k, image)| self.cluster.restore_disk(*k, image));
        self.start(&others);
        let newer = std::mem::replace(&mut self.keyspaces, older);
        self.check_through(by)?;
        let is_written = !has_all || !self.draw.one_in(3);
        if is_written {
            self.flush_sometimes()?;
            self.keyspaces.iter_mut().try_for_each(|keyspace| keyspace.push(self.cluster, by, "forked"))?;
        }
        self.start(&[self.node]);
        self.cluster.run_for(SETTLE);
        if self.topology(self.node).lineage() == self.topology(by).lineage() {
            if !is_written {
                self.keyspaces = newer;
            }
            return Ok("old majority caught up");
        }
        let [sound, old] = [self.node, by].map(|k| self.topology(k));
        if !sound.lineage().is_some_and(|id| old.was_left_by(id) && !old.has_left(id)) {
            return Err("the lineages do not show which side went back".to_owned());
        }
        let mut emptied = vec![self.node];
        if has_all && self.draw.one_in(2) {
            (self.keyspaces, emptied) = (newer, others);
        }
        for &k in &emptied {
            self.cluster.kill(k);
            self.cluster.wipe_disk(k);
        }
        self.start(&emptied);
        self.wait_until_complete()?;
        Ok("two histories kept apart")
    }

    fn miss_topology(&mut self) -> Result<&'static str, String> {
        let (name, by, mut serial) = (|| MISSED.to_owned(), self.others[0], KeyspaceEdit::default());
        serial.serial = Some(true);
        self.change(Change::CreateKeyspace { name: name(), edit: KeyspaceEdit::default() })?;
        let spec = self.topology(by).keyspace(KeyspaceId::of_name(MISSED)).map(|it| it.spec().clone());
        let mut missed = Written::new(spec.ok_or("a new keyspace does not exist")?);
        missed.write(self.cluster, by, "old", All)?;
        if self.draw.one_in(2) {
            let image = self.cluster.disk_image(self.node);
            self.change(Change::AlterKeyspace { name: name(), edit: serial })?;
            self.cut_power_of_all();
            self.cluster.restore_disk(self.node, &image);
        } else {
            self.cluster.kill(self.node);
            self.change(Change::DropKeyspace { name: name(), is_forced: true })?;
            self.change(Change::CreateKeyspace { name: name(), edit: serial })?;
            missed = Written::new(missed.spec);
        }
        self.start_cut_off();
        missed.overwrite_alone(self.cluster, self.node);
        self.keyspaces.push(missed);
        self.cluster.heal_all();
        let (node, epoch) = (self.node, self.topology(self.node).epoch());
        let has_learned = |cluster: &Cluster| cluster.active_topology(node).topology.epoch() > epoch;
        self.cluster.run_until("the topology is learned", CATCH_UP_MAX, has_learned)?;
        if self.draw.one_in(2) {
            self.cluster.cut_power(node);
            self.start(&[node]);
        }
        Ok("serial keyspace missed by a node")
    }

    fn set_aside(&mut self) -> Result<&'static str, String> {
        self.cluster.kill(self.node);
        self.write("new", Quorum)?;
        self.cluster.run_for(2 * SETTLE);
        self.wait_for_purges();
        self.start_cut_off();
        self.keyspaces.iter().for_each(|keyspace| keyspace.renew_alone(self.cluster, self.node));
        self.cluster.kill(self.others[1]);
        self.cluster.heal_all();
        self.cluster.run_for(SETTLE);
        for keyspace in &mut self.keyspaces {
            keyspace.check_if_answered(self.cluster, self.node)?;
            if keyspace.spec.is_serial() {
                keyspace.check(self.cluster, self.others[0])?;
                keyspace.write(self.cluster, self.node, "later", Quorum)?;
            }
        }
        self.start(&self.members());
        Ok("member returned while another was down")
    }

    fn members(&self) -> Vec<usize> {
        [&[self.node], &self.others[..]].concat()
    }

    fn log_end(&self) -> u64 {
        self.cluster.replica(self.node).running().disk.wal.marks().durable.get()
    }

    fn topology(&self, k: usize) -> &Topology {
        &self.cluster.active_topology(k).topology
    }

    fn write(&mut self, value: &'static str, level: Level) -> Result<(), String> {
        self.keyspaces
            .iter_mut()
            .try_for_each(|keyspace| keyspace.write(self.cluster, self.others[0], value, level))
    }

    fn flush_sometimes(&mut self) -> Result<(), String> {
        if self.draw.one_in(3) { self.keyspaces[0].flush(self.cluster, self.others[0]) } else { Ok(()) }
    }

    fn check_through(&mut self, by: usize) -> Result<(), String> {
        self.keyspaces.iter().try_for_each(|keyspace| keyspace.check(self.cluster, by))
    }

    fn change(&mut self, change: Change) -> Result<(), String> {
        let body = RequestBody::Admin(Box::new(Admin::apply(self.draw.below(u64::MAX), change)));
        repeat(self.cluster, self.others[0], &body, PAUSE, is_applied)
            .map(drop)
            .map_err(|why| format!("a change {why}"))
    }

    /// No node sees another one go.
    fn cut_power_of_all(&mut self) {
        for k in self.members() {
            if self.cluster.is_up(k) {
                self.cluster.cut_power(k);
            }
        }
    }

    /// Starts those of `nodes` that are down, in any order.
    fn start(&mut self, nodes: &[usize]) {
        let mut down: Vec<usize> = nodes.iter().copied().filter(|k| !self.cluster.is_up(*k)).collect();
        while !down.is_empty() {
            self.cluster.restart(down.swap_remove(self.draw.below(down.len() as u64) as usize));
            self.cluster.run_for(Duration::from_millis(pick(&mut self.draw, &[0, 30, 400])));
        }
    }

    fn start_cut_off(&mut self) {
        self.cluster.partition(&[self.node], &self.others);
        self.start(&self.members());
        self.cluster.run_for(SETTLE);
    }

    /// In a plan without anti-entropy nothing is purged, and it waits only for the saves of the marks.
    fn wait_for_purges(&mut self) {
        let tuning = &self.plan.cluster.tuning;
        let ms = if self.plan.has_repair() {
            2 * (tuning.purge_delay_ms + tuning.repair_interval_ms)
        } else {
            tuning.purge_delay_ms / 3
        };
        self.cluster.run_for(SETTLE + Duration::from_millis(ms));
    }

    fn wait_until_complete(&mut self) -> Result<(), String> {
        let members = self.members();
        let is_complete = |cluster: &Cluster| {
            let mut actives = members.iter().map(|k| cluster.active_topology(*k));
            actives.all(|it| {
                it.is_disk_verified
                    && it.is_disk_registered
                    && it.behind.is_empty()
                    && it.topology.aside().is_none()
            })
        };
        Ok(self.cluster.run_until("the copies are complete", CATCH_UP_MAX, is_complete)?)
    }
}
