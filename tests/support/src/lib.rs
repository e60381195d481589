//! What the tests of real processes share. Applications test with `quorate-testkit` instead.

#![allow(missing_docs, reason = "only the tests beside it use this crate")]

use std::path::{Path, PathBuf};

pub mod addresses;
pub mod cluster;
pub mod connection;
pub mod http;
pub mod one_node;
pub mod pattern;

/// Why a test is ignored in a plain `cargo test`.
pub const NOT_ASKED_FOR: &str = "needs QUORATE_TESTS=all";

/// `replica` or `kvctl`: in the directory `TEST_BINARIES`, else the one that was built with the tests.
pub fn binary(name: &str) -> PathBuf {
    if let Some(directory) = std::env::var_os("TEST_BINARIES") {
        return Path::new(&directory).join(name);
    }
    // Cargo puts a test into `deps`, below the directory of the binaries. The system may name it by a link.
    let test = std::env::current_exe().and_then(std::fs::canonicalize).expect("the test has a path");
    test.parent().expect("it is in a directory").with_file_name(name)
}
