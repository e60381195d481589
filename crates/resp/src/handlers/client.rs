//! Commands for the connection: `HELLO`, `CLIENT` and others.

use quorate_auth::DEFAULT_USER;
use quorate_commands::{Args, Code, Error, Reply, SYNTAX_ERROR, err, unsupported};
use quorate_wire::Broadcast;

use crate::call::{Call, Handled};
use crate::client_info::{Activity, ClientType};
use crate::context::Context;
use crate::effects::{AccessEvent, ClientFilter, DriverRequest};
use crate::encode::Proto;
use crate::login::Login;
use crate::pending::ReplyFormat;
use crate::session::{ReplyMode, Session};
use crate::settings::REDIS_VERSION;

const HELLO_WITHOUT_AUTH: Error = Error::fixed(
    Code::NoAuth,
    "HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> \
     option can be used to authenticate the client and select the RESP protocol version at the same time",
);
const NO_PASSWORD: &str = "AUTH <password> called without any password configured for the default user. Are you \
    sure your configuration is correct?";
/// Bytes of the name of a client or library.
const NAME_BYTES_MAX: usize = 256;

pub(super) fn quit(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    call.closes = true;
    call.ok()
}

pub(super) fn id(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    let id = call.context.peer.id;
    call.reply(|w| w.count(id))
}

pub(super) fn get_name(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    let name = call.context.session.name.clone();
    call.reply(|w| if name.is_empty() { w.null() } else { w.bulk(name.as_bytes()) })
}

pub(super) fn set_name(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    call.context.session.name = name(args.at(2), "Client names")?;
    call.effects.client_info_changed = true;
    call.ok()
}

pub(super) fn info(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    let mut client = call.context.client_info(call.login.user_name());
    client.memory_bytes = call.pipeline.memory_bytes();
    let Context { now, last_command, session, labels, .. } = &*call.context;
    let flags = [false, false, session.tracking.is_some()];
    client.activity = Activity { wall_ms: now.wall_ms, command: *last_command, flags }.word();
    let line = client.line(now.wall_ms, labels);
    call.reply(|w| w.verbatim(&line))
}

pub(super) fn list(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let mut filter = ClientFilter::default();
    match args.len() {
        2 => {}
        4 if args.is(2, "TYPE") => filter.client_type = Some(client_type(args, 3)?),
        4.. if args.is(2, "ID") => {
            let ids = (3..args.len()).map(|at| args.integer(at).map(i64::cast_unsigned));
            filter.ids = Some(ids.collect::<Option<_>>().ok_or("Invalid client ID")?);
        }
        _ => return Err(SYNTAX_ERROR.into()),
    }
    let settings = &call.context.settings;
    // Cluster clients ask each node themselves.
    if settings.limits.all_clients
        && settings.cluster.is_none()
        && filter.client_type != Some(ClientType::Replication)
    {
        let subscribers = filter.client_type.map(|wanted| wanted == ClientType::Subscriber);
        let request = Broadcast::ListClients { subscribers, ids: filter.ids.map(Vec::from_iter) };
        return call.request_from_driver(DriverRequest::Broadcast(request), ReplyFormat::Lines);
    }
    call.request_from_driver(DriverRequest::Clients(Box::new(filter)), ReplyFormat::AsIs)
}

fn client_type(args: &Args<'_>, at: usize) -> Result<ClientType, Error> {
    match &*args.text(at).to_lowercase() {
        "normal" => Ok(ClientType::Normal),
        "pubsub" => Ok(ClientType::Subscriber),
        "master" | "replica" | "slave" => Ok(ClientType::Replication),
        _ => Err(err!("Unknown client type '{:.128}'", args.text(at))),
    }
}

pub(super) fn ignore_switch(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if args.is(2, "ON") || args.is(2, "OFF") { call.ok() } else { Err(SYNTAX_ERROR.into()) }
}

pub(super) fn set_info(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let text = name(args.at(3), &args.text(2))?;
    if args.is(2, "LIB-NAME") {
        call.context.session.lib_name = text;
    } else if args.is(2, "LIB-VER") {
        call.context.session.lib_version = text;
    } else {
        return Err(err!("Unrecognized option '{}'", args.text(2)));
    }
    call.effects.client_info_changed = true;
    call.ok()
}

pub(super) fn reply_mode(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if args.is(2, "ON") {
        (call.context.session.reply, call.context.muted) = (ReplyMode::On, false);
        return call.ok();
    }
    call.context.session.reply = if args.is(2, "OFF") {
        ReplyMode::Off
    } else if !args.is(2, "SKIP") {
        return Err(SYNTAX_ERROR.into());
    } else if call.context.session.reply == ReplyMode::Off {
        ReplyMode::Off
    } else {
        ReplyMode::SkipNext
    };
    Ok(())
}

