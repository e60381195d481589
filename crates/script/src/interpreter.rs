//! Takes a script from its source to its reply, and accounts for its time.

use std::cell::Cell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use quorate_commands::{Allowance, Args, Error, Host, Interpreter, Receivers, Reply, Script, err};
use quorate_types::Limit;

use crate::clock::thread_time;
use crate::errors::{one_line, refusal_within};
use crate::limits::{Excess, Limits, Stop};
use crate::sandbox::{Sandbox, name};
use crate::{compiler, running};

thread_local! {
    /// A sandbox can't move to another thread, but an [`Interpreter`] can.
    pub(crate) static SANDBOX: Cell<Option<Box<Sandbox>>> = const { Cell::new(None) };
}

/// The interpreter of one shard.
pub struct Luau {
    limits: Limits,
    writes_all_digits: bool,
    receivers: Option<Arc<dyn Receivers>>,
    on_limit: Box<dyn Fn(Limit) + Send>,
}

impl Luau {
    /// An interpreter that calls `on_limit` for each script that it stops. Its virtual machine is created for the first script.
    pub fn new(limits: Limits, on_limit: impl Fn(Limit) + Send + 'static) -> Luau {
        Luau { limits, writes_all_digits: false, receivers: None, on_limit: Box::new(on_limit) }
    }

    /// Lets a number that is used as a string keep all its digits, where Redis writes 14. `tostring` and `cjson` don't change.
    #[must_use]
    pub fn with_all_digits(self) -> Luau {
        Luau { writes_all_digits: true, ..self }
    }

    /// Lets `PUBLISH` in a program return the number that `receivers` knows.
    #[must_use]
    pub fn with_receivers(self, receivers: Arc<dyn Receivers>) -> Luau {
        Luau { receivers: Some(receivers), ..self }
    }

    /// The processor time for all scripts and commands of the program of `host`.
    fn time_max(&self, host: &Host<'_>) -> Duration {
        // Other keyspaces wait for a script that will start again as a large run, so it is given up early.
        let own_max =
            if host.are_script_limits_final() { self.limits.time_max } else { self.limits.time_max / 2 };
        host.allowance().map_or(own_max, Allowance::time_left)
    }

    /// The error that aborts the program. If its client gets that for a limit, the hit is reported.
    fn error_of(&self, stop: Stop, host: &Host<'_>) -> Error {
        match stop {
            Stop::Aborted(error) => error.aborting(),
            Stop::Excess(excess) => {
                if !matches!(excess, Excess::Time | Excess::Memory) || host.are_script_limits_final() {
                    (self.on_limit)(excess.limit());
                }
                self.limits.error(excess).aborting()
            }
        }
    }

    fn run_in_sandbox(&self, script: &Script, host: &mut Host<'_>) -> Result<Reply, Stop> {
        let mut sandbox = SANDBOX.take().map_or_else(|| Sandbox::new().map(Box::new), Ok).map_err(failure)?;
        let reply = self.compile_and_run(&mut sandbox, script, host);
        // Dropping the machine bounds the compiled scripts, and the garbage that counts against the next script.
        if sandbox.bytes() <= self.limits.memory_bytes_max / 4 {
            SANDBOX.set(Some(sandbox));
        }
        reply
    }

    fn compile_and_run(
        &self,
        sandbox: &mut Sandbox,
        script: &Script,
        host: &mut Host<'_>,
    ) -> Result<Reply, Stop> {
        let time_max = self.time_max(host);
        if !sandbox.has(script) {
            match compiler::compile(script.source.clone(), &mut host.time_used, time_max)? {
                Ok(bytecode) => sandbox.load(script, &bytecode).map_err(failure)?,
                Err(error) => {
                    let error = one_line(error.as_bytes());
                    return Ok(Reply::Error(format!(
                        "ERR Error compiling script (new function): user_script:{error}"
                    )));
                }
            }
        }
        if script.is_compile_only {
            return Ok(Reply::Bulk(name(script).into()));
        }
        let (keys, arguments) = host.keys_and_arguments(script);
        running::WRITES_ALL_DIGITS.set(self.writes_all_digits);
        let memory_bytes_max = host.share_memory(0).unwrap_or(self.limits.memory_bytes_max);
        let deadline = thread_time() + time_max.saturating_sub(host.time_used);
        match running::enter(host, deadline, memory_bytes_max, || sandbox.run(script, &keys, arguments))?
            .map_err(failure)?
        {
            // To a client, the code of a refusal means that nothing was written.
            Reply::Error(error) => match refusal_within(&error) {
                Some(refusal) => Err(Stop::Aborted(refusal)),
                None => Ok(Reply::Error(error)),
            },
            reply => Ok(reply),
        }
    }
}

impl Interpreter for Luau {
    fn wall_us(&self) -> u64 {
        std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros() as u64)
    }

    fn receivers(&self) -> Option<Arc<dyn Receivers>> {
        self.receivers.clone()
    }

    fn run_timed(&mut self, args: &Args<'_>, host: &mut Host<'_>) -> Result<Reply, Error> {
        if host.time_used > self.time_max(host) {
            return Err(self.error_of(Stop::Excess(Excess::Time), host));
        }
        let start = thread_time();
        let reply = host.run_command(args);
        host.time_used += thread_time().saturating_sub(start);
        reply
    }

    fn run(&mut self, script: &Script, host: &mut Host<'_>) -> Result<Reply, Error> {
        let start = thread_time();
        // mlua panics if its stack can't grow. The sandbox is then dropped, and the caller restores the key.
        let result = catch_unwind(AssertUnwindSafe(|| self.run_in_sandbox(script, host)));
        host.time_used += thread_time().saturating_sub(start);
        result.unwrap_or_else(|_| Err(failure("it panicked"))).map_err(|stop| self.error_of(stop, host))
    }
}

impl fmt::Debug for Luau {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Luau").field("limits", &self.limits).finish_non_exhaustive()
    }
}

fn failure(reason: impl fmt::Display) -> Stop {
    Stop::Aborted(err!("the interpreter failed: {reason}; nothing was written. Please report this bug."))
}
