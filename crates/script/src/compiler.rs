//! Compiles a source to bytecode within a limit on time.
//!
//! Luau's compiler can't be interrupted, and the depth of its recursion grows with the length of the source. It therefore runs
//! on a thread of its own, which has a large enough stack, and which the caller can stop waiting for.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::Aborted;

use crate::clock;
use crate::limits::{Limit, Stop};

const STACK_BYTES_MIN: usize = 2 << 20;
/// Only the part of a stack that is used takes memory.
const STACK_BYTES_PER_SOURCE_BYTE: usize = 4 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs at most one compilation at a time.
#[derive(Debug, Default)]
pub(crate) struct Compiler {
    /// The thread of a compilation that took too long.
    abandoned: Option<JoinHandle<()>>,
}

impl Compiler {
    /// The bytecode or the syntax error of `source`. Adds the processor time of the compilation to `time_used`.
    pub(crate) fn compile(
        &mut self,
        source: Bytes,
        time_used: &mut Duration,
        time_max: Duration,
    ) -> Result<Result<Vec<u8>, String>, Stop> {
        self.abandoned.take_if(|thread| thread.is_finished());
        if self.abandoned.is_some() {
            return Err(unavailable(
                "the compiler is still busy with a script that exceeded script_time_max",
            ));
        }
        let (sender, receiver) = sync_channel(1);
        let thread = Builder::new()
            .name("script-compiler".into())
            .stack_size(STACK_BYTES_MIN + source.len() * STACK_BYTES_PER_SOURCE_BYTE)
            .spawn(move || {
                // Optimised code would call Luau's built-in functions directly, without the checks of the sandbox.
                let bytecode = mlua::chunk::Compiler::new().set_optimization_level(0).compile(source);
                let bytecode = bytecode.map_err(|error| match error {
                    mlua::Error::SyntaxError { message, .. } => message,
                    other => other.to_string(),
                });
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
        self.abandoned = Some(thread);
        Err(Stop::Limit(Limit::Time))
    }
}

fn unavailable(reason: &str) -> Stop {
    Stop::Aborted(Aborted(format!("TRYAGAIN {reason}; nothing was written")))
}
