//! The flags for TLS and users, and the verbs `cert` and `user`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{NonEmptyStringValueParser, PathBufValueParser};
use clap::{Args, Subcommand};

use super::{Unquoted, duration};

/// The global flags for TLS and the user. A secret is never an argument: other users of the machine see those.
#[derive(Args, Debug, Clone, Default)]
#[command(next_help_heading = "Global options for TLS and users")]
pub struct CredentialArgs {
    /// Use TLS, and trust the CAs in this file [default: that of the configuration, if it has TLS]
    #[arg(long, global = true, env = "KV_CACERT", value_parser = Unquoted(PathBufValueParser::new()), value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Certificate of this client, for nodes with client_certs = true
    #[arg(long, global = true, env = "KV_CLIENT_CERT", value_parser = Unquoted(PathBufValueParser::new()), value_name = "FILE")]
    pub client_cert: Option<PathBuf>,
    /// Its key [default: the certificate's file with the extension .key]
    #[arg(long, global = true, env = "KV_CLIENT_KEY", value_parser = Unquoted(PathBufValueParser::new()), value_name = "FILE")]
    pub client_key: Option<PathBuf>,
    /// Log in as this user
    #[arg(long, global = true, env = "KV_USER", value_parser = Unquoted(NonEmptyStringValueParser::new()), value_name = "NAME")]
    pub user: Option<String>,
    /// File with the user's secret in its first line
    #[arg(long, global = true, env = "KV_SECRET_FILE", value_parser = Unquoted(PathBufValueParser::new()), value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// Log in with the password of resp.password_file, which is in this file. It is sent also without TLS
    #[arg(long, global = true, env = "KV_PASSWORD_FILE", value_parser = Unquoted(PathBufValueParser::new()), value_name = "FILE")]
    pub password_file: Option<PathBuf>,
}

/// `cert`
#[derive(Args, Debug)]
pub struct Cert {
    /// Directory of all files [default: the TLS paths of the configuration, else ./certs]
    #[arg(long, global = true)]
    pub dir: Option<PathBuf>,
    #[command(subcommand)]
    pub verb: CertVerb,
}

/// The verbs of `cert`.
#[derive(Subcommand, Debug)]
pub enum CertVerb {
    /// Makes a CA, and a certificate for each node of the configuration
    Init(NodeCertificate),
    /// Makes a new certificate for nodes, also for one that will join. Hosts and key stay
    #[command(visible_alias = "node")]
    Renew {
        /// Their ids [default: all nodes that the configuration lists or that have a certificate here]
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
        #[command(flatten)]
        certificate: NodeCertificate,
    },
    /// Makes a certificate for a client, which no node can use
    Client {
        /// Its name
        name: String,
        /// How long it is valid
        #[arg(long, value_parser = validity, default_value = "1095d", value_name = "TIME")]
        valid_for: Duration,
    },
    /// Lists the certificates with their hosts and when they expire
    Show,
}

/// The settings of a node's certificate.
#[derive(Args, Debug)]
pub struct NodeCertificate {
    /// A further host name or IP address by which clients reach the node, such as that of a load balancer
    #[arg(long = "host", value_delimiter = ',', value_name = "HOST")]
    pub hosts: Vec<String>,
    /// The cluster that it is for [default: that of the old certificate, else of the configuration]
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// How long it is valid; 825 days at most
    #[arg(long, value_parser = validity, default_value = "825d", value_name = "TIME")]
    pub valid_for: Duration,
}

/// `user`
#[derive(Args, Debug)]
pub struct User {
    /// Edit this users file, and not the cluster [default without auth.shared: that of the configuration, else users.toml beside it]
    #[arg(long, global = true)]
    pub file: Option<PathBuf>,
    #[command(subcommand)]
    pub verb: UserVerb,
}

/// The verbs of `user`.
#[derive(Subcommand, Debug)]
pub enum UserVerb {
    /// Adds a user and prints its secret
    Add(NewUser),
    /// Lists the users and their permissions
    List,
    /// Changes the permissions that you name
    Set {
        /// The user
        name: String,
        #[command(flatten)]
        permissions: Permissions,
    },
    /// Gives a user a second secret and prints it
    Rotate {
        /// The user
        name: String,
        /// Instead, remove the older secret: when all clients have the new one
        #[arg(long)]
        finish: bool,
        /// Write the secret to this new file, which only you can read, instead of printing it
        #[arg(long, value_name = "FILE", conflicts_with = "finish")]
        write_secret: Option<PathBuf>,
    },
    /// Removes a user
    Remove {
        /// The user
        name: String,
    },
}

/// `user set`
#[derive(Args, Debug, Clone)]
#[group(required = true, multiple = true)]
pub struct Permissions {
    /// All keyspaces that it may read, comma-separated; '*': all, '': none
    #[arg(long, value_delimiter = ',', value_name = "KEYSPACE")]
    pub read: Option<Vec<String>>,
    /// All keyspaces that it may write; '*': all, '': none
    #[arg(long, value_delimiter = ',', value_name = "KEYSPACE")]
    pub write: Option<Vec<String>>,
    /// Whether it may see status, metrics and the dashboard
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    pub observe: Option<bool>,
    /// Whether it may observe, and change members, keyspaces, snapshots and nodes
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    pub operate: Option<bool>,
    /// Which of its requests for keys go to the audit log
    #[arg(long, value_parser = ["none", "changes", "all"])]
    pub audit: Option<String>,
}

/// `user add`
#[derive(Args, Debug, Clone)]
pub struct NewUser {
    /// Its name
    pub name: String,
    /// Keyspaces that it may read, comma-separated; '*': all
    #[arg(long, value_delimiter = ',', value_name = "KEYSPACE")]
    pub read: Vec<String>,
    /// Keyspaces that it may write; '*': all
    #[arg(long, value_delimiter = ',', value_name = "KEYSPACE")]
    pub write: Vec<String>,
    /// It may see status, metrics and the dashboard
    #[arg(long)]
    pub observe: bool,
    /// It may observe, and change members, keyspaces, snapshots and nodes
    #[arg(long)]
    pub operate: bool,
    /// Which of its requests for keys go to the audit log
    #[arg(long, value_parser = ["none", "changes", "all"], default_value = "none")]
    pub audit: String,
    /// Write the secret to this new file, which only you can read, instead of printing it
    #[arg(long, value_name = "FILE")]
    pub write_secret: Option<PathBuf>,
}

fn validity(text: &str) -> Result<Duration, String> {
    let valid = Duration::from_secs(1)..=Duration::from_hours(24 * 3650);
    Some(duration(text)?)
        .filter(|time| valid.contains(time))
        .ok_or_else(|| "use 1s to 3650d, such as 90d".to_owned())
}
