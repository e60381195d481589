//! How long and how often: small by default, more by the environment.

use std::env;
use std::fmt;
use std::time::Duration;

/// The duration, the number of rounds and the seed of the cases.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Seeds the random choices; the timing of processes and networks is not repeatable.
    pub seed: u64,
    /// For how long faults are planted in one round.
    pub nemesis: Duration,
    /// For how long a node and the holder of a lock are paused.
    pub pause: Duration,
    /// How often each case is run, with the next seed each time.
    pub rounds: u64,
    /// Requests per second.
    pub rate: u64,
    /// Pairs of writes that the cases of `order` judge.
    pub pairs: u64,
    /// How often the cases of `sound_disks` restart every replica.
    pub restarts: u64,
    /// The timeout of a request.
    pub timeout: &'static str,
}

impl Settings {
    /// From the environment.
    pub fn read() -> Result<Settings, String> {
        Ok(Settings {
            seed: number("FAULTS_SEED", 1)?,
            nemesis: Duration::from_secs(number("FAULTS_SECONDS", 3)?),
            pause: Duration::from_secs(number("FAULTS_PAUSE_SECONDS", 2)?),
            rounds: number("FAULTS_ROUNDS", 1)?,
            rate: number("FAULTS_RATE", 300)?,
            pairs: number("FAULTS_PAIRS", 1_000)?,
            restarts: number("FAULTS_RESTARTS", 2)?,
            timeout: "1s",
        })
    }

    /// The seeds of the rounds.
    pub fn seeds(&self) -> impl Iterator<Item = u64> + use<> {
        let first = self.seed;
        (0..self.rounds).map(move |round| first.wrapping_add(round))
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings { seed, nemesis, rounds, rate, pairs, restarts, .. } = self;
        let (seconds, pause) = (nemesis.as_secs(), self.pause.as_secs());
        write!(
            f,
            "FAULTS_SEED={seed} FAULTS_SECONDS={seconds} FAULTS_PAUSE_SECONDS={pause} FAULTS_ROUNDS={rounds} FAULTS_RATE={rate} \
             FAULTS_PAIRS={pairs} FAULTS_RESTARTS={restarts}"
        )
    }
}

fn number(name: &str, default: u64) -> Result<u64, String> {
    let Ok(text) = env::var(name) else { return Ok(default) };
    match text.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ => Err(format!("{name} = {text:?}: a number from 1 on must be there")),
    }
}
