//! `del --prefix`: deletes or counts the keys with a prefix, and says how many however it ends.

use std::cell::Cell;
use std::io::{self, IsTerminal as _};

use futures_util::stream::{self, FuturesUnordered, LocalBoxStream, StreamExt as _};
use quorate_backup::bulk::Patience;
use quorate_client::{ClientError, Options};
use quorate_types::{KeyspaceId, Refusal};
use quorate_wire::{DeletionCounts, DeletionQuery, PrefixDeletion, RequestBody, ResponseBody};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep_until};

use crate::cli::Del;
use crate::cli::key::{Key, quoted_key, to_text};
use crate::cluster::session::{Session, rejected};
use crate::commands::scan::pattern_note;
use crate::output::answer::{Abort, Answer, Ended, Screen};
use crate::output::confirm::confirm;
use crate::output::exit::Exit;
use crate::output::failure::{self, Explanation, RequestInfo};
use crate::output::progress::KeyProgress;
use crate::output::text::{count, counted};

/// Deletes the keys with `prefix`, if that is confirmed.
pub async fn delete_prefix(session: &Session, args: &Del, prefix: &Key, screen: &mut Screen<'_>) -> Ended {
    let keyspace = args.request.keyspace.as_deref().unwrap_or("default");
    let empty = || rejected("the prefix is empty; `kvctl truncate KEYSPACE` deletes all keys of a keyspace");
    let mut query =
        DeletionQuery::new(KeyspaceId::of_name(keyspace), prefix.0.clone().into()).ok_or_else(empty)?;
    (query.read, query.write) = (args.request.read_level(), args.request.write_level());
    query.rate = args.rate;
    let options = session.options(&args.request, None)?;
    let job = Job { session, args, prefix: &prefix.0, keyspace, query, options };
    if !args.yes && !args.dry_run {
        let mut keys = "The keys".to_owned();
        if io::stdin().is_terminal() {
            // Without a handler for signals, which would keep Ctrl-C from ending the prompt.
            let found = job.run(Mode::Count, stream::pending().boxed_local()).await?;
            if found == 0 {
                return Ok(screen.show(&job.done(Mode::Delete, 0))?);
            }
            keys = counted(found, "key");
        }
        let question = format!("{keys} {} will be deleted. Type the prefix to confirm: ", job.which());
        confirm("del", &question, to_text(&prefix.0).trim(), screen)?;
    }
    let mode = if args.dry_run { Mode::Count } else { Mode::Delete };
    let keys = job.run(mode, interrupts()?).await?;
    Ok(screen.show(&job.done(mode, keys))?)
}

/// Yields at Ctrl-C and SIGTERM. A handler for SIGHUP would defeat `nohup`.
fn interrupts() -> io::Result<LocalBoxStream<'static, ()>> {
    let mut all = Vec::new();
    for kind in [SignalKind::interrupt(), SignalKind::terminate()] {
        let mut signal = signal(kind)?;
        all.push(stream::poll_fn(move |cx| signal.poll_recv(cx)));
    }
    Ok(stream::select_all(all).boxed_local())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Count,
    Delete,
}

/// A request that has failed for good.
struct Failure {
    error: ClientError,
    /// Whether one of its attempts may have been applied.
    is_unknown: bool,
    verb: &'static str,
}

struct Job<'a> {
    session: &'a Session,
    args: &'a Del,
    prefix: &'a [u8],
    keyspace: &'a str,
    query: DeletionQuery,
    options: Options,
}

