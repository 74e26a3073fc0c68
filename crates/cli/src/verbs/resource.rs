//! Runs the create, list, describe, update and delete commands of any resource type.
//!
//! In: a type, and any message with the values for its request.
//! Out: the outcome to print, and the response.
//! Never: contains code specific to one resource type.

use bascule_api::fields::Fields;
use bascule_api::json::{ContractMessage, Style};
use bascule_api::v1::{PolicyWarning, Warning};
use bascule_cli_io::client::operation::Operation;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::pattern;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{self, Column, CommandOutput, OutputBlock};
use bascule_pattern::lint::Code;
use bascule_plan::resource_type::{ResourceType, warning};

use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message};

pub mod flags;
mod macros;
pub mod rows;

pub(super) use macros::{commands, set_field};
pub use rows::{one, report};

/// The result of a command, and the response for callers that add to it.
pub struct Reply {
    /// What to print.
    pub outcome: CliOutcome,
    response: Fields,
}

impl Reply {
    /// Adds to the outcome what only the type knows how to show.
    #[must_use]
    pub fn map<M: ContractMessage>(self, add: impl FnOnce(CliOutcome, &M) -> CliOutcome) -> Self {
        Self { outcome: add(self.outcome, &self.response.message()), response: self.response }
    }
}

fn record(message: &Fields) -> Record {
    message.to_json(Style::ANSWER).into()
}

/// Creates a resource. `command` is the type's command, such as `service-destination`, for the hint on how to undo it.
///
/// # Errors
/// Fails if the API call fails.
pub async fn create(
    kind: &ResourceType,
    command: &str,
    request: Fields,
    writing: &WriteArgs,
    ctx: &CliContext,
) -> Result<Reply, Error> {
    let client = ctx.connector.connect().await?;
    let operation = &kind.operations.create;
    let response = operation.write(&client, &request, writing).await?;
    let resource = written(operation, &response, writing)?;
    // The cluster may have chosen the name.
    let named = resource.as_ref().filter(|_| request.text("name").is_empty()).unwrap_or(&request);
    let mut undo = format!("bascule {command} delete {}", named.text("name"));
    if let Some((parent, field)) = kind.parent {
        undo += &format!(" --{} {}", parent.noun.rsplit(' ').next().unwrap_or_default(), request.text(field));
    }
    let text = change_message(writing, kind.noun, &kind.name_in(named), "created");
    let outcome = changed(text, resource.as_ref(), &request, &response).with_undo(writing, undo);
    Ok(Reply { outcome, response })
}

/// Updates a resource.
///
/// # Errors
/// Fails if the API call fails.
pub async fn update(
    kind: &ResourceType,
    request: Fields,
    writing: &WriteArgs,
    ctx: &CliContext,
) -> Result<Reply, Error> {
    change(kind, &kind.operations.update, "changed", request, writing, ctx).await
}

/// Makes any change whose response starts with the resource. `done` ends the message, as in "webhook `w` paused".
///
/// # Errors
/// Fails if the API call fails.
pub async fn change(
    kind: &ResourceType,
    operation: &Operation,
    done: &str,
    request: Fields,
    writing: &WriteArgs,
    ctx: &CliContext,
) -> Result<Reply, Error> {
    let client = ctx.connector.connect().await?;
    let response = operation.write(&client, &request, writing).await?;
    let resource = written(operation, &response, writing)?;
    let text = change_message(writing, kind.noun, &kind.name_in(&request), done);
    Ok(Reply { outcome: changed(text, resource.as_ref(), &request, &response), response })
}

/// Deletes the resource that `key` names; see [`ResourceType::key`].
///
/// # Errors
/// Fails if the API call fails.
pub async fn delete(
    kind: &ResourceType,
    key: Fields,
    writing: &WriteArgs,
    ctx: &CliContext,
) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let response = kind.operations.delete.write(&client, &key, writing).await?;
    Ok(changed(change_message(writing, kind.noun, &kind.name_in(&key), "deleted"), None, &key, &response))
}

