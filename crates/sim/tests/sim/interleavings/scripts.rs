//! Schedules that chance finds rarely, each named after the planted bug that it shows.
//!
//! The replicas are `A`, `B` and `C`. The clocks of the coordinators `LOW`, `MIDDLE` and `HIGH` are in this order.

use std::time::Duration;

use quorate_checker::atomic::Action;
use quorate_node::Event;
use quorate_types::Level;
use quorate_types::mutants::order::Mutant;
use quorate_wire::PeerMessage;

use super::clients::Clients;
use super::world::World;

type Script = fn() -> Clients;

pub const ALL: &[(Mutant, Script)] = &[
    (Mutant::BaseUnconfirmed, a_promise_hides_an_acknowledged_put),
    (Mutant::TooFewAnswers, only_the_slowest_replica_has_the_earlier_put),
    (Mutant::ListedAtAll, a_round_builds_on_a_put_at_all_and_misses_an_earlier_one),
    (Mutant::OverwrittenMadeAgain, a_linearizable_put_is_read_and_overwritten_before_its_round),
    (Mutant::DuplicateJudged, acknowledgements_are_lost_and_the_put_arrives_again),
    (Mutant::WitnessIgnoresPurge, a_put_arrives_after_the_votes_that_built_on_it_are_purged),
    (Mutant::NoNowhere, a_put_is_below_purged_votes),
    (Mutant::LateRefusalIgnored, a_put_is_below_purged_votes_and_one_replica_is_slow),
    (Mutant::BasesCutSilently, more_rounds_build_on_other_puts_than_a_chain_lists),
    (Mutant::NowhereAfterResend, a_put_is_sent_again_after_a_round_built_on_it),
    (Mutant::RetryRestamps, a_put_is_repeated_after_it_was_overwritten),
    (Mutant::RetryMadeAgain, a_put_is_repeated_after_it_was_overwritten),
];

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;
const LOW: usize = 3;
const MIDDLE: usize = 4;
const HIGH: usize = 5;
/// Votes are purged after two thirds of it.
const SHORT_PURGE_DELAY: Duration = Duration::from_millis(900);

fn writes(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Writes(_))
}

fn all(_: &PeerMessage) -> bool {
    true
}

fn clients(purge_delay: Option<Duration>) -> Clients {
    let mut world = World::new(0, purge_delay);
    world.set_clock(MIDDLE, 200);
    world.set_clock(HIGH, 5_000);
    Clients::new(world)
}

impl Clients {
    /// Begins a request, and lets it get as far as it can.
    fn ask(&mut self, node: usize, action: Action, level: Level) -> usize {
        let op = self.begin(node, action, level, 2_000);
        self.run_ms(15);
        op
    }

    fn put(&mut self, node: usize, value: i64, level: Level) -> usize {
        self.ask(node, Action::Put(Some(value)), level)
    }

    fn increment(&mut self, node: usize) {
        self.ask(node, Action::Increment(1), Level::Quorum);
    }

    /// Increments the key on `C` and `A`, so that the round builds on what `C` has. `B` gets it too, but does not answer.
    fn increment_with_c(&mut self) {
        self.world.hold(B, &[MIDDLE], all);
        self.increment(MIDDLE);
        self.world.release(B, &[MIDDLE]);
    }

    /// Begins a put through `LOW` that has reached only `C`.
    fn put_on_c(&mut self, level: Level) {
        self.world.hold(LOW, &[A, B], writes);
        self.put(LOW, 100, level);
    }

    /// Writes a value at ONE that only `C` gets, with the highest version.
    fn put_at_one_on_c(&mut self) {
        self.world.hold(HIGH, &[A, B], all);
        self.put(HIGH, 900, Level::One);
    }
}

fn a_promise_hides_an_acknowledged_put() -> Clients {
    let mut clients = clients(None);
    clients.world.hold(MIDDLE, &[B, C], all);
    clients.increment(MIDDLE);
    clients.world.hold(HIGH, &[C], all);
    clients.put(HIGH, 900, Level::Quorum);
    clients.put_on_c(Level::Quorum);
    clients.world.release(MIDDLE, &[C]);
    clients.run_ms(15);
    clients.world.release(LOW, &[A, B]);
    clients
}

fn only_the_slowest_replica_has_the_earlier_put() -> Clients {
    let mut clients = clients(None);
    clients.put(MIDDLE, 500, Level::All);
    clients.put_at_one_on_c();
    clients.world.hold(LOW, &[C], writes);
    clients.put(LOW, 100, Level::All);
    clients.world.release(LOW, &[C]);
    clients
}

