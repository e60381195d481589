//! A random sample of the keys of a shard's recent requests, from which the busiest keys are estimated.
//!
//! Invariants:
//! - a request that is not sampled costs one decrement;
//! - the gaps between samples are random, so that a client which repeats a sequence of requests is sampled evenly;
//! - each sample counts for the mean gap at its time. That follows the rate, so a light load is counted exactly, and a heavy
//!   one gives about [`SAMPLES_PER_SECOND`].

use std::collections::VecDeque;
use std::time::Duration;

use quorate_commands::{Access, used_keys};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{KeyspaceId, Mono};
use quorate_wire::{BusyKey, HotKeys, KeyName, RequestBody, Writes};
use xxhash_rust::xxh3::xxh3_64;

/// A key with 1 % of the requests then has 20 samples in the window.
const SAMPLES_PER_SECOND: u64 = 200;
/// If a second has twice its samples, the rate has risen, and the gap doubles after each this many further ones.
const SAMPLES_PER_DOUBLING: u64 = 32;
/// Beyond this, the oldest samples are dropped before they leave the window.
const SAMPLES_MAX: usize = 8_192;
/// Of a request with more keys, only this many are sampled, each with a larger weight.
const KEYS_PER_REQUEST_MAX: usize = 8;
const WINDOW: Duration = Duration::from_millis(HotKeys::WINDOW_MS);

/// The sampled requests of the last [`WINDOW`], oldest first.
#[derive(Debug)]
pub(crate) struct KeySample {
    /// The requests until the next sample, including it.
    countdown: u64,
    mean_gap: u64,
    samples: VecDeque<(Mono, BusyKey)>,
    /// The samples of this second, and the requests for which they stand.
    samples_this_second: u64,
    requests_this_second: u64,
    draws: u64,
}

impl KeySample {
    pub(crate) fn new() -> KeySample {
        let (samples, samples_this_second, requests_this_second, draws) = Default::default();
        KeySample { countdown: 1, mean_gap: 1, samples, samples_this_second, requests_this_second, draws }
    }

    #[inline]
    pub(crate) fn on_request(&mut self, now: Mono, body: &RequestBody) {
        self.countdown -= 1;
        if self.countdown == 0 {
            self.sample(now, body);
        }
    }

    /// Adapts the gap to the rate of the second that has ended.
    pub(crate) fn on_second(&mut self, now: Mono) {
        self.mean_gap = std::mem::take(&mut self.requests_this_second).div_ceil(SAMPLES_PER_SECOND).max(1);
        self.samples_this_second = 0;
        self.draw_gap();
        self.forget_old(now);
    }

    /// The busiest keys within the window.
    pub(crate) fn report(&mut self, now: Mono) -> HotKeys {
        self.forget_old(now);
        let mut report = HotKeys::default();
        report.busiest = self.samples.iter().map(|(_, key)| key.clone()).collect();
        report.requests = report.busiest.iter().map(BusyKey::requests).sum();
        report
    }

    fn forget_old(&mut self, now: Mono) {
        while self.samples.pop_front_if(|(at, _)| now.since(*at) >= WINDOW).is_some() {}
    }

    #[cold]
    fn sample(&mut self, now: Mono, body: &RequestBody) {
        let mean_gap = self.mean_gap;
        self.requests_this_second += mean_gap;
        match (body, body.keyspace(), body.key()) {
            // In a serial keyspace, the request has the key of the journal or none, and only its commands name the client's keys.
            (RequestBody::Program { keyspace, program, .. }, _, key)
                if key.is_none_or(|key| is_reserved(key)) =>
            {
                let mut keys = Vec::new();
                for instruction in &program.instructions {
                    if program.is_of_transaction() {
                        keys.extend(used_keys::named(instruction));
                    } else {
                        used_keys::add_declared(instruction, &mut keys);
                    }
                }
                let step = keys.len().div_ceil(KEYS_PER_REQUEST_MAX).max(1);
                for (key, access) in keys.into_iter().skip(self.below(step as u64) as usize).step_by(step) {
                    self.add(now, (*keyspace, key), access, mean_gap * step as u64);
                }
            }
            (_, Some(keyspace), Some(key)) => {
                let only_reads =
                    matches!(body, RequestBody::Program { program, .. } if program.writes == Writes::Never);
                let access = if body.is_write() && !only_reads { Access::Write } else { Access::Read };
                self.add(now, (keyspace, key), access, mean_gap);
            }
            _ => {}
        }
        self.samples_this_second += 1;
        if self.samples_this_second >= 2 * SAMPLES_PER_SECOND
            && self.samples_this_second.is_multiple_of(SAMPLES_PER_DOUBLING)
        {
            self.mean_gap *= 2;
        }
        self.draw_gap();
    }

    fn add(&mut self, now: Mono, (keyspace, key): (KeyspaceId, &[u8]), access: Access, weight: u64) {
        if is_reserved(key) {
            return;
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        let (reads, writes) = if access == Access::Write { (0, weight) } else { (weight, 0) };
        self.samples.push_back((now, BusyKey::of_sample(KeyName::new(keyspace, key), reads, writes)));
    }

    fn draw_gap(&mut self) {
        self.countdown = 1 + self.below(2 * self.mean_gap - 1);
    }

    fn below(&mut self, end: u64) -> u64 {
        self.draws += 1;
        xxh3_64(&self.draws.to_le_bytes()) % end
    }
}

fn is_reserved(key: &[u8]) -> bool {
    key.starts_with(&RESERVED_KEY_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// Sends `rate` reads a second for `seconds`, with the key that `key_of` gives each number.
    fn load(sample: &mut KeySample, seconds: std::ops::Range<u64>, rate: u64, key_of: impl Fn(u64) -> u64) {
        for second in seconds {
            for at in 0..rate {
                let key = key_of(second * rate + at).to_string().into();
                let body = RequestBody::Get { keyspace: KeyspaceId(1), key, level: None };
                sample.on_request(Mono(second * SECOND + at * SECOND / rate + 1), &body);
            }
            sample.on_second(Mono((second + 1) * SECOND));
        }
    }

    fn busiest(sample: &mut KeySample, second: u64) -> Vec<(String, u64)> {
        let mut report = HotKeys::merged([sample.report(Mono(second * SECOND - 1))]);
        report.select(None, 10);
        report
            .busiest
            .iter()
            .map(|key| (String::from_utf8_lossy(&key.name.start).into(), key.reads))
            .collect()
    }

    #[test]
    fn a_key_with_every_twentieth_request_is_named_alone_and_forgotten_after_the_window() {
        let mut sample = KeySample::new();
        // The period of the key divides the mean gap, so even gaps would see it always or never.
        load(&mut sample, 0..10, 20_000, |number| if number % 20 == 0 { 0 } else { number });
        let found = busiest(&mut sample, 10);
        assert!(matches!(&found[..], [(key, 8_000..12_000), ..] if key == "0"), "{found:?}");
        assert!(found[1..].iter().all(|(_, reads)| *reads == 1), "only exact counts may follow: {found:?}");
        assert!(sample.samples.len() < 3_000, "{}", sample.samples.len());
        assert_eq!(busiest(&mut sample, 21), []);
    }

    #[test]
    fn a_light_load_is_counted_exactly_soon_after_a_heavy_one() {
        let mut sample = KeySample::new();
        load(&mut sample, 0..1, 100_000, |_| 9);
        load(&mut sample, 1..13, 30, |number| u64::from(number % 3 == 0));
        assert_eq!(busiest(&mut sample, 13), [("0".to_owned(), 200), ("1".to_owned(), 100)]);
    }
}
