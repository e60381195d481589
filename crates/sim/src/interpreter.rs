//! The interpreter of simulated nodes. It knows five scripts, and needs neither Lua nor a clock.

use std::time::Duration;

use quorate_commands::{Error, Host, Interpreter, OwnedArgs, Reply, Script};

/// Appends a random number to its argument. Pushes, publishes and returns the result.
pub(crate) const PUSH: &str = "push";
/// Does the same, and then hits a limit.
pub(crate) const PUSH_AND_ABORT: &str = "push and abort";

/// In a serial keyspace: moves the first element of its key to a list that it has not declared, and returns the element.
pub(crate) const ROUTE: &str = "ROUTE";
/// Does the same, and then hits a limit.
pub(crate) const ROUTE_AND_ABORT: &str = "ROUTE-AND-ABORT";
/// In a serial keyspace: returns the keys that match its argument, sorted.
pub(crate) const SORTED_KEYS: &str = "SORTED-KEYS";
/// The lists between which these scripts move elements.
pub(crate) const LISTS: [&str; 3] = ["l0", "l1", "l2"];

/// The list to which [`ROUTE`] moves an element.
pub(crate) fn route_of(element: &[u8]) -> &'static str {
    LISTS[element.iter().copied().map(usize::from).sum::<usize>() % LISTS.len()]
}

fn route(from: &[u8], host: &mut Host<'_>) -> Result<Reply, Error> {
    let mut call = |words: &[&[u8]]| {
        host.call(&words.iter().copied().collect::<OwnedArgs>().args()).or_else(Error::catch)
    };
    let popped = call(&[b"LPOP", from])?;
    if let Reply::Bulk(element) = &popped {
        call(&[b"RPUSH", route_of(element).as_bytes(), element])?;
    }
    Ok(popped)
}

#[derive(Debug)]
pub(crate) struct ListScripts;

impl Interpreter for ListScripts {
    fn run(&mut self, script: &Script, host: &mut Host<'_>) -> Result<Reply, Error> {
        if script.source.starts_with(ROUTE.as_bytes()) {
            let reply = route(&script.arguments[0], host)?;
            return if script.source == ROUTE {
                Ok(reply)
            } else {
                Err(Error::from("a limit was hit").aborting())
            };
        }
        if script.source == SORTED_KEYS {
            let words: OwnedArgs = [&b"KEYS"[..], &script.arguments[0]].into_iter().collect();
            let mut reply = host.call(&words.args()).or_else(Error::catch)?;
            if let Reply::Array(keys) = &mut reply {
                keys.sort_by_key(|key| if let Reply::Bulk(name) = key { Some(name.clone()) } else { None });
            }
            return Ok(reply);
        }
        let element = format!("{}:{:x}", String::from_utf8_lossy(&script.arguments.concat()), host.random());
        for command in ["RPUSH", "PUBLISH"] {
            let words: OwnedArgs = [command.as_bytes(), host.key(), element.as_bytes()].into_iter().collect();
            host.call(&words.args()).or_else(Error::catch)?;
        }
        if script.source == PUSH {
            return Ok(Reply::Bulk(element.into()));
        }
        // This is long enough to make the following scripts wait.
        host.time_used += Duration::from_millis(20);
        Err(Error::from("the script took too long").aborting())
    }
}
