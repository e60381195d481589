//! The records of etcd and Consul. Both write values in base64, and an empty one may be missing or null.

use super::object::Object;
use crate::entry::{Entry, Value, checked_string};

pub(super) fn etcd_key(record: &Object<'_>) -> Result<Vec<u8>, String> {
    record.base64("key")
}

pub(super) fn etcd_entry(record: &Object<'_>) -> Result<Entry, String> {
    if is_set(record, "lease") {
        return Err(
            "it has a lease, whose end is not in the export; its owner must write it again".to_owned()
        );
    }
    Ok(Entry::new(etcd_key(record)?, [value(record, "value")?]))
}

/// Whether `consul kv export` or the HTTP API of Consul has written `record`.
pub(super) fn is_of_consul(record: &Object<'_>) -> bool {
    let has = |names: [&str; 3]| names.iter().all(|name| record.names().any(|found| found == *name));
    let is_known = |name| ["key", "flags", "value", "namespace", "partition"].contains(&name);
    let has_number = record.json("flags").is_some_and(|json| json.parse::<u64>().is_ok());
    (has(["key", "flags", "value"]) && has_number && record.names().all(is_known))
        || has(["Key", "Flags", "LockIndex"])
}

/// The names of key, flags and value. The HTTP API writes them with capitals.
fn consul_names(record: &Object<'_>) -> [&'static str; 3] {
    if record.json("Key").is_some() { ["Key", "Flags", "Value"] } else { ["key", "flags", "value"] }
}

pub(super) fn consul_key(record: &Object<'_>) -> Result<Vec<u8>, String> {
    record.text(consul_names(record)[0]).map(Vec::from)
}

pub(super) fn consul_entry(record: &Object<'_>) -> Result<Entry, String> {
    let [_, flags, value_name] = consul_names(record);
    if record.json("Session").is_some_and(|session| session != "\"\"") {
        return Err("a session holds it as a lock; its owner must write it again".to_owned());
    }
    let mut entry = Entry::new(consul_key(record)?, [value(record, value_name)?]);
    entry.caveat = is_set(record, flags).then_some("it has flags in Consul, which are not imported");
    Ok(entry)
}

/// Whether the field `name` has another number than zero.
fn is_set(record: &Object<'_>, name: &str) -> bool {
    record.text(name).is_ok_and(|number| number != "0")
}

fn value(record: &Object<'_>, name: &str) -> Result<Value, String> {
    let bytes = record.json(name).map(|_| record.base64(name)).transpose()?;
    Ok(Value::new(checked_string(bytes.unwrap_or_default())?, None))
}