impl Job<'_> {
    /// Returns the number of keys. After the first interrupt it waits for the requests in flight, and after the second it does not.
    async fn run(&self, mode: Mode, mut interrupts: LocalBoxStream<'_, ()>) -> Result<u64, Abort> {
        let mut query = self.query.clone();
        query.is_dry_run = mode == Mode::Count;
        let (mut deletion, mut progress) = (PrefixDeletion::new(query), KeyProgress::new());
        let (began, is_ending) = (Instant::now(), &Cell::new(false));
        let (mut pending, mut failure, mut is_interrupted) = (FuturesUnordered::new(), None, false);
        loop {
            while let Some((ticket, body)) = deletion.next_request(began.elapsed()) {
                pending.push(async move { (ticket, self.send(body, is_ending).await) });
            }
            progress.show(deletion.counts().keys, deletion.part_done());
            let due = deletion.next_timer();
            if pending.is_empty() && due.is_none() {
                break;
            }
            tokio::select! {
                Some((ticket, result)) = pending.next() => match result {
                    Ok(response) => {
                        let failed = deletion.on_response(ticket, response);
                        assert!(failed.is_none(), "the client returns failures as errors: {failed:?}");
                    }
                    Err(failed) => {
                        match failed.error.refusal() {
                            _ if failed.is_unknown => deletion.on_unknown(ticket),
                            // The deletion goes on if only the order of its scan was refused.
                            Some(reason) => if deletion.on_response(ticket, ResponseBody::refused(reason.clone())).is_none() {
                                continue;
                            },
                            None => deletion.on_refused(ticket),
                        }
                        is_ending.set(true);
                        failure.get_or_insert(failed);
                    }
                },
                () = sleep_until(began + due.unwrap_or_default()), if due.is_some() => {}
                _ = interrupts.next() => {
                    if std::mem::replace(&mut is_interrupted, true) {
                        break;
                    }
                    deletion.stop();
                    is_ending.set(true);
                }
            }
        }
        drop(progress);
        let counts = if mode == Mode::Delete { deletion.counts() } else { DeletionCounts::default() };
        let explanation = match failure {
            _ if is_interrupted => None,
            Some(Failure { error, verb, .. }) => {
                Some(self.session.explain(RequestInfo::of(verb), &error).await)
            }
            None => return Ok(deletion.counts().keys),
        };
        Err(self.incomplete(explanation, counts).into())
    }

    /// Sends a request, and repeats it while nodes fail, unless the deletion is ending.
    async fn send(&self, body: RequestBody, is_ending: &Cell<bool>) -> Result<ResponseBody, Failure> {
        let (mut patience, mut is_unknown) = (Patience::default(), false);
        let verb = if body.is_write() { "del" } else { "scan" };
        let is_first_range = matches!(&body, RequestBody::Range(page) if page.range.start() == self.prefix);
        loop {
            let error = match self.session.client.forward(body.clone(), &self.options).await {
                Ok(reply) => return Ok(reply.value),
                Err(error) => error,
            };
            is_unknown |= matches!(failure::exit(&error), Exit::Unknown | Exit::Bug);
            // Before its first page, a deletion can do without the index.
            let falls_back =
                is_first_range && error.refusal().is_some_and(|why| matches!(why, Refusal::Indexing));
            let repeats = !falls_back && !is_ending.get() && !self.args.request.no_retry;
            let waited = if repeats { patience.wait(error).await } else { Err(error) };
            waited.map_err(|error| Failure { error, is_unknown, verb })?;
        }
    }

    fn which(&self) -> String {
        format!("with the prefix {} in keyspace {}", quoted_key(self.prefix), self.keyspace)
    }

    fn done(&self, mode: Mode, keys: u64) -> Answer {
        let (result, deleted, words) = match mode {
            Mode::Count => ("dry_run", 0, "would be deleted"),
            Mode::Delete => ("deleted", keys, "deleted"),
        };
        let text = format!("{} {} {words}\n", counted(keys, "key"), self.which());
        let fields = json!({
            "verb": "del", "keyspace": self.keyspace, "result": result, "matched": keys, "deleted": deleted, "unknown": 0,
        });
        Answer::new(Exit::Ok, text, fields).with_note(pattern_note(self.prefix, keys))
    }

    /// The answer after a `failure`, or else after an interrupt. It has the state of the whole deletion, not that of one request.
    fn incomplete(&self, failure: Option<Explanation>, counts: DeletionCounts) -> Answer {
        let DeletionCounts { keys, unknown, .. } = counts;
        let maybe =
            if unknown == 0 { String::new() } else { format!(", and {} more may be", count(unknown)) };
        let state = format!("{} {} deleted{maybe}", counted(keys, "key"), self.which());
        let advice = "the same command again, for the remaining keys".to_owned();
        let mut answer = Answer::from(match failure {
            Some(failure) if failure.exit == Exit::Usage => Explanation { state, ..failure },
            Some(failure) => Explanation { state, advice, ..failure },
            None => {
                let (fields, cause) = (json!({ "result": "interrupted" }), "error: interrupted\n".to_owned());
                Explanation { exit: Exit::Interrupted, fields, cause, state, advice }
            }
        });
        (answer.json["verb"], answer.json["keyspace"]) = (json!("del"), json!(self.keyspace));
        (answer.json["deleted"], answer.json["unknown"]) = (json!(keys), json!(unknown));
        if keys + unknown > 0 {
            answer.json["state"] = json!("partial");
            if answer.exit != Exit::Interrupted {
                answer.exit = Exit::Partial;
            }
        }
        answer
    }
}
