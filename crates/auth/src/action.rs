//! What each request of the native protocol needs. HTTP requests become such requests; Redis commands have their own table.

use quorate_types::KeyspaceId;
use quorate_wire::{Admin, Change, Command, RequestBody, StorageRequest};

use crate::Rights;

/// What a client asks for.
#[derive(Clone, Copy, Debug)]
pub struct Action<'a> {
    /// Its name in the audit log.
    pub verb: &'a str,
    /// The rights that it needs.
    pub needs: Rights,
    /// The keyspace in which it needs to read or write; `None`: in all.
    pub keyspace: Option<KeyspaceId>,
    /// What it concerns.
    pub subject: Subject<'a>,
}

/// What an action concerns. Never a value.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    /// Nothing in particular.
    None,
    /// A key.
    Key(&'a [u8]),
    /// Members or keyspaces.
    Change(&'a Change),
    /// A snapshot, or the parameters of a route.
    Text(&'a str),
}

impl<'a> Action<'a> {
    /// An action outside any keyspace.
    pub fn new(verb: &'a str, needs: Rights, subject: Subject<'a>) -> Action<'a> {
        Action { verb, needs, keyspace: None, subject }
    }

    /// The action of a request.
    pub fn of_request(body: &'a RequestBody) -> Action<'a> {
        let within = |keyspace: &KeyspaceId, verb, needs, subject| Action {
            keyspace: Some(*keyspace),
            ..Action::new(verb, needs, subject)
        };
        match body {
            RequestBody::Get { keyspace, key, .. } | RequestBody::CausalGet { keyspace, key, .. } => {
                within(keyspace, "get", Rights::READ, Subject::Key(key))
            }
            RequestBody::Put { keyspace, key, .. }
            | RequestBody::CausalWrite { keyspace, key, value: Some(_), .. } => {
                within(keyspace, "put", Rights::WRITE, Subject::Key(key))
            }
            RequestBody::Delete { keyspace, key, .. }
            | RequestBody::CausalWrite { keyspace, key, value: None, .. } => {
                within(keyspace, "delete", Rights::WRITE, Subject::Key(key))
            }
            RequestBody::Expire { keyspace, key, .. } => {
                within(keyspace, "expire", Rights::WRITE, Subject::Key(key))
            }
            RequestBody::Change { keyspace, key, commands, .. } => {
                within(keyspace, "change", needs_of_change(commands), Subject::Key(key))
            }
            RequestBody::Explain { keyspace, key } => {
                within(keyspace, "explain", Rights::READ, Subject::Key(key))
            }
            RequestBody::Page { keyspace, .. } => within(keyspace, "scan", Rights::READ, Subject::None),
            RequestBody::Outline { bucket, .. } => {
                within(&bucket.keyspace, "diff", Rights::READ, Subject::None)
            }
            RequestBody::Truncate { keyspace, force, .. } => {
                let needs = Rights::WRITE.with(Rights::OPERATE.only_if(*force));
                within(keyspace, "truncate", needs, Subject::None)
            }
            RequestBody::Ring => Action::new("ring", Rights::LOGIN, Subject::None),
            RequestBody::Status => Action::new("status", Rights::OBSERVE, Subject::None),
            RequestBody::Repair { start: false } => Action::new("repair", Rights::OBSERVE, Subject::None),
            RequestBody::Repair { start: true } => {
                Action::new("repair --now", Rights::OPERATE, Subject::None)
            }
            RequestBody::Admin(admin) => match &**admin {
                Admin::Show => Action::new("topology", Rights::OBSERVE, Subject::None),
                Admin::DryRun(change) | Admin::ForcedDryRun(change) => {
                    Action::new("dry run", Rights::OBSERVE, Subject::Change(change))
                }
                Admin::Apply { change, .. } | Admin::ForcedApply { change, .. } => {
                    Action::new("topology change", Rights::OPERATE, Subject::Change(change))
                }
            },
        }
    }

    /// The action of a storage request.
    pub fn of_storage(request: &'a StorageRequest) -> Action<'a> {
        let (verb, needs, name) = match request {
            StorageRequest::Report => ("info", Rights::OBSERVE, None),
            StorageRequest::List => ("snapshot list", Rights::OBSERVE, None),
            StorageRequest::Create { name } => ("snapshot create", Rights::OPERATE, name.as_ref()),
            StorageRequest::Delete { name } => ("snapshot delete", Rights::OPERATE, Some(name)),
            StorageRequest::Verify { name, .. } => ("snapshot verify", Rights::OPERATE, Some(name)),
            StorageRequest::LostKeys { .. } => ("lost list", Rights::OBSERVE.with(Rights::READ), None),
            StorageRequest::GiveUp(_) => ("lost give-up", Rights::OPERATE, None),
            // Its files have the values of all keyspaces.
            StorageRequest::Read { name, .. } => {
                ("snapshot read", Rights::OPERATE.with(Rights::READ), Some(name))
            }
        };
        Action::new(verb, needs, name.map_or(Subject::None, |name| Subject::Text(name)))
    }
}

/// The result of each command, and of each condition, says something about the old value.
fn needs_of_change(commands: &[Command]) -> Rights {
    let reads_only =
        |command: &Command| matches!(command, Command::Get | Command::ExpiresAt | Command::GetBits(_));
    if commands.iter().all(reads_only) { Rights::READ } else { Rights::READ_WRITE }
}
