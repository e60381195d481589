//! `get` with a range: prints some elements of a collection or a stream in a serial keyspace.

use quorate_backup::bulk::{Transactions, of_read, replies};
use quorate_commands::{Selection, Slice};
use serde_json::json;

use crate::cli::Get;
use crate::cli::key::quoted_key;
use crate::cluster::session::Session;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::text::json_bytes;

pub async fn range(
    session: &Session,
    Get { key, request }: &Get,
    selection: &Selection,
) -> Result<Answer, Answer> {
    let transactions =
        Transactions::new(&session.client, request.keyspace.as_deref(), session.options(request, None)?);
    let read = async { transactions.run_once(&[selection.command(&key.0)]).await.map_err(of_read) };
    let output = session.call(RequestInfo { verb: "get", key: Some(&key.0), level: None }, read).await?;
    let (mut fields, name) = (json!({ "verb": "get", "key": json_bytes(&key.0) }), quoted_key(&key.0));
    match replies(output).map(|replies| replies.first().and_then(Slice::of)) {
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
