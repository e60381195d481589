//! The manual about changes of nodes and keyspaces, and sessions modelled on bug reports of other stores.

use crate::transcript::replay;

#[test]
fn every_command_of_the_manual_answers_as_shown() {
    replay("../../docs/operations/topology.md");
}

#[test]
fn keyspaces_are_dropped_and_created_during_a_join_and_concurrently() {
    replay("transcripts/keyspaces.md");
}

#[test]
fn a_running_client_outlasts_its_nodes_and_their_addresses() {
    replay("transcripts/clients.md");
}

#[test]
#[ignore = "long"]
fn n_rises_and_falls_under_load_without_losing_or_reviving_keys() {
    replay("transcripts/replication.md");
}

#[test]
#[ignore = "long"]
fn a_removed_node_returns_without_reviving_purged_keys() {
    replay("transcripts/returning.md");
}

#[test]
#[ignore = "installs redis-py"]
fn a_cluster_client_of_redis_follows_the_members() {
    replay("transcripts/redis_client.md");
}
