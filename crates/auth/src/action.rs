//! What each request of the native protocol needs. HTTP requests become such requests; Redis commands have their own table.

use quorate_types::KeyspaceId;
use quorate_wire::{Admin, Change, Command, RequestBody, StorageRequest, Writes};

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
    /// The channel of a message.
    Channel(&'a [u8]),
    /// Members or keyspaces.
    Change(&'a Admin),
    /// A snapshot, or the parameters of a route.
    Text(&'a str),
}

impl<'a> Action<'a> {
    /// An action outside any keyspace.
    pub fn new(verb: &'a str, needs: Rights, subject: Subject<'a>) -> Action<'a> {
        Action { verb, needs, keyspace: None, subject }
    }

    /// The action of a request.
    pub fn of_body(body: &'a RequestBody) -> Action<'a> {
        let subject = match body {
            RequestBody::Watch(watch) => Subject::Key(watch.query.filter.bytes()),
            RequestBody::Admin(admin) if **admin != Admin::Show => Subject::Change(admin),
            _ => body.key().map_or(Subject::None, |key| Subject::Key(key)),
        };
        let (verb, needs) = verb_and_needs(body);
        Action { verb, needs, keyspace: body.keyspace(), subject }
    }

    /// The action of a storage request.
    pub fn of_storage(request: &'a StorageRequest) -> Action<'a> {
        let (verb, needs, name) = match request {
            StorageRequest::Report => ("info", Rights::OBSERVE, None),
            StorageRequest::Deletions | StorageRequest::AllDeletions => ("undelete", Rights::OBSERVE, None),
            StorageRequest::List => ("snapshot list", Rights::OBSERVE, None),
            StorageRequest::Create { name } => ("snapshot create", Rights::OPERATE, name.as_ref()),
            StorageRequest::PauseTransactions { .. } => ("snapshot create", Rights::OPERATE, None),
            StorageRequest::Delete { name } => ("snapshot delete", Rights::OPERATE, Some(name)),
            StorageRequest::Verify { name, .. } => ("snapshot verify", Rights::OPERATE, Some(name)),
            StorageRequest::LostKeys { .. } => ("lost list", Rights::OBSERVE.with(Rights::READ), None),
            // The answer has only the keys that the user may read.
            StorageRequest::Clients => ("clients", Rights::OBSERVE, None),
            StorageRequest::HotKeys | StorageRequest::LargeCollections => ("hot-keys", Rights::OBSERVE, None),
            StorageRequest::GiveUp(_) => ("lost give-up", Rights::OPERATE, None),
            StorageRequest::Erase { .. } => ("vacuum", Rights::OPERATE, None),
            // Only a user who can make a backup may silence the alert about its age.
            StorageRequest::BackedUp { .. } => ("backup", Rights::OPERATE.with(Rights::READ), None),
            // Its files have the values of all keyspaces.
            StorageRequest::Read { name, .. } => {
                ("snapshot read", Rights::OPERATE.with(Rights::READ), Some(name))
            }
        };
        Action::new(verb, needs, name.map_or(Subject::None, |name| Subject::Text(name)))
    }
}

/// The name of a request in the audit log, and the rights that it needs.
pub(crate) fn verb_and_needs(body: &RequestBody) -> (&'static str, Rights) {
    match body {
        RequestBody::Get { .. } | RequestBody::Exists { .. } | RequestBody::CausalGet { .. } => {
            ("get", Rights::READ)
        }
        RequestBody::Put { .. } | RequestBody::CausalWrite { value: Some(_), .. } => ("put", Rights::WRITE),
        RequestBody::Delete { .. } | RequestBody::CausalWrite { .. } => ("delete", Rights::WRITE),
        RequestBody::Expire { .. } => ("expire", Rights::WRITE),
        RequestBody::Change { commands, .. } => ("change", needs_of_change(commands)),
        RequestBody::Program { key: None, .. } => ("change", Rights::LOGIN),
        RequestBody::Program { program, .. } if program.writes == Writes::Never => ("change", Rights::READ),
        RequestBody::Program { .. } => ("change", Rights::READ_WRITE),
        RequestBody::Settle { .. } => ("kv.settle", Rights::OPERATE),
        RequestBody::Explain { .. } => ("explain", Rights::READ),
        RequestBody::Page { .. } | RequestBody::Scan { .. } | RequestBody::Range(_) => ("scan", Rights::READ),
        RequestBody::Watch(_) | RequestBody::Unwatch { .. } => ("watch", Rights::READ),
        RequestBody::Outline { .. } => ("diff", Rights::READ),
        RequestBody::Truncate { force: false, .. } => ("truncate", Rights::WRITE),
        RequestBody::Truncate { force: true, .. } => ("truncate", Rights::WRITE.with(Rights::OPERATE)),
        RequestBody::Ring | RequestBody::Datacenters => ("ring", Rights::LOGIN),
        RequestBody::Status => ("status", Rights::OBSERVE),
        RequestBody::Repair { start: false } => ("repair", Rights::OBSERVE),
        RequestBody::Repair { start: true } => ("repair --now", Rights::OPERATE),
        RequestBody::Admin(admin) if **admin == Admin::Show => ("topology", Rights::OBSERVE),
        RequestBody::Users => ("user list", Rights::OPERATE),
        // It needs every permission, so that nobody gains one by it.
        RequestBody::Admin(admin) if matches!(admin.change(), Some(Change::User(_))) => {
            ("user change", Rights::ALL)
        }
        RequestBody::Admin(admin) if admin.applies() => ("topology change", Rights::OPERATE),
        RequestBody::Admin(_) => ("dry run", Rights::OBSERVE),
    }
}

/// The result of each command, and of each condition, says something about the old value.
fn needs_of_change(commands: &[Command]) -> Rights {
    let reads_only =
        |command: &Command| matches!(command, Command::Get | Command::ExpiresAt | Command::GetBits(_));
    if commands.iter().all(reads_only) { Rights::READ } else { Rights::READ_WRITE }
}
