//! Starts commands in a keyspace where each key has its own replicas. What the commands mean is defined in `quorate-commands`.
//!
//! A command becomes the cheapest request that has its effect, and a script or a transaction becomes a program on one key.
//! What needs several keys goes to [`any_keys`], if the keyspace has transactions.
//! A command that reads and then writes is one change, unless the client's levels rule that out.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use quorate_auth::Rights;
use quorate_commands::{
    Args, Atomic, Code, Context, Error, Flag, Part, Read, Reply, Script, Statement, call_on_empty_key,
    transaction_too_large, unsupported,
};
use quorate_types::limits::KEY_BYTES_MAX;
use quorate_types::{Level, Limit, Token};
use quorate_wire::{AnyKeys, ExpiryRequest, Instruction, Program, RequestBody, Writes};

use super::{any_keys, follow_up, program};
use crate::any_keys::ByKey;
use crate::call::{Call, Command, Handled};
use crate::change::Change;
use crate::deletion::AtomicPlan;
use crate::follow_up::{Form, Run};
use crate::key_request::KeyRequest;
use crate::key_search::{Declaration, KeySearch, is_bound_to_key, pass_keys_as_arguments};
use crate::limits::Split;
use crate::multi_key::{ForEach, MultiKey};
use crate::operation::Operation;
use crate::pending::Work;
use crate::program::{KeyAudit, Step};
use crate::rename::Rename;
use crate::request_options::RequestOptions;
use crate::script_cache::{KeyUse, Traits};
use crate::split::SplitTransaction;
use crate::transaction::{Block, NO_TRANSACTIONS, NotQueued, Reach, Transaction, Watched};

/// Starts a parsed command outside a transaction.
pub(super) fn command(call: &mut Call<'_>, statement: Statement, args: &Args<'_>, row: &Command) -> Handled {
    if let Some(result) = on_empty_key(args, row, call.context.for_parsing()) {
        let reply = result?;
        return call.reply(|w| w.reply(&reply));
    }
    let options = call.context.request_options();
    match statement {
        Statement::GetEx(_)
        | Statement::Persist
        | Statement::Expire(_)
        | Statement::Put(_, ExpiryRequest::Keep)
            if takes_changes(call, options) =>
        {
            change_part(call, args.bytes(1), statement)
        }
        Statement::Reply(reply) => call.reply(|w| w.reply(&reply)),
        Statement::Get => call.begin(Operation::Get, args.bytes(1), options, |key| options.get(key)),
        Statement::Read(read) => get(call, Operation::Read(read), args.bytes(row.keys.first as usize)),
        Statement::GetEx(expiry) => get(call, Operation::GetEx { expiry, found: None }, args.bytes(1)),
        Statement::Persist => get(call, Operation::Persist { expires: false }, args.bytes(1)),
        Statement::Put(value, expiry) => {
            call.begin(Operation::Set, args.bytes(1), options, |key| options.put(key, value, expiry))
        }
        Statement::Expire(expiry) => {
            call.begin(Operation::Expire, args.bytes(1), options, |key| options.expire(key, expiry))
        }
        Statement::Atomic(atomic) => begin_change(call, args.bytes(1), atomic),
        Statement::Across(ref across)
            if call.context.settings.about.has_transactions && !across.needs_serial(row) =>
        {
            any_keys::begin(call, Operation::Program, Step::command(&statement, args).into())
        }
        Statement::Across(_) if row.has(Flag::Renames) => rename(call, args),
        Statement::Across(across) => {
            call.effects.counts.refused += 1;
            Err(any_keys::refusal(&across, row))
        }
        Statement::Write(_) => {
            let key = row.key_positions(args).next().map(|at| args.bytes(at));
            begin(call, Operation::Program, key, Step::command(&statement, args).into())
        }
        Statement::GetEach(_) => on_each(call, ForEach::Get, &statement, args),
        Statement::PutEach(_) => on_each(call, ForEach::Set, &statement, args),
        Statement::CountExisting(_) => on_each(call, ForEach::Exists, &statement, args),
        Statement::Unlink if atomic_plan(call, options).is_none() => {
            on_each(call, ForEach::Unlink, &statement, args)
        }
        Statement::Delete | Statement::Unlink => {
            on_each(call, ForEach::Del(atomic_plan(call, options)), &statement, args)
        }
    }
}

