//! `bascule dead-letter redrive`: delivers dead letters again.

use clap::Args;

use bascule_api::admin::v1::{
    RedriveDeadLetterQueueRequest, RedriveDeadLetterQueueResponse, RedriveDeadLettersRequest,
    RedriveDeadLettersResponse,
};
use bascule_api::client::retry::Repeat;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::{Error, Intent};
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};

use super::{Selection, owner, place, stopped};
use crate::verbs::{CliContext, CliOutcome};

/// Arguments of `dead-letter redrive`.
#[derive(Debug, Args)]
pub struct RedriveArgs {
    #[command(flatten)]
    which: Selection,
    /// Take the dead letters in this dead-letter queue instead, by its name or ARN.
    #[arg(long, conflicts_with_all = ["bus", "schedule_group", "skip_validation"])]
    queue: Option<String>,
    /// The target of the same rule that gets events whose own target was removed.
    #[arg(long, value_name = "ID")]
    fallback_target: Option<String>,
    /// Release quarantined events without validating them again.
    #[arg(long)]
    skip_validation: bool,
    /// Count the dead letters without delivering them.
    #[arg(long, alias = "dry-run")]
    validate_only: bool,
}

/// A redrive, and what its calls have done so far.
struct Redrive {
    request: RedriveDeadLettersRequest,
    intent: Intent,
    /// Where the dead letters are looked for.
    place: String,
    /// `None` until the bus has answered.
    bus: Option<RedriveDeadLettersResponse>,
    /// `None` until a queue has answered.
    queues: Option<RedriveDeadLetterQueueResponse>,
}

pub(super) async fn run(args: RedriveArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let RedriveArgs { which, queue, fallback_target, skip_validation, validate_only } = args;
    let client = ctx.connector.connect().await?;
    let request = RedriveDeadLettersRequest {
        event_bus_name: owner(&which.bus, which.schedule_group.as_deref()),
        event_ids: which.ids,
        error_code: which.reason.unwrap_or_default().to_ascii_uppercase(),
        rule_arn: which.rule_arn.unwrap_or_default(),
        all: which.all,
        next_token: String::new(),
        request_id: client.request_id(None)?,
        validate_only,
        fallback_target_id: fallback_target.unwrap_or_default(),
        skip_validation,
    };
    let intent = if validate_only { Intent::Read } else { Intent::Write };
    let on_bus = || place(&which.bus, which.schedule_group.as_deref());
    let place = queue.as_ref().map_or_else(on_bus, |queue| format!("in queue `{queue}`"));
    let mut redrive = Redrive { request, intent, place, bus: None, queues: None };
    let result = match queue {
        Some(queue) => redrive.of_queue(&client, queue).await,
        None => redrive.of_bus(&client).await,
    };
    match result {
        Err(error) if redrive.bus.is_none() && redrive.queues.is_none() => Err(error),
        result => Ok(stopped(redrive.report(result.is_ok()), result.err())),
    }
}

impl Redrive {
    async fn of_bus(&mut self, client: &ApiClient) -> Result<(), Error> {
        let mut request = self.request.clone();
        let total = loop {
            let response = client.call(self.intent, Repeat::IfRefused, request.clone()).await?;
            let total = self.bus.get_or_insert_default();
            total.redriven_count += response.redriven_count;
            total.missing_target_count += response.missing_target_count;
            total.undecryptable_count += response.undecryptable_count;
            total.invalid_count += response.invalid_count;
            total.dead_letter_queue_arns = response.dead_letter_queue_arns;
            total.denied_count += response.denied_count;
            if total.denied_message.is_empty() {
                total.denied_message = response.denied_message;
            }
            if total.invalid_message.is_empty() {
                total.invalid_message = response.invalid_message;
            }
            if response.next_token.is_empty() {
                break total;
            }
            request.next_token = response.next_token;
        };
        // A queue may have consumers of its own, so only events that were asked for by their ID are taken from it.
        if request.event_ids.is_empty() {
            return Ok(());
        }
        let (on_bus, mut result) = (total.redriven_count as usize, Ok(()));
        for queue in std::mem::take(&mut total.dead_letter_queue_arns) {
            if let Err(error) = self.of_queue(client, queue.clone()).await {
                self.bus.get_or_insert_default().dead_letter_queue_arns.push(queue);
                // Redriving what the bus has takes no rights on its queues.
                if on_bus < request.event_ids.len() {
                    result = Err(error);
                }
            }
        }
        result
    }

