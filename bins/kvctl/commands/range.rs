//! `get` with a range: prints some elements of a collection or a stream in a serial keyspace.

use quorate_backup::bulk::{Transactions, of_read, replies};
use quorate_commands::{Selection, Slice};
use quorate_types::collection::Collection;
use serde_json::json;

use crate::cli::key::quoted_key;
use crate::cli::{Get, GetValue};
use crate::cluster::session::Session;
use crate::output::answer::{Answer, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::files;
use crate::output::text::json_bytes;

pub async fn range(
    session: &Session,
    args: &GetValue,
    mut selection: Selection,
    screen: &Screen<'_>,
) -> Result<Answer, Answer> {
    let Get { key, request } = &args.read;
    // A program would take the first elements for all. One more shows whether they are.
    let needs_all = args.limit.is_none() && (screen.look)().is_none();
    selection.limit += u32::from(needs_all);
    let is_full = |slice: &Slice| {
        let read = Collection::parse_header(&slice.elements).ok().flatten();
        read.is_some_and(|read| read.len() >= selection.limit as usize)
    };
    let transactions =
        Transactions::new(&session.client, request.keyspace.as_deref(), session.options(request, None)?);
    let read = async { transactions.run_once(&[selection.command(&key.0)]).await.map_err(of_read) };
    let output = session.call(RequestInfo { verb: "get", key: Some(&key.0), level: None }, read).await?;
    let (mut fields, name) = (json!({ "verb": "get", "key": json_bytes(&key.0) }), quoted_key(&key.0));
    match replies(output).map(|replies| replies.first().and_then(Slice::of)) {
        Ok(Some(slice)) if needs_all && is_full(&slice) => Err(files::refused(
            &format!("more than {} elements of key {name} match", Selection::LIMIT_DEFAULT),
            "--limit with the number to print, or `kvctl export`",
        )),
        Ok(Some(slice)) => {
            (fields["result"], fields["value"]) = (json!("found"), json!(slice.json()));
            Ok(Answer::new(Exit::Ok, format!("{}\n", slice.json()), fields)
                .with_raw(slice.json().to_string()))
        }
        Ok(None) => {
            fields["result"] = json!("not_found");
            Err(Answer::failure(Exit::No, fields, format!("kvctl: key {name} not found\n")))
        }
        Err(error) => {
            let why = error.split_once(' ').map_or(&*error, |(_, why)| why);
            (fields["result"], fields["error"]) = (json!("rejected"), json!(why));
            Err(Answer::failure(Exit::Usage, fields, format!("error: key {name}: {why}\n")))
        }
    }
}
