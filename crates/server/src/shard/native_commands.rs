//! Checks the commands that clients send over the native port, and makes them one transaction.

use bytes::Bytes;
use quorate_auth::{Action, Rights};
use quorate_commands::{Args, authorize_commands, prepare_for_one_key, transaction_start};
use quorate_types::{KeyspaceId, Refusal};
use quorate_wire::{Instruction, Program, Writes};

use crate::inbox::new_connection::NativeClient;
use crate::state::NodeState;

/// Gives `program` the permissions that its commands need, if the user of `client` has them. Outside a serial keyspace, Redis
/// commands must have one key, which is returned.
#[cold]
pub(crate) fn admit(
    state: &NodeState,
    client: &NativeClient,
    keyspace: KeyspaceId,
    program: &mut Program,
) -> Result<Option<Bytes>, Refusal> {
    let authorize = |action: &Action<'_>| state.authorize(&client.caller, &client.user, action);
    let needs = authorize_commands(program, keyspace, &client.user, &authorize)?;
    let topology = state.info.topology();
    let spec = topology.keyspace(keyspace).ok_or(Refusal::UnknownKeyspace)?.spec();
    if program.is_of_transaction() {
        return program.prepare_transaction(spec).map(|()| None);
    }
    if !spec.is_serial() {
        return prepare_for_one_key(program).map(Some).map_err(|_| spec.refusal_unless_serial("this"));
    }
    program.may_write = needs.contains(Rights::WRITE);
    program.writes = if program.may_write { Writes::Usually } else { Writes::Never };
    // In a transaction no command blocks.
    if !matches!(&program.instructions[..], [Instruction::Command(buffer, spans), ..] if Args::new(buffer, 0, spans).is(0, "MULTI"))
    {
        program.instructions.insert(0, transaction_start(std::iter::empty()));
    }
    Ok(None)
}
