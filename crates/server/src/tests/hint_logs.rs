//! Hint logs at a start: they are read while the node serves.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use quorate_store::Hint;
use quorate_store::hints::{HintLogs, HintOptions};
use quorate_types::{NodeId, Record, Timestamp, Version};
use quorate_wal::{Io, StdIo};

use super::cluster::{Cluster, keyspace, poll};
use super::disk_fault::Faulty;
use crate::{Replica, StartOptions};

const TARGET: NodeId = NodeId(7);

/// One node that is down, with a hint on its disk.
fn killed_with_a_hint() -> Cluster {
    let mut cluster = Cluster::start(1, "[[keyspace]]\nn = 1\n");
    cluster.kill("n1");
    let mut logs = HintLogs::open(StdIo::shared(), &cluster.data_dir("n1"), HintOptions::default()).unwrap();
    let record = Record::put(Version::new(Timestamp(1), TARGET), "value", None);
    logs.append(TARGET, &Hint { keyspace: keyspace(), key: "key".into(), record, created_wall_ms: 1 })
        .unwrap();
    logs.close().unwrap();
    cluster
}

#[test]
fn a_node_serves_before_its_hints_are_read_and_has_started_after() {
    let (cluster, disk) = (killed_with_a_hint(), Faulty::new());
    disk.hold_hints();
    let (config, io) = (cluster.config(), Arc::clone(&disk) as Arc<dyn Io>);
    let start = std::thread::spawn(move || Replica::start_on(&config, "n1", &StartOptions::default(), &io));
    poll("a write is acknowledged", || {
        let Ok(mut stream) = TcpStream::connect(cluster.resp_addr("n1")) else { return false };
        stream.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let mut reply = [0; 5];
        let asked = stream.write_all(b"SET k v\r\n").and_then(|()| stream.read_exact(&mut reply));
        asked.is_ok() && &reply == b"+OK\r\n"
    });
    assert!(!start.is_finished());
    disk.release();
    assert_eq!(start.join().unwrap().unwrap().name(), "n1");
}
