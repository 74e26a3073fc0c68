//! Dispatches the CLI's commands, with one module per resource type.
//!
//! In: parsed arguments, connection settings and inputs.
//! Out: the result to print and the exit code.
//! Never: prompts, takes a secret as an argument, or retries a write that is not idempotent.

use std::path::PathBuf;

use bascule_api::v1::{PolicyWarning, Warning};
use clap::{Args, Subcommand};

use crate::context::Variable;
use crate::error::Error;
use crate::explain::Exit;
use crate::inputs::Inputs;
use crate::link::Dial;
use crate::output::record::Record;
use crate::output::{Format, View, policy_warning, warning};
use crate::verbs::follow::Outlet;

pub mod account;
pub mod authz;
pub mod bus;
pub mod certificate;
pub mod cluster;
pub mod connection;
pub mod context;
pub mod dead_letter;
pub mod delivery;
pub mod destination;
pub mod event;
pub mod folder;
pub mod follow;
pub mod key;
pub mod node;
pub mod org;
pub mod pairs;
pub mod pattern;
pub mod policy;
pub mod principal;
pub mod queue;
pub mod quota;
mod resource;
pub mod role;
pub mod rule;
pub mod shell;
pub mod tag;
pub mod target;
pub mod user;
pub mod version;
pub mod whoami;

/// The resource types that `commands!` describes. `apply` creates them in this order, so list a type after those it refers to.
pub static RESOURCE_TYPES: &[&crate::folder::generic::ResourceType] = &[&destination::TYPE];

/// The connection settings, inputs and outputs available to a command.
pub struct Desk {
    /// Connects to the cluster.
    pub dial: Dial,
    /// Files and stdin.
    pub inputs: Inputs,
    /// The output format.
    pub format: Format,
    /// Whether stderr is a terminal.
    pub watched: bool,
    /// Stdout, for streamed results.
    pub out: Outlet,
    /// Stderr, for progress messages.
    pub aside: Outlet,
    /// The context or its file, if the command line names one.
    pub named: Option<PathBuf>,
    /// Reads an environment variable.
    pub variable: Variable,
}

#[cfg(test)]
impl Desk {
    /// A test instance with an empty environment that discards its output.
    pub fn unwatched(dial: Dial, inputs: Inputs, format: Format) -> Self {
        Self {
            dial,
            inputs,
            format,
            watched: false,
            out: Box::new(tokio::io::sink()),
            aside: Box::new(tokio::io::sink()),
            named: None,
            variable: std::sync::Arc::new(|_| None),
        }
    }
}

/// The result of a command.
pub struct Outcome {
    /// The output to print.
    pub view: View,
    /// The exit code.
    pub exit: Exit,
    /// The error that stopped the command after a partial result.
    pub trouble: Option<Error>,
    /// The command that undoes the change, if any.
    pub undo: Option<String>,
    /// Warnings about parts of a stored policy that have no effect.
    pub warnings: Vec<PolicyWarning>,
}

impl Outcome {
    /// A successful result.
    pub fn done(view: View) -> Self {
        Self { view, exit: Exit::Done, trouble: None, undo: None, warnings: Vec::new() }
    }

    /// A failure with no output other than the error.
    pub fn failed(error: Error) -> Self {
        let exit = crate::explain::explain(&error).exit;
        Self { exit, trouble: Some(error), ..Self::done(View::new(Vec::new(), Record::new())) }
    }

    /// A successful change: a message for table output, and the fields and control index for JSON.
    pub fn changed(text: String, json: Record, control_index: u64) -> Self {
        Self::done(View::line(text, json.number("ControlIndex", control_index)))
    }

    /// Adds warnings about the stored policy.
    #[must_use]
    pub fn warned(self, warnings: Vec<PolicyWarning>) -> Self {
        let view = View { json: policy_warning::added(self.view.json, &warnings), ..self.view };
        Self { view, warnings, ..self }
    }

    /// Adds the undo command, unless the change was only validated.
    #[must_use]
    pub fn undone_by(self, writing: &Writing, command: String) -> Self {
        Self { undo: (!writing.validate_only).then_some(command), ..self }
    }

    /// Adds the cluster's warnings.
    #[must_use]
    pub fn with_warnings(mut self, warnings: &[Warning]) -> Self {
        warning::add(&mut self.view, warnings);
        self
    }

