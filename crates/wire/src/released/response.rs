//! The released responses.

use quorate_types::{CausalContext, ReadOutcome, Receipt, Refusal, Siblings, Timestamp, WriteOutcome};
use serde::{Deserialize, Serialize};

use crate::encode::{BoundedBuffer, sealed};
use crate::{
    AdminReply, Changed, Datacenters, Executed, Explanation, NodeStatus, Outlined, PageOutcome, RepairView,
    RingView, Watched, internal,
};

/// A frozen copy of [`internal::Response`]: the answer to one request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    pub number: u64,
    pub body: ResponseBody,
    pub receipt: Option<Box<Receipt>>,
}

/// A frozen copy of [`internal::ResponseBody`]: the answer itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[rustfmt::skip]
pub enum ResponseBody {
    Write(WriteOutcome),
    Read(ReadOutcome),
    Page(PageOutcome),
    Explain(Box<Explanation>),
    Status(Box<NodeStatus>),
    Ring(Box<RingView>),
    Refused(Refusal),
    Repair(Box<RepairView>),
    Outlined { purged: Timestamp, outlined: Outlined },
    Admin(Box<AdminReply>),
    Changed(Box<Changed>),
    Siblings(Box<Siblings>),
    SiblingWritten { outcome: WriteOutcome, context: Box<CausalContext> },
    Datacenters(Box<Datacenters>),
    Watched(Box<Watched>),
    #[serde(skip)]
    Executed(Box<Executed>),
}

/// Defines both conversions from the variants and their fields.
macro_rules! conversions {
    ($($variant:ident $fields:tt),* $(,)?) => {
        impl From<ResponseBody> for internal::ResponseBody {
            fn from(body: ResponseBody) -> Self {
                match body {
                    $(ResponseBody::$variant $fields => Self::$variant $fields,)*
                }
            }
        }

        impl From<internal::ResponseBody> for ResponseBody {
            fn from(body: internal::ResponseBody) -> Self {
                #[allow(unreachable_patterns, reason = "a new kind of answer needs no change here")]
                match body {
                    $(internal::ResponseBody::$variant $fields => Self::$variant $fields,)*
                    _ => Self::Refused(Refusal::Unsupported { what: "an answer that `ResponseBody` lacks".to_owned() }),
                }
            }
        }
    };
}

conversions! {
    Write(it), Read(it), Page(it), Explain(it), Status(it), Ring(it), Refused(it), Repair(it), Outlined { purged, outlined },
    Admin(it), Changed(it), Siblings(it), SiblingWritten { outcome, context }, Datacenters(it), Watched(it), Executed(it),
}

impl From<Response> for internal::Response {
    fn from(Response { number, body, receipt }: Response) -> Self {
        internal::Response { number, body: body.into(), receipt }
    }
}

impl From<internal::Response> for Response {
    fn from(internal::Response { number, body, receipt }: internal::Response) -> Self {
        Response { number, body: body.into(), receipt }
    }
}

impl sealed::Body for Response {
    fn body_kind(&self) -> internal::Kind {
        internal::Response::from(self.clone()).kind()
    }

    fn body(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
        internal::Response::from(self.clone()).body(out)
    }
}
