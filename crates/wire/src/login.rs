//! The user and the secret of a client.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Follows the [`Hello`](crate::Hello) in its frame, so that it costs no round trip. Nodes without users or a password ignore it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The user's name; empty in a login [by password](Login::of_password).
    pub user: String,
    /// The user's secret.
    pub secret: Vec<u8>,
}

impl Login {
    /// The login of `user`.
    pub fn new(user: impl Into<String>, secret: impl Into<Vec<u8>>) -> Login {
        Login { user: user.into(), secret: secret.into() }
    }

    /// The login by the password of `resp.password_file`. As in `AUTH password`, it names no user and stands for `default`.
    pub fn of_password(password: impl Into<Vec<u8>>) -> Login {
        Login::new("", password)
    }

    /// Whether it is a login by password. That is sent also without TLS, as Redis clients send the same password.
    pub fn is_password(&self) -> bool {
        self.user.is_empty()
    }
}

/// Without the secret.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}
