//! The manual about changes of nodes and keyspaces, and sessions modelled on bug reports of other stores.

use crate::transcript::replay;

#[all_tests::only("long")]
#[test]
fn every_command_of_the_page_on_data_centres_answers_as_shown() {
    replay("../../docs/operations/datacenters.md");
}

#[all_tests::only("uses curl or redis-cli")]
#[test]
fn every_command_of_the_manual_answers_as_shown() {
    replay("../../docs/operations/topology.md");
}

#[all_tests::only("uses curl or redis-cli")]
#[test]
fn keyspaces_are_dropped_and_created_during_a_join_and_concurrently() {
    replay("transcripts/keyspaces.md");
}

#[all_tests::only("uses curl or redis-cli")]
#[test]
fn a_running_client_outlasts_its_nodes_and_their_addresses() {
    replay("transcripts/clients.md");
}

#[test]
#[ignore = "very long: run by .ci/nightly"]
fn n_rises_and_falls_under_load_without_losing_or_reviving_keys() {
    replay("transcripts/replication.md");
}

#[test]
#[ignore = "very long: run by .ci/nightly"]
fn a_removed_node_returns_without_reviving_purged_keys() {
    replay("transcripts/returning.md");
}

#[test]
#[ignore = "installs redis-py"]
fn a_cluster_client_of_redis_follows_the_members() {
    replay("transcripts/redis_client.md");
}

#[all_tests::only("long")]
#[test]
fn with_a_witness_a_lost_home_is_removed_and_refused_changes_leave_the_copies_alone() {
    replay("transcripts/placement.md");
}

#[test]
#[ignore = "very long: run by .ci/nightly"]
fn data_centres_are_added_restored_forced_out_and_removed_without_losing_a_counter() {
    replay("transcripts/placement_moves.md");
}

#[all_tests::only("long")]
#[test]
fn a_member_takes_its_zone_and_scaling_refuses_wrong_names_and_too_few_nodes() {
    replay("transcripts/scaling_plans.md");
}

#[test]
#[ignore = "very long: run by .ci/nightly"]
fn scaling_down_succeeds_only_when_the_copies_have_moved() {
    replay("transcripts/scaling.md");
}

#[test]
#[ignore = "very long: run by .ci/nightly"]
fn a_node_that_stands_in_for_redis_grows_to_three_as_shown() {
    replay("../../docs/single-node.md");
}

#[test]
fn a_single_node_names_its_kind_and_the_other_directories_with_keys() {
    replay("transcripts/single.md");
}

#[test]
fn a_single_node_copies_its_keys_to_new_members_and_the_loss_of_a_last_copy_must_be_accepted() {
    replay("transcripts/last_copy.md");
}
