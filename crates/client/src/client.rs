//! The client and its requests.

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use quorate_transport::Transport;
use quorate_types::{
    Key, KeyspaceId, NodeId, PartitionId, ReadOutcome, Receipt, Record, Version, WriteOutcome,
};
use quorate_wire::{
    Datacenters, Explanation, NodeStatus, PageOutcome, RequestBody, ResponseBody, RingView, ScanContent,
    ScanOrder,
};
use tokio::task::AbortHandle;

use crate::call::Call;
use crate::credentials::Credentials;
use crate::discovery::follow;
use crate::error::ClientError;
use crate::inner::Inner;
use crate::options::Options;
use crate::slowness::avoid_slow_node;
use crate::{ClientConfig, Scan, ScanOptions, limits};

/// The keyspace of requests that name none.
const DEFAULT_KEYSPACE: &str = "default";

/// A client of a cluster. Cheap to clone; all clones share the connections.
///
/// Keys and values are anything that becomes [`Bytes`], such as a literal, a `String` or a `Vec<u8>`. Pass a borrowed `&str` or
/// `&[u8]` as `key.to_owned()`.
#[derive(Clone)]
pub struct Client {
    pub(crate) inner: Arc<Inner>,
    _follower: Arc<AbortOnDrop>,
}

/// Shows no credentials.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("endpoints", &self.inner.config().endpoints).finish_non_exhaustive()
    }
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A result with its receipt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply<T> {
    /// The result.
    pub value: T,
    /// What each replica did, if requested or if the write [is superseded](Reply::is_superseded).
    pub receipt: Option<Box<Receipt>>,
    /// The node that coordinated the request.
    pub coordinator: NodeId,
    /// The number of attempts, at least 1.
    pub attempts: u32,
}

impl<T> Reply<T> {
    /// Whether a write was repeated with its version, by a retry or by the caller, and the key had a newer version by then.
    ///
    /// The write was not made again, and may never have been visible. Read the key, or write it again, if that matters.
    pub fn is_superseded(&self) -> bool {
        self.receipt.as_deref().is_some_and(Receipt::is_superseded)
    }

    /// The same reply with another result.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Reply<U> {
        let Reply { value, receipt, coordinator, attempts } = self;
        Reply { value: convert(value), receipt, coordinator, attempts }
    }
}

/// The result of a get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// A record with a value.
    Found(Record),
    /// A deletion.
    Deleted {
        /// Its version.
        version: Version,
    },
    /// No replica that answered has the key, or it has expired.
    NotFound {
        /// The version of the expired record, if that is why.
        ///
        /// In a cache it may instead be the version up to which keys were evicted.
        expired: Option<Version>,
    },
}

impl Read {
    pub(crate) fn of(body: ResponseBody) -> Option<Read> {
        match body {
            ResponseBody::Read(ReadOutcome::Found { record }) => Some(Read::Found(record)),
            ResponseBody::Read(ReadOutcome::Deleted { version }) => Some(Read::Deleted { version }),
            ResponseBody::Read(ReadOutcome::NotFound { expired }) => Some(Read::NotFound { expired }),
            _ => None,
        }
    }
}

/// A write that is durable on as many replicas as the level requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// Its version.
    pub version: Version,
    /// When the value expires, wall milliseconds.
    pub expires_at_ms: Option<u64>,
    /// Replicas that had acknowledged it when the response was sent.
    pub acked: u8,
    /// Replicas required by the level.
    pub required: u8,
}

impl Written {
    pub(crate) fn of(outcome: &WriteOutcome) -> Option<Written> {
        let WriteOutcome::Written { version, expires_at_ms, acked, required } = *outcome else { return None };
        Some(Written { version, expires_at_ms, acked, required })
    }
}

/// Whether to truncate a protected keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Force {
    /// No: it is refused.
    #[default]
    No,
    /// Yes.
    Yes,
}

/// Live records of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// In the order of (token, key).
    pub entries: Vec<(Bytes, Record)>,
    /// Continue after this key; `None` at the end of the partition.
    pub next: Option<Bytes>,
}

/// The records to return.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageRequest {
    /// The partition.
    pub partition: PartitionId,
    /// Start after this key.
    pub after: Option<Bytes>,
    /// The maximum number of entries.
    pub limit: u32,
}

impl Client {
    /// A client of the cluster behind `config.endpoints`, over TCP.
    ///
    /// Returns when one of them has responded; it names the other nodes. Call it within a tokio runtime, which also runs the
    /// connections.
    pub async fn connect(config: ClientConfig) -> Result<Client, ClientError> {
        Client::connect_with(config, &Credentials::default()).await
    }

