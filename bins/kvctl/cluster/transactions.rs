//! Runs Redis commands in a serial keyspace, over the native port.

use quorate_client::{Client, ClientError, Options};
use quorate_types::{KeyspaceId, Refusal};
use quorate_wire::{Instruction, Output, Program, Reply, RequestBody, ResponseBody};

use crate::cluster::bulk::Patience;

/// The reply to `PEXPIRETIME` for a key that does not exist.
pub const ABSENT: i64 = -2;

/// A serial keyspace, and the options of the requests to it.
#[derive(Clone)]
pub struct Transactions {
    client: Client,
    keyspace: KeyspaceId,
    options: Options,
}

impl Transactions {
    /// `keyspace` is `default` if it is not named.
    pub fn new(client: &Client, keyspace: Option<&str>, options: Options) -> Transactions {
        Transactions {
            client: client.clone(),
            keyspace: KeyspaceId::of_name(keyspace.unwrap_or("default")),
            options,
        }
    }

    /// Whether the keyspace is serial. Unlike reading the topology, this needs no permission.
    pub async fn is_serial(&self) -> Result<bool, ClientError> {
        match self.run(&[]).await {
            Err(ClientError::Rejected {
                reason: Refusal::Unsupported { .. } | Refusal::PeerTooOld { .. },
                ..
            }) => Ok(false),
            ran => ran.map(|_| true),
        }
    }

    /// Runs `commands` as one transaction, at most once.
    pub async fn run_once(&self, commands: &[Instruction]) -> Result<Output, ClientError> {
        let program = Box::new(Program { instructions: commands.to_vec(), ..Program::default() });
        let body = RequestBody::Program { keyspace: self.keyspace, key: None, program };
        match self.client.forward(body, &self.options).await?.value {
            ResponseBody::Executed(executed) => Ok(executed.output),
            _ => Err(ClientError::Nonsense { addr: "a node".to_owned() }),
        }
    }

    /// Runs `commands` that are safe to repeat, with [`Patience`].
    pub async fn run(&self, commands: &[Instruction]) -> Result<Output, ClientError> {
        let mut patience = Patience::default();
        loop {
            match self.run_once(commands).await {
                Ok(output) => return Ok(output),
                Err(error) => patience.wait(error).await?,
            }
        }
    }
}

/// The replies in `output`, or its first error.
pub fn replies(output: Output) -> Result<Vec<Reply>, String> {
    match output {
        Output::Finished { replies, .. } => {
            let error = |reply: &_| if let Reply::Error(why) = reply { Some(why.clone()) } else { None };
            replies.iter().find_map(error).map_or(Ok(replies), Err)
        }
        Output::WatchFailed => Err("a watched key has changed".to_owned()),
        Output::Aborted(why) => Err(why),
    }
}

/// `error` for commands that only read. The client takes every program for a write.
pub fn of_read(error: ClientError) -> ClientError {
    match error {
        ClientError::Unheard { trail } | ClientError::Indeterminate { trail, .. } => {
            ClientError::NoAnswer { trail }
        }
        other => other,
    }
}
