//! Validates the steps of a plan, with the cluster's dry runs and the forecast of what earlier steps change.
//!
//! In: the steps, and the secrets that can be found.
//! Out: for each step whether `apply` would get past it, and warnings.
//! Never: changes the cluster.

use bascule_api::admin::v1::{DescribeQuotasRequest, QuotaValues};
use bascule_api::iam::v1::GetPolicyRequest;
use bascule_api::reasons::Reason;
use bascule_api::v1::Warning;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::context::EnvLookup;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::{Exit, explain};
use bascule_cli_io::inputs::Inputs;

use crate::Setup;
use crate::catalog::RESOURCE_TYPES;
use crate::cluster::ApplyContext;
use crate::current::sections::is_unknown_operation;
use crate::forecast::Forecast;
use crate::output::StepResult;
use crate::plan::{ApplyStep, StepAction, StepResource};
use crate::references::{self, BUS};
use crate::resource_type::warning;
use crate::secret::Secrets;
use crate::step::{ApplyMode, DISCARDS_DATA, execute};

/// Where the secrets of the steps come from.
pub enum SecretSource<'a> {
    /// They are looked for, step by step.
    Environment(&'a EnvLookup, &'a mut Inputs),
    /// They have been read, perhaps from a stream that cannot be read again.
    Found(&'a Secrets),
}

/// Returns the result and the warnings of each step, and marks those that discard events as weakening protection.
///
/// # Errors
/// Fails if a call fails for another reason than a refusal.
pub async fn validate(
    steps: &mut [ApplyStep],
    (wanted, live): (&Setup, &Setup),
    caller: &str,
    cluster: &mut ApplyContext,
    mut source: SecretSource<'_>,
) -> Result<(Vec<StepResult>, Vec<Vec<String>>), Error> {
    cluster.record_planned_policies(steps)?;
    let quotas = quotas(steps, live, &cluster.client).await?;
    let mut forecast = Forecast::new(wanted, live, cluster.home.clone(), caller, quotas);
    let (mut results, mut all_warnings) = (Vec::new(), Vec::new());
    let count = steps.len();
    for step in steps {
        let mut warnings = references::warnings(step, wanted, cluster.home.as_ref());
        let alone = std::slice::from_ref(&*step);
        let own;
        let mut unusable = None;
        let secrets = match &mut source {
            SecretSource::Found(secrets) => *secrets,
            SecretSource::Environment(variable, inputs) => {
                own = Secrets::find(alone, &***variable, inputs).unwrap_or_else(|error| {
                    unusable = Some(error);
                    Secrets::stand_ins(step)
                });
                &own
            }
        };
        let (result, told) = validate_step(step, &forecast, secrets, cluster).await?;
        results.push(match (result, unusable) {
            (result @ StepResult::Refused(_), _) | (result, None) => result,
            // A plan is often made where the secrets are not available.
            (_, Some(error @ (Error::SecretsMissing { .. } | Error::Unreadable { .. }))) => {
                let report = explain(&error);
                warnings.push(format!("`apply` will not start here: {}: {}", report.what, report.why));
                StepResult::Unchecked(report.why)
            }
            (_, Some(error)) => StepResult::Refused(error_summary(&error)),
        });
        if step.weakens.is_empty() && told.iter().any(|it| it.warning_code == DISCARDS_DATA) {
            step.weakens.push("discards stored events".to_owned());
        }
        // Earlier steps may resolve these warnings, but none changes a user that the plan does not know.
        let lasting = told.into_iter().filter(|it| match Reason::from_name(&it.warning_code) {
            // Other steps have the warnings of `references`.
            Some(Reason::ResourceNotFound) => {
                matches!(step.thing, StepResource::Generic(_))
                    && references::stays_missing(wanted, cluster.home.as_ref(), &it.resource_arn)
            }
            Some(Reason::ResourceInUse) => !references::is_used(live, cluster.home.as_ref(), &it.resource_arn),
            _ => true,
        });
        warnings.extend(lasting.map(|it| it.warning_message));
        if forecast.changes_own_rights(step) && count > results.len() {
            warnings.push("this may change your own permissions, so the later steps may be denied".to_owned());
        }
        all_warnings.push(warnings);
        forecast.record(step);
    }
    Ok((results, all_warnings))
}

/// Turns a refusal into `None`, for reads that the caller need not be allowed.
fn unless_refused<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(error) if explain(&error).exit == Exit::Refused => Ok(None),
        read => read.map(Some),
    }
}

