//! What each shard measures about its requests. `report` adds up the shards and exports the sums.

pub(crate) mod key_sample;
pub(crate) mod keyspace_traffic;
pub(crate) mod latency;
pub(crate) mod request_counts;
pub(crate) mod request_labels;
