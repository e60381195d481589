//! Texts of failed requests: the error, the attempts, the state of the data, what to try.

use std::fmt::Write;

use quorate_client::{Attempt, ChangeRefusedKind, ClientError, DataState, Failure, Trail};
use quorate_transport::TransportError;
use quorate_types::{Level, NodeId, Receipt, Refusal, Scope};
use quorate_wire::{HandshakeRefusal, WireError};
use serde_json::{Value, json};

use crate::cli::key::quoted_key;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::receipt;
use crate::output::text::{Names, counted, json_bytes, with_causes};

/// The failed request, for error texts.
#[derive(Clone, Copy, Debug)]
pub struct RequestInfo<'a> {
    /// The command that failed, such as `get` or `put`.
    pub verb: &'static str,
    /// The key, if it has one.
    pub key: Option<&'a [u8]>,
    /// The level, if one was given.
    pub level: Option<Level>,
}

impl RequestInfo<'_> {
    /// A request that has neither a key nor a level.
    pub const fn of(verb: &'static str) -> Self {
        RequestInfo { verb, key: None, level: None }
    }
}

/// Nodes that are down according to another node: `n3 down 41s`.
pub type Down = Vec<String>;

/// The parts of the answer for a failure, of which a command may replace some.
pub struct Explanation {
    pub exit: Exit,
    pub fields: Value,
    /// The error and the attempts, as whole lines.
    pub cause: String,
    pub state: String,
    pub advice: String,
}

impl From<Explanation> for Answer {
    fn from(Explanation { exit, fields, cause, state, advice }: Explanation) -> Answer {
        Answer::failure(exit, fields, format!("{cause}  state: {state}\n  try:   {advice}\n"))
    }
}

/// The answer for a failed `request`.
pub fn answer(request: RequestInfo<'_>, error: &ClientError, names: &Names, down: &Down) -> Answer {
    explain(request, error, names, down).into()
}

/// The parts of that answer.
pub fn explain(request: RequestInfo<'_>, error: &ClientError, names: &Names, down: &Down) -> Explanation {
    let mut cause = format!("error: {}\n", headline(request, error, names, down));
    if let Some(trail) = error.trail().filter(|_| !matches!(error, ClientError::ChangeRefused { .. })) {
        write_attempts(trail, names, &mut cause);
    }
    Explanation {
        exit: exit(error),
        fields: fields(request, error, names),
        cause,
        state: state(error, names),
        advice: advice(request, error),
    }
}

/// The exit code of `error`.
pub fn exit(error: &ClientError) -> Exit {
    match error {
        ClientError::NotConnected { .. } => Exit::NotConnected,
        ClientError::ChangeRefused { reason, .. } if reason.kind == ChangeRefusedKind::Unavailable => {
            Exit::Unavailable
        }
        ClientError::Unavailable { .. }
        | ClientError::Overloaded { .. }
        | ClientError::Rejected {
            reason: Refusal::NewestUnknown { .. } | Refusal::RingMismatch { .. },
            ..
        } => Exit::Unavailable,
        ClientError::Indeterminate { .. }
        | ClientError::Unheard { .. }
        | ClientError::ReadTimedOut { .. }
        | ClientError::NoAnswer { .. }
        | ClientError::ChangeUndecided { .. } => Exit::Unknown,
        ClientError::Rejected { .. }
        | ClientError::Key(_)
        | ClientError::Unencodable(_)
        | ClientError::UnknownCoordinator { .. }
        | ClientError::UnknownDatacenter { .. }
        | ClientError::ChangeRefused { .. } => Exit::Usage,
        _ => Exit::Bug,
    }
}

