//! The formats in which keys enter and leave a cluster: JSON, CSV, the exports of other stores, and the files and protocol of Redis.
//!
//! A reader takes a stream of bytes and reports an [`Event`] for each record. It opens no file or socket and knows nothing
//! of a cluster: `kvctl import` and `kvctl export` do that. This is an inner crate, whose interface may change in any release.
//!
//! # Guaranteed
//! - No record is dropped in silence. It becomes an entry, or it is reported as rejected or deleted.
//! - Values stay as they were written: `007` is not 7, and `1.10` is not 1.1.
//! - A string never becomes a collection: one that begins with the mark of a collection is rejected.
//! - Where a file can be read in two ways, the reader refuses it or says in a note which way it took.
//! - Memory is proportional to the size of one record, whatever lengths the input claims. A line has at most [`RECORD_BYTES_MAX`].
//!   A value that is read in parts takes the memory of one part, and a stream also that of the pending entries of one group.
//! - An error of the kind `InvalidData` means that the rest of the input can't be read. Its text says why.

#![forbid(unsafe_code)]

pub mod aof;
pub mod csv;
mod elements;
mod entry;
mod escapes;
mod expiry;
pub mod json;
mod kinds;
pub mod rdb;
pub mod redis;
pub mod stream;
mod text;

pub use entry::{Collections, Entry, Event, Part, RECORD_BYTES_MAX, Sink, Value, is_about_size_or_stream};
pub use expiry::Expiry;
pub use text::{Encoding, TextOptions};
