//! Query parameters: unknown and repeated ones are refused.

use std::fmt::Display;
use std::str::FromStr;

use bytes::Bytes;
use quorate_status::text::{DURATION_SYNTAX, duration_from_text};
use quorate_types::{KeyspaceId, Level};
use quorate_wire::{ExpiryRequest, RequestBody};

use crate::frontend::Frontend;
use crate::key::{self, Plus, percent_decoded};
use crate::problem::Problem;
use crate::retry::Retry;

// The parameters of each request.
pub(crate) const READ: &[&str] = &["key", "key64", "level", "deadline", "keyspace", "wait"];
pub(crate) const WRITE: &[&str] = &[
    "key",
    "key64",
    "level",
    "deadline",
    "keyspace",
    "ttl",
    "expires-at-ms",
    "version",
    "return",
    "create",
    "keep-ttl",
];
pub(crate) const DELETE: &[&str] = &["key", "key64", "level", "deadline", "keyspace", "version", "return"];
pub(crate) const INCREMENT: &[&str] =
    &["key", "key64", "by", "deadline", "keyspace", "ttl", "expires-at-ms", "version"];
pub(crate) const SET_EXPIRY: &[&str] =
    &["key", "key64", "level", "deadline", "keyspace", "ttl", "expires-at-ms", "version"];
pub(crate) const REMOVE_EXPIRY: &[&str] = &["key", "key64", "level", "deadline", "keyspace", "version"];
pub(crate) const RANGE: &[&str] =
    &["key", "key64", "offset", "limit", "from", "to", "reverse", "deadline", "keyspace"];
pub(crate) const SCAN: &[&str] = &[
    "prefix",
    "match",
    "type",
    "from",
    "to",
    "reverse",
    "limit",
    "cursor",
    "keys-only",
    "level",
    "deadline",
    "keyspace",
];
pub(crate) const WATCH: &[&str] =
    &["key", "key64", "prefix", "keyspace", "from", "cursor", "keys-only", "expiry"];
pub(crate) const COMMANDS: &[&str] = &["deadline", "keyspace"];
pub(crate) const BATCH: &[&str] = &["atomic", "level", "deadline", "keyspace"];
pub(crate) const TRUNCATE: &[&str] = &["keyspace", "force", "level", "deadline", "version"];
pub(crate) const DELETE_PREFIX: &[&str] =
    &["prefix", "confirm", "dry-run", "rate", "cursor", "level", "deadline", "keyspace"];
pub(crate) const ADMIN: &[&str] = &[];
pub(crate) const DRAIN: &[&str] = &["confirm"];
pub(crate) const SNAPSHOT: &[&str] = &["name"];
pub(crate) const LOG: &[&str] = &["filter"];
pub(crate) const EVENTS: &[&str] = &[];
pub(crate) const VIEW: &[&str] = &["deadline"];
pub(crate) const DASHBOARD: &[&str] = &["after"];
pub(crate) const DEMO: &[&str] = &["do", "datacenter"];
pub(crate) const REPLICAS: &[&str] = &[];
pub(crate) const HOT_KEYS: &[&str] = &["keyspace", "limit"];
pub(crate) const FAULT: &[&str] = &["do", "node", "for"];
pub(crate) const EXPLAIN: &[&str] = &["key", "key64", "deadline", "keyspace"];

/// The decoded parameters of one request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Params(Vec<(String, Vec<u8>)>);

