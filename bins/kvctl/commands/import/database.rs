//! Finds the keyspace for a database of Redis: the one that `SELECT` of the same number uses.

use super::redis::Url;
use crate::cli::interchange::Import;
use crate::cluster::redis::{Connection, addresses};
use crate::cluster::session::Session;
use crate::commands::databases;
use crate::output::answer::Answer;
use crate::output::problem::Problem;

/// The keyspace that `args` name, or else that of their database. If that is missing, it is created.
pub(super) async fn keyspace(session: &mut Session, args: &Import) -> Result<Option<String>, Answer> {
    let refused =
        |why: &str, advice: &str| Problem::refused(why, advice).answer("import", "nothing was written");
    let number = match (&args.request.keyspace, args.db, Url::of(&args.source)) {
        (Some(_), ..) | (None, None, None) => return Ok(args.request.keyspace.clone()),
        (None, Some(number), _) => number,
        (None, None, Some(url)) => url
            .database()
            .ok_or_else(|| refused("the database of the URL is not a number", "redis://HOST:PORT/NUMBER"))?,
    };
    let mut all = databases::keyspaces(session, "import").await?;
    let Some(name) = all.remove(&number) else {
        let why = format!("the keyspace of database {number} is not known");
        let advice = format!("name it with -k; by default, `SELECT {number}` uses db{number}, up to db15");
        return if number == 0 { Ok(None) } else { Err(refused(&why, &advice)) };
    };
    if number == 0 || session.check_keyspace(&name).is_ok() {
        return Ok(Some(name));
    }
    if args.dry_run {
        // A new database gets the settings of database 0.
        return Ok(all.remove(&0));
    }
    for addr in addresses(session).await {
        let select = async { Connection::open(&addr, session).await?.require(&["SELECT", &name]).await };
        if let Ok(Ok(_)) = tokio::time::timeout(session.timeout, select).await {
            // The node that is asked next may not know the keyspace yet.
            session.view = None;
            return Ok(Some(name));
        }
    }
    let why =
        format!("the keyspace {name} of database {number} does not exist, and no Redis port has created it");
    let advice =
        format!("send `SELECT {number}` as a user with `operate`, or `kvctl keyspace create {name}`");
    Err(refused(&why, &advice))
}
