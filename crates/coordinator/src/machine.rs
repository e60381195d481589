//! The coordinator that a node uses, with its requests and effects. All but its name may change with any release.

pub use crate::coordinator::Coordinator;
pub use crate::effect::Effect;
pub use crate::request::ClientWrite;
