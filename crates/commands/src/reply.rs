//! The replies to commands.

pub use quorate_wire::Reply;
