//! The channels of keyspace notifications, and who may receive their messages.
//!
//! They travel as published messages. All channels belong to the listener's keyspace, but these reveal the keys of another one. So
//! their names say which, and each connection checks its user's permission when a message arrives.

use bytes::Bytes;
use quorate_auth::Rights;
use quorate_types::KeyspaceId;
use quorate_wire::Publication;
use quorate_wire::internal::KeyEvents;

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
    keyspace_of(channel, about)
        .is_none_or(|name| login.rights_in(KeyspaceId::of_name(name)).contains(Rights::READ))
}

/// The keyspace whose notifications `channel` carries, if it is such a channel.
fn keyspace_of<'a>(channel: &'a [u8], about: &'a ServerInfo) -> Option<&'a str> {
    let rest = PREFIXES.iter().find_map(|prefix| channel.strip_prefix(prefix.as_bytes()))?;
    let database = str::from_utf8(rest.split(|byte| *byte == b':').next()?.strip_suffix(b"__")?).ok()?;
    let numbered = database.parse().ok().and_then(|number: usize| about.databases.get(number));
    Some(numbered.map_or(database, String::as_str))
}
