//! The certificates and users of a node, read from their files and checked.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use nix::unistd::{Uid, User};
use quorate_auth::{SecretHash, Users};
use quorate_transport::tls::{Authority, ClientTls, TlsFileError, TlsPeer};
use quorate_types::{NotText, TextFault, decode_text, toml_text};
use quorate_wire::{HandshakeRefusal, SettingValue, UserRecords};

use super::tls::{Tls, Trust};
use super::user_sources::UserSources;
use crate::error::StartError;
use crate::inbox::caller::Caller;
use crate::inbox::new_connection::NativeClient;
use quorate_config::Exposed;
use quorate_config::{Config, InputLimit, TlsMode};

/// Only the nodes that know of the first change of the users report this, so it never differs.
pub(crate) const CLUSTER_HAS_USERS: &str = "cluster_has_users";

/// The settings that nodes compare, besides their users and CAs.
const AGREED: &[&str] = &[
    "auth.required",
    "auth.shared",
    "http.keyspace",
    "limits.script_all_digits",
    "repair.purge_delay",
    "resp.all_databases",
    "resp.all_clients",
    "resp.cluster",
    "resp.databases",
    "resp.keyspace",
    "resp.sentinel_names",
    "resp.sentinel_open",
    "resp.split",
    "tls.client_certs",
    "tls.mode",
];

/// What a policy depends on beside the configuration; fixed at the start.
#[derive(Clone, Debug)]
pub(crate) struct OwnNode {
    pub(crate) name: String,
    /// The name of its cluster, once it has learned that from a seed or from its disk.
    pub(crate) cluster: Option<String>,
    /// Its addresses that other machines can reach.
    pub(crate) exposed: Vec<Exposed>,
    pub(crate) has_redis_listener: bool,
}

/// The settings, certificates and users that are in force between two reloads.
#[derive(Clone, Debug)]
pub(crate) struct Policy {
    /// For code that needs them together with the rest. All other code reads `NodeState::settings`.
    pub(crate) config: Arc<Config>,
    pub(crate) node: OwnNode,
    /// Grows with each reload.
    pub(crate) generation: u64,
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) users: Arc<Users>,
    pub(crate) sources: UserSources,
    /// What the node compares with its peers.
    pub(crate) agreed: BTreeMap<String, SettingValue>,
    pub(crate) loaded_at: Instant,
}

/// Checks the certificates and the users file as a start of `node` would.
pub fn check_files(config: &Config, node: &str) -> Result<(), StartError> {
    let node =
        OwnNode { name: node.to_owned(), cluster: None, exposed: Vec::new(), has_redis_listener: false };
    let mut config = config.clone();
    // It may be a pipe, which only the node must read.
    config.resp.password_file.clear();
    Policy::load(Arc::new(config), node, None).map(drop)
}

