//! `bascule plan`, `apply` and `export`: synchronize a cluster with a folder of YAML files.
//!
//! In: the folder, the cluster's resources, and the secrets that the folder refers to.
//! Out: the steps and their results, or exported files.
//! Never: makes a change before all files and secrets are read, or deletes without `--prune`.

use std::path::PathBuf;

use bascule_api::reasons::Reason;
use bascule_api::v1::Warning;
use clap::Args;

use crate::client::ApiClient;
use crate::error::Error;
use crate::explain::{Exit, explain};
use crate::folder::cluster::ApplyContext;
use crate::folder::current::CurrentSetup;
use crate::folder::dangling_references::PredictedState;
use crate::folder::document::QueueDocument;
use crate::folder::listing::Listing;
use crate::folder::plan::{ApplyPlan as Steps, ApplyStep, PlanOptions, StepAction, StepResource, plan};
use crate::folder::secret::Secrets;
use crate::folder::step::{ApplyMode, execute};
use crate::folder::{OverwriteMode, Setup, current, ids, report};
use crate::inputs::{self, pattern};
use crate::output::escape_controls;
use crate::output::folder::{StepResult, exported, steps};
use crate::verbs::{CliContext, CliOutcome, streaming};

/// The `--detailed-exitcode` result for a plan with changes, following the convention of similar tools.
const HAS_CHANGES: Exit = Exit::Usage;

/// The options of `bascule plan`.
#[derive(Debug, Args)]
pub struct PlanArgs {
    #[command(flatten)]
    given: FolderArgs,
    /// Exit with 0 if there are no changes, 2 if there are changes, and 1 on any error
    #[arg(long)]
    detailed_exitcode: bool,
}

/// The options of `bascule apply`.
#[derive(Debug, Args)]
pub struct Apply {
    #[command(flatten)]
    given: FolderArgs,
}

/// The options shared by `plan` and `apply`.
#[derive(Debug, Args)]
pub struct FolderArgs {
    /// Folder of `.yaml` files in the format written by `bascule export`
    dir: PathBuf,
    /// Delete resources that exist in the cluster but not in the folder
    #[arg(long)]
    prune: bool,
    /// Rewrite the secrets of all connections. Use this after changing a secret, because such changes cannot be
    /// detected
    #[arg(long)]
    renew_secrets: bool,
}

/// The options of `bascule export`.
#[derive(Debug, Args)]
pub struct Export {
    /// Output folder, created if missing; files from an earlier export are replaced
    dir: PathBuf,
    /// Also replace files that were not written by an export
    #[arg(long)]
    overwrite: bool,
}

impl FolderArgs {
    /// Reads the cluster and returns the plan, the predicted result and the cluster handle.
    async fn steps(
        &self,
        wanted: Setup,
        listing: &Listing,
        client: ApiClient,
    ) -> Result<(Steps, PredictedState, ApplyContext), Error> {
        let options = PlanOptions { prune: self.prune, renew_secrets: self.renew_secrets };
        let CurrentSetup { setup, cluster, caller, .. } = current::read(client, Some(&wanted)).await?;
        let wanted = wanted.with_placeholders(&cluster.ids);
        let plan = plan(&wanted, &setup, options)?;
        if plan.steps.iter().any(|step| step.action == StepAction::Delete) {
            listing.check_prune()?;
        }
        caller.map_or(Ok(()), |caller| caller.check(&plan))?;
        let after = PredictedState::of(&wanted, &setup, self.prune, cluster.home.clone());
        Ok((plan, after, cluster))
    }
}

/// Shows what `apply` would do.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn show(given: PlanArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match (dry_run(&given, ctx).await, given.detailed_exitcode) {
        (Ok(outcome), true) => {
            let exit = match outcome.exit {
                Exit::Done if outcome.view.is_empty_list() => Exit::Done,
                Exit::Done => HAS_CHANGES,
                _ => Exit::Negative,
            };
            Ok(CliOutcome { exit, ..outcome })
        }
        (Err(error), true) => Ok(CliOutcome { exit: Exit::Negative, ..CliOutcome::failed(error) }),
        (ended, false) => ended,
    }
}