pub(super) fn kill(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if args.len() == 3 {
        let filter = ClientFilter { addr: Some(args.text(2)), ..ClientFilter::default() };
        return call.request_from_driver(DriverRequest::Kill(Box::new(filter)), ReplyFormat::OneClient);
    }
    let mut filter = ClientFilter { except: Some(call.context.peer.id), ..ClientFilter::default() };
    for at in (2..args.len()).step_by(2) {
        if at + 1 == args.len() {
            return Err(SYNTAX_ERROR.into());
        }
        if args.is(at, "ID") {
            let Some(id) = args.integer(at + 1).and_then(|id| u64::try_from(id).ok()).filter(|id| *id > 0)
            else {
                return Err("client-id should be greater than 0".into());
            };
            filter.ids = Some([id].into());
        } else if args.is(at, "TYPE") {
            filter.client_type = Some(client_type(args, at + 1)?);
        } else if args.is(at, "USER") {
            let user = call.login.users().named(args.at(at + 1));
            let user = user.ok_or_else(|| err!("No such user '{:.128}'", args.text(at + 1)))?;
            filter.user = Some(user.name().to_owned());
        } else if args.is(at, "MAXAGE") {
            let seconds = args.integer(at + 1).ok_or("maxage is not an integer or out of range")?;
            let seconds @ 1.. = seconds else { return Err("maxage should be greater than 0".into()) };
            let age_ms = seconds.unsigned_abs().saturating_mul(1_000);
            filter.since_ms_max = Some(call.context.now.wall_ms.saturating_sub(age_ms));
        } else if args.is(at, "ADDR") {
            filter.addr = Some(args.text(at + 1));
        } else if args.is(at, "LADDR") {
            filter.local_addr = Some(args.text(at + 1));
        } else if args.is(at, "SKIPME") && args.is(at + 1, "no") {
            filter.except = None;
        } else if !(args.is(at, "SKIPME") && args.is(at + 1, "yes")) {
            return Err(SYNTAX_ERROR.into());
        }
    }
    call.request_from_driver(DriverRequest::Kill(Box::new(filter)), ReplyFormat::AsIs)
}

pub(super) fn reset(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    // The client library remains the same.
    let Session { since_ms, lib_name, lib_version, .. } = std::mem::take(&mut call.context.session);
    call.context.session = Session { lib_name, lib_version, ..Session::new(since_ms) };
    *call.login = Login::new(call.login.users().clone(), call.context.settings.keyspace);
    call.pipeline.forget_receipt();
    call.context.muted = false;
    call.effects.client_info_changed = true;
    call.request_in_order(DriverRequest::Reset, ReplyFormat::Fixed(Reply::Status("RESET".into())))
}

pub(super) fn hello(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let proto = match (args.len(), args.len().checked_sub(2).and_then(|_| args.integer(1))) {
        (1, _) => call.context.session.proto,
        (_, Some(2)) => Proto::Resp2,
        (_, Some(3)) => Proto::Resp3,
        (_, Some(_)) => return Err(Error::fixed(Code::NoProto, "unsupported protocol version")),
        (_, None) => {
            return Err("Protocol version is not an integer or out of range".into());
        }
    };
    let (mut at, mut named, mut login) = (2, None, None);
    while at < args.len() {
        if args.is(at, "AUTH") && at + 2 < args.len() {
            login = Some((args.at(at + 1), args.at(at + 2)));
            at += 3;
        } else if args.is(at, "SETNAME") && at + 1 < args.len() {
            named = Some(name(args.at(at + 1), "Client names")?);
            at += 2;
        } else {
            let option = args.text(at);
            return Err(err!("Syntax error in HELLO option '{option}'"));
        }
    }
    // As in Redis, only the last `AUTH` counts. Each login costs a hash and an entry in the audit log.
    if let Some((user, secret)) = login
        && !log_in(call, user, secret)
    {
        return refuse_login(call, user);
    }
    if !call.login.is_authenticated() {
        return Err(HELLO_WITHOUT_AUTH);
    }
    call.context.session.proto = proto;
    if let Some(named) = named {
        call.context.session.name = named;
    }
    call.effects.client_info_changed = true;
    reply_hello(call)
}

fn reply_hello(call: &mut Call<'_>) -> Handled {
    let (id, proto, mode) =
        (call.context.peer.id, call.context.session.proto as u64 + 2, call.context.settings.mode());
    call.reply(|w| {
        w.map(7);
        w.field("server", "redis");
        w.field("version", REDIS_VERSION);
        w.count_field("proto", proto);
        w.count_field("id", id);
        w.field("mode", mode);
        w.field("role", "master");
        w.bulk(b"modules");
        w.array(0);
    })
}

/// Checks a name: printable ASCII without blanks, at most [`NAME_BYTES_MAX`]. `what` is for the error.
fn name(text: &[u8], what: &str) -> Result<String, Error> {
    if !text.iter().all(u8::is_ascii_graphic) {
        return Err(err!("{what} cannot contain spaces, newlines or special characters."));
    }
    if text.len() > NAME_BYTES_MAX {
        return Err(unsupported(&format!("a name of more than {NAME_BYTES_MAX} bytes"), "use a shorter one"));
    }
    Ok(String::from_utf8_lossy(text).into_owned())
}

pub(super) fn auth(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let default = DEFAULT_USER.as_bytes();
    let (user, secret) = match args.len() {
        2 if call.login.users().log_in(default, b"").is_some_and(|user| user.is_anonymous()) => {
            return Err(NO_PASSWORD.into());
        }
        2 => (default, args.at(1)),
        3 => (args.at(1), args.at(2)),
        _ => return Err(SYNTAX_ERROR.into()),
    };
    if log_in(call, user, secret) { call.ok() } else { refuse_login(call, user) }
}

/// Returns whether user and secret are right.
fn log_in(call: &mut Call<'_>, user: &[u8], secret: &[u8]) -> bool {
    let Some(user) = call.login.log_in(user, secret, call.context.settings.keyspace) else { return false };
    call.effects.access.push(AccessEvent::LoggedIn(user));
    call.effects.client_info_changed = true;
    true
}

/// Reports a failed login to the driver, which decides when the client gets the error.
fn refuse_login(call: &mut Call<'_>, user: &[u8]) -> Handled {
    call.effects.counts.auth_failures += 1;
    let user = call.login.users().named(user).map(|known| known.name().to_owned());
    call.request_from_driver(DriverRequest::LoginFailed { user }, ReplyFormat::AsIs)
}
