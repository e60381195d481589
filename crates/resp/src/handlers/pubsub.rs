//! The commands for publishing and subscribing.

use bytes::Bytes;
use quorate_auth::Rights;
use quorate_commands::{Args, Error, Flag, commands, err, unsupported};
use quorate_types::Limit;
use quorate_wire::ChannelKind::{self, Pattern, Plain, Sharded};
use quorate_wire::{Broadcast, ChannelRequest};

use super::help::help;
use crate::call::Verb::{Handler, Statement, Subcommands};
use crate::call::{Call, Command, Handled};
use crate::effects::{DriverRequest, Names};
use crate::notifications::{authorize_channel, forbidden_keyspace, is_notification_channel};
use crate::pending::ReplyFormat;
use crate::subscriptions::{CHANNELS_LISTED_MAX, SubscriptionChange};

/// A larger message waits for the earlier writes, rather than being copied into their batch.
const QUEUED_MESSAGE_BYTES_MAX: usize = 64 << 10;

pub(super) const COMMANDS: &[Command] = commands! {
    "psubscribe" -2 None READ NONE PubSub [Subscribes, WhileSubscribed] "2.0.0" Handler(|call, args| subscribe(call, args, Pattern));
        "PSUBSCRIBE pattern [pattern ...]"
        "Subscribes to the channels that match the patterns.";
    "publish" 3 None WRITE NONE PubSub [Publishes, InTransactions] "2.0.0" Handler(|call, args| publish(call, args, Plain));
        "PUBLISH channel message"
        "Sends a message to the subscribers at all nodes, and returns their number in this data centre.";
    "pubsub" -2 None LOGIN NONE PubSub "2.8.0" Subcommands, PUBSUB;
        "PUBSUB subcommand"
        "Describes the subscriptions at all nodes, or with resp.cluster at this node.";
    "punsubscribe" -1 None LOGIN NONE PubSub [WhileSubscribed] "2.0.0" Handler(|call, args| unsubscribe(call, args, Pattern));
        "PUNSUBSCRIBE [pattern ...]"
        "Unsubscribes from these patterns, or from all.";
    "spublish" 3 None WRITE NONE PubSub [Publishes, InTransactions] "7.0.0" Handler(|call, args| publish(call, args, Sharded));
        "SPUBLISH channel message"
        "PUBLISH for the channels of SSUBSCRIBE.";
    "ssubscribe" -2 None READ NONE PubSub [Subscribes, WhileSubscribed] "7.0.0" Handler(|call, args| subscribe(call, args, Sharded));
        "SSUBSCRIBE channel [channel ...]"
        "Subscribes to sharded channels, at any node.";
    "subscribe" -2 None READ NONE PubSub [Subscribes, WhileSubscribed] "2.0.0" Handler(|call, args| subscribe(call, args, Plain));
        "SUBSCRIBE channel [channel ...]"
        "Subscribes to channels.";
    "sunsubscribe" -1 None LOGIN NONE PubSub [WhileSubscribed] "7.0.0" Handler(|call, args| unsubscribe(call, args, Sharded));
        "SUNSUBSCRIBE [channel ...]"
        "Unsubscribes from these sharded channels, or from all.";
    "unsubscribe" -1 None LOGIN NONE PubSub [WhileSubscribed] "2.0.0" Handler(|call, args| unsubscribe(call, args, Plain));
        "UNSUBSCRIBE [channel ...]"
        "Unsubscribes from these channels, or from all.";
};

