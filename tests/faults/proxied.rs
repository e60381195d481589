//! Replicas that dial each other, and are dialled by clients, through a proxy that delays, cuts and corrupts.

use std::sync::atomic::Ordering;

use libtest_mimic::Failed;
use quorate_test_support::cluster::{Cluster, Spec};

use crate::cases::{Outcome, passed};
use crate::nemesis::{Nemesis, rounds, spec};
use crate::proxy::Proxy;
use crate::settings::Settings;

/// The port on which replicas really listen; that of the configuration is the proxy's.
const BEHIND: u16 = 7382;
const DELAY_MS_MAX: u64 = 150;
/// Longer than the clients' timeout and than failure detection.
const LONG_DELAY_MS_MAX: u64 = 2_000;
const PAUSE_MS: u64 = 400;
const FLIP_ONE_IN: u64 = 150;

/// A cluster, all of whose connections go through the proxy.
fn behind_proxy(seed: u64) -> Result<(Cluster, Proxy), Failed> {
    let mut cluster = Cluster::prepare(&Spec { ..spec() });
    let nodes: Vec<usize> = (1..=cluster.nodes()).collect();
    let behind = |cluster: &Cluster, k: usize| cluster.listener(k, BEHIND);
    let ways: Vec<_> = nodes.iter().map(|k| (cluster.addr(*k), behind(&cluster, *k))).collect();
    let proxy = Proxy::start(&ways, seed)?;
    for k in nodes {
        let listen = behind(&cluster, k);
        cluster.launch(k).arguments = vec!["--listen".into(), listen.into()];
    }
    cluster.start_all();
    Ok((cluster, proxy))
}

/// Up to a few hundred milliseconds most of the time, now and then seconds, and connections cut at any byte.
pub fn delay_and_cut_connections_break_no_promise(settings: &Settings) -> Result<Outcome, Failed> {
    let mut connections = 0;
    let judged = rounds(settings, |seed| {
        let (cluster, proxy) = behind_proxy(seed)?;
        let mut nemesis = Nemesis::begin("delay", seed, settings, cluster)?;
        while nemesis.has_time_left() {
            let most = if nemesis.chance.one_in(4) { LONG_DELAY_MS_MAX } else { DELAY_MS_MAX };
            let delay = nemesis.chance.below(most);
            proxy.conditions.delay_ms_max.store(delay, Ordering::Relaxed);
            nemesis.count("delay");
            nemesis.pause(PAUSE_MS);
            if nemesis.chance.one_in(2) {
                proxy.cut();
                nemesis.count("all connections cut");
            }
        }
        proxy.end_faults();
        connections += proxy.conditions.connections.load(Ordering::Relaxed);
        nemesis.end()
    })?;
    passed(format!("{judged}; {connections} connections"))
}

/// One in this many chunks has a bit flipped, in both directions, of replicas and clients.
pub fn corrupted_bytes_are_noticed_and_no_wrong_value_is_ever_read(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    let mut garbled = 0;
    let judged = rounds(settings, |seed| {
        let (cluster, proxy) = behind_proxy(seed)?;
        let mut nemesis = Nemesis::begin("corruption", seed, settings, cluster)?;
        proxy.conditions.flip_one_in.store(FLIP_ONE_IN, Ordering::Relaxed);
        while nemesis.has_time_left() {
            nemesis.pause(PAUSE_MS);
        }
        // On a slow machine few bytes go over the wire, and few bits are flipped.
        nemesis
            .cluster
            .await_that("a replica notices a flipped bit", || nemesis.counted("connections_garbled") > 0);
        proxy.end_faults();
        for _ in 0..proxy.conditions.flipped.load(Ordering::Relaxed) {
            nemesis.count("bit flipped");
        }
        // A replica that still waits for the rest of a corrupt frame would not answer on that connection.
        proxy.cut();
        nemesis.cluster.await_whole();
        garbled += nemesis.counted("connections_garbled");
        nemesis.end()
    })?;
    passed(format!("{judged}; {garbled} connections closed by replicas as garbled"))
}
