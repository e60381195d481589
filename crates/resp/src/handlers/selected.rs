//! Passes a command to the module for the keyspace that `SELECT` has chosen: [`per_key`] or [`serial`].

use std::ops::Range;

use bytes::Bytes;
use quorate_commands::{Args, Script, Statement};
use quorate_wire::{Program, RequestBody};

use super::{per_key, serial};
use crate::call::{Call, Command, Handled};
use crate::operation::Operation;
use crate::request_options::RequestOptions;
use crate::script_cache::Traits;
use crate::transaction::{Block, Watched};

pub(super) fn is_serial(call: &Call<'_>) -> bool {
    call.context.settings.about.is_serial
}

/// Declares the functions that both modules have. Unlike a trait object, this lets the compiler inline `GET` and `SET`.
macro_rules! in_both_modules {
    ($(fn $name:ident($($parameter:ident: $type:ty),*);)*) => {$(
        // A call would copy the statement.
        #[inline(always)]
        pub(super) fn $name(call: &mut Call<'_>, $($parameter: $type),*) -> Handled {
            if is_serial(call) { serial::$name(call, $($parameter),*) } else { per_key::$name(call, $($parameter),*) }
        }
    )*};
}

in_both_modules! {
    fn command(statement: Statement, args: &Args<'_>, row: &Command);
    fn script(script: Script, args: &Args<'_>, keys: Range<usize>, traits: Traits);
    fn watch(args: &Args<'_>);
    fn exec(block: Block, watched: Option<&Watched>);
    fn request(operation: Operation, key: Bytes, options: RequestOptions, body: impl FnOnce(Bytes) -> RequestBody);
    fn without_key(program: Program);
    fn memory_usage(args: &Args<'_>);
}
