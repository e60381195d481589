//! A cluster begins with one node, grows, shrinks to another node, and grows again. Each member of each stage returns in each later
//! stage with its old disk. If it was the only member then, it first takes each short sequence of steps while it is cut off.
//!
//! The members must keep their lineage and their data. `GROWTH_DEPTH` sets the number of steps.

use std::time::Duration;

use quorate_commands::instruction;
use quorate_serial::journal_key;
use quorate_sim::cluster::{
    Cluster, ClusterSpec, DiskImage, KeyspaceKind, KeyspaceSpec, Membership, node_id,
};
use quorate_transport::memory::LinkFaults;
use quorate_types::{KeyspaceId, Level, Mono, WriteOutcome};
use quorate_wire::{
    Admin, AdminReply, Change, KeyspaceEdit, NodeSettings, Program, Reply, RequestBody, ResponseBody,
};

/// The members in each stage. Each has all keys.
const STAGES: [&[usize]; 6] = [&[1], &[1, 2], &[1, 2, 3], &[2, 3], &[3], &[3, 1]];
const NODES: [usize; 3] = [1, 2, 3];
const SETTLE: Duration = Duration::from_secs(2);
/// By then all nodes have saved the marks of the logs, and the runner has made its last commit.
const IDLE_AFTER: Duration = Duration::from_secs(35);
const WAIT_MAX: Duration = Duration::from_mins(5);

/// What a node does on its old disk, before it meets the members.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Put,
    Push,
    Flush,
    ChangeTopology,
    /// It changes its topology until it has a later epoch than the members.
    OutrunEpochs,
    Restart,
}

const STEPS: [Step; 6] =
    [Step::Put, Step::Push, Step::Flush, Step::ChangeTopology, Step::OutrunEpochs, Step::Restart];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Meeting {
    /// The members dial it while it runs.
    Dialled,
    /// It starts with a member as its seed.
    Seed,
}

#[derive(Debug)]
struct Case {
    node: usize,
    disk_of_stage: usize,
    stage: usize,
    steps: Vec<Step>,
    meeting: Meeting,
}

/// The disks of all nodes at the end of a stage.
struct Stage {
    disks: [DiskImage; 3],
    end: Mono,
}

fn start() -> Cluster {
    let keyspace =
        |name: &str, kind| KeyspaceSpec { name: name.to_owned(), kind, n: 1, ..KeyspaceSpec::default() };
    let serial = KeyspaceKind::Serial { page_bytes: None };
    let keyspaces = vec![keyspace("default", KeyspaceKind::Ordinary), keyspace("serial", serial)];
    let spec = ClusterSpec { nodes: NODES.len(), shards: 2, keyspaces, ..ClusterSpec::default() };
    Cluster::start_with(1, spec, Membership { spares: 2, ..Membership::default() }, LinkFaults::default())
}

fn apply(cluster: &mut Cluster, by: usize, change: Change) {
    let reply = cluster.admin(by, Admin::apply(cluster.now().mono.0, change));
    assert!(matches!(reply, AdminReply::Applied(_)), "{reply:?}");
}

/// The reply of the serial keyspace, if it gives one.
fn call(cluster: &mut Cluster, by: usize, line: &str) -> Option<Reply> {
    let (keyspace, instructions) = (KeyspaceId::of_name("serial"), vec![instruction(line.split(' '))]);
    let program = Box::new(Program { instructions, may_write: line.contains("PUSH"), ..Program::default() });
    match cluster.call(by, RequestBody::Program { keyspace, key: Some(journal_key(keyspace)), program }) {
        ResponseBody::Executed(executed) => executed.replies().first().cloned(),
        _ => None,
    }
}

fn put_alone(cluster: &mut Cluster, by: usize) -> bool {
    cluster.put(by, "key", "alone", Level::One).is_written()
}

fn set_copies(cluster: &mut Cluster, by: usize, copies: usize) {
    for name in ["default", "serial"] {
        let mut edit = KeyspaceEdit::default();
        edit.n = Some(copies);
        apply(cluster, by, Change::AlterKeyspace { name: name.to_owned(), edit });
    }
}

fn balance(cluster: &mut Cluster) {
    let end = cluster.now().mono + WAIT_MAX;
    while let Some(why) = cluster.unbalanced() {
        assert!(cluster.now().mono < end, "{why}");
        cluster.run_for(SETTLE);
    }
}

