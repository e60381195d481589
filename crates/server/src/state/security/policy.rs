//! The certificates and users of a node, read from their files and checked.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use quorate_auth::{SecretHash, Users};
use quorate_transport::tls::{Authority, ClientTls, Identity, ServerTls, TlsPeer};
use quorate_types::{decode_text, toml_text};
use quorate_wire::HandshakeRefusal;

use crate::config::address::Address;
use crate::config::security::Exposed;
use crate::config::{Config, TlsMode, path_for_node};
use crate::error::StartError;
use crate::inbox::caller::Caller;
use crate::inbox::new_connection::NativeClient;

/// What a policy depends on beside the configuration; fixed at the start.
#[derive(Clone, Debug)]
pub(crate) struct OwnNode {
    pub(crate) name: String,
    /// Its addresses that other machines can reach.
    pub(crate) exposed: Vec<Exposed>,
    pub(crate) has_redis_listener: bool,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Policy {
    /// As at the start, with the settings of the last reload.
    pub(crate) config: Config,
    pub(crate) node: OwnNode,
    /// Grows with each reload.
    pub(crate) generation: u64,
    pub(crate) tls: Option<Tls>,
    pub(crate) users: Arc<Users>,
    /// Certificates of connections from before this policy, and whether they are still valid. Many clients share one.
    checked: Mutex<HashMap<TlsPeer, bool>>,
}

/// The TLS of a node.
#[derive(Debug)]
pub(crate) struct Tls {
    pub(crate) authority: Authority,
    pub(crate) identity: Identity,
    pub(crate) server: ServerTls,
    /// Without a fallback.
    pub(crate) client: ClientTls,
}

impl Config {
    /// Checks the certificates and the users file as a start of `node` would.
    pub fn check_files(&self, node: &str) -> Result<(), StartError> {
        let node = OwnNode { name: node.to_owned(), exposed: Vec::new(), has_redis_listener: false };
        Policy::load(self.clone(), node, None).map(drop)
    }
}

impl Policy {
    /// Reads the files of `config`, for the policy that follows `old`.
    pub(crate) fn load(config: Config, node: OwnNode, old: Option<&Policy>) -> Result<Policy, StartError> {
        config.check_exposed(&node.exposed).map_err(StartError::Exposed)?;
        let tls = (config.tls.mode != TlsMode::Off).then(|| Tls::load(&config, &node.name)).transpose()?;
        let mut users =
            if config.has_users() { read_users(&config.auth.users_file)? } else { Users::default() };
        if !config.auth.required {
            users = users.with_anonymous();
        }
        let file = &config.resp.password_file;
        if node.has_redis_listener && !file.as_os_str().is_empty() {
            // A pipe can be read only once.
            let is_pipe = file.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir());
            let kept = old.filter(|_| is_pipe).and_then(|old| old.users.password());
            users = users.with_password(kept.map_or_else(|| read_password(file), Ok)?, &config.resp.keyspace);
        }
        let generation = old.map_or(0, |old| old.generation + 1);
        Ok(Policy { config, node, generation, tls, users: Arc::new(users), checked: Mutex::default() })
    }

    /// Whether its files had the same content as those of `other`.
    pub(crate) fn has_files_of(&self, other: &Policy) -> bool {
        let (ours, theirs) = (self.tls.as_ref().map(Tls::files), other.tls.as_ref().map(Tls::files));
        self.users == other.users && ours == theirs
    }

    pub(crate) fn requires_tls(&self) -> bool {
        self.config.tls.mode == TlsMode::Required
    }

    /// `client` with the rights that it has now. `None`: its connection must be closed.
    pub(crate) fn renew(&self, client: &NativeClient) -> Option<NativeClient> {
        self.admits(&client.caller).ok()?;
        Some(NativeClient { caller: Arc::clone(&client.caller), user: self.users.renew(&client.user)? })
    }

    /// The TLS of dials.
    pub(crate) fn client_tls(&self) -> Option<ClientTls> {
        let client = self.tls.as_ref()?.client.clone();
        Some(if self.requires_tls() { client } else { client.optional() })
    }

    /// Whether the connection of `caller` is allowed, whoever its user is.
    pub(crate) fn admits(&self, caller: &Caller) -> Result<(), HandshakeRefusal> {
        self.admits_tls(caller.tls.as_ref(), caller.generation)
    }

    /// The same for a connection whose handshake was made under the policy of `generation`.
    pub(crate) fn admits_tls(&self, peer: Option<&TlsPeer>, generation: u64) -> Result<(), HandshakeRefusal> {
        let problem = match (&self.tls, peer) {
            (_, None) if self.requires_tls() => return Err(HandshakeRefusal::TlsRequired),
            (Some(_), Some(peer)) if !peer.has_certificate() && self.config.tls.client_certs => "is missing",
            (Some(own), Some(peer))
                if peer.has_certificate() && generation != self.generation && !self.is_valid(peer, own) =>
            {
                "has expired, or its CA is not trusted any more"
            }
            _ => return Ok(()),
        };
        Err(HandshakeRefusal::Certificate { problem: problem.to_owned() })
    }