/// `None` if the keyspace or the write level must keep working without a majority.
fn atomic_plan(call: &Call<'_>, options: RequestOptions) -> Option<AtomicPlan> {
    AtomicPlan::of(
        call.context.policy.as_ref()?,
        call.context.settings.about.datacenters.as_ref(),
        options.write,
    )
}

/// Whether the majority of a change is what the client's levels ask for, neither more nor less.
fn takes_changes(call: &Call<'_>, options: RequestOptions) -> bool {
    atomic_plan(call, options).is_some_and(|plan| !plan.needs_more(options))
        && call
            .context
            .policy
            .as_ref()
            .is_some_and(|policy| options.is_met_by_round(&call.context.settings, policy))
}

/// Starts a write of only the value or only the expiry as a change. It reveals no more than its command does, so it needs no
/// further permission.
fn change_part(call: &mut Call<'_>, key: Bytes, statement: Statement) -> Handled {
    let only_expires = matches!(statement, Statement::Persist | Statement::Expire(_));
    let atomic = statement.into_atomic().expect("a write of one part has native commands");
    let operation = if only_expires { Operation::Expire } else { Operation::Change(Change::of(&atomic)) };
    let options = call.context.request_options();
    call.begin(operation, key, options, |key| options.change(key, atomic.commands))
}

/// The result of a command that only reads or deletes the empty key.
#[inline]
pub(super) fn on_empty_key(args: &Args<'_>, row: &Command, context: Context) -> Option<Result<Reply, Error>> {
    let first = row.keys.first as usize;
    if first < args.len() && args.at(first).is_empty() { call_on_empty_key(args, context) } else { None }
}

/// Starts an operation whose first request `body` makes.
pub(super) fn request(
    call: &mut Call<'_>,
    operation: Operation,
    key: Bytes,
    options: RequestOptions,
    body: impl FnOnce(Bytes) -> RequestBody,
) -> Handled {
    call.begin(operation, key, options, body)
}

/// Estimates the memory of key, value, record header, hash table slot and allocation.
pub(super) fn memory_usage(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    const HEADER_SLOT_ALLOCATION: usize = 13 + 2 + 18 + 16;
    if args.at(2).is_empty() {
        return call.reply(|w| w.reply(&Reply::Null));
    }
    let overhead = args.at(2).len() + HEADER_SLOT_ALLOCATION;
    let usage = Read::new(Part::Value, move |key| {
        Ok(key.value.as_ref().map_or(Reply::Null, |value| Reply::count(overhead + value.len())))
    });
    get(call, Operation::Read(usage), args.bytes(2))
}

/// Starts an operation whose first request is a read.
fn get(call: &mut Call<'_>, operation: Operation, key: Bytes) -> Handled {
    let options = call.context.request_options();
    let only_exists = matches!(operation, Operation::Read(Read { part: Part::Expiry, .. }));
    call.begin(
        operation,
        key,
        options,
        |key| if only_exists { options.exists(key) } else { options.get(key) },
    )
}

/// How a command on the keys in `args` becomes atomic, if it has several and its level asks for a majority.
fn atomic_by_key(call: &Call<'_>, each: ForEach, args: &Args<'_>) -> Option<ByKey> {
    let (about, options) = (&call.context.settings.about, call.context.request_options());
    let mut keys = (1..args.len()).step_by(each.arguments());
    let is_deletion = matches!(each, ForEach::Del(_) | ForEach::Unlink);
    if !about.has_transactions
        || is_deletion && keys.len() > AnyKeys::DELETED_KEYS_MAX
        || keys.all(|at| args.at(at) == args.at(1))
    {
        return None;
    }
    let (policy, only_reads) =
        (call.context.policy.as_ref()?, matches!(each, ForEach::Get | ForEach::Exists));
    let write = || {
        options.write.or(about.datacenters.as_ref().map(|it| it.write_level)).unwrap_or(policy.write_level)
    };
    let level = if only_reads { options.read.unwrap_or(policy.read_level) } else { write() };
    // A majority in each data centre includes one in the home.
    let counted = if level == Level::EachQuorum { Level::Quorum } else { level };
    let plan = AtomicPlan::of(policy, about.datacenters.as_ref(), Some(counted))?;
    let reads_first = plan.is_repaired && (only_reads || is_deletion && plan.needs_more(options));
    Some(ByKey { each, first_read: reads_first.then_some(level) })
}

