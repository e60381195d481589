//! The flags that describe a node and its cluster, so that no file has to list it.

use quorate_config::Overlay;

/// Settings of the node and its cluster that may be given on the command line.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Without a list of nodes")]
pub(crate) struct NodeFlags {
    /// Address at which other nodes and native clients reach this node. With it, no configuration file is needed.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) addr: Option<String>,
    /// Addresses of members, with commas between them. A node without data joins through the first that answers.
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["single", "redis"])]
    pub(crate) join: Vec<String>,
    /// Found a new cluster if this node has no data and no seed answers. For the first start of the first node only.
    #[arg(long, conflicts_with_all = ["single", "redis"])]
    pub(crate) bootstrap: bool,
    /// Name of the cluster. A node that joins needs none.
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Data centre that this node joins. It is required if the cluster has several; a new name starts a new one.
    #[arg(long, requires = "addr", value_name = "NAME")]
    datacenter: Option<String>,
    /// Failure zone with which this node joins.
    #[arg(long, requires = "addr")]
    zone: Option<String>,
    /// Share of the data with which this node joins. Else the average of the members.
    #[arg(long, requires = "addr", value_name = "NUMBER")]
    capacity: Option<String>,
    /// Address for Redis clients.
    #[arg(long, requires = "has_addr", value_name = "HOST:PORT")]
    resp_addr: Option<String>,
    /// Address for clients that are set up for Redis Sentinel.
    #[arg(long, value_name = "HOST:PORT")]
    sentinel_addr: Option<String>,
    /// Address for HTTP clients.
    #[arg(long, requires = "has_addr", value_name = "HOST:PORT")]
    http_addr: Option<String>,
    /// Address for operators.
    #[arg(long, requires = "has_addr", value_name = "HOST:PORT")]
    admin_addr: Option<String>,
}

impl NodeFlags {
    /// `overlay` with these flags, for node `id`.
    pub(crate) fn over(&self, overlay: Overlay, id: &str) -> Overlay {
        let seeds = (!self.join.is_empty()).then(|| self.join.join(","));
        let own = |key| format!("node.{id}.{key}");
        let flags = [
            ("--addr", own("addr"), &self.addr),
            ("--join", "cluster.seeds".to_owned(), &seeds),
            ("--cluster", "cluster.name".to_owned(), &self.cluster),
            ("--datacenter", own("datacenter"), &self.datacenter),
            ("--zone", own("zone"), &self.zone),
            ("--capacity", own("capacity"), &self.capacity),
            ("--resp-addr", own("resp_addr"), &self.resp_addr),
            ("--sentinel-addr", own("sentinel_addr"), &self.sentinel_addr),
            ("--http-addr", own("http_addr"), &self.http_addr),
            ("--admin-addr", own("admin_addr"), &self.admin_addr),
        ];
        flags.into_iter().fold(overlay, |overlay, (flag, path, value)| match value {
            Some(value) => overlay.with_flag(flag, &path, value),
            None => overlay,
        })
    }
}
