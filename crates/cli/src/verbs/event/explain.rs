//! `bascule event explain`: finds an event on the buses, and follows it from one to the next.

use clap::Args;
use futures_util::{StreamExt, stream};

use bascule_api::error::Error as Failure;
use bascule_api::reasons::Reason;
use bascule_api::v1::{
    Diagnosis, DiagnosisReason, ExplainEventRequest, ExplainEventResponse, ListEventBusesRequest,
    ListScheduleGroupsRequest,
};
use bascule_cli_io::client::{ApiClient, list_all};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::history;

use crate::verbs::pipe::held;
use crate::verbs::{CliContext, CliOutcome};

/// The buses that are asked at once. A node that is down delays each answer by seconds.
const IN_FLIGHT_COUNT: usize = 16;
/// The least time for a call, which may wait for a node and then for a leader.
pub(super) const CALL_MIN_MS: u64 = 30_000;

/// The event to explain.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// Event id, as printed by `bascule event put` or `bascule event search`, or the name of a pipe's failing record
    #[arg(value_name = "ID")]
    id: String,
    /// Name or ARN of the bus [default: every bus whose history you may read]
    #[arg(long)]
    bus: Option<String>,
    /// The id is that of a run of this group's schedules [default: the groups are asked if no bus knows the event]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["bus", "rule"])]
    schedule_group: Option<String>,
    /// Explain only this rule, however far it was from matching
    #[arg(long, value_name = "NAME")]
    rule: Option<String>,
    /// Look only among the failing records of this pipe [default: the pipes are asked if the history lacks the event]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["bus", "rule", "schedule_group"])]
    pipe: Option<String>,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid, or no bus gives an answer.
pub async fn run(args: ExplainArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?.with_min_timeout(CALL_MIN_MS);
    // An id from a file or a clipboard often has a line end.
    let id = args.id.trim();
    if let Some(pipe) = args.pipe {
        return held::in_one(&client, pipe, id).await;
    }
    let mut notes = Vec::new();
    let named = args.bus.or(args.schedule_group.as_deref().map(history::of_group));
    let may_be_run = named.is_none() && args.rule.is_none();
    let buses = match named {
        Some(bus) => vec![bus],
        None => match bus_names(&client).await {
            Err(error) if is_denied(&error) => {
                notes.push(
                    "Only the bus `default` was asked: you may not list the buses. Name another with --bus.".into(),
                );
                vec!["default".to_owned()]
            }
            listed => listed?,
        },
    };
    let answers = match ask(&client, id, &args.rule.unwrap_or_default(), &buses, &mut notes).await {
        // The name of a record need not look like an event id, and the caller may have rights only on pipes.
        Err(error) if matches!(refusal(&error), Some(Reason::ValidationFailed | Reason::AccessDenied)) => {
            return held::in_any(&client, id, &mut notes).await.ok_or(error);
        }
        answers => answers?,
    };
    let (mut found, unknown): (Vec<_>, Vec<_>) = answers.into_iter().partition(|it| !it.arrivals.is_empty());
    if found.is_empty() && may_be_run {
        found = runs(&client, id, &mut notes).await;
    }
    if found.is_empty() {
        if let Some(outcome) = held::in_any(&client, id, &mut notes).await {
            return Ok(outcome);
        }
        let least_sure = unknown.iter().max_by_key(|it| reason(it) == DiagnosisReason::HistoryIncomplete);
        let view = history::not_found(id, least_sure, &unknown, &notes);
        return Ok(CliOutcome { exit: Exit::Negative, ..CliOutcome::done(view) });
    }
    // Buses that could not be asked matter less now, and the hop names its own.
    notes.clear();
    // With `--rule`, the buses that lack that rule have nothing to say.
    if found.iter().any(|it| reason(it) != DiagnosisReason::NoRule) {
        found.retain(|it| reason(it) != DiagnosisReason::NoRule);
    }
    follow(&client, &mut found, &mut notes).await;
    found.sort_by_key(|it| it.arrivals.first().and_then(|it| it.received_time).map(|it| (it.seconds, it.nanos)));
    Ok(CliOutcome::done(history::explanation(id, headline(&found), &found, &notes)))
}

async fn bus_names(client: &ApiClient) -> Result<Vec<String>, Error> {
    let buses =
        list_all!(client, ListEventBusesRequest { name_prefix: String::new(), allow_stale: false }, event_buses);
    Ok(buses.into_iter().map(|bus| bus.name).collect())
}

