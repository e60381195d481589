//! `POST /api/v1/demo`: the buttons that only the dashboard of `kvctl demo` has. No node serves this route.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::{Value, json};

use crate::frontend::Shared;
use crate::node::DemoControls;
use crate::params::{self, Params, bad};
use crate::problem::{Problem, no_route};
use crate::reply;

enum Action {
    Cut(String),
    Heal,
    StartLoad,
    StopLoad,
}

/// The field `demo` of the view.
pub(crate) fn state(demo: &dyn DemoControls) -> Value {
    json!({ "cut_off": demo.cut_datacenters(), "keyspace": demo.sample_keyspace(), "load": demo.has_load() })
}

/// `POST /api/v1/demo?do=ACTION&datacenter=NAME`. It answers with the new state, and can be repeated.
pub(crate) async fn control(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let Some(demo) = frontend.demo.clone() else { return Err(no_route(request).await) };
    let params = Params::parse(request.uri().query(), params::DEMO)?;
    let action = match params.text("do")? {
        Some("cut") => {
            let (name, snapshot) = (params.text("datacenter")?, frontend.snapshot().await?);
            let found = snapshot.view.datacenters.iter().find(|known| Some(&*known.name) == name);
            let name =
                found.ok_or_else(|| bad("datacenter", "name a data centre of this demo"))?.name.clone();
            Action::Cut(name)
        }
        Some("heal") => Action::Heal,
        Some("start-load" | "stop-load") if demo.sample_keyspace().is_none() => {
            return Err(bad("do", "only a demo with --open and without --dir has a load"));
        }
        Some("start-load") => Action::StartLoad,
        Some("stop-load") => Action::StopLoad,
        _ => return Err(bad("do", "use cut, heal, start-load or stop-load")),
    };
    let changed = tokio::task::spawn_blocking(move || {
        match action {
            Action::Cut(name) => demo.cut_off(&name),
            Action::Heal => _ = demo.heal(),
            Action::StartLoad => demo.start_load(),
            Action::StopLoad => demo.stop_load(),
        }
        state(&*demo)
    });
    let state = changed.await.map_err(|error| {
        Problem::failed(StatusCode::INTERNAL_SERVER_ERROR, "fault-refused", error.to_string())
    })?;
    frontend.views.expire().await;
    Ok(reply::json(StatusCode::OK, &state))
}