/// Starts a transaction, or else one request for each key. `MGET` replies with an array even for one key.
fn on_each(call: &mut Call<'_>, each: ForEach, statement: &Statement, args: &Args<'_>) -> Handled {
    if let by_key @ Some(_) = atomic_by_key(call, each, args) {
        if each == ForEach::Set
            && (1..args.len()).map(|at| args.at(at).len()).sum::<usize>() > AnyKeys::WRITTEN_BYTES_MAX
        {
            call.effects.counts.limits.push(Limit::TransactionSize);
            return Err(transaction_too_large());
        }
        let operation =
            if statement.writes() == Writes::Never { Operation::Program } else { Operation::SmallReply };
        return any_keys::begin_transaction(call, operation, Step::command(statement, args).into(), by_key);
    }
    let options = call.context.request_options();
    if args.len() > 2 || each == ForEach::Get {
        return call.start(Work::MultiKey(Box::new(MultiKey::new(each, args.owned(), options))));
    }
    let (operation, body) = each.begin(args.bytes(1), Bytes::new, options);
    call.begin(operation, args.bytes(1), options, |_| body)
}

fn begin_change(call: &mut Call<'_>, key: Bytes, statement: Atomic) -> Handled {
    let change = Change::of(&statement);
    if statement.commands.is_empty() {
        return call.reply(|w| change.reply(&[], w));
    }
    let options = call.context.request_options();
    let body = options.change(key.clone(), statement.commands);
    call.login.authorize_change(&key, &body, &call.context.settings, call.effects)?;
    call.begin(Operation::Change(change), key, options, |_| body)
}

/// Runs alone on its connection, because it must keep its order with the commands on two keys.
fn rename(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if call.context.settings.limits.split != Split::All {
        call.effects.counts.refused += 1;
        let why = format!("{NO_TRANSACTIONS}. With resp.split = \"all\", it copies and then deletes");
        return Err(unsupported("RENAME", &why));
    }
    call.effects.counts.splits += 1;
    let (from, to, level) = (args.bytes(1), args.bytes(2), Some(Level::Linearizable));
    let options =
        RequestOptions { read: level, write: level, is_in_session: false, ..call.context.request_options() };
    let (token, read) = (Token::of(&to, call.context.settings.hash_seed).0, options.get(from.clone()));
    let request = KeyRequest::new(Operation::Rename(Box::new(Rename::new(from))), token, to, &read, options);
    call.start(Work::DeferredOne(Box::new((request, read))))
}

/// Starts a program that uses no key.
pub(super) fn without_key(call: &mut Call<'_>, program: Program) -> Handled {
    begin(call, Operation::Program, None, program)
}