impl Policy {
    /// Reads the files of `config`, for the policy that follows `old`. It lacks the users of the cluster.
    pub(crate) fn load(config: Arc<Config>, node: OwnNode, old: Option<&Policy>) -> Result<Self, StartError> {
        config.check_exposed(&node.exposed).map_err(StartError::Exposed)?;
        let cluster = node.cluster.as_deref().or(config.stated_cluster_name());
        let tls = (config.tls.mode != TlsMode::Off).then(|| Tls::load(&config, &node.name, cluster));
        let explained =
            |why: TlsFileError| TlsFileError { problem: denial(&why.path).unwrap_or(why.problem), ..why };
        let tls = tls.transpose().map_err(explained)?;
        let mut sources = UserSources::default();
        if config.has_users() {
            sources.file = read_users(&config.auth.users_file)?.records();
        }
        let file = &config.resp.password_file;
        if !file.as_os_str().is_empty() {
            // A pipe can be read only once.
            let is_pipe = file.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir());
            let kept = old.filter(|_| is_pipe).and_then(|old| old.users.password());
            sources.password = Some(kept.map_or_else(|| read_password(file), Ok)?);
        }
        let (generation, loaded_at) = (old.map_or(0, |old| old.generation + 1), Instant::now());
        let (tls, users, agreed) = (tls.map(Arc::new), Arc::default(), BTreeMap::new());
        let policy = Policy { config, node, generation, tls, users, sources, agreed, loaded_at };
        Ok(policy.with_cluster_users(None, &UserSources::default()))
    }

    /// The same with the users that the cluster keeps. `old` are the sources of the policy in force.
    pub(crate) fn with_cluster_users(mut self, cluster: Option<UserRecords>, old: &UserSources) -> Policy {
        self.sources.set_cluster(cluster, old, &self.config);
        self.users = Arc::new(self.sources.in_force(&self.config));
        self.agreed = self.agreed_values();
        self
    }

    fn agreed_values(&self) -> BTreeMap<String, SettingValue> {
        let texts = self.config.shown().into_iter().filter(|shown| AGREED.contains(&&*shown.path));
        let mut values: BTreeMap<_, _> = texts.map(|it| (it.path, SettingValue::Text(it.value))).collect();
        let password = self.sources.password.unwrap_or(SecretHash::of(b""));
        let mut hashes = vec![("users", self.users.fingerprint()), ("resp.password_file", password)];
        if let Some((ca, client_ca, _)) = self.tls.as_deref().map(Tls::files) {
            let of_clients = client_ca.map(Authority::sorted_bytes).unwrap_or_default();
            hashes.push(("tls.ca", SecretHash::of(&ca.sorted_bytes())));
            hashes.push(("tls.client_ca", SecretHash::of(&of_clients)));
        }
        values.extend(hashes.into_iter().map(|(name, hash)| (name.to_owned(), SettingValue::Hash(hash.0))));
        // The settings of a listener that the node lacks have no effect, but the password guards all listeners.
        let has_http = self.config.node(&self.node.name).is_some_and(|node| !node.http_addr.is_empty());
        values.retain(|name, _| {
            self.node.has_redis_listener || !name.starts_with("resp.") || name == "resp.password_file"
        });
        values.retain(|name, _| has_http || !name.starts_with("http."));
        values.retain(|name, _| name != "users" || !self.awaits_users());
        if self.sources.cluster.as_ref().is_some_and(|users| !users.is_empty()) {
            values.insert(CLUSTER_HAS_USERS.to_owned(), SettingValue::Text("true".to_owned()));
        }
        values
    }

    /// Whether users may only observe, because the node does not know those of its cluster yet.
    pub(crate) fn awaits_users(&self) -> bool {
        self.config.shares_users() && self.sources.cluster.is_none()
    }

    /// Whether its files had the same content as those of `other`.
    pub(crate) fn has_files_of(&self, other: &Policy) -> bool {
        let [ours, theirs] = [self, other]
            .map(|it| (it.tls.as_deref().map(Tls::files), &it.sources.file, it.sources.password));
        ours == theirs
    }

    pub(crate) fn requires_tls(&self) -> bool {
        self.config.tls.mode == TlsMode::Required
    }

    /// Whether a node without a certificate may ask about the cluster, as it must to find moved members or to notice an old disk.
    /// A password does not prevent that, because such a caller could learn the same by linking as a peer.
    pub(crate) fn answers_nodes_without_tls(&self) -> bool {
        let requires_users = self.config.has_users() && self.config.auth.required;
        !requires_users && !self.requires_tls()
    }

    /// `client` with the permissions that it has now. `None`: its connection must be closed.
    pub(crate) fn renew(&self, client: &NativeClient) -> Option<NativeClient> {
        self.admits(&client.caller).ok()?;
        if client.user.is_node()
            && !self.still_admits_node(client.caller.tls.as_ref(), client.caller.generation)
        {
            return None;
        }
        Some(NativeClient {
            caller: Arc::clone(&client.caller),
            user: self.users.renew(&client.user)?,
            ..*client
        })
    }

    /// The TLS of dials.
    pub(crate) fn client_tls(&self) -> Option<ClientTls> {
        let client = self.tls.as_ref()?.client.clone();
        Some(if self.requires_tls() { client } else { client.optional() })
    }

    /// Whether the connection of `caller` is allowed, whoever its user is.
    pub(crate) fn admits(&self, caller: &Caller) -> Result<(), HandshakeRefusal> {
        let (own, peer) = match (&self.tls, &caller.tls) {
            (Some(own), Some(peer)) => (own, peer),
            _ if self.requires_tls() => return Err(HandshakeRefusal::TlsRequired),
            _ => return Ok(()),
        };
        let problem = if !peer.has_certificate() {
            self.config.tls.client_certs.then_some("is missing")
        } else if caller.generation == self.generation {
            (!caller.was_trusted)
                .then_some("is not signed by a CA in tls.client_ca, and is not that of a node")
        } else {
            (own.recheck(peer) == Trust::None).then_some("has expired, or its CA is not trusted any more")
        };
        problem.map_or(Ok(()), |problem| Err(HandshakeRefusal::Certificate { problem: problem.to_owned() }))
    }

    /// Whether a connection may stay open that the policy of `generation` has accepted as that of a node.
    pub(crate) fn still_admits_node(&self, peer: Option<&TlsPeer>, generation: u64) -> bool {
        match self.tls.as_ref().zip(peer) {
            Some((own, peer)) => generation == self.generation || own.recheck(peer) == Trust::Node,
            None => !self.requires_tls(),
        }
    }

    /// Whether `caller` has the certificate of some node.
    pub(crate) fn is_node(&self, caller: &Caller) -> bool {
        self.tls.as_ref().zip(caller.tls.as_ref()).is_some_and(|(own, peer)| own.check_node(peer).is_ok())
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
        let checked = own.check_node(peer).and_then(|()| match peer.node() {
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

/// If this process may not read `path`: the owner of the file or directory that prevents it, and the command that helps.
fn denial(path: &Path) -> Option<String> {
    nix::unistd::access(path, nix::unistd::AccessFlags::R_OK)
        .err()
        .filter(|why| *why == nix::Error::EACCES)?;
    let (closed, owner) =
        path.ancestors().find_map(|path| Some((path.display(), path.metadata().ok()?.uid())))?;
    let name = |id| User::from_uid(id).ok().flatten().map_or_else(|| id.to_string(), |user| user.name);
    let (owner, user) = (name(Uid::from_raw(owner)), name(Uid::current()));
    let command = if !path.exists() {
        "chmod a+x".to_owned()
    } else if owner == user {
        "chmod u+r".to_owned()
    } else {
        format!("chown {user}")
    };
    Some(format!(
        "permission denied to user {user}; {closed} belongs to {owner}, so run `{command} {closed}`"
    ))
}

fn read_users(path: &Path) -> Result<Users, StartError> {
    let invalid = |problem: String| StartError::UsersFile { path: path.to_owned(), problem };
    let bytes = InputLimit::USERS
        .read_file(path)
        .map_err(|error| invalid(denial(path).unwrap_or_else(|| error.to_string())))?;
    let text = toml_text(&bytes).map_err(|why| invalid(why.to_string()))?;
    Users::parse(&text).map_err(|error| invalid(error.to_string()))
}

fn read_password(path: &Path) -> Result<SecretHash, StartError> {
    let unreadable = |source| StartError::PasswordFile { path: path.to_owned(), source };
    Ok(SecretHash::of(&read_secret(path).map_err(unreadable)?))
}

/// The secret in the first line of the file at `path`, without white space at its end.
pub fn read_secret(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = InputLimit::SECRET.read_file(path)?;
    let text = match decode_text(&bytes) {
        Ok(text) => text.into_owned().into_bytes(),
        // A secret need not be text.
        Err(NotText { fault: TextFault::NotUtf8(_), .. }) => bytes,
        Err(why) => return Err(io::Error::new(io::ErrorKind::InvalidData, why)),
    };
    match text.split(|byte| matches!(byte, b'\n' | b'\r')).next().map(<[u8]>::trim_ascii_end) {
        Some(line @ [_, ..]) => Ok(line.to_vec()),
        _ => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "its first line is empty")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_compared_setting_exists_and_is_in_the_manual() {
        let config = "[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:1\"\n[[keyspace]]\nn = 1\n";
        let shown = Config::parse(config, Path::new("")).unwrap().shown();
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/configure.md");
        let page = std::fs::read_to_string(page).unwrap();
        for path in AGREED {
            assert!(shown.iter().any(|it| it.path == *path) && page.contains(&format!("`{path}`")), "{path}");
        }
    }

    #[test]
    fn a_secret_is_the_first_line_however_the_file_was_saved() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("password");
        let read = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            read_secret(&file).ok()
        };
        for saved in [
            &b"s3 cret"[..],
            b"s3 cret\n",
            b"s3 cret\r\nnote",
            b"s3 cret\r",
            b"s3 cret \t\n",
            b"\xef\xbb\xbfs3 cret\n",
        ] {
            assert_eq!(read(saved).as_deref(), Some(&b"s3 cret"[..]), "{saved:?}");
        }
        assert_eq!(read(b"\xff\xfea\0b\0\r\0\n\0").as_deref(), Some(&b"ab"[..]));
        assert_eq!(read(b"\xe4\xff\n").as_deref(), Some(&b"\xe4\xff"[..]));
        assert_eq!(read(b"\r\nsecret"), None);
        assert_eq!([read(b"a\0b\0\r\0\n\0"), read(b"\xff\xfea\0b")], [None, None]);
    }
}
