//! The certificates of a node: whom they make it trust, and when they expire.

use std::collections::HashMap;

use quorate_status::CERTIFICATE_WARNING;
use quorate_transport::tls::{
    Authority, ClientTls, Identity, RequiredNames, ServerTls, TlsFileError, TlsPeer, Validity,
};

use crate::mutex::Mutex;
use crate::state::clock::wall_ms;
use quorate_config::Address;
use quorate_config::{Config, path_for_node};

/// As what the certificate of the other side is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    None,
    Client,
    /// A node may also connect as a client.
    Node,
}

/// The TLS of a node.
#[derive(Debug)]
pub(crate) struct Tls {
    /// Signs for nodes, and for clients unless they have a CA of their own.
    authority: Authority,
    client_authority: Option<Authority>,
    names: RequiredNames,
    pub(crate) identity: Identity,
    pub(crate) server: ServerTls,
    /// Without a fallback.
    pub(crate) client: ClientTls,
    pub(crate) expiry: Expiry,
    /// Certificates of connections from before these files were read. Many clients share one.
    rechecked: Mutex<HashMap<TlsPeer, Trust>>,
}

impl Tls {
    /// Reads the files of `node`. It has no `cluster` until it has learned the name from a seed or from its disk.
    pub(super) fn load(config: &Config, node: &str, cluster: Option<&str>) -> Result<Tls, TlsFileError> {
        let path = |path| path_for_node(path, node);
        let authority = Authority::read(&path(&config.tls.ca))?;
        let client_authority = config.client_ca().map(|file| Authority::read(&path(file))).transpose()?;
        let identity = Identity::read(&path(&config.tls.cert), &path(&config.tls.key))?;
        let is_dialled = |addr: &&str| Address::of(addr).is_some_and(|addr| !addr.host.is_unspecified());
        let addr = config.node(node).map(|node| node.addr.as_str()).filter(is_dialled);
        let mut server = ServerTls::new(&authority, &identity, node, addr)?;
        if let Some(clients) = &client_authority {
            server = server.trusting(&authority.and(clients));
        }
        let chain = identity.chain_to(&authority)?;
        let (own, issuers) = chain.split_first().expect("a chain begins with the own certificate");
        if let Some((named, ours)) = own.cluster.as_deref().zip(cluster).filter(|(named, ours)| named != ours)
        {
            let problem = format!(
                "the certificate is for cluster {named}, not for {ours}; `kvctl cert renew --cluster {ours}` changes that"
            );
            return Err(TlsFileError { path: path(&config.tls.cert), problem });
        }
        let mut names = RequiredNames::default();
        names.is_node_required = own.node.is_some() && !config.tls.allow_unnamed_peers;
        names.cluster = cluster.or(own.cluster.as_deref()).map(str::to_owned);
        Ok(Tls {
            client: ClientTls::new(&authority, Some(&identity)).requiring(names.clone()),
            expiry: Expiry { own: own.validity, issuers: issuers.iter().map(|ca| ca.validity).collect() },
            rechecked: Mutex::default(),
            authority,
            client_authority,
            names,
            identity,
            server,
        })
    }

    /// The contents of its files, to see whether they have changed.
    pub(super) fn files(&self) -> (&Authority, Option<&Authority>, &Identity) {
        (&self.authority, self.client_authority.as_ref(), &self.identity)
    }

    /// Whether every server certificate of the CA counts as that of a node.
    pub(crate) fn accepts_unnamed_peers(&self) -> bool {
        !self.names.is_node_required
    }

    /// Checks that `peer` has the certificate of some node of this cluster. The error is the rest of a sentence about it.
    pub(super) fn check_node(&self, peer: &TlsPeer) -> Result<(), String> {
        peer.check_is_node(&self.authority).and_then(|()| self.names.check(peer))
    }

    /// Whether the certificate of a handshake that has just succeeded is that of a client or a node. The handshake itself accepts
    /// all certificates of both CAs, because clients and nodes share a port.
    pub(super) fn trusts_new(&self, peer: &TlsPeer) -> bool {
        self.client_authority.as_ref().is_none_or(|clients| peer.is_signed_by(clients))
            || self.check_node(peer).is_ok()
    }

    /// Checks the certificate of a connection from before a reload.
    pub(super) fn recheck(&self, peer: &TlsPeer) -> Trust {
        let mut rechecked = self.rechecked.lock();
        *rechecked.entry(peer.clone()).or_insert_with(|| {
            if self.check_node(peer).is_ok() {
                Trust::Node
            } else if peer.is_signed_by(self.client_authority.as_ref().unwrap_or(&self.authority)) {
                Trust::Client
            } else {
                Trust::None
            }
        })
    }
}

/// When the certificates of the chain in use expire.
#[derive(Debug)]
pub(crate) struct Expiry {
    own: Validity,
    /// The intermediate CAs and the root.
    issuers: Vec<Validity>,
}

impl Expiry {
    /// The seconds until the node's certificate expires, if it is time to warn of that.
    pub(crate) fn own_warning(&self) -> Option<u64> {
        warning(&self.own)
    }

    /// The same for the CAs above it.
    pub(crate) fn ca_warning(&self) -> Option<u64> {
        self.issuers.iter().filter_map(warning).min()
    }

    /// When the first certificate of the chain expires, in seconds since the Unix epoch.
    pub(crate) fn ends_at(&self) -> u64 {
        self.earliest(|validity| validity.expires_at)
    }

    /// The seconds until then.
    pub(crate) fn seconds_left(&self) -> u64 {
        seconds_until(self.ends_at())
    }

    /// When it is time to warn of the first one.
    pub(crate) fn warning_at(&self) -> u64 {
        self.earliest(|validity| validity.warning_at(CERTIFICATE_WARNING))
    }

    fn earliest(&self, time: fn(&Validity) -> u64) -> u64 {
        self.issuers.iter().map(time).fold(time(&self.own), u64::min)
    }
}

fn warning(validity: &Validity) -> Option<u64> {
    (seconds_until(validity.warning_at(CERTIFICATE_WARNING)) == 0).then(|| seconds_until(validity.expires_at))
}

fn seconds_until(unix_seconds: u64) -> u64 {
    unix_seconds.saturating_sub(wall_ms() / 1000)
}
