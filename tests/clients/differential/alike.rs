//! Comparisons of replies that differ but are equivalent.

use std::collections::{BTreeMap, BTreeSet};

use crate::reply::Reply;

use super::connection::Command;

pub fn same_type(_: &Command, ours: &Reply, theirs: &Reply) -> bool {
    !matches!(ours, Reply::Error(_)) && std::mem::discriminant(ours) == std::mem::discriminant(theirs)
}

/// The same members in any order, also after a cursor.
pub fn same_members(_: &Command, ours: &Reply, theirs: &Reply) -> bool {
    fn sorted(reply: &Reply) -> Reply {
        let mut reply = reply.clone();
        if let Reply::Array(members) | Reply::Set(members) = &mut reply {
            *members = members.iter().map(sorted).collect();
            members.sort_by_cached_key(Reply::to_string);
        }
        reply
    }
    sorted(ours) == sorted(theirs)
}

/// Whether both differ only in strings and doubles for which `are_alike` holds.
fn same_structure(ours: &Reply, theirs: &Reply, are_alike: fn(&Reply, &Reply) -> bool) -> bool {
    match (ours, theirs) {
        _ if ours == theirs => true,
        (Reply::Array(ours), Reply::Array(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().zip(theirs).all(|(ours, theirs)| same_structure(ours, theirs, are_alike))
        }
        (Reply::Bulk(_), Reply::Bulk(_)) | (Reply::Double(_), Reply::Double(_)) => are_alike(ours, theirs),
        _ => false,
    }
}

/// As many elements of the same types.
pub fn same_count(_: &Command, ours: &Reply, theirs: &Reply) -> bool {
    same_structure(ours, theirs, |_, _| true)
}

/// The same scores, printed with any number of digits.
pub fn same_scores(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    has_scores(command) && same_structure(ours, theirs, is_same_score)
}

/// The same scores, which differ only where Redis prints 16 digits or more.
pub fn same_long_scores(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    has_scores(command)
        && same_structure(ours, theirs, |ours, theirs| {
            is_same_score(ours, theirs) && theirs.text().is_some_and(|digits| digits.len() >= 16)
        })
}

fn has_scores(command: &Command) -> bool {
    command.word(0).trim_start_matches('B').starts_with('Z')
}

fn is_same_score(ours: &Reply, theirs: &Reply) -> bool {
    let score = |reply: &Reply| reply.text()?.parse::<f64>().ok();
    score(ours).is_some() && score(ours) == score(theirs)
}

/// The same HyperLogLogs, apart from the count in their headers.
pub fn same_registers(_: &Command, ours: &Reply, theirs: &Reply) -> bool {
    same_structure(ours, theirs, |ours, theirs| {
        let (Reply::Bulk(ours), Reply::Bulk(theirs)) = (ours, theirs) else { return false };
        ours.starts_with(b"HYLL") && ours.get(..8) == theirs.get(..8) && ours.get(16..) == theirs.get(16..)
    })
}

/// The same result of a command on positions. Coordinates may differ where Redis prints 16 digits or more, and a search may
/// choose what its options leave open.
pub fn same_positions(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    let has = |option: &str| (2..command.0.len()).any(|at| command.word(at) == option);
    let is_search = ["GEORADIUS", "GEOSEARCH"].iter().any(|name| command.word(0).starts_with(name));
    let in_order = |reply: &Reply| {
        let mut reply = reply.clone();
        if let Reply::Array(found) = &mut reply
            && is_search
            && !["ASC", "DESC", "COUNT"].into_iter().any(has)
        {
            found.sort_by_cached_key(Reply::to_string);
        }
        reply
    };
    let are_alike: fn(&Reply, &Reply) -> bool = |ours, theirs| {
        let number = |reply: &Reply| reply.text()?.parse::<f64>().ok();
        let is_near =
            number(ours).zip(number(theirs)).is_some_and(|(ours, theirs)| (ours - theirs).abs() < 1e-17);
        is_near && theirs.text().is_some_and(|digits| digits.len() >= 16)
    };
    command.word(0).starts_with("GEO")
        && if has("ANY") {
            same_count(command, ours, theirs)
        } else {
            same_structure(&in_order(ours), &in_order(theirs), are_alike)
        }
}

/// A cursor and a page.
pub fn same_shape(ours: &Reply, theirs: &Reply) -> bool {
    let parts = |reply: &Reply| match reply {
        Reply::Array(parts) => matches!(&parts[..], [Reply::Bulk(_), Reply::Array(_)]),
        _ => false,
    };
    parts(ours) && parts(theirs)
}

/// Any memory usage; Redis also counts expired keys until they are read.
pub fn same_memory(_: &Command, ours: &Reply, theirs: &Reply) -> bool {
    match (ours, theirs) {
        (Reply::Integer(ours), Reply::Integer(theirs)) => *ours > 0 && *theirs > 0,
        (Reply::Null | Reply::NullBulk, Reply::Integer(_)) => true,
        _ => false,
    }
}

/// The same settings of those that were asked for by name; of a pattern, some of them.
pub fn same_settings(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    let (Some(ours), Some(theirs)) = (pairs(ours), pairs(theirs)) else { return false };
    let names = |pairs: &BTreeMap<String, Reply>| pairs.keys().cloned().collect::<BTreeSet<_>>();
    let (ours, theirs) = (names(&ours), names(&theirs));
    if command.0.iter().any(|word| word.contains(&b'*')) { ours.is_subset(&theirs) } else { ours == theirs }
}

/// No field that Redis does not have (those of 7.2 aside), and the same name and database.
pub fn same_client_info(_: &Command, ours: &Reply, theirs: &Reply) -> bool {
    let fields = |reply: &Reply| -> BTreeMap<String, String> {
        let words = reply.text().unwrap_or_default().split_whitespace();
        words.filter_map(|word| word.split_once('=')).map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
    };
    let (our_fields, their_fields) = (fields(ours), fields(theirs));
    let of_newer_redis = ["lib-name", "lib-ver", "tot-net-in", "tot-net-out", "tot-cmds"];
    let known = |name: &String| their_fields.contains_key(name) || of_newer_redis.contains(&name.as_str());
    same_type(&Command::of(&[]), ours, theirs)
        && our_fields.keys().all(known)
        && ["name", "db"].iter().all(|name| our_fields.get(*name) == their_fields.get(*name))
}

/// The same commands, with the same arity and the same positions of keys; of all commands, any.
pub fn same_commands(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    const STABLE: [usize; 5] = [0, 1, 3, 4, 5];
    let (Reply::Array(ours), Reply::Array(theirs)) = (ours, theirs) else { return false };
    let alike = |(ours, theirs): (&Reply, &Reply)| match (ours, theirs) {
        (Reply::Array(ours), Reply::Array(theirs)) => {
            STABLE.iter().all(|at| ours.get(*at).is_some() && ours.get(*at) == theirs.get(*at))
        }
        (ours, theirs) => ours == theirs,
    };
    command.0.len() == 2 || (ours.len() == theirs.len() && ours.iter().zip(theirs).all(alike))
}

/// The same commands, since when and of which group; of all commands, any.
pub fn same_docs(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    let (Some(ours), Some(theirs)) = (pairs(ours), pairs(theirs)) else { return false };
    let alike = |(name, our_doc): (&String, &Reply)| {
        let (Some(ours), Some(theirs)) = (pairs(our_doc), theirs.get(name).and_then(pairs)) else {
            return false;
        };
        ["since", "group"]
            .iter()
            .all(|field| ours.contains_key(*field) && ours.get(*field) == theirs.get(*field))
    };
    command.0.len() == 2 || (ours.len() == theirs.len() && ours.iter().all(alike))
}

/// A map, in either version of the protocol.
fn pairs(reply: &Reply) -> Option<BTreeMap<String, Reply>> {
    let named = |name: &Reply, value: &Reply| Some((name.text()?.to_owned(), value.clone()));
    match reply {
        Reply::Map(pairs) => pairs.iter().map(|(name, value)| named(name, value)).collect(),
        Reply::Array(flat) => flat.chunks_exact(2).map(|pair| named(&pair[0], &pair[1])).collect(),
        _ => None,
    }
}
