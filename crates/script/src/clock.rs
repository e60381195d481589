//! The processor time of threads.
//!
//! With a wall clock, a script would fail whenever its process is paused or throttled.

use std::cell::Cell;
use std::thread::JoinHandle;
use std::time::Duration;

#[cfg(target_os = "linux")]
const CHEAP_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC_COARSE;
#[cfg(not(target_os = "linux"))]
const CHEAP_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;

thread_local! {
    /// The millisecond of the cheap clock in which the processor time was last read, and that time.
    static LAST_READING: Cell<(u128, Duration)> = const { Cell::new((0, Duration::ZERO)) };
}

/// The processor time of this thread, to within a few milliseconds.
///
/// Reading it takes a system call, so it is read again only after a cheap clock has advanced.
pub(crate) fn thread_time() -> Duration {
    let now_ms = read(CHEAP_CLOCK).as_millis();
    let (read_at_ms, mut time) = LAST_READING.get();
    if now_ms != read_at_ms {
        time = read(libc::CLOCK_THREAD_CPUTIME_ID);
        LAST_READING.set((now_ms, time));
    }
    time
}

/// Returns a function that gives the processor time of `thread`, or zero once it has ended.
#[cfg(target_os = "linux")]
pub(crate) fn of_thread(thread: &JoinHandle<()>) -> impl Fn() -> Duration + use<> {
    use std::os::unix::thread::JoinHandleExt;

    let mut clock = 0;
    // SAFETY: the handle shows that the thread was neither joined nor detached, and `clock` is valid for a write.
    let status =
        unsafe { libc::pthread_getcpuclockid(thread.as_pthread_t() as libc::pthread_t, &raw mut clock) };
    move || if status == 0 { read(clock) } else { Duration::ZERO }
}

/// Returns a function that gives the time since this call, because the clock of another thread is not portable.
#[cfg(not(target_os = "linux"))]
pub(crate) fn of_thread(_: &JoinHandle<()>) -> impl Fn() -> Duration + use<> {
    let start = std::time::Instant::now();
    move || start.elapsed()
}

/// The time of `clock`, or zero if there is no such clock.
fn read(clock: libc::clockid_t) -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for a write, and an invalid clock only makes the call fail.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
