//! The commands on streams that are generated, and how their replies are compared.
//!
//! Nothing here depends on the clock or on the size of Redis' nodes. Ids are given, an entry is idle for either a moment or
//! more than an hour, and `~` has a threshold at which it deletes nothing.

use super::connection::Command;
use super::peer::Peer;
use super::templates::Weighted;
use crate::reply::Reply;

/// Most entries are in millisecond 5, so that the ids of other commands exist.
pub const TEMPLATES: &[Weighted] = &[
    (16, "XADD C 5-* M M"),
    (2, "XADD C 5-*/5-*/5-3/6/0-0/0-*/5-x M V M M"),
    (2, "XADD C NOMKSTREAM MAXLEN 0/2/4/-1 5-* M M"),
    (1, "XADD C MINID = 5-1/5-3/x 5-* M M"),
    (1, "XADD C MAXLEN ~ 1000 LIMIT 0/100/-1 5-* M M"),
    (1, "XADD C KEEPREF MAXLEN 3 5-* M M"),
    (1, "XTRIM C MAXLEN 0/1/3"),
    (1, "XTRIM C MINID 5-1/5-2/6"),
    (2, "XDEL C 5/5-1/5-2 5-2/5-3/5-4/x"),
    (1, "XDELEX C KEEPREF/DELREF/ACKED IDS 2 5/5-1 5-2/5-3"),
    (1, "XLEN C"),
    (2, "XRANGE C -/5/5-1/(5-1/( +/5/5-2/(5-3/(0-0"),
    (2, "XREVRANGE C +/5/(5-3 -/5-1 COUNT 0/1/2/-1"),
    (2, "XREAD STREAMS C 0/5/5-1/$/>"),
    (1, "XREAD COUNT 0/1/2 STREAMS C D 0/5-1 0/$"),
    (1, "XREAD STREAMS C +"),
    (1, "XREAD BLOCK 1 STREAMS C 5-1/$"),
    (1, "XSETID C 5-2/5-6"),
    (1, "XSETID C 5-6 ENTRIESADDED 0/9/-1 MAXDELETEDID 0/5-1/6"),
    (10, "XGROUP CREATE C g/g/g/h 0/0/5-1/$ MKSTREAM"),
    (1, "XGROUP CREATE C g/h 0/$/x ENTRIESREAD 0/2/-1/-2"),
    (1, "XGROUP SETID C g/h 0/5-1/$"),
    (1, "XGROUP SETID C g/h 0/5-1 ENTRIESREAD 0/2/99"),
    (2, "XGROUP CREATECONSUMER/DELCONSUMER C g/h x/y"),
    (1, "XGROUP DESTROY C g/h"),
    (8, "XREADGROUP GROUP g/g/g/h x/y COUNT 1/2 STREAMS C >"),
    (2, "XREADGROUP GROUP g x/y STREAMS C 0/5-1/$"),
    (1, "XREADGROUP GROUP g x/y NOACK STREAMS C D >/0 >"),
    (1, "XREADGROUP GROUP g x/y BLOCK 1 STREAMS C >"),
    (2, "XACK C g/g/h 5/5-1 5-2/5-3/x"),
    (1, "XACKDEL C g KEEPREF/DELREF/ACKED IDS 2 5/5-1 5-2/5-3"),
    (2, "XPENDING C g/g/h"),
    (2, "XPENDING C g -/5-1/(5-1 +/5-2 0/1/9"),
    (1, "XPENDING C g IDLE 0/3600000 - + 9 x/y"),
    (2, "XCLAIM C g x/y 0/3600000 5/5-1 5-2/5-3/JUSTID/FORCE"),
    (2, "XCLAIM C g x/y 0 5/5-1/5-2 IDLE/TIME 9000000 RETRYCOUNT 0/7/-1 FORCE/JUSTID"),
    (1, "XCLAIM C g x/y 0 5 LASTID 5-2"),
    (2, "XAUTOCLAIM C g x/y 0/3600000 -/5-1 COUNT 0/1/2/9"),
    (1, "XAUTOCLAIM C g x/y 0 0 JUSTID"),
    (1, "XINFO STREAM C"),
    (2, "XINFO STREAM C FULL COUNT 0/1/9"),
    (3, "XINFO GROUPS C"),
    (1, "XINFO CONSUMERS C g/h"),
];

/// Whether the version of `peer` answers the template `line` as Redis 8.8 does.
pub fn is_known_to(peer: &Peer, line: &str) -> bool {
    // Older versions have fewer options and fields, and other rules for counters and for the creation of consumers.
    const CHANGED: [&str; 5] = ["XINFO", "KEEPREF", "XSETID", "STREAMS C +", "CREATECONSUMER"];
    !peer.is_before(8, 8) || !CHANGED.iter().any(|words| line.contains(words))
}

/// Whether both differ only in times, in what `XINFO` says about the structures of Redis, or in the wording of one error,
/// which has changed since Redis 7.0.
pub fn same_but_for_times(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    if let (Reply::Error(ours), Reply::Error(theirs)) = (ours, theirs) {
        return ours.contains("ERR Unbalanced 'xread") && theirs.contains("ERR Unbalanced XREAD");
    }
    let masked = |reply: &Reply| without_times(reply.clone());
    command.0.iter().any(|word| word.eq_ignore_ascii_case(b"XINFO") || word.eq_ignore_ascii_case(b"XPENDING"))
        && masked(ours) == masked(theirs)
}

fn without_times(reply: Reply) -> Reply {
    const NAMES: [&str; 8] = [
        "idle",
        "inactive",
        "seen-time",
        "active-time",
        "radix-tree-keys",
        "radix-tree-nodes",
        "idmp-duration",
        "idmp-maxsize",
    ];
    // The time -1 means never, and is still compared.
    let mask = |name: &Reply, value: &mut Reply| {
        if let (Reply::Bulk(name), Reply::Integer(number)) = (name, value)
            && NAMES.iter().any(|known| known.as_bytes() == name)
        {
            *number = (*number).min(0);
        }
    };
    match reply {
        Reply::Array(items) => {
            let mut items: Vec<_> = items.into_iter().map(without_times).collect();
            // A pending entry ends with a time and its number of deliveries.
            if let [Reply::Bulk(_), .., Reply::Integer(time), Reply::Integer(_)] = &mut items[..] {
                *time = 0;
            }
            for [name, value] in items.as_chunks_mut().0 {
                mask(name, value);
            }
            Reply::Array(items)
        }
        Reply::Map(pairs) => {
            let mut pairs: Vec<_> =
                pairs.into_iter().map(|(name, value)| (name, without_times(value))).collect();
            for (name, value) in &mut pairs {
                mask(name, value);
            }
            Reply::Map(pairs)
        }
        other => other,
    }
}
