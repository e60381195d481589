//! One record of a log, as a line.

use std::io;

use quorate_store::log::{KIND_HINT, KIND_HINTS_DELIVERED, LogEntry, PartitionMark, decode};
use quorate_types::intent::{Commit, Intent};
use quorate_types::{KeyVote, KeyspaceId, RecordRef};
use quorate_wal::Record;
use serde_json::{Value, json};

use crate::cli::Format;
use crate::cli::key::{quoted_key, remark};
use crate::cli::wal::Payloads;
use crate::output::answer::Screen;
use crate::output::text::{Names, bytes, counted, json_bytes, json_value, quoted, time};

/// Of a payload that nobody can read for us, a line shows so many bytes; JSON has all of them.
const SHOWN_BYTES: usize = 200;

/// What payloads are taken for, and what the numbers in them are called.
pub struct View {
    pub payloads: Payloads,
    pub names: Names,
}

pub fn print_record(record: &Record<'_>, view: &View, screen: &mut Screen<'_>) -> io::Result<()> {
    match screen.format {
        Format::Table => writeln!(screen.out, "{}", text(record, view)),
        Format::Json | Format::Ndjson => screen.json_line(json(record, view.payloads)),
        Format::Raw => screen.out.write_all(record.payload),
    }
}

fn text(record: &Record<'_>, view: &View) -> String {
    let what = match view.payloads {
        Payloads::Node => node_text(record, &view.names),
        Payloads::Bytes => bytes_text(record),
    };
    format!("{:>10}  {what}", record.lsn.to_string())
}

fn bytes_text(record: &Record<'_>) -> String {
    let shown = &record.payload[..record.payload.len().min(SHOWN_BYTES)];
    let more = if shown.len() < record.payload.len() { " ..." } else { "" };
    format!("kind {}  {} bytes  {}{more}", record.kind, record.payload.len(), quoted(shown))
}

fn node_text(record: &Record<'_>, names: &Names) -> String {
    match decode(record.kind, record.payload) {
        Ok(LogEntry::Mutation { keyspace, key, record }) => {
            format!("write  {}", write_text(keyspace, key, record, names))
        }
        Ok(LogEntry::Vote { keyspace, key, record: Some(record), .. }) => {
            format!("accept  {}", write_text(keyspace, key, record, names))
        }
        Ok(LogEntry::Vote { keyspace, key, vote, record: None }) => {
            let promise = names.version(KeyVote(vote).promise());
            let keyspace = names.keyspace(keyspace);
            format!("promise  {}{}  {promise}  keyspace {keyspace}", quoted_key(key), remark(key))
        }
        Ok(LogEntry::ClockCeiling(ceiling)) => format!("clock  ceiling {}", time(ceiling.wall_ms())),
        Ok(LogEntry::Seal(mark)) => format!("seal  {}", mark_text(mark, names)),
        Ok(LogEntry::Purge(mark)) => format!("purge  {}", mark_text(mark, names)),
        Ok(LogEntry::Drop(bucket)) => {
            format!("drop  partition {}  keyspace {}", bucket.partition, names.keyspace(bucket.keyspace))
        }
        Ok(LogEntry::Truncation { keyspace, mark }) => {
            format!("truncate  keyspace {}  up to {}", names.keyspace(keyspace), time(mark.0.wall_ms()))
        }
        Err(_) if record.kind == KIND_HINT => format!("hint  {} bytes", record.payload.len()),
        Err(_) if record.kind == KIND_HINTS_DELIVERED => "hints delivered".to_owned(),
        Err(why) => format!("{}, no record of a node: {why}", bytes_text(record)),
    }
}

fn write_text(keyspace: KeyspaceId, key: &[u8], record: RecordRef<'_>, names: &Names) -> String {
    let value = match record.value {
        _ if let Some(siblings) = record.siblings() => counted(siblings.values.len() as u64, "sibling"),
        Some(value) if let Some(what) = transaction_record(value) => format!("{what} of a transaction"),
        Some(value) => bytes(value.len() as u64),
        None => "deleted".to_owned(),
    };
    let expires =
        expires_at_ms(record).map_or_else(String::new, |at_ms| format!("  expires {}", time(at_ms)));
    format!(
        "{}{}  {value}  {}  keyspace {}{expires}",
        quoted_key(key),
        remark(key),
        names.version(record.version),
        names.keyspace(keyspace)
    )
}

