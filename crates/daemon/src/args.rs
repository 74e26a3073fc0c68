//! The command line of `basculed`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use crate::config::forms;
use crate::doctor::FailOn;
use crate::limits::CLIENT_VALID_DEFAULT;
use crate::maintenance::backup::BackupVerb;
use crate::trust::recovery_key::RecoveryKeyVerb;

/// The Bascule daemon. Runs a node unless a command is given.
#[derive(Debug, Parser)]
#[command(name = "basculed", version, subcommand_negates_reqs = true, args_conflicts_with_subcommands = true)]
pub struct Arguments {
    /// The command to run instead of a node.
    #[command(subcommand)]
    pub verb: Option<Verb>,
    /// The configuration file.
    #[arg(long, value_name = "FILE", required = true)]
    pub config: Option<PathBuf>,
    /// Override a setting from the file or environment, for example `log.level=debug`. Can be repeated.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    pub set: Vec<String>,
    /// Start even if acknowledged writes are missing from the Raft logs. Those writes are lost permanently.
    #[arg(long)]
    pub accept_loss: bool,
}

/// The subcommands of `basculed`.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Initialize a new cluster: create the data folder, keys and certificates. Fails if any of them already exist.
    Init(ConfigArgs),
    /// Join an existing cluster using a join token. The node receives its id, keys and certificate from the cluster.
    /// Fails if the node already has data or keys.
    Join(Join),
    /// Run a development node on loopback, with generated keys and certificates.
    Dev(Dev),
    /// Verify or restore a backup, and print a report as JSON. `bascule backup` runs these commands.
    #[command(subcommand)]
    Backup(BackupVerb),
    /// Make this stopped node the only member of a cluster that has permanently lost its majority, and print a report
    /// as JSON. `bascule cluster recover` runs this command.
    Recover(Recover),
    /// Validate a configuration. Exits with 0 if it is valid and 78 if not.
    ///
    /// It loads the files that the settings name, and saves and deletes a small file at `backup.location`. Run it as the
    /// daemon's user, and with the daemon's variables.
    Check(Check),
    /// Check the machine, disk, certificates and ports, and suggest fixes.
    Doctor(Doctor),
    /// Check whether the running node is ready. Exits with 0 if it is and 1 if not.
    Health {
        /// The node.
        #[command(flatten)]
        looking: OptionalConfigArgs,
        /// Also exit with 1 while the node is drained, joining or leaving.
        #[arg(long)]
        active: bool,
    },
    /// Show the available settings or their effective values.
    Config(Config),
    /// Renew the node, server and operator certificates and re-sign the revocation list. A running daemon reloads them
    /// automatically.
    Renew(ConfigArgs),
    /// Issue a client certificate from the cluster CA. Works while the node is stopped. The node puts the certificate on
    /// record when it runs.
    Issue(Issue),
    /// Revoke a certificate issued by the cluster CA. This node rejects the certificate and notifies the other nodes.
    Revoke(Revoke),
    /// Create or show a recovery key, which opens all backups and sealed files.
    #[command(subcommand)]
    RecoveryKey(RecoveryKeyVerb),
    /// Print the version.
    Version,
}

/// Arguments that select a configuration.
#[derive(Debug, Args)]
pub struct ConfigArgs {
    /// The configuration file.
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// Override a setting from the file or environment. Can be repeated.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    pub set: Vec<String>,
}

/// Arguments of `basculed join`.
#[derive(Debug, Args)]
pub struct Join {
    /// The configuration.
    #[command(flatten)]
    pub configured: ConfigArgs,
    /// The join token from `bascule cluster token create`. Use `-` to read it from stdin, which keeps it out of the
    /// process list.
    #[arg(long, value_name = "TOKEN")]
    pub token: String,
}

/// Arguments of `basculed check`.
#[derive(Debug, Args)]
pub struct Check {
    /// The configuration.
    #[command(flatten)]
    pub configured: ConfigArgs,
    /// Do not test `backup.location`.
    #[arg(long)]
    pub offline: bool,
}

/// Arguments of `basculed recover`.
#[derive(Debug, Args)]
pub struct Recover {
    /// The configuration.
    #[command(flatten)]
    pub configured: ConfigArgs,
    /// Recover instead of only reporting what may be missing. This cannot be undone.
    #[arg(long)]
    pub yes: bool,
}

/// Arguments that locate the cluster CA: a configuration file or a `basculed dev` directory.
#[derive(Debug, Args)]
pub struct CaArgs {
    /// The configuration file.
    #[arg(long, value_name = "FILE", required_unless_present = "dev")]
    pub config: Option<PathBuf>,
    /// The directory that was passed to `basculed dev --data`.
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    pub dev: Option<PathBuf>,
    /// Override a setting from the file or environment. Can be repeated.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    pub set: Vec<String>,
}

