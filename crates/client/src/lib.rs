//! The client of a Quorate cluster: requests in, typed outcomes out.
//!
//! It keeps connections to all nodes, sends concurrent requests as one frame, sends each request to a near replica of its key,
//! and retries where that is safe. It caches no reads.
//! Each request can set its consistency level.
//!
//! It needs a tokio runtime. The types in its requests and replies are re-exported, so it is the only crate of Quorate that a
//! program needs. `quorate-testkit` starts a cluster for tests.
//!
//! ```
//! use quorate_client::{Client, ClientConfig, Level, Options, Read};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let addr = "127.0.0.1:7381"; // any node, such as that of `replica --single`
//! # let cluster = quorate_testkit::Cluster::start(1)?;
//! # let addr = &cluster.config().nodes[0].addr;
//! let client = Client::connect(ClientConfig::new([addr])).await?;
//! let written = client.put("hello", "world", &Options::default()).await?;
//! println!("version {}, {} acks", written.value.version, written.value.acked);
//!
//! match client.get("hello", &Options::default().level(Level::Quorum)).await?.value {
//!     Read::Found(record) => assert_eq!(record.value, Some("world".into())),
//!     Read::Deleted { version } => panic!("deleted by {version}"),
//!     Read::NotFound { .. } => panic!("not found"),
//! }
//! # Ok(()) }
//! ```
//!
//! | for | use |
//! |---|---|
//! | locks, counters, compare-and-set | [`Client::create`], [`Client::update`], [`Client::delete_if`], [`Client::increment`] |
//! | conditions and writes on several keys, all or nothing | [`Client::transact`] |
//! | keys in order | [`Client::range`] |
//! | reading your own writes at any level | [`Session`] |
//! | concurrent values | [`Client::get_all`], [`Client::replace`], [`Client::resolve`] |
//! | following changes, or a local copy that stays current | [`Client::watch`], [`Client::mirror`] |
//!
//! # Retries
//!
//! | outcome | a read | a write |
//! |---|---|---|
//! | no connection, or it closed before the request was sent | another node | another node |
//! | too few replicas alive (nothing was sent) | another node, once | another node, once |
//! | overloaded (nothing was sent) | another node, after a pause | another node, after a pause |
//! | too few replicas responded in time | another node, after a pause | with the same version and expiry |
//! | no response from the coordinator | another node | never, unless it has a version |
//! | rejected | never | never |
//!
//! When a node refuses requests because of load, the client halves the number that it has in flight to that node, and raises it
//! again as requests are accepted. Retries and new requests share that limit, and wait in the client. A node that accepts none
//! gets a pause, which doubles from [`ClientConfig::backoff`] to [`ClientConfig::backoff_max`].
//!
//! # Sizes
//!
//! A request that is too large fails alone, and writes nothing. The client does not send what no node accepts: a key above 32 KiB
//! ([`ClientError::Key`]), a put above 8 MiB or a request above 16 MiB ([`ClientError::Unencodable`]). A node refuses any other value
//! above its `value_bytes_max`, and more than 1,024 commands ([`ClientError::Rejected`]).
//!
//! # Changes of the cluster
//!
//! The client fetches members, addresses and keyspaces every 5 s, and when a node can't be reached. Until then an outdated ring
//! costs one more hop. If no known node responds, it tries its endpoints again, but never connects to a cluster of another name.
//! [`Client::change`] adds and removes members and keyspaces.
//!
//! # Data centres
//!
//! A client sends reads and writes only to its data centre, which is that of its first endpoint or the one given to
//! [`Client::connect_in`]. If no node there answers, they fail: in another data centre, `LOCAL_QUORUM` could miss the client's
//! own writes. To fail over, connect another client. Reports and changes of the topology use any data centre.
//!
//! Within its data centre, the client avoids replicas whose round trip is more than 20 ms longer than that of the nearest node.
//!
//! # Cancellation
//!
//! Any future may be dropped, as `select!` and `timeout` do, and the client and its connections stay usable.
//!
//! | cancelled | safe | effect |
//! |---|---|---|
//! | connecting, a read, a report, a dry run | yes | none |
//! | [`Scan::next`] | yes | the next call returns the same page |
//! | [`Range::next`], [`Watch::next`], [`Mirror::changed`] | yes | the next call returns the same record, event or change |
//! | [`Client::mirror`] | yes | its watch ends |
//! | [`Client::close`] | yes | connections may stay open until it is called again |
//! | a write of any kind, a truncation, [`Client::change`], the start of a repair | no | it may still be applied, and a [`Session`] does not learn of it. Give it a deadline in its [`Options`] instead: the error then says what became of it |
//!
//! # Guaranteed
//! - A write is applied at most once, with one version, also after retries.
//! - [`ClientError::data_state`] is exact: *nothing sent* means that no replica got the request.
//! - A request ends at most 175 ms after its deadline, as the coordinator may still report its outcome.
//! - Memory is bounded by the number of concurrent requests per connection, and bytes in large ones.
//!
//! # Not guaranteed
//! - The order of concurrent requests, even for one key.
//! - The result of a write with unknown outcome: read the key, or repeat the write with its version.
//!
//! Sources: Dynamo (SOSP 2007) §6.4, client-driven coordination; Cassandra's token-aware drivers.

#![forbid(unsafe_code)]

mod admin;
mod atomic;
mod batch;
mod call;
mod causal;
mod client;
mod config;
mod connection;
mod credentials;
mod discovery;
mod error;
mod inner;
mod limits;
mod lineage;
mod mirror;
mod node;
mod options;
mod pipeline;
mod range;
mod repair;
mod retry;
mod routing;
mod scan;
mod session;
mod slowness;
mod transaction;
mod watch;
mod window;

pub use atomic::Conditional;
pub use bytes::Bytes;
pub use causal::Values;
pub use client::{Client, Force, Page, PageRequest, Read, Reply, Written};
pub use config::ClientConfig;
pub use credentials::Credentials;
pub use error::{Attempt, ClientError, DataState, Failure, Trail};
pub use mirror::{Mirror, MirrorStatus};
pub use options::{Options, Receipts, Retries};
pub use quorate_transport::TransportError;
pub use quorate_transport::tls::TlsFileError;
pub use quorate_types::{
    ByteSize, CausalContext, ClusterId, Compression, ConflictPolicy, Copies, Home, KeyInvalid, Level, Limit,
    NodeId, PartitionId, ReadRepairPolicy, Receipt, Record, Refusal, ReplicaFault, Version,
};
pub use quorate_wire::transaction::{StepResult, Transacted, Transaction};
pub use quorate_wire::{
    BitField, Change, ChangeRefused, ChangeRefusedKind, ChangeReport, Changed, ClusterReport, Command,
    CommandError, CommandResult, Condition, DatacenterView, Datacenters, ExpiryCondition, ExpiryRequest,
    Explanation, KeyspaceEdit, MemberState, NodeSettings, NodeStatus, Overflow, ResetReason, RingView,
    WireError,
};
pub use range::{Range, RangeOptions};
pub use repair::{CopyOutline, Round};
pub use routing::ring_of;
pub use scan::{Cursor, Scan, ScanOptions, ScanPage};
pub use session::Session;
pub use watch::{Watch, WatchEvent, WatchOptions};
