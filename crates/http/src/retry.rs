//! The parameter `version` of a repeated write: the version of the first attempt with a hash of its content.
//!
//! Invariants:
//! - a version is accepted only with the keyspace, key, value and expiry of the first attempt, so that two values can't get
//!   the same version by mistake;
//! - nodes keep no state for it: any node can check the hash. It is no signature: clients that forge it can write two values
//!   with one version.
//!
//! Format: `VERSION~HASH`, the hash as 16 hexadecimal digits: xxh3 (64 bits, seed 1) over 1 byte operation (1 put, 2 delete,
//! 3 truncate, 4 conditional put, 5 conditional delete, 6 increment, 7 change of expiry), 4 keyspace, 4 length of the key, the
//! key, 1 whether it expires, 8 when (wall milliseconds), the value or 8 the increment; big-endian. An atomic write is made
//! once, so its expiry is left out.

use quorate_types::{KeyspaceId, Version};
use quorate_wire::{Command, ExpiryRequest, RequestBody};
use xxhash_rust::xxh3::Xxh3;

use crate::problem::Problem;

const SEED: u64 = 1;
const SEPARATOR: char = '~';

/// The version of a write's first attempt, with a hash of what it wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retry {
    version: Version,
    hash: u64,
}

impl Retry {
    /// For the write `attempt`, which got `version` and expires at `expires_at_ms`.
    pub(crate) fn of(attempt: &RequestBody, version: Version, expires_at_ms: Option<u64>) -> Retry {
        Retry { version, hash: content_hash(attempt, expires_at_ms) }
    }

    /// The inverse of [`Retry::to_text`].
    pub(crate) fn from_text(text: &str) -> Result<Retry, Problem> {
        let parsed = || {
            let (version, hash) = text.split_once(SEPARATOR)?;
            let digits = hash.len() == 16 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
            let hash = digits.then(|| u64::from_str_radix(hash, 16).ok())??;
            Some(Retry { version: version.parse().ok()?, hash })
        };
        let detail = format!(
            "version: {text:?} is invalid; send the version of an answer with the outcome unknown, such as \
             1795160463112.0@1f2e3d4c~0123456789abcdef, or omit it: the write then gets a new version"
        );
        parsed().ok_or_else(|| Problem::bad("bad-parameter", detail).with("parameter", "version"))
    }

    pub(crate) fn to_text(self) -> String {
        format!("{}{SEPARATOR}{:016x}", self.version, self.hash)
    }

    /// `write` with the version of the first attempt, if both are the same write.
    pub(crate) fn apply(self, mut write: RequestBody) -> Result<RequestBody, Problem> {
        if content_hash(&write, None) != self.hash {
            let detail = "version: it belongs to another keyspace, key, value or expiry (use expires-at-ms from the first \
                          answer); nothing was written. Repeat exactly the same write, or omit version";
            return Err(Problem::bad("retry-differs", detail).with("parameter", "version"));
        }
        write.set_version(Some(self.version));
        Ok(write)
    }
}

/// The hash of a write. `expires_at_ms` overrides the expiry of the request, which may be relative.
fn content_hash(attempt: &RequestBody, expires_at_ms: Option<u64>) -> u64 {
    let absolute = |expiry: &ExpiryRequest| match *expiry {
        ExpiryRequest::AtMs(at) => expires_at_ms.or(Some(at)),
        _ => expires_at_ms,
    };
    let increment;
    let (operation, expires_at_ms, value): (u8, _, &[u8]) = match attempt {
        RequestBody::Put { expiry, .. } | RequestBody::CausalWrite { value: Some(_), expiry, .. } => {
            (1, absolute(expiry), attempt.value().map_or(&[], |value| value))
        }
        RequestBody::Delete { .. } | RequestBody::CausalWrite { .. } => (2, None, &[]),
        RequestBody::Truncate { .. } => (3, None, &[]),
        RequestBody::Change { commands, .. } => match commands.last() {
            Some(Command::Set { value, .. }) => (4, None, value),
            Some(Command::Increment(by)) => {
                increment = by.to_be_bytes();
                (6, None, &increment)
            }
            _ => (5, None, &[]),
        },
        RequestBody::Expire { expiry, .. } => (7, absolute(expiry), &[]),
        // No route takes a version for any other request.
        _ => (0, None, &[]),
    };
    let keyspace = attempt.keyspace().unwrap_or(KeyspaceId(0));
    let key = attempt.key().map_or(&b""[..], |key| key);
    let mut hasher = Xxh3::with_seed(SEED);
    hasher.update(&[operation]);
    hasher.update(&keyspace.0.to_be_bytes());
    hasher.update(&(key.len() as u32).to_be_bytes());
    hasher.update(key);
    hasher.update(&[u8::from(expires_at_ms.is_some())]);
    hasher.update(&expires_at_ms.unwrap_or_default().to_be_bytes());
    hasher.update(value);
    hasher.digest()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_types::{NodeId, Timestamp};

    use super::*;

    fn put(key: &'static str, value: &'static str, expiry: ExpiryRequest) -> RequestBody {
        let (keyspace, key, value) = (KeyspaceId::of_name("default"), Bytes::from(key), Bytes::from(value));
        RequestBody::Put { keyspace, key, value, level: None, expiry, version: None }
    }

    fn version() -> Version {
        Version::new(Timestamp::from_parts(1_795_160_463_112, 7), NodeId(0x1f2e_3d4c))
    }

    #[test]
    fn the_format_is_stable_and_survives_a_round_trip() {
        let retry = Retry::of(&put("k", "v", ExpiryRequest::Never), version(), None);
        assert_eq!(retry.to_text(), "1795160463112.7@1f2e3d4c~c1e99cd754092fdc");
        assert_eq!(Retry::from_text(&retry.to_text()).unwrap(), retry);
        for bad in
            ["", "1795160463112.7@1f2e3d4c", "1.0@1~+123456789abcdef", "~0123456789abcdef", "1.0@00000001~0"]
        {
            assert!(Retry::from_text(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_version_is_accepted_with_the_same_write_only() {
        let (at, ttl) = (ExpiryRequest::AtMs(9), ExpiryRequest::TtlMs(5));
        let retry = Retry::of(&put("k", "v", ttl), version(), Some(9));
        let RequestBody::Put { version: stamped, .. } = retry.apply(put("k", "v", at)).unwrap() else {
            panic!("a put remains a put")
        };
        assert_eq!(stamped, Some(version()));
        let delete = RequestBody::Delete {
            keyspace: KeyspaceId::of_name("default"),
            key: Bytes::from("k"),
            level: None,
            version: None,
        };
        for other in [
            put("k", "w", at),
            put("kv", "", at),
            put("l", "v", at),
            put("k", "v", ExpiryRequest::AtMs(8)),
            put("k", "v", ExpiryRequest::Never),
            delete,
        ] {
            assert!(retry.apply(other.clone()).is_err(), "{other:?}");
        }
    }
}