/// Takes the cluster through all stages. In each, the key gets the number of the stage, which is also pushed to a list.
fn stages() -> Vec<Stage> {
    let (mut cluster, mut stages, mut before) = (start(), Vec::new(), STAGES[0]);
    for (stage, members) in STAGES.into_iter().enumerate() {
        let by = *members.iter().find(|k| before.contains(k)).unwrap();
        if let Some(new) = members.iter().find(|k| !before.contains(k)) {
            apply(&mut cluster, by, Change::add(vec![NodeSettings::named(&format!("n{new}"))], None));
            cluster.run_for(SETTLE);
            set_copies(&mut cluster, by, members.len());
        } else if let Some(old) = before.iter().find(|k| !members.contains(k)) {
            set_copies(&mut cluster, by, members.len());
            apply(&mut cluster, by, Change::Remove { names: vec![format!("n{old}")], is_lost: false });
        }
        balance(&mut cluster);
        assert!(cluster.put(by, "key", &stage.to_string(), Level::All).is_written());
        assert_eq!(call(&mut cluster, by, &format!("RPUSH list {stage}")), Some(Reply::count(stage + 1)));
        cluster.run_for(IDLE_AFTER);
        stages.push(Stage { disks: NODES.map(|k| cluster.disk_image(k)), end: cluster.now().mono });
        before = members;
    }
    assert_eq!(cluster.violations(), [""; 0]);
    stages
}

impl Case {
    /// All cases with `depth` steps. A stage in which the node is the only member has no other copy, and so promises nothing.
    fn all(depth: u32) -> Vec<Case> {
        let mut cases = Vec::new();
        for (disk_of_stage, then) in STAGES.into_iter().enumerate() {
            let later =
                (disk_of_stage + 1..STAGES.len()).flat_map(|stage| then.iter().map(move |k| (stage, *k)));
            for (stage, node) in
                later.filter(|(stage, node)| STAGES[*stage] != [*node] && (depth == 0 || then == [*node]))
            {
                // Nobody dials a node that was removed.
                let meetings = [Meeting::Seed, Meeting::Dialled]
                    .into_iter()
                    .take(1 + usize::from(STAGES[stage].contains(&node)));
                for (meeting, number) in
                    meetings.flat_map(|it| (0..STEPS.len().pow(depth)).map(move |number| (it, number)))
                {
                    let steps =
                        (0..depth).map(|at| STEPS[number / STEPS.len().pow(at) % STEPS.len()]).collect();
                    cases.push(Case { node, disk_of_stage, stage, steps, meeting });
                }
            }
        }
        cases
    }

    fn run(&self, stages: &[Stage]) -> Result<(), String> {
        let (node, mut cluster) = (self.node, start());
        let others: Vec<usize> = STAGES[self.stage].iter().copied().filter(|k| *k != node).collect();
        cluster.end_invariants();
        for k in NODES {
            cluster.kill(k);
            cluster.restore_disk(
                k,
                &stages[if k == node { self.disk_of_stage } else { self.stage }].disks[k - 1],
            );
        }
        cluster.run_for(Duration::from_nanos(stages[self.stage].end.0) + SETTLE);
        for k in &others {
            cluster.restart(*k);
        }
        cluster.run_for(SETTLE);
        let before = cluster.active_topology(others[0]).topology.clone();

        cluster.partition(&[node], &others);
        if self.meeting == Meeting::Dialled || !self.steps.is_empty() {
            cluster.restart(node);
            cluster.run_for(SETTLE);
        }
        self.steps.iter().for_each(|step| self.take(&mut cluster, *step, before.epoch()));
        cluster.heal_all();
        let mut expected = self.stage.to_string();
        if self.meeting == Meeting::Seed {
            if cluster.is_up(node) {
                cluster.cut_power(node);
            }
            cluster.restart_with_seed(node, others[0]);
            // A client that has waited for this start must not be served from the old disk.
            if STAGES[self.disk_of_stage] == [node] && self.steps.is_empty() && put_alone(&mut cluster, node)
            {
                "alone".clone_into(&mut expected);
            }
        }
        cluster.run_for(3 * SETTLE);

        if others.iter().any(|k| {
            let after = &cluster.active_topology(*k).topology;
            (after.lineage(), after.voters()) != (before.lineage(), before.voters())
        }) {
            return Err("the members have lost their lineage, or a voter".to_owned());
        }
        let has_written = self.steps.iter().any(|step| matches!(step, Step::Put | Step::Push | Step::Flush));
        if cluster.active_topology(node).topology.lineage() == before.lineage() {
            // docs/operations/failures.md: "a removed node that has changed its topology alone more often than the members have changed theirs"
            let may_not_notice =
                self.steps.contains(&Step::OutrunEpochs) && before.member(node_id(node)).is_none();
            if has_written && !may_not_notice {
                return Err("it has written alone, and is still in the lineage".to_owned());
            }
            if before.member(node_id(node)).is_none() {
                return self.check_data(&mut cluster, others[0], &expected);
            }
            let has_caught_up = |cluster: &Cluster| {
                let active = cluster.active_topology(node);
                active.is_disk_verified && active.is_disk_registered && active.behind.is_empty()
            };
            cluster.run_until("it catches up", WAIT_MAX, has_caught_up).map_err(|late| late.to_string())?;
            return self.check_data(&mut cluster, node, &expected);
        }
        if put_alone(&mut cluster, node) {
            return Err("it has left the lineage, and still serves".to_owned());
        }
        if self.steps.iter().all(|step| *step == Step::ChangeTopology) && self.is_decided_at_once() {
            return Err("it has taken no write, and does not catch up".to_owned());
        }
        // Two members need it for a quorum, so it gets its sound disk back.
        cluster.kill(node);
        cluster.restore_disk(node, &stages[self.stage].disks[node - 1]);
        cluster.restart(node);
        cluster.run_for(SETTLE);
        self.check_data(&mut cluster, others[0], &expected)
    }

