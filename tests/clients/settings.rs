//! The settings of a run, from the environment.

use std::env::{self, VarError};

use crate::install;
use crate::roster::{APPLICATIONS, CLIENTS, Client, LIBRARIES};

/// Which clients are tested, and how thoroughly.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The clients of `CLIENTS`; `None`: those that are quick to install.
    wanted: Option<Vec<String>>,
    /// `CLIENTS_RECORD`: whether handshakes are written instead of compared.
    pub records: bool,
    /// `CLIENTS_SEQUENCES`: how many sequences of commands go to both servers. Twice as many scripts do.
    pub sequences: u32,
    /// `CLIENTS_SEED`: the seed of the sequences.
    pub seed: u64,
}

impl Settings {
    pub fn read() -> Result<Settings, String> {
        Ok(Settings {
            wanted: variable("CLIENTS")?
                .map(|text| text.split(',').map(str::to_owned).collect())
                .map(known)
                .transpose()?,
            records: variable("CLIENTS_RECORD")?.is_some(),
            sequences: number("CLIENTS_SEQUENCES", 150)?,
            seed: number("CLIENTS_SEED", 1)?,
        })
    }

    /// Whether to test `client`.
    pub fn wants(&self, client: &Client) -> bool {
        self.asks_for(client.name).unwrap_or_else(|| client.cheap || install::is_there(client))
    }

    /// Whether `CLIENTS` includes `name`, if it is set.
    pub fn asks_for(&self, name: &str) -> Option<bool> {
        Some(self.wanted.as_ref()?.iter().any(|wanted| wanted == "all" || wanted == name))
    }
}

fn variable(name: &str) -> Result<Option<String>, String> {
    match env::var(name) {
        Ok(text) => Ok(Some(text)),
        Err(VarError::NotPresent) => Ok(None),
        Err(why) => Err(format!("{name}: {why}")),
    }
}

fn number<N: std::str::FromStr<Err: std::fmt::Display>>(name: &str, default: N) -> Result<N, String> {
    match variable(name)? {
        Some(text) => text.parse().map_err(|why| format!("{name}={text}: {why}")),
        None => Ok(default),
    }
}

fn known(names: Vec<String>) -> Result<Vec<String>, String> {
    let clients = CLIENTS.iter().chain(APPLICATIONS).map(|client| client.name);
    let all: Vec<&str> = ["all", LIBRARIES].into_iter().chain(clients).collect();
    match names.iter().find(|name| !all.contains(&name.as_str())) {
        None => Ok(names),
        Some(unknown) => Err(format!("CLIENTS: there is no {unknown}; there are {}", all.join(", "))),
    }
}