/// Runs or queues a script that declares the arguments at `keys`. `key_use` is what the node knows of its earlier calls.
pub(super) fn script(
    call: &mut Call<'_>,
    mut script: Script,
    args: &Args<'_>,
    keys: Range<usize>,
    traits @ Traits { key_use, needs_receivers, .. }: Traits,
) -> Handled {
    let open = call.context.session.transaction.as_deref();
    if open.is_none() && key_use == KeyUse::Several && call.context.settings.about.has_transactions {
        return any_keys::script(
            call,
            script,
            args,
            keys,
            Traits { may_ask: false, may_flush_all: false, ..traits },
        );
    }
    let first_key =
        keys.clone().next().map(|at| args.bytes(at)).filter(|key| (1..=KEY_BYTES_MAX).contains(&key.len()));
    let declares_one = keys.clone().all(|at| args.at(at) == args.at(keys.start));
    let starts_on_first =
        open.is_some() || key_use == KeyUse::First || key_use == KeyUse::Unknown && declares_one;
    let key = first_key.clone().filter(|_| starts_on_first);
    let declaration = Declaration {
        sha: script.sha,
        source: script.source.clone(),
        key_count: keys.len(),
        first_key,
        may_use_other_keys: !declares_one || key_use == KeyUse::Unknown && !traits.uses_only_declared_keys,
        key_use,
    };
    let step = if open.is_some_and(Transaction::takes_any_keys) {
        any_keys::script_step(call, script, args, keys)?
    } else {
        script.arguments = (keys.end..args.len()).map(|at| args.bytes(at)).collect();
        if declares_one && key.is_some() {
            script.keys = keys.len();
        } else {
            pass_keys_as_arguments(&mut script, keys.map(|at| args.bytes(at)));
        }
        program::script_step(call, script, key.iter().cloned())?
    };
    if call.context.session.transaction.is_some() {
        return program::queue(call, |open| {
            if needs_receivers {
                open.expect_receivers();
            }
            open.add_script(declaration, step)
        });
    } else if needs_receivers {
        let one_key = Some((key, vec![declaration]));
        let run = Run { form: Form::Script, program: step.into(), needs_receivers, one_key };
        return follow_up::begin(call, run, BTreeMap::new(), None, start_run);
    }
    begin_search(call, Operation::Program, key, step.into(), vec![declaration])
}

pub(super) fn watch(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let (keyspace, key) = (call.context.settings.keyspace, Bytes::copy_from_slice(args.at(1)));
    let wanted = Watched::Key(keyspace, key.clone());
    let has_other_keys = (2..args.len()).any(|at| args.at(at) != key);
    let watched = &mut call.context.session.watched;
    if call.context.settings.about.has_transactions
        && (has_other_keys || watched.as_ref().is_some_and(|earlier| *earlier != wanted))
    {
        if let Some(Watched::Key(earlier_keyspace, earlier)) = watched {
            call.pipeline.watch_by_token(earlier.clone());
            *watched = Some(Watched::Keys(*earlier_keyspace));
        }
        return any_keys::watch(call, args);
    }
    // A client that calls `WATCH` again after a failure has started over.
    let earlier =
        call.context.session.watched.take_if(|earlier| *earlier != wanted || call.pipeline.watch().is_some());
    if has_other_keys || earlier.as_ref().is_some_and(|earlier| *earlier != wanted) {
        call.context.session.watched = Some(Watched::Refused);
        call.effects.counts.refused += 1;
        return Err(Error::new(
            Code::Unsupported,
            format!("{}. Send UNWATCH to start over.", NotQueued::NotWatchedKey),
        ));
    }
    call.context.session.watched = Some(wanted);
    if earlier.is_some() {
        return call.ok();
    }
    call.context.session.watched_at = call.context.now.mono;
    let read = |key| RequestBody::Get { keyspace, key, level: Some(Level::Linearizable) };
    call.begin(Operation::Watch, key, call.context.request_options(), read)
}

/// Starts the programs of a transaction, which depends on the key that is `watched`.
pub(super) fn exec(call: &mut Call<'_>, mut block: Block, watched: Option<&Watched>) -> Handled {
    if block.reach == Reach::AnyKeys && !block.narrow_to_one_key(watched) {
        if let Some(Watched::Key(_, key)) = watched {
            call.pipeline.watch_by_token(key.clone());
        }
        return any_keys::exec(call, block, watched);
    }
    for (key, program) in &block.programs {
        audit_scripts(call, key.as_ref(), program)?;
    }
    if block.programs.len() > 1 {
        return split(call, block);
    }
    let (key, mut program) = block.programs.remove(0);
    if key.is_none()
        && let Some(replies) = program.instructions.iter().map(known_reply).collect()
    {
        return call.reply(|w| w.reply(&Reply::Array(replies)));
    }
    program.watch = watched.and(call.pipeline.watch());
    // A key that had a value would have another version now, or none. A missing one may look exactly as it did.
    if program.watch.is_some_and(|watch| !watch.exists)
        && call.context.purges.has_passed(call.context.session.watched_at, call.context.now.mono)
    {
        return call.reply(|w| w.reply(&Reply::NullArray));
    }
    if block.needs_receivers {
        let one_key = Some((key, block.declarations));
        let run = Run { form: Form::Transaction, program, needs_receivers: true, one_key };
        return follow_up::begin(call, run, BTreeMap::new(), None, start_run);
    }
    begin_transaction(call, key, program, block.declarations)
}