    /// Whether the node meets a member that knows it before it has restarted on the old disk. A restart counts as a write.
    fn is_decided_at_once(&self) -> bool {
        (self.meeting == Meeting::Dialled || self.steps.is_empty()) && STAGES[self.stage].contains(&self.node)
    }

    fn take(&self, cluster: &mut Cluster, step: Step, epoch_of_members: u64) {
        let node = self.node;
        let change = |cluster: &mut Cluster| {
            let mut edit = KeyspaceEdit::default();
            edit.n = Some(1);
            let name = format!("k{}", cluster.active_topology(node).topology.epoch());
            apply(cluster, node, Change::CreateKeyspace { name: name.clone(), edit });
            apply(cluster, node, Change::DropKeyspace { name, is_forced: true });
        };
        match step {
            Step::Put => assert!(put_alone(cluster, node)),
            Step::Push => assert!(matches!(call(cluster, node, "RPUSH list alone"), Some(Reply::Integer(_)))),
            Step::Flush => {
                let keyspace = cluster.keyspace();
                let flush = RequestBody::Truncate { keyspace, level: None, version: None, force: true };
                assert!(matches!(
                    cluster.call(node, flush),
                    ResponseBody::Write(WriteOutcome::Written { .. })
                ));
            }
            Step::ChangeTopology => change(cluster),
            Step::OutrunEpochs => {
                while cluster.active_topology(node).topology.epoch() <= epoch_of_members {
                    change(cluster);
                }
            }
            Step::Restart => {
                cluster.cut_power(node);
                cluster.restart(node);
            }
        }
        cluster.run_for(SETTLE);
    }

    fn check_data(&self, cluster: &mut Cluster, by: usize, value: &str) -> Result<(), String> {
        let list =
            Reply::Array((0..=self.stage).map(|stage| Reply::Bulk(stage.to_string().into())).collect());
        let found = (cluster.value(by, "key", Level::Quorum), call(cluster, by, "LRANGE list 0 -1"));
        if found == (Some(value.to_owned()), Some(list)) {
            Ok(())
        } else {
            Err(format!("n{by} reads {found:?}"))
        }
    }
}

/// The number of cases, or the shortest one that fails.
fn try_all(stages: &[Stage]) -> Result<usize, String> {
    let depth_max = u32::try_from(crate::number("GROWTH_DEPTH").unwrap_or(1)).unwrap();
    let cases: Vec<Case> = (0..=depth_max).flat_map(Case::all).collect();
    cases.iter().try_for_each(|case| case.run(stages).map_err(|why| format!("{case:?}: {why}")))?;
    Ok(cases.len())
}

#[all_tests::only("long")]
#[test]
fn no_old_disk_of_any_stage_takes_the_members_back() {
    match try_all(&stages()) {
        Ok(cases) => println!("{cases} cases"),
        Err(shortest) => panic!("{shortest}"),
    }
}

#[cfg(feature = "mutants")]
#[test]
fn each_planted_bug_is_found() {
    use quorate_types::mutants::only_voter::{Mutant, with};
    let stages = stages();
    for bug in Mutant::ALL {
        let found = with(Some(*bug), || try_all(&stages));
        println!("{bug:?}: {found:?}");
        assert!(found.is_err(), "{bug:?} is not found");
    }
}
