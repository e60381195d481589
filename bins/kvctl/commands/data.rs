//! `get`, `ttl`, `put` and `del`.

use std::time::Instant;

use quorate_client::{Bytes, CausalContext, Command, Condition, Options, Read, Reply, Values, Written};
use quorate_config::InputLimit;
use quorate_interchange::json::JsonCollection;
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_types::{Receipt, Record, Version};
use serde_json::{Value, json};

use crate::cli::key::quoted_key;
use crate::cli::{Del, Get, Put, Ttl};
use crate::cluster::session::{Session, rejected};
use crate::commands::atomic::Change;
use crate::commands::siblings;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::receipt;
use crate::output::text::{Names, age, bytes, elapsed, json_bytes, json_value, micros, plain, time, wall_ms};

/// No cluster accepts a larger value; its own `value_bytes_max` may be lower.
const VALUE_LIMIT: InputLimit =
    InputLimit::new("a value with the highest value_bytes_max", VALUE_BYTES_MAX as u64);

/// Reads all values of the key. Also returns how long that took, in microseconds.
async fn read(session: &Session, args: &Get, verb: &'static str) -> Result<(Reply<Values>, u64), Answer> {
    let (key, level) = (&args.key.0, args.request.read_level());
    let options = session.options(&args.request, level)?.with_receipt();
    let request = RequestInfo { verb, key: Some(key), level };
    let (started, nothing) = (Instant::now(), CausalContext::default());
    let reply = session.call(request, session.client.get_all(key.clone(), &nothing, &options)).await?;
    Ok((reply, micros(started.elapsed())))
}

/// Prints the value of a key.
pub async fn get(session: &Session, args: &Get) -> Result<Answer, Answer> {
    let (key, (reply, elapsed_us)) = (&args.key.0, read(session, args, "get").await?);
    let newest = got(key, &reply.clone().map(|values| values.newest), &session.names, elapsed_us);
    let mut answer = siblings::answer(newest, key, &reply.value, &session.names);
    answer.note += &stand_ins_note(reply.receipt.as_deref(), &session.names);
    Ok(answer)
}

/// Empty unless stand-ins have answered a read.
fn stand_ins_note(receipt: Option<&Receipt>, names: &Names) -> String {
    match names.list(receipt.into_iter().flat_map(Receipt::stand_ins)) {
        none if none.is_empty() => none,
        nodes => {
            format!("kvctl: {nodes} stood in for replicas that are down; those may have a newer value\n")
        }
    }
}

/// Prints the time until the value of a key expires, by the clock of this machine. Of siblings, that is the newest value.
pub async fn ttl(session: &Session, args: &Get) -> Result<Answer, Answer> {
    let (key, (reply, elapsed_us)) = (&args.key.0, read(session, args, "ttl").await?);
    let mut fields = reply_json("ttl", key, &reply, &session.names, elapsed_us);
    let Read::Found(record) = &reply.value.newest else {
        fields["result"] = json!("not_found");
        let note = stand_ins_note(reply.receipt.as_deref(), &session.names);
        let note = format!("kvctl: key {} not found\n{note}", quoted_key(key));
        return Err(Answer::failure(Exit::No, fields, note));
    };
    let left_ms = record.expiry.at_ms.map(|at_ms| at_ms.saturating_sub(wall_ms()));
    fields["result"] = json!("found");
    fields["expires_at"] = record.expiry.at_ms.map(time).into();
    fields["ttl_ms"] = json!(left_ms);
    let Some((at_ms, left_ms)) = record.expiry.at_ms.zip(left_ms) else {
        return Ok(Answer::new(Exit::Ok, "no expiry\n", fields).with_raw("-1"));
    };
    let text = format!("{}  expires {}\n", age(left_ms), time(at_ms));
    Ok(Answer::new(Exit::Ok, text, fields).with_raw(left_ms.div_ceil(1000).to_string()))
}

