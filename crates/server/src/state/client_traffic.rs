//! The traffic of the node's clients, by user, host, protocol and name.
//!
//! Each connection has its own counters, so a request takes no lock. Their growth is added to the table when that is read, and when
//! the connection closes or changes its user or name.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_types::{Limit, Mono};
use quorate_wire::{ClientCounters, ClientKey, ClientsReport, Traffic};

use crate::inbox::caller::Caller;
use crate::mutex::Mutex;
use crate::state::NodeState;

/// `client_rows_max`: further rows have no name, and from twice as many on they have no host either.
const ROWS_MAX: usize = 1_024;
/// No name of a client has a space.
const OTHERS: &str = "(all others)";
/// A full table forgets the rows that have had no traffic for this long.
const IDLE_MAX: Duration = Duration::from_mins(1);

/// The locks are taken in the order of the fields.
#[derive(Debug, Default)]
pub(crate) struct ClientTraffic {
    /// By the address of their counters.
    open: Mutex<BTreeMap<usize, OpenClient>>,
    table: Mutex<Table>,
}

#[derive(Debug)]
struct OpenClient {
    key: ClientKey,
    counters: Arc<ClientCounters>,
    /// The counts that are in the table.
    collected: [u64; 4],
}

#[derive(Debug, Default)]
struct Table {
    /// Each with the time at which it last grew.
    rows: BTreeMap<ClientKey, ([u64; 4], Mono)>,
    by_user: BTreeMap<String, [u64; 4]>,
    cleanup_due: Mono,
}

/// Keeps a connection in the statistics until it is dropped.
pub(crate) struct TrackedClient {
    state: Arc<NodeState>,
    pub(crate) counters: Arc<ClientCounters>,
}

impl TrackedClient {
    pub(crate) fn new(
        state: &Arc<NodeState>,
        caller: &Caller,
        user: &str,
        counters: Arc<ClientCounters>,
    ) -> Self {
        let (host, protocol) = (caller.addr.ip().to_canonical().to_string(), caller.protocol.word().into());
        let key = ClientKey { user: user.to_owned(), host, protocol, name: String::new() };
        let client = OpenClient { key, counters: Arc::clone(&counters), collected: [0; 4] };
        state.client_traffic.open.lock().insert(Arc::as_ptr(&counters).addr(), client);
        TrackedClient { state: Arc::clone(state), counters }
    }

    /// Counts its further traffic under this user and name.
    pub(crate) fn rename(&self, user: &str, name: &str) {
        let mut open = self.state.client_traffic.open.lock();
        let client =
            open.get_mut(&Arc::as_ptr(&self.counters).addr()).expect("it is open until it is dropped");
        // The first login and the first name also get the commands that have arrived together with them.
        if [(&client.key.user, user), (&client.key.name, name)]
            .iter()
            .any(|(old, new)| !old.is_empty() && old != new)
        {
            client.collect(&self.state);
        }
        (client.key.user, client.key.name) = (user.into(), name.into());
    }
}

impl Drop for TrackedClient {
    fn drop(&mut self) {
        if let Some(mut client) =
            self.state.client_traffic.open.lock().remove(&Arc::as_ptr(&self.counters).addr())
        {
            client.collect(&self.state);
        }
    }
}

impl OpenClient {
    fn collect(&mut self, state: &NodeState) {
        let before = std::mem::replace(&mut self.collected, self.counters.counts());
        let more = std::array::from_fn(|at| self.collected[at] - before[at]);
        if more != [0; 4]
            && !state.client_traffic.table.lock().add(state.clock.mono(), self.key.clone(), more)
        {
            state.counters.hits.add(Limit::ClientRows);
        }
    }
}

impl Table {
    /// Returns whether `key` has a row of its own.
    fn add(&mut self, now: Mono, mut key: ClientKey, more: [u64; 4]) -> bool {
        if self.rows.len() >= ROWS_MAX && now >= self.cleanup_due {
            self.rows.retain(|_, (_, grown)| now.since(*grown) < IDLE_MAX);
            self.cleanup_due = now + IDLE_MAX / 10;
        }
        let fits = self.rows.len() < ROWS_MAX || self.rows.contains_key(&key);
        if !fits {
            key.name = OTHERS.into();
            if self.rows.len() >= 2 * ROWS_MAX && !self.rows.contains_key(&key) {
                key.host = OTHERS.into();
            }
        }
        let of_user = self.by_user.entry(key.user.clone()).or_default();
        let (of_row, grown) = self.rows.entry(key).or_default();
        *grown = now;
        for counts in [of_user, of_row] {
            counts.iter_mut().zip(more).for_each(|(count, more)| *count += more);
        }
        fits
    }
}

/// The rows of the table.
pub(crate) fn report(state: &NodeState) -> ClientsReport {
    let clients = read(state, |table| table.rows.iter().map(|(key, row)| (key.clone(), row.0)).collect());
    ClientsReport { uptime_ms: state.clock.mono().0 / 1_000_000, clients }
}

/// The counts of each user since the start.
pub(crate) fn by_user(state: &NodeState) -> BTreeMap<String, [u64; 4]> {
    read(state, |table| table.by_user.clone())
}

/// One count of all clients since the start. It leaves the table as it is, so that a client's first commands can still get its name.
pub(crate) fn total(state: &NodeState, what: Traffic) -> u64 {
    let (open, at) = (state.client_traffic.open.lock(), what as usize);
    let recent = open.values().map(|client| client.counters.counts()[at] - client.collected[at]);
    state.client_traffic.table.lock().by_user.values().map(|counts| counts[at]).chain(recent).sum()
}

/// Measures the traffic once a second, for the rates of `INFO`. Never returns.
pub(crate) async fn measure_rates(state: Arc<NodeState>) {
    loop {
        let [received, sent] = [Traffic::BytesIn, Traffic::BytesOut].map(|what| total(&state, what));
        let totals = [state.counters.resp_commands.value(), received, sent];
        state.redis_clients.command_totals.measure(state.clock.mono(), totals);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn read<T>(state: &NodeState, copy: impl FnOnce(&Table) -> T) -> T {
    state.client_traffic.open.lock().values_mut().for_each(|client| client.collect(state));
    copy(&state.client_traffic.table.lock())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(host: &str, name: &str) -> ClientKey {
        ClientKey { user: "app".into(), host: host.into(), protocol: "resp".into(), name: name.into() }
    }

    #[test]
    fn a_full_table_drops_names_and_then_hosts_but_no_count_and_forgets_idle_rows() {
        let mut table = Table::default();
        for number in 0..3 * ROWS_MAX {
            assert_eq!(table.add(Mono(0), key(&number.to_string(), "a"), [1; 4]), number < ROWS_MAX);
        }
        assert_eq!(table.rows.len(), 2 * ROWS_MAX + 1);
        assert_eq!([key("1024", OTHERS), key(OTHERS, OTHERS)].map(|key| table.rows[&key].0[0]), [1, 1_024]);
        assert!(table.add(Mono(1), key("0", "a"), [1; 4]));
        assert!(table.add(Mono(0) + IDLE_MAX, key("new", "a"), [1; 4]));
        assert_eq!((table.rows.len(), table.by_user["app"]), (2, [3_074; 4]));
    }
}
