//! Dispatches the CLI's commands, with one module per resource type.
//!
//! In: parsed arguments, connection settings and inputs.
//! Out: the result to print and the exit code.
//! Never: prompts, takes a secret other than a link token as an argument, or retries a write that is not idempotent.

use std::future::ready;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use bascule_api::v1::{PolicyWarning, Warning};
use bascule_cli_io::client::{ClientConnector, Pending};
use bascule_cli_io::context::EnvLookup;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::inputs::Inputs;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputFormat, policy_warning, warning};

use crate::verbs::names::arguments::Names;
use crate::verbs::streaming::AsyncOutput;

pub mod account;
pub mod alarm;
pub mod analyze;
pub mod archive;
pub mod audit;
pub mod authz;
pub mod backup;
pub mod bus;
pub mod certificate;
pub mod cluster;
pub mod connection;
pub mod console;
pub mod context;
pub mod dead_letter;
pub mod debug;
pub mod delivery;
pub mod destination;
pub mod discoverer;
pub mod encryption_key;
pub mod event;
pub mod event_source;
pub mod finding;
pub mod folder;
pub mod import;
pub mod key;
pub mod key_alias;
pub mod log_delivery;
pub mod log_group;
pub mod log_policy;
pub mod login;
pub mod metric;
pub mod names;
pub mod node;
pub mod oidc_provider;
pub mod org;
pub mod pairs;
pub mod partner;
pub mod pattern;
pub mod pipe;
pub mod policy;
pub mod principal;
pub mod queue;
pub mod quota;
pub mod region;
pub mod registry;
pub mod reminder;
pub mod replay;
pub mod resource;
pub mod role;
pub mod role_token;
pub mod rule;
pub mod schedule;
pub mod schedule_group;
pub mod schema;
pub mod service_destination;
pub mod shell;
pub mod streaming;
pub mod tag;
pub mod target;
pub mod top;
mod trace_args;
pub mod user;
pub mod validator;
pub mod version;
pub mod webhook;
pub mod whoami;

pub use bascule_cli_io::client::{WriteArgs, required_field};

/// The connection settings, inputs and outputs available to a command.
pub struct CliContext {
    /// Connects to the cluster.
    pub connector: ClientConnector,
    /// Files and stdin.
    pub inputs: Inputs,
    /// The output format.
    pub format: OutputFormat,
    /// Whether stdout is a terminal.
    pub stdout_is_terminal: bool,
    /// Whether stderr is a terminal.
    pub stderr_is_terminal: bool,
    /// Stdout, for streamed results.
    pub out: AsyncOutput,
    /// Stderr, for progress messages.
    pub stderr: AsyncOutput,
    /// The context name or file given on the command line, if any.
    pub named: Option<PathBuf>,
    /// Reads an environment variable.
    pub variable: EnvLookup,
}

#[cfg(test)]
impl CliContext {
    /// A test instance with an empty environment that discards its output.
    pub fn for_test(connector: ClientConnector, inputs: Inputs, format: OutputFormat) -> Self {
        Self {
            connector,
            inputs,
            format,
            stdout_is_terminal: false,
            stderr_is_terminal: false,
            out: Box::new(tokio::io::sink()),
            stderr: Box::new(tokio::io::sink()),
            named: None,
            variable: std::sync::Arc::new(|_| None),
        }
    }
}

/// The result of a command.
pub struct CliOutcome {
    /// The output to print.
    pub view: CommandOutput,
    /// The exit code.
    pub exit: Exit,
    /// The error that stopped the command after a partial result.
    pub stop_error: Option<Error>,
    /// The command that undoes the change, if any.
    pub undo: Option<String>,
    /// Warnings about parts of a stored policy that have no effect.
    pub warnings: Vec<PolicyWarning>,
}

impl CliOutcome {
    /// A successful result.
    pub fn done(view: CommandOutput) -> Self {
        Self { view, exit: Exit::Done, stop_error: None, undo: None, warnings: Vec::new() }
    }