/// The JSON fields that all replies have.
pub fn reply_json<T>(verb: &str, key: &[u8], reply: &Reply<T>, names: &Names, us: u64) -> Value {
    json!({
        "verb": verb,
        "key": json_bytes(key),
        "coordinator": names.name(reply.coordinator),
        "attempts": reply.attempts,
        "elapsed_us": us,
        "receipt": reply.receipt.as_deref().map(|receipt| receipt::json(receipt, names)),
    })
}

/// The answer to a get: four different results, and failures are a fifth.
pub fn got(key: &[u8], reply: &Reply<Read>, names: &Names, us: u64) -> Answer {
    let mut fields = reply_json("get", key, reply, names, us);
    match &reply.value {
        Read::Found(record) => {
            fields["result"] = json!("found");
            found(key, record, names, fields)
        }
        Read::Deleted { version } => {
            fields["result"] = json!("deleted");
            fields["version"] = names.version_json(*version);
            let note =
                format!("kvctl: key {} was deleted, version {}\n", quoted_key(key), names.version(*version));
            Answer::failure(Exit::Deleted, fields, note)
        }
        Read::NotFound { expired } => {
            fields["result"] = json!("not_found");
            let expired = expired.filter(|version| !version.is_of_mark());
            fields["expired"] = json!(expired.is_some());
            let note = not_found(key, expired, reply.receipt.as_deref(), names);
            Answer::failure(Exit::No, fields, note)
        }
    }
}

fn found(key: &[u8], record: &Record, names: &Names, mut fields: Value) -> Answer {
    let value = record.value.as_deref().unwrap_or_default();
    fields["value"] = json_value(value);
    fields["value_bytes"] = json!(value.len());
    fields["version"] = names.version_json(record.version);
    fields["expires_at"] = record.expiry.at_ms.map(time).into();
    if let Some(collection) = JsonCollection::of(value) {
        return Answer::new(Exit::Ok, format!("{collection}\n"), fields).with_raw(value);
    }
    let is_printable = |c: char| !c.is_control() || matches!(c, '\n' | '\t');
    let (text, note) = match std::str::from_utf8(value) {
        Ok("") => {
            (String::new(), format!("kvctl: the value of key {} is empty (0 bytes)\n", quoted_key(key)))
        }
        Ok(text) if text.chars().all(is_printable) => (text.to_owned(), String::new()),
        _ => {
            let size = bytes(value.len() as u64);
            (plain(value), format!("kvctl: the value is shown escaped; -o raw prints its {size}\n"))
        }
    };
    Answer::new(Exit::Ok, format!("{text}\n"), fields).with_raw(value).with_note(note)
}

fn not_found(key: &[u8], expired: Option<Version>, receipt: Option<&Receipt>, names: &Names) -> String {
    let who = receipt.map_or_else(String::new, |receipt| {
        let (answered, replicas) =
            (receipt.answered.len() - receipt.stand_ins().count(), receipt.replicas.len());
        let verdict = if answered == 0 { "so it may exist" } else { "none has it" };
        format!(" ({answered} of {replicas} replicas answered, {verdict})")
    });
    match expired {
        Some(version) => format!(
            "kvctl: key {} not found: it has expired or, in a serial keyspace, was deleted; version {}\n",
            quoted_key(key),
            names.version(version)
        ),
        None => format!("kvctl: key {} not found{who}\n", quoted_key(key)),
    }
}

/// Sets the value of a key.
pub async fn put(session: &Session, Put { entry: args, context }: &Put) -> Result<Answer, Answer> {
    let (key, level) = (&args.key.0, args.request.write_level());
    let options = session.options(&args.request, level)?.with_receipt();
    let options = args.ttl.into_iter().fold(options, Ttl::add_to);
    let value = value_of("put", &args.value)?;
    let request = RequestInfo { verb: "put", key: Some(key), level };
    write(session, request, Some(value.into()), context.as_ref(), &options).await
}

