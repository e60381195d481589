//! A Quorate cluster inside the process of a test: the production server with real sockets, threads and files, and faults on
//! request. Any client can connect: `quorate-client`, Redis clients, HTTP clients.
//!
//! It runs in real time, so two runs differ. `quorate_sim::testkit` has the same faults in virtual time, without sockets.
//!
//! ```
//! use quorate_testkit::Cluster;
//! use quorate_testkit::client::{Level, Options, Read};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut cluster = Cluster::start(3)?;
//! cluster.kill("n3");
//!
//! let client = cluster.client().await?;
//! client.put("cart", "apples", &Options::default()).await?;
//! let all = Options::default().level(Level::All);
//! assert!(client.get("cart", &all).await.is_err());
//!
//! cluster.restart("n3")?;
//! cluster.settle()?;
//! let Read::Found(record) = client.get("cart", &all).await?.value else { panic!("the cart is lost") };
//! assert_eq!(record.value, Some("apples".into()));
//!
//! assert!(cluster.redis_url("n1").starts_with("redis://127."));
//! # Ok(()) }
//! ```
//!
//! | fault | like | ended by |
//! |---|---|---|
//! | [`Cluster::kill`] | SIGKILL | [`Cluster::restart`] |
//! | [`Cluster::pause`] | SIGSTOP | [`Cluster::resume`] |
//! | [`Cluster::partition`] | a firewall between nodes that resets connections | [`Cluster::heal`] |
//! | [`Cluster::cut_off`] | the same around a data centre | [`Cluster::heal`] |
//! | [`Cluster::set_round_trip`] | a long link between data centres | a round trip of zero |
//!
//! # Guaranteed
//! - Each cluster has its own loopback addresses and directory, so tests can run in parallel.
//! - A node keeps its addresses and its data over a restart.
//! - Dropping the cluster ends its threads and deletes its temporary directory.
//! - All methods work inside and outside an async runtime. Those that are not `async` block.
//!
//! # Not guaranteed
//! - That the other nodes have detected a fault or its end when its method returns: [`Cluster::settle`] waits for that.
//! - Where 127.0.0.1 is the only loopback address (macOS): that no other program takes the ports of a node that is not running.

#![forbid(unsafe_code)]

mod addresses;
mod cluster;
mod error;

pub use addresses::Addresses;
pub use cluster::{Cluster, keyspace_in};
pub use error::Error;
pub use quorate_client as client;
pub use quorate_config::Config;
pub use quorate_server::Replica;