/// The name of `error` in JSON and in reports.
pub fn kind(error: &ClientError) -> &'static str {
    match error {
        ClientError::NotConnected { .. } => "not_connected",
        ClientError::Unavailable { .. } => "unavailable",
        ClientError::ChangeRefused { .. } if exit(error) == Exit::Unavailable => "unavailable",
        ClientError::ChangeUndecided { .. } => "undecided",
        ClientError::Overloaded { .. } => "overloaded",
        ClientError::Indeterminate { .. } | ClientError::Unheard { .. } => "indeterminate",
        ClientError::ReadTimedOut { .. } | ClientError::NoAnswer { .. } => "timed_out",
        _ if matches!(error, ClientError::Rejected { .. }) || exit(error) == Exit::Usage => "rejected",
        _ => "bug",
    }
}

fn headline(request: RequestInfo<'_>, error: &ClientError, names: &Names, down: &Down) -> String {
    let who = request.level.map_or_else(|| request.verb.to_owned(), |level| level.to_string());
    let down = if down.is_empty() { String::new() } else { format!(" ({})", down.join(", ")) };
    match error {
        ClientError::NotConnected { trail } if was_refused(trail) => {
            let who = only_node(trail).map_or_else(|| "all nodes".to_owned(), |node| names.name(node));
            format!("{who} refused the connection")
        }
        ClientError::NotConnected { trail } => {
            let named = |node| format!("{} could not be reached", names.name(node));
            only_node(trail).map_or_else(|| "no node could be reached".to_owned(), named)
        }
        ClientError::Unavailable { required, alive, .. } => {
            let are = if *alive == 1 { "is" } else { "are" };
            format!("{who} needs {}, {alive} {are} alive{down}", replicas(*required))
        }
        ClientError::Indeterminate { required: 0, .. } => {
            format!("the repeated {} failed{down}", request.verb)
        }
        ClientError::Indeterminate { acked, required, .. } => {
            format!("{who} needs {}, {acked} acknowledged in time{down}", replicas(*required))
        }
        ClientError::ReadTimedOut { answered, required, .. } => {
            format!("{who} needs {}, {answered} answered in time{down}", replicas(*required))
        }
        ClientError::Unheard { .. } => "the coordinator did not answer the write".to_owned(),
        ClientError::NoAnswer { .. } => "no answer".to_owned(),
        ClientError::ChangeRefused { reason, .. } => reason.problem.clone(),
        ClientError::ChangeUndecided { .. } => "the members did not decide in time".to_owned(),
        other => other.to_string(),
    }
}

fn replicas(number: u8) -> String {
    counted(number.into(), "replica")
}

fn write_attempts(trail: &Trail, names: &Names, note: &mut String) {
    let tried: Vec<String> = trail.attempts.iter().map(|attempt| attempt_text(attempt, names)).collect();
    // Equal attempts are merged: with all nodes down, retries would fill the screen.
    for (place, attempt) in
        tried.iter().enumerate().filter(|(place, attempt)| !tried[..*place].contains(attempt))
    {
        let often = match tried[place..].iter().filter(|other| *other == attempt).count() {
            1 => String::new(),
            times => format!(" ({times} times)"),
        };
        let _ = writeln!(note, "  tried: {attempt}{often}");
    }
    let Some(receipt) = &trail.receipt else { return };
    let receipt::Text { queried, answered, stand_ins, hinted } = receipt::text(receipt, names);
    for (label, nodes) in
        [("asked", queried), ("answered", answered), ("stand-ins", stand_ins), ("hinted", hinted)]
    {
        if !nodes.is_empty() {
            let _ = writeln!(note, "  {label}: {nodes}");
        }
    }
    for (node, refusal) in &receipt.refused {
        let _ = if matches!(refusal, Refusal::NeededReplica(_))
            || receipt.unavailable_datacenter() == Some(refusal)
        {
            writeln!(note, "  cause: {refusal}")
        } else {
            writeln!(note, "  refused: {}: {refusal}", names.name(*node))
        };
    }
}

fn attempt_text(attempt: &Attempt, names: &Names) -> String {
    let name = attempt.node.map_or_else(String::new, |node| format!("{} ", names.name(node)));
    format!("{name}{}: {}", attempt.addr, outcome_text(&attempt.fate))
}

