//! Creates and edits validators.

use bascule_api::status::Refusal;
use bascule_api::v1::{
    CreateValidatorRequest, DescribeValidatorRequest, UpdateValidatorRequest, ValidationMode, Validator,
};

use crate::actions::Change;
use crate::actions::choices::Choices;
use crate::actions::form::{Form, Saving};
use crate::html::links;
use crate::visit::Visit;

/// The first is what a new form offers, because it loses no event.
const MODES: [(&str, &str, i32); 4] = [
    ("warn", "is delivered, with a warning", ValidationMode::Warn as i32),
    ("quarantine", "is kept in quarantine", ValidationMode::Quarantine as i32),
    ("reject", "is rejected", ValidationMode::Reject as i32),
    ("off", "is not looked at", ValidationMode::Off as i32),
];

/// Completes the sentence "An invalid event …".
pub(crate) fn effect(mode: i32) -> &'static str {
    MODES.iter().find(|(.., value)| *value == mode).map_or("is rejected", |(_, label, _)| label)
}

pub(crate) async fn stored_validator(visit: &Visit<'_>) -> Result<Validator, Refusal> {
    let request = DescribeValidatorRequest { name: visit.param("name"), allow_stale: false };
    Ok(visit.call(request).await?.validator.unwrap_or_default())
}

pub(super) async fn put(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let saving = Saving::of(visit, "validator", validate_only);
    let stored = if saving.is_new() { Validator::default() } else { stored_validator(visit).await? };
    let (mut form, schemas) = (Form::new(visit), Choices::schemas(visit).await);
    let (name, mut event_bus_arn) = (form.name(&stored.name), stored.event_bus_arn);
    if saving.is_new() {
        let buses = Choices::buses(visit).await;
        event_bus_arn = form.pick("Bus", "bus", "", &buses);
        form.require(!event_bus_arn.is_empty(), "Pick the bus whose events it checks.");
    }
    let schema_arn = form.pick("Schema", "schema-arn", &stored.schema_arn, &schemas);
    let version = (!saving.is_new()).then_some(stored.schema_version);
    let version = form.number("Version of the schema; 0 follows the newest", "schema-version", version, "0");
    let source = form.line("Only events of this source", "source", &stored.source, "the schema's, or any");
    let detail_type = form.line("Only of this detail type", "detail-type", &stored.detail_type, "the schema's, or any");
    let mode = form.one_of("An invalid event", "mode", stored.mode, &MODES);
    let description = form.line("Description", "description", &stored.description, "");
    let save = async {
        form.check()?;
        let warning = if schema_arn.is_empty() { " Warning: without a schema, every event is invalid." } else { "" };
        let name = name.clone();
        if saving.is_new() {
            let schema_version = version.unwrap_or_default();
            let rest = CreateValidatorRequest { schema_arn, schema_version, mode, validate_only, ..Default::default() };
            visit
                .call(CreateValidatorRequest { name, description, event_bus_arn, source, detail_type, ..rest })
                .await?;
        } else {
            let request = UpdateValidatorRequest {
                name,
                description: Some(description),
                source: Some(source),
                detail_type: Some(detail_type),
                schema_arn: Some(schema_arn),
                schema_version: version,
                mode: Some(mode),
                validate_only,
                ..Default::default()
            };
            visit.call(request).await?;
        }
        Ok(format!("From then on, an invalid event {}.{warning}", effect(mode)))
    };
    let result = save.await;
    Ok(saving.change(form, ("validator", &name), result, ("/validators", links::named("/validator", &name))))
}
