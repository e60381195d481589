//! A change that a node outside the home sends to a replica in the home, which coordinates its round, and the outcome.

use bytes::Bytes;
use quorate_types::{KeyspaceId, Receipt, Record};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{ChangeId, Command, Executed, Program, ResponseBody};

/// A change or a program of a client of the sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Delegation {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key.
    pub key: Bytes,
    /// What it does.
    pub commands: Vec<Command>,
    /// The program that runs in place of commands.
    pub program: Option<Box<Program>>,
    /// Whether it is a retry.
    pub id: ChangeId,
    /// A write that the replicas in the sender's data centre have, and that the home may still lack.
    pub local: Option<Record>,
    /// Whether the decision includes the record.
    pub wants_record: bool,
    /// Whether it includes a receipt.
    pub want_receipt: bool,
    /// Time until the deadline, milliseconds.
    pub time_left_ms: u32,
}

impl Delegation {
    /// A larger change is not delegated, so that it always fits into a frame together with a record.
    pub const BYTES_MAX: usize = 2 << 20;

    /// A change of `key` that does nothing and has no time.
    pub fn new(keyspace: KeyspaceId, key: Bytes) -> Delegation {
        Delegation {
            keyspace,
            key,
            commands: Vec::new(),
            program: None,
            id: ChangeId::New,
            local: None,
            wants_record: false,
            want_receipt: false,
            time_left_ms: 0,
        }
    }
}

/// The outcome of a [`Delegation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Decision {
    /// The answer for the client.
    #[serde(serialize_with = "serialize_body", deserialize_with = "deserialize_body")]
    pub body: ResponseBody,
    /// Its receipt.
    pub receipt: Option<Box<Receipt>>,
    /// The record on which the answer rests. A majority of the voters holds it.
    pub record: Option<Record>,
}

impl Decision {
    /// The outcome with these parts.
    pub fn new(body: ResponseBody, receipt: Option<Box<Receipt>>, record: Option<Record>) -> Decision {
        Decision { body, receipt, record }
    }
}

/// The result of a program travels only between nodes, so it is no part of the encoding of a response.
#[derive(Serialize, Deserialize)]
enum Body<R, E> {
    Response(R),
    Executed(E),
}

fn serialize_body<S: Serializer>(body: &ResponseBody, serializer: S) -> Result<S::Ok, S::Error> {
    match body {
        ResponseBody::Executed(executed) => Body::Executed(executed),
        body => Body::Response(body),
    }
    .serialize(serializer)
}

fn deserialize_body<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ResponseBody, D::Error> {
    Ok(match Body::<ResponseBody, Box<Executed>>::deserialize(deserializer)? {
        Body::Response(body) => body,
        Body::Executed(executed) => ResponseBody::Executed(executed),
    })
}
