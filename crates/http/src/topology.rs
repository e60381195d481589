//! Shows the topology on all listeners of a node; changes it on that of operators.
//!
//! Invariant: a change that gives up data repeats the names of its nodes or keyspace in `confirm`.

use std::hash::{BuildHasher as _, RandomState};

use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use quorate_status::{Topology, admin_json, moves, node_settings};
use quorate_wire::{
    Admin, AdminReply, Change, ChangeRefused, ChangeRefusedKind, ClusterReport, KeyspaceEdit,
    KeyspaceSetting, RequestBody, ResponseBody,
};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::admin::refuse_web_page;
use crate::frontend::{Frontend, RequestOptions, Shared};
use crate::params::{Params, bad};
use crate::problem::Problem;
use crate::views::view;
use crate::{outcome, reply};

/// The values of `do`, each with its parameters beside [`COMMON`].
type Actions<'a> = [(&'static str, &'a [&'a str])];

const COMMON: &[&str] = &["do", "dry-run", "force", "id", "deadline"];
const OF_MEMBERS: &Actions = &[
    ("add", &["node", "addr", "capacity", "zone", "datacenter"]),
    ("remove", &["node", "lost", "confirm"]),
    ("replace", &["node", "with", "addr", "capacity", "zone", "lost", "confirm"]),
    ("set", &["node", "capacity", "zone"]),
    ("force", &["node", "confirm"]),
    ("undo", &[]),
    ("accept-loss", &[]),
    ("rename-datacenter", &["datacenter", "to"]),
    ("remove-datacenter", &["datacenter", "lost", "confirm"]),
];

/// `GET /api/v1/topology`.
pub(crate) async fn topology(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    Ok(reply::json(StatusCode::OK, &admin_json::topology(&report(&frontend, request.uri()).await?)))
}

/// `GET /api/v1/gossip`.
pub(crate) async fn gossip(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    Ok(reply::json(StatusCode::OK, &admin_json::gossip(&report(&frontend, request.uri()).await?)))
}

async fn report(frontend: &Frontend, uri: &Uri) -> Result<ClusterReport, Problem> {
    match admin_reply(view(frontend, uri, RequestBody::Admin(Box::new(Admin::Show))).await?)? {
        AdminReply::Cluster(report) => Ok(*report),
        _ => Err(outcome::read_lost()),
    }
}

fn admin_reply(body: ResponseBody) -> Result<AdminReply, Problem> {
    if let ResponseBody::Admin(reply) = body { Ok(*reply) } else { Err(outcome::failure(&body)) }
}

/// `POST /api/v1/admin/topology?do=ACTION`.
pub(crate) async fn change_members(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (action, params) = parse(&request, OF_MEMBERS)?;
    let names = || params.required("node").and_then(|_| params.list("node"));
    let settings = |names: &[String]| {
        node_settings(names, &params.list("addr")?, &params.list("zone")?, params.parsed("capacity")?)
            .map_err(|why| Problem::bad("bad-parameter", why))
    };
    let is_lost = params.flag("lost")?;
    let owned = |name| params.required(name).map(str::to_owned);
    let change = match action {
        "add" => Change::add(settings(&names()?)?, params.text("datacenter")?),
        "remove" => Change::Remove { names: names()?, is_lost },
        "replace" => {
            let with = settings(&[owned("with")?])?.remove(0);
            Change::Replace { name: owned("node")?, with, is_lost }
        }
        "set" => Change::Set(settings(&names()?)?),
        "force" => Change::Force(names()?),
        "rename-datacenter" => Change::RenameDatacenter { name: owned("datacenter")?, to: owned("to")? },
        "remove-datacenter" => Change::RemoveDatacenter { name: owned("datacenter")?, is_lost },
        "accept-loss" => Change::AcceptLoss,
        _ => Change::Undo,
    };
    if is_lost || action == "force" {
        check_confirmed(
            &params,
            params.required(if action == "remove-datacenter" { "datacenter" } else { "node" })?,
        )?;
    }
    submit(&frontend, &params, change).await
}

/// `POST /api/v1/admin/keyspace?do=ACTION&name=NAME`.
pub(crate) async fn change_keyspace(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let keys = || KeyspaceSetting::ALL.iter().map(|setting| setting.key);
    let options: Vec<String> = keys().map(|key| key.replace('_', "-")).collect();
    let known: Vec<&str> = std::iter::once("name").chain(options.iter().map(String::as_str)).collect();
    let (action, params) =
        parse(&request, &[("create", &known), ("alter", &known), ("drop", &["name", "confirm"])])?;
    let name = params.required("name")?.to_owned();
    let mut edit = KeyspaceEdit::default();
    for (key, option) in keys().zip(&options) {
        if let Some(text) = params.text(option)? {
            edit.set(key, text).map_err(|why| bad(option, &why))?;
        }
    }
    let change = match action {
        "create" => Change::CreateKeyspace { name, edit },
        "alter" => Change::AlterKeyspace { name, edit },
        _ => {
            check_confirmed(&params, &name)?;
            Change::DropKeyspace { name, is_forced: params.flag("force")? }
        }
    };
    submit(&frontend, &params, change).await
}

