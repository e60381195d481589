//! Threads of a node. If one panics, the node ends: it must not go on with a part of its threads.

use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

use crate::error::StartError;
use crate::release_memory::ThreadMemory;
use crate::state::NodeState;

/// A runtime for one thread.
pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, StartError> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(StartError::Thread)
}

/// Starts a thread.
pub(crate) fn spawn<T: Send + 'static>(
    name: String,
    run: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>, StartError> {
    std::thread::Builder::new().name(name).spawn(run).map_err(StartError::Thread)
}

impl NodeState {
    /// Starts the node's thread `name`. It must wait for work through its [`ThreadMemory`], or it keeps all memory that it once used.
    pub(crate) fn spawn(
        self: &Arc<Self>,
        name: &str,
        run: impl FnOnce(ThreadMemory) + Send + 'static,
    ) -> Result<JoinHandle<()>, StartError> {
        let name = format!("{}-{name}", self.identity.name);
        let guard = PanicGuard { thread: name.clone(), state: Arc::downgrade(self) };
        let memory = ThreadMemory::new(self.release_memory);
        spawn(name, move || {
            let _guard = guard;
            run(memory);
        })
    }
}

struct PanicGuard {
    thread: String,
    /// A thread that outlives its node must not keep the data directory open.
    state: Weak<NodeState>,
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(state) = self.state.upgrade()
        {
            let thread = &self.thread;
            state.fail(&format!(
                "thread {thread} panicked: this is a bug; acknowledged writes are on disk. Start the node again, and report the \
                 line `panicked at` of this log with the lines before it, the output of `replica --version`, and the \
                 configuration without its secrets"
            ));
            state.kill();
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Replica, StartOptions};
    use quorate_config::Config;

    #[test]
    fn a_failed_assertion_ends_the_node_with_a_message_that_says_what_to_report() {
        let dir = tempfile::tempdir().unwrap();
        let text = "[cluster]\nname = \"t\"\n[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:7381\"\n[[keyspace]]\nn = 1\n";
        let options = StartOptions { listen: Some("127.0.0.1:0".to_owned()), ..StartOptions::default() };
        let replica = Replica::start(&Config::parse(text, dir.path()).unwrap(), "n1", &options).unwrap();
        assert!(replica.state.spawn("shard", |_| panic!("an invariant")).unwrap().join().is_err());
        let why = replica.failed().borrow().clone().unwrap();
        assert!(why.starts_with("thread n1-shard panicked") && why.contains("report the line"), "{why}");
        assert!(replica.state.shutdown.is_killed());
    }
}
