//! Validates the settings of a pipe, and gives them the types that its runner needs.
//!
//! In: a pipe as its request has it.
//! Out: typed settings, or the reason why they are refused.
//! Never: I/O.

mod filters;
pub(crate) mod source;
pub(crate) mod targets;
#[cfg(test)]
mod tests;

use bascule_api::status::Refusal;
use bascule_api::v1::{CreatePipeRequest as Request, HttpParameters, PipeInvocationType, PipeState};
use bascule_ingress::errors;
use bascule_model::arn::Arn;
use bascule_model::event::Entry;
use bascule_model::fault::Fault;
use bascule_model::name::AccountId;
use bascule_targets::source::SourceKind;
use bascule_view::transform;

use crate::limits::{
    BATCH_LIMIT_RECORDS, BATCH_WINDOW_LIMIT_SECONDS, BUS_BATCH_RECORDS, CONCURRENCY_LIMIT_CALLS, RESOURCES_LIMIT_COUNT,
    RETRIES_LIMIT_COUNT, TIMEOUT_LIMIT_SECONDS,
};
use crate::settings::filters::Filters;
use crate::settings::source::SourceSettings;
use crate::template::{Parameter, Template};
use crate::window::Pacing;

const DEFAULT_QUEUE_BATCH_RECORDS: u32 = 10;
const DEFAULT_BATCH_RECORDS: u32 = 100;
const DEFAULT_CONCURRENCY_CALLS: u32 = 32;
/// As for the target of a rule.
const DEFAULT_RETRIES_COUNT: u32 = 185;

/// The settings of a pipe.
pub(crate) struct Settings {
    pub(crate) source: SourceSettings,
    pub(crate) filters: Filters,
    pub(crate) enrichment: Option<Stage>,
    pub(crate) target: Stage,
    /// Whether the target's answer can name failed records.
    pub(crate) reads_answer: bool,
    /// Whether the target gets its array as the member `Records` of an object.
    pub(crate) wraps_records: bool,
    pub(crate) event: EventSettings,
    /// The message group or partition key.
    pub(crate) key: Option<Parameter>,
    pub(crate) deduplication_id: Option<Parameter>,
    pub(crate) pacing: Pacing,
    /// The retries after which a record goes to the dead-letter queue. `None` without such a queue.
    pub(crate) retries: Option<u32>,
    pub(crate) is_stopped: bool,
}

/// An enrichment or a target.
pub(crate) struct Stage {
    pub(crate) arn: Arn,
    pub(crate) template: Option<Template>,
    /// Whether one call takes a JSON array of records.
    pub(crate) takes_array: bool,
}

/// The fields of the events for a bus.
pub(crate) struct EventSettings {
    pub(crate) source: Option<Parameter>,
    pub(crate) detail_type: Option<Parameter>,
    pub(crate) resources: Vec<Parameter>,
    pub(crate) time: Option<Parameter>,
}

pub(crate) fn is_bus(arn: &Arn) -> bool {
    arn.resource_of("events", "event-bus").is_some()
}

fn is_webhook(arn: &Arn) -> bool {
    arn.resource_of("events", "api-destination").is_some() || arn.service() == "execute-api"
}

/// Whether a target keeps the order of records by their key.
fn uses_keys(arn: &Arn) -> bool {
    is_bus(arn) || arn.resource().ends_with(".fifo") || matches!(arn.service(), "kinesis" | "bascule")
}

impl Stage {
    fn of(
        (field, arn): (&str, &str),
        (template_field, template): (&str, &str),
        (http, batch_size): (Option<&HttpParameters>, u32),
    ) -> Result<Self, Fault> {
        let arn = Arn::parse(field, arn)?;
        // A path gives each record a request of its own, which may address another resource.
        let has_paths = http.is_some_and(|it| {
            let named = it.header_parameters.values().chain(it.query_string_parameters.values());
            it.path_parameter_values.iter().chain(named).any(|value| transform::is_path(value))
        });
        let takes_array =
            matches!(arn.service(), "lambda" | "states") || (is_webhook(&arn) && batch_size > 1 && !has_paths);
        Ok(Self { arn, template: Template::parse(template_field, template)?, takes_array })
    }
}

impl Settings {
    /// Reads the settings of a pipe of `account`. What depends on the cluster's state is checked in [`targets`].
    pub(crate) fn of(request: &Request, account: AccountId) -> Result<Self, Refusal> {
        let source = SourceSettings::of(request, account).map_err(errors::fault)?;
        let filters = Filters::of(request, &source.kind)?;
        Self::with_filters(request, source, filters).map_err(errors::fault)
    }

