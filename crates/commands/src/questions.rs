//! The commands of a script that only the node of its client can answer, such as `INFO` and `PUBSUB`.
//!
//! The script may run on another node, and it can't wait. So such a *question* aborts it, and nothing is written. The connection
//! runs the command itself, adds the answer to the end of the program, and starts that again. An answer is an instruction with a
//! known reply, which a runner of any release accepts.
//!
//! A script that uses the reply of `PUBLISH` learns it in the same way. The question is that command without its message.

mod source;

use bytes::Bytes;
use quorate_wire::{ChannelKind, Instruction, Output, Program, Reply};

use crate::args::{Args, unsupported};
use crate::builtins::{Action, Builtin};
use crate::error::{Error, Reason};
use crate::spec::{Flag, Keys};
use crate::table::find;

/// A question travels in the text of an error, and is recorded in the journal.
const QUESTION_BYTES_MAX: usize = 64 << 10;
/// Follows the commands of a program whose connection counts receivers for it.
const COUNTING_OFFERED: &str = "RECEIVERS";

/// The words of a command that a script needs the reply to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question(pub Box<[Bytes]>);

impl Question {
    /// The question at which a program has stopped. A script can imitate that error, so the command is checked again.
    pub fn of(output: &Output) -> Option<Question> {
        let Output::Aborted { error: text, .. } = output else { return None };
        let Reason::NeedsReply(words) = Error::from_text(text)?.reason else { return None };
        let question = Question(words);
        (is_question(question.0.first()?) || question.channel().is_some()).then_some(question)
    }

    /// The channel whose receivers it asks for, if it does.
    pub fn channel(&self) -> Option<(ChannelKind, Bytes)> {
        let [name, channel] = &self.0[..] else { return None };
        Some((kind_published_by(name)?, channel.clone()))
    }

    /// Whether a script may use the reply of `PUBLISH`. Most can't, and need no second run.
    pub fn needs_receivers(source: &[u8]) -> bool {
        source::may_use_reply(&String::from_utf8_lossy(source), |name| {
            kind_published_by(name.as_bytes()).is_some()
        })
    }

    /// Lets the scripts of `program` ask for receivers.
    pub fn offer_receivers(program: &mut Program) {
        program.instructions.push(Instruction::Reply(Reply::Status(COUNTING_OFFERED.into())));
    }

    /// The instruction that gives a program the `reply` to it.
    pub fn answer(self, reply: Reply) -> Instruction {
        Instruction::Reply(Reply::Map(vec![(
            Reply::Array(self.0.into_iter().map(Reply::Bulk).collect()),
            reply,
        )]))
    }
}

/// The kind of channel on which the command `name` publishes, if it does.
pub fn kind_published_by(name: &[u8]) -> Option<ChannelKind> {
    match Builtin::find(name)?.action {
        Action::Publish => Some(ChannelKind::Plain),
        Action::PublishSharded => Some(ChannelKind::Sharded),
        _ => None,
    }
}

/// The number of receivers of the `PUBLISH` in `args`, or else the error that asks for it. `None` if no script needs it.
pub(crate) fn receivers(program: &Program, args: &Args<'_>) -> Result<Option<i64>, Error> {
    let is_offer =
        |it: &Instruction| matches!(it, Instruction::Reply(Reply::Status(text)) if text == COUNTING_OFFERED);
    // Only answers follow the offer, and perhaps one command that reports keys for the audit log.
    let last = program.instructions.iter().rev().enumerate();
    if !last
        .take_while(|(at, it)| *at == 0 || matches!(it, Instruction::Reply(_)))
        .any(|(_, it)| is_offer(it))
    {
        return Ok(None);
    }
    let answer = ask(program, &args.upto(2)).map_err(Error::aborting)?;
    Ok(if let Reply::Integer(count) = answer { Some(count) } else { None })
}

fn is_question(name: &[u8]) -> bool {
    Builtin::find(name).is_some_and(|builtin| builtin.action == Action::Ask)
}

/// Whether a script may ask questions, because a call begins with such a name, or takes the name from `ARGV`. The later commands of
/// its connection must wait for such a script, since they would otherwise overtake its second run.
pub fn may_ask(source: &[u8]) -> bool {
    let begins_question = |arguments: &[u8]| match arguments.trim_ascii_start() {
        [b'\'' | b'"', rest @ ..] => {
            let name_bytes = rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
            is_question(&rest[..name_bytes]) && matches!(rest.get(name_bytes), Some(b'\'' | b'"'))
        }
        _ => false,
    };
    (0..source.len()).map(|at| source.split_at(at)).any(|(before, after)| {
        let is_call = before.ends_with(b"call(") || before.ends_with(b"call,");
        let takes_arguments =
            || [&b"ARGV["[..], b"unpack(ARGV"].iter().any(|it| after.trim_ascii_start().starts_with(it));
        (is_call || before.ends_with(b"(")) && begins_question(after) || is_call && takes_arguments()
    })
}

/// Whether the source of a script shows that it uses no other keys than those in `KEYS`.
pub fn uses_only_declared_keys(source: &[u8]) -> bool {
    source::uses_only_declared_keys(&String::from_utf8_lossy(source), |name| {
        find(name.as_bytes())
            .is_some_and(|command| command.keys == Keys::ONE && !command.has(Flag::FindsKeys))
    })
}

