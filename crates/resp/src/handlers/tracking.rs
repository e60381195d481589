//! The commands that control [tracking](crate::tracking).

use quorate_commands::{Args, SYNTAX_ERROR, unsupported};

use crate::call::{Call, Handled};
use crate::encode::Proto;
use crate::tracking::TrackingMode::{All, OptIn, OptOut};

pub(super) fn switch(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let (mut opts_in, mut opts_out, mut has_no_loop, mut refused) = (false, false, false, None);
    let mut positions = 3..args.len();
    while let Some(at) = positions.next() {
        let options = ["OPTIN", "OPTOUT", "NOLOOP", "BCAST", "PREFIX", "REDIRECT"];
        match options.into_iter().find(|option| args.is(at, option)).ok_or(SYNTAX_ERROR)? {
            "OPTIN" => opts_in = true,
            "OPTOUT" => opts_out = true,
            "NOLOOP" => has_no_loop = true,
            option if option == "BCAST" || positions.next().is_some() => refused = refused.or(Some(option)),
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    let session = &mut call.context.session;
    if args.is(2, "OFF") {
        session.tracking = None;
        return call.ok();
    } else if !args.is(2, "ON") {
        return Err(SYNTAX_ERROR.into());
    }
    // Lettuce stores a value after it has handled the invalidation that follows it, and would then keep it for ever:
    // <https://github.com/redis/lettuce/issues/3481>.
    let refused = refused.or(session.lib_name.starts_with("Lettuce").then_some("Lettuce"));
    if let Some(what) = refused.or((session.proto == Proto::Resp2).then_some("RESP2")) {
        call.effects.counts.refused += 1;
        return Err(unsupported(
            &format!("CLIENT TRACKING with {what}"),
            "a node only invalidates each key directly after its read, on the same connection. Turn off the client's own cache",
        ));
    }
    let mode = match (opts_in, opts_out, session.tracking.as_ref().map(|tracking| tracking.mode)) {
        (true, true, _) => return Err("You can't specify both OPTIN mode and OPTOUT mode".into()),
        (true, _, Some(OptOut)) | (_, true, Some(OptIn)) => {
            return Err("You can't switch OPTIN/OPTOUT mode before disabling tracking for this client".into());
        }
        (true, ..) => OptIn,
        (_, true, _) => OptOut,
        _ => All,
    };
    let tracking = session.tracking.get_or_insert_default();
    tracking.opts_next &= mode != All;
    (tracking.mode, tracking.has_no_loop) = (mode, has_no_loop);
    call.ok()
}

pub(super) fn caching(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let tracking = call.context.session.tracking.as_mut().ok_or(
        "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
    )?;
    match (args.is(2, "YES"), args.is(2, "NO"), tracking.mode) {
        (true, _, OptIn) | (_, true, OptOut) => tracking.opts_next = true,
        (true, ..) => {
            return Err("CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.".into());
        }
        (_, true, _) => {
            return Err("CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.".into());
        }
        _ => return Err(SYNTAX_ERROR.into()),
    }
    call.ok()
}

pub(super) fn redirection(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    let id = redirection_id(call);
    call.reply(|w| w.integer(id))
}

pub(super) fn info(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    let mut flags = vec!["off"];
    if let Some(tracking) = &call.context.session.tracking {
        flags = match tracking.mode {
            All => vec!["on"],
            OptIn => vec!["on", "optin", "caching-yes"],
            OptOut => vec!["on", "optout", "caching-no"],
        };
        flags.truncate(2 + usize::from(tracking.has_opted));
        flags.extend(tracking.has_no_loop.then_some("noloop"));
    }
    let id = redirection_id(call);
    call.reply(|w| {
        w.map(3);
        w.bulk(b"flags");
        w.set(flags.len());
        for flag in flags {
            w.bulk(flag.as_bytes());
        }
        w.bulk(b"redirect");
        w.integer(id);
        w.bulk(b"prefixes");
        w.array(0);
    })
}

/// In place of the id of another client, Redis reports 0 for the client itself, and -1 without tracking.
fn redirection_id(call: &Call<'_>) -> i64 {
    if call.context.session.tracking.is_some() { 0 } else { -1 }
}