/// The error with its causes.
fn outcome_text(failure: &Failure) -> String {
    let Failure::NotReached(error) = failure else { return failure.to_string() };
    // The text of a failed lookup has its cause already.
    if matches!(**error, TransportError::Address { .. }) { error.to_string() } else { with_causes(&**error) }
}

fn state(error: &ClientError, names: &Names) -> String {
    match (error, error.data_state()) {
        (_, DataState::NothingSent) => "nothing was sent, nothing has changed".to_owned(),
        (_, DataState::NothingChanged) => "nothing has changed".to_owned(),
        (_, DataState::NotApplied) => "it was not applied and will not be".to_owned(),
        (ClientError::Indeterminate { version: Some(version), .. }, _) => {
            format!("unknown: the write may survive, as version {}", names.version(*version))
        }
        (ClientError::ChangeUndecided { .. }, _) => "unknown: the change may still be made".to_owned(),
        _ => "unknown: the write may survive".to_owned(),
    }
}

/// The node, if all attempts were at the same one.
fn only_node(trail: &Trail) -> Option<NodeId> {
    let first = trail.attempts.first()?.node;
    first.filter(|_| trail.attempts.iter().all(|attempt| attempt.node == first))
}

/// Whether a node refused the handshake.
fn was_refused(trail: &Trail) -> bool {
    trail.attempts.iter().any(|attempt| attempt.fate.was_turned_away())
}

fn advice(request: RequestInfo<'_>, error: &ClientError) -> String {
    let level_flag =
        if matches!(request.verb, "put" | "del" | "resolve" | "truncate" | "txn") { "-w" } else { "-r" };
    if let ClientError::NotConnected { trail } = error
        && let Some(advice) = trail.attempts.iter().find_map(connection_advice)
    {
        return advice.to_owned();
    }
    match error {
        ClientError::NotConnected { .. }
        | ClientError::Unavailable { .. }
        | ClientError::ReadTimedOut { .. }
        | ClientError::NoAnswer { .. }
            if matches!(request.verb, "repair" | "topology" | "keyspace" | "upgrade" | "gossip") =>
        {
            "again when all nodes are up; `kvctl status` shows who is down".to_owned()
        }
        ClientError::NotConnected { trail } if was_refused(trail) => {
            "the right --config or --endpoints; these nodes belong to another cluster, or have too many clients".to_owned()
        }
        ClientError::NotConnected { trail } if only_node(trail).is_some() => {
            "again when it is up; `kvctl status` shows all nodes".to_owned()
        }
        ClientError::NotConnected { .. } => {
            "start a node (`replica`, `systemctl start quorate`), name one with --endpoints, or `kvctl demo`".to_owned()
        }
        ClientError::Unavailable { trail, .. }
            if matches!(request.level, Some(Level::One | Level::LocalOne))
                || trail.receipt.as_deref().and_then(Receipt::unavailable_datacenter).is_some() =>
        {
            "`kvctl status`".to_owned()
        }
        ClientError::Unavailable { .. } => format!("a lower level ({level_flag} one), or `kvctl status`"),
        ClientError::Overloaded { reason: Refusal::ValueUnreadable, .. } => "`kvctl lost list`".to_owned(),
        ClientError::Overloaded { .. } => "again in a moment; `kvctl status` shows which limit was hit".to_owned(),
        ClientError::Indeterminate { .. } | ClientError::Unheard { .. } if request.verb == "truncate" => {
            "again; this also deletes later writes".to_owned()
        }
        ClientError::Indeterminate { .. } | ClientError::Unheard { .. } => match request.key {
            Some(key) => format!("`kvctl explain {}` to see which replicas have it, or write it again", quoted_key(key)),
            None => "`kvctl status`".to_owned(),
        },
        ClientError::ReadTimedOut { .. } | ClientError::NoAnswer { .. } => {
            "again, with a longer --timeout or a lower level; `kvctl status` shows who is down".to_owned()
        }
        ClientError::UnknownDatacenter { .. } => "another --local-datacenter (KV_LOCAL_DATACENTER)".to_owned(),
        ClientError::UnknownCoordinator { .. } => "one of the nodes that `kvctl nodes` shows".to_owned(),
        ClientError::ChangeRefused { reason, .. } => reason.advice.clone(),
        ClientError::ChangeUndecided { .. } => "`kvctl topology` shows the last change; repeat it if it is missing".to_owned(),
        ClientError::Rejected { reason: Refusal::LevelUnmeetable { n, .. }, .. } => {
            format!("a level of at most {n} ({level_flag} quorum), or a keyspace with a larger n")
        }
        ClientError::Rejected { reason, .. } => refusal_advice(reason).to_owned(),
        ClientError::Key(_) | ClientError::Unencodable(_) => LIMITS_ADVICE.to_owned(),
        _ => "report this as a bug".to_owned(),
    }
}