async fn dry_run(given: &PlanArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    // Read the folder first, so that its errors are reported even without a cluster.
    let (wanted, listing) = Setup::read(&inputs::expand_home(&given.given.dir))?;
    let client = ctx.connector.connect().await?;
    let (plan, after, mut cluster) = given.given.steps(wanted, &listing, client).await?;
    cluster.record_planned_policies(&plan.steps)?;
    let (mut statuses, mut warnings, mut exit) = (Vec::new(), Vec::new(), Exit::Done);
    for step in &plan.steps {
        let (status, told) = validate_step(step, &plan.steps, ctx, &mut cluster).await?;
        // Earlier steps may resolve "not found" and "in use" warnings, so drop those.
        let lasting = told.into_iter().filter(|it| {
            let code = Reason::from_name(&it.warning_code);
            !matches!(code, Some(Reason::ResourceNotFound | Reason::ResourceInUse))
        });
        warnings.push(after.warnings(step).into_iter().chain(lasting.map(|it| it.warning_message)).collect());
        if let StepResult::Refused(_) = status {
            exit = Exit::Refused;
        }
        statuses.push(status);
    }
    Ok(CliOutcome { exit, ..report_steps(&plan, &statuses, warnings, &listing) })
}

/// Asks the cluster to validate a step. A step that fails only because it depends on an earlier one is reported as
/// unchecked.
async fn validate_step(
    step: &ApplyStep,
    steps: &[ApplyStep],
    ctx: &mut CliContext,
    cluster: &mut ApplyContext,
) -> Result<(StepResult, Vec<Warning>), Error> {
    let needed: Vec<_> = step.needs_secrets().cloned().into_iter().collect();
    let secrets = match Secrets::find(&needed, &*ctx.variable, &mut ctx.inputs) {
        Ok(secrets) => secrets,
        Err(error) => return Ok((StepResult::Unchecked(explain(&error).why), Vec::new())),
    };
    match execute(step, ApplyMode::Validate, &secrets, cluster).await {
        Ok(warnings) => Ok((StepResult::Planned, warnings)),
        Err(error) => {
            let told = explain(&error);
            let reason = error.reason();
            let waits = match step.action {
                StepAction::Delete => matches!(
                    reason,
                    // `InvalidState` covers attached policies and non-empty units.
                    Some(Reason::BusHasRules | Reason::RuleHasTargets | Reason::ResourceInUse | Reason::InvalidState)
                ),
                _ if needs_unit(&error, steps) => true,
                _ if needs_earlier(step, steps) => true,
                _ => reason == Some(Reason::ResourceNotFound) && steps.iter().any(|it| it.action == StepAction::Create),
            };
            match told.exit {
                _ if waits => {
                    Ok((StepResult::Unchecked("not validated yet: depends on earlier steps".to_owned()), Vec::new()))
                }
                Exit::Refused => Ok((StepResult::Refused(error_summary(&error)), Vec::new())),
                _ => Err(error),
            }
        }
    }
}

/// Whether the step can be validated only after an earlier step has run. This applies to a queue with a new dead-letter
/// queue, and to a target with a new or changed role.
fn needs_earlier(step: &ApplyStep, steps: &[ApplyStep]) -> bool {
    match &step.thing {
        StepResource::Queue(QueueDocument { redrive_policy: Some(redrive), .. }) => {
            let name = redrive.dead_letter_target_arn.rsplit(':').next().unwrap_or_default();
            let is_it = |other: &ApplyStep| matches!(&other.thing, StepResource::Queue(queue) if queue.name == name);
            steps.iter().any(|other| other.action == StepAction::Create && is_it(other))
        }
        StepResource::Target(_, _, target) => {
            let name = target.role_arn().rsplit('/').next().unwrap_or_default();
            steps.iter().any(|other| matches!(&other.thing, StepResource::Role(role) if role.wanted.role_name == name))
        }
        _ => false,
    }
}

/// Whether the error is an unresolved placeholder for a unit that the plan creates.
fn needs_unit(error: &Error, steps: &[ApplyStep]) -> bool {
    let Error::IdUnknown { word } = error else { return false };
    let path = ids::unit_path(word);
    steps.iter().any(|step| matches!(&step.thing, StepResource::Unit(_)) && Some(step.thing.name().as_str()) == path)
}

