//! `bascule plan`, `apply` and `export`: synchronize a cluster with a folder of YAML files.
//!
//! In: the folder, the cluster's resources, and the secrets that the folder refers to.
//! Out: the steps and their results, or exported files.
//! Never: makes a change before all files and secrets are read, or deletes without `--prune`.

use std::path::PathBuf;

use bascule_api::reasons::Reason;
use bascule_api::v1::Warning;
use clap::Args;

use crate::error::Error;
use crate::explain::{Exit, explain};
use crate::folder::cluster::Cluster;
use crate::folder::differ::{Action, Manner, Plan as Steps, Step, Thing, plan};
use crate::folder::document::Queue;
use crate::folder::listing::Listing;
use crate::folder::live::Live;
use crate::folder::missing::After;
use crate::folder::secret::Secrets;
use crate::folder::step::{Mode, take};
use crate::folder::{Over, Setup, ids, live, report};
use crate::inputs::{self, pattern};
use crate::link::Link;
use crate::output::folder::{Fate, exported, steps};
use crate::output::visible;
use crate::verbs::{Desk, Outcome, follow};

/// The `--detailed-exitcode` result for a plan with changes, following the convention of similar tools.
const SOMETHING_TO_DO: Exit = Exit::Usage;

/// The options of `bascule plan`.
#[derive(Debug, Args)]
pub struct Plan {
    #[command(flatten)]
    given: Given,
    /// Exit with 0 if there are no changes, 2 if there are changes, and 1 on any error
    #[arg(long)]
    detailed_exitcode: bool,
}

/// The options of `bascule apply`.
#[derive(Debug, Args)]
pub struct Apply {
    #[command(flatten)]
    given: Given,
}

/// The options shared by `plan` and `apply`.
#[derive(Debug, Args)]
pub struct Given {
    /// Folder with `.yaml` files, as `bascule export` writes them
    dir: PathBuf,
    /// Delete resources that exist in the cluster but not in the folder
    #[arg(long)]
    prune: bool,
    /// Rewrite the secrets of all connections; needed after a secret changes, because stored secrets cannot be compared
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

impl Given {
    /// Reads the cluster and returns the plan, the predicted result and the cluster handle.
    async fn steps(&self, wanted: Setup, listing: &Listing, link: Link) -> Result<(Steps, After, Cluster), Error> {
        let manner = Manner { prune: self.prune, renew_secrets: self.renew_secrets };
        let Live { setup, cluster, caller, .. } = live::read(link, Some(&wanted)).await?;
        let wanted = wanted.written(&cluster.ids);
        let plan = plan(&wanted, &setup, manner)?;
        if plan.steps.iter().any(|step| step.action == Action::Delete) {
            listing.check_prune()?;
        }
        caller.map_or(Ok(()), |caller| caller.check(&plan))?;
        let after = After::of(&wanted, &setup, self.prune, cluster.home.clone());
        Ok((plan, after, cluster))
    }
}

/// Shows what `apply` would do.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn show(given: Plan, desk: &mut Desk) -> Result<Outcome, Error> {
    match (dry_run(&given, desk).await, given.detailed_exitcode) {
        (Ok(outcome), true) => {
            let exit = match outcome.exit {
                Exit::Done if outcome.view.is_empty_list() => Exit::Done,
                Exit::Done => SOMETHING_TO_DO,
                _ => Exit::Negative,
            };
            Ok(Outcome { exit, ..outcome })
        }
        (Err(error), true) => Ok(Outcome { exit: Exit::Negative, ..Outcome::failed(error) }),
        (ended, false) => ended,
    }
}

async fn dry_run(given: &Plan, desk: &mut Desk) -> Result<Outcome, Error> {
    // Read the folder first, so that its errors are reported even without a cluster.
    let (wanted, listing) = Setup::read(&inputs::expand_home(&given.given.dir))?;
    let link = desk.dial.link().await?;
    let (plan, after, mut cluster) = given.given.steps(wanted, &listing, link).await?;
    cluster.expect(&plan.steps)?;
    let (mut fates, mut warnings, mut exit) = (Vec::new(), Vec::new(), Exit::Done);
    for step in &plan.steps {
        let (fate, told) = rehearse(step, &plan.steps, desk, &mut cluster).await?;
        // Earlier steps may resolve "not found" and "in use" warnings, so drop those.
        let lasting = told.into_iter().filter(|it| {
            let code = Reason::from_name(&it.warning_code);
            !matches!(code, Some(Reason::ResourceNotFound | Reason::ResourceInUse))
        });
        warnings.push(after.warnings(step).into_iter().chain(lasting.map(|it| it.warning_message)).collect());
        if let Fate::Refused(_) = fate {
            exit = Exit::Refused;
        }
        fates.push(fate);
    }
    Ok(Outcome { exit, ..report_steps(&plan, &fates, warnings, &listing) })
}

