//! A proxy that records the traffic between clients and a node.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

/// The bytes of one connection, in both directions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conversation {
    pub sent: Vec<u8>,
    pub answered: Vec<u8>,
}

type Kept = Arc<Mutex<Vec<Conversation>>>;

/// Forwards connections to a node and keeps the bytes that pass.
pub struct Recorder {
    pub addr: String,
    kept: Kept,
    over: Arc<AtomicBool>,
    listening: JoinHandle<()>,
}

impl Recorder {
    /// Listens on a port of `endpoint`'s host and forwards to `endpoint`.
    pub fn before(endpoint: &str) -> io::Result<Recorder> {
        let host = endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host);
        let listener = TcpListener::bind((host, 0))?;
        let addr = listener.local_addr()?.to_string();
        let (kept, over) = (Kept::default(), Arc::new(AtomicBool::new(false)));
        let listening = {
            let (endpoint, kept, over) = (endpoint.to_owned(), Arc::clone(&kept), Arc::clone(&over));
            thread::spawn(move || listen(&listener, &endpoint, &kept, &over))
        };
        Ok(Recorder { addr, kept, over, listening })
    }

    /// The recorded traffic. Closes the remaining connections.
    pub fn conversations(self) -> Vec<Conversation> {
        self.over.store(true, Ordering::SeqCst);
        // Wakes the listener, which then ends.
        drop(TcpStream::connect(&self.addr));
        self.listening.join().expect("the listener does not panic");
        let kept = std::mem::take(&mut *lock(&self.kept));
        kept.into_iter().filter(|traffic| !traffic.sent.is_empty()).collect()
    }
}

fn lock(kept: &Kept) -> MutexGuard<'_, Vec<Conversation>> {
    kept.lock().unwrap_or_else(PoisonError::into_inner)
}

fn listen(listener: &TcpListener, endpoint: &str, kept: &Kept, over: &AtomicBool) {
    thread::scope(|scope| {
        for client in listener.incoming().take_while(|_| !over.load(Ordering::SeqCst)).flatten() {
            let Ok(server) = TcpStream::connect(endpoint) else { continue };
            let at = lock(kept).len();
            lock(kept).push(Conversation::default());
            let (mut from, mut to) =
                (client.try_clone().expect("a socket"), server.try_clone().expect("a socket"));
            scope.spawn(move || pass(&mut from, &mut to, |bytes| lock(kept)[at].sent.extend(bytes)));
            let (mut from, mut to) = (server, client);
            scope.spawn(move || pass(&mut from, &mut to, |bytes| lock(kept)[at].answered.extend(bytes)));
        }
    });
}

/// Forwards bytes until the end of the stream.
fn pass(from: &mut TcpStream, to: &mut TcpStream, keep: impl Fn(&[u8])) {
    let mut bytes = [0; 4096];
    while let Ok(read @ 1..) = from.read(&mut bytes) {
        keep(&bytes[..read]);
        if to.write_all(&bytes[..read]).is_err() {
            break;
        }
    }
    // Either may be closed already.
    let _ = to.shutdown(Shutdown::Write);
}
