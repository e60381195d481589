//! Starts the program of a [`FollowUp`], in either kind of keyspace.

use std::collections::BTreeMap;

use quorate_commands::OwnedArgs;

use crate::call::{Call, Handled};
use crate::follow_up::{FollowUp, Run};
use crate::pending::Work;

/// Starts a program that has commands on the node, or whose scripts may call some. If there is a `check`, that must succeed first.
pub(super) fn begin(
    call: &mut Call<'_>,
    run: Run,
    after_commit: BTreeMap<usize, OwnedArgs>,
    check: Option<Work>,
    start: fn(&mut Call<'_>, Run) -> Handled,
) -> Handled {
    let mut follow_up = Box::new(FollowUp::new(run, after_commit));
    follow_up.muted = call.context.muted;
    follow_up.awaits_check = check.is_some();
    let run = follow_up.run.clone();
    call.context.follow_up = Some(follow_up);
    call.pipeline.hold_next_reply();
    match check {
        Some(check) => call.start(check),
        None => start(call, run),
    }
}