    fn with_filters(request: &Request, source: SourceSettings, filters: Filters) -> Result<Self, Fault> {
        let is_queue = source.kind == SourceKind::Queue;
        check_ranges(request)?;
        let batching = (request.http_parameters.as_ref(), request.batch_size);
        let target = Stage::of(("Target", &request.target), ("InputTemplate", &request.input_template), batching)?;
        let enrichment = enrichment(request)?;
        check_owners(request, &target.arn, is_queue)?;
        // AWS waits by default, so without a choice a failed execution would lose its records unexpectedly.
        if target.arn.service() == "states" && request.invocation_type() == PipeInvocationType::Unspecified {
            let reason = "a pipe cannot wait for a state machine, and removes the records once the execution has \
                          started. To accept that, set it to FIRE_AND_FORGET";
            return Err(Fault::invalid("InvocationType", reason, ""));
        }
        let is_function = target.arn.service() == "lambda";
        let reads_answer = match is_function {
            true => request.invocation_type() != PipeInvocationType::FireAndForget,
            false => target.takes_array && target.arn.resource_of("events", "api-destination").is_some(),
        };
        let or = |given: u32, default: u32| if given == 0 { default } else { given } as usize;
        let job_records = match enrichment.as_ref().unwrap_or(&target) {
            first if first.takes_array => {
                or(request.batch_size, if is_queue { DEFAULT_QUEUE_BATCH_RECORDS } else { DEFAULT_BATCH_RECORDS })
            }
            first if is_bus(&first.arn) => BUS_BATCH_RECORDS,
            _ => 1,
        };
        let key = Parameter::parse("MessageGroupId", &request.message_group_id)?;
        let key = key.or(Parameter::parse("PartitionKey", &request.partition_key)?);
        // An enrichment may drop or sort records, so its answer does not say which key an item had. A partition of Kafka
        // mixes its keys, so there this would leave no batches.
        let has_one_key = enrichment.is_some()
            && key.is_none()
            && uses_keys(&target.arn)
            && !matches!(source.kind, SourceKind::Kafka { .. });
        Ok(Self {
            filters,
            reads_answer,
            wraps_records: request.wrap_records,
            event: EventSettings::of(request)?,
            key,
            deduplication_id: Parameter::parse("MessageDeduplicationId", &request.message_deduplication_id)?,
            pacing: Pacing {
                job_records,
                batch_window_ms: u64::from(request.batching_window_seconds) * 1_000,
                concurrency: or(request.max_concurrency, DEFAULT_CONCURRENCY_CALLS),
                is_queue,
                has_one_key,
            },
            retries: (!request.dead_letter_queue_arn.is_empty())
                .then(|| request.maximum_retry_attempts.unwrap_or(DEFAULT_RETRIES_COUNT)),
            is_stopped: request.desired_state() == PipeState::Stopped,
            source,
            enrichment,
            target,
        })
    }
}

impl EventSettings {
    fn of(request: &Request) -> Result<Self, Fault> {
        let resources = request.event_resources.as_ref().map_or(&[][..], |it| &it.arns);
        if resources.len() > RESOURCES_LIMIT_COUNT {
            let reason = format!("there can be at most {RESOURCES_LIMIT_COUNT}");
            return Err(Fault::invalid("EventResources", reason, &resources.len().to_string()));
        }
        let resources = resources.iter().filter_map(|text| Parameter::parse("EventResources", text).transpose());
        let settings = Self {
            source: Parameter::parse("EventSource", &request.event_source)?,
            detail_type: Parameter::parse("DetailType", &request.detail_type)?,
            resources: resources.collect::<Result<_, _>>()?,
            time: Parameter::parse("EventTime", &request.event_time)?,
        };
        if let Some(text) = settings.time.as_ref().and_then(Parameter::fixed) {
            return Err(Fault::invalid("EventTime", "it must be a path, such as `$.body.time`", text));
        }
        let fixed = |it: &Option<Parameter>| it.as_ref().and_then(Parameter::fixed).unwrap_or("-").to_owned();
        let (source, detail_type) = (fixed(&settings.source), fixed(&settings.detail_type));
        let sample = Entry { source, detail_type, detail: "{}".to_owned(), ..Entry::default() };
        sample.check().map_err(|refusal| Fault::invalid("DetailType", refusal.message, &sample.detail_type))?;
        let reserved = |_| Fault::invalid("EventSource", "it must not begin with `aws.` or `bascule.`", &sample.source);
        sample.check_from_outside().map_err(reserved).map(|()| settings)
    }
}