/// Arguments of `basculed issue`.
#[derive(Debug, Args)]
#[group(id = "whose", required = true, multiple = false, args = ["name", "dns", "operator"])]
pub struct Issue {
    /// Options for finding the cluster CA.
    #[command(flatten)]
    pub founded: CaArgs,
    /// Issue the certificate for the identity `spiffe://<cluster id>/NAME`.
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Issue the certificate for this DNS name instead of a SPIFFE id.
    #[arg(long, value_name = "DNS")]
    pub dns: Option<String>,
    /// Issue the certificate for the first administrator, whose user exists from the start.
    #[arg(long)]
    pub operator: bool,
    /// How long the certificate is valid, at most 365d.
    #[arg(long, value_name = "SPAN", value_parser = forms::parse_duration, default_value = CLIENT_VALID_DEFAULT)]
    pub valid: i64,
    /// The directory for the new certificate, its key, the CA certificate and a context file. Existing files are never
    /// overwritten.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
}

/// Arguments of `basculed revoke`.
#[derive(Debug, Args)]
#[group(id = "which", required = true, multiple = false, args = ["serial", "certificate"])]
pub struct Revoke {
    /// Options for finding the cluster CA.
    #[command(flatten)]
    pub founded: CaArgs,
    /// Revoke the certificate with this serial number.
    #[arg(long, value_name = "HEX")]
    pub serial: Option<String>,
    /// Revoke the first certificate in this PEM file.
    #[arg(long, value_name = "FILE")]
    pub certificate: Option<PathBuf>,
}

/// Arguments that select an optional configuration file.
#[derive(Debug, Args)]
pub struct OptionalConfigArgs {
    /// The configuration file [default: /etc/bascule/basculed.toml if it exists, otherwise the built-in defaults].
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Override a setting from the file or environment. Can be repeated.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    pub set: Vec<String>,
}

/// Arguments of `basculed doctor`.
#[derive(Debug, Args)]
#[command(
    after_help = "Exit codes: 0 on success, 1 on a warning (only with --fail-on warn), 2 if a check fails, 78 if the \
         configuration is invalid. Works before `init`, and whether or not the daemon is running."
)]
pub struct Doctor {
    /// The configuration to check.
    #[command(flatten)]
    pub looking: OptionalConfigArgs,
    /// Print the report as JSON.
    #[arg(long)]
    pub json: bool,
    /// Show what Bascule secures, what the operator must, and what an account's owner must, with the result of each.
    #[arg(long)]
    pub responsibilities: bool,
    /// Exit with a non-zero code if any check has this severity or worse.
    #[arg(long, value_name = "VERDICT", default_value = "fail")]
    pub fail_on: FailOn,
    /// Warn if a certificate or revocation list expires within this time, for example 30d [default: 30d, or a third of
    /// its lifetime if that is shorter; at least 1d for a list, and 365d for the cluster's CA].
    #[arg(long, value_name = "SPAN", value_parser = forms::parse_duration)]
    pub cert_expiry: Option<i64>,
}

/// Arguments of `basculed config`.
#[derive(Debug, Args)]
pub struct Config {
    /// The subcommand.
    #[command(subcommand)]
    pub what: ConfigVerb,
}

/// The subcommands of `basculed config`.
#[derive(Debug, Subcommand)]
pub enum ConfigVerb {
    /// Print the JSON Schema of the configuration file.
    Schema,
    /// Print the documentation of all settings (docs/reference/configuration.md).
    Docs,
    /// Print each setting's effective value and where it was set.
    Print(Print),
}

/// Arguments of `basculed config print`.
#[derive(Debug, Args)]
pub struct Print {
    /// The configuration to print.
    #[command(flatten)]
    pub configured: ConfigArgs,
    /// Print as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `basculed dev`.
#[derive(Debug, Args)]
pub struct Dev {
    /// Keep data in this directory. Without this flag, all data is deleted on exit.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The gRPC listen address; port 0 picks a free port [default: 127.0.0.1:6470].
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub grpc: Option<SocketAddr>,
    /// The listen address for health checks and metrics [default: 127.0.0.1:6472].
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub admin: Option<SocketAddr>,
    /// The HTTPS listen address for AWS SDKs and tools [default: 127.0.0.1:6471; a free port if that is in use or the
    /// gRPC port is changed].
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub aws: Option<SocketAddr>,
    /// Stand in for AWS in tests, without protection. `--aws` may then be any address, and whoever reaches it is the
    /// administrator.
    ///
    /// The AWS port then accepts plain HTTP, unsigned calls, and made-up credentials and roles. It refuses requests
    /// from web pages. `POST /_bascule/reset` deletes all resources, and `POST /_bascule/fire?arn=ARN` runs a schedule.
    ///
    /// Each region has its own resources. If `node.region` is set to another region than `us-east-1`, all callers share
    /// that one.
    #[arg(long)]
    pub emulator: bool,
    /// Run `bascule apply` on this folder before the node is ready, and after each reset of the emulator. The CLI must
    /// be in the same folder as this program, and the sandbox then lets the node run programs.
    #[arg(long, value_name = "DIR")]
    pub apply: Option<PathBuf>,
    /// Override a setting; takes precedence over the environment. Can be repeated.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    pub set: Vec<String>,
}
