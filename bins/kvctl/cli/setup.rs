//! The arguments of `setup`.

use std::net::Ipv6Addr;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_types::is_name;

/// The verbs of `setup`.
#[derive(Subcommand, Debug)]
pub enum SetupVerb {
    /// Writes a new directory with the configuration, certificates, users and Prometheus job of a cluster
    Init(Init),
    /// Prints the files of one machine, including its private key, for `setup install`
    Bundle {
        /// The directory of `setup init`
        dir: PathBuf,
        /// The machine's node
        node: String,
        /// Let `setup install` first fill the empty machine from the backup with this number in `kvctl backup list`
        #[arg(long, value_name = "NUMBER")]
        restore: Option<u64>,
    },
    /// Checks a bundle, installs it on this machine, and reloads or restarts the service
    Install(Install),
    /// Prepares a further machine for the running cluster, or one that replaces a member
    Add(Add),
    /// Moves the data of a machine to the others, and removes it from the cluster and the directory
    Remove(Remove),
    /// Writes a new directory for a restore drill on spare machines, which can't reach the cluster and make no backups
    Copy(CopyArgs),
}

/// `setup init`
#[derive(Args, Debug)]
pub struct Init {
    /// The new directory; its name becomes that of the cluster
    pub dir: PathBuf,
    /// The nodes, each with its host name or IP address if that is not its name
    #[arg(required = true, value_parser = machine, value_delimiter = ',', value_name = "NODE[=HOST]")]
    pub machines: Vec<Machine>,
    /// Back up each night to s3://BUCKET/PATH, or to this directory of the first machine
    #[arg(long, value_name = "PLACE")]
    pub backup_to: Option<String>,
    /// The keys for S3, in the format of ~/.aws/credentials
    #[arg(long, requires = "backup_to", value_name = "FILE")]
    pub backup_credentials: Option<PathBuf>,
}

/// `setup install`
#[derive(Args, Debug)]
pub struct Install {
    /// The bundle [default: standard input]
    pub file: Option<PathBuf>,
    /// Write the files below this directory, which may be /, and leave the service alone
    #[arg(long, value_name = "DIR")]
    pub root: Option<PathBuf>,
    /// Restore only this node, which then takes all later writes from the running ones
    #[arg(long)]
    pub one_node: bool,
    /// Restore although these nodes don't answer, because they will not run with their old data again
    #[arg(long, value_delimiter = ',', value_name = "NODE")]
    pub gone: Vec<String>,
    /// Restart the node even if another is down and requests will fail
    #[arg(long)]
    pub allow_outage: bool,
}

/// `setup add`
#[derive(Args, Debug)]
pub struct Add {
    /// The directory of `setup init`
    pub dir: PathBuf,
    /// The new node, with its host name or IP address if that is not its name
    #[arg(value_parser = machine, value_name = "NODE[=HOST]")]
    pub machine: Machine,
    /// Its failure domain [default with --replace: that of the member]
    #[arg(long)]
    pub zone: Option<String>,
    /// It takes the place of this member
    #[arg(long, value_name = "NODE")]
    pub replace: Option<String>,
    /// That member's data is gone: copy from the other replicas only
    #[arg(long, requires = "replace")]
    pub lost: bool,
    /// Don't ask before data is given up
    #[arg(long)]
    pub yes: bool,
}

/// `setup remove`
#[derive(Args, Debug)]
pub struct Remove {
    /// The directory of `setup init`
    pub dir: PathBuf,
    /// The machine's node
    pub node: String,
    /// Its data is gone: copy from the other replicas only
    #[arg(long)]
    pub lost: bool,
    /// Don't ask before data is given up
    #[arg(long)]
    pub yes: bool,
}

/// `setup copy`
#[derive(Args, Debug)]
pub struct CopyArgs {
    /// The directory of `setup init`
    pub dir: PathBuf,
    /// The new directory
    #[arg(value_name = "NEW")]
    pub to: PathBuf,
    /// Each node, with the host name or IP address of its spare machine
    #[arg(required = true, value_parser = machine, value_delimiter = ',', value_name = "NODE=HOST")]
    pub machines: Vec<Machine>,
}

/// A node, and the host at which others reach it.
#[derive(Clone, Debug)]
pub struct Machine {
    pub id: String,
    /// As in an address, so IPv6 has brackets.
    pub host: String,
}

impl Machine {
    /// Its host as `ssh` takes it.
    pub fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }
}

/// Whether files can be named after this node. Those of a node `ca` would be the certificate and key of the CA.
pub fn is_node_name(id: &str) -> bool {
    is_name(id) && !id.starts_with(['.', '-']) && !id.eq_ignore_ascii_case("ca")
}

fn machine(text: &str) -> Result<Machine, &'static str> {
    let (id, host) = text.split_once('=').unwrap_or((text, text));
    let host = match host.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
        Ok(address) => format!("[{address}]"),
        Err(_) if host.split('.').all(is_name) => host.to_ascii_lowercase(),
        Err(_) => return Err("write NODE or NODE=HOST, without a user or a port"),
    };
    let rule = "a node's name has up to 64 letters, digits, dashes, dots or underscores, and is not `ca`";
    is_node_name(id).then(|| Machine { id: id.to_owned(), host }).ok_or(rule)
}