fn mark_text(mark: PartitionMark, names: &Names) -> String {
    let PartitionMark { keyspace, partition, through } = mark;
    let through = time(through.wall_ms());
    format!("partition {partition}  keyspace {}  through {through}", names.keyspace(keyspace))
}

fn json(record: &Record<'_>, payloads: Payloads) -> Value {
    let mut fields =
        json!({ "lsn": record.lsn.get(), "kind": record.kind, "payload_bytes": record.payload.len() });
    match payloads {
        Payloads::Node => add_entry(&mut fields, record),
        Payloads::Bytes => fields["payload"] = json_bytes(record.payload),
    }
    fields
}

fn add_entry(fields: &mut Value, record: &Record<'_>) {
    match decode(record.kind, record.payload) {
        Ok(LogEntry::Mutation { keyspace, key, record }) => {
            add_key(fields, "write", keyspace, key);
            add_record(fields, record);
        }
        Ok(LogEntry::Vote { keyspace, key, vote, record }) => {
            add_key(fields, if record.is_some() { "accept" } else { "promise" }, keyspace, key);
            fields["promise"] = Names::default().version_json(KeyVote(vote).promise());
            if let Some(record) = record {
                add_record(fields, record);
            }
        }
        Ok(LogEntry::ClockCeiling(ceiling)) => {
            fields["entry"] = json!("clock_ceiling");
            fields["ceiling_ms"] = json!(ceiling.wall_ms());
        }
        Ok(LogEntry::Seal(mark)) => add_mark(fields, "seal", mark),
        Ok(LogEntry::Purge(mark)) => add_mark(fields, "purge", mark),
        Ok(LogEntry::Drop(bucket)) => {
            fields["entry"] = json!("drop");
            fields["keyspace"] = json!(bucket.keyspace.to_string());
            fields["partition"] = json!(bucket.partition.0);
        }
        Ok(LogEntry::Truncation { keyspace, mark }) => {
            fields["entry"] = json!("truncate");
            fields["keyspace"] = json!(keyspace.to_string());
            fields["up_to_ms"] = json!(mark.0.wall_ms());
        }
        Err(_) if record.kind == KIND_HINT => fields["entry"] = json!("hint"),
        Err(_) if record.kind == KIND_HINTS_DELIVERED => fields["entry"] = json!("hints_delivered"),
        Err(why) => {
            fields["unreadable"] = json!(why.to_string());
            fields["payload"] = json_bytes(record.payload);
        }
    }
}

fn add_key(fields: &mut Value, entry: &str, keyspace: KeyspaceId, key: &[u8]) {
    fields["entry"] = json!(entry);
    fields["keyspace"] = json!(keyspace.to_string());
    fields["key"] = json_bytes(key);
}

fn add_record(fields: &mut Value, record: RecordRef<'_>) {
    fields["version"] = Names::default().version_json(record.version);
    if let Some(siblings) = record.siblings() {
        fields["siblings"] = siblings.values.iter().map(|one| json_bytes(&one.value)).collect();
    } else if let Some(what) = record.value.and_then(transaction_record) {
        fields["transaction"] = json!(what);
    } else {
        fields["value"] = record.value.map_or(Value::Null, json_value);
    }
    fields["expires_at"] = expires_at_ms(record).map(time).into();
}

/// What `value` is, if a transaction keeps it only while it runs.
fn transaction_record(value: &[u8]) -> Option<&'static str> {
    Intent::marks(value).then_some("intent").or(Commit::id_in(value).map(|_| "commit"))
}

fn expires_at_ms(record: RecordRef<'_>) -> Option<u64> {
    record.expiry.at_ms.filter(|_| !record.expiry.is_unfinished())
}

fn add_mark(fields: &mut Value, entry: &str, mark: PartitionMark) {
    fields["entry"] = json!(entry);
    fields["keyspace"] = json!(mark.keyspace.to_string());
    fields["partition"] = json!(mark.partition.0);
    fields["through_ms"] = json!(mark.through.wall_ms());
}

#[cfg(test)]
mod tests {
    use quorate_store::log::{
        KIND_MUTATION, KIND_PURGE, KIND_TRUNCATION, encode_mutation, encode_partition_mark, encode_truncation,
    };
    use quorate_types::{NodeId, PartitionId, Timestamp, TruncationMark, Version};
    use quorate_wal::Lsn;