fn connection_advice(attempt: &Attempt) -> Option<&'static str> {
    let Failure::NotReached(error) = &attempt.fate else { return None };
    match &**error {
        TransportError::Tls { .. } => Some(
            "check --ca and --client-cert, and that the node has TLS on; `kvctl cert show` lists hosts and expiry dates of certificates",
        ),
        TransportError::HandshakeRefused { refusal: HandshakeRefusal::ProtocolMismatch { .. }, .. } => Some(
            "the `kvctl` of the node's release; this one works only with nodes of its own release and the next older or newer one",
        ),
        TransportError::HandshakeRefused { refusal, .. } => credentials_advice(refusal),
        TransportError::Wire { source: WireError::NotQuorate { first } } => Some(match first.as_slice() {
            [b'-', ..] => {
                "--endpoints with the node's addr, usually port 7381; this port is for Redis clients"
            }
            [b'H', b'T', ..] => "--endpoints with the node's addr, usually port 7381; this port is for HTTP",
            _ => "--endpoints with the node's addr, usually port 7381; another program has this port",
        }),
        TransportError::Address { addr, .. } if addr.contains("://") => {
            Some("--endpoints HOST:PORT with the node's addr, usually port 7381; a URL is not accepted")
        }
        _ if error.is_name_server_failure() => Some("again when the name server works"),
        _ => None,
    }
}

/// Whether a node has refused the user or its credentials. That says nothing about the health of the node, and waiting does
/// not help, so a verb that tolerates nodes that are down must not tolerate this.
pub fn is_denial(error: &ClientError) -> bool {
    let wants_credentials = |attempt: &Attempt| {
        let Failure::NotReached(error) = &attempt.fate else { return false };
        matches!(&**error, TransportError::HandshakeRefused { refusal, .. } if credentials_advice(refusal).is_some())
    };
    match error {
        ClientError::Rejected { reason, .. } => matches!(reason, Refusal::Denied { .. }),
        ClientError::NotConnected { trail } => trail.attempts.iter().any(wants_credentials),
        _ => false,
    }
}

/// What to do if a node wants other credentials.
pub fn credentials_advice(refusal: &HandshakeRefusal) -> Option<&'static str> {
    Some(match refusal {
        HandshakeRefusal::TlsRequired => "--ca FILE (KV_CACERT) with the certificate of the cluster's CA",
        HandshakeRefusal::Certificate { .. } => {
            "--client-cert FILE (KV_CLIENT_CERT); `kvctl cert client NAME` makes one"
        }
        HandshakeRefusal::LoginRequired => {
            "--user NAME --secret-file FILE (KV_USER, KV_SECRET_FILE); a secret is sent only with TLS or to loopback. \
             For the password of resp.password_file: --password-file FILE (KV_PASSWORD_FILE)"
        }
        HandshakeRefusal::LoginFailed => {
            "check --user and --secret-file or --password-file, and that the nodes have the current users file or password"
        }
        _ => return None,
    })
}

/// The advice if the user lacks a permission.
pub const DENIED_ADVICE: &str = "another --user, or add the permission with `kvctl user set`";

const LIMITS_ADVICE: &str =
    "a request within the limits; `kvctl config show` prints those of the configuration";

