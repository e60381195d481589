//! Counts connections, requests or bytes against a limit that can change while they are held.
//!
//! A semaphore can't give up permits that are in use. Here a lower limit takes nothing away, and refuses more until enough has
//! been returned.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// A limit, and how much of it is in use.
#[derive(Debug, Default)]
pub struct Quota {
    used: AtomicUsize,
    max: AtomicUsize,
}

/// A part of a [`Quota`], which is returned when this is dropped.
#[derive(Debug)]
pub struct Permit<Q: Deref<Target = Quota> = Arc<Quota>> {
    quota: Q,
    amount: usize,
}

impl Quota {
    /// Takes `amount` of `quota`. `None`: that would exceed the limit.
    pub fn take<Q: Deref<Target = Quota>>(quota: Q, amount: usize) -> Option<Permit<Q>> {
        // What takes nothing, such as an empty body, passes also above a limit that was lowered.
        let fitting = |used: usize| used.checked_add(amount).filter(|sum| *sum <= quota.max() || amount == 0);
        quota.used.fetch_update(Relaxed, Relaxed, fitting).ok()?;
        Some(Permit { quota, amount })
    }

    /// Takes `amount` of `quota` even above the limit, for what can no longer be refused.
    pub fn force<Q: Deref<Target = Quota>>(quota: Q, amount: usize) -> Permit<Q> {
        quota.used.fetch_add(amount, Relaxed);
        Permit { quota, amount }
    }

    /// How much is in use. It exceeds the limit only after that was lowered, or by [`Quota::force`].
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Whether all of it is in use.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.used() >= self.max()
    }

    /// The limit, which is 0 at first.
    pub fn max(&self) -> usize {
        self.max.load(Relaxed)
    }

    /// Changes the limit.
    pub fn set_max(&self, max: usize) {
        self.max.store(max, Relaxed);
    }
}

impl<Q: Deref<Target = Quota>> Permit<Q> {
    /// How much it holds.
    #[inline]
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Holds `amount` instead, even above the limit.
    pub fn resize(&mut self, amount: usize) {
        self.quota.used.fetch_add(amount.wrapping_sub(std::mem::replace(&mut self.amount, amount)), Relaxed);
    }
}

impl<Q: Deref<Target = Quota>> Drop for Permit<Q> {
    fn drop(&mut self) {
        self.quota.used.fetch_sub(self.amount, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_limit_takes_nothing_away_and_holds_once_enough_is_returned() {
        let quota = Quota::default();
        quota.set_max(5);
        let (three, two) = (Quota::take(&quota, 3).unwrap(), Quota::take(&quota, 2).unwrap());
        assert!(Quota::take(&quota, 1).is_none());
        quota.set_max(3);
        drop(two);
        assert!(quota.used() == 3 && Quota::take(&quota, 1).is_none());
        drop(three);
        assert!(Quota::take(&quota, 4).is_none() && Quota::take(&quota, 3).is_some());
    }
}
