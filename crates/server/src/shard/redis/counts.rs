//! Adds what the connections of Redis clients have counted to the counters of the node.

use quorate_resp::Counts;

use crate::state::counters::Counters;

pub(super) fn add(counts: Counts, counters: &Counters) {
    let Counts {
        commands,
        refused,
        errors,
        hits,
        misses,
        splits,
        auth_failures,
        garbled,
        cross_protocol,
        limits,
    } = counts;
    for (counter, count) in [
        (&counters.resp_commands, commands),
        (&counters.resp_refused, refused),
        (&counters.resp_errors, errors),
        (&counters.resp_hits, hits),
        (&counters.resp_misses, misses),
        (&counters.resp_splits, splits),
        (&counters.resp_auth_failures, auth_failures),
        (&counters.resp_garbled, garbled),
        (&counters.resp_cross_protocol, cross_protocol),
    ] {
        if count > 0 {
            counter.add(count);
        }
    }
    for limit in limits {
        counters.hits.add(limit);
    }
}
