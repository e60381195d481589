//! The user and the secret of a client.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Follows the [`Hello`](crate::Hello) in its frame, so that it costs no round trip. Nodes without users ignore it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The user's name.
    pub user: String,
    /// The user's secret.
    pub secret: Vec<u8>,
}

impl Login {
    /// The login of `user`.
    pub fn new(user: impl Into<String>, secret: impl Into<Vec<u8>>) -> Login {
        Login { user: user.into(), secret: secret.into() }
    }
}

/// Without the secret.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}
