//! Serves the storage connections and requests of operators, each on a thread of its own, which may wait for the disk.
//!
//! Invariant: a temporary snapshot is deleted when its connection ends, for whatever reason.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_auth::Action;
use quorate_transport::{Connection, Detached};
use quorate_wire::{StorageFailureKind, StorageReply, StorageRequest, decode, frame_of, release_of};
use tracing::{debug, error, warn};

use crate::disk::snapshots::Snapshots;
use crate::error::StartError;
use crate::inbox::new_connection::NativeClient;
use crate::release_memory::ThreadMemory;
use crate::report::hot_keys;
use crate::state::NodeState;
use crate::state::storage_queue::StorageJob;
use crate::state::thread::runtime;

/// A silent connection is closed after this time: its temporary snapshot keeps replaced runs on disk.
const IDLE_TIMEOUT: Duration = Duration::from_hours(1);

/// The thread that starts the others and waits for them.
pub(crate) struct StorageThread {
    state: Arc<NodeState>,
    thread: JoinHandle<()>,
}

impl StorageThread {
    pub(crate) fn start(
        state: &Arc<NodeState>,
        open: impl FnOnce() -> Snapshots + Send + 'static,
    ) -> Result<StorageThread, StartError> {
        let node = Arc::clone(state);
        // It only starts the others, which end with their work or wait in a runtime.
        let thread = state.spawn("storage", move |_| run(&node, &open()))?;
        Ok(StorageThread { state: Arc::clone(state), thread })
    }

    /// Closes the connections, and waits for the requests in progress.
    pub(crate) fn join(self) {
        self.state.storage_queue.close();
        // If the queue is full, its thread is awake.
        let _ = self.state.deletions.sender.try_send(None);
        if self.thread.join().is_err() {
            error!("the storage thread panicked");
        }
    }
}

fn run(state: &NodeState, snapshots: &Snapshots) {
    std::thread::scope(|scope| {
        let undelete = std::thread::Builder::new().name("undelete".to_owned());
        if let Err(failure) = undelete.spawn_scoped(scope, || snapshots.serve_deletions()) {
            error!(%failure, "no thread for snapshots before truncations; restart the node");
        }
        while let Some((job, permit)) = state.storage_queue.pop() {
            let work = move || {
                match job {
                    StorageJob::Connection(connection, client) => serve(state, snapshots, connection, client),
                    StorageJob::Request(request, reply) => drop(reply.send(snapshots.execute(request))),
                }
                drop(permit);
            };
            if let Err(failure) = std::thread::Builder::new().spawn_scoped(scope, work) {
                warn!(%failure, "no thread for a storage request; it was dropped");
            }
        }
    });
}

fn serve(state: &NodeState, snapshots: &Snapshots, connection: Detached, client: NativeClient) {
    let Ok(runtime) = runtime().inspect_err(|failure| warn!(%failure, "storage connection closed")) else {
        return;
    };
    let mut session = Session { state, client, snapshots, temporary: None };
    ThreadMemory::new(state.release_memory).block_on(&runtime, async {
        tokio::select! {
            biased;
            () = state.storage_queue.closed() => None,
            ended = async { session.run(connection.attach().ok()?).await } => ended,
        }
    });
    session.delete_temporary();
}

struct Session<'a> {
    state: &'a NodeState,
    client: NativeClient,
    snapshots: &'a Snapshots,
    /// The last temporary snapshot; a new one replaces it.
    temporary: Option<String>,
}

impl Session<'_> {
    /// Answers requests until the connection fails.
    async fn run(&mut self, mut connection: Connection) -> Option<()> {
        let mut policies = self.state.security.policy.subscribe();
        loop {
            let mut frames = Vec::new();
            tokio::select! {
                received = tokio::time::timeout(IDLE_TIMEOUT, connection.source.recv(&mut frames)) => received.ok()?.ok()?,
                _ = policies.wait_for(|policy| policy.renew(&self.client).is_none()) => return None,
            };
            for message in frames.into_iter().flat_map(decode) {
                let request = message.and_then(StorageRequest::try_from);
                let request =
                    request.inspect_err(|why| debug!(%why, "closed: invalid storage request")).ok()?;
                self.client = self.state.security.policy().renew(&self.client)?;
                connection.sink.try_send(frame_of(&self.execute(request)).ok()?).ok()?;
                connection.sink.flushed().await;
                // A client that always has a request ready must not delay a shutdown.
                tokio::task::yield_now().await;
            }
        }
    }

    fn execute(&mut self, request: StorageRequest) -> StorageReply {
        let NativeClient { caller, user, .. } = &self.client;
        if let Err(denied) = self.state.authorize(caller, user, &Action::of_storage(&request)) {
            return StorageReply::Failed(StorageFailureKind::Denied.because(denied.to_string()));
        }
        let is_temporary = request == StorageRequest::Create { name: None };
        // An older `kvctl` would take the files for damaged. For this kind of failure it does not advise `--skip`.
        let floor = self.state.info.floor();
        if self.client.protocol < floor && (is_temporary || matches!(request, StorageRequest::Read { .. })) {
            let release = release_of(floor.into());
            let why = format!(
                "this kvctl is too old to read the cluster's snapshots; upgrade it to {release} or later"
            );
            return StorageReply::Failed(StorageFailureKind::Invalid.because(why));
        }
        if is_temporary {
            self.delete_temporary();
        }
        let mut reply = self.snapshots.execute(request);
        if let StorageReply::HotKeys(report) = &mut reply {
            hot_keys::hide_unreadable(self.state, &self.client.caller, &self.client.user, report);
        }
        if let (true, StorageReply::Created(created)) = (is_temporary, &reply) {
            self.temporary = Some(created.name.clone());
        }
        reply
    }

    fn delete_temporary(&mut self) {
        let Some(name) = self.temporary.take() else { return };
        // A backup deletes it by itself when it must take its snapshots again.
        if let StorageReply::Failed(failure) = self.snapshots.execute(StorageRequest::Delete { name })
            && failure.kind != StorageFailureKind::NotFound
        {
            warn!(%failure, "can't delete a temporary snapshot; the next start deletes it");
        }
    }
}
