//! What a handler may use while it starts one command.

use bytes::Bytes;
use quorate_commands::{Args, Error, Parse, Reply, Spec};
use quorate_types::Token;
use quorate_wire::{Broadcast, RequestBody};

use crate::context::Context;
use crate::effects::{DriverRequest, Effects};
use crate::encode::Writer;
use crate::key_request::KeyRequest;
use crate::login::Login;
use crate::operation::Operation;
use crate::pending::{ReplyFormat, Work};
use crate::pipeline::Pipeline;
use crate::request_options::RequestOptions;
use crate::settings::Settings;

/// A handler has replied or started its command, or else returns the error for its reply.
pub(crate) type Handled = Result<(), Error>;

pub(crate) type Command = Spec<Verb>;

/// The implementation of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Verb {
    /// A command of `quorate-commands`, which can be a part of a transaction.
    Statement(Parse),
    /// A command whose handler is called only outside transactions.
    Handler(fn(&mut Call<'_>, &Args<'_>) -> Handled),
    /// A command whose handler is called even after `MULTI`.
    Unqueued(fn(&mut Call<'_>, &Args<'_>) -> Handled),
    /// A command that does nothing without a subcommand.
    Subcommands,
}

/// Whether a command has its value, or an empty argument in place of one that was too large to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Present,
    Skipped,
}

/// The parts of a connection, borrowed for one command.
pub(crate) struct Call<'a> {
    pub(crate) context: &'a mut Context,
    pub(crate) login: &'a mut Login,
    pub(crate) pipeline: &'a mut Pipeline,
    pub(crate) effects: &'a mut Effects,
    /// The table of commands, for those that describe it.
    pub(crate) commands: &'static [Command],
    pub(crate) value: Value,
    /// Whether the connection must close after this command.
    pub(crate) closes: bool,
}

#[expect(clippy::unnecessary_wraps, reason = "each of these is the last expression of a handler")]
impl Call<'_> {
    pub(crate) fn reply(&mut self, write: impl FnOnce(&mut Writer<'_>)) -> Handled {
        self.pipeline.reply(self.context, write);
        Ok(())
    }

    pub(crate) fn ok(&mut self) -> Handled {
        self.reply(|w| w.status("OK"))
    }

    pub(crate) fn start(&mut self, work: Work) -> Handled {
        self.pipeline.start(work, self.context, self.effects);
        Ok(())
    }

    pub(crate) fn request_from_driver(&mut self, request: DriverRequest, format: ReplyFormat) -> Handled {
        self.pipeline.request_from_driver(request, format, self.context, self.effects);
        Ok(())
    }

    /// Asks the driver once the earlier commands have taken effect.
    pub(crate) fn request_in_order(&mut self, request: DriverRequest, format: ReplyFormat) -> Handled {
        self.pipeline.request_in_order(request, format, self.context, self.effects);
        Ok(())
    }

    /// Sends `reply` when all nodes that can be reached have applied `broadcast`.
    pub(crate) fn broadcast(&mut self, broadcast: Broadcast, reply: Reply) -> Handled {
        self.request_from_driver(DriverRequest::Broadcast(broadcast), ReplyFormat::Fixed(reply))
    }

    /// Starts an operation on one key outside a serial keyspace, whose first request `body` makes.
    #[expect(clippy::inline_always, reason = "the callers know the operation")]
    #[inline(always)]
    pub(crate) fn begin(
        &mut self,
        operation: Operation,
        key: Bytes,
        options: RequestOptions,
        body: impl FnOnce(Bytes) -> RequestBody,
    ) -> Handled {
        let Settings { about, hash_seed, .. } = &*self.context.settings;
        let writes = !operation.reads()
            || matches!(operation, Operation::Change(_) | Operation::Program | Operation::Transaction);
        let is_needed = operation.may_need_second_request() || writes && about.replicas > 1;
        let kept = if is_needed { key.clone() } else { Bytes::new() };
        let token = Token::of(&key, *hash_seed).0;
        let body = body(key);
        let request = KeyRequest::new(operation, token, kept, &body, options);
        self.pipeline.start_request(request, body, self.context, self.effects);
        Ok(())
    }
}