/// Writes `value` to the key of `request`; `None` deletes it.
pub async fn write(
    session: &Session,
    request: RequestInfo<'_>,
    value: Option<Bytes>,
    context: Option<&CausalContext>,
    options: &Options,
) -> Result<Answer, Answer> {
    let key = Bytes::copy_from_slice(request.key.unwrap_or_default());
    let (client, started) = (&session.client, Instant::now());
    let call = async {
        match (value, context) {
            (value, Some(seen)) => {
                Ok(client.replace(key.clone(), value, seen, options).await?.map(|(written, _)| written))
            }
            (Some(value), None) => client.put(key.clone(), value, options).await,
            (None, None) => client.delete(key.clone(), options).await,
        }
    };
    let reply = session.call(request, Box::pin(call)).await?;
    Ok(written(request.verb, &key, &reply, &session.names, micros(started.elapsed())))
}

/// What a value argument means: text, `-` standard input, `@file`, `@@text` a text that begins with @.
pub fn value_of(verb: &str, argument: &str) -> Result<Vec<u8>, Answer> {
    let unreadable = |what: &str, error: std::io::Error| {
        let note = format!("error: can't read the value from {what}: {error}\n  state: nothing was sent\n");
        let fields = json!({ "verb": verb, "result": "rejected", "error": note.lines().next(), "state": "nothing_sent" });
        Answer::failure(Exit::Usage, fields, note)
    };
    if argument == "-" {
        return VALUE_LIMIT.read(std::io::stdin()).map_err(|error| unreadable("standard input", error));
    }
    match argument.strip_prefix('@') {
        Some(text) if text.starts_with('@') => Ok(text.as_bytes().to_vec()),
        Some(file) => VALUE_LIMIT.read_file(file).map_err(|error| unreadable(file, error)),
        None => Ok(argument.as_bytes().to_vec()),
    }
}

fn written(verb: &'static str, key: &[u8], reply: &Reply<Written>, names: &Names, us: u64) -> Answer {
    let Written { version, expires_at_ms, acked, required } = reply.value;
    let mut fields = reply_json(verb, key, reply, names, us);
    fields["result"] = json!("written");
    fields["version"] = names.version_json(version);
    fields["expires_at"] = expires_at_ms.map(time).into();
    fields["acked"] = json!(acked);
    fields["required"] = json!(required);
    let mut text = written_text(reply, names, us);
    if reply.is_superseded() {
        fields["superseded"] = json!(true);
        text.push_str("superseded: the write was repeated, and the key had a newer version by then\n");
    }
    Answer::new(Exit::Ok, text, fields).with_raw("")
}

/// `ok  2/3 acks in 1.2ms by n1 (n1 0.4ms, n4 1.1ms; hint for n3)`, at LINEARIZABLE with `asked n1 0.1ms, n4 0.5ms; `
/// before the acks
fn written_text(reply: &Reply<Written>, names: &Names, us: u64) -> String {
    let Written { acked, required, .. } = reply.value;
    let Some(receipt) = reply.receipt.as_deref() else {
        return format!("ok  {acked} acks ({required} needed) in {}\n", elapsed(us));
    };
    let receipt::Text { queried, answered, stand_ins, hinted } = receipt::text(receipt, names);
    let datacenters = receipt::by_datacenter(receipt, names);
    let parts = [
        ("", datacenters),
        ("asked ", queried),
        ("", answered),
        ("stand-in ", stand_ins),
        ("hint for ", hinted),
    ];
    let parts = parts.iter().filter(|(_, nodes)| !nodes.is_empty());
    let nodes = parts.map(|(label, nodes)| format!("{label}{nodes}")).collect::<Vec<_>>().join("; ");
    let (replicas, by) = (receipt.replicas.len(), names.name(reply.coordinator));
    format!("ok  {acked}/{replicas} acks in {} by {by} ({nodes})\n", elapsed(us))
}

