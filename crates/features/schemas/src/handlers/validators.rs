//! Validators, which check some of a bus's events against a schema. `routing::validation` applies them.

use serde_json::Value;

use bascule_api::status::Refusal;
use bascule_api::v1::{
    CreateValidatorRequest, DeleteValidatorRequest, DescribeValidatorRequest, ListValidatorsRequest,
    UpdateValidatorRequest, ValidationMode, Validator,
};
use bascule_handlers::resource_handlers;
use bascule_handlers::resources::ResourceDefinition;
use bascule_handlers::resources::definition::Draft;
use bascule_ingress::errors;
use bascule_model::arn::Arn;
use bascule_model::cause::Cause;
use bascule_model::fault::Fault;
use bascule_model::limits::{ACCOUNT_VALIDATORS_LIMIT_COUNT, DETAIL_TYPE_LIMIT_CHARS, Quotas};
use bascule_model::name::AccountId;
use bascule_permissions::operation::Operation;
use bascule_permissions::resources::{Needs, Permission, Reference};
use bascule_routing::validation::deleted_schema;
use bascule_statemachine::codec::control::schemas::SCHEMA_KIND;
use bascule_statemachine::control::archive::BUS_KIND;
use bascule_statemachine::level::resources::{ResourceLevels, VALIDATOR};
use bascule_view::validators::spec::ANY;
use bascule_view::{Resource, SchemaVersion, View};

use crate::Handlers;

const SOURCE_LIMIT_CHARS: usize = 256;

/// The resource kind for validators.
pub(crate) struct Validators;

impl ResourceDefinition for Validators {
    type Create = CreateValidatorRequest;
    type Shown = Validator;

    const LEVELS: ResourceLevels = VALIDATOR;
    const NOUN: &'static str = "validator";
    const REFERENCES: &'static [Reference] = &[
        Reference::to(BUS_KIND, "event_bus_arn", Needs::Nothing),
        Reference {
            is_optional: true,
            allows_other_accounts: true,
            ..Reference::to(SCHEMA_KIND, "schema_arn", Needs::Action("schemas:DescribeSchema"))
        },
    ];

    fn check(validator: &mut CreateValidatorRequest) -> Result<(), Refusal> {
        match ValidationMode::try_from(validator.mode) {
            Ok(ValidationMode::Unspecified) => validator.set_mode(ValidationMode::Reject),
            Ok(_) => {}
            Err(_) => {
                let reason = "it must be OFF, WARN, REJECT or QUARANTINE";
                return Err(errors::field("Mode", reason, &validator.mode.to_string()));
            }
        }
        if validator.schema_arn.is_empty() && validator.schema_version > 0 {
            let version = validator.schema_version.to_string();
            return Err(errors::field("SchemaVersion", "it must be 0 without a SchemaArn", &version));
        }
        Ok(())
    }

    async fn prepare(draft: &mut Draft<'_, CreateValidatorRequest>) -> Result<(), Refusal> {
        let validator = &mut draft.resource;
        let bus = Arn::parse("EventBusArn", &validator.event_bus_arn).ok().and_then(|arn| draft.view.bus_of(&arn));
        if bus.is_some_and(|bus| bus.is_audit_bus) {
            return Err(errors::field("EventBusArn", "audit records are not validated", &validator.event_bus_arn));
        }
        let version = find_version(draft.view, draft.permit.account(), validator)?;
        let (source, detail_type) = version.map(|it| (it.source, it.detail_type)).unwrap_or_default();
        for (field, value, default, limit) in [
            ("Source", &mut validator.source, source, SOURCE_LIMIT_CHARS),
            ("DetailType", &mut validator.detail_type, detail_type, DETAIL_TYPE_LIMIT_CHARS),
        ] {
            if value.is_empty() {
                *value = if default.is_empty() { ANY.to_owned() } else { default };
            }
            Fault::check_max_chars(field, value, limit).map_err(errors::fault)?;
        }
        let [source, detail_type] = [&validator.source, &validator.detail_type].map(|it| Value::from(it.as_str()));
        draft.unique_key = format!("bus, source {source} and detail type {detail_type}");
        Ok(())
    }

    fn permissions(old: Option<&CreateValidatorRequest>, new: Option<&CreateValidatorRequest>) -> Vec<Permission> {
        let action = Operation::UpdateEventBus.action();
        let on_bus =
            |it: &CreateValidatorRequest| Permission { action, resource: it.event_bus_arn.clone(), keys: Vec::new() };
        old.or(new).map(on_bus).into_iter().collect()
    }

    fn limit(_: &Quotas) -> u32 {
        ACCOUNT_VALIDATORS_LIMIT_COUNT
    }

    fn complete(shown: &mut Validator, resource: &Resource, view: &View) {
        let Some((name, schema)) = resource.referred(SCHEMA_KIND) else { return };
        let pinned = Some(shown.schema_version).filter(|version| *version > 0);
        match view.version(schema, pinned) {
            Some(version) => shown.current_version = version.number,
            None => shown.problem = deleted_schema(name, pinned),
        }
    }
}

/// Returns the version that a validator is to use. A schema that does not exist is refused later, as a reference.
fn find_version(
    view: &View,
    account: AccountId,
    validator: &CreateValidatorRequest,
) -> Result<Option<SchemaVersion>, Refusal> {
    let Ok(arn) = Arn::parse("SchemaArn", &validator.schema_arn) else { return Ok(None) };
    let pinned = Some(validator.schema_version).filter(|version| *version > 0);
    let refuse = |reason: &str| errors::field("SchemaVersion", reason, &validator.schema_version.to_string());
    if pinned.is_none() && arn.account() != Some(account) {
        return Err(refuse("another account's schema needs a version, so that its owner cannot change what is valid"));
    }
    let named = ResourceLevels::of_arn(&arn).zip(view.account_here(&arn));
    let Some(schema) = named.and_then(|((kind, name), owner)| view.resource(kind.kind, owner, name)) else {
        return Ok(None);
    };
    view.schema_version(schema.uid, pinned)
        .map(Some)
        .ok_or_else(|| refuse("the schema has no such version").because(Cause::NoSchemaVersion))
}

resource_handlers! {
    Validators:
        CreateValidatorRequest,
        DescribeValidatorRequest,
        UpdateValidatorRequest,
        DeleteValidatorRequest,
        ListValidatorsRequest,
}

#[cfg(test)]
mod tests {
    use bascule_api::fields;
    use bascule_api::reasons::Reason;
    use bascule_routing::validation::REJECTED;
    use bascule_view::validators::spec::{Mode, ValidatorSpec};

    use super::*;

    #[test]
    fn routing_agrees_with_the_api() {
        assert_eq!(REJECTED, Reason::EntrySchemaViolated.name());
        for (given, mode) in [
            (ValidationMode::Off, Mode::Off),
            (ValidationMode::Warn, Mode::Warn),
            (ValidationMode::Reject, Mode::Reject),
            (ValidationMode::Quarantine, Mode::Quarantine),
        ] {
            let (source, detail_type) = ("s".to_owned(), "t".to_owned());
            let spec =
                ValidatorSpec { source, detail_type, schema_version: 7, mode: mode.into(), enforce_formats: true };
            let ValidatorSpec { source, detail_type, schema_version, .. } = spec.clone();
            let request = CreateValidatorRequest {
                source,
                detail_type,
                schema_version,
                mode: given.into(),
                enforce_formats: true,
                ..Default::default()
            };
            assert_eq!(ValidatorSpec::read(&fields::encode(&request)), Some(spec));
        }
    }
}
