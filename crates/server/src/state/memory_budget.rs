//! How much memory a node may use, and what that leaves for its stores.
//!
//! The budget is for the whole process. Whatever else is resident (buffers, connections, the allocator's free memory) is measured,
//! and taken from the stores' share. The cache follows that *overhead* at once. The limit for keys follows only the part that
//! lasts, so that a burst of requests does not make the node refuse new keys.

use std::cell::Cell;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_store::MemoryLimits;
use quorate_types::Mono;
use tracing::info;

/// A smaller budget would not hold the process itself.
const BYTES_MIN: u64 = 32 << 20;
/// Room for the pipelines of a few dozen clients.
const CLIENTS_BYTES_MIN: u64 = 16 << 20;
/// Most changes of all shards that wait for a checkpoint. A start replays up to twice as much.
const CHANGES_BYTES_MAX: u64 = 64 << 20;
/// The least default of `serial_work_bytes_max`. A small run may use as much.
const SERIAL_WORK_BYTES_MIN: u64 = 32 << 20;

/// Overhead lasts if it was never less in this period and the one before.
const OVERHEAD_PERIOD: Duration = Duration::from_secs(10);
/// The least limit of a shard's inbox.
const INBOX_BYTES_MIN: u64 = 1 << 20;

/// The memory of the process outside the stores.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Overhead {
    /// At the last measurement.
    pub(crate) bytes: u64,
    /// The least measurements of the last and of the current period.
    least: [u64; 2],
    period_end: Option<Mono>,
}

impl Overhead {
    pub(crate) fn measure(&mut self, now: Mono, bytes: u64) {
        self.bytes = bytes;
        if self.period_end.is_none_or(|end| now >= end) {
            self.least = [self.period_end.map_or(bytes, |_| self.least[1]), bytes];
            self.period_end = Some(now + OVERHEAD_PERIOD);
        }
        self.least[1] = self.least[1].min(bytes);
    }

    /// It falls at once, and rises only when the overhead has stayed.
    pub(crate) fn lasting_bytes(&self) -> u64 {
        self.least[0].min(self.least[1])
    }
}

/// The budget of this process. It follows the limit of its container, which can change while it runs.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    configured: AtomicU64,
    /// `serial_work_bytes_max`; 0 means the default.
    serial_work_bytes: AtomicU64,
    bytes: AtomicU64,
    shards: u64,
}

impl MemoryBudget {
    /// `configured`, or if that is 0, three quarters of the machine's memory or of its container's limit. Never more than seven
    /// eighths of that limit, at which the process would be killed. A setting above the memory of the machine is lowered likewise.
    pub(crate) fn of_this_machine(configured: u64, shards: usize) -> MemoryBudget {
        MemoryBudget::new(configured, shards, |path| std::fs::read_to_string(path).ok())
    }

    fn new(configured: u64, shards: usize, read: impl Fn(&Path) -> Option<String>) -> MemoryBudget {
        let bytes = AtomicU64::new(MemoryBudget::measure(configured, read));
        let serial_work_bytes = AtomicU64::new(0);
        MemoryBudget {
            configured: AtomicU64::new(configured),
            serial_work_bytes,
            bytes,
            shards: shards as u64,
        }
    }

    /// Changes `memory_bytes_max`.
    pub(crate) fn set_configured(&self, configured: u64) {
        self.configured.store(configured, Ordering::Relaxed);
        self.refresh_from(|path| std::fs::read_to_string(path));
    }

    pub(crate) fn set_serial_work_bytes(&self, configured: u64) {
        self.serial_work_bytes.store(configured, Ordering::Relaxed);
    }