/// Deletes keys, one after the other.
pub async fn del(session: &Session, args: &Del) -> Result<Answer, Answer> {
    let options = session.options(&args.request, args.request.write_level())?.with_receipt();
    let mut answers = Vec::new();
    if args.keys.len() > 1 && (args.if_version.or(args.id).is_some() || args.context.is_some()) {
        return Err(rejected("--if-version, --id and --context are for one key"));
    }
    let condition = args.if_version.map(Condition::Version).or(args.if_exists.then_some(Condition::Exists));
    for key in &args.keys {
        let request = RequestInfo { verb: "del", key: Some(&key.0), level: args.request.write_level() };
        let (Ok(answer) | Err(answer)) = match condition.clone().map(Command::Delete) {
            Some(command) => {
                Change { verb: "del", key, command, id: args.id }.run(session, &args.request).await
            }
            None => write(session, request, None, args.context.as_ref(), &options).await,
        };
        answers.push(answer);
    }
    Ok(merge_answers(answers))
}

/// Merges the answers for several keys. If only some failed, the exit is `Partial`.
fn merge_answers(mut answers: Vec<Answer>) -> Answer {
    if answers.len() == 1 {
        return answers.swap_remove(0);
    }
    let failed: Vec<_> =
        answers.iter().filter(|answer| answer.exit != Exit::Ok).map(|answer| answer.exit).collect();
    let exit = match failed.first() {
        None => Exit::Ok,
        Some(first) if failed.len() == answers.len() => *first,
        Some(_) => Exit::Partial,
    };
    let results: Vec<Value> = answers.iter().map(|answer| answer.json.clone()).collect();
    let text: String = answers.iter().map(|answer| answer.text.as_str()).collect();
    let note: String = answers.iter().map(|answer| answer.note.as_str()).collect();
    let fields = json!({ "verb": "del", "results": results });
    Answer::new(exit, text, fields).with_note(note).with_rows(results).with_raw("")
}

#[cfg(test)]
mod tests {
    use quorate_types::{NodeId, NodeTiming, ReadRepair, Timestamp};

    use super::*;
    use crate::cli::Format;
    use crate::output::answer::tests::shown;

    fn version() -> Version {
        Version::new(Timestamp::from_parts(1_795_160_463_112, 0), NodeId(1))
    }

    fn reply<T>(value: T) -> Reply<T> {
        let timing = |node, elapsed_us| NodeTiming { node: NodeId(node), elapsed_us, version: None };
        let receipt = Receipt {
            coordinator: NodeId(1),
            replicas: vec![NodeId(1), NodeId(4), NodeId(3)],
            queried: Vec::new(),
            answered: vec![timing(1, 400), timing(4, 1_100)],
            hinted: vec![NodeId(3)],
            refused: Vec::new(),
            repair: ReadRepair::None,
        };
        Reply { value, receipt: Some(Box::new(receipt)), coordinator: NodeId(1), attempts: 1 }
    }

    fn get_answer(read: Read) -> Answer {
        got(b"k", &reply(read), &Names::default(), 1_200)
    }

    #[test]
    fn missing_empty_and_deleted_are_three_results_in_text_json_and_exit_code() {
        let empty = get_answer(Read::Found(Record::put(version(), "", None)));
        let deleted = get_answer(Read::Deleted { version: version() });
        let missing = get_answer(Read::NotFound { expired: None });
        let expired = get_answer(Read::NotFound { expired: Some(version()) });

        let exits = [&empty, &deleted, &missing, &expired].map(|answer| answer.exit.code());
        assert_eq!(exits, [0, 10, 1, 1]);
        assert_eq!(
            shown(&empty, Format::Table),
            ("\n".into(), "kvctl: the value of key \"k\" is empty (0 bytes)\n".into())
        );
        assert_eq!(
            shown(&deleted, Format::Table),
            (
                String::new(),
                "kvctl: key \"k\" was deleted, version 2026-11-20T07:41:03.112Z/0 00000001\n".into()
            )
        );
        assert_eq!(
            shown(&missing, Format::Table),
            (String::new(), "kvctl: key \"k\" not found (2 of 3 replicas answered, none has it)\n".into())
        );
        assert_eq!(
            shown(&expired, Format::Table).1,
            "kvctl: key \"k\" not found: it has expired or, in a serial keyspace, was deleted; version 2026-11-20T07:41:03.112Z/0 00000001\n"
        );
        let results = [&empty, &deleted, &missing].map(|answer| answer.json["result"].clone());
        assert_eq!(results, [json!("found"), json!("deleted"), json!("not_found")]);
        assert_eq!((&empty.json["value"], &empty.json["value_bytes"]), (&json!({ "utf8": "" }), &json!(0)));
    }

