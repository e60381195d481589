//! The settings of one node for a start.

use std::path::PathBuf;

use quorate_types::NodeId;
use rustix::io::Errno;
use socket2::{Domain, Socket, Type};

use crate::error::StartError;
use crate::start::replica::StartOptions;
use quorate_config::{Config, RespListener};

/// The node's part of the configuration, with the options of this start over it.
pub(super) struct NodeSetup {
    pub(super) node: NodeId,
    pub(super) name: String,
    pub(super) addr: String,
    pub(super) resp: Vec<RespListener>,
    /// Where each of `resp` binds.
    pub(super) resp_addrs: Vec<String>,
    pub(super) sentinel: Option<String>,
    pub(super) http: String,
    pub(super) admin: String,
    pub(super) data_dir: PathBuf,
}

impl NodeSetup {
    /// For node `node` of `config`.
    pub(super) fn new(config: &Config, node: &str, options: &StartOptions) -> Result<NodeSetup, StartError> {
        let unknown = || StartError::NoSuchNode {
            node: node.to_owned(),
            known: config.nodes.iter().map(|known| known.id.clone()).collect(),
        };
        let found = config.node(node).ok_or_else(unknown)?;
        let resp = match &options.resp_listen {
            Some(addr) => vec![RespListener { addr: addr.clone(), ..RespListener::default() }],
            None => found.resp_addr.0.clone(),
        };
        // `listen_host` does not apply to an address given for this start.
        let at = |named: &Option<String>, addr: &str| {
            named.clone().unwrap_or_else(|| in_supported_family(config.listen_addr(addr)))
        };
        Ok(NodeSetup {
            node: found.number(),
            name: found.id.clone(),
            addr: at(&options.listen, &found.addr),
            resp_addrs: resp.iter().map(|listener| at(&options.resp_listen, &listener.addr)).collect(),
            resp,
            sentinel: config.sentinel_addr(node).map(|addr| at(&None, addr)),
            http: at(&options.http_listen, &found.http_addr),
            admin: options.admin_listen.clone().unwrap_or_else(|| found.admin_addr.clone()),
            data_dir: options.data_dir.clone().unwrap_or_else(|| found.data_dir.clone()),
        })
    }
}

/// Replaces `::` by `0.0.0.0` on a kernel without IPv6, so that one configuration works on all machines.
fn in_supported_family(addr: String) -> String {
    let lacks_ipv6 = || {
        Socket::new(Domain::IPV6, Type::STREAM, None)
            .is_err_and(|error| Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT))
    };
    match addr.strip_prefix("[::]:") {
        Some(port) if lacks_ipv6() => format!("0.0.0.0:{port}"),
        _ => addr,
    }
}
