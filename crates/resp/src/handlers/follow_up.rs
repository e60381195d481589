//! Starts the program of a [`FollowUp`], in either kind of keyspace.

use std::collections::BTreeMap;

use quorate_commands::OwnedArgs;

use super::{per_key, serial};
use crate::call::{Call, Handled};
use crate::follow_up::{FollowUp, Form, Run};
use crate::operation::Operation;
use crate::pending::Work;

/// Starts a program that has commands on the node, or whose scripts may call some. If there is a `check`, that must succeed first.
pub(super) fn begin(
    call: &mut Call<'_>,
    run: Run,
    after_commit: BTreeMap<usize, OwnedArgs>,
    check: Option<Work>,
) -> Handled {
    let mut follow_up = Box::new(FollowUp::new(run, after_commit));
    follow_up.muted = call.context.muted;
    follow_up.awaits_check = check.is_some();
    let run = follow_up.run.clone();
    call.context.follow_up = Some(follow_up);
    call.pipeline.hold_next_reply();
    match check {
        Some(check) => call.start(check),
        None => restart(call, run),
    }
}

/// Starts the program for the first time, or with a further answer.
pub(crate) fn restart(call: &mut Call<'_>, Run { form, program, one_key, .. }: Run) -> Handled {
    match (one_key, form) {
        (None, Form::Script) => serial::begin(call, Operation::Program, program),
        (None, Form::Transaction) => serial::begin(call, Operation::Transaction, program),
        (Some((key, calls)), Form::Script) => {
            per_key::begin_search(call, Operation::Program, key, program, calls)
        }
        (Some((key, calls)), Form::Transaction) => per_key::begin_transaction(call, key, program, calls),
    }
}
