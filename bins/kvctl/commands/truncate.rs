//! `truncate`: deletes all keys of a keyspace, after its name is typed again.

use std::time::Instant;

use quorate_client::{Force, Options};
use serde_json::json;

use crate::cli::Truncate;
use crate::cluster::session::Session;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::confirm::confirm;
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::text::{counted, elapsed, micros};

/// Truncates the keyspace, if that is confirmed.
pub async fn truncate(session: &Session, args: &Truncate, screen: &mut Screen<'_>) -> Ended {
    session.check_keyspace(&args.name)?;
    if !args.yes {
        let warning = format!("All keys of keyspace {} will be deleted, on all nodes.", args.name);
        confirm("truncate", &format!("{warning} Type its name to confirm: "), &args.name, screen)?;
    }
    let mut options = Options::default().deadline(session.timeout).keyspace(&args.name);
    if let Some(level) = args.write {
        options = options.level(level);
    }
    let force = if args.force { Force::Yes } else { Force::No };
    let started = Instant::now();
    let request = RequestInfo { verb: "truncate", key: None, level: args.write };
    let reply = session.call(request, session.client.truncate(force, &options)).await?;
    let us = micros(started.elapsed());
    let (written, by) = (reply.value, session.names.name(reply.coordinator));
    let text = format!(
        "ok  all keys of {} are deleted on {} of each ({} needed) in {} by {by}\n",
        args.name,
        counted(written.acked.into(), "replica"),
        written.required,
        elapsed(us)
    );
    let fields = json!({
        "verb": "truncate",
        "keyspace": args.name,
        "result": "truncated",
        "version": session.names.version_json(written.version),
        "acked": written.acked,
        "required": written.required,
        "coordinator": by,
        "elapsed_us": us,
    });
    Ok(screen.show(&Answer::new(Exit::Ok, text, fields))?)
}