fn known_reply(instruction: &Instruction) -> Option<Reply> {
    if let Instruction::Reply(reply) = instruction { Some(reply.clone()) } else { None }
}

fn split(call: &mut Call<'_>, Block { programs, commands, needs_receivers, .. }: Block) -> Handled {
    let about = &call.context.settings.about;
    // Such a script starts again with the number, by when the other keys would be written.
    if needs_receivers && about.names.len() > 1 {
        call.effects.counts.refused += 1;
        return Err(Error::fixed(
            Code::ExecAbort,
            "Transaction discarded, nothing was executed: it has several keys, and a script that may use the reply of \
             PUBLISH. Send that script on its own.",
        ));
    }
    call.pipeline.count_deliveries(&programs[0].1.instructions, about);
    let requests = programs.into_iter().map(|(key, program)| program::request(call, key, program));
    let split = SplitTransaction::new(requests.collect::<Result<_, _>>()?, commands);
    call.effects.counts.splits += 1;
    call.start(Work::MultiKey(Box::new(MultiKey::of_transaction(split, call.context.request_options()))))
}

/// Passes the key of a transaction's program to the audit log, if a script may write it and was not queued on it.
fn audit_scripts(call: &mut Call<'_>, key: Option<&Bytes>, program: &Program) -> Handled {
    let writes_undeclared = |instruction: &Instruction| matches!(instruction, Instruction::Script(script) if !script.is_read_only && script.keys == 0);
    let may_write = program.writes != Writes::Never && call.login.may_write(call.context.settings.keyspace);
    if key.is_some() && may_write && program.instructions.iter().any(writes_undeclared) {
        program::audit_write(call, key.cloned().into_iter())?;
    }
    Ok(())
}

/// Starts the program of a follow-up, for the first time or with a further answer.
pub(super) fn start_run(call: &mut Call<'_>, Run { form, program, one_key, .. }: Run) -> Handled {
    let (key, declarations) = one_key.unwrap_or_default();
    match form {
        Form::Script => begin_search(call, Operation::Program, key, program, declarations),
        Form::Transaction => begin_transaction(call, key, program, declarations),
    }
}

/// Starts the only program of a transaction.
fn begin_transaction(
    call: &mut Call<'_>,
    key: Option<Bytes>,
    program: Program,
    declarations: Vec<Declaration>,
) -> Handled {
    call.pipeline.count_deliveries(&program.instructions, &call.context.settings.about);
    if !program.has_script() || is_bound_to_key(&program) && !call.context.settings.about.has_transactions {
        return begin(call, Operation::Transaction, key, program);
    }
    // The permission was checked when the scripts were queued, and the user may have lost it since.
    if !call.login.rights_in(call.context.settings.keyspace).contains(Rights::READ) {
        call.login.authorize("eval", Rights::READ, Vec::new(), &call.context.settings, call.effects)?;
    }
    begin_search(call, Operation::Transaction, key, program, declarations)
}

/// Starts scripts that may turn out to use another key.
fn begin_search(
    call: &mut Call<'_>,
    operation: Operation,
    key: Option<Bytes>,
    program: Program,
    declarations: Vec<Declaration>,
) -> Handled {
    let body = program::request(call, key.clone(), program)?;
    if let RequestBody::Program { program, .. } = &body {
        let audit = KeyAudit::of(call.login, program);
        call.pipeline.search_key(KeySearch::new(
            &call.context.settings,
            key.clone(),
            Program::clone(program),
            declarations,
            audit,
        ));
    }
    call.begin(operation, key.unwrap_or_default(), call.context.request_options(), |_| body)
}

fn begin(call: &mut Call<'_>, operation: Operation, key: Option<Bytes>, program: Program) -> Handled {
    let body = program::request(call, key.clone(), program)?;
    call.begin(operation, key.unwrap_or_default(), call.context.request_options(), |_| body)
}