async fn quotas(steps: &[ApplyStep], live: &Setup, client: &ApiClient) -> Result<QuotaValues, Error> {
    // A single step is checked by the cluster.
    if live.quotas.is_some() || steps.iter().filter(|step| step.action == StepAction::Create).count() < 2 {
        return Ok(live.quotas.unwrap_or_default());
    }
    let response = unless_refused(client.read(DescribeQuotasRequest { allow_stale: false }).await)?;
    Ok(response.and_then(|it| it.quotas).unwrap_or_default())
}

async fn validate_step(
    step: &ApplyStep,
    forecast: &Forecast<'_>,
    secrets: &Secrets,
    cluster: &mut ApplyContext,
) -> Result<(StepResult, Vec<Warning>), Error> {
    let is_denied =
        |result: &Result<_, Error>| result.as_ref().is_err_and(|it| it.reason() == Some(Reason::AccessDenied));
    let mut result = execute(step, ApplyMode::Validate, secrets, cluster).await;
    let is_whole = result.is_ok();
    if let Some(rest) = forecast.without_new_references(step).filter(|_| !is_whole && !is_denied(&result)) {
        result = execute(&rest, ApplyMode::Validate, secrets, cluster).await;
        // A policy can demand the very setting that was left out.
        if is_denied(&result) {
            result = Ok(Vec::new());
        }
    }
    let warnings = match result {
        Ok(warnings) => warnings,
        Err(error) if forecast.excuses(step, &error) => Vec::from_iter(would_discard(&error)),
        Err(error) if explain(&error).exit == Exit::Refused => {
            return Ok((StepResult::Refused(error_summary(&error)), Vec::new()));
        }
        Err(error) => return Err(error),
    };
    let obstacle = match forecast.obstacle(step) {
        None if step.action == StepAction::Delete && !is_whole => {
            unless_refused(unknown_user(&step.thing, forecast, cluster).await)?.flatten()
        }
        obstacle => obstacle,
    };
    let result = match obstacle {
        Some(why) => StepResult::Refused(why),
        None if is_whole => StepResult::Planned,
        None => StepResult::Unchecked("partly validated: depends on earlier steps".to_owned()),
    };
    Ok((result, warnings))
}

/// Returns what a deletion discards once earlier steps have deleted the users for which its dry run was refused.
fn would_discard(error: &Error) -> Option<Warning> {
    Some(warning(DISCARDS_DATA, error.refusal()?.metadata.get("would_discard")?.clone()))
}

/// Looks for users of a deleted resource in the sections that the folder does not have.
async fn unknown_user(
    thing: &StepResource,
    forecast: &Forecast<'_>,
    cluster: &ApplyContext,
) -> Result<Option<String>, Error> {
    match thing {
        StepResource::Bus(bus) => {
            for kind in RESOURCE_TYPES.iter().filter(|kind| kind.operations.create.empty().has("event_bus_arn")) {
                let all = match kind.operations.list.list(&cluster.client, &kind.key("", ""), false).await {
                    Err(error) if is_unknown_operation(&error) => continue,
                    listed => unless_refused(listed)?.unwrap_or_default(),
                };
                let users = all.iter().filter(|it| {
                    references::named(cluster.home.as_ref(), &it.text("event_bus_arn")) == Some((BUS, bus.name.clone()))
                });
                // A resource that an earlier step writes no longer names the bus, or the bus would be kept.
                let mut names = users.map(|it| it.text("name"));
                if let Some(name) = names.find(|name| !forecast.is_changed(&(kind.title, name.clone()))) {
                    return Ok(Some(format!("the {0} `{name}` still uses it; delete the {0} first", kind.noun)));
                }
            }
            Ok(None)
        }
        StepResource::Policy(it) => {
            let policy_arn = cluster.policy_arn(&it.wanted.path, &it.wanted.policy_name)?;
            let policy = cluster.client.read(GetPolicyRequest { policy_arn, allow_stale: false }).await?.policy;
            let count = policy.map_or(0, |it| it.attachment_count + it.permissions_boundary_usage_count);
            let is_used = count as usize > forecast.known_use_count(&it.wanted.policy_name);
            Ok(is_used.then(|| "a user or role that is not in the folder still uses it".to_owned()))
        }
        _ => Ok(None),
    }
}

/// Says in one line why a step failed.
pub fn error_summary(error: &Error) -> String {
    let told = explain(error);
    let more = told.violations.iter().filter(|it| !told.why.contains(&it.description));
    let more = more.map(|it| format!("`{}`: {}", it.subject, it.description));
    let all: Vec<String> = Some(told.why.clone()).filter(|why| !why.is_empty()).into_iter().chain(more).collect();
    match all.is_empty() {
        true => told.what,
        false => all.join("; "),
    }
}
