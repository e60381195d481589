//! Counts the failed logins of each address, so that further ones are answered late.
//!
//! Right logins never wait: a client with a wrong secret would delay all others behind the same address.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use quorate_types::Mono;

/// The limit `failed_logins_max`: failed logins of one address within a minute that are answered at once.
pub const FAILED_LOGINS_MAX: u32 = 10;
/// How long the answers to further ones wait. Clients give up on a connection after a second, and would then report the
/// node as unreachable instead of the login as failed.
pub const LOGIN_DELAY: Duration = Duration::from_millis(500);
const WINDOW: Duration = Duration::from_mins(1);
/// Addresses that are counted on their own; further ones share a count.
const ADDRESSES_MAX: usize = 10_000;

/// The recent failed logins, by the address that they came from.
#[derive(Debug, Default)]
pub struct FailedLogins {
    since: Mono,
    counts: BTreeMap<Option<IpAddr>, u32>,
}

impl FailedLogins {
    /// Adds one of `address`. Returns how many it has in this minute.
    pub fn add(&mut self, now: Mono, address: IpAddr) -> u32 {
        if self.counts.is_empty() || now.since(self.since) >= WINDOW {
            *self = FailedLogins { since: now, counts: BTreeMap::new() };
        }
        let address = match address.to_canonical() {
            // One machine may have all addresses of a /64.
            IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
            v4 @ IpAddr::V4(_) => v4,
        };
        let has_room = self.counts.len() < ADDRESSES_MAX || self.counts.contains_key(&Some(address));
        let count = self.counts.entry(has_room.then_some(address)).or_default();
        *count = count.saturating_add(1);
        *count
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn an_address_or_a_network_is_counted_for_a_minute() {
        let mut failed = FailedLogins::default();
        let mut add =
            |seconds: u64, address: &str| failed.add(Mono(seconds * 1_000_000_000), address.parse().unwrap());
        assert_eq!([add(5, "10.0.0.1"), add(6, "::ffff:10.0.0.1"), add(7, "10.0.0.2")], [1, 2, 1]);
        assert_eq!([add(8, "fd00::1"), add(9, "fd00::2"), add(9, "fd00:1::1")], [1, 2, 1]);
        assert_eq!([add(64, "10.0.0.1"), add(65, "10.0.0.1")], [3, 1]);
    }

    #[test]
    fn memory_is_bounded_and_addresses_beyond_the_bound_are_counted_together() {
        let mut failed = FailedLogins::default();
        let last =
            (0..ADDRESSES_MAX as u32 + 20).map(|n| failed.add(Mono(0), Ipv4Addr::from_bits(n).into())).max();
        assert_eq!((last, failed.counts.len()), (Some(20), ADDRESSES_MAX + 1));
    }
}
