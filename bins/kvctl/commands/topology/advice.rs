//! Each command that a report or a refusal advises is accepted in that state, by the arguments of kvctl and by a simulated node.

use std::time::Duration;

use clap::Parser;
use quorate_sim::cluster::{Cluster, ClusterSpec, Datacenters, Membership};
use quorate_status::moves::obstacles;
use quorate_wire::{Admin, AdminReply, Change};

use super::change_of;
use crate::cli::topology::{Keyspace, KeyspaceVerb, Topology};
use crate::cli::{Cli, Request, Verb};

/// They only name a command, and leave its arguments to the reader.
const REFERENCES: [&str; 2] = ["kvctl topology force --help", "kvctl keyspace alter"];

const ONE_REGION: &str = "nodes.default = [1, 2, 3]\ncopies.default = 3";
const SPARE_ROOM: &str = "nodes.default = [1, 2, 3, 4]\ncopies.default = 3";
const TWO_REGIONS: &str =
    "nodes = { us = [1, 2], witness = [3], eu = [4, 5] }\ncopies = { eu = 2, us = 2 }\nhome = 'eu'";

fn parse(command: &str) -> Change {
    match Cli::try_parse_from(command.split(' ')).unwrap_or_else(|why| panic!("{command}: {why}")).verb {
        Verb::Request(Request::Topology(Topology { verb: Some(verb), .. })) => {
            change_of(&verb).ok().flatten().expect(command).0
        }
        Verb::Request(Request::Keyspace(Keyspace { verb: Some(KeyspaceVerb::Alter(args)), .. })) => {
            Change::AlterKeyspace { name: args.name.clone(), edit: args.settings.0.clone() }
        }
        _ => panic!("{command} is no change"),
    }
}

/// A cluster in which some nodes are down, as n1 sees it.
struct State(Cluster);

impl State {
    fn new(datacenters: &str, down: &[usize]) -> State {
        let datacenters: Datacenters = toml::from_str(datacenters).unwrap();
        let spec = ClusterSpec::default().with_nodes(datacenters.nodes.values().flatten().count());
        #[expect(clippy::default_trait_access, reason = "the type belongs to the transport")]
        let mut cluster =
            Cluster::start_in_datacenters(1, spec, Membership::default(), datacenters, Default::default());
        cluster.run_for(Duration::from_secs(1));
        for k in down {
            cluster.kill(*k);
        }
        cluster.run_for(Duration::from_secs(1));
        State(cluster)
    }

    fn apply(&mut self, command: &str) {
        let id = self.0.topology().epoch();
        let reply = self.0.admin(1, Admin::apply(id, parse(command)));
        assert!(matches!(reply, AdminReply::Applied(_)), "{command}: {reply:?}");
        self.0.run_for(Duration::from_millis(300));
    }

    /// The commands that `kvctl topology` advises, which must be accepted.
    fn advised(&mut self) -> Vec<String> {
        let AdminReply::Cluster(report) = self.0.admin(1, Admin::Show) else { panic!("no report") };
        self.accepted(&obstacles(&report).join("\n"))
    }

    /// The same for the refusal of `command`.
    fn advised_for(&mut self, command: &str) -> Vec<String> {
        let reply = self.0.admin(1, Admin::dry_run(parse(command)));
        let AdminReply::Refused(refused) = reply else { panic!("{command}: {reply:?}") };
        self.accepted(&refused.advice)
    }

    fn accepted(&mut self, text: &str) -> Vec<String> {
        let quoted = text.split('`').skip(1).step_by(2);
        let mut commands: Vec<String> =
            quoted.filter(|it| !REFERENCES.contains(it)).map(str::to_owned).collect();
        commands.dedup();
        for command in &commands {
            let reply = self.0.admin(1, Admin::dry_run(parse(command)));
            assert!(matches!(reply, AdminReply::Planned(_)), "{text}\n{command}: {reply:?}");
        }
        commands
    }
}

#[all_tests::only("long")]
#[test]
fn a_change_that_waits_for_a_home_that_is_down_ends_with_the_advised_removal() {
    const REMOVAL: &str = "kvctl topology remove --datacenter eu --lost";
    let mut state = State::new(TWO_REGIONS, &[4, 5]);
    state.apply("kvctl keyspace alter default --home us");
    assert_eq!(state.advised(), [REMOVAL]);
    assert_eq!(state.advised_for("kvctl topology remove n4 n5 --lost"), [REMOVAL]);
    assert_eq!(
        state.advised_for("kvctl topology remove n4 --lost"),
        ["kvctl keyspace alter default --copies eu=1"]
    );
    state.apply(REMOVAL);
    let is_settled =
        |cluster: &Cluster| cluster.topology().is_balanced() && cluster.topology().members().len() == 3;
    state.0.run_until("the home has moved", Duration::from_mins(1), is_settled).unwrap();
    assert_eq!(state.0.topology().keyspaces().next().unwrap().spec().home(), Some("us"));
}

#[test]
fn a_member_is_advised_to_be_removed_only_if_enough_others_are_left() {
    let mut state = State::new(TWO_REGIONS, &[5]);
    state.apply("kvctl keyspace alter default --home us");
    assert_eq!(state.advised(), ["kvctl topology replace n5 --with NEW --lost"]);
    let mut state = State::new(SPARE_ROOM, &[4]);
    state.apply("kvctl topology remove n4");
    assert_eq!(state.advised(), ["kvctl topology remove n4 --lost"]);
}

#[test]
fn a_member_that_never_started_is_removed_or_replaced_without_a_loss() {
    let mut state = State::new(ONE_REGION, &[]);
    state.apply("kvctl topology add n9");
    assert_eq!(state.advised(), ["kvctl topology remove n9"]);
    state.apply("kvctl keyspace alter default -n 4");
    assert_eq!(state.advised(), ["kvctl topology replace n9 --with NEW"]);
}

#[test]
fn without_a_majority_only_the_forced_change_is_advised() {
    const FORCE: &str = "kvctl topology force --lost n2,n3";
    let mut state = State::new(ONE_REGION, &[3]);
    state.apply("kvctl keyspace alter default -n 2");
    state.0.kill(2);
    state.0.run_for(Duration::from_secs(1));
    assert_eq!(state.advised(), [""; 0]);
    assert_eq!(state.advised_for("kvctl topology remove n3 --lost"), [FORCE]);
    state.apply(FORCE);
    assert_eq!(state.advised(), ["kvctl keyspace alter default -n 1"]);
}
