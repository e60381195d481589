//! One HTTP request on a connection of its own.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

/// The status and the first line of the body as JSON, for `line`, such as `GET /version`. Status 0: no answer.
pub fn request(addr: &str, line: &str) -> (u16, Value) {
    request_for_host(addr, addr, line).unwrap_or_default()
}

/// The same with another `Host`.
pub fn request_for_host(addr: &str, host: &str, line: &str) -> Option<(u16, Value)> {
    let mut stream = TcpStream::connect(addr).ok()?;
    stream.set_read_timeout(Some(Duration::from_mins(1))).ok()?;
    write!(stream, "{line} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
        .ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    let body = serde_json::from_str(body.lines().next().unwrap_or_default()).unwrap_or_default();
    Some((head.split(' ').nth(1)?.parse().ok()?, body))
}