/// The action of `request` and its parameters. Those of other actions are refused.
fn parse(request: &Request, actions: &Actions) -> Result<(&'static str, Params), Problem> {
    let mut all: Vec<&str> = actions.iter().flat_map(|(_, known)| *known).chain(COMMON).copied().collect();
    all.sort_unstable();
    all.dedup();
    let params = Params::parse(request.uri().query(), &all)?;
    refuse_web_page(request)?;
    let wanted = params.text("do")?;
    let Some((action, known)) = actions.iter().find(|(action, _)| Some(*action) == wanted) else {
        let names: Vec<&str> = actions.iter().map(|(action, _)| *action).collect();
        return Err(bad("do", &format!("use one of {}", names.join(", "))));
    };
    Ok((action, Params::parse(request.uri().query(), &[COMMON, known].concat())?))
}

fn check_confirmed(params: &Params, names: &str) -> Result<(), Problem> {
    if params.flag("dry-run")? || params.text("confirm")? == Some(names) {
        return Ok(());
    }
    let detail = format!(
        "this gives up the data of {names}: add confirm={names}, or dry-run=true; nothing was changed"
    );
    Err(Problem::bad("confirmation-missing", detail).with("parameter", "confirm"))
}

async fn submit(frontend: &Frontend, params: &Params, change: Change) -> Result<Response, Problem> {
    let id =
        params.text("id")?.map_or_else(|| format!("{:016x}", RandomState::new().hash_one(())), str::to_owned);
    let is_dry_run = params.flag("dry-run")?;
    // For a drop, `force` overrides the protection of the keyspace instead.
    let is_forced = params.flag("force")? && !matches!(change, Change::DropKeyspace { .. });
    let caveat = lost_majority(frontend, params.deadline_ms()?, moves::declared_lost(&change)).await;
    let answer = |result, report| {
        let mut fields = admin_json::change(result, &report);
        if let Some(caveat) = caveat {
            fields["caveats"] = vec![caveat].into();
        }
        Ok(reply::json(StatusCode::OK, &fields))
    };
    let admin = if is_dry_run {
        Admin::dry_run(change)
    } else {
        // With the change in the hash, an id that is used again for another change is not taken for a repetition.
        Admin::apply(xxh3_64_with_seed(&change.to_bytes(), xxh3_64(id.as_bytes())), change)
    };
    let pending = frontend.submit(
        RequestBody::Admin(Box::new(if is_forced { admin.forced() } else { admin })),
        RequestOptions::without_receipt(params.deadline_ms()?),
    )?;
    match pending.reply().await.map_or(Ok(AdminReply::Undecided), |response| admin_reply(response.body))? {
        AdminReply::Planned(report) => answer("planned", report),
        AdminReply::Applied(report) => answer("applied", report),
        AdminReply::Refused(why) => Err(refused(&why)),
        _ if is_dry_run => Err(outcome::read_lost()),
        _ => {
            let detail = format!("no decision in time: the change may still be made; repeat it with id={id}");
            Err(Problem::unknown("change-undecided", detail).with("id", id))
        }
    }
}

/// The warning for declaring the members `lost`. If the topology can't be read, the change goes on without one.
async fn lost_majority(frontend: &Frontend, deadline_ms: u32, lost: &[String]) -> Option<String> {
    if lost.is_empty() {
        return None;
    }
    let shown = frontend
        .call(RequestBody::Admin(Box::new(Admin::Show)), RequestOptions::without_receipt(deadline_ms));
    let AdminReply::Cluster(report) = admin_reply(shown.await.ok()?.body).ok()? else { return None };
    moves::lost_majority(&Topology::of_view(report.topology, None).ok()?, lost)
}

fn refused(why: &ChangeRefused) -> Problem {
    let detail = why.to_string();
    match why.kind {
        ChangeRefusedKind::Invalid => Problem::bad("change-invalid", detail),
        ChangeRefusedKind::NotFound => Problem::rejected(StatusCode::NOT_FOUND, "no-such-name", detail),
        ChangeRefusedKind::Exists => Problem::rejected(StatusCode::CONFLICT, "name-exists", detail),
        ChangeRefusedKind::Conflict => Problem::rejected(StatusCode::CONFLICT, "change-conflict", detail),
        ChangeRefusedKind::Unavailable => {
            Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "unavailable", detail).retry_soon()
        }
    }
}
