//! Concurrent values of a key: how they are printed, and `resolve`.

use std::time::Instant;

use quorate_client::{CausalContext, Record, Values};
use quorate_types::limits::SIBLINGS_MAX;
use serde_json::{Value, json};

use crate::cli::key::quoted_key;
use crate::cli::{Resolve, Ttl};
use crate::cluster::session::{Session, rejected};
use crate::commands::data::{self, value_of};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::text::{Names, counted, json_bytes, micros, plain, time};

/// One element of the list `siblings`.
pub fn sibling_json(record: &Record, names: &Names) -> Value {
    json!({
        "value": record.value.as_deref().map(json_bytes),
        "version": names.version_json(record.version),
        "expires_at": record.expiry.at_ms.map(time),
    })
}

/// Adds `siblings`, `context` and `clock`.
pub fn add_fields(fields: &mut Value, values: &Values, names: &Names) {
    fields["siblings"] = values.records().map(|record| sibling_json(record, names)).collect();
    fields["context"] = json!(values.context.to_string());
    fields["clock"] = json!(names.clock(&values.context.clock()));
}

/// The answer to a get, from that for the `newest` value.
pub fn answer(mut newest: Answer, key: &[u8], values: &Values, names: &Names) -> Answer {
    let context = &values.context;
    if context.is_of_siblings() {
        add_fields(&mut newest.json, values, names);
    }
    if values.older.is_empty() {
        return newest;
    }
    newest.json["result"] = json!("siblings");
    let lines: Vec<String> = values.to_vec().iter().map(|value| plain(value) + "\n").collect();
    let (key, count, clock) = (quoted_key(key), lines.len(), names.clock_text(&context.clock()));
    let note = format!(
        "kvctl: key {key} has {count} siblings (at most {SIBLINGS_MAX}), clock {clock}\n  \
         try:   `kvctl resolve`; or, to replace only these, `kvctl put` with --context {context}\n"
    );
    Answer::new(Exit::Siblings, lines.concat(), newest.json).with_note(note).with_raw("")
}

/// Reads the siblings of a key and replaces them.
pub async fn resolve(session: &Session, args: &Resolve) -> Result<Answer, Answer> {
    let given = args.value.as_deref().map(|value| value_of("resolve", value)).transpose()?;
    let (key, level, started) = (&args.key.0, args.request.read_level(), Instant::now());
    let (options, nothing) = (session.options(&args.request, level)?, CausalContext::default());
    let request = RequestInfo { verb: "get", key: Some(key), level };
    let read = session.call(request, session.client.get_all(key.clone(), &nothing, &options)).await?;
    if !read.value.context.is_of_siblings() {
        return Err(rejected("this keyspace has no siblings; name another one with -k, or use `kvctl put`"));
    }
    let Some(newest) = read.value.records().next() else {
        let absent = read.map(|values| values.newest);
        return Err(data::got(key, &absent, &session.names, micros(started.elapsed())));
    };
    let options = session.options(&args.request, args.request.write_level())?.with_receipt();
    let options = match (args.ttl, newest.expiry.at_ms) {
        (Some(ttl), _) => Ttl::add_to(options, ttl),
        (None, Some(at_ms)) if args.newest => options.expires_at_ms(at_ms),
        _ if read.value.records().any(|record| record.expiry.at_ms.is_none()) => options.without_expiry(),
        _ => options,
    };
    let value = given.map(Into::into).or_else(|| newest.value.clone());
    let request = RequestInfo { verb: "resolve", level: args.request.write_level(), ..request };
    let mut answer = data::write(session, request, value, Some(&read.value.context), &options).await?;
    let replaced = read.value.records().count() as u64;
    answer.json["replaced"] = json!(replaced);
    Ok(answer.with_note(format!("kvctl: replaced {}\n", counted(replaced, "sibling"))))
}
