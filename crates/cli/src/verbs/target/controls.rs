//! `bascule target`: pause, resume, test, resend, health and blocked keys.

use clap::{Args, Subcommand};

use bascule_api::admin::v1::{
    CheckTargetHealthRequest, DeliveryState, EventStore, HealthStatus, ListBlockedKeysRequest, PauseTargetRequest,
    ResendEventRequest, ResumeTargetRequest, TestOutcome, TestTargetRequest, UnblockKeyRequest,
};
use bascule_api::client::retry::Repeat;
use bascule_api::limits::ATTEMPT_DEADLINE_MAX_MS;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_cli_io::client::{all_pages, send_change};
use bascule_cli_io::error::{Error, Intent};
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock, whole_rows};

use super::done;
use crate::verbs::{CliContext, CliOutcome, WriteArgs};

/// The subcommands that operate one target.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Stop deliveries to a target; its events wait and do not expire
    Pause(Change),
    /// Continue deliveries to a paused target, and retry its failed events now
    Resume(Change),
    /// Send a sample event to a target once and show the result; exits with 1 if it is not delivered
    Test(Test),
    /// Send a stored event to a target again: a dead letter, a pending event or an archived one
    Resend(Resend),
    /// Check a target without sending an event; exits with 1 unless it is healthy
    Health(Name),
    /// List the ordering keys whose first event fails or keeps others waiting
    BlockedKeys(Name),
    /// Retry the event that blocks an ordering key now, or make it a dead letter
    Unblock(Unblock),
}

impl Verb {
    pub(super) fn bus(&self) -> &str {
        match self {
            Self::Pause(Change { target, .. })
            | Self::Resume(Change { target, .. })
            | Self::Test(Test { target, .. })
            | Self::Resend(Resend { target, .. })
            | Self::Unblock(Unblock { target, .. })
            | Self::Health(target)
            | Self::BlockedKeys(target) => &target.bus,
        }
    }
}

/// One target.
#[derive(Debug, Args)]
pub struct Name {
    /// Name of the rule
    #[arg(long, value_name = "NAME")]
    rule: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    /// Id of the target
    #[arg(long)]
    id: String,
}

/// The target to pause or resume.
#[derive(Debug, Args)]
pub struct Change {
    #[command(flatten)]
    target: Name,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The target to test, and the sample event.
#[derive(Debug, Args)]
pub struct Test {
    #[command(flatten)]
    target: Name,
    /// Source of the event [default: bascule.test]
    #[arg(long)]
    source: Option<String>,
    /// Type of the event [default: Test Event]
    #[arg(long, value_name = "TYPE")]
    detail_type: Option<String>,
    /// Detail: a JSON object, a file, or `-` for stdin
    #[arg(long, value_name = "JSON", default_value = "{}")]
    detail: String,
    /// Resource that the event is about; may be repeated
    #[arg(long = "resource", value_name = "ARN")]
    resources: Vec<String>,
    /// Show the payload and the HTTP parameters, without calling the target
    #[arg(long, visible_alias = "dry-run")]
    validate_only: bool,
}

/// The event to send again, and its target.
#[derive(Debug, Args)]
pub struct Resend {
    /// Id of the event
    event_id: String,
    #[command(flatten)]
    target: Name,
    /// Find the event without sending it
    #[arg(long, visible_alias = "dry-run")]
    validate_only: bool,
}

/// The event that blocks a key, and its target.
#[derive(Debug, Args)]
pub struct Unblock {
    /// Id of the event, from `target blocked-keys`
    event_id: String,
    #[command(flatten)]
    target: Name,
    /// Make the event a dead letter, so that the next one of its key is delivered
    #[arg(long)]
    dead_letter: bool,
    /// Check that the event blocks its key, and change nothing
    #[arg(long, visible_alias = "dry-run")]
    validate_only: bool,
}

pub(super) async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        Verb::Pause(change) => set_paused(change, true, ctx).await,
        Verb::Resume(change) => set_paused(change, false, ctx).await,
        Verb::Test(args) => test(args, ctx).await,
        Verb::Resend(args) => resend(args, ctx).await,
        Verb::Health(name) => health(name, ctx).await,
        Verb::BlockedKeys(name) => blocked_keys(name, ctx).await,
        Verb::Unblock(args) => unblock(args, ctx).await,
    }
}

async fn set_paused(change: Change, paused: bool, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let Change { target: Name { rule, bus: event_bus_name, id: target_id }, writing } = change;
    let text = format!("target `{target_id}` {}", done(&writing, if paused { "paused" } else { "resumed" }));
    let client = ctx.connector.connect().await?;
    let index = match paused {
        true => send_change!(client, writing, PauseTargetRequest { event_bus_name, rule, target_id }).control_index,
        false => send_change!(client, writing, ResumeTargetRequest { event_bus_name, rule, target_id }).control_index,
    };
    Ok(CliOutcome::changed(text, Record::new(), index))
}

const fn intent(validate_only: bool) -> Intent {
    if validate_only { Intent::Read } else { Intent::Write }
}

