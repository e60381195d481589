//! `MEMORY USAGE`, `WAIT` and `WAITAOF`.

use quorate_commands::{Args, Error, Reply, SYNTAX_ERROR};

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
    call.start(Work::Wait(new_wait(call, args.number(1)?, args)?))
}

/// A replica acknowledges a write when its log has it, so this is a `WAIT` if each write is synced.
pub(super) fn wait_aof(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let 0..=1 = args.number(1)? else {
        return Err("value is out of range, value must between 0 and 1".into());
    };
    let wanted = args.integer(2).filter(|it| *it >= 0).ok_or("value is out of range, must be positive")?;
    let mut wait = new_wait(call, wanted, args)?;
    wait.is_aof = true;
    // Otherwise no replica reports a sync. An error would stop Redisson, which sends this after each lock.
    if call.context.settings.about.appendfsync != "always" {
        return call.reply(|w| w.reply(&Reply::Array(vec![Reply::Integer(0); 2])));
    }
    call.start(Work::Wait(wait))
}

/// The timeout is the last of `args`. As in Redis, nothing waits in a script or a transaction.
fn new_wait(call: &Call<'_>, wanted: i64, args: &Args<'_>) -> Result<Wait, Error> {
    let timeout_ms = args.integer(args.len() - 1).ok_or("timeout is not an integer or out of range")?;
    let timeout_ms = u64::try_from(timeout_ms).or(Err("timeout is negative"))?;
    let wanted = if call.context.follow_up.is_some() { 0 } else { wanted };
    Ok(Wait::new(wanted, call.context.settings.about.replicas, timeout_ms))
}
