//! Runs the Lua scripts of Redis clients in a sandbox, with limits on time and memory.
//!
//! This crate is internal to Quorate: its API may change in any release.
//!
//! [`Luau`] implements [`quorate_commands::Interpreter`] with [Luau](https://luau.org), a descendant of Lua 5.1 that is made to
//! run code that is not trusted. A script reaches its key only through a [`quorate_commands::Host`], which checks keys and
//! permissions. The libraries are those of Redis, and a source is rewritten where Luau would read it differently.
//!
//! ```
//! use std::time::Duration;
//!
//! use quorate_commands::Interpreter;
//! use quorate_script::{Limits, Luau};
//!
//! let limits = Limits::new(Duration::from_millis(100), 32 << 20);
//! let interpreter: Box<dyn Interpreter> = Box::new(Luau::new(limits, |limit| eprintln!("a script reached {limit:?}")));
//! ```
//!
//! # Guaranteed
//!
//! - A script is stopped at its limit on processor time, after the operation in progress. No operation takes more than a few
//!   passes over the script's memory.
//! - In a large run of a serial keyspace, the allowance of the run replaces both limits.
//! - A script can't catch the error of a limit.
//! - A script can't leave a value behind for a later one, because all globals are read-only, and the settings of `cjson` are
//!   reset for each script.
//! - A thread that runs no script has no virtual machine.
//!
//! # Not guaranteed
//!
//! - The same behaviour as Lua 5.1 in every detail. `docs/redis/transactions.md` lists the differences.
//! - Protection from bugs in Luau, which is written in C++ and runs in this process.

mod bit;
mod call;
mod clock;
mod compiler;
mod errors;
mod hooks;
mod interpreter;
mod json;
mod library;
mod limits;
mod msgpack;
mod numbers;
mod random;
mod redis;
mod replies;
mod running;
mod sandbox;
mod stack;
mod structs;
mod syntax;
#[cfg(test)]
mod tests;

pub use interpreter::Luau;
pub use limits::Limits;