    /// A failure with no output other than the error.
    pub fn failed(error: Error) -> Self {
        let exit = bascule_cli_io::explain::explain(&error).exit;
        Self { exit, stop_error: Some(error), ..Self::done(CommandOutput::new(Vec::new(), Record::new())) }
    }

    /// A successful change: a message for table output, and the fields and control index for JSON.
    pub fn changed(text: String, json: Record, control_index: u64) -> Self {
        Self::done(CommandOutput::line(text, json.number("ControlIndex", control_index)))
    }

    /// Adds warnings about the stored policy.
    #[must_use]
    pub fn with_policy_warnings(self, warnings: Vec<PolicyWarning>) -> Self {
        let view = CommandOutput { json: policy_warning::add_to(self.view.json, &warnings), ..self.view };
        Self { view, warnings, ..self }
    }

    /// Adds the undo command, unless the change was only validated.
    #[must_use]
    pub fn with_undo(self, writing: &WriteArgs, command: String) -> Self {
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
    pub fn with_error(self, error: Error) -> Self {
        Self { exit: bascule_cli_io::explain::explain(&error).exit, stop_error: Some(error), ..self }
    }

    /// The result of a batch, with exit code 1 if any entry failed.
    pub fn of_entries(view: CommandOutput, failed_count: usize) -> Self {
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
    /// Manage and read archives, which keep the events of a bus.
    #[command(subcommand)]
    Archive(archive::Verb),
    /// Manage schema registries.
    #[command(subcommand)]
    Registry(registry::Verb),
    /// Manage schemas and their versions, check events against them, and infer them from events.
    #[command(subcommand)]
    Schema(schema::Verb),
    /// Manage webhook sources, the URLs at which senders put signed events.
    #[command(subcommand)]
    Webhook(webhook::Verb),
    /// Manage API destinations, the webhooks used as targets.
    #[command(subcommand)]
    Destination(destination::Verb),
    /// Manage the Kafka, NATS, RabbitMQ and gRPC services used as targets.
    #[command(subcommand)]
    ServiceDestination(service_destination::Verb),
    /// Manage connections, which hold the logins for destinations and AWS.
    #[command(subcommand)]
    Connection(connection::Verb),
    /// Manage tags on buses, rules, queues, managed policies and other resources.
    #[command(subcommand)]
    Tag(tag::Verb),
    /// Show and change per-account quotas.
    #[command(subcommand)]
    Quota(quota::Verb),
    /// Manage the cluster's nodes, join tokens and upgrades.
    #[command(subcommand)]
    Cluster(cluster::Verb),
    /// Link this region to others, to forward events between them.
    #[command(subcommand)]
    Region(region::Verb),
    /// Revoke certificates issued by the cluster's CA, and list revoked ones.
    #[command(subcommand, after_help = certificate::AFTER_HELP)]
    Certificate(certificate::Verb),
    /// Create, verify, restore and list backups of the cluster.
    #[command(subcommand)]
    Backup(backup::Verb),
    /// Search, follow, export and verify the records of calls.
    #[command(subcommand)]
    Audit(audit::Verb),
    /// Check a single node.
    #[command(subcommand)]
    Node(node::Verb),
    /// Manage queues and receive their messages.
    #[command(subcommand)]
    Queue(queue::Verb),
    /// Publish, inspect and tail events.
    #[command(subcommand)]
    Event(event::Verb),
    /// Manage partners, the accounts that may offer event sources to others.
    #[command(subcommand)]
    Partner(partner::Verb),
    /// Offer, list and deactivate partner event sources, and put a partner's events.
    #[command(subcommand)]
    EventSource(event_source::Verb),
    /// Send archived events or dead letters to targets again.
    #[command(subcommand)]
    Replay(replay::Verb),
    /// Manage users. A user represents a service that connects with a client certificate.
    #[command(subcommand)]
    User(user::Verb),
    /// Manage users' access keys for signing requests.
    #[command(subcommand, after_help = key::AFTER_HELP)]
    Key(key::Verb),
    /// Manage roles, which users and rules assume temporarily.
    #[command(subcommand)]
    Role(role::Verb),
    /// Show, export and rotate the keys that sign role tokens, which prove a rule's role to a target.
    #[command(subcommand)]
    RoleToken(role_token::Verb),
    /// Manage customer-managed keys for buses, archives, queues and connections.
    #[command(subcommand)]
    EncryptionKey(encryption_key::Verb),
    /// Manage further names for encryption keys.
    #[command(subcommand)]
    KeyAlias(key_alias::Verb),
    /// Manage the OpenID Connect issuers whose tokens can assume roles.
    #[command(subcommand)]
    OidcProvider(oidc_provider::Verb),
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
    /// List, redrive or purge events that could not be delivered.
    #[command(subcommand, name = "dead-letter")]
    DeadLetter(dead_letter::Verb),
    /// Show the delivery status of a rule's targets.
    #[command(subcommand)]
    Delivery(delivery::Verb),
    /// Show the metrics of the account, its buses and its rules.
    #[command(subcommand)]
    Metric(metric::Verb),
    /// Watch the nodes, the queues, and the rates and backlogs of buses or rules.
    ///
    /// The largest backlogs come first. Large figures are rounded, and `-o wide` shows the exact figures. With
    /// `-o jsonl`, each screen is one line. Each bus or rule costs one `GetMetricData` call per screen. A part that
    /// fails or that you may not read is left out with a note. With `--count`, such a part also sets the exit code.
    Top(top::Top),
    /// Manage schedules, which invoke a target once or repeatedly, in any time zone.
    #[command(subcommand)]
    Schedule(schedule::Verb),
    /// Manage groups of schedules.
    #[command(subcommand)]
    ScheduleGroup(schedule_group::Verb),
    /// Send a message to a queue at a later time, and cancel or move it by name.
    #[command(subcommand)]
    Reminder(reminder::Verb),
    /// Manage pipes, which send the records of a queue, a broker or an outbox table to a target.
    #[command(subcommand)]
    Pipe(pipe::Verb),
    /// Manage validators, which check the events of a bus against schemas.
    #[command(subcommand)]
    Validator(validator::Verb),
    /// Discover schemas from the events on a bus.
    #[command(subcommand)]
    Discoverer(discoverer::Verb),
    /// Send the logs of buses to log groups, by level.
    #[command(subcommand)]
    LogDelivery(log_delivery::Verb),
    /// Manage and read log groups, which store what log targets and delivery logs write.
    #[command(subcommand)]
    LogGroup(log_group::Verb),
    /// Manage the policies that keep rules and buses from writing to log groups.
    #[command(subcommand)]
    LogPolicy(log_policy::Verb),
    /// Manage alarms on metrics, and show their states.
    #[command(subcommand)]
    Alarm(alarm::Verb),
    /// Turn on security findings, and import those of other products.
    #[command(subcommand)]
    Finding(finding::Verb),
    /// Explain and simulate authorization decisions.
    #[command(subcommand)]
    Authz(authz::Verb),
    /// Find out who has access, what is public, and what a policy change allows.
    #[command(subcommand)]
    Analyze(analyze::Verb),
    /// Collect what a report of a problem needs.
    #[command(subcommand)]
    Debug(debug::Verb),
    /// Print a one-time link to the web console.
    Console,
    /// Exchange a workload's token for a short-lived certificate of a role.
    Login(login::LoginArgs),
    /// Show your current identity.
    #[command(after_help = whoami::AFTER_HELP)]
    Whoami,
    /// Preview and validate the changes that `apply` would make.
    ///
    /// Each step is checked with your permissions, allowing for what the earlier steps change. The command exits with 3
    /// if a step would be refused. It warns of a missing secret, and of a change to your own permissions, which could
    /// stop later steps. A step is reported as denied if only the tags of a resource that does not exist yet would
    /// allow it.
    ///
    /// A step that weakens protection gets the line `weakens protection: …`, or the list `WeakensProtection` in JSON.
    /// The next paragraphs list those steps. New users and roles of your own account, and changed tags, are not marked.
    ///
    /// Encryption and audit: the step removes or replaces a key, or turns off `AuditFullEvents` or `StoreUncompressed`.
    /// Or it starts to write event content to a delivery log, or changes where that content goes.
    ///
    /// Policies: the step changes, attaches or detaches a policy so that it allows more or denies less. Or it creates a
    /// resource or role that admits other accounts or regions.
    ///
    /// Users, roles and accounts: the step removes or replaces a permissions boundary, adds an identity, lengthens
    /// sessions, or takes the role off a rule or target. Or it reopens an account, or moves one out of a unit with
    /// control policies.
    ///
    /// Credentials: the step points a destination or token endpoint at another host, uses an existing connection for a
    /// new host, turns off TLS, or otherwise weakens a connection.
    ///
    /// Regions: the step turns off `RegionOnly`, or creates a link or acceptance. Or it changes one: it adds an
    /// endpoint, account or bus, changes or removes the pattern, raises the rate, or shortens how long events wait.
    ///
    /// Validation: the step deletes a validator that rejects or quarantines, sets one to `OFF` or `WARN`, or adds such
    /// a validator to others, or moves one to other events. Or it deletes a schema, drops a compatibility
    /// requirement, or adds a pinned version while a validator follows the newest.
    ///
    /// Stored data: the step shortens a retention, or removes a dead-letter queue or a deletion protection. Or it
    /// deletes a queue, bus, archive, log group or schedule group.
    Plan(folder::PlanArgs),
    /// Update the cluster to match a folder of YAML files.
    ///
    /// The files are YAML 1.2, so `NO` and `on` are text. A file can hold several documents. An empty value counts as
    /// absent, and tags such as `!Ref` are refused. An omitted field gets its default, so a target without `Ordered`
    /// becomes unordered.
    ///
    /// A queue can have `VisibilityTimeout`, `MessageRetentionPeriod`, `DelaySeconds`, `ReceiveMessageWaitTimeSeconds`,
    /// `MaximumMessageSize`, `MaxMessages`, `MaxBytes`, `KmsKeyIdentifier`, `RedrivePolicy`, `RedriveAllowPolicy` and
    /// `Policy`. A FIFO queue can also have `ContentBasedDeduplication`, `DeduplicationScope` and
    /// `FifoThroughputLimit`. A bus can have `OrderingKeyPath`, `ClientTokenPath` and `DeduplicationSeconds`.
    ///
    /// A pipe has the fields of `CreatePipe`, and needs `Name`, `Source`, `Target` and `RoleArn`. Pipes are written after
    /// rules and targets, and deleted before them. What a pipe reads cannot be changed.
    ///
    /// For a bus with `ReferenceOnly: true`, the statements of `Policy` are added to those of the bus, and replace
    /// statements with the same `Sid`. If that bus does not exist, it is created with the default settings.
    ///
    /// The command refuses a section that you may not read (`PART_DENIED`), and the removal of your own user, role or
    /// identity (`OWN_ACCESS`).
    Apply(folder::Apply),
    /// Export the cluster's resources to a folder of YAML files, without secrets.
    ///
    /// Each bus goes to `buses/NAME.yaml` as the section `EventBus`, with its policy, rules and targets.
    /// `organization.yaml` has the sections `Quotas`, `Organization`, `ControlPolicies`, `OrganizationalUnits` and
    /// `Accounts`.
    ///
    /// The other sections have one file each: `Queues`, `Connections`, `ApiDestinations`, `ServiceDestinations`,
    /// `Archives`, `LogGroups`, `LogPolicies`, `LogDeliverySources`, `LogDeliveryDestinations`, `LogDeliveries`,
    /// `RegionLinks`, `RegionAcceptances`, `Partners`, `WebhookSources`, `Registries`, `Schemas`, `Discoverers`,
    /// `Validators`, `Alarms`, `Detectors`, `ScheduleGroups`, `Schedules`, `Pipes`, `Policies`, `Roles` and `Users`.
    ///
    /// Generated ids are written as `<cluster>`, `<organization>`, `<root>` and `<unit:/Path>`, which `apply` fills in.
    Export(folder::Export),
    /// Convert definitions from AWS to a folder for `plan` and `apply`.
    #[command(subcommand)]
    Import(import::Verb),
    /// Print a shell completion script.
    Completion(shell::Completion),
    /// Print a man page, or write all of them.
    Man(shell::Man),
    /// Print the version of this command.
    Version,
}

/// Options shared by all commands that read configuration.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct ReadArgs {
    /// Read without checking with a majority of nodes; the data may be up to 10 seconds old
    #[arg(long)]
    pub allow_stale: bool,
}

/// Resolves the names on a command line, and runs it.
///
/// # Errors
/// Fails if a name cannot be resolved, or like [`run`].
pub async fn run_with_names(noun: Noun, names: Names, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    Box::pin(names.run(noun, ctx)).await
}

/// Runs a parsed command.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(noun: Noun, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let ended = dispatch(noun, ctx).await;
    if let Ok(CliOutcome { warnings, .. }) = &ended
        && !warnings.is_empty()
        && ctx.format.is_human_readable()
    {
        // The change is already made: a warning that cannot be written does not make the command fail.
        let lines: String = warnings.iter().map(|it| policy_warning::line(it) + "\n").collect();
        let _ = streaming::write_flushed(&mut ctx.stderr, lines.as_bytes()).await;
    }
    let source = ctx.connector.source();
    let annotate = |error| source.annotate_error(ctx.inputs.locate(error));
    let blamed = |outcome: CliOutcome| CliOutcome { stop_error: outcome.stop_error.map(annotate), ..outcome };
    ended.map(blamed).map_err(annotate)
}

