//! The queue of operators' storage connections and requests, from the listeners to the thread that serves them.

use std::sync::{Arc, mpsc};

use quorate_transport::Detached;
use quorate_wire::{StorageReply, StorageRequest};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use crate::inbox::new_connection::NativeClient;
use crate::mutex::Mutex;

/// Most connections and requests at one time; further ones are refused. Each takes a thread.
pub(crate) const STORAGE_JOBS_MAX: usize = 16;

/// Work for one thread.
pub(crate) enum StorageJob {
    /// A connection after its handshake.
    Connection(Detached, NativeClient),
    /// A request that came over HTTP.
    Request(StorageRequest, oneshot::Sender<StorageReply>),
}

type Queued = (StorageJob, OwnedSemaphorePermit);

/// A bounded queue of work for the thread that serves storage requests.
pub(crate) struct StorageQueue {
    /// `None` once it is closed.
    sender: watch::Sender<Option<mpsc::Sender<Queued>>>,
    receiver: Mutex<mpsc::Receiver<Queued>>,
    permits: Arc<Semaphore>,
}

impl Default for StorageQueue {
    fn default() -> StorageQueue {
        let (sender, receiver) = mpsc::channel();
        let permits = Arc::new(Semaphore::new(STORAGE_JOBS_MAX));
        StorageQueue { sender: watch::Sender::new(Some(sender)), receiver: Mutex::new(receiver), permits }
    }
}

impl StorageQueue {
    /// Space for one job; `None`: [`STORAGE_JOBS_MAX`] is reached.
    pub(crate) fn reserve(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }

    /// Adds `job`; drops it if the queue is closed.
    pub(crate) fn push(&self, job: StorageJob, permit: OwnedSemaphorePermit) {
        if let Some(sender) = &*self.sender.borrow() {
            let _ = sender.send((job, permit));
        }
    }

    /// Waits for the next job; `None` once the queue is closed and empty.
    pub(crate) fn pop(&self) -> Option<Queued> {
        self.receiver.lock().recv().ok()
    }

    /// Takes no more jobs, and ends the connections.
    pub(crate) fn close(&self) {
        self.sender.send_replace(None);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.sender.borrow().is_none()
    }

    /// Waits for [`StorageQueue::close`].
    pub(crate) async fn closed(&self) {
        let _ = self.sender.subscribe().wait_for(Option::is_none).await;
    }
}
