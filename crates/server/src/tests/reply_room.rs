//! Large replies through every interface, while the memory for them is taken.

use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::thread;

use quorate_http::{Quota, ReplyRoom};
use quorate_types::{Limit, ReadOutcome, Refusal};
use quorate_wire::ResponseBody;

use super::cluster::{Cluster, get, poll, put};
use super::http::{connect, send};
use super::resp::Client;

const VALUE_BYTES: usize = 200_000;
const CLIENTS_PER_KIND: usize = 8;

/// One node whose Redis clients may hold 16 MiB. It has the large values `a` and `b`, the small value `small`, and many long names.
fn filled(keyspace: &str) -> (Cluster, Arc<ReplyRoom>) {
    let limits = "[server]\nshards = 2\n[limits]\nmemory_bytes_max = \"64MiB\"\nrequest_deadline = \"20s\"\n";
    let cluster = Cluster::start(1, &format!("[[keyspace]]\nn = 1\n{keyspace}\n{limits}"));
    let mut client = cluster.client("n1");
    let large = ["a", "b"].map(|key| (key.to_owned(), "~".repeat(VALUE_BYTES)));
    let names =
        (0..20).map(|number| (format!("{number:02}{}", "^".repeat(VALUE_BYTES / 20)), "v".to_owned()));
    for (key, value) in large.into_iter().chain(names).chain([("small".to_owned(), "v".to_owned())]) {
        poll("it is written", || matches!(client.call(put(&key, &value)), ResponseBody::Write(_)));
    }
    let room = Arc::clone(&cluster.replica("n1").state.reply_room);
    (cluster, room)
}

/// How many large values a reply has. All long names together count as one.
fn large_parts(reply: &str) -> usize {
    reply.bytes().filter(|byte| b"~^".contains(byte)).count() / VALUE_BYTES
}

#[test]
fn large_replies_wait_for_room_and_small_ones_do_not() {
    let gets = "{\"op\":\"get\",\"key\":\"a\"}\n{\"op\":\"get\",\"key\":\"b\"}";
    let of_all = [
        ("GET a", "", 1),
        ("MGET a small b", "", 2),
        ("KEYS *", "", 1),
        ("GET /api/v1/store/a", "", 1),
        ("GET /api/v1/scan?prefix=a", "", 1),
        ("POST /api/v1/batch", gets, 2),
    ];
    let programs = [
        ("MULTI\r\nGET a\r\nGET b\r\nEXEC", "", 2),
        ("POST /api/v1/batch?atomic=true", gets, 2),
        ("POST /api/v1/commands", r#"[["GET","a"]]"#, 1),
        ("POST /api/v1/commands", r#"[["PERSIST","a"],["GET","a"]]"#, 1),
    ];
    for (keyspace, more) in
        [("", &programs[..]), ("serial = true", &programs), ("conflict = \"siblings\"", &[])]
    {
        let (cluster, room) = filled(keyspace);
        let (redis, http) = (cluster.resp_addr("n1"), cluster.http_addr("n1"));
        let taken = Quota::force(Arc::clone(&room.unsent), room.unsent.max());
        let ask = move |(line, body, _): (&str, &str, usize)| {
            if line.contains("/api/") {
                return send(http, line, body).1;
            }
            let (mut stream, mut reply) = (connect(redis), String::new());
            write!(stream, "{line}\r\n").unwrap();
            stream.shutdown(std::net::Shutdown::Write).unwrap();
            stream.read_to_string(&mut reply).unwrap();
            reply
        };
        let kinds = of_all.iter().chain(more).flat_map(|kind| [*kind; CLIENTS_PER_KIND]);
        let clients: Vec<_> = kinds.map(|kind| (kind, thread::spawn(move || ask(kind)))).collect();

        let mut native = cluster.client("n1");
        poll("Redis clients wait", || native.counter("requests_delayed") >= 3 * CLIENTS_PER_KIND as u64);
        assert_eq!(native.call(get("a")).refusal(), Some(&Refusal::overloaded(Limit::LinkQueueBytes)));
        Client::new(redis).assert_reply("GET small", "$1\r\nv\r\n");
        assert_eq!(send(http, "GET /api/v1/store/small", "").0, 200);
        poll("a deadline ends the wait", || send(http, "GET /api/v1/store/a?deadline=50ms", "").0 == 429);
        assert!(room.building.used() <= clients.len() * 2 * ReplyRoom::SMALL_BYTES, "{keyspace}");
        for (kind, client) in &clients {
            assert!(!client.is_finished(), "{kind:?} has not waited: {keyspace}");
        }

        drop(taken);
        for (kind, client) in clients {
            // Over HTTP, the newest of the siblings appears twice.
            assert!(large_parts(&client.join().unwrap()) >= kind.2, "{kind:?}: {keyspace}");
        }
        assert!(matches!(native.call(get("a")), ResponseBody::Read(ReadOutcome::Found { .. })));
        poll("all room is free", || room.building.used() + room.unsent.used() == 0);
        assert_eq!(native.counter("resp_clients_bytes_max_hit"), 0);
    }
}

#[test]
fn a_client_of_any_interface_that_does_not_read_is_closed_when_another_needs_its_room() {
    for closed in ["resp_clients_bytes_max_hit", "http_write_timeout_hit", "link_queue_bytes_max_hit"] {
        let (cluster, room) = filled("");
        let (mut redis, mut http) = (connect(cluster.resp_addr("n1")), connect(cluster.http_addr("n1")));
        let (mut native, batch) = (cluster.client("n1"), "{\"op\":\"get\",\"key\":\"a\"}\n".repeat(40));
        let head =
            format!("POST /api/v1/batch HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}", batch.len());
        match closed {
            "resp_clients_bytes_max_hit" => write!(redis, "{}", "GET a\r\n".repeat(100)).unwrap(),
            "http_write_timeout_hit" => {
                write!(http, "{}", format!("{head}\r\n\r\n{batch}").repeat(3)).unwrap();
            }
            _ => {
                (0..100).for_each(|_| _ = native.send(get("a")));
                native.flush();
            }
        }
        poll("its replies are unsent", || room.unsent.used() > 0);
        // With this, its first unsent byte fills the room.
        let _taken = Quota::force(Arc::clone(&room.unsent), room.unsent.max() - 1);
        let mut observer = cluster.client("n1");
        poll("it is closed", || {
            let reply = send(cluster.http_addr("n1"), "GET /api/v1/store/b", "").1;
            assert_eq!(large_parts(&reply), 1);
            observer.counter(closed) > 0 && room.unsent.used() < room.unsent.max()
        });
    }
}
