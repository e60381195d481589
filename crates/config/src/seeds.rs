//! The addresses of nodes that a new node asks for the topology.

/// Addresses, written with commas between them or as an array.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seeds(pub Vec<String>);
