//! The client against mock nodes.

// A failure here is a failed test, wherever it happens.
#![allow(clippy::unwrap_used)]

mod changes;
mod deadlines;
mod distances;
mod fake;
mod limits;
mod options;
mod overload;
mod retries;
mod routing;
mod scanning;
mod sessions;
mod watching;
