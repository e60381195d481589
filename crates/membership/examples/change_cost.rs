//! How long a change of the topology keeps shard 0 from serving requests, in milliseconds; the fastest of five runs.
//!
//! `cargo run --release -p quorate-membership --example change_cost`

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it measures time")]

use std::error::Error;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use quorate_membership::{Step, Topology};
use quorate_ring::{Member, Ring};
use quorate_types::{DiskId, KeyspacePolicy, NodeId, Timestamp};
use quorate_wire::{Change, KeyspaceSpec, NodeSettings};

fn founded(count: u32) -> Result<Topology, Box<dyn Error>> {
    let members: Vec<Member> = (1..=count).map(|node| Member::new(NodeId(node), 1.0, None)).collect();
    let spec = KeyspaceSpec::new("default", KeyspacePolicy::default());
    let ring = Arc::new(Ring::build(7, &members, &[(spec.id, 3)])?);
    let first = Topology::listed(ring, vec![spec], |node| (format!("n{}", node.0), String::new()));
    let mut goal = first.goal();
    goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(1)));
    Ok(first.after(&Step::Found(Box::new(goal)))?)
}

fn fastest_ms<T>(work: impl Fn() -> T) -> f64 {
    let run = |_| {
        let began = Instant::now();
        black_box(work());
        began.elapsed().as_secs_f64() * 1e3
    };
    (0..5).map(run).fold(f64::MAX, f64::min)
}

fn main() -> Result<(), Box<dyn Error>> {
    let changes = [
        Change::Add(vec![NodeSettings::named("a")]),
        Change::Add(["a", "b", "c"].map(NodeSettings::named).into()),
        Change::Remove { names: vec!["n1".to_owned()], is_lost: false },
        Change::Replace { name: "n1".to_owned(), with: NodeSettings::named("a"), is_lost: true },
        Change::Set(vec![NodeSettings { capacity: Some(2.0.into()), ..NodeSettings::named("n1") }]),
    ];
    println!("members    plan   apply  other step  whole view  change");
    for count in [8, 50, 200] {
        let topology = founded(count)?;
        for change in &changes {
            let (planned, next) = topology.plan(1, change, Timestamp(1))?;
            let (description, step) = (planned.description.clone(), Step::Change(Box::new(planned)));
            let plan = fastest_ms(|| topology.plan(1, change, Timestamp(1)));
            let apply = fastest_ms(|| topology.after(&step));
            let other = fastest_ms(|| next.after(&Step::Admit { node: NodeId(2), disk: DiskId(2) }));
            let whole = fastest_ms(|| Topology::of_view(next.view().clone(), None));
            println!("{count:7} {plan:7.1} {apply:7.1} {other:11.1} {whole:11.1}  {description}");
        }
    }
    Ok(())
}
