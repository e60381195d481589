//! `txn`: conditions and operations on several keys, in one atomic step.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::iter::Peekable;
use std::time::Instant;

use bytes::Bytes;
use quorate_client::{ClientError, Condition, DataState, ExpiryRequest, StepResult, Transacted, Transaction};
use quorate_wire::transaction::Step;
use serde_json::{Value, json};

use crate::cli::key::{Key, quoted_key, to_text};
use crate::cli::{Ttl, Txn};
use crate::cluster::session::{Session, rejected};
use crate::commands::atomic::expiry_after;
use crate::commands::data::value_of;
use crate::commands::shell::words;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::{Explanation, RequestInfo};
use crate::output::text::{Names, counted, elapsed, json_bytes, json_value, micros, plain_value, time};

const VERB: &str = "txn";

pub async fn txn(session: &Session, args: &Txn) -> Result<Answer, Answer> {
    let transaction = parse(words_of(args)?)?;
    let (options, started) = (session.options(&args.request, args.request.write_level())?, Instant::now());
    let reply = match session.client.transact(&transaction, &options).await {
        Ok(reply) => reply,
        Err(error) => return Err(failed(session, &error).await),
    };
    let (names, us) = (&session.names, micros(started.elapsed()));
    let mut fields = json!({
        "verb": VERB,
        "coordinator": names.name(reply.coordinator),
        "attempts": reply.attempts,
        "elapsed_us": us,
    });
    let (exit, result, index, why) = match reply.value {
        Transacted::Committed(results) => return Ok(committed(&transaction, &results, names, fields, us)),
        Transacted::Unmet { step, present } => {
            fields["version"] = present.map(|version| names.version_json(version)).into();
            let state = present.map_or("no value".to_owned(), |version| format!("version {version}"));
            (Exit::No, "condition_false", step, format!("the condition is false, and the key has {state}"))
        }
        Transacted::Failed { step, error } => (Exit::Usage, "rejected", step, error.to_string()),
        other => {
            return Err(Answer::failure(Exit::Bug, fields, format!("kvctl: unknown result {other:?}\n")));
        }
    };
    let key = &transaction.steps()[index].0;
    let why = format!("step {} on key {}: {why}", index + 1, quoted_key(key));
    fields["index"] = json!(index);
    fields["result"] = json!(result);
    fields["key"] = json_bytes(key);
    fields["error"] = json!(why);
    fields["state"] = json!("not_applied");
    Err(Answer::failure(exit, fields, format!("kvctl: {why}; nothing was written\n")))
}

/// No lower level helps, and a repeat could be made twice.
async fn failed(session: &Session, error: &ClientError) -> Answer {
    let explanation = session.explain(RequestInfo::of(VERB), error).await;
    let advice = match error {
        _ if error.data_state() == DataState::Unknown => {
            "reading its keys: all writes are made or none. Repeat it only if they would make a condition false"
        }
        ClientError::Unavailable { .. } => "again when enough replicas are up: `kvctl status`",
        _ => return explanation.into(),
    };
    Explanation { advice: advice.to_owned(), ..explanation }.into()
}

fn committed(
    transaction: &Transaction,
    results: &[StepResult],
    names: &Names,
    mut fields: Value,
    us: u64,
) -> Answer {
    let mut text = format!("ok  {} in {}\n", counted(results.len() as u64, "step"), elapsed(us));
    let (mut raw, mut steps) = (Vec::new(), Vec::new());
    for ((key, step), result) in transaction.steps().iter().zip(results) {
        let (verb, is_shown) = match step {
            Step::Put(..) => ("put", false),
            Step::Delete => ("del", false),
            Step::Increment(_) => ("incr", true),
            Step::Get => ("get", true),
            Step::Check(_) => ("if", false),
        };
        let value = result.value.as_deref();
        let mut line = format!("{verb} {}", to_text(key));
        if is_shown {
            line += &value.map_or("  not found".to_owned(), |value| format!(" = {}", plain_value(value)));
            raw.extend([value.unwrap_or_default(), b"\n"].concat());
        }
        let version = result.version.map(|version| format!("  version {version}")).unwrap_or_default();
        if !matches!(step, Step::Check(_)) {
            let _ = writeln!(text, "{line}{version}");
        }
        steps.push(json!({
            "verb": verb,
            "key": json_bytes(key),
            "value": value.map(json_value),
            "version": result.version.map(|version| names.version_json(version)),
            "expires_at": result.expires_at_ms.map(time),
        }));
    }
    fields["result"] = json!("committed");
    fields["steps"] = steps.into();
    Answer::new(Exit::Ok, text, fields).with_raw(raw)
}

