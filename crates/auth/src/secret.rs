//! The hash of a secret, and its text in the users file.

use std::fmt;

use quorate_wire::HashBytes;
use sha2::{Digest as _, Sha256};

const PREFIX: &str = "sha256:";

/// The SHA-256 of a secret. The time of a comparison says nothing about the secret, since a caller can't choose a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SecretHash(pub HashBytes);

impl SecretHash {
    /// The hash of `secret`.
    pub fn of(secret: &[u8]) -> SecretHash {
        SecretHash(HashBytes(Sha256::digest(secret).into()))
    }

    /// Parses `sha256:` and 64 hexadecimal digits.
    pub(crate) fn from_text(text: &str) -> Option<SecretHash> {
        let digits = text.trim().strip_prefix(PREFIX)?.chars().map(|digit| digit.to_digit(16));
        let digits: Vec<u32> = digits.collect::<Option<_>>().filter(|all: &Vec<_>| all.len() == 64)?;
        Some(SecretHash(HashBytes(std::array::from_fn(|at| {
            (digits[2 * at] << 4 | digits[2 * at + 1]) as u8
        }))))
    }
}

/// As the users file has it.
impl fmt::Display for SecretHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(PREFIX)?;
        self.0.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_is_that_of_sha256sum_in_any_letter_case() {
        let digits = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
        assert_eq!(SecretHash::of(b"test").to_string(), format!("sha256:{digits}"));
        let upper = format!("sha256:{}", digits.to_uppercase());
        assert_eq!(SecretHash::from_text(&upper), Some(SecretHash::of(b"test")));
        for invalid in [digits, &upper[..70], &upper.replace('F', "G"), "sha256:"] {
            assert_eq!(SecretHash::from_text(invalid), None, "{invalid}");
        }
    }
}