/// Asks the cluster to validate a step. A step that fails only because it depends on an earlier one is reported as
/// unchecked.
async fn rehearse(
    step: &Step,
    steps: &[Step],
    desk: &mut Desk,
    cluster: &mut Cluster,
) -> Result<(Fate, Vec<Warning>), Error> {
    let needed: Vec<_> = step.needs_secrets().cloned().into_iter().collect();
    let secrets = match Secrets::find(&needed, &*desk.variable, &mut desk.inputs) {
        Ok(secrets) => secrets,
        Err(error) => return Ok((Fate::Unchecked(explain(&error).why), Vec::new())),
    };
    match take(step, Mode::Validate, &secrets, cluster).await {
        Ok(warnings) => Ok((Fate::Planned, warnings)),
        Err(error) => {
            let told = explain(&error);
            let reason = error.reason();
            let waits = match step.action {
                Action::Delete => matches!(
                    reason,
                    // `InvalidState` covers attached policies and non-empty units.
                    Some(Reason::BusHasRules | Reason::RuleHasTargets | Reason::ResourceInUse | Reason::InvalidState)
                ),
                _ if needs_unit(&error, steps) => true,
                _ if needs_earlier(step, steps) => true,
                _ => reason == Some(Reason::ResourceNotFound) && steps.iter().any(|it| it.action == Action::Create),
            };
            match told.exit {
                _ if waits => {
                    Ok((Fate::Unchecked("not validated yet: depends on earlier steps".to_owned()), Vec::new()))
                }
                Exit::Refused => Ok((Fate::Refused(why(&error)), Vec::new())),
                _ => Err(error),
            }
        }
    }
}

/// Whether validation depends on an earlier step: a queue whose dead-letter queue is new, or a target whose role is new
/// or changed.
fn needs_earlier(step: &Step, steps: &[Step]) -> bool {
    match &step.thing {
        Thing::Queue(Queue { redrive_policy: Some(redrive), .. }) => {
            let name = redrive.dead_letter_target_arn.rsplit(':').next().unwrap_or_default();
            let is_it = |other: &Step| matches!(&other.thing, Thing::Queue(queue) if queue.name == name);
            steps.iter().any(|other| other.action == Action::Create && is_it(other))
        }
        Thing::Target(_, _, target) => {
            let name = target.role_arn().rsplit('/').next().unwrap_or_default();
            steps.iter().any(|other| matches!(&other.thing, Thing::Role(role) if role.wanted.role_name == name))
        }
        _ => false,
    }
}

/// Whether the error is an unresolved placeholder for a unit that the plan creates.
fn needs_unit(error: &Error, steps: &[Step]) -> bool {
    let Error::IdUnknown { word } = error else { return false };
    let path = ids::unit_path(word);
    steps.iter().any(|step| matches!(&step.thing, Thing::Unit(_)) && Some(step.thing.name().as_str()) == path)
}

fn why(error: &Error) -> String {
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
pub async fn apply(apply: Apply, desk: &mut Desk) -> Result<Outcome, Error> {
    let (wanted, listing) = Setup::read(&inputs::expand_home(&apply.given.dir))?;
    let link = desk.dial.link().await?;
    let (plan, _, mut cluster) = apply.given.steps(wanted, &listing, link).await?;
    let needed: Vec<_> = plan.steps.iter().filter_map(Step::needs_secrets).cloned().collect();
    let secrets = Secrets::find(&needed, &*desk.variable, &mut desk.inputs)?;
    let (mut fates, mut warnings, mut trouble) = (Vec::new(), Vec::new(), None);
    for (at, step) in plan.steps.iter().enumerate() {
        match take(step, Mode::Apply, &secrets, &mut cluster).await {
            Ok(told) => {
                warnings.push(told.into_iter().map(|it| it.warning_message).collect());
                let name = visible(&step.thing.name());
                let text = format!("{}/{} {} {} `{name}`", at + 1, plan.steps.len(), done(step), step.thing.kind());
                follow::show(&mut desk.aside, format!("{text}\n").as_bytes()).await?;
                fates.push(Fate::Done);
            }
            Err(error) => {
                fates.push(Fate::Refused(why(&error)));
                trouble = Some(error);
                break;
            }
        }
    }
    fates.resize(plan.steps.len(), Fate::NotDone);
    let exit = trouble.as_ref().map_or(Exit::Done, |error| explain(error).exit);
    Ok(Outcome { exit, trouble, ..report_steps(&plan, &fates, warnings, &listing) })
}

/// Reports the steps, with warnings about their patterns and about skipped files.
fn report_steps(plan: &Steps, fates: &[Fate], mut warnings: Vec<Vec<String>>, listing: &Listing) -> Outcome {
    for (step, warnings) in plan.steps.iter().zip(&mut warnings) {
        if let (Thing::Rule(_, rule), Action::Create | Action::Update) = (&step.thing, step.action) {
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
    Outcome::done(steps(plan, fates, &warnings)).with_warnings(&skipped.collect::<Vec<_>>())
}

fn done(step: &Step) -> &'static str {
    match step.action {
        Action::Create => "created",
        Action::Update => "changed",
        Action::Delete => "deleted",
    }
}

/// Exports the cluster's resources to a folder.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn export(export: Export, desk: &mut Desk) -> Result<Outcome, Error> {
    let link = desk.dial.link().await?;
    let Live { setup, left_out, .. } = live::read(link, None).await?;
    let over = if export.overwrite { Over::Anything } else { Over::OwnFiles };
    let paths = setup.write(&inputs::expand_home(&export.dir), over)?;
    Ok(Outcome::done(report::added(exported(&setup, &paths), &setup, &left_out)))
}

#[cfg(test)]
mod tests;
