//! Requests about the topology in the form of protocol 11.
//!
//! That protocol has two enums of changes. A writer uses [`Basic`] for each change that it can express.

use serde::{Deserialize, Serialize};

use super::edit::{self, BasicEdit};
use crate::decode::Body;
use crate::encode::BoundedBuffer;
use crate::{Admin, Change, KeyspaceEdit, NodeSettings, UserChange, WireError};

pub(super) fn write(admin: &Admin, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    out.put(&Admin11::from(admin.clone()))
}

pub(super) fn read(body: &mut Body<'_>) -> Result<Admin, WireError> {
    body.take::<Admin11>().map(Admin::from)
}

/// An [`Admin`].
#[derive(Serialize, Deserialize)]
enum Admin11 {
    Show,
    Plan(Basic),
    Make(u64, Basic),
    ForcedPlan(Basic),
    ForcedMake(u64, Basic),
    Extended { id: Option<u64>, change: Extended, is_forced: bool },
}

#[derive(Serialize, Deserialize)]
enum Basic {
    Add(Vec<NodeSettings>),
    Remove(Vec<String>, bool),
    Replace(String, NodeSettings, bool),
    Set(Vec<NodeSettings>),
    Undo,
    Force(Vec<String>),
    MarkAbsent(String),
    CreateKeyspace(String, BasicEdit),
    AlterKeyspace(String, BasicEdit),
    DropKeyspace(String, bool),
}

#[derive(Serialize, Deserialize)]
enum Extended {
    Basic(Basic),
    AddToDatacenter(String, Vec<NodeSettings>),
    RenameDatacenter(String, String),
    RemoveDatacenter(String, bool),
    CreateKeyspace(String, #[serde(with = "edit")] KeyspaceEdit),
    AlterKeyspace(String, #[serde(with = "edit")] KeyspaceEdit),
    FinishUpgrade,
    User(Box<UserChange>),
    /// Release 0.8.0 can't decode it, and [`Admin::protocol_min`] keeps it from there.
    AcceptLoss,
}

impl From<Admin> for Admin11 {
    fn from(admin: Admin) -> Admin11 {
        let Admin::Change { id, change, is_forced } = admin else { return Admin11::Show };
        match (Extended::from(change), id, is_forced) {
            (Extended::Basic(change), None, false) => Admin11::Plan(change),
            (Extended::Basic(change), Some(id), false) => Admin11::Make(id, change),
            (Extended::Basic(change), None, true) => Admin11::ForcedPlan(change),
            (Extended::Basic(change), Some(id), true) => Admin11::ForcedMake(id, change),
            (change, ..) => Admin11::Extended { id, change, is_forced },
        }
    }
}

impl From<Admin11> for Admin {
    fn from(admin: Admin11) -> Admin {
        match admin {
            Admin11::Show => Admin::Show,
            Admin11::Plan(change) => Admin::dry_run(change.into()),
            Admin11::Make(id, change) => Admin::apply(id, change.into()),
            Admin11::ForcedPlan(change) => Admin::dry_run(change.into()).forced(),
            Admin11::ForcedMake(id, change) => Admin::apply(id, change.into()).forced(),
            Admin11::Extended { id, change, is_forced } => {
                Admin::Change { id, change: change.into(), is_forced }
            }
        }
    }
}

impl From<Change> for Extended {
    fn from(change: Change) -> Extended {
        match change {
            Change::Add { nodes, datacenter: None } => Self::Basic(Basic::Add(nodes)),
            Change::Add { nodes, datacenter: Some(name) } => Self::AddToDatacenter(name, nodes),
            Change::Remove { names, is_lost } => Self::Basic(Basic::Remove(names, is_lost)),
            Change::Replace { name, with, is_lost } => Self::Basic(Basic::Replace(name, with, is_lost)),
            Change::Set(nodes) => Self::Basic(Basic::Set(nodes)),
            Change::Undo => Self::Basic(Basic::Undo),
            Change::Force(names) => Self::Basic(Basic::Force(names)),
            Change::MarkAbsent(name) => Self::Basic(Basic::MarkAbsent(name)),
            Change::CreateKeyspace { name, edit } => match BasicEdit::of_all(&edit) {
                Some(basic) => Self::Basic(Basic::CreateKeyspace(name, basic)),
                None => Self::CreateKeyspace(name, edit),
            },
            Change::AlterKeyspace { name, edit } => match BasicEdit::of_all(&edit) {
                Some(basic) => Self::Basic(Basic::AlterKeyspace(name, basic)),
                None => Self::AlterKeyspace(name, edit),
            },
            Change::DropKeyspace { name, is_forced } => Self::Basic(Basic::DropKeyspace(name, is_forced)),
            Change::RenameDatacenter { name, to } => Self::RenameDatacenter(name, to),
            Change::RemoveDatacenter { name, is_lost } => Self::RemoveDatacenter(name, is_lost),
            Change::FinishUpgrade => Self::FinishUpgrade,
            Change::User(change) => Self::User(change),
            Change::AcceptLoss => Self::AcceptLoss,
        }
    }
}

impl From<Basic> for Change {
    fn from(change: Basic) -> Change {
        match change {
            Basic::Add(nodes) => Change::Add { nodes, datacenter: None },
            Basic::Remove(names, is_lost) => Change::Remove { names, is_lost },
            Basic::Replace(name, with, is_lost) => Change::Replace { name, with, is_lost },
            Basic::Set(nodes) => Change::Set(nodes),
            Basic::Undo => Change::Undo,
            Basic::Force(names) => Change::Force(names),
            Basic::MarkAbsent(name) => Change::MarkAbsent(name),
            Basic::CreateKeyspace(name, edit) => {
                Change::CreateKeyspace { name, edit: edit.with(KeyspaceEdit::default()) }
            }
            Basic::AlterKeyspace(name, edit) => {
                Change::AlterKeyspace { name, edit: edit.with(KeyspaceEdit::default()) }
            }
            Basic::DropKeyspace(name, is_forced) => Change::DropKeyspace { name, is_forced },
        }
    }
}

impl From<Extended> for Change {
    fn from(change: Extended) -> Change {
        match change {
            Extended::Basic(change) => change.into(),
            Extended::AddToDatacenter(name, nodes) => Change::Add { nodes, datacenter: Some(name) },
            Extended::RenameDatacenter(name, to) => Change::RenameDatacenter { name, to },
            Extended::RemoveDatacenter(name, is_lost) => Change::RemoveDatacenter { name, is_lost },
            Extended::CreateKeyspace(name, edit) => Change::CreateKeyspace { name, edit },
            Extended::AlterKeyspace(name, edit) => Change::AlterKeyspace { name, edit },
            Extended::FinishUpgrade => Change::FinishUpgrade,
            Extended::User(change) => Change::User(change),
            Extended::AcceptLoss => Change::AcceptLoss,
        }
    }
}
