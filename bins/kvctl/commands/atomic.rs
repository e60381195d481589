//! `create`, `update`, `incr`, `expire`, and `del` with a condition.

use std::time::{Duration, Instant};

use quorate_client::{
    Changed, ClientError, Command, CommandResult, Condition, ExpiryRequest, Options, Version,
};
use serde_json::{Value, json};

use crate::cli::key::{Key, quoted_key};
use crate::cli::{Create, Entry, Expire, Incr, RequestArgs, Update};
use crate::cluster::session::Session;
use crate::commands::data::{reply_json, value_of};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::{self, RequestInfo};
use crate::output::text::{counted, micros, time};

/// One command on one key.
pub struct Change<'a> {
    pub verb: &'static str,
    pub key: &'a Key,
    pub command: Command,
    pub id: Option<Version>,
}

pub async fn create(session: &Session, args: &Create) -> Result<Answer, Answer> {
    set(session, "create", args, Condition::Absent).await
}

pub async fn update(session: &Session, args: &Update) -> Result<Answer, Answer> {
    set(session, "update", &args.write, args.if_version.map_or(Condition::Exists, Condition::Version)).await
}

pub async fn incr(session: &Session, args: &Incr) -> Result<Answer, Answer> {
    let change = Change { verb: "incr", key: &args.key, command: Command::Increment(args.by), id: args.id };
    change.run(session, &args.request).await
}

pub async fn expire(session: &Session, args: &Expire) -> Result<Answer, Answer> {
    let command = Command::Expire(expiry_after(args.ttl));
    Change { verb: "expire", key: &args.key, command, id: args.id }.run(session, &args.request).await
}

pub fn expiry_after(ttl: Option<Duration>) -> ExpiryRequest {
    ttl.map_or(ExpiryRequest::Never, |ttl| ExpiryRequest::TtlMs(micros(ttl).div_ceil(1000)))
}

async fn set(
    session: &Session,
    verb: &'static str,
    args: &Create,
    condition: Condition,
) -> Result<Answer, Answer> {
    let Entry { key, value, ttl, request } = &args.entry;
    let expiry = ttl.map_or(ExpiryRequest::KeyspaceDefault, |ttl| expiry_after(ttl.0));
    let command = Command::Set { value: value_of(verb, value)?.into(), expiry, condition };
    Change { verb, key, command, id: args.id }.run(session, request).await
}

impl Change<'_> {
    pub async fn run(&self, session: &Session, args: &RequestArgs) -> Result<Answer, Answer> {
        let options = self.id.into_iter().fold(session.options(args, None)?.with_receipt(), Options::version);
        let (key, names, started) = (&self.key.0, &session.names, Instant::now());
        let reply = match session.client.atomically(key.clone(), vec![self.command.clone()], &options).await {
            Ok(reply) => reply,
            Err(error) => return Err(self.failed(session, &error).await),
        };
        let changed = &reply.value;
        let mut fields = reply_json(self.verb, key, &reply, names, micros(started.elapsed()));
        fields["version"] = changed.version.map(|version| names.version_json(version)).into();
        fields["expires_at"] = changed.expires_at_ms.map(time).into();
        fields["round_trips"] = json!(changed.round_trips);
        fields["repeated"] = json!(changed.is_repeated);
        match changed.version {
            Some(version) if changed.is_written => Ok(written(changed, version, fields)),
            _ => Err(self.not_written(changed, fields)),
        }
    }

    fn not_written(&self, changed: &Changed, mut fields: Value) -> Answer {
        let key = quoted_key(&self.key.0);
        let (exit, result, why) = match (&changed.results[..], changed.version) {
            ([CommandResult::Failed(error)], _) => (Exit::Usage, "rejected", format!("key {key}: {error}")),
            (_, None) => (Exit::No, "not_found", format!("key {key} not found")),
            (_, Some(version)) if self.verb == "create" => {
                (Exit::No, "exists", format!("key {key} exists, version {version}"))
            }
            (_, Some(version)) => (Exit::No, "version_differs", format!("key {key} has version {version}")),
        };
        fields["result"] = json!(result);
        fields["error"] = json!(why);
        fields["state"] = json!("not_applied");
        Answer::failure(exit, fields, format!("kvctl: {why}; nothing was written\n"))
    }

    /// Unlike for a put, no lower level helps, and a plain repeat could be made twice.
    async fn failed(&self, session: &Session, error: &ClientError) -> Answer {
        let request = RequestInfo { verb: self.verb, key: Some(&self.key.0), level: None };
        let read = format!("`kvctl get {} -r linearizable`", quoted_key(&self.key.0));
        let advice = match error {
            ClientError::Indeterminate { version: Some(id), .. } => {
                format!("the same command with --id {id}, which makes it once; or {read}")
            }
            ClientError::Unheard { .. } | ClientError::Indeterminate { .. } => {
                format!("{read}; if you repeat it, it may be made twice")
            }
            ClientError::Unavailable { .. } => "again when a majority is up: `kvctl status`".to_owned(),
            _ => return session.failed(request, error).await,
        };
        let explanation = failure::explain(request, error, &session.names, &session.down().await);
        failure::Explanation { advice, ..explanation }.into()
    }
}

fn written(changed: &Changed, version: Version, mut fields: Value) -> Answer {
    fields["result"] = json!("written");
    let answer = if let [CommandResult::Integer(sum)] = changed.results[..] {
        fields["sum"] = json!(sum);
        Answer::new(Exit::Ok, format!("{sum}\n"), fields).with_raw(sum.to_string())
    } else {
        let trips = counted(changed.round_trips.into(), "round trip");
        Answer::new(Exit::Ok, format!("ok  version {version}  {trips}\n"), fields).with_raw("")
    };
    answer.with_note(if changed.is_repeated { "kvctl: made by an earlier attempt, not again\n" } else { "" })
}