fn enrichment(request: &Request) -> Result<Option<Stage>, Fault> {
    if request.enrichment.is_empty() {
        return Ok(None);
    }
    let template = ("EnrichmentInputTemplate", request.enrichment_input_template.as_str());
    let batching = (request.enrichment_http_parameters.as_ref(), request.batch_size);
    let stage = Stage::of(("Enrichment", &request.enrichment), template, batching)?;
    if stage.arn.service() == "lambda" || stage.arn.resource_of("events", "api-destination").is_some() {
        return Ok(Some(stage));
    }
    let reason = "it must be the ARN of an API destination or a Lambda function. State machines and API Gateway are not \
                  supported as an enrichment";
    Err(Fault::invalid("Enrichment", reason, &request.enrichment))
}

fn check_ranges(request: &Request) -> Result<(), Fault> {
    let numbers = [
        ("BatchSize", request.batch_size, BATCH_LIMIT_RECORDS),
        ("BatchingWindowSeconds", request.batching_window_seconds, BATCH_WINDOW_LIMIT_SECONDS),
        ("MaxConcurrency", request.max_concurrency, CONCURRENCY_LIMIT_CALLS),
        ("TimeoutSeconds", request.timeout_seconds, TIMEOUT_LIMIT_SECONDS),
        ("MaximumRetryAttempts", request.maximum_retry_attempts.unwrap_or(0), RETRIES_LIMIT_COUNT),
    ];
    if let Some((field, value, limit)) = numbers.into_iter().find(|(_, value, limit)| value > limit) {
        return Err(Fault::invalid(field, format!("it must be at most {limit}"), &value.to_string()));
    }
    let unknown =
        |field, known: &str, value: i32| Fault::invalid(field, format!("it must be {known}"), &value.to_string());
    PipeState::try_from(request.desired_state)
        .map_err(|_| unknown("DesiredState", "RUNNING or STOPPED", request.desired_state))?;
    PipeInvocationType::try_from(request.invocation_type)
        .map(drop)
        .map_err(|_| unknown("InvocationType", "REQUEST_RESPONSE or FIRE_AND_FORGET", request.invocation_type))
}

/// Refuses a setting that would have no effect with this source and target.
fn check_owners(request: &Request, target: &Arn, is_queue: bool) -> Result<(), Fault> {
    let (service, has_enrichment) = (target.service(), !request.enrichment.is_empty());
    let is_fifo = matches!(service, "sqs" | "sns") && target.resource().ends_with(".fifo");
    let has_http = |http: &Option<_>| http.as_ref().is_some_and(|it| *it != HttpParameters::default());
    let has_resources = request.event_resources.as_ref().is_some_and(|it| !it.arns.is_empty());
    let (waits, bus) = (request.invocation_type() == PipeInvocationType::RequestResponse, "a bus as target");
    let has_letters = !request.dead_letter_queue_arn.is_empty();
    let not_a_queue = "a source that is not a queue. A queue has its own redrive policy";
    let settings = [
        ("EventSource", !request.event_source.is_empty(), is_bus(target), bus),
        ("DetailType", !request.detail_type.is_empty(), is_bus(target), bus),
        ("EventResources", has_resources, is_bus(target), bus),
        ("EventTime", !request.event_time.is_empty(), is_bus(target), bus),
        (
            "HttpParameters",
            has_http(&request.http_parameters),
            is_webhook(target),
            "an API destination or API Gateway as target",
        ),
        (
            "MessageGroupId",
            !request.message_group_id.is_empty(),
            service == "sqs" || is_fifo,
            "a queue or FIFO topic as target",
        ),
        (
            "MessageDeduplicationId",
            !request.message_deduplication_id.is_empty(),
            is_fifo,
            "a FIFO queue or topic as target",
        ),
        ("PartitionKey", !request.partition_key.is_empty(), service == "kinesis", "a Kinesis stream as target"),
        ("InvocationType", waits, service == "lambda", "a function as target to wait for the result"),
        (
            "InvocationType",
            request.invocation_type != 0,
            matches!(service, "lambda" | "states"),
            "a function or state machine as target",
        ),
        ("WrapRecords", request.wrap_records, service == "lambda", "a function as target"),
        ("EnrichmentInputTemplate", !request.enrichment_input_template.is_empty(), has_enrichment, "an enrichment"),
        ("EnrichmentHttpParameters", has_http(&request.enrichment_http_parameters), has_enrichment, "an enrichment"),
        ("DeadLetterQueueArn", has_letters, !is_queue, not_a_queue),
        ("MaximumRetryAttempts", request.maximum_retry_attempts.is_some(), !is_queue, not_a_queue),
    ];
    match settings.into_iter().find(|(_, is_set, has_effect, _)| *is_set && !has_effect) {
        Some((field, .., needed)) => Err(Fault::invalid(field, format!("this setting needs {needed}"), "")),
        None => Ok(()),
    }
}