    use super::*;

    fn unnamed(payloads: Payloads) -> View {
        View { payloads, names: Names::default() }
    }

    #[test]
    fn an_intent_is_not_shown_as_a_value_that_expires() {
        use quorate_types::intent::{NewState, TransactionId, UNFINISHED_AT_MS};
        let version = Version::new(Timestamp(1), NodeId(1));
        let id = TransactionId { version, decision: version };
        let intent = Intent { id, old: None, old_since: None, new: NewState::default() };
        let record = quorate_types::Record::put(version, intent.encode(), Some(UNFINISHED_AT_MS));
        assert_eq!(
            write_text(KeyspaceId(7), b"k", record.view(), &Names::default()),
            "\"k\"  intent of a transaction  1970-01-01T00:00:00.000Z/1 00000001  keyspace 00000007"
        );
        let mut fields = json!({});
        add_record(&mut fields, record.view());
        assert_eq!((&fields["transaction"], fields.get("value")), (&json!("intent"), None));
    }

    #[test]
    fn a_record_of_a_node_is_shown_with_its_key_and_one_that_is_unknown_with_its_kind() {
        let version = Version::new(Timestamp::from_parts(1_795_160_463_112, 0), NodeId(1));
        let mut payload = Vec::new();
        let record = quorate_types::Record::put(version, "value", None);
        encode_mutation(&mut payload, KeyspaceId(7), b"k", &record);
        let record = Record { lsn: Lsn::new(12), kind: KIND_MUTATION, payload: &payload };
        assert_eq!(
            text(&record, &unnamed(Payloads::Node)),
            "        12  write  \"k\"  5 B  2026-11-20T07:41:03.112Z/0 00000001  keyspace 00000007"
        );
        assert_eq!(json(&record, Payloads::Node)["value"], json!({ "utf8": "value" }));
        let through = Timestamp::from_parts(1_795_160_463_112, 0);
        let mark = PartitionMark { keyspace: KeyspaceId(7), partition: PartitionId(9), through };
        let mut payload = Vec::new();
        encode_partition_mark(&mut payload, mark);
        let purge = Record { lsn: Lsn::new(13), kind: KIND_PURGE, payload: &payload };
        assert_eq!(
            text(&purge, &unnamed(Payloads::Node)),
            "        13  purge  partition 9  keyspace 00000007  through 2026-11-20T07:41:03.112Z"
        );
        assert_eq!(json(&purge, Payloads::Node)["partition"], json!(9));
        let unknown = Record { lsn: Lsn::new(1), kind: 99, payload: &[1, 2] };
        assert_eq!(
            text(&unknown, &unnamed(Payloads::Node)),
            "         1  kind 99  2 bytes  \"\\x01\\x02\", no record of a node: kind 99 is unknown to this release"
        );
    }

    #[test]
    fn a_truncation_is_shown_with_its_keyspace_and_up_to_when_it_deletes() {
        let (mut payload, mark) = (Vec::new(), Timestamp::from_parts(1_795_160_463_112, 0));
        encode_truncation(&mut payload, KeyspaceId(7), TruncationMark(mark));
        let record = Record { lsn: Lsn::new(12), kind: KIND_TRUNCATION, payload: &payload };
        let shown = text(&record, &unnamed(Payloads::Node));
        assert_eq!(shown, "        12  truncate  keyspace 00000007  up to 2026-11-20T07:41:03.112Z");
        assert_eq!(json(&record, Payloads::Node)["up_to_ms"], json!(1_795_160_463_112_u64));
    }

    #[test]
    fn a_record_of_another_program_is_shown_as_bytes_whatever_its_kind() {
        let record = Record { lsn: Lsn::new(3), kind: KIND_MUTATION, payload: b"a line\n" };
        assert_eq!(text(&record, &unnamed(Payloads::Bytes)), "         3  kind 1  7 bytes  \"a line\\n\"");
        assert_eq!(json(&record, Payloads::Bytes)["payload"], json!({ "utf8": "a line\n" }));
        let long = Record { payload: &[b'x'; 300], ..record };
        let shown = text(&long, &unnamed(Payloads::Bytes));
        assert!(shown.ends_with(&format!("\"{}\" ...", "x".repeat(200))), "{shown}");
    }
}