fn refusal_advice(reason: &Refusal) -> &'static str {
    match reason {
        Refusal::ValueTooLarge { .. } => {
            "a smaller value; `kvctl status` says whether the limit can be raised"
        }
        Refusal::QuotaReached { .. } => {
            "`kvctl status` shows the quota, and `kvctl keyspace alter` changes it"
        }
        Refusal::TooManySiblings { .. } => "`kvctl get` to see the siblings",
        Refusal::NeedsRanges { .. } => {
            "`kvctl get KEY --limit 100` reads a range, and `kvctl export` all of it"
        }
        _ if reason.scope() == Scope::Request => {
            "`kvctl keyspace` shows the settings of the keyspace, `kvctl status` the nodes"
        }
        Refusal::Denied { .. } => DENIED_ADVICE,
        Refusal::ListingTooSlow => "a longer --prefix, --keys-only, or a larger purge_delay",
        Refusal::Protected => "--force to delete its keys anyway",
        Refusal::PeerTooOld { .. } => "again when all nodes run this release",
        Refusal::UnknownKeyspace => "one of the keyspaces that `kvctl status` shows",
        Refusal::RingMismatch { .. } => "again; `kvctl gossip` shows the epoch of each node",
        Refusal::NotReplica => "again when the copies have moved: `kvctl topology wait`",
        Refusal::NewestUnknown { .. } => "again, with a longer --timeout; `kvctl status` shows who is down",
        Refusal::ClockAhead { .. } => {
            "another node (--coordinator NODE), and correct the clock of this one: it then accepts writes again"
        }
        Refusal::ClockBehind { .. } | Refusal::ClockSkew { .. } => {
            "another node (--coordinator NODE), and check the clocks of this one and of the last writer \
             (`kvctl explain`)"
        }
        _ => LIMITS_ADVICE,
    }
}

fn fields(request: RequestInfo<'_>, error: &ClientError, names: &Names) -> Value {
    let mut fields = json!({
        "verb": request.verb,
        "result": kind(error),
        "error": error.to_string(),
        "state": match error.data_state() {
            DataState::NothingSent => "nothing_sent",
            DataState::NothingChanged => "nothing_changed",
            DataState::NotApplied => "not_applied",
            DataState::Unknown => "unknown",
        },
    });
    if is_denial(error) {
        fields["denied"] = json!(true);
    }
    if let Some(key) = request.key {
        fields["key"] = json_bytes(key);
    }
    match error {
        ClientError::Unavailable { required, alive, .. } => {
            fields["required"] = json!(required);
            fields["alive"] = json!(alive);
        }
        ClientError::Indeterminate { acked, required, version, .. } => {
            fields["required"] = json!(required);
            fields["acked"] = json!(acked);
            fields["version"] = version.map_or(Value::Null, |version| names.version_json(version));
        }
        ClientError::ReadTimedOut { answered, required, .. } => {
            fields["required"] = json!(required);
            fields["answered"] = json!(answered);
        }
        _ => {}
    }
    if let Some(trail) = error.trail() {
        let attempts = trail.attempts.iter();
        let attempts =
            attempts.map(|attempt| json!({ "addr": attempt.addr, "outcome": outcome_text(&attempt.fate) }));
        fields["attempts"] = attempts.collect();
        fields["receipt"] = trail.receipt.as_deref().map(|receipt| receipt::json(receipt, names)).into();
    }
    fields
}

#[cfg(test)]
mod causes_tests;

#[cfg(test)]
mod tests {
    use quorate_types::{Timestamp, Version};

    use super::*;
    use crate::cli::Format;
    use crate::output::answer::tests::shown;