/// Looks for the event among the runs of schedules, as far as the caller may.
async fn runs(client: &ApiClient, id: &str, notes: &mut Vec<String>) -> Vec<ExplainEventResponse> {
    let asked = async {
        let groups = list_all!(
            client,
            ListScheduleGroupsRequest { name_prefix: String::new(), allow_stale: false },
            schedule_groups
        );
        let groups: Vec<String> = groups.iter().map(|group| history::of_group(&group.name)).collect();
        ask(client, id, "", &groups, notes).await
    };
    match asked.await {
        Ok(answers) => answers.into_iter().filter(|it| !it.arrivals.is_empty()).collect(),
        Err(error) => {
            if refusal(&error) != Some(Reason::ResourceNotFound) {
                notes.push(
                    "The runs of schedules could not be searched. Name their group with --schedule-group.".into(),
                );
            }
            Vec::new()
        }
    }
}

/// Returns the answers of the buses, and notes those that gave none. Fails if none did.
async fn ask(
    client: &ApiClient,
    id: &str,
    rule: &str,
    buses: &[String],
    notes: &mut Vec<String>,
) -> Result<Vec<ExplainEventResponse>, Error> {
    let calls = stream::iter(buses).map(|bus| async move {
        let request =
            ExplainEventRequest { event_id: id.to_owned(), event_bus_name: bus.clone(), rule: rule.to_owned() };
        (bus, client.read(request).await)
    });
    let results: Vec<_> = calls.buffered(IN_FLIGHT_COUNT).collect().await;
    let (mut answers, mut denied, mut denial) = (Vec::new(), Vec::new(), None);
    for (bus, result) in results {
        match result {
            Ok(answer) => answers.push(answer),
            Err(error) if is_denied(&error) => {
                denied.push(bus.as_str());
                denial.get_or_insert(error);
            }
            // It was deleted after the listing.
            Err(error) if buses.len() > 1 && refusal(&error) == Some(Reason::ResourceNotFound) => {}
            Err(error) => return Err(error),
        }
    }
    match denial {
        Some(error) if answers.is_empty() => return Err(error),
        Some(_) => notes.push(format!("You may not read the history of these buses: {}.", denied.join(", "))),
        None => {}
    }
    Ok(answers)
}

/// Adds the buses to which the event was forwarded. An event makes only one such hop.
async fn follow(client: &ApiClient, found: &mut Vec<ExplainEventResponse>, notes: &mut Vec<String>) {
    let deliveries = found.iter().flat_map(|it| &it.arrivals).flat_map(|it| &it.deliveries);
    let mut buses: Vec<String> = deliveries.map(|it| it.forwarded_to_arn.clone()).collect();
    buses.retain(|arn| !arn.is_empty() && found.iter().all(|it| it.event_bus_arn != *arn));
    buses.sort();
    buses.dedup();
    let event_id = found.first().map(|it| it.event_id.clone()).unwrap_or_default();
    for arn in buses {
        let request =
            ExplainEventRequest { event_id: event_id.clone(), event_bus_name: arn.clone(), rule: String::new() };
        match client.read(request).await {
            Ok(answer) if !answer.arrivals.is_empty() => found.push(answer),
            Ok(_) => notes.push(format!("The history of `{arn}` does not have the event.")),
            Err(error) if is_denied(&error) => notes.push(format!("You may not read the history of `{arn}`.")),
            Err(error) => notes.push(format!("The event could not be followed to `{arn}`: {error}.")),
        }
    }
}

/// The first bus on which something went wrong, or else the last.
fn headline(found: &[ExplainEventResponse]) -> Option<&ExplainEventResponse> {
    let is_fine =
        |it: &ExplainEventResponse| matches!(reason(it), DiagnosisReason::Delivered | DiagnosisReason::Forwarded);
    let delivered = || found.iter().rfind(|it| reason(it) == DiagnosisReason::Delivered);
    found.iter().find(|it| !is_fine(it)).or_else(delivered).or(found.last())
}

fn reason(answer: &ExplainEventResponse) -> DiagnosisReason {
    answer.diagnosis.as_ref().map_or(DiagnosisReason::Unspecified, Diagnosis::reason)
}

fn refusal(error: &Error) -> Option<Reason> {
    let Error::Call(call) = error else { return None };
    let Failure::Refused(refusal) = &call.source else { return None };
    Some(refusal.reason)
}

fn is_denied(error: &Error) -> bool {
    refusal(error) == Some(Reason::AccessDenied)
}