    fn is_valid(&self, peer: &TlsPeer, own: &Tls) -> bool {
        let mut checked = self.checked.lock().unwrap_or_else(PoisonError::into_inner);
        *checked.entry(peer.clone()).or_insert_with(|| peer.is_signed_by(&own.authority))
    }

    /// Whether `caller` has the certificate of some node.
    pub(crate) fn is_node(&self, caller: &Caller) -> bool {
        self.tls
            .as_ref()
            .zip(caller.tls.as_ref())
            .is_some_and(|(own, peer)| peer.check_is_node(&own.authority).is_ok())
    }

    /// Checks that `peer` has the certificate of a node. If that names a node, `is_expected` decides; else it must be valid for one
    /// of `addresses`. The address that the connection comes from says nothing (etcd#8268).
    pub(crate) fn check_node(
        &self,
        peer: &TlsPeer,
        is_expected: impl FnOnce(&str) -> bool,
        addresses: &[String],
    ) -> Result<(), HandshakeRefusal> {
        let Some(own) = &self.tls else {
            return Err(HandshakeRefusal::Certificate { problem: "can't be checked: TLS is off".to_owned() });
        };
        let checked = peer.check_is_node(&own.authority).and_then(|()| match peer.node() {
            Some(name) if is_expected(&name) => Ok(()),
            Some(name) => Err(format!("is that of node {name}")),
            None => {
                let results = addresses.iter().map(|addr| peer.check_host(addr));
                results
                    .reduce(Result::or)
                    .unwrap_or_else(|| Err("names no node, and no address of the node is known".to_owned()))
            }
        });
        checked.map_err(|problem| HandshakeRefusal::Certificate { problem })
    }
}

impl Tls {
    fn load(config: &Config, name: &str) -> Result<Tls, StartError> {
        let path = |path| path_for_node(path, name);
        let authority = Authority::read(&path(&config.tls.ca))?;
        let identity = Identity::read(&path(&config.tls.cert), &path(&config.tls.key))?;
        let is_dialled = |addr: &&str| Address::of(addr).is_some_and(|addr| !addr.host.is_unspecified());
        let addr = config.node(name).map(|node| node.addr.as_str()).filter(is_dialled);
        let server = ServerTls::new(&authority, &identity, name, addr)?;
        Ok(Tls { client: ClientTls::new(&authority, Some(&identity)), authority, identity, server })
    }

    fn files(&self) -> (&Authority, &Identity) {
        (&self.authority, &self.identity)
    }

    /// When the node's certificate or its CA ends, seconds since the Unix epoch.
    pub(crate) fn ends_at(&self) -> Option<u64> {
        self.identity.ends_at().into_iter().chain(self.authority.ends_at()).min()
    }
}

fn read_users(path: &Path) -> Result<Users, StartError> {
    let invalid = |problem: String| StartError::UsersFile { path: path.to_owned(), problem };
    let bytes = std::fs::read(path).map_err(|error| invalid(error.to_string()))?;
    let text = toml_text(&bytes).map_err(|_| invalid("it is not text; save it as UTF-8".to_owned()))?;
    Users::parse(&text).map_err(|error| invalid(error.to_string()))
}

fn read_password(path: &Path) -> Result<SecretHash, StartError> {
    let unreadable = |source| StartError::PasswordFile { path: path.to_owned(), source };
    Ok(SecretHash::of(&read_secret(path).map_err(unreadable)?))
}

/// The secret in the first line of the file at `path`.
pub fn read_secret(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = std::fs::read(path)?;
    // A byte order mark shows the encoding; other bytes are taken as they are.
    let text = decode_text(&bytes).map_or_else(|_| bytes.clone(), |text| text.into_owned().into_bytes());
    match text.split(|byte| matches!(byte, b'\n' | b'\r')).next() {
        Some(line @ [_, ..]) => Ok(line.to_vec()),
        _ => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "its first line is empty")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_the_first_line_however_the_file_was_saved() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("password");
        let read = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            read_secret(&file).ok()
        };
        for saved in
            [&b"s3 cret"[..], b"s3 cret\n", b"s3 cret\r\nnote", b"s3 cret\r", b"\xef\xbb\xbfs3 cret\n"]
        {
            assert_eq!(read(saved).as_deref(), Some(&b"s3 cret"[..]), "{saved:?}");
        }
        assert_eq!(read(b"\xff\xfea\0b\0\r\0\n\0").as_deref(), Some(&b"ab"[..]));
        assert_eq!(read(b"\xe4\xff\n").as_deref(), Some(&b"\xe4\xff"[..]));
        assert_eq!(read(b"\r\nsecret"), None);
    }
}