fn dispatch(noun: Noun, ctx: &mut CliContext) -> Pending<'_, CliOutcome> {
    match noun {
        Noun::Whoami => Box::pin(whoami::run(ctx)),
        Noun::Login(args) => Box::pin(login::run(args, ctx)),
        Noun::Console => Box::pin(console::run(ctx)),
        Noun::Schedule(verb) => Box::pin(schedule::run(verb, ctx)),
        Noun::ScheduleGroup(verb) => Box::pin(schedule_group::run(verb, ctx)),
        Noun::Reminder(verb) => Box::pin(reminder::run(verb, ctx)),
        Noun::Pipe(verb) => Box::pin(pipe::run(verb, ctx)),
        Noun::Discoverer(verb) => Box::pin(discoverer::run(verb, ctx)),
        Noun::LogDelivery(verb) => Box::pin(log_delivery::run(verb, ctx)),
        Noun::LogGroup(verb) => Box::pin(log_group::run(verb, ctx)),
        Noun::LogPolicy(verb) => Box::pin(log_policy::run(verb, ctx)),
        Noun::Alarm(verb) => Box::pin(alarm::run(verb, ctx)),
        Noun::Validator(verb) => Box::pin(validator::run(verb, ctx)),
        Noun::Finding(verb) => Box::pin(finding::run(verb, ctx)),
        Noun::Analyze(verb) => Box::pin(analyze::run(verb, ctx)),
        Noun::Authz(verb) => Box::pin(authz::run(verb, ctx)),
        Noun::Bus(verb) => Box::pin(bus::run(verb, ctx)),
        Noun::Rule(verb) => Box::pin(rule::run(verb, ctx)),
        Noun::Archive(verb) => Box::pin(archive::run(verb, ctx)),
        Noun::Registry(verb) => Box::pin(registry::run(verb, ctx)),
        Noun::Schema(verb) => Box::pin(schema::run(verb, ctx)),
        Noun::Webhook(verb) => Box::pin(webhook::run(verb, ctx)),
        Noun::Target(verb) => Box::pin(target::run(verb, ctx)),
        Noun::EncryptionKey(verb) => Box::pin(encryption_key::run(verb, ctx)),
        Noun::KeyAlias(verb) => Box::pin(key_alias::run(verb, ctx)),
        Noun::OidcProvider(verb) => Box::pin(oidc_provider::run(verb, ctx)),
        Noun::ServiceDestination(verb) => Box::pin(service_destination::run(verb, ctx)),
        Noun::Destination(verb) => Box::pin(destination::run(verb, ctx)),
        Noun::Connection(verb) => Box::pin(connection::run(verb, ctx)),
        Noun::Tag(verb) => Box::pin(tag::run(verb, ctx)),
        Noun::Quota(verb) => Box::pin(quota::run(verb, ctx)),
        Noun::Cluster(verb) => Box::pin(cluster::run(verb, ctx)),
        Noun::Region(verb) => Box::pin(region::run(verb, ctx)),
        Noun::Certificate(verb) => Box::pin(certificate::run(verb, ctx)),
        Noun::Backup(verb) => Box::pin(backup::run(verb, ctx)),
        Noun::Audit(verb) => Box::pin(audit::run(verb, ctx)),
        Noun::Node(verb) => Box::pin(node::run(verb, ctx)),
        Noun::Queue(verb) => Box::pin(queue::run(verb, ctx)),
        Noun::Event(verb) => Box::pin(event::run(verb, ctx)),
        Noun::Partner(verb) => Box::pin(partner::run(verb, ctx)),
        Noun::EventSource(verb) => Box::pin(event_source::run(verb, ctx)),
        Noun::Replay(verb) => Box::pin(replay::run(verb, ctx)),
        Noun::User(verb) => Box::pin(user::run(verb, ctx)),
        Noun::Key(verb) => Box::pin(key::run(verb, ctx)),
        Noun::Role(verb) => Box::pin(role::run(verb, ctx)),
        Noun::RoleToken(verb) => Box::pin(role_token::run(verb, ctx)),
        Noun::Policy(verb) => Box::pin(policy::run(verb, ctx)),
        Noun::Org(verb) => Box::pin(org::run(verb, ctx)),
        Noun::Account(verb) => Box::pin(account::run(verb, ctx)),
        Noun::Context(verb) => Box::pin(ready(context::run(verb, ctx))),
        Noun::Pattern(verb) => Box::pin(pattern::run(verb, ctx)),
        Noun::DeadLetter(verb) => Box::pin(dead_letter::run(verb, ctx)),
        Noun::Delivery(verb) => Box::pin(delivery::run(verb, ctx)),
        Noun::Metric(verb) => Box::pin(metric::run(verb, ctx)),
        Noun::Top(it) => Box::pin(top::run(it, ctx)),
        Noun::Debug(verb) => Box::pin(debug::run(verb, ctx)),
        Noun::Plan(it) => Box::pin(folder::show(it, ctx)),
        Noun::Apply(it) => Box::pin(folder::apply(it, ctx)),
        Noun::Export(it) => Box::pin(folder::export(it, ctx)),
        Noun::Import(verb) => Box::pin(import::run(verb, ctx)),
        Noun::Completion(it) => Box::pin(ready(Ok(shell::completion(&it)))),
        Noun::Man(it) => Box::pin(ready(shell::man(&it))),
        Noun::Version => Box::pin(ready(Ok(version::run()))),
    }
}

/// Formats the message for a change, using "would be" with `--validate-only`.
pub fn change_message(writing: &WriteArgs, noun: &str, name: &str, done: &str) -> String {
    match writing.validate_only {
        true => format!("{noun} `{name}` would be {done}"),
        false => format!("{noun} `{name}` {done}"),
    }
}

/// Returns the resource from a write response. It may be absent if the write was only validated.
///
/// # Errors
/// Fails with [`Error::MissingResponseField`].
pub fn written_resource(
    writing: &WriteArgs,
    thing: Option<Record>,
    operation: &'static str,
    field: &'static str,
) -> Result<Record, Error> {
    match writing.validate_only {
        true => Ok(thing.unwrap_or_default()),
        false => required_field(thing, operation, field),
    }
}

#[cfg(test)]
pub mod tests;