fn a_round_builds_on_a_put_at_all_and_misses_an_earlier_one() -> Clients {
    let mut clients = clients(None);
    clients.put_at_one_on_c();
    clients.world.hold(LOW, &[C], writes);
    clients.put(LOW, 100, Level::All);
    clients.world.hold(MIDDLE, &[C], all);
    clients.increment(MIDDLE);
    clients.world.release(LOW, &[C]);
    clients
}

fn a_linearizable_put_is_read_and_overwritten_before_its_round() -> Clients {
    let mut clients = clients(None);
    clients.put_on_c(Level::Linearizable);
    clients.ask(MIDDLE, Action::Get, Level::All);
    clients.put(MIDDLE, 500, Level::Linearizable);
    clients.increment(MIDDLE);
    clients.world.release(LOW, &[A, B]);
    clients
}

fn acknowledgements_are_lost_and_the_put_arrives_again() -> Clients {
    let mut clients = clients(None);
    clients.world.hold(LOW, &[A, B, C], writes);
    clients.put(LOW, 100, Level::Quorum);
    let batches = [A, B, C].map(|replica| (replica, clients.world.take_held(LOW, replica).remove(0)));
    for (replica, batch) in &batches {
        let Event::Peer { link, message } = batch else { panic!("only messages are held") };
        clients.world.hold(*replica, &[LOW], all);
        clients.world.handle(*replica, Event::Peer { link: *link, message: message.clone() });
    }
    clients.run_ms(15);
    clients.increment(MIDDLE);
    for (replica, batch) in batches {
        clients.world.take_held(replica, LOW);
        clients.world.handle(replica, batch);
    }
    clients
}

fn a_put_arrives_after_the_votes_that_built_on_it_are_purged() -> Clients {
    let mut clients = clients(Some(SHORT_PURGE_DELAY));
    clients.put_on_c(Level::Quorum);
    clients.increment_with_c();
    clients.run_ms(1_200);
    clients.world.release(LOW, &[A, B]);
    clients
}

/// The key has a record and purged votes from a time that the clock of `LOW` has not reached.
fn after_clocks_were_ahead() -> Clients {
    let mut clients = clients(Some(SHORT_PURGE_DELAY));
    for replica in [A, B, C] {
        clients.world.set_clock(replica, 5_000);
    }
    clients.increment(HIGH);
    clients.run_ms(1_200);
    clients
}

fn a_put_is_below_purged_votes() -> Clients {
    let mut clients = after_clocks_were_ahead();
    let put = clients.put(LOW, 100, Level::Quorum);
    clients.must_succeed(put);
    clients
}

fn a_put_is_below_purged_votes_and_one_replica_is_slow() -> Clients {
    let mut clients = after_clocks_were_ahead();
    clients.world.hold(LOW, &[C], writes);
    let put = clients.put(LOW, 100, Level::Quorum);
    clients.must_succeed(put);
    clients.run_ms(200);
    clients.world.release(LOW, &[C]);
    clients
}

fn more_rounds_build_on_other_puts_than_a_chain_lists() -> Clients {
    let mut clients = clients(None);
    clients.put_on_c(Level::Quorum);
    clients.increment_with_c();
    for value in 2..12 {
        clients.put(MIDDLE, 100 * value, Level::Quorum);
        clients.increment(MIDDLE);
    }
    clients.world.release(LOW, &[A, B]);
    clients
}

fn a_put_is_repeated_after_it_was_overwritten() -> Clients {
    let mut clients = clients(None);
    for replica in [A, B, C] {
        clients.world.hold(replica, &[LOW], all);
    }
    let put = clients.put(LOW, 100, Level::Quorum);
    clients.run_ms(2_100);
    clients.put(MIDDLE, 500, Level::Quorum);
    clients.repeat(HIGH, put, 2_000);
    clients.last_value = Some(500);
    clients
}

/// `A` and `B` refuse the put for its topology, so it is sent to all again.
fn a_put_is_sent_again_after_a_round_built_on_it() -> Clients {
    let mut clients = clients(None);
    clients.put_on_c(Level::Quorum);
    clients.increment_with_c();
    for replica in [A, B] {
        let mut batch = clients.world.take_held(LOW, replica).remove(0);
        if let quorate_node::Event::Peer { message: PeerMessage::Writes(batch), .. } = &mut batch {
            batch.ring_hash = 1;
        }
        clients.world.handle(replica, batch);
    }
    clients
}
