//! The coordinator that a node uses, with its requests and effects. What the examples use stays compatible, and all
//! else may change with any release. `Effect` may gain variants and fields.

pub use crate::coordinator::Coordinator;
pub use crate::effect::Effect;
pub use crate::request::ClientWrite;
