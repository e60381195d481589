//! `CONFIG SET notify-keyspace-events`, which alters the keyspace of the selected database, or those of all.

use quorate_auth::Rights;
use quorate_commands::{Args, Error, err, needs_serial};
use quorate_types::Notifications;

use super::database::NO_DATABASE;
use crate::call::Call;
use crate::effects::DriverRequest;
use crate::login::NO_AUTH;

pub(super) const SETTING: &str = "notify-keyspace-events";

/// The request for the flags among the pairs of `CONFIG SET`, unless they change nothing.
pub(super) fn request(call: &mut Call<'_>, args: &Args<'_>) -> Result<Option<DriverRequest>, Error> {
    let Some(at) = (2..args.len()).step_by(2).rfind(|at| args.is(*at, SETTING)) else { return Ok(None) };
    let flags: Notifications = args
        .text(at + 1)
        .parse()
        .map_err(|why| err!("CONFIG SET failed (possibly related to argument '{SETTING}') - {why}"))?;
    let settings = &call.context.settings;
    if !call.context.has_database {
        return Err(NO_DATABASE);
    }
    let is_changed = flags != settings.about.notifications;
    if is_changed && !settings.about.is_serial {
        call.effects.counts.refused += 1;
        return Err(needs_serial(&format!("CONFIG SET {SETTING}")));
    }
    let (mut keyspaces, mut left_out) =
        (Vec::from_iter(is_changed.then(|| settings.about.keyspace.clone())), Vec::new());
    for (name, other) in settings.about.other_databases().filter(|(_, other)| other.notifications != flags) {
        if settings.limits.all_databases && other.is_serial { &mut keyspaces } else { &mut left_out }
            .push(name.clone());
    }
    call.effects.leave_out("CONFIG SET notify-keyspace-events", left_out);
    // Libraries set the flags at each start, and need no permission once an operator has done that.
    if keyspaces.is_empty() {
        return Ok(None);
    }
    call.login.authorize("config|set", Rights::OPERATE, Vec::new(), settings, call.effects)?;
    Ok(Some(DriverRequest::SetNotifications {
        keyspaces,
        flags,
        user: call.login.user().ok_or(NO_AUTH)?.clone(),
    }))
}
