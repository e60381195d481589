//! `SELECT`: each database is a keyspace.
//!
//! Some libraries ignore an error of `SELECT`, and would go on to write or flush the database that they were in. So after such
//! an error the connection has no database until a `SELECT` succeeds.

use quorate_commands::{Args, Code, Error, NOT_A_NUMBER, Reply, unsupported};
use quorate_types::is_name;

use super::program;
use crate::call::{Call, Handled};
use crate::context::Context;
use crate::effects::DriverRequest;
use crate::pending::ReplyFormat;
use crate::settings::ServerInfo;
use crate::transaction::NotQueued;

pub(super) const NO_DATABASE: Error = Error::fixed(
    Code::Unsupported,
    "the last SELECT of this connection was refused, so it has no database; nothing was done. Send that SELECT again to see why",
);

pub(super) fn select(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if call.context.session.transaction.is_some() {
        // A transaction stays in one keyspace.
        if is_selected(call, args) {
            return program::queue(call, |open| open.add_reply(Reply::OK));
        }
        return program::queue(call, |_| Err(NotQueued::Unsupported("SELECT".into())));
    }
    if call.context.follow_up.is_some() && !is_selected(call, args) {
        return Err(unsupported(
            "SELECT of another database in a script",
            "a script uses one keyspace. Select it before",
        ));
    }
    call.context.has_database = is_selected(call, args);
    if call.context.has_database {
        return call.ok();
    }
    let about = &call.context.settings.about;
    let keyspace = keyspace(about, args)?;
    if keyspace != about.listener_keyspace() {
        call.login.authorize_select(&keyspace, call.effects)?;
    }
    let creator = call.login.operator().filter(|_| about.databases.contains(&keyspace));
    call.request_in_order(DriverRequest::Select { keyspace, creator }, ReplyFormat::Fixed(Reply::OK))
}

/// Whether this `SELECT` would change nothing.
fn is_selected(call: &Call<'_>, args: &Args<'_>) -> bool {
    let Context { settings, policy, has_database, .. } = &*call.context;
    let about = &settings.about;
    // Since the last `SELECT`, the keyspace may have been dropped, and the user or its rights may have changed.
    let is_usable = about.keyspace == about.listener_keyspace()
        || policy.is_some() && call.login.may_select(settings.keyspace);
    *has_database && is_usable && keyspace(about, args).is_ok_and(|name| name == about.keyspace)
}

/// The name of the keyspace that a `SELECT` asks for.
fn keyspace(about: &ServerInfo, args: &Args<'_>) -> Result<String, Error> {
    let number = match args.integer(1) {
        None => return Some(args.text(1)).filter(|name| is_name(name)).ok_or_else(|| NOT_A_NUMBER.into()),
        Some(0) => return Ok(about.listener_keyspace().to_owned()),
        Some(number) => usize::try_from(number).unwrap_or(usize::MAX),
    };
    let name = about.databases.get(number).ok_or("DB index is out of range")?;
    if about.databases[..number].contains(name) {
        let why = format!(
            "its keyspace {name} belongs to another database. Name a different one in resp.databases"
        );
        return Err(unsupported(&format!("database {number}"), &why));
    }
    Ok(name.clone())
}
