//! `bascule target`: put, list, remove, rules, and the commands of `controls`.
//!
//! In: a target as flags, or targets as a file with EventBridge's names.
//! Out: targets, the rules that use a target, and the result of each entry.
//! Never: fills in defaults for omitted settings, or puts a parameter's value in an error.

use std::path::PathBuf;

use clap::Args;

use bascule_api::v1::{
    CallSettings, DeadLetterConfig, HttpParameters, InputTransformer, KinesisParameters, ListRuleNamesByTargetRequest,
    ListTargetsByRuleRequest, PutTargetsRequest, RemoveTargetsRequest, RetryPolicy, SqsParameters, Target,
};
use bascule_cli_io::client::{ApiClient, all_pages};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::Inputs;
use bascule_cli_io::limits::PAGE_MAX_COUNT;
use bascule_cli_io::output::{OutputBlock, target};

use crate::verbs::names::{Resolver, accepted};
use crate::verbs::pairs::parse_pairs;
use crate::verbs::resource::commands;
use crate::verbs::target::prerequisites::Webhook;
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs};

mod controls;
mod prerequisites;

commands! {
    ctx;
    /// Add a target to a rule, or several with `--file`; replaces existing targets with the same id
    Put(it: Box<Put>) => put(*it, ctx).await;
    /// List the targets of a rule
    List(it: List) => list(it, ctx).await;
    /// Remove targets from a rule; their pending deliveries are cancelled
    Remove(it: Remove) => remove(it, ctx).await;
    /// List the rules of a bus that use a given target
    Rules(it: Rules) => rules(it, ctx).await;
    #[command(flatten)]
    Control(verb: controls::Verb) => controls::run(verb, ctx).await;
}

/// The target to write.
#[derive(Debug, Args)]
pub struct Put {
    /// Name of the rule
    #[arg(long, value_name = "NAME")]
    rule: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    /// Target id, unique within the rule; 1 to 64 characters from `.-_A-Za-z0-9`
    #[arg(long, required_unless_present = "file")]
    id: Option<String>,
    /// The target: a queue, bus, destination or log group. A bare name means a queue if there is one; `KIND/NAME`,
    /// such as `bus/orders` or `kafka/orders`, is exact
    #[arg(long, value_name = "TARGET|ARN", required_unless_present_any = ["file", "url"])]
    arn: Option<String>,
    /// Post events to this URL; creates a connection and an API destination for the target
    #[arg(long, conflicts_with_all = ["arn", "file", "validate_only"])]
    url: Option<String>,
    /// Sign the requests to `--url` with the secret (`whsec_…`) in this file, or `-` for stdin
    ///
    /// The signature follows Standard Webhooks. Give the flag twice to rotate from an old secret to a new one. Each
    /// time you put a signed target again, give the flag again; it replaces the earlier secrets.
    #[arg(long, value_name = "FILE", requires = "url", conflicts_with_all = ["arn", "file"])]
    signing_secret_file: Vec<PathBuf>,
    /// Role to assume for deliveries
    #[arg(long, value_name = "ROLE|ARN", default_value = "", hide_default_value = true)]
    role_arn: String,
    /// Create a role that lets only this rule invoke only this target, and use it
    ///
    /// This needs `events:DescribeRule`, `iam:CreateRole`, `iam:PutRolePolicy` and `iam:PassRole`. The role remains
    /// when the target is removed.
    #[arg(long, conflicts_with_all = ["role_arn", "file", "validate_only"])]
    create_role: bool,
    /// Maximum number of retries, 0 to 185
    #[arg(long, value_name = "COUNT")]
    max_retry_attempts: Option<u32>,
    /// Stop retrying when the event is this old, 60 to 86,400 seconds
    #[arg(long, value_name = "SECONDS")]
    max_event_age_seconds: Option<u32>,
    /// Queue for events that could not be delivered
    #[arg(long, value_name = "QUEUE|ARN")]
    dead_letter_arn: Option<String>,
    /// Header of the HTTP request, `NAME=VALUE`; may be repeated
    #[arg(long = "header", value_name = "NAME=VALUE")]
    headers: Vec<String>,
    /// Query parameter of the HTTP request, `NAME=VALUE`; may be repeated
    #[arg(long = "query", value_name = "NAME=VALUE")]
    queries: Vec<String>,
    /// Value that replaces a `*` in the path of an API destination or API Gateway method; repeat for each `*`, in order
    #[arg(long = "path-value", value_name = "VALUE")]
    path_values: Vec<String>,
    /// Constant to send instead of the event: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "JSON")]
    input: Option<String>,
    /// Send only this part of the event, such as `$.detail`
    #[arg(long, value_name = "PATH", conflicts_with = "input")]
    input_path: Option<String>,
    /// Template for the payload, with `<variable>` placeholders: text, `@FILE`, or `-` for stdin
    #[arg(long, value_name = "TEMPLATE", conflicts_with_all = ["input", "input_path"])]
    input_template: Option<String>,
    /// Template variable and the event field that fills it, such as `NAME=$.detail.id`; may be repeated
    #[arg(long = "input-variable", value_name = "NAME=PATH", requires = "input_template")]
    input_variables: Vec<String>,
    /// Message group for a queue or a FIFO topic: text, or a path such as `$.detail.customer`
    #[arg(long, value_name = "GROUP")]
    message_group_id: Option<String>,
    /// Path of the partition key for a Kinesis stream, such as `$.detail.customer`
    #[arg(long, value_name = "PATH", conflicts_with = "message_group_id")]
    partition_key_path: Option<String>,
    /// Time for one call to an outside target, 100 to 60,000 milliseconds
    #[arg(long, value_name = "MS")]
    call_timeout_ms: Option<u32>,
    /// Calls to an outside target that each node has open at the same time, 1 to 128
    #[arg(long, value_name = "COUNT")]
    max_concurrent_calls: Option<u32>,
    /// Events per call, for targets that take batches
    #[arg(long, value_name = "COUNT")]
    max_batch_size: Option<u32>,
    /// Deliver the events of each ordering key one at a time, in order; stays on until `--ordered=false`
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ordered: Option<bool>,
    /// Targets: JSON, a file, or `-` for stdin. Accepts a list of targets, or the output of `target list -o json`.
    /// Target fields: Id, Arn, RoleArn, RetryPolicy, DeadLetterConfig, HttpParameters, Input, InputPath,
    /// InputTransformer, SqsParameters, KinesisParameters, CallSettings, Ordered
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "arn", "role_arn", "max_retry_attempts",
        "max_event_age_seconds", "dead_letter_arn", "headers", "queries", "path_values", "input",
        "input_path", "input_template", "message_group_id", "partition_key_path", "call_timeout_ms",
        "max_concurrent_calls", "max_batch_size", "ordered"])]
    file: Option<PathBuf>,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The rule whose targets are listed.
