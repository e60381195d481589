//! The released requests.

use bytes::Bytes;
use quorate_types::{
    AsOf, BucketId, CausalContext, Consistency, KeyspaceId, PageStart, PartitionId, Version,
};
use serde::{Deserialize, Serialize};

use crate::encode::{BoundedBuffer, sealed};
use crate::{
    Admin, Command, ExpiryRequest, Outline, Program, ScanScope, Target, Verb, WatchRequest, WireError,
    internal,
};

/// A frozen copy of [`internal::Request`]: one request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request<B = Bytes> {
    pub number: u64,
    pub time_left_ms: u32,
    pub want_receipt: bool,
    pub body: RequestBody<B>,
}

/// A frozen copy of [`internal::RequestBody`]: the operation of a request.
///
/// `level: None` is the keyspace's default, and `version` or `id` is that of the first attempt of a retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[rustfmt::skip]
pub enum RequestBody<B = Bytes> {
    Get { keyspace: KeyspaceId, key: B, level: Option<Consistency> },
    Put { keyspace: KeyspaceId, key: B, value: B, level: Option<Consistency>, expiry: ExpiryRequest, version: Option<Version> },
    Delete { keyspace: KeyspaceId, key: B, level: Option<Consistency>, version: Option<Version> },
    Page { keyspace: KeyspaceId, partition: PartitionId, start: PageStart<B>, limit: u32, level: Option<Consistency> },
    Explain { keyspace: KeyspaceId, key: B },
    Status,
    Ring,
    Expire {
        keyspace: KeyspaceId, key: B, expiry: ExpiryRequest, read: Option<Consistency>, write: Option<Consistency>,
        version: Option<Version>,
    },
    Truncate { keyspace: KeyspaceId, level: Option<Consistency>, version: Option<Version>, force: bool },
    Repair { start: bool },
    Outline { bucket: BucketId, as_of: AsOf, outline: Outline },
    Admin(Box<Admin>),
    Change { keyspace: KeyspaceId, key: B, commands: Vec<Command>, id: Option<Version> },
    CausalGet { keyspace: KeyspaceId, key: B, level: Option<Consistency>, context: Box<CausalContext> },
    CausalWrite {
        keyspace: KeyspaceId, key: B, value: Option<Box<B>>, level: Option<Consistency>, expiry: ExpiryRequest,
        version: Option<Version>, context: Box<CausalContext>,
    },
    Scan {
        keyspace: KeyspaceId, partition: PartitionId, start: PageStart<B>, limit: u32, level: Option<Consistency>,
        scope: Box<ScanScope>,
    },
    Datacenters,
    Watch(Box<WatchRequest>),
    Unwatch { keyspace: KeyspaceId, id: u64 },
    #[serde(skip)]
    Program { keyspace: KeyspaceId, key: Option<B>, program: Box<Program> },
}

/// A field of [`RequestBody::borrowed`]: the given expression, or else a clone.
macro_rules! borrowed_field {
    ($field:ident) => {
        Clone::clone($field)
    };
    ($field:ident $borrowed:expr) => {
        $borrowed
    };
}

/// Defines the conversions from the variants and their fields. A field that has bytes says how they are borrowed.
macro_rules! conversions {
    ($($variant:ident $({ $($field:ident $(: $borrowed:expr)?),* })? $(($inner:ident))?,)*) => {
        impl<B> RequestBody<B> {
            fn into_same_variant(self) -> internal::RequestBody<B> {
                match self {
                    $(Self::$variant $({ $($field),* })? $(($inner))? => {
                        internal::RequestBody::$variant $({ $($field),* })? $(($inner))?
                    })*
                }
            }

            fn of_same_variant(body: internal::RequestBody<B>) -> Option<Self> {
                match body {
                    $(internal::RequestBody::$variant $({ $($field),* })? $(($inner))? => {
                        Some(Self::$variant $({ $($field),* })? $(($inner))?)
                    })*
                    _ => None,
                }
            }

            /// The same request, whose keys and values are borrowed because `B` need not be `Clone`.
            fn borrowed(&self) -> internal::RequestBody<&B> {
                match self {
                    $(Self::$variant $({ $($field),* })? $(($inner))? => {
                        internal::RequestBody::$variant
                            $({ $($field: borrowed_field!($field $($borrowed)?)),* })? $((Clone::clone($inner)))?
                    })*
                }
            }
        }
    };
}

