//! `bascule target`: put, update, list, remove, rules, and the commands of `controls`.
//!
//! In: a target as flags, or targets as a file with EventBridge's names.
//! Out: targets, the rules that use a target, and the result of each entry.
//! Never: fills in defaults for omitted settings, or puts a parameter's value in an error.

use std::path::PathBuf;

use clap::Args;

use bascule_api::error::Error as Failure;
use bascule_api::reasons::Reason;
use bascule_api::v1::{
    ListRuleNamesByTargetRequest, ListTargetsByRuleRequest, PutTargetsRequest, PutTargetsResponse,
    RemoveTargetsRequest, Secret, Target,
};
use bascule_cli_io::client::{ApiClient, Pending, all_pages};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::Inputs;
use bascule_cli_io::limits::PAGE_MAX_COUNT;
use bascule_cli_io::output::{OutputBlock, target};

use crate::verbs::names::{Resolver, accepted};
use crate::verbs::resource::commands;
use crate::verbs::target::prerequisites::Webhook;
use crate::verbs::target::settings::Settings;
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs};

mod controls;
mod prerequisites;
mod settings;
mod update;

commands! {
    ctx;
    /// Add a target to a rule, or several with `--file`; replaces existing targets with the same id
    ///
    /// An omitted setting gets its default, except `--ordered`. To keep the other settings, use `target update`.
    Put(it: Box<Put>) => on_bus(it.bus.clone(), Box::pin(put(*it, ctx))).await;
    /// Change some settings of a target; omitted settings stay unchanged, also its URL and signing secret
    ///
    /// A header or query parameter is added, or replaces the one with its name. Any form of input replaces the earlier
    /// one. An empty `--role-arn` or `--dead-letter-arn` removes that setting; to remove others, use `target put`.
    ///
    /// The command reads the target and puts it again, so it needs `events:ListTargetsByRule` too, and overwrites a
    /// change that someone makes in between.
    Update(it: Box<update::Update>) => on_bus(it.bus.clone(), Box::pin(update::run(*it, ctx))).await;
    /// List the targets of a rule
    List(it: List) => on_bus(it.bus.clone(), Box::pin(list(it, ctx))).await;
    /// Remove targets from a rule; their pending deliveries are cancelled
    Remove(it: Remove) => on_bus(it.bus.clone(), Box::pin(remove(it, ctx))).await;
    /// List the rules of a bus that use a given target
    Rules(it: Rules) => rules(it, ctx).await;
    #[command(flatten)]
    Control(verb: controls::Verb) => on_bus(verb.bus().to_owned(), Box::pin(controls::run(verb, ctx))).await;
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
    /// The target: a queue, bus, destination or log group. A bare name means a queue; write others as `KIND/NAME`,
    /// such as `bus/orders` or `kafka/orders`. A target needs this or `--url`
    #[arg(long, value_name = "TARGET|ARN")]
    arn: Option<String>,
    /// Post events to this URL; creates a connection and an API destination for the target
    #[arg(long, conflicts_with_all = ["arn", "file", "validate_only"])]
    url: Option<String>,
    /// Sign the requests to `--url` with the secret (`whsec_…`) in this file, or `-` for stdin
    ///
    /// The signature follows Standard Webhooks. Each time you put a signed target again, give the flag again; it
    /// replaces the earlier secrets. To rotate a secret, use `target update`.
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
    #[command(flatten)]
    settings: Settings,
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
        if self.arn.is_none() && self.url.is_none() {
            return Err(Error::Name {
                flag: "--arn".to_owned(),
                problem: "a target needs `--arn` or `--url`".to_owned(),
                hint: "give one of them, or change some settings of an existing target with `bascule target update`"
                    .to_owned(),
            });
        }
        let (id, arn) = (self.id.clone().unwrap_or_default(), self.arn.clone().unwrap_or_default());
        Ok(vec![Target { id, arn, role_arn: self.role_arn.clone(), ..self.settings.target(inputs)? }])
    }
}

fn read_secrets(files: &[PathBuf], inputs: &mut Inputs) -> Result<Vec<Secret>, Error> {
    files.iter().map(|file| inputs.credential("--signing-secret-file", file)).collect()
}

/// The cluster does not say on which bus it has looked for a rule, and a forgotten `--bus` is the usual cause.
async fn on_bus(bus: String, command: Pending<'_, CliOutcome>) -> Result<CliOutcome, Error> {
    let mut ended = command.await;
    if let Err(Error::Call(failed)) = &mut ended
        && let Failure::Refused(refusal) = &mut failed.source
        && refusal.reason == Reason::ResourceNotFound
        && refusal.resource.as_ref().is_some_and(|it| it.kind == "rule")
    {
        refusal.message = format!("{} on bus `{bus}`", refusal.message);
    }
    ended
}

/// Reads a target as it was put, without the defaults of its retry policy.
async fn stored(client: &ApiClient, rule: &str, bus: &str, id: &str) -> Result<Option<Target>, Error> {
    let request = ListTargetsByRuleRequest {
        rule: rule.to_owned(),
        event_bus_name: bus.to_owned(),
        omit_retry_defaults: true,
        page_size: PAGE_MAX_COUNT,
        ..Default::default()
    };
    let all = all_pages(|page_token| {
        let page = client.read(ListTargetsByRuleRequest { page_token, ..request.clone() });
        async move { page.await.map(|page| (page.targets, page.next_page_token)) }
    });
    Ok(all.await?.into_iter().find(|target| target.id == id))
}

/// A file may have names wherever the flags may.
async fn resolve_names(targets: &mut [Target], resolver: &mut Resolver<'_>) -> Result<(), Error> {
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
    let secrets = read_secrets(&put.signing_secret_file, &mut ctx.inputs)?;
    let ids: Vec<String> = targets.iter().map(|target| target.id.clone()).collect();
    let client = ctx.connector.connect().await?;
    let mut resolver = Resolver::new(&client);
    if put.file.is_some() {
        Box::pin(resolve_names(&mut targets, &mut resolver)).await?;
    }
    let request = PutTargetsRequest {
        rule: put.rule,
        event_bus_name: put.bus,
        targets,
        request_id: client.request_id(put.writing.request_id.as_ref())?,
        validate_only: put.writing.validate_only,
    };
    let webhook = put.url.map(|url| Webhook { url: Some(url), secrets, is_update: false });
    let (response, created) = match (webhook, put.create_role) {
        (None, false) => (client.write(request).await?, Vec::new()),
        (webhook, creates_role) => Box::pin(prerequisites::put(&client, request, webhook, creates_role)).await?,
    };
    let mut outcome = written(&ids, &done(&put.writing, "written"), &response, created);
    let corrections = Box::pin(resolver.corrections(Ok(&outcome))).await;
    corrections.into_iter().for_each(|it| outcome.view.add(OutputBlock::Line(it.hint)));
    Ok(outcome)
}

fn written(ids: &[String], done: &str, response: &PutTargetsResponse, lines: Vec<String>) -> CliOutcome {
    let mut view = target::outcome(ids, &response.failed_entries, done, response.control_index);
    lines.into_iter().for_each(|line| view.add(OutputBlock::Line(line)));
    CliOutcome::of_entries(view, response.failed_entries.len()).with_warnings(&response.warnings)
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