    fn put_all() -> RequestInfo<'static> {
        RequestInfo { verb: "put", key: Some(b"k"), level: Some(Level::All) }
    }

    #[test]
    fn too_few_replicas_says_how_many_who_is_down_that_nothing_was_sent_and_what_to_do() {
        let error = ClientError::Unavailable { required: 3, alive: 2, trail: Box::default() };
        let answer = answer(put_all(), &error, &Names::default(), &vec!["n3 down 41s".into()]);
        assert_eq!(answer.exit, Exit::Unavailable);
        assert_eq!(
            answer.note,
            "error: ALL needs 3 replicas, 2 are alive (n3 down 41s)\n\
             \x20 state: nothing was sent, nothing has changed\n\
             \x20 try:   a lower level (-w one), or `kvctl status`\n"
        );
        let (out, _) = shown(&answer, Format::Ndjson);
        let json: Value = serde_json::from_str(&out).unwrap();
        assert_eq!((&json["result"], &json["state"]), (&json!("unavailable"), &json!("nothing_sent")));
        assert_eq!((&json["required"], &json["alive"]), (&json!(3), &json!(2)));
        assert_eq!(shown(&answer, Format::Table).0, "");
    }

    #[test]
    fn an_unknown_outcome_names_its_version_and_what_was_tried() {
        let version = Version::new(Timestamp::from_parts(1_795_160_463_112, 3), NodeId(7));
        let attempt = Attempt {
            addr: "127.0.0.1:7381".into(),
            node: Some(NodeId(7)),
            fate: Failure::Partial { answered: 1, required: 2 },
        };
        let trail = Box::new(Trail { attempts: vec![attempt], receipt: None });
        let error = ClientError::Indeterminate {
            acked: 1,
            required: 2,
            version: Some(version),
            expires_at_ms: None,
            trail,
        };
        let request = RequestInfo { verb: "put", key: Some(b"k"), level: None };
        let answer = answer(request, &error, &Names::default(), &Vec::new());
        assert_eq!(answer.exit, Exit::Unknown);
        assert_eq!(
            answer.note,
            "error: put needs 2 replicas, 1 acknowledged in time\n\
             \x20 tried: 00000007 127.0.0.1:7381: 1 of 2 replicas answered\n\
             \x20 state: unknown: the write may survive, as version 2026-11-20T07:41:03.112Z/3 00000007\n\
             \x20 try:   `kvctl explain \"k\"` to see which replicas have it, or write it again\n"
        );
        assert_eq!(answer.json["version"]["counter"], json!(3));
    }

    #[test]
    fn a_rejected_request_was_not_applied_and_is_a_usage_error() {
        let reason = Refusal::ValueTooLarge { bytes: 2_000_000, bytes_max: 1_048_576 };
        let error = ClientError::Rejected { reason, trail: Box::default() };
        let answer = answer(put_all(), &error, &Names::default(), &Vec::new());
        assert_eq!(answer.exit, Exit::Usage);
        assert!(answer.note.starts_with(
            "error: the value has 2000000 bytes, more than value_bytes_max = 1048576\n  \
             state: it was not applied and will not be\n  \
             try:   a smaller value; `kvctl status` says whether the limit can be raised\n"
        ));
    }

    #[test]
    fn a_refused_connection_an_unreachable_node_and_no_node_have_different_texts() {
        let refusal = quorate_wire::HandshakeRefusal::ShuttingDown;
        let refused =
            quorate_transport::TransportError::HandshakeRefused { peer_addr: "h:1".into(), refusal };
        let fate = Failure::NotReached(std::sync::Arc::new(refused));
        let trail = Trail { attempts: vec![Attempt { addr: "h:1".into(), node: None, fate }], receipt: None };
        let note = |trail| {
            let error = ClientError::NotConnected { trail: Box::new(trail) };
            answer(put_all(), &error, &Names::default(), &Vec::new()).note
        };
        assert!(note(trail).starts_with("error: all nodes refused the connection\n"));
        assert!(note(Trail::default()).starts_with("error: no node could be reached\n"));
        let attempt = Attempt { addr: "h:1".into(), node: Some(NodeId(4)), fate: Failure::DialTimedOut };
        let trail = Trail { attempts: vec![attempt.clone(), attempt], receipt: None };
        assert!(note(trail).starts_with("error: 00000004 could not be reached\n"));
    }
}
