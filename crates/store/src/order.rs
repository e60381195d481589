//! The records of a bucket in order, by token and then key.
//!
//! Buckets are hash tables, so the order is made when it is asked for. The sorted tokens of the last few buckets are kept: the
//! next page of a scan then costs its own records, and not all of the bucket.
//!
//! Invariant: kept tokens are used only if no key was inserted into their bucket since. Those of removed keys find nothing.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use quorate_types::{PageStart, RecordRef, Token};

use crate::bucket::HashedKey;
use crate::held::Held;
use crate::keyspace::Keyspace;
use crate::packed;

/// The overhead of a record in a page or slice, bytes.
const RECORD_FRAMING_BYTES: usize = 8;
/// The buckets of a keyspace whose order is kept, one for each concurrent scan.
const KEPT_MAX: usize = 8;

/// The bounds of an ordered walk over a bucket.
#[derive(Clone, Copy)]
pub(crate) struct Bounds<'a> {
    pub start: PageStart<&'a [u8]>,
    pub prefix: &'a [u8],
    pub limit: usize,
    pub bytes_max: usize,
}

/// The orders that are kept, the last used one last. The lock is never contended: pages are read through `&Store`.
#[derive(Default)]
pub(crate) struct Orders(Mutex<VecDeque<Order>>);

struct Order {
    bucket: usize,
    /// The bucket's `inserts` when it was made.
    inserts: u64,
    /// Sorted and distinct.
    tokens: Vec<Token>,
}

impl Keyspace {
    /// The visible records of the `at`-th bucket within `bounds`, at least one if any is left, and whether that was all of them.
    ///
    /// O(records in the bucket) at first, then O(records returned or without the prefix).
    pub fn ordered(&self, at: usize, bounds: Bounds<'_>) -> (Vec<(HashedKey<'_>, Held<'_>)>, bool) {
        let (bucket, seed) = (&self.buckets[at], self.config.hash_seed);
        // No key is empty, so the empty key sorts before all keys of its token.
        let after = match bounds.start {
            PageStart::First => HashedKey { token: Token(0), key: &[] },
            PageStart::After(key) => HashedKey { token: Token::of(key, seed), key },
            PageStart::At(token) => HashedKey { token, key: &[] },
        };
        let mut orders = self.orders.0.lock().unwrap_or_else(PoisonError::into_inner);
        let tokens = self.tokens(&mut orders, at);
        let tokens = &tokens[tokens.partition_point(|token| *token < after.token)..];
        let (mut found, mut bytes) = (Vec::with_capacity(tokens.len().min(bounds.limit) + 1), 0);
        for &token in tokens {
            let before = found.len();
            for stored in bucket.with_token(token, &self.records, seed) {
                let (key, held) = Held::unpack(stored);
                if (token > after.token || key > after.key)
                    && key.starts_with(bounds.prefix)
                    && let Some(held) = held.over(self.mark)
                {
                    found.push((HashedKey { token, key }, held));
                }
            }
            if found.len() > before + 1 {
                found[before..].sort_unstable_by_key(|(hashed, _)| *hashed);
            }
            for at in before..found.len() {
                let (hashed, held) = &found[at];
                bytes += packed::len(hashed.key, RecordRef { value: None, ..held.record });
                bytes += held.value_bytes() + RECORD_FRAMING_BYTES;
                // One at least, so that a walk always goes on.
                if at > 0 && (at == bounds.limit || bytes > bounds.bytes_max) {
                    found.truncate(at);
                    return (found, false);
                }
            }
        }
        (found, true)
    }

    fn tokens<'a>(&self, orders: &'a mut VecDeque<Order>, at: usize) -> &'a [Token] {
        let bucket = &self.buckets[at];
        let kept = orders.iter().position(|order| order.bucket == at).and_then(|nth| orders.remove(nth));
        let order = kept.filter(|order| order.inserts == bucket.inserts).unwrap_or_else(|| {
            let mut tokens = bucket.tokens(&self.records, self.config.hash_seed);
            tokens.sort_unstable();
            tokens.dedup();
            Order { bucket: at, inserts: bucket.inserts, tokens }
        });
        if orders.len() == KEPT_MAX {
            orders.pop_front();
        }
        orders.push_back(order);
        &orders[orders.len() - 1].tokens
    }
}
