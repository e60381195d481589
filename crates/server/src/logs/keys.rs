//! How the log names a key. A key is often a secret, such as the token of a session, and logs have more readers than the store.

use quorate_wire::KeyName;
use sha2::{Digest as _, Sha256};

/// A longer first word may be a token itself.
const WORD_BYTES_MAX: usize = 12;

/// The first word of `key` with the separator after it, if it has one, and the start of its SHA-256, such as `session:…9f86d081`.
///
/// The hash covers as much of a key as a report of large keys has, so that all lines agree on it.
pub(crate) fn key_in_log(key: &[u8]) -> String {
    let word = key.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
    let is_shown = word <= WORD_BYTES_MAX && key.get(word).is_some_and(u8::is_ascii_punctuation);
    let first_part = String::from_utf8_lossy(if is_shown { &key[..=word] } else { &[] });
    let hash = Sha256::digest(&key[..key.len().min(KeyName::BYTES_MAX)]);
    format!("{first_part}…{:08x}", u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_first_word_with_a_separator_is_shown() {
        for (key, first_part) in [
            (&b"session:Zq3xT9vLw2Rk8YbN"[..], "session:"),
            (b"django.contrib.sessions.cacheq3xt9", "django."),
            (b"Zq3xT9vL:cart", ""),
            (b"ZqaxTbvLwcRkdYbN:cart", ""),
            (b"secret", ""),
            (b"user\n\x1b[31m\xff", ""),
            (b"", ""),
        ] {
            let shown = key_in_log(key);
            let (start, hash) = shown.split_once('…').unwrap();
            assert_eq!((start, hash.len()), (first_part, 8));
        }
    }

    #[test]
    fn the_hash_is_that_of_sha256sum_and_the_same_for_the_start_of_a_long_key() {
        assert_eq!(key_in_log(b"abc"), "…ba7816bf");
        assert_eq!(key_in_log(&[7; 1_000]), key_in_log(&[7; KeyName::BYTES_MAX]));
    }
}