    #[test]
    fn a_value_is_printed_as_it_is_and_what_is_no_text_escaped() {
        let text = get_answer(Read::Found(Record::put(version(), "two\nlines", None)));
        assert_eq!(shown(&text, Format::Table), ("two\nlines\n".into(), String::new()));
        assert_eq!(shown(&text, Format::Raw).0, "two\nlines");
        let binary = get_answer(Read::Found(Record::put(version(), &b"\xff\x1b"[..], None)));
        assert_eq!(shown(&binary, Format::Table).0, "\\xff\\x1b\n");
        assert_eq!(&binary.raw[..], b"\xff\x1b");
        assert_eq!(binary.json["value"], json!({ "base64": "/xs=" }));
    }

    #[test]
    fn a_write_says_who_acknowledged_and_who_got_a_hint() {
        let value = Written { version: version(), expires_at_ms: None, acked: 2, required: 2 };
        let answer = written("put", b"k", &reply(value), &Names::default(), 1_200);
        assert_eq!(
            answer.text,
            "ok  2/3 acks in 1.2ms by 00000001 (00000001 400us, 00000004 1.1ms; hint for 00000003)\n"
        );
        assert_eq!(answer.json["receipt"]["hinted"], json!(["00000003"]));
        let mut in_two_phases = reply(value);
        let timing = NodeTiming { node: NodeId(4), elapsed_us: 700, version: Some(version()) };
        in_two_phases.receipt.as_mut().unwrap().queried = vec![timing];
        let answer = written("put", b"k", &in_two_phases, &Names::default(), 1_200);
        assert_eq!(
            answer.text,
            "ok  2/3 acks in 1.2ms by 00000001 (asked 00000004 700us; 00000001 400us, 00000004 1.1ms; hint for 00000003)\n"
        );
        assert_eq!(answer.json["receipt"]["queried"][0]["version"]["node"], json!("00000001"));
        assert_eq!(shown(&answer, Format::Raw).0, "");
    }

    #[test]
    fn only_a_superseded_write_is_marked() {
        let mut reply = reply(Written { version: version(), expires_at_ms: None, acked: 2, required: 2 });
        assert_eq!(written("put", b"k", &reply, &Names::default(), 1).json.get("superseded"), None);
        reply.receipt.as_mut().unwrap().refused = vec![(NodeId(1), quorate_types::Refusal::RepeatSuperseded)];
        let answer = written("put", b"k", &reply, &Names::default(), 1);
        assert_eq!(answer.json["superseded"], json!(true));
        assert!(answer.text.contains(")\nsuperseded: "), "{}", answer.text);
    }

    #[test]
    fn several_keys_of_which_some_fail_are_a_partial_success() {
        let one = |exit| Answer::new(exit, "", json!({}));
        assert_eq!(merge_answers(vec![one(Exit::Ok), one(Exit::Ok)]).exit, Exit::Ok);
        assert_eq!(merge_answers(vec![one(Exit::Ok), one(Exit::Unavailable)]).exit, Exit::Partial);
        assert_eq!(merge_answers(vec![one(Exit::Unavailable), one(Exit::Unknown)]).exit, Exit::Unavailable);
    }

    #[test]
    fn a_value_comes_from_the_argument_or_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("v");
        std::fs::write(&file, [0, 255]).unwrap();
        assert_eq!(value_of("put", "plain").unwrap(), b"plain");
        assert_eq!(value_of("put", "@@home").unwrap(), b"@home");
        assert_eq!(value_of("put", &format!("@{}", file.display())).unwrap(), [0, 255]);
        assert_eq!(value_of("put", "@/does/not/exist").unwrap_err().exit, Exit::Usage);
    }
}
