//! The interpreter of simulated nodes. It knows two scripts, and needs neither Lua nor a clock.

use std::time::Duration;

use quorate_commands::{Aborted, Host, Interpreter, OwnedArgs, Reply, Script};

/// Appends a random number to its argument. Pushes, publishes and returns the result.
pub(crate) const PUSH: &str = "push";
/// Does the same, and then hits a limit.
pub(crate) const PUSH_AND_ABORT: &str = "push and abort";

#[derive(Debug)]
pub(crate) struct ListScripts;

impl Interpreter for ListScripts {
    fn run(&mut self, script: &Script, host: &mut Host<'_>) -> Result<Reply, Aborted> {
        let element = format!("{}:{:x}", String::from_utf8_lossy(&script.arguments.concat()), host.random());
        for command in ["RPUSH", "PUBLISH"] {
            let words: OwnedArgs = [command.as_bytes(), host.key(), element.as_bytes()].into_iter().collect();
            host.call(&words.args())?;
        }
        if script.source == PUSH {
            return Ok(Reply::Bulk(element.into()));
        }
        // This is long enough to make the following scripts wait.
        host.time_used += Duration::from_millis(20);
        Err(Aborted("ERR the script took too long".into()))
    }
}
