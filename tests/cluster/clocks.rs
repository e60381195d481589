//! The wall clocks of all replicas are an hour ahead, as after a start with a wrong time, and are set right.

use std::path::PathBuf;
use std::process::Command;

use quorate_test_support::cluster::{Cluster, Spec};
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
    /// Four replicas with clocks that can be shifted. The library is linked by `cc`, as every program of rustc is here.
    fn prepare() -> Clocks {
        let mut cluster = Cluster::prepare(&Spec::default());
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
    let mut clocks = Clocks::prepare();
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
