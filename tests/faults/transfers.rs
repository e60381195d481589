//! Redis clients move money between accounts through five nodes, while one fault follows the other. No read or backup may see a part of
//! a transfer.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use libtest_mimic::Failed;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_wal::testkit::SplitMix;

use crate::cases::{Outcome, passed, skip_unless, skipped};
use crate::clocks;
use crate::nemesis::{Nemesis, spec};
use crate::network::{Nets, probe};
use crate::settings::Settings;

const NODES: usize = 5;
const ACCOUNTS: u64 = 20;
const BALANCE: i64 = 1_000;
const TOTAL: i64 = ACCOUNTS.cast_signed() * BALANCE;
/// Between two requests of a client, so that unoptimised nodes keep up.
const PACE: Duration = Duration::from_millis(20);

/// What the clients have seen.
#[derive(Default)]
struct Load {
    transfers: AtomicU64,
    reads: AtomicU64,
    wrong: Mutex<Vec<Vec<i64>>>,
}

/// The numbers in the replies to inline `commands`, or `None` if one is an error.
fn numbers(addr: &str, commands: &[String]) -> io::Result<Option<Vec<i64>>> {
    let mut stream = TcpStream::connect(addr)?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(format!("{}\r\nQUIT\r\n", commands.join("\r\n")).as_bytes())?;
    let lines: Vec<String> = BufReader::new(stream).lines().collect::<Result<_, _>>()?;
    // A node that is killed may have sent only some replies.
    let is_whole = lines.len() > 1 && lines.last().is_some_and(|line| line == "+OK");
    let found = lines.iter().filter_map(|line| line.trim_start_matches(':').parse().ok());
    let is_error = |line: &String| line.starts_with('-') && line.parse::<i64>().is_err();
    Ok((is_whole && !lines.iter().any(is_error)).then(|| found.collect()))
}

fn balances(addr: &str, keyspace: &str) -> Option<Vec<i64>> {
    let keys: Vec<_> = (0..ACCOUNTS).map(|account| format!("account:{account}")).collect();
    numbers(addr, &[format!("SELECT {keyspace}"), format!("MGET {}", keys.join(" "))]).ok()?
}

fn is_right(balances: &[i64]) -> bool {
    balances.len() as u64 == ACCOUNTS && balances.iter().sum::<i64>() == TOTAL
}

impl Load {
    /// Sends one transfer or one read.
    fn step(&self, addr: &str, chance: &mut SplitMix) {
        if chance.one_in(4) {
            let Some(balances) = balances(addr, "default") else { return };
            self.reads.fetch_add(1, Relaxed);
            return self.wrong.lock().unwrap().extend((!is_right(&balances)).then_some(balances));
        }
        let (from, amount) = (chance.below(ACCOUNTS), 1 + chance.below(100));
        let to = (from + 1 + chance.below(ACCOUNTS - 1)) % ACCOUNTS;
        let commands = format!("MULTI;DECRBY account:{from} {amount};INCRBY account:{to} {amount};EXEC");
        let replies = numbers(addr, &commands.split(';').map(str::to_owned).collect::<Vec<_>>());
        self.transfers.fetch_add(matches!(replies, Ok(Some(both)) if both.len() == 2).into(), Relaxed);
    }

    fn await_progress(&self, cluster: &Cluster) {
        let (transfers, reads) = (self.transfers.load(Relaxed) + 30, self.reads.load(Relaxed) + 5);
        cluster.await_that("transfers and reads succeed", || {
            assert_eq!(*self.wrong.lock().unwrap(), [[0; 0]; 0], "reads with another sum than {TOTAL}");
            self.transfers.load(Relaxed) >= transfers && self.reads.load(Relaxed) >= reads
        });
    }
}

/// One round: its cluster, and the backups that were made without a warning about transactions.
struct Bank<'a> {
    cluster: Cluster,
    nets: &'a Nets,
    load: &'a Load,
    chance: SplitMix,
    backups: Vec<String>,
}

