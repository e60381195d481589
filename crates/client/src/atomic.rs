//! Conditional writes and increments: requests that read and write one key in one atomic step.

use bytes::Bytes;
use quorate_types::{Key, Version};
use quorate_wire::{
    ChangeId, Changed, Command, CommandError, CommandResult, Condition, ExpiryRequest, RequestBody,
    ResponseBody,
};

use crate::client::keyspace;
use crate::{Client, ClientError, Options, Reply};

/// The result of a conditional write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conditional {
    /// The condition held, and the write is durable on a majority.
    Applied {
        /// The version of the write.
        version: Version,
    },
    /// The condition was false; nothing was written.
    Unmet {
        /// The version of the key's value, if it has one.
        present: Option<Version>,
    },
}

impl Client {
    /// Sets the value of `key`, and its expiry, if it has no value.
    pub async fn create(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        options: &Options,
    ) -> Result<Reply<Conditional>, ClientError> {
        self.update(key, value, Condition::Absent, options).await
    }

    /// Sets the value of `key`, and its expiry, if `condition` holds.
    pub async fn update(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        condition: Condition,
        options: &Options,
    ) -> Result<Reply<Conditional>, ClientError> {
        let set = Command::Set { value: value.into(), expiry: options.expiry(), condition };
        self.run_commands(key.into(), vec![set], options, |changed| conditional(&changed)).await
    }

    /// Deletes `key` if `condition` holds.
    pub async fn delete_if(
        &self,
        key: impl Into<Bytes>,
        condition: Condition,
        options: &Options,
    ) -> Result<Reply<Conditional>, ClientError> {
        let commands = vec![Command::Delete(condition)];
        self.run_commands(key.into(), commands, options, |changed| conditional(&changed)).await
    }

    /// Adds `by` to a decimal integer, 0 if `key` has no value, and returns the sum.
    ///
    /// The expiry of `options` applies only if this creates the counter, so one call counts within a window. An existing counter
    /// keeps its expiry, or stays without one.
    ///
    /// With a [`CommandError`] nothing was written.
    pub async fn increment(
        &self,
        key: impl Into<Bytes>,
        by: i64,
        options: &Options,
    ) -> Result<Reply<Result<i64, CommandError>>, ClientError> {
        let sum = |changed: Changed| match changed.results[..] {
            [.., CommandResult::Integer(sum)] => Some(Ok(sum)),
            [.., CommandResult::Failed(error)] => Some(Err(error)),
            _ => None,
        };
        let create = |expiry| Command::Set { value: "0".into(), expiry, condition: Condition::Absent };
        let commands = match options.expiry() {
            ExpiryRequest::KeyspaceDefault => vec![Command::Increment(by)],
            ttl @ (ExpiryRequest::Never | ExpiryRequest::TtlMs(1..)) => {
                vec![create(ttl), Command::Increment(by)]
            }
            // An expiry that has passed leaves no value, and the increment would then begin a counter that never expires.
            expiry => vec![create(expiry), create(ExpiryRequest::TtlMs(1)), Command::Increment(by)],
        };
        self.run_commands(key.into(), commands, options, sum).await
    }

    /// Runs `commands` on `key` in one atomic step. Needs a majority of its replicas, whatever the level.
    ///
    /// After [`ClientError::Indeterminate`], repeat it with that version in [`Options::version`]: it is made once. The same
    /// holds for conditional writes and increments.
    pub async fn atomically(
        &self,
        key: impl Into<Bytes>,
        commands: Vec<Command>,
        options: &Options,
    ) -> Result<Reply<Changed>, ClientError> {
        self.run_commands(key.into(), commands, options, Some).await
    }

    async fn run_commands<T>(
        &self,
        key: Bytes,
        commands: Vec<Command>,
        options: &Options,
        value: impl FnOnce(Changed) -> Option<T>,
    ) -> Result<Reply<T>, ClientError> {
        let (keyspace, key) = (keyspace(options), Key::new(key)?.into_bytes());
        let body = RequestBody::Change { keyspace, key, commands, id: ChangeId::after(options.version) };
        let value = |body| if let ResponseBody::Changed(changed) = body { value(*changed) } else { None };
        self.call(body, options, value).await
    }
}

fn conditional(changed: &Changed) -> Option<Conditional> {
    if changed.is_written {
        return changed.version.map(|version| Conditional::Applied { version });
    }
    matches!(changed.results[..], [CommandResult::Unmet | CommandResult::Failed(CommandError::WrongType)])
        .then_some(Conditional::Unmet { present: changed.version })
}
