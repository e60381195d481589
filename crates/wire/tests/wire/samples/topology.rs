//! The topology, the agreement on it, and gossip.

use quorate_types::{
    DiskId, Generation, KeyspaceId, KeyspacePolicy, Level, PartitionId, ReadRepairPolicy, Timestamp,
    TruncationMark,
};
use quorate_wire::{
    Ballot, Capacity, Contact, Decree, DiskMark, DiskReport, Endpoints, Exchange, Goal, GoalChange, Gossip,
    Heartbeat, KeyspaceEntry, KeyspaceSpec, Layout, MemberState, PastChange, Phase, Place, PlaceId,
    StartReport, Step, Tags, TopologyEntries, TopologyMember, TopologyMessage, TopologyView, Vote,
};

use super::{KS, N1, N2};

const DISK: DiskId = DiskId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);

fn admit() -> Step {
    Step::Admit { node: N2, disk: DiskId(7) }
}

pub fn policies() -> [KeyspacePolicy; 3] {
    let usual = KeyspacePolicy { read_level: Level::One, ..KeyspacePolicy::default() };
    [
        KeyspacePolicy { read_repair: ReadRepairPolicy::Blocking, ..usual.clone() },
        KeyspacePolicy { read_repair: ReadRepairPolicy::Background, protect: true, ..usual.clone() },
        KeyspacePolicy { read_repair: ReadRepairPolicy::Off, sloppy: true, ..usual.clone() },
    ]
}

fn goal() -> Goal {
    let active = TopologyMember {
        node: N1,
        name: "n1".to_owned(),
        addr: "h:1".to_owned(),
        state: MemberState::Active,
        disk: Some(DISK),
        since: 1,
        capacity: Capacity::from(1.5),
        datacenter: "default".to_owned(),
        zone: Some("z1".to_owned()),
        vnodes: vec![PartitionId(0), PartitionId(4095)],
    };
    let others = [MemberState::Leaving, MemberState::Lost, MemberState::Absent].map(|state| TopologyMember {
        node: N2,
        state,
        disk: None,
        zone: None,
        vnodes: Vec::new(),
        ..active.clone()
    });
    let keyspaces = policies().map(|policy| KeyspaceSpec { id: KS, ..KeyspaceSpec::new("ks", policy) });
    Goal { members: [active].into_iter().chain(others).collect(), keyspaces: keyspaces.into() }
}

pub fn view() -> TopologyView {
    let settled = Place { replicas: vec![N1], home: None, exchange: None };
    let joint = Place {
        replicas: vec![N1],
        home: None,
        exchange: Some(Exchange { next: vec![N1, N2], pulling: vec![N2], home: None }),
    };
    let places = [(PartitionId(9), settled), (PartitionId(10), joint)].into();
    let (spec, cleared) = (goal().keyspaces.remove(0), Some(TruncationMark(Timestamp(6))));
    TopologyView {
        epoch: 8,
        hash_seed: 0xc1,
        lineage: vec![0x11, 0x12],
        tags: Tags { first: Some(0x77), base: 0x12 },
        members: goal().members,
        keyspaces: vec![KeyspaceEntry { spec, layout: 0, cleared, was_sloppy: true }],
        layouts: vec![Layout { n: 2, places, changed: vec![0, 8] }],
        dropped: [KeyspaceId(2)].into(),
        history: vec![PastChange { id: 0x55, epoch: 7, description: "add n2".to_owned() }],
        undo: Some(("add n2".to_owned(), goal())),
        copies_moved: 30,
        copies_moved_before: 20,
    }
}

pub fn gossip() -> Gossip {
    let heartbeat = Heartbeat {
        node: N1,
        incarnation: 1700,
        count: 5,
        epoch: 8,
        handed_over_through: Timestamp(6),
        missing: vec![N2],
    };
    let [addr, resp_addr, http_addr] = ["h:1", "h:2", "h:3"].map(str::to_owned);
    let contact =
        Contact { node: N1, incarnation: 1700, endpoints: Endpoints { addr, resp_addr, http_addr } };
    Gossip { heartbeats: vec![heartbeat], contacts: vec![contact] }
}

pub fn topologies() -> Vec<TopologyMessage> {
    let mut entries = TopologyEntries::default();
    entries.set("floor", &9_u16);
    let mut start = StartReport::default();
    (start.log_end, start.has_diverged) = (300, true);
    let decided = |step: Step| TopologyMessage::Decided { epoch: 9, parent: 0x77, step: step.into() };
    let places = |partition| vec![PlaceId { layout: 1, partition: PartitionId(partition) }];
    let description = "add n2".to_owned();
    let change =
        GoalChange { id: 0x55, follows: 7, description, goal: goal(), is_undo: true, time: Timestamp(6) };
    vec![
        TopologyMessage::Current { epoch: 8, hash: 0x77 },
        decided(Step::Found(Box::new(goal()))),
        decided(admit()),
        TopologyMessage::Whole(Box::new(view())),
        TopologyMessage::Disks(disks()),
        decided(Step::Change(Box::new(change))),
        decided(Step::Move { node: N2, pulled: places(9), begun: places(4095) }),
        decided(Step::Cancel(N2)),
        decided(Step::Leave(N2)),
        TopologyMessage::DisksAndStart(disks(), start),
        TopologyMessage::WholeWithEntries(Box::default(), entries.clone()),
        TopologyMessage::Decided {
            epoch: 9,
            parent: 0x77,
            step: Decree { step: admit(), entries: Some(entries) },
        },
    ]
}

pub fn votes() -> Vec<Vote> {
    let ballot = Ballot { round: 3, node: N1, disk: DISK };
    let phases = [
        Phase::Prepare,
        Phase::Promise { accepted: None },
        Phase::Promise { accepted: Some((ballot, admit().into())) },
        Phase::Accept { step: admit().into() },
        Phase::Accepted,
        Phase::Nack { promised: Ballot { round: 4, node: N2, disk: DiskId(7) } },
    ];
    phases.map(|phase| Vote { epoch: 9, parent: 0x77, ballot, disk: DISK, phase }).into()
}

fn disks() -> DiskReport {
    DiskReport {
        epoch: 8,
        hash: 0x77,
        own: DiskMark { disk: DISK, generation: Generation(5), durable: 900 },
        reported: Some(DiskMark { disk: DiskId(7), generation: Generation(4), durable: 300 }),
        recorded: Some(DiskId(7)),
        asks: true,
    }
}
