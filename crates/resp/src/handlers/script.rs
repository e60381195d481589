//! `EVAL`, its variants, and `SCRIPT`.
//!
//! New sources are sent to all nodes, because a client behind a load balancer may load a script at one and call it at another.

use bytes::Bytes;
use quorate_commands::{
    Access, Args, Code, Error, Reply, SCRIPT_BYTES_MAX, Script, commands, err, script_keys, unsupported,
};
use quorate_types::Limit;
use quorate_wire::{Broadcast, Writes};

use super::help::help;
use super::{keyspace, program, selected};
use crate::call::Verb::{Handler, Subcommands, Unqueued};
use crate::call::{Call, Command, Handled};
use crate::program::Step;
use crate::script_cache::{Cached, Sha1, sha1};

const NOT_BUSY: Error = Error::fixed(Code::NotBusy, "No scripts in execution right now.");

pub(super) const COMMANDS: &[Command] = commands! {
    "eval" -3 Write READ SCRIPT Scripting "2.6.0" Unqueued(|call, args| eval(call, args, Access::Write));
        "EVAL script numkeys [key ...] [arg ...]"
        "Runs a Lua script atomically. Its writes need the permission to write.";
    "eval_ro" -3 Read READ SCRIPT Scripting "7.0.0" Unqueued(|call, args| eval(call, args, Access::Read));
        "EVAL_RO script numkeys [key ...] [arg ...]"
        "Runs a script that may only read.";
    "evalsha" -3 Write READ SCRIPT Scripting "2.6.0" Unqueued(|call, args| eval_sha(call, args, Access::Write));
        "EVALSHA sha1 numkeys [key ...] [arg ...]"
        "Runs a script that was loaded or run before.";
    "evalsha_ro" -3 Read READ SCRIPT Scripting "7.0.0" Unqueued(|call, args| eval_sha(call, args, Access::Read));
        "EVALSHA_RO sha1 numkeys [key ...] [arg ...]"
        "Runs a script that was loaded or run before, and that may only read.";
    "script" -2 None LOGIN NONE Scripting "2.6.0" Subcommands, SCRIPT;
        "SCRIPT subcommand"
        "Manages the cache of scripts.";
};

const SCRIPT: &[Command] = commands! {
    "exists" -3 None READ NONE Scripting "2.6.0" Handler(exists);
        "SCRIPT EXISTS sha1 [sha1 ...]"
        "Returns whether this node has each script.";
    "flush" -2 None WRITE NONE Scripting "2.6.0" Handler(flush);
        "SCRIPT FLUSH [ASYNC | SYNC]"
        "Removes all scripts from all nodes.";
    "help" 2 None LOGIN NONE Scripting "5.0.0" Handler(help);
        "SCRIPT HELP"
        "Lists the subcommands.";
    "kill" 2 None LOGIN NONE Scripting "2.6.0" Handler(|_, _| Err(NOT_BUSY));
        "SCRIPT KILL"
        "Replies NOTBUSY, because a script is stopped at its time limit.";
    "load" 3 None READ NONE Scripting "2.6.0" Unqueued(load);
        "SCRIPT LOAD script"
        "Checks the syntax of a script, sends it to all nodes, and returns its SHA-1.";
};

fn eval(call: &mut Call<'_>, args: &Args<'_>, access: Access) -> Handled {
    let sha = checked_sha(call, args.at(1))?;
    let cached = call.context.scripts.script(sha).unwrap_or_else(|| {
        let source = call.context.scripts.insert(args.at(1));
        call.effects.broadcasts.push((None, Broadcast::LoadScript(source.clone())));
        Cached::new(source)
    });
    run(call, args, access, Some((sha, cached)))
}

fn eval_sha(call: &mut Call<'_>, args: &Args<'_>, access: Access) -> Handled {
    run(call, args, access, cached(call, args.at(1)))
}

