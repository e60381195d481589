//! `MEMORY USAGE` and `WAIT`.

use quorate_commands::{Args, SYNTAX_ERROR};

use super::selected;
use crate::call::{Call, Handled};
use crate::pending::Work;
use crate::wait::Wait;

pub(super) fn memory_usage(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if args.len() > 3 && (args.len() != 5 || !args.is(3, "SAMPLES") || args.number(4)? < 0) {
        return Err(SYNTAX_ERROR.into());
    }
    selected::memory_usage(call, args)
}

pub(super) fn wait(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let wanted = args.number(1)?;
    let timeout_ms = args.integer(2).ok_or("timeout is not an integer or out of range")?;
    let timeout_ms = u64::try_from(timeout_ms).or(Err("timeout is negative"))?;
    call.start(Work::Wait(Wait::new(wanted, call.context.settings.about.replicas, timeout_ms)))
}
