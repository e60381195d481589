//! `top`: the figures of the dashboard in a terminal.

mod frame;
mod full_screen;

use std::io;
use std::path::Path;
use std::time::Duration;

use quorate_status::{ClusterStatus, View};
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use crate::cli::{Global, Top};
use crate::cluster::cluster_status::{gather, refresh};
use crate::cluster::session::{Session, runtime};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::text::wall_ms;
use frame::{Controls, Sample};
use full_screen::{FullScreen, Input};

const REQUEST: RequestInfo<'static> = RequestInfo::of("top");

/// Shows samples until `q`; without a terminal or with `--count`, prints them one after the other.
pub fn run(args: &Top, global: &Global, here: &Path, screen: &mut Screen<'_>) -> Ended {
    runtime()?.block_on(async {
        let session = Session::open(global, here).await?;
        let cluster = session.call(REQUEST, refresh(&session, &gather(&session, "top").await?)).await?;
        let (sender, samples) =
            watch::channel(Sample { before: Vec::new(), view: View::of(&cluster, wall_ms()) });
        let shown = async {
            match args.count {
                None if screen.terminal().is_some_and(|terminal| terminal.moves) => {
                    interact(samples, screen).await
                }
                count => print(samples, count.unwrap_or(1), screen).await,
            }
        };
        // Concurrently, so that keys work while a node does not answer.
        tokio::select! {
            exit = shown => Ok(exit?),
            denial = sample(&session, cluster, args.interval, sender) => Err(denial.into()),
        }
    })
}

/// Samples until a node refuses the user, and returns that refusal.
async fn sample(
    session: &Session,
    mut cluster: ClusterStatus,
    interval: Duration,
    samples: watch::Sender<Sample>,
) -> Answer {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.reset();
    loop {
        ticks.tick().await;
        cluster = match session.call(REQUEST, refresh(session, &cluster)).await {
            Ok(next) => next,
            Err(denial) => return denial,
        };
        let view = View::of(&cluster, wall_ms());
        samples.send_modify(|sample| sample.before = std::mem::replace(&mut sample.view, view).nodes);
    }
}

async fn print(
    mut samples: watch::Receiver<Sample>,
    count: u64,
    screen: &mut Screen<'_>,
) -> io::Result<Exit> {
    for printed in 0..count {
        samples.changed().await.map_err(io::Error::other)?;
        let mut answer = samples.borrow().answer(screen.terminal());
        if printed > 0 {
            answer.text.insert(0, '\n');
        }
        screen.show(&answer)?;
    }
    Ok(Exit::Ok)
}

async fn interact(mut samples: watch::Receiver<Sample>, screen: &Screen<'_>) -> io::Result<Exit> {
    let mut full_screen = FullScreen::open()?;
    let (mut sample, mut controls) = (samples.borrow().clone(), Controls::default());
    // Both fail when the terminal is closed.
    while let Some(terminal) = screen.terminal()
        && full_screen::draw(&sample.screen(&mut controls, terminal, full_screen::rows())).is_ok()
    {
        tokio::select! {
            _ = samples.changed(), if !controls.is_paused => sample = samples.borrow().clone(),
            input = full_screen.next() => match input? {
                Input::End(exit) => return Ok(exit),
                Input::Key(key) => controls.on_key(key),
                Input::Redraw => {}
            },
        }
    }
    Ok(Exit::Interrupted)
}
