//! Random schedules: a few requests for one key, with any clocks, and lost, repeated and late messages.

use quorate_checker::atomic::Action;
use quorate_sim::random::pick;
use quorate_types::Level;

use super::clients::Clients;
use super::world::{Faults, NODES, REPLICAS, World};

/// Schedules that share their shards, which take longer to create than a schedule to run.
const PER_WORLD: u64 = 100;

/// What happens at a time.
#[derive(Clone, Copy)]
enum Step {
    Begin,
    Repeat,
    Copy,
}

/// The numbers of the schedules that break a promise, and how: the first one of each world.
pub fn violations(schedules: u64) -> impl Iterator<Item = (u64, String)> {
    (0..schedules).step_by(PER_WORLD as usize).filter_map(move |first| {
        let mut clients = Clients::new(World::new(first, None));
        (first..schedules.min(first + PER_WORLD)).find_map(|number| Some((number, run(&mut clients)?)))
    })
}

fn run(clients: &mut Clients) -> Option<String> {
    clients.next_key();
    let spread_ms = pick(&mut clients.world.draw, &[20, 60, 200, 600]);
    draw_faults(&mut clients.world, spread_ms);
    let draw = &mut clients.world.draw;
    let mut steps = Vec::new();
    for (step, count, within_ms) in [
        (Step::Begin, 3 + draw.below(7), spread_ms),
        (Step::Repeat, 6, spread_ms + 800),
        (Step::Copy, draw.below(2) * draw.below(20), spread_ms + 300),
    ] {
        steps.extend((0..count).map(|_| (draw.below(within_ms), step)));
    }
    steps.sort_by_key(|(at_ms, _)| *at_ms);
    let (puts_percent, suspects_percent) = (20 + draw.below(70), draw.below(2) * draw.below(50));
    let levels: &[Level] = pick(
        draw,
        &[
            &[Level::Quorum][..],
            &[Level::Quorum],
            &[Level::Quorum, Level::All],
            &[Level::Quorum, Level::Linearizable],
            &[Level::One, Level::Quorum, Level::All],
        ],
    );
    let (mut now_ms, mut ops) = (0, Vec::new());
    for (at_ms, step) in steps {
        clients.run_ms(at_ms - std::mem::replace(&mut now_ms, at_ms));
        let world = &mut clients.world;
        let (node, time_left_ms) =
            (world.draw.below(NODES as u64) as usize, pick(&mut world.draw, &[60, 300, 1_000, 2_000]));
        let [one, other] = [(); 2].map(|()| world.draw.below(REPLICAS as u64) as usize);
        if world.percent(suspects_percent) && one != node {
            world.suspect(node, one);
        }
        match step {
            Step::Begin => {
                let (action, level) = draw_request(world, puts_percent, levels, ops.len());
                ops.push(clients.begin(node, action, level, time_left_ms));
            }
            Step::Repeat => ops.iter().for_each(|op| clients.repeat(node, *op, time_left_ms)),
            Step::Copy => world.copy(one, other),
        }
    }
    clients.run_ms(2_000);
    clients.violation()
}

fn draw_faults(world: &mut World, spread_ms: u64) {
    let skew_ms = pick(&mut world.draw, &[1, 90, 2_000, 2_000]);
    for node in 0..NODES {
        let ahead_ms = world.draw.below(skew_ms);
        world.set_clock(node, ahead_ms);
    }
    let draw = &mut world.draw;
    let lag_ms = pick(draw, &[1, spread_ms, 3 * spread_ms]);
    let mut sometimes = |most| draw.below(2) * draw.below(most);
    world.faults = Faults {
        is_random: true,
        loss_percent: sometimes(25),
        twice_percent: sometimes(25),
        slow_percent: sometimes(45),
        lag_ms: [(); NODES].map(|()| [(); REPLICAS].map(|()| sometimes(lag_ms))),
    };
}

/// Increments never reach the value of another put.
fn draw_request(world: &mut World, puts_percent: u64, levels: &[Level], index: usize) -> (Action, Level) {
    if world.percent(puts_percent) {
        let value = (!world.percent(12)).then_some(100 * i64::try_from(index + 1).unwrap());
        return (Action::Put(value), pick(&mut world.draw, levels));
    }
    let (read, increment) = (Action::Get, Action::Increment(1));
    (
        pick(&mut world.draw, &[read, read, increment, increment, increment, Action::Update(None)]),
        Level::Quorum,
    )
}
