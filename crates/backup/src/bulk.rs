//! Reads and writes many keys, and values that are too large for one request, as a client of a cluster.

mod capacity;
mod local_keyspace;
mod parts;
mod room;
mod transactions;
mod upload;
mod writes;

pub use capacity::{Capacity, Need};
pub(crate) use local_keyspace::LocalKeyspace;
pub use parts::{Parts, Stopped};
pub use room::Room;
pub use transactions::{Commit, Failure, Transactions, of_read, replies};
pub(crate) use transactions::{check_write, execute, write_bytes};
pub use upload::{Upload, check_serial, paged_bytes, split_if_large};
pub(crate) use writes::is_about_one_key;
pub use writes::{Destination, Finished, Patience, Stored, Writes, entry_of};
