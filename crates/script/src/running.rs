//! The state of the script that is running on this thread.
//!
//! The hooks and the library are created once for many scripts, so they find the current one here.

use std::cell::{Cell, RefCell};
use std::ptr::NonNull;
use std::time::Duration;

use mlua::Lua;
use quorate_commands::{Error, Host};

use crate::clock::thread_time;
use crate::limits::{Excess, Stop};

thread_local! {
    static HOST: Cell<Option<NonNull<()>>> = const { Cell::new(None) };
    /// The processor time at which the script must end. It is zero once the script was stopped.
    static DEADLINE: Cell<Duration> = const { Cell::new(Duration::MAX) };
    static STOP: RefCell<Option<Stop>> = const { RefCell::new(None) };
    static MEMORY_BYTES_MAX: Cell<usize> = const { Cell::new(0) };
    /// Whether the script shares its memory with its commands.
    pub(crate) static IS_LARGE_RUN: Cell<bool> = const { Cell::new(false) };
    /// The line of the last call of the library, or of the error that has ended the script.
    pub(crate) static LINE: Cell<i32> = const { Cell::new(0) };
    /// Whether the script has called `redis.setresp(3)`.
    pub(crate) static USES_RESP3: Cell<bool> = const { Cell::new(false) };
    /// Whether a number that is used as a string keeps all its digits.
    pub(crate) static WRITES_ALL_DIGITS: Cell<bool> = const { Cell::new(false) };
    /// The state of `math.random`, once the script has used it.
    pub(crate) static RANDOM_STATE: Cell<Option<u64>> = const { Cell::new(None) };
    /// The last error with the code `UNSUPPORTED` that the script got and could catch.
    pub(crate) static REFUSAL: RefCell<Option<Error>> = const { RefCell::new(None) };
}

/// Calls `script` as the running script. If it is stopped, its result is discarded.
pub(crate) fn enter<T>(
    host: &mut Host<'_>,
    deadline: Duration,
    memory_bytes_max: usize,
    script: impl FnOnce() -> T,
) -> Result<T, Stop> {
    struct Exit;
    impl Drop for Exit {
        fn drop(&mut self) {
            HOST.set(None);
            DEADLINE.set(Duration::MAX);
        }
    }

    let _exit = Exit;
    IS_LARGE_RUN.set(host.allowance().is_some());
    HOST.set(Some(NonNull::from(host).cast()));
    DEADLINE.set(deadline);
    STOP.set(None);
    MEMORY_BYTES_MAX.set(memory_bytes_max);
    USES_RESP3.set(false);
    RANDOM_STATE.set(None);
    REFUSAL.set(None);
    let result = script();
    STOP.take().map_or(Ok(result), Err)
}

/// Lends the host of the running script to `action`.
pub(crate) fn with_host<T>(action: impl FnOnce(&mut Host<'_>) -> T) -> T {
    let host = HOST.take().expect("only a running script calls the library, and the host calls no script");
    // SAFETY: `enter` holds the exclusive borrow behind this pointer, and removes the pointer before it returns or unwinds.
    // Taking it out of the cell prevents a second borrow. `action` must work for any lifetimes, so it can't keep a reference
    // or store a shorter one in the host.
    let result = action(unsafe { host.cast().as_mut() });
    HOST.set(Some(host));
    result
}

pub(crate) fn memory_bytes_max() -> usize {
    MEMORY_BYTES_MAX.get()
}

/// In a large run, counts the memory of `lua`, and limits it to what the run has left. Call it before and after each command.
pub(crate) fn share_memory(lua: &Lua) {
    if let Some(bytes_max) = with_host(|host| host.share_memory(lua.used_memory())) {
        // For mlua, zero means no limit. The arguments of a command have offsets of 32 bits.
        MEMORY_BYTES_MAX.set(bytes_max.min(u32::MAX as usize));
        lua.set_memory_limit(bytes_max.max(1)).expect("mlua has created the machine");
    }
}

/// In a large run, the reply of a script must fit beside the memory of `lua`.
pub(crate) fn limit_reply(lua: &Lua) {
    if IS_LARGE_RUN.get() {
        MEMORY_BYTES_MAX.set(memory_bytes_max().saturating_sub(lua.used_memory()));
    }
}

pub(crate) fn time_left() -> Duration {
    DEADLINE.get().saturating_sub(thread_time())
}

/// Counts processor time that another thread has used for the script.
pub(crate) fn charge(time: Duration) {
    DEADLINE.set(DEADLINE.get().saturating_sub(time));
    with_host(|host| host.time_used += time);
}

/// Stops the script and returns an error to raise. Catching it is useless, because every later call and loop fails too.
#[cold]
pub(crate) fn stop(reason: Stop) -> mlua::Error {
    STOP.with_borrow_mut(|first| {
        first.get_or_insert(reason);
    });
    DEADLINE.set(Duration::ZERO);
    mlua::Error::runtime("the script was stopped")
}

/// Fails if the script has used up its time, or was stopped for another reason.
pub(crate) fn check_time() -> mlua::Result<()> {
    if thread_time() < DEADLINE.get() { Ok(()) } else { Err(stop(Stop::Excess(Excess::Time))) }
}

/// Like [`check_time`], and also fails if `bytes` exceed the limit on memory.
pub(crate) fn check_limits(bytes: usize) -> mlua::Result<()> {
    if bytes <= memory_bytes_max() { check_time() } else { Err(stop(Stop::Excess(Excess::Memory))) }
}