/// Shows a resource.
///
/// # Errors
/// Fails if the API call fails.
pub async fn describe(
    kind: &ResourceType,
    request: Fields,
    reading: ReadArgs,
    ctx: &CliContext,
) -> Result<Reply, Error> {
    let client = ctx.connector.connect().await?;
    let operation = &kind.operations.describe;
    let response = operation.read(&client, &request, reading.allow_stale).await?;
    Ok(Reply { outcome: CliOutcome::done(CommandOutput::one(record(&operation.resource(&response)?))), response })
}

/// Lists resources. `wide` holds the extra columns of `-o wide`.
///
/// # Errors
/// Fails if an API call fails.
pub async fn list(
    kind: &ResourceType,
    request: Fields,
    columns: &[Column],
    wide: &[Column],
    reading: ReadArgs,
    ctx: &CliContext,
) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let all = kind.operations.list.list(&client, &request, reading.allow_stale).await?;
    let (records, none) = (all.iter().map(record).collect(), format!("no {}", kind.plural));
    Ok(CliOutcome::done(CommandOutput::list(kind.section(), records, columns, wide, &none)))
}

/// Shows the JSON text under `key` below the other fields of a described resource, where it can be read.
pub fn with_document(mut outcome: CliOutcome, key: &str) -> CliOutcome {
    if let Some(text) = outcome.view.json.get(key).map(ToString::to_string) {
        let others = OutputBlock::Fields(outcome.view.json.clone().without(&[key]).flat());
        outcome.view.parts = vec![others, output::document::with_heading(&format!("{key}:"), &text)];
    }
    outcome
}

/// The resource in a write's response. It may be absent if the write was only validated.
fn written(operation: &Operation, response: &Fields, writing: &WriteArgs) -> Result<Option<Fields>, Error> {
    let resource = operation.resource(response);
    if writing.validate_only { Ok(resource.ok()) } else { resource.map(Some) }
}

/// Reports a change with its warnings, and with the secrets that the cluster generated for it.
fn changed(text: String, resource: Option<&Fields>, request: &Fields, response: &Fields) -> CliOutcome {
    let mut json = resource.map(record).unwrap_or_default();
    let mut lines = Vec::new();
    for member in response.members().into_iter().filter(|it| it.is_secret) {
        for secret in response.messages_in(member.field).iter().map(|it| it.text("value")).filter(|it| !it.is_empty()) {
            lines.push(format!("{} (shown only once): {secret}", member.name));
            json = json.secret(member.name, secret);
        }
    }
    let mut outcome = CliOutcome::changed(text, json, response.control_index());
    outcome.view.parts.extend(lines.into_iter().map(OutputBlock::Line));
    let (of_cluster, of_policy) = output::warning::in_response(response);
    let mut warnings = pattern::warnings(&request.text("event_pattern"));
    let filters = request.messages_in("filter_criteria").into_iter().flat_map(|it| it.messages_in("filters"));
    warnings.extend(filters.flat_map(|filter| filter_warnings(&filter.text("pattern"))));
    warnings.extend(of_cluster.into_iter().chain(of_policy.into_iter().map(about_policy)));
    outcome.with_warnings(&warnings)
}

/// The record of a pipe has other fields than an event, so what no event can have is no mistake here.
fn filter_warnings(text: &str) -> Vec<Warning> {
    let about_events = [Code::MatchesNothing, Code::FieldImpossible, Code::ValueImpossible].map(Code::word);
    let mut warnings = pattern::warnings(text);
    warnings.retain(|it| !about_events.contains(&it.warning_code.as_str()));
    warnings
}

fn about_policy(it: PolicyWarning) -> Warning {
    let message = match it.value.as_str() {
        "" => format!("policy, {}: {}", it.place, it.message),
        value => format!("policy, `{value}` at {}: {}", it.place, it.message),
    };
    warning(&it.code, message)
}
