//! The tutorial and the pages that follow it, on the shipped configurations.

use std::path::Path;

use quorate_test_support::cluster::Cluster;

use crate::transcript::replay_with;

/// On a busy machine, no request may time out, no slow node may count as down, and no read may ask a second replica.
/// The page itself postpones anti-entropy, so a replica stays stale until a command repairs it.
const WITHOUT_TIMING: &str = "KV_TIMEOUT=20s KV__LIMITS__REQUEST_DEADLINE=20s KV__LIVENESS__SILENT_AFTER=20s \
                              KV__READS__HEDGE_PERCENT_MAX=0 KV__SERVER__SHARDS=1";

#[all_tests::only("long")]
#[test]
fn every_command_of_the_tutorial_answers_as_shown() {
    let place = Cluster::prepare_shipped(include_str!("../../cluster.toml"), 4);
    replay_with(place, "../../docs/tutorial.md", WITHOUT_TIMING);
}

#[all_tests::only("long")]
#[test]
fn the_commands_for_building_an_application_succeed() {
    let place = Cluster::prepare_shipped(include_str!("../../cluster.toml"), 4);
    replay_with(place, "../../docs/application.md", WITHOUT_TIMING);
}

#[all_tests::only("long")]
#[test]
fn one_of_four_replicas_catches_up_by_read_repair_alone_and_by_hints_alone() {
    // As in a clone, `cluster.toml` describes another cluster at the same addresses.
    let place = Cluster::prepare_shipped(include_str!("../../cluster.toml"), 4);
    std::fs::create_dir_all(place.folder().join("docs/configs")).expect("made");
    for file in ["docs/configs/classic-four-read-repair.toml", "docs/configs/classic-four-hints.toml"] {
        let config =
            std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).expect("shipped");
        std::fs::write(place.folder().join(file), place.addresses().translate(&config)).expect("written");
    }
    // Without endpoints, `kvctl` must find the nodes by the file that the page names.
    replay_with(place, "../../docs/four-replicas.md", &format!("{WITHOUT_TIMING} KV_ENDPOINTS="));
}
