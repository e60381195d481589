//! Compiles a source to bytecode within a limit on time.
//!
//! Luau's compiler can't be interrupted, and the depth of its recursion grows with the length of the source. It therefore runs
//! on a thread of its own, which has a large enough stack, and which the caller can stop waiting for.

use std::cell::RefCell;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Code, Error};

use crate::limits::{Excess, Stop};
use crate::{clock, syntax};

const STACK_BYTES_MIN: usize = 2 << 20;
/// Only the part of a stack that is used takes memory.
const STACK_BYTES_PER_SOURCE_BYTE: usize = 4 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

thread_local! {
    /// The thread of a compilation that took too long. No other one starts until it has ended.
    static ABANDONED: RefCell<Option<JoinHandle<()>>> = const { RefCell::new(None) };
}

/// The bytecode or the syntax error of `source`. Adds the processor time of the compilation to `time_used`.
pub(crate) fn compile(
    source: Bytes,
    time_used: &mut Duration,
    time_max: Duration,
) -> Result<Result<Vec<u8>, String>, Stop> {
    ABANDONED.set(ABANDONED.take().filter(|thread| !thread.is_finished()));
    if ABANDONED.with_borrow(Option::is_some) {
        return Err(unavailable("the compiler is still busy with a script that exceeded script_time_max"));
    }
    let (sender, receiver) = sync_channel(1);
    let thread = Builder::new()
        .name("script-compiler".into())
        .stack_size(STACK_BYTES_MIN + source.len() * STACK_BYTES_PER_SOURCE_BYTE)
        .spawn(move || {
            let bytecode = to_bytecode(&source);
            // The receiver is gone if the compilation was abandoned.
            let _ = sender.send((bytecode, clock::thread_time()));
        })
        .map_err(|error| unavailable(&format!("the compiler's thread did not start: {error}")))?;
    let elapsed = clock::of_thread(&thread);
    while *time_used + elapsed() < time_max {
        match receiver.recv_timeout(POLL_INTERVAL) {
            Ok((bytecode, time)) => {
                *time_used += time;
                return Ok(bytecode);
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(unavailable("the compiler failed")),
        }
    }
    *time_used = time_max;
    ABANDONED.set(Some(thread));
    Err(Stop::Excess(Excess::Time))
}

fn to_bytecode(source: &[u8]) -> Result<Vec<u8>, String> {
    // Optimised code would call Luau's built-in functions directly, without the checks of the sandbox.
    let compiler = mlua::chunk::Compiler::new().set_optimization_level(0);
    // A syntax error is reported as it is in the original, which may also be valid with Luau's additions to the syntax.
    let bytecode = compiler.compile(syntax::translate(source)).or_else(|_| compiler.compile(source));
    bytecode.map_err(|error| match error {
        mlua::Error::SyntaxError { message, .. } => message,
        other => other.to_string(),
    })
}

fn unavailable(reason: &str) -> Stop {
    Stop::Aborted(Error::new(Code::TryAgain, format!("{reason}; nothing was written")))
}