impl Bank<'_> {
    fn anyone(&mut self) -> usize {
        1 + self.chance.below(NODES as u64) as usize
    }

    /// Makes a backup under load, and repeats it while it fails or warns.
    fn back_up(&mut self, name: &str) {
        self.load.await_progress(&self.cluster);
        self.cluster.await_that("a backup has no part of a transaction", || {
            let ran = self.cluster.attempt(&format!("backup --skip-down --to @{name}"));
            ran.code == 0 && !ran.stderr.contains("transactions were unfinished")
        });
        println!("{name}: backed up after {:?} transfers", self.load.transfers);
        self.backups.push(name.to_owned());
    }

    fn suffer_faults(&mut self, settings: &Settings) -> Result<(), Failed> {
        let all: Vec<_> = (1..=NODES).collect();
        let k = self.anyone();
        self.cluster.kill(k);
        self.back_up("killed");
        self.cluster.start_all();

        let k = self.anyone();
        self.cluster.signal(k, "STOP");
        Nemesis::pause_for(settings.pause);
        self.load.await_progress(&self.cluster);
        self.cluster.signal(k, "CONT");
        self.back_up("paused");

        // With two nodes cut off, some keys and some decisions have their majority on either side.
        let k = self.anyone();
        let these = [k, k % NODES + 1];
        for (one, other) in all.iter().filter(|k| !these.contains(k)).flat_map(|k| these.map(|one| (one, *k)))
        {
            self.nets.drop_from(one, other)?;
            self.nets.drop_from(other, one)?;
        }
        Nemesis::pause_for(2 * settings.pause);
        self.nets.heal()?;
        self.back_up("cut");

        for offset in ["-3600", "+3600", "-2", "+2", "+0"] {
            clocks::set(&self.cluster.file("clock"), offset)?;
            self.load.await_progress(&self.cluster);
        }
        self.back_up("skewed");

        let k = self.anyone();
        self.cluster.destroy(k);
        self.cluster.spawn(k);
        self.cluster.await_members(&all);
        self.back_up("refilled");

        self.cluster.kill_all();
        self.cluster.start_all();
        self.load.await_progress(&self.cluster);

        let addr = format!("{}.{}:7381", self.nets.subnet, NODES + 1);
        let k = self.cluster.add_node(&format!("--addr {addr} --join {}", self.cluster.addr(1)));
        self.cluster.set_addr(k, &addr);
        self.cluster.launch(k).has_no_file = false;
        enter_network(&mut self.cluster, self.nets, k);
        self.cluster.spawn(k);
        self.cluster.await_members(&[all, vec![k]].concat());
        self.back_up("joined");
        Ok(())
    }

    #[track_caller]
    fn assert_sum(&self, keyspace: &str) {
        let mut found = None;
        self.cluster.await_that("the accounts are read", || {
            found = balances(&redis_addr(&self.cluster, 1), keyspace);
            found.is_some()
        });
        assert!(found.as_deref().is_some_and(is_right), "{keyspace}: {found:?}");
    }

    /// Restores each backup into a keyspace of the cluster, and then the last one of five nodes into their directories.
    fn check_backups(&mut self) {
        self.assert_sum("default");
        for name in &self.backups {
            self.cluster
                .run(&format!("restore --from @{name} --into test -k default --as {name} --timeout 1m"));
            self.assert_sum(name);
        }
        self.cluster.kill_all();
        self.cluster.run("restore --replace --from @refilled");
        self.cluster.spawn_together(&(1..=NODES).collect::<Vec<_>>());
        self.assert_sum("default");
    }
}

fn redis_addr(cluster: &Cluster, k: usize) -> String {
    cluster.addr(k).replace(":7381", ":7379")
}

fn enter_network(cluster: &mut Cluster, nets: &Nets, k: usize) {
    cluster.launch(k).before = nets.enter(k).into_iter().map(Into::into).collect();
    // The addresses are not loopback, but only this program reaches them.
    cluster.set_variable(k, "KV__SECURITY__INSECURE", "true");
}

/// Kills, a pause, a cut, a wrong clock, a lost disk and a join.
pub fn accounts_keep_their_sum_in_every_read_and_every_backup(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(probe());
    let library = match clocks::probe() {
        Ok(library) => library,
        Err(why) => return skipped(why),
    };
    let (load, mut backups) = (&Load::default(), 0);
    for seed in settings.seeds() {
        let nets = &Nets::make(NODES + 1)?;
        let mut cluster =
            Cluster::prepare(&Spec { nodes: NODES, subnet: Some(nets.subnet.clone()), ..spec() });
        let (addrs, clock) =
            ((1..=NODES).map(|k| redis_addr(&cluster, k)).collect::<Vec<_>>(), cluster.file("clock"));
        clocks::set(&clock, "+0")?;
        cluster.launch(1 + seed as usize % NODES).environment = clocks::faked(&library, &clock);
        for (k, addr) in (1..).zip(&addrs) {
            let id = format!("id = \"n{k}\"\n");
            cluster.edit_config(|text| text.replace(&id, &format!("{id}resp_addr = \"{addr}\"\n")));
            enter_network(&mut cluster, nets, k);
        }
        cluster.start_all();
        cluster.await_members(&(1..=NODES).collect::<Vec<_>>());
        for account in 0..ACCOUNTS {
            cluster.run(&format!("put account:{account} {BALANCE} --timeout 30s"));
        }
        let mut bank = Bank { cluster, nets, load, chance: SplitMix::new(seed), backups: Vec::new() };
        std::thread::scope(|scope| {
            let start = |(number, addr): (u64, &String)| {
                let ((running, stopped), addr) = (mpsc::channel::<()>(), addr.clone());
                scope.spawn(move || {
                    let mut chance = SplitMix::new(seed << 8 | number);
                    while stopped.recv_timeout(PACE) == Err(mpsc::RecvTimeoutError::Timeout) {
                        load.step(&addr, &mut chance);
                    }
                });
                running
            };
            let _running: Vec<_> = (0..).zip(&addrs).map(start).collect();
            bank.suffer_faults(settings)
        })?;
        assert_eq!(
            *load.wrong.lock().unwrap(),
            [[0; 0]; 0],
            "seed {seed}: reads with another sum than {TOTAL}"
        );
        bank.check_backups();
        backups += bank.backups.len();
    }
    passed(format!("{:?} transfers, {:?} reads, {backups} backups", load.transfers, load.reads))
}
