//! Finds the refusals and the results of programs in a message, and converts each.

use std::borrow::Cow;

use quorate_types::{Receipt, Refusal};

use super::refusal::{lower, raise};
use crate::{
    BatchReply, CopyView, Outlined, Output, PageResult, PeerMessage, ReadResult, ResponseBody, SerialMessage,
    WorkResult,
};

/// [`lower`] or [`raise`].
type Convert = fn(&mut Refusal);

pub(super) fn of_response(body: &mut ResponseBody, receipt: Option<&mut Receipt>, convert: Convert) {
    receipt.into_iter().flat_map(|receipt| &mut receipt.refused).for_each(|(_, why)| convert(why));
    match body {
        ResponseBody::Failed(_, crate::Failure::Refused(why))
        | ResponseBody::Outlined { outlined: Outlined::Refused(why), .. } => convert(why),
        ResponseBody::Explain(explanation) => {
            for view in &mut explanation.replicas {
                if let CopyView::Refused(why) = &mut view.copy {
                    convert(why);
                }
            }
        }
        ResponseBody::Executed(executed) => drop_limits(&mut executed.output),
        _ => {}
    }
}

pub(super) fn of_peer(message: &mut PeerMessage, convert: Convert) {
    match message {
        PeerMessage::Acks(acks) => {
            acks.partial.iter_mut().flat_map(|batch| &mut batch.refused).for_each(|(_, why)| convert(why));
        }
        PeerMessage::ReadReply { result: ReadResult::Refused(why), .. }
        | PeerMessage::PageReply { result: PageResult::Refused(why), .. }
        | PeerMessage::Truncated { refused: Some(why), .. }
        | PeerMessage::Compared { result: Err(why), .. }
        | PeerMessage::Outlined { result: Outlined::Refused(why), .. } => convert(why),
        PeerMessage::ProposeReply { result, .. } => of_error(result, convert),
        PeerMessage::DotIssued { result, .. } => of_error(result, convert),
        PeerMessage::Changed(reply) => of_error(&mut reply.result, convert),
        PeerMessage::Decided { decision, .. } => {
            of_response(&mut decision.body, decision.receipt.as_deref_mut(), convert);
        }
        PeerMessage::Serial { message, .. } => {
            if let SerialMessage::Reply(.., reply) = &mut **message {
                of_reply(reply, convert);
            }
        }
        _ => {}
    }
}

fn of_error<T>(result: &mut Result<T, Refusal>, convert: Convert) {
    if let Err(why) = result {
        convert(why);
    }
}

pub(super) fn of_reply(reply: &mut BatchReply, convert: Convert) {
    match reply {
        BatchReply::Ran(results) => results.iter_mut().for_each(|result| of_result(result, convert)),
        BatchReply::NotRun(result) => of_result(result, convert),
        _ => {}
    }
}

fn of_result(result: &mut WorkResult, convert: Convert) {
    match result {
        WorkResult::Refused(why) => convert(why),
        WorkResult::Executed(executed) => drop_limits(&mut executed.output),
        _ => {}
    }
}

/// The older form has no room for them, so such a hit of a limit is not counted.
fn drop_limits(output: &mut Output) {
    match output {
        Output::Finished { limits, .. } => limits.clear(),
        Output::Aborted { limit, .. } => *limit = None,
        Output::WatchFailed => {}
    }
}

impl WorkResult {
    /// The form in which a journal stores it, which is that of protocol 11.
    #[inline]
    pub fn to_stored(&self) -> Cow<'_, WorkResult> {
        let mut stored = Cow::Borrowed(self);
        if matches!(self, WorkResult::Refused(_))
            || matches!(self, WorkResult::Executed(executed) if !executed.output.limits().is_empty())
        {
            of_result(stored.to_mut(), lower);
        }
        stored
    }

    /// Today's form of a stored result.
    #[must_use]
    pub fn loaded(mut self) -> WorkResult {
        of_result(&mut self, raise);
        self
    }
}
