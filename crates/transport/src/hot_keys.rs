//! Asks one node for its busiest and largest keys, or for the traffic of its clients.

use std::time::Duration;

use quorate_types::{ClusterId, NodeId};
use quorate_wire::{Hello, Login, Role, StorageFailure, StorageReply, StorageRequest, decode, frame_of};

use crate::{Transport, TransportError, handshake};

/// Why a node has sent no report.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReportError {
    /// It can't be reached, or has refused the connection.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// It has refused the request.
    #[error(transparent)]
    Failed(#[from] StorageFailure),
    /// It is paused or overloaded.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
}

/// The report of `node` at `addr`. The connection is closed afterwards, because a node serves few storage connections at a time.
pub async fn request_report(
    transport: &dyn Transport,
    (cluster, node): (ClusterId, NodeId),
    addr: &str,
    login: Option<&Login>,
    request: StorageRequest,
    within: Duration,
) -> Result<StorageReply, ReportError> {
    let hello = Hello { cluster: Some(cluster), dialled: Some(node), ..Hello::new(Role::Storage {}) };
    let exchange = async {
        let mut connection = transport.dial(addr).await?;
        handshake::initiate_as_client(&mut connection, &hello, login, within).await?;
        let (request, mut frames) = (frame_of(&request).map_err(TransportError::from)?, Vec::new());
        connection.sink.try_send(request).map_err(|_| TransportError::Closed)?;
        connection.source.recv(&mut frames).await?;
        let reply = frames.into_iter().flat_map(decode).next().ok_or(TransportError::Closed)?;
        match reply.and_then(StorageReply::try_from).map_err(TransportError::from)? {
            StorageReply::Failed(failure) => Err(failure.into()),
            report => Ok(report),
        }
    };
    tokio::time::timeout(within, exchange).await.unwrap_or(Err(ReportError::TimedOut(within)))
}
