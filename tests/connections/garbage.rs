//! Clients that send invalid or incomplete requests, in each protocol.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use crate::DEADLINE;
use crate::clients::{Protocol, connect};
use crate::node::Node;

/// The peak resource usage of the node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Peak {
    pub sockets: usize,
    pub resident_kib: u64,
}

/// Clients between two measurements.
const MEASURE_EVERY: usize = 250;

/// Runs `many` invalid clients of both protocols, at most `at_once` at one time.
pub async fn send(node: &Node, many: usize, at_once: usize) -> Peak {
    let places = Arc::new(Semaphore::new(at_once));
    let held = Duration::from_millis(at_once as u64 / 5);
    let unfinished = Rc::new(Cell::new(0));
    let mut peak = Peak::default();
    let tasks = LocalSet::new();
    tasks
        .run_until(async {
            for k in 0..many {
                let place = Arc::clone(&places).acquire_owned().await.expect("it is never closed");
                let protocol = if k % 2 == 0 { Protocol::Resp } else { Protocol::Http };
                let (addr, unfinished) = (node.addr(protocol), Rc::clone(&unfinished));
                unfinished.set(unfinished.get() + 1);
                tokio::task::spawn_local(async move {
                    misbehave(connect(addr, k).await, protocol, k, held).await;
                    unfinished.set(unfinished.get() - 1);
                    drop(place);
                });
                if k % MEASURE_EVERY == MEASURE_EVERY - 1 {
                    peak.sockets = peak.sockets.max(node.sockets());
                    peak.resident_kib = peak.resident_kib.max(node.resident_kib());
                }
            }
            let all = u32::try_from(at_once).expect("a size");
            let free = timeout(DEADLINE, places.acquire_many(all)).await.expect("they end in time");
            drop(free.expect("it is never closed"));
        })
        .await;
    assert_eq!(unfinished.get(), 0, "clients that did not get as far as they should");
    peak
}

/// One client. Any reaction of the node is valid if it releases the connection.
async fn misbehave(mut stream: TcpStream, protocol: Protocol, k: usize, held: Duration) {
    let begun: &[u8] = match protocol {
        Protocol::Resp => b"*3\r\n$3\r\nSET\r\n$5\r\nhalf-",
        Protocol::Http => b"PUT /api/v1/store/half HTTP/1.1\r\nhost: localhost\r\ncontent-le",
    };
    match k / 2 % 4 {
        // Random bytes, then the end of the stream.
        0 => {
            let mut bytes = vec![0; 16 + k % 2_000];
            ChaCha8Rng::seed_from_u64(k as u64).fill_bytes(&mut bytes);
            // The node may have closed the connection already.
            let _ = stream.write_all(&bytes).await;
            let _ = stream.shutdown().await;
            let _ = timeout(DEADLINE, stream.read_to_end(&mut bytes)).await.expect("it closes in time");
        }
        // A request that stops in its middle, and is reset later.
        1 => {
            let _ = stream.write_all(begun).await;
            sleep(held).await;
            let _ = stream.set_zero_linger();
        }
        // The same, a byte at a time.
        2 => {
            for byte in begun {
                let _ = stream.write_all(&[*byte]).await;
                sleep(held / 40).await;
            }
        }
        // Nothing at all.
        _ => sleep(held).await,
    }
}
