//! A front end without a cluster: the dashboard plays a recorded run of the simulator.

use std::sync::Arc;

use bytes::Bytes;
use quorate_status::ClusterStatus;
use quorate_types::Trace;
use quorate_wire::{Request, Response};
use tokio::sync::oneshot;

use crate::feed::Feed;
use crate::frontend::{Frontend, Role};
use crate::names::Names;
use crate::node::{BoxFuture, Node, ServerInfo};

impl Frontend {
    /// A front end that serves the page and `recording`.
    pub fn for_recording(recording: Bytes, info: ServerInfo) -> Frontend {
        let mut frontend = Frontend::for_dashboard(Arc::new(NoCluster), info);
        frontend.role = Role::Recording(recording);
        frontend
    }
}

/// No route of a recording sends requests to it.
struct NoCluster;

impl Node for NoCluster {
    fn submit(
        &self,
        _: Request,
        _: Option<Trace>,
        _: Option<crate::ReplyClaim>,
    ) -> oneshot::Receiver<Response> {
        oneshot::channel().1
    }

    fn cluster(&self) -> BoxFuture<'_, Option<ClusterStatus>> {
        Box::pin(async { None })
    }

    fn names(&self) -> Arc<Names> {
        Arc::default()
    }

    fn wall_ms(&self) -> u64 {
        0
    }

    fn feed(&self) -> Arc<Feed> {
        Arc::new(Feed::new(0, 1))
    }
}
