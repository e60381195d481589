//! The channels of keyspace notifications, and who may use them.
//!
//! They travel as published messages. All channels belong to the listener's keyspace, but these reveal the keys of another one. So
//! their names say which, and each connection checks its user's permission there when it receives, lists or publishes.

use std::borrow::Cow;

use bytes::Bytes;
use quorate_auth::Rights;
use quorate_commands::{Error, channel_of};
use quorate_types::KeyspaceId;
use quorate_wire::{Broadcast, ChannelRequest, KeyEvents, Publication};

use crate::effects::{DriverReply, Effects, Names};
use crate::login::Login;
use crate::push::Push;
use crate::settings::ServerInfo;

/// How the channel of a key begins, and that of an event.
const PREFIXES: [&str; 2] = ["__keyspace@", "__keyevent@"];

/// The messages for `events` of the keyspace `name`. Their channels have its number among `databases`, or else its name.
pub fn publications_of<'a>(
    KeyEvents { flags, events, .. }: &'a KeyEvents,
    name: &str,
    databases: &[String],
) -> impl Iterator<Item = Publication> + use<'a> {
    let number = databases.iter().position(|database| database == name);
    // Such a name would be taken for the number of another database.
    let is_ambiguous = number.is_none() && name.parse::<usize>().is_ok();
    let database = number.map_or_else(|| name.to_owned(), |number| number.to_string());
    events.iter().filter(move |_| !is_ambiguous).flat_map(move |event| {
        let channel = |prefix: &str, rest: &[u8]| {
            [prefix.as_bytes(), database.as_bytes(), b"__:", rest].concat().into()
        };
        let of_key = flags.has('K').then(|| Publication {
            channel: channel(PREFIXES[0], &event.key),
            message: Bytes::from(event.name),
        });
        let of_event = flags.has('E').then(|| Publication {
            channel: channel(PREFIXES[1], event.name.as_bytes()),
            message: event.key.clone(),
        });
        of_key.into_iter().chain(of_event)
    })
}

/// Whether the user may receive `push`.
pub(crate) fn may_receive(push: &Push, login: &Login, about: &ServerInfo) -> bool {
    let Push::Message { channel, .. } = push else { return true };
    forbidden_keyspace(channel, Rights::READ, login, about).is_none()
}

/// `reply` without the waiting messages and the names of channels that the user may not read.
pub(crate) fn readable_part<'a>(
    reply: &'a DriverReply,
    login: &Login,
    about: &ServerInfo,
) -> Cow<'a, DriverReply> {
    match reply {
        DriverReply::Subscriptions(Some(confirmation)) => {
            let mut confirmation = confirmation.clone();
            confirmation.pushes.retain(|push| may_receive(push, login, about));
            Cow::Owned(DriverReply::Subscriptions(Some(confirmation)))
        }
        DriverReply::Broadcast(listed) if !listed.names.is_empty() => {
            let mut listed = listed.clone();
            listed.names.retain(|name| forbidden_keyspace(name, Rights::READ, login, about).is_none());
            Cow::Owned(DriverReply::Broadcast(listed))
        }
        _ => Cow::Borrowed(reply),
    }
}

/// Refuses the command `name` if `channel` carries the notifications of a keyspace in which the user lacks what it `needs`.
pub(crate) fn authorize_channel(
    (name, needs): (&str, Rights),
    channel: &[u8],
    login: &Login,
    about: &ServerInfo,
    effects: &mut Effects,
) -> Result<(), Error> {
    let Some(keyspace) = forbidden_keyspace(channel, needs, login, about) else { return Ok(()) };
    login.authorize_in(keyspace, name, needs, Names::Channels(vec![Bytes::copy_from_slice(channel)]), effects)
}

/// Drops the messages of committed programs that the user may not publish. A script names its channels only while it runs, on a
/// node that knows neither its user nor the numbers of its databases.
#[inline(never)]
pub(crate) fn drop_forbidden_messages(login: &Login, about: &ServerInfo, effects: &mut Effects) {
    let mut broadcasts = std::mem::take(&mut effects.broadcasts);
    broadcasts.retain_mut(|(number, broadcast)| {
        let Broadcast::Channels(_, request) = broadcast else { return true };
        let ChannelRequest::Publish { kind, channel, .. } = request else { return true };
        if authorize_channel(("publish", Rights::WRITE), channel, login, about, effects).is_ok() {
            return true;
        }
        // A command that waits for the message needs an answer, which is 0.
        *request = ChannelRequest::Count(*kind, Vec::new());
        number.is_some()
    });
    effects.broadcasts = broadcasts;
}

/// Whether `publication` looks like a notification, so that it must not be sent without a check of its user.
pub fn is_notification(publication: &Publication) -> bool {
    is_notification_channel(&channel_of(publication).1)
}

pub(crate) fn is_notification_channel(channel: &[u8]) -> bool {
    PREFIXES.iter().any(|prefix| channel.starts_with(prefix.as_bytes()))
}

/// The keyspace whose notifications `channel` carries, if the user lacks `rights` there.
pub(crate) fn forbidden_keyspace<'a>(
    channel: &'a [u8],
    rights: Rights,
    login: &Login,
    about: &'a ServerInfo,
) -> Option<&'a str> {
    keyspace_of(channel, about).filter(|name| !login.rights_in(KeyspaceId::of_name(name)).contains(rights))
}

/// The keyspace whose notifications `channel` carries, if it is such a channel.
fn keyspace_of<'a>(channel: &'a [u8], about: &'a ServerInfo) -> Option<&'a str> {
    let rest = PREFIXES.iter().find_map(|prefix| channel.strip_prefix(prefix.as_bytes()))?;
    let database = str::from_utf8(rest.split(|byte| *byte == b':').next()?.strip_suffix(b"__")?).ok()?;
    let numbered = database.parse().ok().and_then(|number: usize| about.databases.get(number));
    Some(numbered.map_or(database, String::as_str))
}