#[derive(Debug, Args)]
pub struct List {
    /// Name of the rule
    #[arg(long, value_name = "NAME")]
    rule: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The targets to remove.
#[derive(Debug, Args)]
pub struct Remove {
    /// Name of the rule
    #[arg(long, value_name = "NAME")]
    rule: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    /// Id of a target; may be repeated
    #[arg(long = "id", value_name = "ID", required = true)]
    ids: Vec<String>,
    /// Remove the targets even if a service manages the rule
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The target to look for.
#[derive(Debug, Args)]
pub struct Rules {
    /// The target, as in `target put`
    #[arg(long, value_name = "TARGET|ARN")]
    arn: String,
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    #[command(flatten)]
    reading: ReadArgs,
}

impl Put {
    /// Builds the request's targets. Omitted settings stay unset, so that the cluster's defaults apply.
    fn targets(&self, inputs: &mut Inputs) -> Result<Vec<Target>, Error> {
        if let Some(path) = &self.file {
            return bascule_plan::target::read(inputs, path);
        }
        let retry_policy = match (self.max_retry_attempts, self.max_event_age_seconds) {
            (None, None) => None,
            (attempts, age) => Some(RetryPolicy { maximum_retry_attempts: attempts, maximum_event_age_seconds: age }),
        };
        let http = HttpParameters {
            header_parameters: parse_pairs("--header", &self.headers)?,
            query_string_parameters: parse_pairs("--query", &self.queries)?,
            path_parameter_values: self.path_values.clone(),
        };
        let calls = CallSettings {
            timeout_ms: self.call_timeout_ms,
            max_concurrent_calls: self.max_concurrent_calls,
            max_batch_size: self.max_batch_size,
        };
        Ok(vec![Target {
            id: self.id.clone().unwrap_or_default(),
            arn: self.arn.clone().unwrap_or_default(),
            role_arn: self.role_arn.clone(),
            retry_policy,
            dead_letter_config: self.dead_letter_arn.clone().map(|arn| DeadLetterConfig { arn }),
            http_parameters: Some(http).filter(|http| *http != HttpParameters::default()),
            input: self.input.as_ref().map(|value| inputs.document("--input", value)).transpose()?,
            input_path: self.input_path.clone(),
            input_transformer: self.transformer(inputs)?,
            sqs_parameters: self.message_group_id.clone().map(|message_group_id| SqsParameters { message_group_id }),
            kinesis_parameters: self
                .partition_key_path
                .clone()
                .map(|partition_key_path| KinesisParameters { partition_key_path }),
            ordered: self.ordered,
            call_settings: Some(calls).filter(|calls| *calls != CallSettings::default()),
            ..Target::default()
        }])
    }
}

impl Put {
    fn transformer(&self, inputs: &mut Inputs) -> Result<Option<InputTransformer>, Error> {
        let Some(template) = &self.input_template else { return Ok(None) };
        Ok(Some(InputTransformer {
            input_paths_map: parse_pairs("--input-variable", &self.input_variables)?,
            input_template: inputs.free_text("--input-template", template)?,
        }))
    }
}

/// A file may have names wherever the flags may.
async fn resolve_names(targets: &mut [Target], client: &ApiClient) -> Result<(), Error> {
    let mut resolver = Resolver::new(client);
    for target in targets {
        target.arn = resolver.resolve("Arn", &accepted::TARGET, &target.arn).await?;
        target.role_arn = resolver.resolve("RoleArn", &accepted::ROLE, &target.role_arn).await?;
        if let Some(queue) = &mut target.dead_letter_config {
            queue.arn = resolver.resolve("DeadLetterConfig.Arn", &accepted::QUEUE, &queue.arn).await?;
        }
    }
    Ok(())
}

async fn put(put: Put, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let mut targets = put.targets(&mut ctx.inputs)?;
    let secrets = put.signing_secret_file.iter().map(|file| ctx.inputs.credential("--signing-secret-file", file));
    let secrets = secrets.collect::<Result<Vec<_>, _>>()?;
    let ids: Vec<String> = targets.iter().map(|target| target.id.clone()).collect();
    let client = ctx.connector.connect().await?;
    if put.file.is_some() {
        Box::pin(resolve_names(&mut targets, &client)).await?;
    }
    let request = PutTargetsRequest {
        rule: put.rule,
        event_bus_name: put.bus,
        targets,
        request_id: client.request_id(put.writing.request_id.as_ref())?,
        validate_only: put.writing.validate_only,
    };
    let (response, created) = match (put.url.map(|url| Webhook { url, secrets }), put.create_role) {
        (None, false) => (client.write(request).await?, Vec::new()),
        (webhook, creates_role) => Box::pin(prerequisites::put(&client, request, webhook, creates_role)).await?,
    };
    let mut view =
        target::outcome(&ids, &response.failed_entries, &done(&put.writing, "written"), response.control_index);
    created.into_iter().for_each(|line| view.add(OutputBlock::Line(line)));
    Ok(CliOutcome::of_entries(view, response.failed_entries.len()).with_warnings(&response.warnings))
}

async fn remove(remove: Remove, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let request = RemoveTargetsRequest {
        rule: remove.rule,
        event_bus_name: remove.bus,
        ids: remove.ids.clone(),
        force: remove.force,
        request_id: client.request_id(remove.writing.request_id.as_ref())?,
        validate_only: remove.writing.validate_only,
    };
    let response = client.write(request).await?;
    let done = done(&remove.writing, "removed");
    let view = target::outcome(&remove.ids, &response.failed_entries, &done, response.control_index);
    Ok(CliOutcome::of_entries(view, response.failed_entries.len()).with_warnings(&response.warnings))
}

/// Prefixes `word` with "would be" for a validate-only call.
fn done(writing: &WriteArgs, word: &str) -> String {
    match writing.validate_only {
        true => format!("would be {word}"),
        false => word.to_owned(),
    }
}

async fn list(list: List, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let all = all_pages(|page_token| {
        let request = ListTargetsByRuleRequest {
            rule: list.rule.clone(),
            event_bus_name: list.bus.clone(),
            omit_retry_defaults: false,
            allow_stale: list.reading.allow_stale,
            page_size: PAGE_MAX_COUNT,
            page_token,
        };
        let page = client.read(request);
        async move { page.await.map(|page| (page.targets, page.next_page_token)) }
    })
    .await?;
    Ok(CliOutcome::done(target::list(&all)))
}

async fn rules(rules: Rules, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let request = ListRuleNamesByTargetRequest {
        target_arn: rules.arn,
        event_bus_name: rules.bus,
        allow_stale: rules.reading.allow_stale,
        page_size: PAGE_MAX_COUNT,
        page_token: String::new(),
    };
    let all = all_pages(|page_token| {
        let page = client.read(ListRuleNamesByTargetRequest { page_token, ..request.clone() });
        async move { page.await.map(|page| (page.rule_names, page.next_page_token)) }
    })
    .await?;
    Ok(CliOutcome::done(target::rule_names(&all)))
}
