//! Admin requests.

use std::sync::Arc;
use std::sync::Mutex;

use tokio::sync::oneshot;

use super::TestServer;
use crate::frontend::Frontend;
use crate::limits::Limits;
use crate::node::{Admin, Checkpointed, Draining};

/// Records the requests it gets.
pub(super) struct FakeAdmin {
    checkpoint: Result<Checkpointed, String>,
    draining: Mutex<Draining>,
    requests: Mutex<Vec<&'static str>>,
    filter: Mutex<String>,
}

impl Admin for FakeAdmin {
    fn checkpoint(&self) -> oneshot::Receiver<Result<Checkpointed, String>> {
        self.requests.lock().unwrap().push("checkpoint");
        let (done, written) = oneshot::channel();
        let _ = done.send(self.checkpoint.clone());
        written
    }

    fn drain(&self) {
        self.requests.lock().unwrap().push("drain");
        *self.draining.lock().unwrap() = Draining::InProgress;
    }

    fn draining(&self) -> Draining {
        *self.draining.lock().unwrap()
    }

    fn log_filter(&self) -> Option<String> {
        Some(self.filter.lock().unwrap().clone())
    }

    fn set_log_filter(&self, filter: &str) -> Result<(), String> {
        if filter == "inof" {
            return Err("\"inof\" is not a filter".to_owned());
        }
        filter.clone_into(&mut self.filter.lock().unwrap());
        Ok(())
    }
}

/// A front end for operators; `checkpoint` is the result of checkpoints.
pub(super) fn server(checkpoint: Result<Checkpointed, String>) -> (TestServer, Arc<FakeAdmin>) {
    let admin = Arc::new(FakeAdmin {
        checkpoint,
        draining: Mutex::new(Draining::No),
        requests: Mutex::default(),
        filter: Mutex::new("info".to_owned()),
    });
    let mut server = TestServer::new();
    let info = server.frontend.info.clone();
    let frontend =
        Frontend::for_admin(Arc::clone(&server.node) as _, Arc::clone(&admin) as _, info, &Limits::default());
    server.frontend = Arc::new(frontend);
    (server, admin)
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_is_written_on_demand_or_fails_with_the_reason() {
    let (good, _) = server(Ok(Checkpointed { checkpoint: 7, replay_lsn: 900 }));
    let reply = good.send("POST /api/v1/admin/checkpoint", "", "").await;
    assert_eq!((reply.status, reply.text()), (200, r#"{"checkpoint":7,"replay_lsn":900}"#));
    let (bad, _) = server(Err("the disk is full".to_owned()));
    let reply = bad.send("POST /api/v1/admin/checkpoint", "", "").await;
    assert_eq!((reply.status, reply.problem()), (503, ("checkpoint-failed".into(), "failed".into())));
    assert!(reply.text().contains("the disk is full; the last one and the whole log are kept"));
}

#[tokio::test(start_paused = true)]
async fn a_node_drains_only_if_it_is_named() {
    let (server, admin) = server(Err(String::new()));
    for query in ["", "?confirm=", "?confirm=n2", "?confirm=yes"] {
        let reply = server.send(&format!("POST /api/v1/admin/drain{query}"), "", "").await;
        let expected = (400, ("confirmation-missing".into(), "rejected".into()));
        assert_eq!((reply.status, reply.problem()), expected, "{query}");
    }
    assert!(admin.requests.lock().unwrap().is_empty());
    let state = |state: &str| format!(r#"{{"node":"n1","state":"{state}"}}"#);
    assert_eq!(server.send("GET /api/v1/admin/drain", "", "").await.text(), state("serving"));
    let reply = server.send("POST /api/v1/admin/drain?confirm=n1", "", "").await;
    assert_eq!((reply.status, reply.text()), (202, state("draining").as_str()));
    *admin.draining.lock().unwrap() = Draining::Done;
    assert_eq!(server.send("GET /api/v1/admin/drain", "", "").await.text(), state("drained"));
    assert_eq!(*admin.requests.lock().unwrap(), ["drain"]);
}

#[tokio::test(start_paused = true)]
async fn the_log_filter_is_changed_or_the_request_fails_with_the_reason() {
    let (server, admin) = server(Err(String::new()));
    let filter = |filter: &str| format!(r#"{{"filter":"{filter}","node":"n1"}}"#);
    assert_eq!(server.send("GET /api/v1/admin/log", "", "").await.text(), filter("info"));
    for (query, kind) in [("", "filter-missing"), ("?filter=inof", "filter-invalid")] {
        let reply = server.send(&format!("POST /api/v1/admin/log{query}"), "", "").await;
        assert_eq!((reply.status, reply.problem()), (400, (kind.into(), "rejected".into())), "{query}");
        assert!(reply.text().contains("nothing was changed"));
    }
    assert_eq!(*admin.filter.lock().unwrap(), "info");
    let reply = server.send("POST /api/v1/admin/log?filter=info,quorate_node=debug", "", "").await;
    assert_eq!((reply.status, reply.text()), (200, filter("info,quorate_node=debug").as_str()));
}

#[tokio::test(start_paused = true)]
async fn admin_requests_are_refused_from_web_pages_and_on_the_listener_of_clients() {
    let (operators, admin) = server(Err(String::new()));
    for (line, header) in [
        ("POST /api/v1/admin/checkpoint", "origin: http://127.0.0.1:7382"),
        ("POST /api/v1/admin/drain?confirm=n1", "origin: null"),
        ("POST /api/v1/admin/drain?confirm=n1", "sec-fetch-site: cross-site"),
    ] {
        let reply = operators.send(line, header, "").await;
        assert_eq!(reply.status, 403, "{line} {header}: {}", reply.text());
    }
    assert!(admin.requests.lock().unwrap().is_empty());
    assert_eq!(operators.send("GET /api/v1/store/k", "", "").await.status, 404, "no keys here");
    assert_eq!(operators.send("GET /health/live", "", "").await.status, 200);
    let clients = TestServer::new();
    assert_eq!(clients.send("POST /api/v1/admin/checkpoint", "", "").await.status, 404);
}