    /// The same with TLS or as a user.
    pub async fn connect_with(
        config: ClientConfig,
        credentials: &Credentials,
    ) -> Result<Client, ClientError> {
        Client::start(Inner::new(credentials.transport(), credentials.login().cloned(), config), None).await
    }

    /// The same in the data centre of this name, instead of that of the first endpoint. The endpoints may be in any.
    ///
    /// # Errors
    /// [`ClientError::UnknownDatacenter`] if the cluster has no such data centre.
    pub async fn connect_in(
        datacenter: &str,
        config: ClientConfig,
        credentials: &Credentials,
    ) -> Result<Client, ClientError> {
        let inner = Inner::new(credentials.transport(), credentials.login().cloned(), config);
        Client::start(inner, Some(datacenter)).await
    }

    /// As [`Client::connect`], over any transport.
    pub async fn connect_over(
        transport: Arc<dyn Transport>,
        config: ClientConfig,
    ) -> Result<Client, ClientError> {
        Client::start(Inner::new(transport, None, config), None).await
    }

    async fn start(inner: Inner, datacenter: Option<&str>) -> Result<Client, ClientError> {
        let inner = Arc::new(inner);
        inner.start(datacenter).await?;
        let (client, wake) = (Arc::downgrade(&inner), Arc::clone(&inner.discovery.wake));
        let follower =
            tokio::spawn(async { tokio::join!(avoid_slow_node(client.clone()), follow(client, wake)) });
        Ok(Client { inner, _follower: Arc::new(AbortOnDrop(follower.abort_handle())) })
    }

    /// The newest value of `key` on the replicas that the level requires. [`Client::get_all`] also has its siblings.
    pub async fn get(&self, key: impl Into<Bytes>, options: &Options) -> Result<Reply<Read>, ClientError> {
        let (keyspace, key) = (keyspace(options), Key::new(key)?.into_bytes());
        let body = RequestBody::Get { keyspace, key, level: options.level };
        self.call(body, options, Read::of).await
    }

