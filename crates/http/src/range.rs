//! `/api/v1/range`: some elements of a collection or a stream in a serial keyspace.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use quorate_commands::{Selection, Slice};
use quorate_types::Refusal;
use quorate_wire::{Program, RequestBody};

use crate::frontend::Shared;
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::{access, commands, outcome, reply};

/// `GET`: 200 with the type, the length and the elements, or 404.
pub(crate) async fn range(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::RANGE)?;
    let (keyspace, key, selection) =
        (params.keyspace(&frontend)?, params.required_key()?, selection(&params)?);
    let program = Box::new(Program { instructions: vec![selection.command(&key)], ..Program::default() });
    // With its key, the program needs the permission to read.
    let body = RequestBody::Program { keyspace, key: Some(key), program };
    if !frontend.is_serial(keyspace) {
        access::authorize(&body)?;
        let what = "a range needs a serial keyspace; get the whole value, or run `kvctl keyspace alter NAME --serial`".to_owned();
        return Err(outcome::refused(&Refusal::Unsupported { what }));
    }
    let executed = commands::execute(&frontend, &params, body).await?;
    if let Some(error) = executed.errors().next() {
        return Err(Problem::bad("bad-range", error.split_once(' ').map_or(&**error, |(_, why)| why)));
    }
    let slice = executed.replies().first().and_then(Slice::of);
    Ok(slice.map_or_else(|| reply::absent("no value"), |slice| reply::json(StatusCode::OK, &slice.json())))
}

fn selection(params: &Params) -> Result<Selection, Problem> {
    let limit = params.parsed("limit")?.unwrap_or(Selection::LIMIT_DEFAULT);
    if !(1..=Selection::LIMIT_MAX).contains(&limit) {
        return Err(params::bad("limit", &format!("it must be 1 to {}", Selection::LIMIT_MAX)));
    }
    let [from, to] = ["from", "to"].map(|name| params.bytes(name).unwrap_or_default().to_vec());
    Ok(Selection {
        offset: params.parsed("offset")?.unwrap_or(0),
        limit,
        from,
        to,
        is_reversed: params.flag("reverse")?,
    })
}
