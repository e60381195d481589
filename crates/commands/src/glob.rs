//! Patterns of `SCAN … MATCH` and `CONFIG GET`: `*`, `?`, `[a-c]`, `[^a]`, `\x`.
//!
//! Invariant: at most (pattern × text) steps, whatever the pattern: after a mismatch only the last star is tried again.
//! (Redis's own matcher takes exponential time for many stars: CVE-2022-36021.)

use quorate_types::Limit;

use crate::error::{Code, Error};

/// `match_steps_max`. Without it, a long pattern could be tried at each byte of each long key or member.
pub const STEPS_MAX: usize = 1 << 25;
/// Each byte of a key adds this many steps to `match_steps_max`, so that a plain pattern works for any number of keys.
pub const STEPS_PER_KEY_BYTE: usize = 8;
/// The reply to a pattern that takes too long to match.
pub const PATTERN_TOO_SLOW: Error = Error::fixed(
    Code::Unsupported,
    "matching takes more than 33554432 steps (match_steps_max): use a shorter pattern, or filter in the client",
)
.with_limit(Limit::MatchSteps)
.aborting();

/// Whether `text` matches `pattern`. The caller must have bounded the length of both.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let mut unlimited = usize::MAX;
    matches_within(pattern, text, &mut unlimited) == Some(true)
}

/// Like [`matches()`], but each byte of the pattern that is read uses up one of `steps`. Returns `None` if they run out.
pub fn matches_within(pattern: &[u8], text: &[u8], steps: &mut usize) -> Option<bool> {
    let (mut p, mut t) = (0, 0);
    let mut star: Option<(usize, usize)> = None;
    loop {
        *steps = steps.checked_sub(1)?;
        if pattern.get(p) == Some(&b'*') {
            p += 1;
            if p == pattern.len() {
                return Some(true);
            }
            star = Some((p, t));
            continue;
        }
        let Some(&byte) = text.get(t) else { return Some(p == pattern.len()) };
        let (length, is_match) = one(&pattern[p..], byte);
        *steps = steps.checked_sub(length.saturating_sub(1))?;
        if is_match {
            (p, t) = (p + length, t + 1);
        } else if let Some((after, from)) = star {
            (p, t) = (after, from + 1);
            star = Some((p, t));
        } else {
            return Some(false);
        }
    }
}

/// The bytes with which every text that matches `pattern` begins.
pub fn literal_prefix(pattern: &[u8]) -> &[u8] {
    pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default()
}

/// The length of the first element of `pattern`, and whether it matches `byte`.
fn one(pattern: &[u8], byte: u8) -> (usize, bool) {
    match pattern {
        [] => (0, false),
        [b'?', ..] => (1, true),
        [b'[', ..] => class(pattern, byte),
        [b'\\', escaped, ..] => (2, *escaped == byte),
        [literal, ..] => (1, *literal == byte),
    }
}

fn class(pattern: &[u8], byte: u8) -> (usize, bool) {
    let negated = pattern.get(1) == Some(&b'^');
    let (mut at, mut found) = (1 + usize::from(negated), false);
    loop {
        match &pattern[at.min(pattern.len())..] {
            // An unterminated class extends to the end of the pattern, as in Redis.
            [] => break,
            [b']', ..] => {
                at += 1;
                break;
            }
            [b'\\', escaped, ..] => {
                found |= *escaped == byte;
                at += 2;
            }
            [from, b'-', to, ..] => {
                found |= (*from.min(to)..=*from.max(to)).contains(&byte);
                at += 3;
            }
            [literal, ..] => {
                found |= *literal == byte;
                at += 1;
            }
        }
    }
    (at, found != negated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        let fitting = [
            ("*", ""),
            ("a*c", "abbc"),
            ("h?llo", "hello"),
            ("h[ae]llo", "hallo"),
            ("h[^e]llo", "hallo"),
            ("h[a-b]llo", "hbllo"),
            ("h[b-a]llo", "hallo"),
            ("\\*", "*"),
            ("[\\]]", "]"),
            ("[ab", "a"),
            ("a**b*", "ab"),
        ];
        for (pattern, text) in fitting {
            assert!(matches(pattern.as_bytes(), text.as_bytes()), "{pattern} {text}");
        }
        for (pattern, text) in
            [("a*c", "abbd"), ("", "a"), ("a", ""), ("h[^e]llo", "hello"), ("a*\\*", "ab"), ("?", "")]
        {
            assert!(!matches(pattern.as_bytes(), text.as_bytes()), "{pattern} {text}");
        }
    }

    #[test]
    fn many_stars_take_at_most_pattern_times_text_steps() {
        let pattern = [b"a*".repeat(2_000), b"b".to_vec()].concat();
        assert!(!matches(&pattern, &b"a".repeat(20_000)));
    }
}