const PUBSUB: &[Command] = commands! {
    "channels" -2 None READ NONE PubSub "2.8.0" Handler(|call, args| list(call, args, Plain));
        "PUBSUB CHANNELS [pattern]"
        "Returns the channels that have subscribers.";
    "help" 2 None LOGIN NONE PubSub "6.2.0" Handler(help);
        "PUBSUB HELP"
        "Lists the subcommands.";
    "numpat" 2 None READ NONE PubSub "2.8.0" Handler(count_patterns);
        "PUBSUB NUMPAT"
        "Returns how many different patterns have subscribers.";
    "numsub" -2 None READ NONE PubSub "2.8.0" Handler(|call, args| count(call, args, Plain));
        "PUBSUB NUMSUB [channel ...]"
        "Returns the number of subscribers of each channel.";
    "shardchannels" -2 None READ NONE PubSub "7.0.0" Handler(|call, args| list(call, args, Sharded));
        "PUBSUB SHARDCHANNELS [pattern]"
        "Returns the sharded channels that have subscribers.";
    "shardnumsub" -2 None READ NONE PubSub "7.0.0" Handler(|call, args| count(call, args, Sharded));
        "PUBSUB SHARDNUMSUB [channel ...]"
        "Returns the number of subscribers of each sharded channel.";
};

/// Checks the permissions for `command`, whose full name is `name`, and passes it to the audit log.
pub(super) fn authorize(call: &mut Call<'_>, command: &Command, name: &str, args: &Args<'_>) -> Handled {
    let about = &call.context.settings.about;
    if command.has(Flag::Publishes) {
        authorize_channel((name, command.needs), args.at(1), call.login, about, call.effects)?;
    }
    let channels = Names::Channels(channel_positions(command, args).map(|at| args.bytes(at)).collect());
    call.login.authorize_in(about.listener_keyspace(), name, command.needs, channels, call.effects)
}

/// The positions of the channels or patterns on which `command` sends or receives messages.
fn channel_positions(command: &Command, args: &Args<'_>) -> std::ops::Range<usize> {
    if command.has(Flag::Publishes) {
        1..2
    } else if command.has(Flag::Subscribes) {
        1..args.len()
    } else {
        0..0
    }
}

