//! `watch`: prints the events of a key or prefix until it is interrupted.
//!
//! Invariant: a cursor is saved only after the events before it were flushed. So a restart may repeat events, but skips none.

mod cursor_file;
mod line;

use std::io;
use std::os::fd::AsFd as _;

use futures_util::FutureExt as _;
use quorate_client::{ClientError, Refusal, WatchEvent, WatchOptions};
use tokio::io::Interest;
use tokio::net::unix::pipe;

use crate::cli::{Format, RequestArgs, Watch};
use crate::cluster::session::Session;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;

/// Follows the keys that `args` names, until an error or the end of the program that reads the output.
pub async fn watch(session: &Session, args: &Watch, screen: &mut Screen<'_>) -> Ended {
    // The output has no end, so it can't be one JSON object.
    let screen =
        &mut screen.with_format(if screen.format == Format::Json { Format::Ndjson } else { screen.format });
    let ended = tokio::select! {
        biased;
        Ok(()) = output_closed() => Ok(Exit::Ok),
        ended = follow(session, args, screen) => ended,
    };
    Ok(screen.finish(ended)?)
}

/// Waits until standard output is a pipe without a reader. Otherwise only the next event would show that. It fails for a file.
async fn output_closed() -> io::Result<()> {
    // The checked constructor would make standard output non-blocking.
    let output = pipe::Sender::from_owned_fd_unchecked(io::stdout().as_fd().try_clone_to_owned()?)?;
    output.ready(Interest::ERROR).await.map(drop)
}

async fn follow(session: &Session, args: &Watch, screen: &mut Screen<'_>) -> Ended {
    let (keyspace, coordinator) = (args.keyspace.clone(), args.coordinator.clone());
    let options = session.options(&RequestArgs { coordinator, keyspace, ..RequestArgs::default() }, None)?;
    if let Some(prefix) = &args.prefix {
        write!(screen.err, "{}", super::scan::pattern_note(&prefix.0, 0))?;
    }
    let mut watch = session.client.watch(watch_options(args)?, &options);
    loop {
        let next = if let Some(next) = watch.next().now_or_never() {
            next
        } else {
            screen.out.flush()?;
            watch.next().await
        };
        match (next, &args.cursor_file) {
            (Some(Ok(WatchEvent::Progress(cursor))), Some(path)) => {
                screen.out.flush()?;
                cursor_file::save(path, &cursor)?;
            }
            (Some(Ok(event)), _) => line::print(&event, args, &session.names, screen)?,
            (Some(Err(error)), _) => return Err(failed(session, args, &error).await.into()),
            (None, _) => return Ok(Exit::Ok),
        }
    }
}

fn watch_options(args: &Watch) -> Result<WatchOptions, Answer> {
    let mut watch = match &args.key {
        Some(key) => WatchOptions::key(key.0.clone()),
        None => WatchOptions::prefix(args.prefix.clone().map(|prefix| prefix.0).unwrap_or_default()),
    };
    if args.keys_only {
        watch = watch.keys_only();
    }
    Ok(match args.cursor_file.as_deref().map(cursor_file::read).transpose()?.flatten() {
        Some(cursor) => watch.resume(&cursor),
        None if args.from_now => watch.without_listing(),
        None => watch,
    })
}

async fn failed(session: &Session, args: &Watch, error: &ClientError) -> Answer {
    match (error, &args.cursor_file) {
        (ClientError::Rejected { reason: Refusal::CursorDamaged, .. }, Some(path)) => {
            cursor_file::refused(path, cursor_file::DAMAGED)
        }
        (ClientError::Rejected { reason: Refusal::CursorForeign, .. }, Some(path)) => {
            cursor_file::refused(path, "belongs to a watch of another keyspace, key or prefix")
        }
        _ => session.failed(RequestInfo::of("watch"), error).await,
    }
}
