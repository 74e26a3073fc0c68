//! Adds the versions of a schema that validators pin, and gives those validators the numbers.

use bascule_api::fields::Fields;
use bascule_api::reasons::Reason;
use bascule_api::v1::{CreateSchemaRequest, SchemaCompatibility, UpdateSchemaRequest, Warning};
use bascule_cli_io::client::{ApiClient, WriteArgs};
use bascule_cli_io::error::Error;

use crate::cluster::ApplyContext;
use crate::generic::Definition;
use crate::pins::{self, Versions};
use crate::plan::{ApplyStep, StepAction};
use crate::secret::Secrets;
use crate::step::{excusing, generic};

/// Writes a validator whose version an earlier step adds. Until then, the rest of it is checked with the newest one.
pub(super) async fn pin(
    step: &ApplyStep,
    validator: &Definition,
    writing: &WriteArgs,
    cluster: &ApplyContext,
) -> Result<Vec<Warning>, Error> {
    let mut number = 0;
    if let Some(pin) = validator.pin.as_ref().filter(|_| !writing.validate_only) {
        let schema = pins::own_schema(validator, cluster.home.as_ref()).unwrap_or_default();
        let gone = || pins::unavailable(validator, &format!("its version of schema `{schema}` was deleted meanwhile"));
        number = Versions::new(&cluster.client).find(&schema, pin).await?.ok_or_else(gone)?;
    }
    generic::execute(step, &validator.with_version(number)?, &Secrets::default(), writing, &cluster.client).await
}

/// Writes a schema with its older versions. Compatibility is required between the newest version before and after, but
/// not of the older ones, whose place in the schema's history is unknown.
pub(super) async fn add_older(
    step: &ApplyStep,
    schema: &Definition,
    writing: &WriteArgs,
    client: &ApiClient,
) -> Result<Vec<Warning>, Error> {
    let (is_new, secrets) = (step.action == StepAction::Create, Secrets::default());
    // A refusal halfway would leave an older version as the newest one, so everything is checked first.
    let check = WriteArgs { validate_only: true, request_id: None };
    let checked = generic::execute(step, schema, &secrets, &check, client).await;
    let older: Vec<Definition> = schema.older_versions.iter().map(|it| schema.with_content(it)).collect();
    for version in &older {
        // An earlier step may create the registry, which the cluster looks for after it has checked the content.
        excusing(write_version(version, is_new, &check, client).await, &check, &[Reason::ResourceNotFound])?;
    }
    let warnings = checked?;
    if writing.validate_only {
        return Ok(warnings);
    }
    for (at, version) in older.iter().chain([schema]).enumerate() {
        write_version(version, is_new && at == 0, writing, client).await?;
    }
    // This sets the other settings, and requires the compatibility again.
    let rest = ApplyStep::new(StepAction::Update, step.thing.clone(), Vec::new());
    generic::execute(&rest, schema, &secrets, writing, client).await?;
    Ok(warnings)
}

async fn write_version(
    schema: &Definition,
    is_first: bool,
    writing: &WriteArgs,
    client: &ApiClient,
) -> Result<(), Error> {
    let (operations, compatibility) = (&schema.kind.operations, SchemaCompatibility::None.into());
    let create = CreateSchemaRequest { compatibility, ..schema.request(&Secrets::default())?.message() };
    if is_first {
        return operations.create.write(client, &Fields::of(&create), writing).await.map(drop);
    }
    let CreateSchemaRequest { registry_name, name, r#type, content, .. } = create;
    let update = UpdateSchemaRequest {
        registry_name,
        name,
        r#type,
        content: Some(content),
        compatibility,
        ..Default::default()
    };
    operations.update.write(client, &Fields::of(&update), writing).await.map(drop)
}
