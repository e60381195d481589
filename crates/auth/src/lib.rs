//! Who may do what: users, their secrets and rights, and the rights that each request needs.
//!
//! This crate is internal to Quorate: its API may change in any release. It only decides. The server reads the files, knows the
//! connections and writes the audit log.
//!
//! ```
//! use quorate_auth::{Action, Decision, Rights, SecretHash, Users};
//! use quorate_types::KeyspaceId;
//! use quorate_wire::RequestBody;
//!
//! let hash = SecretHash::of(b"4kq7");
//! let users = Users::parse(&format!("[[user]]\nname = \"shop\"\nsecret = \"{hash}\"\nread = [\"cache\"]\n"))?;
//! assert!(users.log_in(b"shop", b"guess").is_none());
//! let shop = users.log_in(b"shop", b"4kq7").expect("the secret is right");
//!
//! let get = |keyspace| RequestBody::Get { keyspace: KeyspaceId::of_name(keyspace), key: "k".into(), level: None };
//! assert_eq!(shop.decide(&Action::of_body(&get("cache"))), Decision::Allow);
//! assert_eq!(shop.decide(&Action::of_body(&get("orders"))), Decision::Deny { missing: Rights::READ });
//! # Ok::<(), quorate_auth::UsersInvalid>(())
//! ```
//!
//! # Guaranteed
//! - A new kind of request does not compile until [`Action`] says what it needs.
//! - Only hashes of secrets are kept, and no error or `Debug` output has a secret or a hash.
//!
//! # Not guaranteed
//! - That a weak secret resists guessing: the hash is one SHA-256, as in Redis, since a slow hash would stop a shard. Secrets must
//!   be random, as those of `kvctl user add` are.

#![forbid(unsafe_code)]

mod action;
mod failed_logins;
mod file;
mod rights;
mod secret;
mod users;

pub use action::{Action, Subject};
pub use failed_logins::{FAILED_LOGINS_MAX, FailedLogins, LOGIN_DELAY};
pub use file::UsersInvalid;
pub use rights::Rights;
pub use secret::SecretHash;
pub use users::{AuditLevel, DEFAULT_USER, Decision, Principal, User, Users};
