//! The wall clocks of all replicas are an hour ahead, as after a start with a wrong time, and are set right. Or they differ a little.

use std::path::PathBuf;
use std::process::Command;
use std::time::UNIX_EPOCH;

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;
use quorate_types::Level;

/// Shifts the wall clock of the process by the seconds in the file `$CLOCK_SHIFT`.
const SHIM: &str = r#"
#define _GNU_SOURCE
#include <stdlib.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>
#include <sys/syscall.h>
int clock_gettime(clockid_t clock, struct timespec *now) {
    long result = syscall(SYS_clock_gettime, clock, now), shift = 0;
    if (clock != CLOCK_REALTIME) return result;
    FILE *file = fopen(getenv("CLOCK_SHIFT"), "r");
    if (file && fscanf(file, "%ld", &shift) == 1) now->tv_sec += shift;
    if (file) fclose(file);
    return result;
}
"#;

struct Clocks {
    cluster: Cluster,
}

impl Clocks {
    /// Replicas with clocks that can be shifted. The library is linked by `cc`, as every program of rustc is here.
    fn prepare(spec: &Spec) -> Clocks {
        let mut cluster = Cluster::prepare(spec);
        let (source, library) = (cluster.folder().join("shim.c"), cluster.folder().join("shim.so"));
        std::fs::write(&source, SHIM).expect("shim.c written");
        let compiled =
            Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(&source).status();
        assert!(compiled.expect("cc runs").success(), "the library that shifts the clock is compiled");
        for k in 1..=cluster.nodes() {
            let environment = [("LD_PRELOAD", library.clone()), ("CLOCK_SHIFT", shift_file(&cluster, k))];
            cluster.launch(k).environment = environment.map(|(name, path)| (name.into(), path.into())).into();
        }
        Clocks { cluster }
    }

    /// Replaced atomically, so that no process reads half a number.
    fn shift(&self, seconds: i64) {
        for k in 1..=self.cluster.nodes() {
            let (file, new) = (shift_file(&self.cluster, k), self.cluster.folder().join("shift.new"));
            std::fs::write(&new, seconds.to_string()).expect("shift written");
            std::fs::rename(new, file).expect("shift replaced");
        }
    }

    /// Writes each key through each node, and reads it through the next one.
    fn write_and_read(&self, round: &str) {
        let nodes = self.cluster.nodes();
        for (k, key) in (1..=nodes).flat_map(|k| KEYS.map(|key| (k, key))) {
            for level in [Level::One, Level::Quorum, Level::Linearizable] {
                let value = format!("{round} {k} {level}");
                self.cluster.put(k, key, &value, level).expect("written");
                let read = self.cluster.get(k % nodes + 1, key, Level::All).expect("answered");
                assert_eq!(read.as_deref(), Some(value.as_str()), "{key}");
            }
        }
    }
}

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

