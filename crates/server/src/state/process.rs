//! Resources of the process, from `/proc` if the system has it. What can't be read is left out.

use std::fs;

use rustix::process::{Resource, getrlimit};

/// Clock ticks per second in `/proc`: a hundred on every Linux machine.
const TICKS_PER_SECOND: f64 = 100.0;

/// The resources that the process uses, as the operating system reports them.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Process {
    pub(crate) open_fds: Option<u64>,
    pub(crate) max_fds: Option<u64>,
    pub(crate) threads: Option<u64>,
    pub(crate) cpu_seconds: Option<f64>,
    /// When the process started, in seconds since the Unix epoch.
    pub(crate) start_seconds: Option<f64>,
}

impl Process {
    pub(crate) fn read() -> Process {
        let text = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let stat = text("/proc/self/stat");
        let booted = field(&text("/proc/stat"), "btime").map(|seconds| seconds as f64);
        Process {
            threads: field(&text("/proc/self/status"), "Threads:"),
            // The descriptor that reads the folder is one of them.
            open_fds: fs::read_dir("/proc/self/fd").ok().map(|open| (open.count() as u64).saturating_sub(1)),
            max_fds: getrlimit(Resource::Nofile).current,
            cpu_seconds: ticks(&stat, 11).zip(ticks(&stat, 12)).map(|(user, system)| user + system),
            start_seconds: booted.zip(ticks(&stat, 19)).map(|(booted, after)| booted + after),
        }
    }
}

/// The processor time of the process in milliseconds: that of its own code, and that of the kernel.
pub(crate) fn processor_ms() -> Option<[u64; 2]> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    Some([ticks(&stat, 11)?, ticks(&stat, 12)?].map(|seconds| (seconds * 1e3).round() as u64))
}

/// The resident memory of the process.
pub(crate) fn resident_bytes() -> Option<u64> {
    field(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:").map(|kib| kib << 10)
}

/// The most resident memory that the process has had.
pub(crate) fn peak_bytes() -> Option<u64> {
    field(&fs::read_to_string("/proc/self/status").ok()?, "VmHWM:").map(|kib| kib << 10)
}

/// The number behind `name` at the beginning of a line.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Field `at` behind the command's name in `/proc/PID/stat`, as seconds. The name may contain anything, brackets too.
fn ticks(stat: &str, at: usize) -> Option<f64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let ticks: f64 = fields.split_whitespace().nth(at)?.parse().ok()?;
    Some(ticks / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_proc_are_found_behind_any_command_name() {
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 1 2 3 4 250 50 0 0 20 0 9 0 1200 1 2";
        assert_eq!([11, 12, 19].map(|at| ticks(stat, at)), [Some(2.5), Some(0.5), Some(12.0)]);
        assert_eq!(ticks("7 (cut", 11), None);
        let status = "VmPeak:\t  9 kB\nVmRSS:\t  4096 kB\nThreads:\t9\n";
        assert_eq!((field(status, "VmRSS:"), field(status, "Threads:")), (Some(4_096), Some(9)));
        assert_eq!(field(status, "VmSwap:"), None);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /proc")]
    fn this_process_has_memory_threads_and_descriptors() {
        let process = Process::read();
        assert!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20), "{:?}", resident_bytes());
        assert!(process.open_fds.zip(process.max_fds).is_some_and(|(open, max)| 0 < open && open < max));
        assert!(process.cpu_seconds.is_some() && process.threads > Some(0), "{process:?}");
        assert!(process.start_seconds.is_some_and(|start| start > 1.6e9), "{process:?}");
    }
}
