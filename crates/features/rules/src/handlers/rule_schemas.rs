//! Warns about a rule whose pattern no schema can match. Only schemas that the caller may read count.

use std::sync::Arc;

use bascule_api::fields;
use bascule_api::v1::{CreateValidatorRequest, Warning};
use bascule_ingress::analysis_threads;
use bascule_ingress::stack::Authorized;
use bascule_model::rule::Rule;
use bascule_model::uid::Uid;
use bascule_pattern::Pattern;
use bascule_permissions::operation::Operation;
use bascule_schema::{Candidate, can_match};
use bascule_statemachine::codec::control::schemas::SCHEMA_KIND;
use bascule_statemachine::control::archive::BUS_KIND;
use bascule_statemachine::level::resources::SCHEMA;
use bascule_view::validators::spec as validator;
use bascule_view::{SchemaVersion, View};

use crate::Handlers;
use crate::limits::RULE_SCHEMAS_LIMIT_COUNT;

/// A schema, with the settings of the validator that applies it to the rule's bus. Otherwise they are empty.
type SchemaUse = (Uid, CreateValidatorRequest);

impl Handlers {
    /// Returns the warning, if the check finds a reason within its limits.
    pub(super) async fn check_against_schemas(
        &self,
        permit: &Authorized,
        view: &Arc<View>,
        rule: &Rule,
    ) -> Option<Warning> {
        let schemas = readable_schemas(permit, view, rule).filter(|schemas| !schemas.is_empty())?;
        let (view, name, pattern) = (Arc::clone(view), rule.name.to_string(), rule.pattern.clone()?);
        let check = move || warning(&view, &schemas, name, &pattern);
        analysis_threads::SCHEMAS.run(&*self.services.spawn, check).await.ok()?
    }
}

fn readable_schemas(permit: &Authorized, view: &View, rule: &Rule) -> Option<Vec<SchemaUse>> {
    let account = permit.account();
    let bus = view.bus(account, rule.bus.as_str()).filter(|bus| !bus.is_audit_bus)?;
    let scope = view.cluster.as_ref()?.scope.of_account(account);
    let validators = view.resources(validator::KIND, account).filter(|it| it.reference(BUS_KIND) == Some(bus.uid));
    let applied = validators.filter_map(|it| {
        let settings: CreateValidatorRequest = fields::decode(&it.spec).ok()?;
        Some((settings.schema_arn.clone(), (it.reference(SCHEMA_KIND)?, settings)))
    });
    let own = view.resources(SCHEMA_KIND, account);
    let own = own.map(|it| (SCHEMA.arn_of(&scope, &it.name), (it.uid, CreateValidatorRequest::default())));
    let all: Vec<(String, SchemaUse)> = applied.chain(own).take(RULE_SCHEMAS_LIMIT_COUNT + 1).collect();
    let is_within_limit = all.len() <= RULE_SCHEMAS_LIMIT_COUNT;
    let readable = all.into_iter().filter(|(arn, _)| permit.may_read_events(Operation::DescribeSchema, arn));
    is_within_limit.then(|| readable.map(|(_, schema)| schema).collect())
}

/// The source or detail type of a schema's events: that of its validator, or else its own.
fn either<'a>(of_validator: &'a str, of_schema: &'a str) -> Option<&'a str> {
    [of_validator, of_schema].into_iter().find(|it| !it.is_empty() && *it != validator::ANY)
}

fn warning(view: &View, schemas: &[SchemaUse], rule: String, pattern: &str) -> Option<Warning> {
    let versions = schemas.iter().filter_map(|(uid, settings)| {
        Some((view.schema_version(*uid, Some(settings.schema_version).filter(|number| *number > 0))?, settings))
    });
    let versions: Vec<(SchemaVersion, &CreateValidatorRequest)> = versions.collect();
    let candidates = versions.iter().map(|(version, settings)| Candidate {
        name: &version.schema.name,
        source: either(&settings.source, &version.source),
        detail_type: either(&settings.detail_type, &version.detail_type),
        format: version.format,
        content: &version.content,
    });
    let mismatch = can_match(&candidates.collect::<Vec<_>>(), &Pattern::parse(pattern).ok()?).err()?;
    let (version, validator) = versions.get(mismatch.candidate)?;
    // The account's schemas need not cover this bus, so one of them must not make every other rule look wrong.
    if mismatch.is_guess && validator.schema_arn.is_empty() {
        return None;
    }
    Some(Warning {
        warning_code: "NO_SCHEMA_MATCHES".to_owned(),
        subject: rule,
        resource_arn: version.arn.clone(),
        warning_message: format!("Check the pattern, which matches no registered schema. {mismatch}"),
    })
}