async fn test(args: Test, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let sample = PutEventsRequestEntry {
        source: args.source.unwrap_or_default(),
        detail_type: args.detail_type.unwrap_or_default(),
        detail: ctx.inputs.document("--detail", &args.detail)?,
        resources: args.resources,
        ..PutEventsRequestEntry::default()
    };
    let client = ctx.connector.connect().await?.with_min_timeout(ATTEMPT_DEADLINE_MAX_MS);
    let request = TestTargetRequest {
        event_bus_name: args.target.bus,
        rule: args.target.rule,
        target_id: args.target.id,
        sample: Some(sample),
        request_id: client.request_id(None)?,
        validate_only: args.validate_only,
    };
    let response = client.call(intent(args.validate_only), Repeat::IfRefused, request).await?;
    let unused: &[&str] = if args.validate_only { &["ControlIndex", "LatencyMs"] } else { &["ControlIndex"] };
    let failed = !matches!(response.outcome(), TestOutcome::Delivered | TestOutcome::NotSent);
    Ok(CliOutcome::of_entries(CommandOutput::one(Record::of(&response).without(unused)), usize::from(failed)))
}

async fn resend(args: Resend, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let mut request = ResendEventRequest {
        event_bus_name: args.target.bus,
        rule: args.target.rule,
        target_id: args.target.id,
        event_id: args.event_id,
        next_token: String::new(),
        request_id: client.request_id(None)?,
        validate_only: args.validate_only,
    };
    let response = loop {
        let response = client.call(intent(args.validate_only), Repeat::IfRefused, request.clone()).await?;
        if response.next_token.is_empty() {
            break response;
        }
        request.next_token = response.next_token;
    };
    let place = match response.found_in() {
        EventStore::DeadLetters => "among the dead letters".to_owned(),
        EventStore::Pending => "among the pending events".to_owned(),
        EventStore::Archive | EventStore::Unspecified => format!("in archive `{}`", response.archive_name),
    };
    let will = if args.validate_only { "would" } else { "will" };
    let text = format!("the event was found {place}, and {will} be delivered to target `{}`", request.target_id);
    let mut output = CommandOutput::line(text, Record::of(&response).without(&["ControlIndex"]));
    if response.already_pending {
        output
            .add(OutputBlock::Line(format!("an earlier delivery is still pending, so the target {will} get it twice")));
    }
    Ok(CliOutcome::done(output))
}

async fn health(name: Name, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?.with_min_timeout(ATTEMPT_DEADLINE_MAX_MS);
    let request = CheckTargetHealthRequest { event_bus_name: name.bus, rule: name.rule, target_id: name.id.clone() };
    let response = client.read(request).await?;
    let is_paused = response.delivery.as_ref().is_some_and(|it| it.state() == DeliveryState::Paused);
    let is = match response.status() {
        HealthStatus::Healthy => "is healthy",
        HealthStatus::Delayed if is_paused => "is paused; `bascule target resume` continues its deliveries",
        HealthStatus::Delayed => "gets its events late",
        HealthStatus::Unhealthy => "is unhealthy",
        HealthStatus::Unknown | HealthStatus::Unspecified => "could not be checked completely",
    };
    let checks =
        whole_rows(&Record::all(&response.checks), &[("CHECK", "Name"), ("STATUS", "Status"), ("FINDING", "Message")]);
    let output = CommandOutput::new(
        vec![OutputBlock::Line(format!("target `{}` {is}", name.id)), checks],
        Record::of(&response),
    );
    Ok(CliOutcome::of_entries(output, usize::from(response.status() != HealthStatus::Healthy)))
}

async fn blocked_keys(name: Name, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let first =
        ListBlockedKeysRequest { event_bus_name: name.bus, rule: name.rule, target_id: name.id, ..Default::default() };
    let keys = all_pages(|page_token| {
        let page = client.read(ListBlockedKeysRequest { page_token, ..first.clone() });
        async move { page.await.map(|page| (page.keys, page.next_page_token)) }
    })
    .await?;
    let columns = [
        ("KEY", "OrderingKey"),
        ("EVENT", "EventId"),
        ("WAITING", "WaitingEventCount"),
        ("ATTEMPTS", "AttemptCount"),
        ("LAST ERROR", "LastErrorCode"),
    ];
    let more = [("SINCE", "BlockedSinceTime"), ("NEXT ATTEMPT", "NextAttemptTime")];
    Ok(CliOutcome::done(CommandOutput::list("Keys", Record::all(&keys), &columns, &more, "no blocked keys")))
}

async fn unblock(args: Unblock, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let Unblock { event_id, target: Name { rule, bus: event_bus_name, id: target_id }, dead_letter, validate_only } =
        args;
    let text = match (validate_only, dead_letter) {
        (true, _) => "the event is the first of its key; nothing was changed",
        (_, true) => "the event no longer blocks its key; it is a dead letter, unless its last attempt succeeded",
        (_, false) => "the event's next attempt is due now",
    };
    let client = ctx.connector.connect().await?;
    let request_id = client.request_id(None)?;
    let request =
        UnblockKeyRequest { event_bus_name, rule, target_id, event_id, dead_letter, request_id, validate_only };
    client.call(intent(validate_only), Repeat::IfRefused, request).await?;
    Ok(CliOutcome::done(CommandOutput::line(text.to_owned(), Record::new())))
}