impl Params {
    /// The parameters in `query`; all of them must be in `known`.
    pub(crate) fn parse(query: Option<&str>, known: &[&str]) -> Result<Params, Problem> {
        let mut params = Params::default();
        for part in query.unwrap_or_default().split('&').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            if !known.contains(&name) {
                let allowed = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                let detail = format!("unknown parameter {name:?}; allowed here: {allowed}");
                return Err(Problem::bad("unknown-parameter", detail));
            }
            if params.bytes(name).is_some() {
                return Err(Problem::bad("parameter-twice", format!("{name} is given twice")));
            }
            params.0.push((name.to_owned(), percent_decoded(value.as_bytes(), Plus::Space)?));
        }
        Ok(params)
    }

    /// A parameter as bytes.
    pub(crate) fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_slice())
    }

    /// A parameter as text.
    pub(crate) fn text(&self, name: &str) -> Result<Option<&str>, Problem> {
        let text = |bytes| std::str::from_utf8(bytes).map_err(|_| bad(name, "invalid UTF-8"));
        self.bytes(name).map(text).transpose()
    }

    /// The key in `?key=` or `?key64=`.
    pub(crate) fn key(&self) -> Result<Option<Bytes>, Problem> {
        key::one_of(self.bytes("key"), self.bytes("key64"))
    }

    /// The same for a request that has no other place for its key.
    pub(crate) fn required_key(&self) -> Result<Bytes, Problem> {
        self.key()?.ok_or_else(|| Problem::bad("key-missing", "missing parameter: ?key= or ?key64="))
    }

    /// The level.
    pub(crate) fn level(&self) -> Result<Option<Level>, Problem> {
        self.parsed("level")
    }

    /// A parameter of any type that can be parsed.
    pub(crate) fn parsed<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, Problem> {
        self.text(name)?.map(|text| text.parse().map_err(|why| bad(name, &format!("{why}")))).transpose()
    }

    /// A parameter that must be given.
    pub(crate) fn required(&self, name: &str) -> Result<&str, Problem> {
        self.text(name)?.ok_or_else(|| bad(name, "it is missing"))
    }

    /// A list with commas; empty if absent.
    pub(crate) fn list(&self, name: &str) -> Result<Vec<String>, Problem> {
        Ok(self.text(name)?.iter().flat_map(|text| text.split(',')).map(str::to_owned).collect())
    }

    /// The keyspace, the listener's default if none is named.
    pub(crate) fn keyspace(&self, frontend: &Frontend) -> Result<KeyspaceId, Problem> {
        let (name, names) =
            (self.text("keyspace")?.unwrap_or(&frontend.info.keyspace), frontend.node.names());
        if names.keyspaces.contains(name) {
            return Ok(KeyspaceId::of_name(name));
        }
        let known: Vec<&str> = names.keyspaces.iter().map(String::as_str).collect();
        let detail = format!("unknown keyspace {name:?}; the keyspaces are {}", known.join(", "));
        Err(Problem::bad("unknown-keyspace", detail))
    }

    /// The deadline of the request, milliseconds; 0 for the default of the node.
    pub(crate) fn deadline_ms(&self) -> Result<u32, Problem> {
        let Some(ms) = self.duration_ms("deadline")? else { return Ok(0) };
        Ok(u32::try_from(ms).unwrap_or(u32::MAX))
    }

    /// The expiry of a value.
    pub(crate) fn expiry(&self) -> Result<ExpiryRequest, Problem> {
        let ttl = match self.text("ttl")? {
            Some(text) if text.eq_ignore_ascii_case("never") => Some(ExpiryRequest::Never),
            _ => self.duration_ms("ttl")?.map(ExpiryRequest::TtlMs),
        };
        match (ttl, self.number("expires-at-ms")?, self.flag("keep-ttl")?) {
            (None, None, false) => Ok(ExpiryRequest::KeyspaceDefault),
            (Some(ttl), None, false) => Ok(ttl),
            (None, Some(at), false) => Ok(ExpiryRequest::AtMs(at)),
            (None, None, true) => Ok(ExpiryRequest::Keep),
            (Some(_), Some(_), _) => Err(bad("ttl", "send either ttl or expires-at-ms, not both")),
            _ => Err(bad("keep-ttl", "it contradicts ttl and expires-at-ms: send only one")),
        }
    }

    /// `write`, with the version of the first attempt if the request repeats it.
    pub(crate) fn with_version(&self, write: RequestBody) -> Result<RequestBody, Problem> {
        let Some(text) = self.text("version")? else { return Ok(write) };
        let is_relative = self.bytes("ttl").is_some() && self.expiry()? != ExpiryRequest::Never;
        if is_relative && !matches!(write, RequestBody::Change { .. }) {
            return Err(bad("ttl", "with version, use expires-at-ms from the first answer"));
        }
        Retry::from_text(text)?.apply(write)
    }

    /// `true` or `false`; `false` if absent.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Problem> {
        match self.text(name)? {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(other) => Err(bad(name, &format!("{other:?}: use true or false"))),
        }
    }

    /// An integer.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, Problem> {
        let number = |text: &str| text.parse().map_err(|_| bad(name, &format!("{text:?} is not an integer")));
        self.text(name)?.map(number).transpose()
    }

    /// A duration above 0, milliseconds.
    pub(crate) fn duration_ms(&self, name: &str) -> Result<Option<u64>, Problem> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        let invalid = || bad(name, &format!("invalid duration {text:?}: {DURATION_SYNTAX}"));
        milliseconds(text).filter(|ms| *ms > 0).map(Some).ok_or_else(invalid)
    }
}

/// The error for an invalid value of the parameter `name`.
pub(crate) fn bad(name: &str, why: &str) -> Problem {
    Problem::bad("bad-parameter", format!("{name}: {why}")).with("parameter", name)
}

/// A duration in milliseconds, rounded up.
fn milliseconds(text: &str) -> Option<u64> {
    duration_from_text(text)?.as_nanos().div_ceil(1_000_000).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_a_unit_and_fits() {
        assert_eq!(milliseconds("200ms"), Some(200));
        assert_eq!(milliseconds("7d"), Some(604_800_000));
        assert_eq!(["1m30s", "30 s", "1us"].map(milliseconds), [90_000, 30_000, 1].map(Some));
        for bad in ["", "30", "s", "-1s", "1.5s", "99999999999999999999s", "18446744073709551615d"] {
            assert_eq!(milliseconds(bad), None, "{bad}");
        }
    }

    #[test]
    fn unknown_and_repeated_parameters_are_refused() {
        assert!(Params::parse(Some("level=one&key=a"), READ).is_ok());
        assert!(Params::parse(Some("levle=one"), READ).is_err());
        let refused = Params::parse(Some("levle=one"), EVENTS).unwrap_err().document();
        assert!(refused["detail"].as_str().unwrap().ends_with("allowed here: none"));
        assert!(Params::parse(Some("level=one&level=two"), READ).is_err());
        let both = Params::parse(Some("key=a&key64=YQ"), READ).unwrap();
        assert!(both.key().is_err());
    }
}