/// One word is never a whole step, so a single argument is a text with all steps.
fn words_of(args: &Txn) -> Result<Vec<String>, Answer> {
    let [argument] = &args.steps[..] else { return Ok(args.steps.clone()) };
    let bytes = value_of(VERB, argument)?;
    let text = quorate_types::decode_text(&bytes).map_err(|why| rejected(&format!("the steps: {why}")))?;
    words::split(&text).map_err(|why| rejected(&why))
}

fn parse(words: Vec<String>) -> Result<Transaction, Answer> {
    let (mut transaction, mut words) = (Transaction::new(), Words(words.into_iter().peekable(), 0));
    while let Some(verb) = words.0.next() {
        words.1 += 1;
        let (key, step) = words.step(&verb)?;
        transaction.add(key, step);
    }
    if words.1 == 0 { Err(rejected("the transaction has no steps")) } else { Ok(transaction) }
}

/// The words that are left, and the number of the current step.
struct Words(Peekable<std::vec::IntoIter<String>>, usize);

impl Words {
    fn step(&mut self, verb: &str) -> Result<(Bytes, Step), Answer> {
        let rest: fn(&mut Words) -> Result<Step, Answer> = match verb.to_ascii_lowercase().as_str() {
            "if" => |words| words.condition().map(Step::Check),
            "get" => |_| Ok(Step::Get),
            "put" | "set" => |words| Ok(Step::Put(words.value()?, words.expiry()?)),
            "del" | "delete" => |_| Ok(Step::Delete),
            "incr" => |words| words.parsed("an integer").map(Step::Increment),
            _ => {
                return Err(
                    self.invalid(&format!("it begins with {verb:?}, not with if, get, put, del or incr"))
                );
            }
        };
        Ok((Key::from(OsString::from(self.next("a key")?)).0.into(), rest(self)?))
    }

    fn condition(&mut self) -> Result<Condition, Answer> {
        const KINDS: &str = "absent, exists, version or value";
        match self.next(KINDS)?.to_ascii_lowercase().as_str() {
            "absent" => Ok(Condition::Absent),
            "exists" => Ok(Condition::Exists),
            "version" => self.parsed("a version").map(Condition::Version),
            "value" => self.value().map(Condition::Equals),
            other => Err(self.invalid(&format!("{other:?} is not {KINDS}"))),
        }
    }

    fn value(&mut self) -> Result<Bytes, Answer> {
        match self.next("a value")?.as_str() {
            "-" => Err(self.invalid("a value can't come from standard input; use @FILE")),
            word => Ok(value_of(VERB, word)?.into()),
        }
    }

    fn expiry(&mut self) -> Result<ExpiryRequest, Answer> {
        match self.0.next_if(|word| word.eq_ignore_ascii_case("ttl")) {
            Some(_) => self.parsed("a time to live").map(|Ttl(ttl)| expiry_after(ttl)),
            None => Ok(ExpiryRequest::KeyspaceDefault),
        }
    }

    fn parsed<T: std::str::FromStr<Err: std::fmt::Display>>(&mut self, what: &str) -> Result<T, Answer> {
        let word = self.next(what)?;
        word.parse().map_err(|why| self.invalid(&format!("it needs {what}, not {word:?}: {why}")))
    }

    fn next(&mut self, what: &str) -> Result<String, Answer> {
        self.0.next().ok_or_else(|| self.invalid(&format!("it needs {what}")))
    }

    fn invalid(&self, why: &str) -> Answer {
        rejected(&format!("step {}: {why}; see `kvctl help txn`", self.1))
    }
}