/// The answer that `program` has to the command `args`, or else the error that asks for it.
pub(crate) fn ask(program: &Program, args: &Args<'_>) -> Result<Reply, Error> {
    if args.iter().map(|word| word.len() + 1).sum::<usize>() > QUESTION_BYTES_MAX {
        let what =
            format!("{} with more than {QUESTION_BYTES_MAX} bytes in a script", args.text(0).to_uppercase());
        return Err(unsupported(&what, "send it on its own"));
    }
    let words = || (0..args.len()).map(|at| args.bytes(at));
    let question = Reply::Array(words().map(Reply::Bulk).collect());
    let answer = program.instructions.iter().rev().find_map(|instruction| match instruction {
        Instruction::Reply(Reply::Map(pairs)) => pairs.first().filter(|(asked, _)| *asked == question),
        _ => None,
    });
    match answer {
        Some((_, Reply::Error(text))) if let Some(error) = Error::from_text(text) => Err(error),
        Some((_, reply)) => Ok(reply.clone()),
        None => Err(Error::of_key(Reason::NeedsReply(words().collect()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OwnedArgs;

    #[test]
    fn a_question_of_any_bytes_survives_its_error_and_finds_only_its_own_answer() {
        let all_bytes: Vec<u8> = (0..=u8::MAX).collect();
        let words: OwnedArgs = [&b"PUBSUB"[..], b"", &all_bytes].into_iter().collect();
        let mut program = Program::default();
        let error = ask(&program, &words.args()).unwrap_err();
        program
            .instructions
            .push(Question::of(&Output::aborted(error.to_string())).unwrap().answer(Reply::Integer(7)));
        assert_eq!(ask(&program, &words.args()), Ok(Reply::Integer(7)));
        assert!(ask(&program, &words.args().upto(2)).unwrap_err().aborts);
    }

    #[test]
    fn a_script_cannot_have_its_connection_run_another_command() {
        let error = Error::of_key(Reason::NeedsReply(["AUTH".into(), "secret".into()].into()));
        assert_eq!(Question::of(&Output::aborted(error.to_string())), None);
    }

    #[test]
    fn only_a_script_that_may_use_the_reply_of_publish_needs_receivers() {
        for (source, needs) in [
            ("local n = redis.call('publish', c, m)", true),
            ("local r = redis.call if r( \"SPUBLISH\", c, m) > 0 then end", true),
            ("while a and redis.pcall('publish', c, m) == 0 do end", true),
            ("local n = -- a count\n redis.call('publish', c, m)", true),
            ("return redis.call(ARGV[1], c, m)", true),
            ("return redis.call('pub' .. 'lish', c, m)", true),
            ("return pcall(redis.call, 'publish', c, m)", true),
            ("return redis['call']('publish', c, m)", true),
            ("local t = {f = redis.call} return t.f('publish', c, m)", true),
            ("local s = '\\'--' return redis.call('publish', c, m)", true),
            ("local rcall = redis.call -- Tell them.\n rcall('PUBLISH', c, m) return rcall('get', k)", false),
            ("--[=[ ]] return\n]=] redis.call(ARGV[1], 'é') local s = [[ = redis.call(]]", false),
            ("return pcall(redis.call, 'get', k)", false),
            ("if a then redis.call('publish', c, m) end", false),
            ("return redis.call('get', 'publish')", false),
            ("call('", false),
        ] {
            assert_eq!(Question::needs_receivers(source.as_bytes()), needs, "{source}");
        }
    }

    #[test]
    fn only_literal_calls_on_elements_of_keys_show_the_keys_of_a_script() {
        for (source, is_shown) in [
            ("redis.call('DECR', KEYS[1]) return redis.pcall(\"incrby\", KEYS[i], ARGV[1])", true),
            ("return redis.error_reply(KEYS[1] .. 'x')", true),
            ("redis.call('GET', KEYS[1] .. 'x')", false),
            ("redis.call('RENAME', KEYS[1], 'other')", false),
            ("redis.call('SORT_RO', KEYS[1], 'BY', '*')", false),
            ("redis.call(get, KEYS[1])", false),
            ("local r = redis r.call('GET', 'other')", false),
            ("KEYS[1] = 'other' redis.call('GET', KEYS[1])", false),
        ] {
            assert_eq!(uses_only_declared_keys(source.as_bytes()), is_shown, "{source}");
        }
    }

    #[test]
    fn only_calls_make_a_script_wait_for_questions() {
        for source in [
            "redis.call('info')",
            "r(\n \"PubSub\", 'numsub')",
            "pcall(redis.call, 'wait', 0, 0)",
            "redis.pcall(unpack(ARGV))",
        ] {
            assert!(may_ask(source.as_bytes()), "{source}");
        }
        for source in [
            "rcall('XADD', k, '*', 'prev', 'wait')",
            "f('waiting')",
            "f('wait:')",
            "tonumber(ARGV[1])",
            "('",
            "",
        ] {
            assert!(!may_ask(source.as_bytes()), "{source}");
        }
    }
}
