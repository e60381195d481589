//! A common interface for the Rust clients.

use std::error::Error;

use native_tls::Certificate;

pub type Outcome<T> = Result<T, Box<dyn Error>>;

/// A user of nodes that require TLS.
#[derive(Clone)]
pub struct Login {
    pub ca: Certificate,
    pub user: String,
    pub secret: String,
}

/// The operations that the test cases need from a client library.
pub trait Client: Sized {
    /// The name of its package.
    const PACKAGE: &str;

    /// Its error text for `WRONGPASS`.
    const WRONG_PASSWORD: &str = "WRONGPASS";

    /// Its error text for `NOPERM`.
    const NO_PERMISSION: &str = "NOPERM";

    async fn connect(endpoint: &str, password: Option<&str>) -> Outcome<Self>;

    async fn connect_with_tls(endpoint: &str, login: Login) -> Outcome<Self>;

    async fn ping(&mut self) -> Outcome<String>;

    async fn set(&mut self, key: &str, value: &[u8]) -> Outcome<()>;

    async fn set_for(&mut self, key: &str, value: &str, seconds: u32) -> Outcome<()>;

    async fn get(&mut self, key: &str) -> Outcome<Option<Vec<u8>>>;

    async fn mset(&mut self, pairs: &[(&str, &str)]) -> Outcome<()>;

    async fn mget(&mut self, keys: &[&str]) -> Outcome<Vec<Option<String>>>;

    async fn ttl(&mut self, key: &str) -> Outcome<i64>;

    async fn expire(&mut self, key: &str, seconds: u32) -> Outcome<bool>;

    async fn persist(&mut self, key: &str) -> Outcome<bool>;

    /// All keys that match `pattern`, in pages of about `page`; some perhaps twice.
    async fn scan(&mut self, pattern: &str, page: u32) -> Outcome<Vec<String>>;

    /// How many of `keys` there were.
    async fn del(&mut self, keys: Vec<String>) -> Outcome<u64>;

    /// One pipeline: `key` is set to each of `values` and read. Returns the values read.
    async fn set_and_get_at_once(&mut self, key: &str, values: &[String]) -> Outcome<Vec<String>>;

    async fn quit(&mut self) -> Outcome<()>;

    /// Sets `key` if there is none.
    async fn lock(&mut self, key: &str) -> Outcome<bool>;

    async fn count(&mut self, key: &str) -> Outcome<i64>;

    async fn set_in_transaction(&mut self, key: &str) -> Outcome<()>;
}

/// Host and port.
pub fn address(endpoint: &str) -> Outcome<(String, u16)> {
    let (host, port) = endpoint.rsplit_once(':').ok_or_else(|| format!("{endpoint} has no port"))?;
    Ok((host.to_owned(), port.parse()?))
}
