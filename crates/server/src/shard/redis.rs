//! The Redis clients of one shard: their connections, the task that reads each of them, and their timeouts.
//!
//! A command takes these steps:
//! 1. `reader` reads the socket, and `resp/connection.rs` splits the input into arguments.
//! 2. `resp/handlers.rs` looks the command up. Its row in the table of commands is in the file of its family, such as
//!    `commands/strings.rs`, and names the function that parses the arguments into a `Statement`.
//! 3. `resp/handlers/per_key.rs` chooses the request, such as a put for `SET` or a change for `INCR`. `event_loop/input.rs` starts
//!    it.
//! 4. `resp/key_request/reply.rs` turns the response into the reply, and `connections` sends it.

mod client;
pub(crate) mod connections;
mod counts;
mod pipelines;
mod reader;
mod settings;