    /// Marks the result as cut short by `error`.
    #[must_use]
    pub fn troubled(self, error: Error) -> Self {
        Self { exit: crate::explain::explain(&error).exit, trouble: Some(error), ..self }
    }

    /// The result of a batch, with exit code 1 if any entry failed.
    pub fn of_entries(view: View, failed_count: usize) -> Self {
        let exit = if failed_count == 0 { Exit::Done } else { Exit::Negative };
        Self { exit, ..Self::done(view) }
    }
}

/// The top-level commands.
#[derive(Debug, Subcommand)]
pub enum Noun {
    /// Manage event buses.
    #[command(subcommand)]
    Bus(bus::Verb),
    /// Manage rules, which route a bus's events to targets.
    #[command(subcommand)]
    Rule(rule::Verb),
    /// Manage the targets of rules.
    #[command(subcommand)]
    Target(target::Verb),
    /// Manage API destinations, the HTTPS endpoints used as targets.
    #[command(subcommand)]
    Destination(destination::Verb),
    /// Manage connections, which hold the credentials for API destinations.
    #[command(subcommand)]
    Connection(connection::Verb),
    /// Manage tags on buses, rules and API destinations.
    #[command(subcommand)]
    Tag(tag::Verb),
    /// Show and change per-account quotas.
    #[command(subcommand)]
    Quota(quota::Verb),
    /// Manage the cluster's nodes, join tokens and upgrades.
    #[command(subcommand)]
    Cluster(cluster::Verb),
    /// Revoke certificates issued by the cluster's CA, and list revoked ones.
    #[command(subcommand, after_help = certificate::AFTER)]
    Certificate(certificate::Verb),
    /// Check a single node.
    #[command(subcommand)]
    Node(node::Verb),
    /// Manage queues and receive their messages.
    #[command(subcommand)]
    Queue(queue::Verb),
    /// Publish, inspect and tail events.
    #[command(subcommand)]
    Event(event::Verb),
    /// Manage users, the identities of services with their own client certificates.
    #[command(subcommand)]
    User(user::Verb),
    /// Manage the access keys that users sign requests with.
    #[command(subcommand, after_help = key::AFTER)]
    Key(key::Verb),
    /// Manage roles, which users and rules assume temporarily.
    #[command(subcommand)]
    Role(role::Verb),
    /// Create and update managed policies, and lint policy documents.
    #[command(subcommand)]
    Policy(policy::Verb),
    /// Manage the organization's units and control policies.
    #[command(subcommand)]
    Org(org::Verb),
    /// Manage the organization's accounts.
    #[command(subcommand)]
    Account(account::Verb),
    /// Manage contexts: saved cluster addresses and credentials.
    #[command(subcommand)]
    Context(context::Verb),
    /// Test and lint event patterns.
    #[command(subcommand)]
    Pattern(pattern::Verb),
    /// List events that could not be delivered.
    #[command(subcommand, name = "dead-letter")]
    DeadLetter(dead_letter::Verb),
    /// Show the delivery status of a rule's targets.
    #[command(subcommand)]
    Delivery(delivery::Verb),
    /// Explain and simulate authorization decisions.
    #[command(subcommand)]
    Authz(authz::Verb),
    /// Show your current identity.
    #[command(after_help = whoami::AFTER)]
    Whoami,
    /// Preview the changes that `apply` would make, validated by the cluster.
    Plan(folder::Plan),
    /// Update the cluster to match a folder of YAML files.
    Apply(folder::Apply),
    /// Export the cluster's resources to a folder of YAML files, without secrets.
    Export(folder::Export),
    /// Print a shell completion script.
    Completion(shell::Completion),
    /// Print a man page, or write all of them.
    Man(shell::Man),
    /// Print the version of this command.
    Version,
}

/// Options shared by all commands that make changes.
#[derive(Debug, Clone, Default, Args)]
pub struct Writing {
    /// Run all checks without making the change
    #[arg(long)]
    pub validate_only: bool,
    /// Idempotency key: a retry with the same id within 10 minutes does not repeat the change [default: a random id]
    #[arg(long, value_name = "ID")]
    pub request_id: Option<String>,
}

/// Options shared by all commands that read configuration.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct Reading {
    /// Accept data up to 10 seconds old instead of confirming it with a majority of nodes
    #[arg(long)]
    pub allow_stale: bool,
}

