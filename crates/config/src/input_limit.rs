//! Reads a file that a user has named. By mistake it may be a huge one, or a pipe that never ends.

use quorate_types::ByteSize;

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;

/// The largest size of some input. At most one more byte is read before it is refused with [`io::ErrorKind::FileTooLarge`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct InputLimit {
    subject: &'static str,
    bytes_max: u64,
}

impl InputLimit {
    /// The limit of a `cluster.toml`.
    pub const CONFIG: InputLimit = InputLimit::new("a configuration", 16 << 20);
    /// The limit of a users file.
    pub const USERS: InputLimit = InputLimit::new("a users file", 16 << 20);
    /// The limit of a file with a secret or password.
    pub const SECRET: InputLimit = InputLimit::new("a file with a secret", 64 << 10);

    /// `subject` names the input in the error, such as `a value`.
    pub const fn new(subject: &'static str, bytes_max: u64) -> InputLimit {
        InputLimit { subject, bytes_max }
    }

    /// The contents of the file at `path`.
    pub fn read_file(self, path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        self.read(File::open(path)?)
    }

    /// All that is left of `input`.
    pub fn read(self, input: impl Read) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        input.take(self.bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
        self.check(bytes)
    }

    /// The next line of `input` with its line feed; empty at the end.
    pub fn read_line(self, input: impl BufRead) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        input.take(self.bytes_max.saturating_add(1)).read_until(b'\n', &mut bytes)?;
        self.check(bytes)
    }

    fn check(self, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        if bytes.len() as u64 <= self.bytes_max {
            return Ok(bytes);
        }
        let why = format!("it is larger than {}, the limit for {}", ByteSize(self.bytes_max), self.subject);
        Err(io::Error::new(io::ErrorKind::FileTooLarge, why))
    }
}
