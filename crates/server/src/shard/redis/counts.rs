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
        replies_too_large,
        transactions_too_large,
        scripts_too_large,
        splits,
        too_many_keys,
        collection_replies_too_large,
        patterns_too_slow,
        session_keys_forgotten,
        overdue,
        arguments_too_large,
        channels_too_long,
        too_many_channels,
        too_many_subscriptions,
        auth_failures,
        garbled,
        cross_protocol,
    } = counts;
    for (counter, count) in [
        (&counters.resp_commands, commands),
        (&counters.resp_refused, refused),
        (&counters.resp_errors, errors),
        (&counters.resp_hits, hits),
        (&counters.resp_misses, misses),
        (&counters.resp_output_bytes_max_hit, replies_too_large),
        (&counters.resp_transaction_size_max_hit, transactions_too_large),
        (&counters.script_bytes_max_hit, scripts_too_large),
        (&counters.resp_splits, splits),
        (&counters.resp_keys_listed_max_hit, too_many_keys),
        (&counters.resp_collection_reply_bytes_max_hit, collection_replies_too_large),
        (&counters.resp_match_steps_max_hit, patterns_too_slow),
        (&counters.resp_session_keys_max_hit, session_keys_forgotten),
        (&counters.resp_command_timeout_hit, overdue),
        (&counters.resp_argument_bytes_max_hit, arguments_too_large),
        (&counters.resp_channel_bytes_max_hit, channels_too_long),
        (&counters.resp_channels_listed_max_hit, too_many_channels),
        (&counters.resp_subscriptions_max_hit, too_many_subscriptions),
        (&counters.resp_auth_failures, auth_failures),
        (&counters.resp_garbled, garbled),
        (&counters.resp_cross_protocol, cross_protocol),
    ] {
        if count > 0 {
            counter.add(count);
        }
    }
}