fn run(call: &mut Call<'_>, args: &Args<'_>, access: Access, cached: Option<(Sha1, Cached)>) -> Handled {
    let parsed = script_keys(args).map_err(Error::from).and_then(|keys| {
        let (sha, cached) =
            cached.ok_or(Error::fixed(Code::NoScript, "No matching script. Please use EVAL."))?;
        Ok((keys, parse_header(sha, cached.source)?, cached.traits))
    });
    let (keys, mut script, mut traits) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return program::fail(call, error),
    };
    // Such a script may take the name of a command from its arguments.
    traits.may_flush_all |= traits.may_ask && (keys.end..args.len()).any(|at| args.is(at, "FLUSHALL"));
    if traits.may_flush_all && !keyspace::others_to_flush(call)?.is_empty() {
        let why =
            "a script uses one database, and nothing was run. Call FLUSHDB, or send FLUSHALL on its own";
        return Err(quorate_commands::unsupported("FLUSHALL in a script", why));
    }
    script.is_read_only |= access == Access::Read;
    selected::script(call, script, args, keys, traits)
}

fn load(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let sha = checked_sha(call, args.at(2))?;
    let source = call.context.scripts.insert(args.at(2));
    let script = Script { is_compile_only: true, is_read_only: true, ..parse_header(sha, source.clone())? };
    // The broadcast gets no reply of its own. Replies are sent in order, so that of the compiler waits for it.
    let muted = std::mem::replace(&mut call.context.muted, true);
    call.broadcast(Broadcast::LoadScript(source), Reply::OK)?;
    call.context.muted = muted;
    let step = Step::script(script, Writes::Never);
    if call.context.session.transaction.is_some() {
        return program::queue(call, |open| open.add_step(None, step));
    }
    selected::without_key(call, step.into())
}

fn exists(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let found = (2..args.len()).map(|at| Reply::Integer(cached(call, args.at(at)).is_some().into()));
    let reply = Reply::Array(found.collect());
    call.reply(|w| w.reply(&reply))
}

fn flush(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if args.len() > 3 || args.len() == 3 && !args.is(2, "SYNC") && !args.is(2, "ASYNC") {
        return Err("SCRIPT FLUSH only support SYNC|ASYNC option".into());
    }
    call.broadcast(Broadcast::FlushScripts, Reply::OK)
}

/// The name of `source`, unless that is too long.
fn checked_sha(call: &mut Call<'_>, source: &[u8]) -> Result<Sha1, Error> {
    if source.len() > SCRIPT_BYTES_MAX {
        call.effects.counts.limits.push(Limit::ScriptBytes);
        let what = format!("a script of more than {SCRIPT_BYTES_MAX} bytes (script_bytes_max)");
        return Err(unsupported(&what, "it could take too long to compile. Pass its data as arguments"));
    }
    Ok(sha1(source))
}

fn cached(call: &Call<'_>, name: &[u8]) -> Option<(Sha1, Cached)> {
    let hex = str::from_utf8(name).ok().filter(|hex| hex.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    let sha = hex.parse::<sha1_smol::Digest>().ok()?.bytes();
    Some((sha, call.context.scripts.script(sha)?))
}

/// A script without arguments. A first line such as `#!lua flags=no-writes` is applied and removed.
fn parse_header(sha: Sha1, source: Bytes) -> Result<Script, Error> {
    let mut script = Script { source, sha, ..Script::default() };
    if !script.source.starts_with(b"#!") {
        return Ok(script);
    }
    let end = script.source.iter().position(|byte| *byte == b'\n').ok_or("Invalid script shebang")?;
    let header = script.source.split_to(end);
    let header = String::from_utf8_lossy(&header);
    let mut words = header.split_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(err!("Unexpected engine in script shebang: {engine}"));
    }
    for option in words {
        let flags =
            option.strip_prefix("flags=").ok_or_else(|| err!("Unknown lua shebang option: {option}"))?;
        for flag in flags.split_terminator(',') {
            match flag {
                "no-writes" => script.is_read_only = true,
                "allow-cross-slot-keys" | "allow-oom" | "allow-stale" | "no-cluster" => {}
                _ => return Err(err!("Unexpected flag in script shebang: {flag}")),
            }
        }
    }
    Ok(script)
}
