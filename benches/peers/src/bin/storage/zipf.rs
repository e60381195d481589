//! Zipfian ranks with the exponent of YCSB.
//!
//! Source: Gray et al., Quickly Generating Billion-Record Synthetic Databases (SIGMOD 1994).

use crate::records::mix;

const THETA: f64 = 0.99;

pub struct Zipf {
    count: u64,
    zeta: f64,
    eta: f64,
}

impl Zipf {
    /// O(`count`).
    pub fn new(count: u64) -> Self {
        let zeta = |count| (1..=count).map(|rank| (rank as f64).powf(-THETA)).sum::<f64>();
        let (two, zeta) = (zeta(2), zeta(count));
        Self { count, zeta, eta: (1.0 - (2.0 / count as f64).powf(1.0 - THETA)) / (1.0 - two / zeta) }
    }

    /// A record's number for 64 random bits. Ranks are scattered, so that hot records were not loaded together.
    pub fn number(&self, bits: u64) -> u64 {
        let share = (bits >> 11) as f64 / (1_u64 << 53) as f64;
        let rank = match share * self.zeta {
            sum if sum < 1.0 => 0,
            sum if sum < 1.0 + 0.5_f64.powf(THETA) => 1,
            _ => (self.count as f64 * (self.eta * (share - 1.0) + 1.0).powf(1.0 / (1.0 - THETA))) as u64,
        };
        mix(rank) % self.count
    }
}
