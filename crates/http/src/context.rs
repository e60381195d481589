//! The causal context: the version of a key that a client has read or written, as opaque text that it sends back.
//!
//! Invariants:
//! - a write with a context gets a newer version than the context's, so that it replaces the value that the client read;
//! - a read with a context of the same key never returns an older version.
//!
//! Format, as base64url without padding: 1 byte format (1), 8 hash of keyspace and key, 8 timestamp, 4 node, 4 CRC-32
//! of the bytes before it; big-endian. Keyspaces with siblings use the text of [`CausalContext`].

use axum::http::{HeaderMap, HeaderName};
use base64::Engine as _;
use quorate_types::{CausalContext, KeyspaceId, NodeId, Timestamp, Version};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::key::BASE64URL;
use crate::problem::Problem;

pub(crate) const CONTEXT: HeaderName = HeaderName::from_static("x-kv-context");
const FORMAT: u8 = 1;
const BYTES: usize = 25;
const CHECKED: usize = BYTES - 4;

/// What `X-Kv-Context` says about the key of its request.
pub(crate) enum Seen {
    Nothing,
    /// A version of another key.
    Other(Version),
    Key(Box<CausalContext>),
}

impl Seen {
    pub(crate) fn of(headers: &HeaderMap, keyspace: KeyspaceId, key: &[u8]) -> Result<Seen, Problem> {
        let Some(text) = headers.get(CONTEXT) else { return Ok(Seen::Nothing) };
        match text.to_str().unwrap_or_default().parse::<CausalContext>() {
            Ok(context) if context.is_of(keyspace, key) => Ok(Seen::Key(Box::new(context))),
            Ok(_) => Err(Problem::bad(
                "bad-context",
                "X-Kv-Context is of another key or keyspace; nothing was done",
            )),
            Err(_) => Ok(match Context::from_text(text.as_bytes())? {
                context if context.is_of(keyspace, key) => Seen::Key(Box::new(context.version.into())),
                context => Seen::Other(context.version),
            }),
        }
    }

    /// The newest version that was seen of the key itself.
    pub(crate) fn version(&self) -> Option<Version> {
        if let Seen::Key(context) = self { context.version() } else { None }
    }
}

/// A version that a client has seen, with the hash of the key that it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Context {
    /// The hash of keyspace and key.
    pub(crate) key_hash: u64,
    /// The newest version that the client has seen.
    pub(crate) version: Version,
}

impl Context {
    pub(crate) fn new(keyspace: KeyspaceId, key: &[u8], version: Version) -> Context {
        Context { key_hash: key_hash(keyspace, key), version }
    }

    /// Whether it belongs to this key.
    pub(crate) fn is_of(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        self.key_hash == key_hash(keyspace, key)
    }

    pub(crate) fn to_text(self) -> String {
        let mut bytes = Vec::with_capacity(BYTES);
        bytes.push(FORMAT);
        bytes.extend(self.key_hash.to_be_bytes());
        bytes.extend(self.version.timestamp.0.to_be_bytes());
        bytes.extend(self.version.node.0.to_be_bytes());
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        BASE64URL.encode(bytes)
    }

    pub(crate) fn from_text(text: &[u8]) -> Result<Context, Problem> {
        let invalid = || {
            Problem::bad(
                "bad-context",
                "invalid X-Kv-Context: send it exactly as it was received, or not at all",
            )
        };
        let bytes = BASE64URL.decode(text).ok().and_then(|bytes| <[u8; BYTES]>::try_from(bytes).ok());
        bytes.and_then(|bytes| Context::from_bytes(&bytes)).ok_or_else(invalid)
    }

    fn from_bytes(bytes: &[u8; BYTES]) -> Option<Context> {
        let (checked, crc) = bytes.split_at(CHECKED);
        if crc32fast::hash(checked).to_be_bytes() != crc {
            return None;
        }
        let (format, rest) = checked.split_first()?;
        let (key_hash, rest) = rest.split_first_chunk()?;
        let (timestamp, rest) = rest.split_first_chunk()?;
        let (node, _) = rest.split_first_chunk()?;
        let version =
            Version::new(Timestamp(u64::from_be_bytes(*timestamp)), NodeId(u32::from_be_bytes(*node)));
        (*format == FORMAT).then_some(Context { key_hash: u64::from_be_bytes(*key_hash), version })
    }
}

fn key_hash(keyspace: KeyspaceId, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, u64::from(keyspace.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context() -> Context {
        let version = Version::new(Timestamp::from_parts(1_795_160_463_112, 7), NodeId(0x1f2e_3d4c));
        Context::new(KeyspaceId::of_name("default"), b"greeting", version)
    }

    #[test]
    fn a_context_survives_a_round_trip() {
        let context = context();
        assert_eq!(Context::from_text(context.to_text().as_bytes()).unwrap(), context);
        assert!(context.is_of(KeyspaceId::of_name("default"), b"greeting"));
        assert!(!context.is_of(KeyspaceId::of_name("default"), b"farewell"));
        assert!(!context.is_of(KeyspaceId::of_name("other"), b"greeting"));
    }

    #[test]
    fn a_context_with_any_bit_changed_is_refused() {
        let bytes = BASE64URL.decode(context().to_text()).unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(Context::from_text(BASE64URL.encode(changed).as_bytes()).is_err(), "bit {bit}");
        }
        assert!(Context::from_text(b"").is_err());
    }
}
