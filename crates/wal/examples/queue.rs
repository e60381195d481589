//! A durable queue with any number of async producers and one consumer. The jobs stay on disk.
//!
//! ```text
//! cargo run -p quorate-wal --example queue -- DIR push JOB...    # one producer for each job
//! cargo run -p quorate-wal --example queue -- DIR pop            # prints the oldest job, and finishes it
//! ```
//!
//! The consumer stores a checkpoint for each job that it has finished, which works on a full disk too. A crash between the work
//! and that checkpoint delivers the job again: each is delivered at least once.

use std::io::{self, Write};
use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread;

use quorate_wal::{Error, Io, Lsn, Options, OwnedRecord, StdIo, Wal};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const JOB: u8 = 1;

/// Each task takes a clone.
#[derive(Clone)]
pub(crate) struct Producer {
    wal: Wal,
}

pub(crate) struct Consumer {
    wal: Wal,
    /// The oldest unfinished job.
    next: Lsn,
}

pub(crate) fn open(options: &Options, io: Arc<dyn Io>) -> Result<(Producer, Consumer)> {
    let (wal, recovery) = Wal::open(options, io)?;
    Ok((Producer { wal: wal.clone() }, Consumer { wal, next: recovery.resume_lsn() }))
}

impl Producer {
    /// Returns when the job is durable. If the future is dropped before that, the job may still be delivered.
    pub(crate) async fn push(&self, job: &[u8]) -> Result<Lsn> {
        if self.wal.is_out_of_room() {
            return Err("the disk is full, and the job was rejected: finish jobs or free space".into());
        }
        let append = self.wal.append_async(JOB, &[job]).await?;
        let lsn = append.lsn();
        match append.await {
            // The record is still staged, so another append would store it twice.
            Err(Error::NoRoom { .. }) => Ok(self.wal.when_durable(lsn).await?),
            result => Ok(result?),
        }
    }
}

impl Consumer {
    /// The oldest unfinished job, if there is one. It reads from the disk in the caller's thread. A service would wait for more
    /// with `wal.subscribe().reached(self.next).await`.
    pub(crate) fn peek(&self) -> Result<Option<OwnedRecord>> {
        Ok(self.wal.read(self.next)?)
    }

    /// Durably removes the job that `peek` has returned. It syncs the checkpoint in the caller's thread.
    pub(crate) async fn finish(&mut self, job: &OwnedRecord) -> Result<()> {
        self.wal.when_durable(job.lsn).await?;
        self.next = self.wal.store_checkpoint(job.lsn)?.next();
        Ok(())
    }

    pub(crate) fn close(self) -> Result<()> {
        self.wal.recycle()?;
        Ok(self.wal.close()?)
    }
}

/// Takes the place of your executor. With tokio, each producer would be a task instead of a thread.
fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (waker, mut future) = (Waker::from(Arc::new(Unpark(thread::current()))), pin!(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

fn run(args: &[&str]) -> Result<()> {
    const USAGE: &str = "usage: queue DIR push JOB... | pop";
    let [dir, command @ ..] = args else { return Err(USAGE.into()) };
    let (producer, mut consumer) = open(&Options::new(dir).segment_bytes(1 << 20), StdIo::shared())?;
    match command {
        ["push", jobs @ ..] => thread::scope(|scope| {
            let pushes = jobs.iter().map(|job| producer.push(job.as_bytes()));
            let tasks: Vec<_> = pushes.map(|push| scope.spawn(|| block_on(push))).collect();
            tasks.into_iter().try_for_each(|task| task.join().map_err(|_| "a producer panicked")?.map(drop))
        })?,
        ["pop"] => {
            if let Some(job) = consumer.peek()? {
                writeln!(io::stdout(), "{}", String::from_utf8_lossy(&job.payload))?;
                block_on(consumer.finish(&job))?;
            }
        }
        _ => return Err(USAGE.into()),
    }
    consumer.close()
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let Err(error) = run(&args.iter().map(String::as_str).collect::<Vec<_>>()) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}