fn error_summary(error: &Error) -> String {
    let told = explain(error);
    let more = told.violations.iter().filter(|it| !told.why.contains(&it.description));
    let more = more.map(|it| format!("`{}`: {}", it.subject, it.description));
    let all: Vec<String> = Some(told.why.clone()).filter(|why| !why.is_empty()).into_iter().chain(more).collect();
    match all.is_empty() {
        true => told.what,
        false => all.join("; "),
    }
}

/// Applies the folder to the cluster.
///
/// # Errors
/// Fails if planning fails or a secret is missing. An error in a step is returned in the outcome, with the completed
/// steps.
pub async fn apply(apply: Apply, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let (wanted, listing) = Setup::read(&inputs::expand_home(&apply.given.dir))?;
    let client = ctx.connector.connect().await?;
    let (plan, _, mut cluster) = apply.given.steps(wanted, &listing, client).await?;
    let needed: Vec<_> = plan.steps.iter().filter_map(ApplyStep::needs_secrets).cloned().collect();
    let secrets = Secrets::find(&needed, &*ctx.variable, &mut ctx.inputs)?;
    let (mut statuses, mut warnings, mut stop_error) = (Vec::new(), Vec::new(), None);
    for (at, step) in plan.steps.iter().enumerate() {
        match execute(step, ApplyMode::Apply, &secrets, &mut cluster).await {
            Ok(told) => {
                warnings.push(told.into_iter().map(|it| it.warning_message).collect());
                let name = escape_controls(&step.thing.name());
                let text = format!("{}/{} {} {} `{name}`", at + 1, plan.steps.len(), done(step), step.thing.kind());
                streaming::write_flushed(&mut ctx.stderr, format!("{text}\n").as_bytes()).await?;
                statuses.push(StepResult::Done);
            }
            Err(error) => {
                statuses.push(StepResult::Refused(error_summary(&error)));
                stop_error = Some(error);
                break;
            }
        }
    }
    statuses.resize(plan.steps.len(), StepResult::NotDone);
    let exit = stop_error.as_ref().map_or(Exit::Done, |error| explain(error).exit);
    Ok(CliOutcome { exit, stop_error, ..report_steps(&plan, &statuses, warnings, &listing) })
}

/// Reports the steps, with warnings about their patterns and about skipped files.
fn report_steps(
    plan: &Steps,
    statuses: &[StepResult],
    mut warnings: Vec<Vec<String>>,
    listing: &Listing,
) -> CliOutcome {
    for (step, warnings) in plan.steps.iter().zip(&mut warnings) {
        if let (StepResource::Rule(_, rule), StepAction::Create | StepAction::Update) = (&step.thing, step.action) {
            let found = rule.event_pattern.iter().flat_map(|text| pattern::warnings(&text.0));
            warnings.extend(found.map(|it| it.warning_message));
        }
    }
    let skipped = listing.skipped.iter().map(|path| Warning {
        warning_code: "FILE_IGNORED".to_owned(),
        warning_message: format!(
            "ignored `{}`: only `.yaml` and `.yml` files are read, and links to folders are not followed",
            path.display()
        ),
        ..Warning::default()
    });
    CliOutcome::done(steps(plan, statuses, &warnings)).with_warnings(&skipped.collect::<Vec<_>>())
}

fn done(step: &ApplyStep) -> &'static str {
    match step.action {
        StepAction::Create => "created",
        StepAction::Update => "changed",
        StepAction::Delete => "deleted",
    }
}

/// Exports the cluster's resources to a folder.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn export(export: Export, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let CurrentSetup { setup, left_out, .. } = current::read(client, None).await?;
    let over = if export.overwrite { OverwriteMode::Anything } else { OverwriteMode::OwnFiles };
    let paths = setup.write(&inputs::expand_home(&export.dir), over)?;
    Ok(CliOutcome::done(report::with_summary(exported(&setup, &paths), &setup, &left_out)))
}

#[cfg(test)]
mod tests;