    /// Reads the limits of the machine and the container once a second. Never returns.
    pub(crate) async fn follow_limits(&self) {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.refresh_from(|path| std::fs::read_to_string(path));
        }
    }

    fn refresh_from(&self, read: impl Fn(&Path) -> io::Result<String>) {
        // A limit that can't be read, for example for lack of file descriptors, has not been lifted.
        let has_failed = Cell::new(false);
        let note_failure = |error: &io::Error| {
            if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) {
                has_failed.set(true);
            }
        };
        let bytes = MemoryBudget::measure(self.configured.load(Ordering::Relaxed), |path| {
            read(path).inspect_err(note_failure).ok()
        });
        if !has_failed.get() && self.bytes.swap(bytes, Ordering::Relaxed) != bytes {
            info!(
                memory_bytes_max = bytes,
                "the memory budget follows a changed limit of the machine, the container or the configuration"
            );
        }
    }

    fn measure(configured: u64, read: impl Fn(&Path) -> Option<String>) -> u64 {
        let total = read(Path::new("/proc/meminfo")).and_then(|text| {
            let kib = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
            Some(kib.split_whitespace().next()?.parse::<u64>().ok()? << 10)
        });
        let container = container_limit(&read).unwrap_or(u64::MAX);
        let total = total.or_else(physical_bytes).unwrap_or(u64::MAX);
        let bytes = match configured {
            0 => total.min(container) / 4 * 3,
            bytes if bytes > total => total.min(container) / 8 * 7,
            bytes => bytes.min(container / 8 * 7),
        };
        bytes.max(BYTES_MIN)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The budget, if it is less than `memory_bytes_max`.
    pub(crate) fn lowered_bytes(&self) -> Option<u64> {
        Some(self.bytes()).filter(|bytes| *bytes < self.configured.load(Ordering::Relaxed))
    }

    /// `clients_bytes_max`: a quarter of the budget, but enough for a few of the largest values, and for the reply of a large run.
    pub(crate) fn clients_bytes_max(&self, value_bytes_max: u64) -> usize {
        let bytes = (self.bytes() / 4).max(CLIENTS_BYTES_MIN).max(4 * value_bytes_max);
        usize::try_from(bytes.max(self.serial_work_bytes.load(Ordering::Relaxed))).unwrap_or(usize::MAX)
    }

    /// `serial_work_bytes_max`. By default it is a quarter of the budget, if the `held_bytes` of keys and clients leave that.
    pub(crate) fn serial_work_bytes_max(&self, held_bytes: u64) -> usize {
        let budget = self.bytes();
        let bytes = match self.serial_work_bytes.load(Ordering::Relaxed) {
            0 => (budget / 4).min(budget.saturating_sub(held_bytes)).max(SERIAL_WORK_BYTES_MIN),
            configured => configured,
        };
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// The size of the cache of each of the node's `busy` runners.
    pub(crate) fn serial_cache_bytes_max(&self, busy: u64) -> usize {
        usize::try_from(self.bytes() / 32 / busy.max(1)).unwrap_or(usize::MAX)
    }

    /// The size of each shard's indexes of large collections, including the values that they share with the store.
    pub(crate) fn read_cache_bytes_max(&self) -> usize {
        usize::try_from(self.bytes() / 32 / self.shards).unwrap_or(usize::MAX)
    }

    /// The bytes that the connections of a shard may have received before it has handled them.
    pub(crate) fn inbox_bytes_max(&self) -> usize {
        usize::try_from((self.bytes() / 64 / self.shards).max(INBOX_BYTES_MIN)).unwrap_or(usize::MAX)
    }

    /// Whether so much lasting overhead leaves the keys less than the 70 % of the budget that the manual promises.
    pub(crate) fn is_excessive(&self, lasting_bytes: u64) -> bool {
        lasting_bytes > self.bytes() / 16 * 5
    }

    /// The limits of each shard. The cache alone gives up the `run_bytes` of a large run, so that a run does not cause the refusal
    /// of new keys.
    pub(crate) fn limits(&self, overhead: Overhead, run_bytes: u64) -> MemoryLimits {
        let budget = self.bytes();
        let changes = (budget / 16).min(CHANGES_BYTES_MAX);
        // Changed values stay in memory until their run is written.
        let wanted = overhead.lasting_bytes() + 2 * changes;
        // Clients may fill 15/16 of the limit, so reserving a quarter leaves them 70 % of the budget. They also leave the last
        // sixteenth to the overhead. Only more than that lowers the limit further.
        let granted = overhead.lasting_bytes().saturating_sub(budget / 16).clamp(budget / 4, budget / 2);
        let share = |bytes: u64| usize::try_from(bytes / self.shards).unwrap_or(usize::MAX);
        MemoryLimits {
            // Room for what the process gains between two measurements.
            bytes_max: share(budget.saturating_sub(overhead.bytes + run_bytes + changes / 2)),
            index_bytes_max: share(budget - wanted.min(granted)),
            changes_bytes_max: share(changes),
        }
    }
}

/// The memory of a machine without `/proc/meminfo`. That file comes first, because some containers show their limit only there.
#[expect(unsafe_code, reason = "neither nix nor rustix offers this on macOS")]
pub(crate) fn physical_bytes() -> Option<u64> {
    // SAFETY: it takes no pointer, and returns -1 for a name that it does not know.
    let figure = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    figure(libc::_SC_PHYS_PAGES)?.checked_mul(figure(libc::_SC_PAGESIZE)?)
}

/// The least memory limit of the process's control group and of those above it, in version 2 or 1.
fn container_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (root, files) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..])
            }
            _ => return None,
        };
        // In a container the root is often its own group, under another name.
        let folders =
            Path::new(group.trim_start_matches('/')).ancestors().map(|folder| Path::new(root).join(folder));
        let paths = folders.clone().flat_map(|folder| files.iter().map(move |file| folder.join(file)));
        // Only this file of version 1 has the limits of the groups that a container can't see. It is costly to read for a group with
        // many others below it, so only the innermost is read.
        let statistics =
            folders.filter(|_| !controllers.is_empty()).find_map(|folder| read(&folder.join("memory.stat")));
        let inherited = statistics.and_then(|text| {
            text.lines().find_map(|it| it.strip_prefix("hierarchical_memory_limit ")?.parse().ok())
        });
        paths.filter_map(|path| read(&path)?.trim().parse::<u64>().ok()).chain(inherited).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn lasting(mib: u64) -> Overhead {
        let mut overhead = Overhead::default();
        overhead.measure(Mono(0), mib << 20);
        overhead
    }

    fn budget(configured: u64, files: &[(&str, &str)]) -> u64 {
        let all = [files, &[("/proc/meminfo", "MemTotal:       16777216 kB\nMemFree: 1 kB\n")]].concat();
        let read = |path: &Path| Some(all.iter().find(|(name, _)| Path::new(name) == path)?.1.to_owned());
        MemoryBudget::new(configured, 1, read).bytes()
    }

    #[test]
    fn the_budget_follows_the_machine_or_the_smallest_limit_of_its_control_groups() {
        assert_eq!([0, 15, 17].map(|gib| budget(gib * GIB, &[]) / GIB), [12, 15, 14]);
        let nested = [
            ("/proc/self/cgroup", "0::/pod/box\n"),
            ("/sys/fs/cgroup/pod/box/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/memory.max", "4294967296\n"),
        ];
        assert_eq!(
            [0, GIB, 8 * GIB].map(|configured| budget(configured, &nested)),
            [3 * GIB, GIB, 7 * GIB / 2]
        );
        let old = |limit| {
            [
                ("/proc/self/cgroup", "5:cpu:/a\n4:memory:/docker/f00\n"),
                ("/sys/fs/cgroup/memory/memory.limit_in_bytes", limit),
            ]
        };
        assert_eq!(budget(0, &old("4294967296\n")), 3 * GIB);
        assert_eq!(budget(0, &old("9223372036854771712\n")), 12 * GIB, "version 1 without a limit");
        assert_eq!(budget(1, &[]), BYTES_MIN);
    }

    #[test]
    fn in_version_1_the_budget_follows_the_limit_of_a_parent_that_the_container_cannot_see() {
        let files = [
            ("/proc/self/cgroup", "4:memory:/ecs/task/container\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
            (
                "/sys/fs/cgroup/memory/memory.stat",
                "rss 0\nhierarchical_memory_limit 4294967296\nhierarchical_memsw_limit 8589934592\n",
            ),
        ];
        assert_eq!([0, 8 * GIB].map(|configured| budget(configured, &files)), [3 * GIB, 7 * GIB / 2]);
    }

    #[test]
    fn the_budget_follows_a_changed_limit_and_stays_while_the_limit_cannot_be_read() {
        let budget = MemoryBudget::new(0, 1, |_| None);
        let after = |limit: Option<u64>| {
            budget.refresh_from(|path| match path.to_str().unwrap() {
                "/proc/meminfo" => Ok("MemTotal: 16777216 kB\n".to_owned()),
                "/proc/self/cgroup" => Ok("0::/\n".to_owned()),
                "/sys/fs/cgroup/memory.max" => {
                    limit.map(|gib| (gib * GIB).to_string()).ok_or(io::Error::other("too many open files"))
                }
                _ => Err(io::ErrorKind::NotFound.into()),
            });
            budget.bytes() / GIB
        };
        assert_eq!([Some(8), Some(4), None, Some(16)].map(after), [6, 3, 3, 12]);
    }

    #[test]
    fn a_machine_without_proc_has_a_finite_budget() {
        let bytes = MemoryBudget::new(0, 1, |_| None).bytes();
        assert!((GIB / 4..GIB << 16).contains(&bytes), "{bytes}");
    }

    #[test]
    fn a_large_run_gets_a_quarter_if_keys_and_clients_leave_that_or_else_what_is_set() {
        let budget = MemoryBudget::new(GIB, 2, |_| None);
        let allowances =
            || [0, 900, 2_000].map(|held_mib: u64| budget.serial_work_bytes_max(held_mib << 20) >> 20);
        assert_eq!(allowances(), [256, 124, 32]);
        budget.set_serial_work_bytes(GIB / 2);
        assert_eq!((allowances(), budget.clients_bytes_max(0) >> 20), ([512; 3], 512));
    }

    #[test]
    fn a_large_run_takes_its_memory_from_the_cache_and_not_from_the_keys() {
        let limits = MemoryBudget::new(GIB, 2, |_| None).limits(lasting(24), 256 << 20);
        assert_eq!((limits.bytes_max >> 20, limits.index_bytes_max >> 20), (356, 436));
    }

    #[test]
    fn busy_runners_share_a_32nd_of_the_budget_however_many_shards_there_are() {
        let budget = MemoryBudget::new(GIB, 16, |_| None);
        assert_eq!([0, 1, 4].map(|busy| budget.serial_cache_bytes_max(busy) >> 20), [32, 32, 8]);
    }

    #[test]
    fn lasting_overhead_shrinks_the_cache_but_leaves_half_for_the_index() {
        let limits = |mib| MemoryBudget::new(GIB, 2, |_| None).limits(lasting(mib), 0);
        assert_eq!((limits(24).bytes_max >> 20, limits(24).index_bytes_max >> 20), (484, 436));
        assert_eq!((limits(2_000).bytes_max, limits(2_000).index_bytes_max >> 20), (0, 256));
    }

    #[test]
    fn the_keys_get_seven_tenths_of_any_budget_unless_the_overhead_is_excessive() {
        for budget_mib in [128, 200, 1_024, 65_536] {
            let budget = MemoryBudget::new(budget_mib << 20, 1, |_| Some("MemTotal: 99999999 kB".to_owned()));
            for mib in 0..budget_mib {
                let for_clients = budget.limits(lasting(mib), 0).index_bytes_max as u64 / 16 * 15;
                let has_share = for_clients * 10 >= budget.bytes() * 7;
                assert!(has_share || budget.is_excessive(mib << 20), "{mib} of {budget_mib} MiB");
            }
        }
    }

    #[test]
    fn overhead_lowers_the_limit_for_keys_only_when_it_lasts_and_gives_it_back_at_once() {
        let budget = MemoryBudget::new(GIB, 1, |_| None);
        let mut overhead = Overhead::default();
        let limits = [(0, 24), (10, 464), (19, 464), (20, 464), (21, 24)].map(|(second, mib): (u64, u64)| {
            overhead.measure(Mono(0) + Duration::from_secs(second), mib << 20);
            let limits = budget.limits(overhead, 0);
            (limits.bytes_max >> 20, limits.index_bytes_max >> 20)
        });
        assert_eq!(limits, [(968, 872), (528, 872), (528, 872), (528, 624), (968, 872)]);
    }
}