conversions! {
    Get { keyspace, key: key, level },
    Put { keyspace, key: key, value: value, level, expiry, version },
    Delete { keyspace, key: key, level, version },
    Page { keyspace, partition, start: borrowed_start(start), limit, level },
    Explain { keyspace, key: key },
    Status,
    Ring,
    Expire { keyspace, key: key, expiry, read, write, version },
    Truncate { keyspace, level, version, force },
    Repair { start },
    Outline { bucket, as_of, outline },
    Admin(admin),
    Change { keyspace, key: key, commands, id },
    CausalGet { keyspace, key: key, level, context },
    CausalWrite { keyspace, key: key, value: value.as_deref().map(Box::new), level, expiry, version, context },
    Scan { keyspace, partition, start: borrowed_start(start), limit, level, scope },
    Datacenters,
    Watch(watch),
    Unwatch { keyspace, id },
    Program { keyspace, key: key.as_ref(), program },
}

fn borrowed_start<B>(start: &PageStart<B>) -> PageStart<&B> {
    match start {
        PageStart::First => PageStart::First,
        PageStart::After(key) => PageStart::After(key),
        PageStart::At(token) => PageStart::At(*token),
    }
}

impl<B> RequestBody<B> {
    pub fn target(&self) -> Target<'_, B> {
        match self.borrowed().target() {
            Target::Key(keyspace, key) => Target::Key(keyspace, *key),
            Target::Partition(keyspace, partition) => Target::Partition(keyspace, partition),
            Target::Keyspace(keyspace) => Target::Keyspace(keyspace),
            Target::Topology => Target::Topology,
            Target::Node => Target::Node,
        }
    }

    pub fn keyspace(&self) -> Option<KeyspaceId> {
        self.borrowed().keyspace()
    }

    pub fn key(&self) -> Option<&B> {
        self.borrowed().key().copied()
    }

    pub fn value(&self) -> Option<&B> {
        self.borrowed().value().copied()
    }

    pub fn verb_and_level(
        &self,
        default: impl FnOnce() -> Option<Consistency>,
    ) -> (Verb, Option<Consistency>) {
        self.borrowed().verb_and_level(default)
    }

    pub fn protocol_min(&self) -> u16 {
        self.borrowed().protocol_min()
    }

    pub fn is_write(&self) -> bool {
        self.borrowed().is_write()
    }

    pub fn is_repeatable(&self) -> bool {
        self.borrowed().is_repeatable()
    }

    pub fn first_attempt(&self) -> Option<(Version, Option<u64>)> {
        self.borrowed().first_attempt()
    }

    pub fn version_mut(&mut self) -> Option<&mut Option<Version>> {
        match self {
            Self::Put { version, .. }
            | Self::Delete { version, .. }
            | Self::Expire { version, .. }
            | Self::Truncate { version, .. }
            | Self::CausalWrite { version, .. }
            | Self::Change { id: version, .. } => Some(version),
            _ => None,
        }
    }

    pub fn set_first_attempt(&mut self, first: Version, expires_at_ms: Option<u64>) {
        self.edit(|body| body.set_first_attempt(first, expires_at_ms));
    }

    pub fn drop_scope(&mut self) {
        self.edit(internal::RequestBody::drop_scope);
    }

    fn edit(&mut self, edit: impl FnOnce(&mut internal::RequestBody<B>)) {
        let mut body = std::mem::replace(self, Self::Status).into_same_variant();
        edit(&mut body);
        *self = Self::of_same_variant(body).expect("an edit leaves a released request");
    }
}

impl<B> From<RequestBody<B>> for internal::RequestBody<B> {
    fn from(body: RequestBody<B>) -> Self {
        match body {
            RequestBody::Program { keyspace, key, program } => Self::of_program(keyspace, key, program),
            body => body.into_same_variant(),
        }
    }
}

impl From<Request> for internal::Request {
    fn from(Request { number, time_left_ms, want_receipt, body }: Request) -> Self {
        internal::Request { number, time_left_ms, want_receipt, body: body.into() }
    }
}

impl TryFrom<internal::Request> for Request {
    type Error = WireError;

    fn try_from(request: internal::Request) -> Result<Request, WireError> {
        let (kind, expected) = (request.kind().into(), "a request that `RequestBody` has");
        let internal::Request { number, time_left_ms, want_receipt, body } = request;
        let body = RequestBody::of_same_variant(body).ok_or(WireError::Unexpected { kind, expected })?;
        Ok(Request { number, time_left_ms, want_receipt, body })
    }
}

impl sealed::Body for Request {
    fn body_kind(&self) -> internal::Kind {
        internal::Request::from(self.clone()).kind()
    }

    fn body(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
        internal::Request::from(self.clone()).body(out)
    }
}