/// Handles the commands that differ while a client of RESP2 is subscribed, since it can't tell replies from messages.
/// Returns `None` for those that run as usual.
#[cold]
pub(super) fn while_subscribed(
    call: &mut Call<'_>,
    command: &Command,
    of: Option<&Command>,
    args: &Args<'_>,
) -> Option<Handled> {
    if !command.has(Flag::WhileSubscribed) {
        let name = command.full_name(of);
        return Some(Err(err!(
            "Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        )));
    }
    // `PING` is the only statement with that flag. Its reply takes the form of a message.
    match (command.verb, args.len()) {
        (Statement(_), 1) => Some(call.reply(|w| w.bulks(["pong", ""].iter()))),
        (Statement(_), 2) => Some(call.reply(|w| w.bulks([b"pong", args.at(1)].iter()))),
        _ => None,
    }
}

fn subscribe(call: &mut Call<'_>, args: &Args<'_>, kind: ChannelKind) -> Handled {
    let names = names(call, args, 1)?;
    change(call, SubscriptionChange::Add(kind, names))
}

fn unsubscribe(call: &mut Call<'_>, args: &Args<'_>, kind: ChannelKind) -> Handled {
    let names = names(call, args, 1)?;
    change(call, SubscriptionChange::Remove(kind, names))
}

fn change(call: &mut Call<'_>, change: SubscriptionChange) -> Handled {
    // `CLIENT REPLY` does not apply to pushes.
    call.context.muted = false;
    call.request_in_order(DriverRequest::Subscriptions(change), ReplyFormat::AsIs)
}

fn publish(call: &mut Call<'_>, args: &Args<'_>, kind: ChannelKind) -> Handled {
    let request = ChannelRequest::Publish { kind, channel: name(call, args.at(1))?, message: args.bytes(2) };
    let settings = &call.context.settings;
    if settings.about.is_alone
        && settings.about.is_serial
        && call.pipeline.can_queue_message()
        && args.at(2).len() <= QUEUED_MESSAGE_BYTES_MAX.min(settings.limits.value_bytes_max)
        && call.login.may_write(settings.keyspace)
        && !is_notification_channel(args.at(1))
    {
        return super::serial::publish(call, args);
    }
    let broadcast = Broadcast::Channels(settings.about.channels_keyspace(), request);
    let format = ReplyFormat::Deliveries { sent_bytes: broadcast.bytes() };
    call.request_in_order(DriverRequest::Broadcast(broadcast), format)
}

/// Replies with the number of subscribers at all nodes that a message on `channel` would reach, and sends none.
pub(crate) fn count_receivers(call: &mut Call<'_>, kind: ChannelKind, channel: &[u8]) -> Handled {
    let request = ChannelRequest::Count(kind, vec![name(call, channel)?]);
    let about = &call.context.settings.about;
    let keyspace = about.channels_keyspace();
    if !call.login.may_write(keyspace)
        || forbidden_keyspace(channel, Rights::WRITE, call.login, about).is_some()
    {
        return call.reply(|w| w.count(0));
    }
    let format = ReplyFormat::Deliveries { sent_bytes: 0 };
    call.request_in_order(DriverRequest::Broadcast(Broadcast::Channels(keyspace, request)), format)
}

fn list(call: &mut Call<'_>, args: &Args<'_>, kind: ChannelKind) -> Handled {
    if args.len() > 3 {
        return Err(err!(
            "unknown subcommand or wrong number of arguments for '{}'. Try PUBSUB HELP.",
            args.text(1)
        ));
    }
    let pattern = names(call, args, 2)?.pop().unwrap_or("*".into());
    ask(call, ChannelRequest::List(kind, pattern), ReplyFormat::AsIs)
}

fn count_patterns(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    ask(call, ChannelRequest::List(Pattern, "*".into()), ReplyFormat::NumberOfNames)
}

fn count(call: &mut Call<'_>, args: &Args<'_>, kind: ChannelKind) -> Handled {
    if args.len() - 2 > CHANNELS_LISTED_MAX {
        call.effects.counts.limits.push(Limit::ChannelsListed);
        let what = format!("counting more than {CHANNELS_LISTED_MAX} channels (channels_listed_max)");
        return Err(unsupported(&what, "send several commands"));
    }
    let names = names(call, args, 2)?;
    // A number of subscribers would confirm the name of a key.
    let command = (if kind == Sharded { "pubsub|shardnumsub" } else { "pubsub|numsub" }, Rights::READ);
    for channel in &names {
        authorize_channel(command, channel, call.login, &call.context.settings.about, call.effects)?;
    }
    ask(call, ChannelRequest::Count(kind, names.clone()), ReplyFormat::CountOfEach(names))
}

/// Asks all nodes. Cluster clients add up the answers of the nodes themselves, so they get only that of this node.
fn ask(call: &mut Call<'_>, request: ChannelRequest, format: ReplyFormat) -> Handled {
    let settings = &call.context.settings;
    let request = match settings.cluster {
        Some(_) => DriverRequest::OwnChannels(request),
        None => DriverRequest::Broadcast(Broadcast::Channels(settings.about.channels_keyspace(), request)),
    };
    call.request_in_order(request, format)
}

fn names(call: &mut Call<'_>, args: &Args<'_>, from: usize) -> Result<Vec<Bytes>, Error> {
    (from..args.len()).map(|at| name(call, args.at(at))).collect()
}

/// Checks a channel or pattern and copies it, as a subscription outlives the buffer of its command.
fn name(call: &mut Call<'_>, name: &[u8]) -> Result<Bytes, Error> {
    if name.len() > ChannelRequest::NAME_BYTES_MAX {
        call.effects.counts.limits.push(Limit::ChannelBytes);
        let what =
            format!("a channel of more than {} bytes (channel_bytes_max)", ChannelRequest::NAME_BYTES_MAX);
        return Err(unsupported(&what, "use a shorter name"));
    }
    Ok(Bytes::copy_from_slice(name))
}