    async fn of_queue(&mut self, client: &ApiClient, queue_name: String) -> Result<(), Error> {
        let given = self.request.clone();
        let mut request = RedriveDeadLetterQueueRequest {
            queue_name,
            event_ids: given.event_ids,
            error_code: given.error_code,
            rule_arn: given.rule_arn,
            all: given.all,
            next_token: String::new(),
            fallback_target_id: given.fallback_target_id,
            request_id: given.request_id,
            validate_only: given.validate_only,
        };
        loop {
            let mut response = client.call(self.intent, Repeat::IfRefused, request.clone()).await?;
            request.next_token = std::mem::take(&mut response.next_token);
            self.queues.get_or_insert_default().include(response);
            if request.next_token.is_empty() {
                return Ok(());
            }
        }
    }

    fn report(&self, is_complete: bool) -> CliOutcome {
        let (bus, mut total) = (self.bus.clone().unwrap_or_default(), self.queues.clone().unwrap_or_default());
        total.redriven_count += bus.redriven_count;
        total.missing_target_count += bus.missing_target_count;
        total.undecryptable_count += bus.undecryptable_count;
        total.denied_count += bus.denied_count;
        if total.denied_message.is_empty() {
            total.denied_message.clone_from(&bus.denied_message);
        }
        let record = match (&self.queues, bus.invalid_count) {
            (None, _) => Record::of(&bus),
            (Some(_), 0) => Record::of(&total),
            (Some(_), count) => {
                Record::of(&total).number("InvalidCount", u64::from(count)).text("InvalidMessage", &bus.invalid_message)
            }
        };
        let done = if self.request.validate_only { "would be" } else { "will be" };
        let text = format!("{} {done} delivered again", total.redriven_count);
        let mut output = CommandOutput::line(text, record.without(&["ControlIndex"]));
        let still_invalid = format!("still invalid. The first: {}", bus.invalid_message);
        let kept = [
            (total.missing_target_count, "the target no longer exists. Name another with `--fallback-target`"),
            (total.undecryptable_count, "the event cannot be decrypted. Check that its key is enabled and available"),
            (bus.invalid_count, still_invalid.as_str()),
            (total.in_flight_count, "received by a consumer. Try again when the visibility timeout has ended"),
            (
                total.other_message_count,
                "not the dead letter of a target. For those of queues, see `bascule queue move`",
            ),
            (total.denied_count, total.denied_message.as_str()),
        ];
        for (count, why) in kept.iter().filter(|(count, _)| *count > 0) {
            output.add(OutputBlock::Line(format!("{count} kept: {why}")));
        }
        let kept: usize = kept.iter().map(|(count, _)| *count as usize).sum();
        if total.redriven_count == 0 && kept == 0 && is_complete {
            output.add(OutputBlock::Line(format!("no dead letters found {}", self.place)));
        }
        let not_found = self.request.event_ids.len().saturating_sub(total.redriven_count as usize + kept);
        if not_found > 0 && is_complete {
            output.add(OutputBlock::Line(format!(
                "{not_found} not found: not a dead letter, already redriven, purged or expired, or in a queue that you may not read"
            )));
        }
        for queue in &bus.dead_letter_queue_arns {
            output.add(OutputBlock::Line(format!("a dead-letter queue was not examined: use `--queue {queue}`")));
        }
        CliOutcome::of_entries(output, kept + not_found)
    }
}
