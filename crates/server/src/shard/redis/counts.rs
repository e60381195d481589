//! Adds what the connections of Redis clients have counted to the counters of the node.

use quorate_resp::Counts;
use quorate_types::internal::Limit;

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
        (&counters.resp_splits, splits),
        (&counters.resp_auth_failures, auth_failures),
        (&counters.resp_garbled, garbled),
        (&counters.resp_cross_protocol, cross_protocol),
    ] {
        if count > 0 {
            counter.add(count);
        }
    }
    for (limit, count) in [
        (Limit::RespOutputBytes, replies_too_large),
        (Limit::TransactionSize, transactions_too_large),
        (Limit::ScriptBytes, scripts_too_large),
        (Limit::KeysListed, too_many_keys),
        (Limit::CollectionReplyBytes, collection_replies_too_large),
        (Limit::MatchSteps, patterns_too_slow),
        (Limit::SessionKeys, session_keys_forgotten),
        (Limit::RespCommandTimeout, overdue),
        (Limit::ArgumentBytes, arguments_too_large),
        (Limit::ChannelBytes, channels_too_long),
        (Limit::ChannelsListed, too_many_channels),
        (Limit::Subscriptions, too_many_subscriptions),
    ] {
        if count > 0 {
            counters.hits.add_many(limit, count);
        }
    }
}