    /// Sets the value of `key`, and its expiry. In a keyspace with siblings it adds one: see [`Client::replace`].
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        options: &Options,
    ) -> Result<Reply<Written>, ClientError> {
        let (keyspace, key, value) = (keyspace(options), Key::new(key)?.into_bytes(), value.into());
        let (level, expiry, version) = (options.level, options.expiry(), options.version);
        let body = RequestBody::Put { keyspace, key, value, level, expiry, version };
        self.write(body, options).await
    }

    /// Deletes `key`. A tombstone remains until all replicas have it.
    pub async fn delete(
        &self,
        key: impl Into<Bytes>,
        options: &Options,
    ) -> Result<Reply<Written>, ClientError> {
        let (keyspace, key) = (keyspace(options), Key::new(key)?.into_bytes());
        let body = RequestBody::Delete { keyspace, key, level: options.level, version: options.version };
        self.write(body, options).await
    }

    /// Deletes all keys of the keyspace that `options` names, on all nodes. Later writes are kept.
    ///
    /// A protected keyspace is refused ([`Refusal::Protected`](quorate_types::Refusal::Protected)) unless you pass [`Force::Yes`]. A node that is
    /// down deletes them when it is back.
    pub async fn truncate(&self, force: Force, options: &Options) -> Result<Reply<Written>, ClientError> {
        let Options { level, version, .. } = *options;
        let (keyspace, force) = (keyspace(options), force == Force::Yes);
        let body = RequestBody::Truncate { keyspace, level, version, force };
        self.write(body, options).await
    }

    async fn write(&self, body: RequestBody, options: &Options) -> Result<Reply<Written>, ClientError> {
        let value = |body| if let ResponseBody::Write(outcome) = body { Written::of(&outcome) } else { None };
        self.call(body, options, value).await
    }

    /// One page of one partition.
    pub async fn page(&self, page: PageRequest, options: &Options) -> Result<Reply<Page>, ClientError> {
        let (keyspace, PageRequest { partition, after, limit }) = (keyspace(options), page);
        let body =
            RequestBody::Page { keyspace, partition, start: after.into(), limit, level: options.level };
        let value = |body| match body {
            ResponseBody::Page(PageOutcome::Page { entries, next }) => Some(Page { entries, next }),
            _ => None,
        };
        self.call(body, options, value).await
    }

    /// All live records, in the order of (token, key), page by page. Of siblings, only the newest.
    pub fn scan(&self, scan: ScanOptions, options: &Options) -> Scan {
        self.scan_prefix(Bytes::new(), scan, options)
    }

    /// A [scan](Client::scan) of the keys that begin with `prefix`. The replicas compare every key, but send only these.
    ///
    /// In an ordered keyspace, a prefix that is not empty is looked up in the index instead, and its keys come in ascending order.
    /// Use [`Client::range`] if you rely on that order.
    pub fn scan_prefix(&self, prefix: impl Into<Bytes>, scan: ScanOptions, options: &Options) -> Scan {
        let prefix = prefix.into();
        self.scan_in(order_for(&prefix), prefix, ScanContent::Records, scan, options)
    }

    /// The same without the values, so that the replicas need not read their disks. Each record has its version and its expiry. Its
    /// value is empty.
    pub fn scan_keys(&self, prefix: impl Into<Bytes>, scan: ScanOptions, options: &Options) -> Scan {
        let prefix = prefix.into();
        self.scan_in(order_for(&prefix), prefix, ScanContent::Keys, scan, options)
    }

    /// The replicas of `key`, and the version that each has.
    pub async fn explain(
        &self,
        key: impl Into<Bytes>,
        options: &Options,
    ) -> Result<Reply<Explanation>, ClientError> {
        let (keyspace, key) = (keyspace(options), Key::new(key)?.into_bytes());
        let body = RequestBody::Explain { keyspace, key };
        let value = |body| if let ResponseBody::Explain(found) = body { Some(*found) } else { None };
        self.call(body, options, value).await
    }

    /// The status of the node that `options` names, or of any.
    pub async fn status(&self, options: &Options) -> Result<Reply<NodeStatus>, ClientError> {
        let value = |body| if let ResponseBody::Status(status) = body { Some(*status) } else { None };
        self.call(RequestBody::Status, options, value).await
    }

    /// The ring of a node's data centre as that node sees it: the one that `options` names, or any.
    pub async fn ring(&self, options: &Options) -> Result<Reply<RingView>, ClientError> {
        Ok(self.datacenters(options).await?.map(|view| view.local_ring()))
    }

    /// The members of all data centres as a node sees them: the one that `options` names, or any.
    pub async fn datacenters(&self, options: &Options) -> Result<Reply<Datacenters>, ClientError> {
        let value = |body| if let ResponseBody::Datacenters(view) = body { Some(*view) } else { None };
        let reply = self.call(RequestBody::Datacenters, options, value).await?;
        self.inner.adopt(&reply.value, None);
        Ok(reply)
    }

    /// Sends a request of the wire protocol as it is, for proxies. Keyspace, level, expiry and version are those of `body`.
    ///
    /// Not a stable interface: the types of `quorate-wire` may change in any release.
    #[doc(hidden)]
    pub async fn forward(
        &self,
        body: RequestBody,
        options: &Options,
    ) -> Result<Reply<ResponseBody>, ClientError> {
        self.call(body, options, Some).await
    }

    /// The name of the client's data centre; `None` until a node has listed the members.
    pub fn datacenter(&self) -> Option<String> {
        self.inner.routing().datacenter().map(str::to_owned)
    }

    /// The known nodes of the client's data centre: number, if known, and address.
    pub fn nodes(&self) -> Vec<(Option<NodeId>, String)> {
        let routing = self.inner.routing();
        routing.local_nodes().iter().map(|node| (node.number(), node.addr().to_owned())).collect()
    }

    /// Closes all connections, also those of clones. Requests in progress fail, and watches and mirrors end.
    pub async fn close(&self) {
        self.inner.watches.send_replace(());
        self.inner.discovery.is_paused.store(true, Ordering::Relaxed);
        // A refresh in progress may open a connection.
        drop(self.inner.discovery.running.acquire().await);
        self.inner.routing().nodes().iter().for_each(|node| node.close());
        let mut drivers = {
            let mut drivers = self.inner.dialler.drivers.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::take(&mut *drivers)
        };
        while drivers.join_next().await.is_some() {}
    }

    /// Runs a request. `value` returns `None` for an unexpected response type.
    pub(crate) async fn call<T>(
        &self,
        body: RequestBody,
        options: &Options,
        value: impl FnOnce(ResponseBody) -> Option<T>,
    ) -> Result<Reply<T>, ClientError> {
        limits::check(&body)?;
        let target = self.inner.routing().target_of(&body);
        let Reply { value: body, receipt, coordinator, attempts } =
            Call::new(&self.inner, target, body, options).run().await?;
        let Some(value) = value(body) else {
            let addr = self.inner.routing().node(coordinator).map(|node| node.addr().to_owned());
            return Err(ClientError::Nonsense { addr: addr.unwrap_or_default() });
        };
        Ok(Reply { value, receipt, coordinator, attempts })
    }
}

/// All keys are read faster by the ring, whose pages are requested concurrently and lie together on disk.
fn order_for(prefix: &[u8]) -> ScanOrder {
    if prefix.is_empty() { ScanOrder::Ring } else { ScanOrder::KeysIfOrdered }
}

pub(crate) fn keyspace(options: &Options) -> KeyspaceId {
    options.keyspace.unwrap_or_else(|| KeyspaceId::of_name(DEFAULT_KEYSPACE))
}
