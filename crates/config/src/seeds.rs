//! The addresses of nodes that a new node asks for the topology.

use super::address::Address;
use super::setting::{Setting, Written};

/// Addresses, written with commas between them or as an array.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seeds(pub Vec<String>);

impl Setting for Seeds {
    const EXPECTED: &'static str = "addresses as host:port, with commas between them: \"db1:7381, db2:7381\"";
    const WRITTEN: Written = Written::Text;

    fn from_text(text: &str) -> Option<Self> {
        let seeds = text.split(',').map(str::trim).filter(|seed| !seed.is_empty());
        seeds.map(|seed| Address::of(seed).map(|_| seed.to_owned())).collect::<Option<_>>().map(Seeds)
    }

    fn to_toml(&self) -> String {
        format!("\"{}\"", self.0.join(", "))
    }
}