/// Runs a parsed command.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(noun: Noun, desk: &mut Desk) -> Result<Outcome, Error> {
    let ended = dispatch(noun, desk).await;
    if let Ok(Outcome { warnings, .. }) = &ended
        && !warnings.is_empty()
        && desk.format.is_for_people()
    {
        // The change is already made: a warning that cannot be written does not make the command fail.
        let lines: String = warnings.iter().map(|it| policy_warning::line(it) + "\n").collect();
        let _ = follow::show(&mut desk.aside, lines.as_bytes()).await;
    }
    let source = desk.dial.source();
    let blamed = |outcome: Outcome| Outcome { trouble: outcome.trouble.map(|it| source.blamed(it)), ..outcome };
    ended.map(blamed).map_err(|error| source.blamed(error))
}

async fn dispatch(noun: Noun, desk: &mut Desk) -> Result<Outcome, Error> {
    match noun {
        Noun::Whoami => Box::pin(whoami::run(desk)).await,
        Noun::Authz(verb) => Box::pin(authz::run(verb, desk)).await,
        Noun::Bus(verb) => Box::pin(bus::run(verb, desk)).await,
        Noun::Rule(verb) => Box::pin(rule::run(verb, desk)).await,
        Noun::Target(verb) => Box::pin(target::run(verb, desk)).await,
        Noun::Destination(verb) => Box::pin(destination::run(verb, desk)).await,
        Noun::Connection(verb) => Box::pin(connection::run(verb, desk)).await,
        Noun::Tag(verb) => Box::pin(tag::run(verb, desk)).await,
        Noun::Quota(verb) => Box::pin(quota::run(verb, desk)).await,
        Noun::Cluster(verb) => Box::pin(cluster::run(verb, desk)).await,
        Noun::Certificate(verb) => Box::pin(certificate::run(verb, desk)).await,
        Noun::Node(verb) => Box::pin(node::run(verb, desk)).await,
        Noun::Queue(verb) => Box::pin(queue::run(verb, desk)).await,
        Noun::Event(verb) => Box::pin(event::run(verb, desk)).await,
        Noun::User(verb) => Box::pin(user::run(verb, desk)).await,
        Noun::Key(verb) => Box::pin(key::run(verb, desk)).await,
        Noun::Role(verb) => Box::pin(role::run(verb, desk)).await,
        Noun::Policy(verb) => Box::pin(policy::run(verb, desk)).await,
        Noun::Org(verb) => Box::pin(org::run(verb, desk)).await,
        Noun::Account(verb) => Box::pin(account::run(verb, desk)).await,
        Noun::Context(verb) => context::run(verb, desk),
        Noun::Pattern(verb) => Box::pin(pattern::run(verb, desk)).await,
        Noun::DeadLetter(verb) => Box::pin(dead_letter::run(verb, desk)).await,
        Noun::Delivery(verb) => Box::pin(delivery::run(verb, desk)).await,
        Noun::Plan(it) => Box::pin(folder::show(it, desk)).await,
        Noun::Apply(it) => Box::pin(folder::apply(it, desk)).await,
        Noun::Export(it) => Box::pin(folder::export(it, desk)).await,
        Noun::Completion(it) => Ok(shell::completion(&it)),
        Noun::Man(it) => shell::man(&it),
        Noun::Version => Ok(version::run()),
    }
}

/// Formats the message for a change, using "would be" with `--validate-only`.
pub fn said(writing: &Writing, noun: &str, name: &str, done: &str) -> String {
    match writing.validate_only {
        true => format!("{noun} `{name}` would be {done}"),
        false => format!("{noun} `{name}` {done}"),
    }
}

/// Returns the resource from a write response. It may be absent if the write was only validated.
///
/// # Errors
/// Fails with [`Error::AnswerLacks`].
pub fn shown(
    writing: &Writing,
    thing: Option<Record>,
    operation: &'static str,
    field: &'static str,
) -> Result<Record, Error> {
    match writing.validate_only {
        true => Ok(thing.unwrap_or_default()),
        false => held(thing, operation, field),
    }
}

/// Returns a required field of a response.
///
/// # Errors
/// Fails with [`Error::AnswerLacks`].
pub fn held<T>(value: Option<T>, operation: &'static str, field: &'static str) -> Result<T, Error> {
    value.ok_or(Error::AnswerLacks { operation, field })
}

#[cfg(test)]
pub mod tests;