fn shift_file(cluster: &Cluster, k: usize) -> PathBuf {
    cluster.folder().join(format!("shift-{k}"))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: LD_PRELOAD")]
fn after_an_hour_ahead_and_set_right_each_acknowledged_write_is_read_over_restarts_too() {
    let mut clocks = Clocks::prepare(&Spec::default());
    clocks.shift(3_600);
    clocks.cluster.start_all();
    clocks.write_and_read("ahead");
    clocks.shift(0);
    // Until the nodes have exchanged their new clock readings.
    clocks.cluster.await_that("all nodes take writes", || {
        (1..=4).all(|k| clocks.cluster.put(k, "other", "v", Level::All).is_ok())
    });
    clocks.write_and_read("right");
    clocks.cluster.kill_all();
    clocks.cluster.start_all();
    clocks.write_and_read("restarted");
}

/// Nodes whose clocks are ahead by these seconds, and a Redis client of each.
fn with_shifts(seconds: &[u32], keyspace: &'static str) -> (Clocks, Vec<Connection>) {
    let (nodes, more) = (seconds.len(), "[limits]\nrequest_deadline = \"30s\"\n");
    let mut clocks = Clocks::prepare(&Spec { nodes, n: nodes, keyspace, more, ..Spec::default() });
    let cluster = &mut clocks.cluster;
    for (k, seconds) in (1..).zip(seconds) {
        std::fs::write(shift_file(cluster, k), seconds.to_string()).expect("shift written");
        let id = format!("id = \"n{k}\"\n");
        cluster.edit_config(|text| {
            text.replace(&id, &format!("{id}resp_addr = \"{}\"\n", cluster.listener(k, 7379)))
        });
    }
    cluster.start_all();
    cluster.await_members(&(1..=nodes).collect::<Vec<_>>());
    let clients = (1..=nodes).map(|k| Connection::to(&cluster.listener(k, 7379), None)).collect();
    (clocks, clients)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: LD_PRELOAD")]
fn each_script_sees_a_later_microsecond_than_the_last_also_when_the_clocks_go_back() {
    const IS_LATER: &str = "EVAL \"local t = redis.call('TIME') local now = t[1] * 1e6 + t[2] \
        return now > tonumber(redis.call('GETSET', KEYS[1], string.format('%d', now)) or 0)\" 1 k\r\n";
    for (seconds, keyspace) in [(&[2][..], ""), (&[2, 0], ""), (&[2, 0], "serial = true\n")] {
        let (clocks, mut clients) = with_shifts(seconds, keyspace);
        for _ in 0..4 {
            for client in &mut clients {
                client.send(IS_LATER.repeat(20).as_bytes()).unwrap();
            }
            for client in &mut clients {
                assert_eq!([(); 20].map(|()| client.line().unwrap()), [":1"; 20], "{seconds:?} {keyspace}");
            }
            clocks.shift(0);
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: LD_PRELOAD")]
fn a_node_whose_clock_is_ahead_grants_no_lock_again_and_reports_its_time_to_live() {
    for keyspace in ["", "serial = true\n"] {
        let (clocks, mut clients) = with_shifts(&[0, 4, 0], keyspace);
        let now_ms = || UNIX_EPOCH.elapsed().unwrap().as_millis();
        // Each attempt has a new key. It counts only if the lock has not really expired at its end.
        let mut attempt = |key: usize| {
            let ends_ms = now_ms() + 3_000;
            assert_eq!(clients[0].redis(&format!("SET {key} first NX PX 3000")).unwrap(), "+OK");
            let second = clients[1].redis(&format!("SET {key} second NX PX 3000")).unwrap();
            let ttl = clients[1].redis(&format!("PTTL {key}")).unwrap();
            (now_ms() + 500 < ends_ms).then_some((second, ttl[1..].parse::<i64>().unwrap()))
        };
        clocks.cluster.await_that("n2 has a pong of each peer", || {
            let peers = clocks.cluster.status(2).map_or(Vec::new(), |status| status.peers);
            peers.iter().filter(|peer| peer.rtt_us > 0).count() == 2
        });
        for (second, ttl_ms) in (0..).filter_map(&mut attempt).take(10) {
            assert!(second == "$-1" && (100..=3_300).contains(&ttl_ms), "{second} {ttl_ms} {keyspace}");
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: LD_PRELOAD")]
fn the_scans_of_a_serial_keyspace_agree_with_its_reads_on_an_expiry() {
    let (clocks, mut clients) = with_shifts(&[0, 3], "serial = true\n");
    assert_eq!(clients[0].redis("SET k v PX 1000").unwrap(), "+OK");
    clocks.cluster.await_that("the key has expired", || {
        let mut has_expired = true;
        for client in &mut clients {
            let counts = ["EXISTS k", "DBSIZE", "EXISTS k"].map(|command| client.redis(command).unwrap());
            assert!(counts.iter().rev().is_sorted(), "{counts:?}");
            has_expired &= counts[0] == ":0";
        }
        has_expired
    });
}
