//! Registries and schemas. Files hold the newest version of a schema.
//!
//! Content that differs only in white space is no new version. `export` writes the content inline, and continues in
//! `schemas.2.yaml` after 2 MiB. The registry `discovered-schemas` and its schemas are neither exported nor pruned.

use bascule_api::fields::Fields;
use bascule_api::v1;
use bascule_cli_io::client::operation::Operations;
use bascule_cli_io::inputs::Problem;
use bascule_cli_io::inputs::yaml::Node;
use bascule_model::limits::{ACCOUNT_REGISTRIES_LIMIT_COUNT, REGISTRY_SCHEMAS_LIMIT_COUNT};

use crate::resource_type::ResourceType;

/// Schema registries.
pub static REGISTRY: ResourceType = ResourceType {
    limit: Some(("registries per account", ACCOUNT_REGISTRIES_LIMIT_COUNT)),
    needs_describe: true,
    automatic: &["discovered-schemas"],
    ..ResourceType::new(
        "registry",
        "registries",
        "registry",
        Operations::of::<
            v1::CreateRegistryRequest,
            v1::DescribeRegistryRequest,
            v1::UpdateRegistryRequest,
            v1::DeleteRegistryRequest,
            v1::ListRegistriesRequest,
        >(),
    )
};

/// Schemas.
pub static SCHEMA: ResourceType = ResourceType {
    limit: Some(("schemas per registry", REGISTRY_SCHEMAS_LIMIT_COUNT)),
    parent: Some((&REGISTRY, "registry_name")),
    automatic_parents: &["discovered-schemas"],
    required: &["type", "content"],
    documents: &["content"],
    needs_describe: true,
    defaults: Some(|| {
        let compatibility = v1::SchemaCompatibility::None.into();
        Fields::of(&v1::CreateSchemaRequest { compatibility, ..Default::default() })
    }),
    check: check_registry,
    ..ResourceType::new(
        "schema",
        "schemas",
        "schema",
        Operations::of::<
            v1::CreateSchemaRequest,
            v1::DescribeSchemaRequest,
            v1::UpdateSchemaRequest,
            v1::DeleteSchemaRequest,
            v1::ListSchemasRequest,
        >(),
    )
};

/// Only the account's own registries are listed, so a schema in any other would be created again and again.
fn check_registry(schema: &Node) -> Result<(), Problem> {
    match schema.get("RegistryName") {
        Some(registry) if registry.read::<String>()?.starts_with("arn:") => {
            Err(Problem::new(registry.line, "`RegistryName` must be a name, not an ARN")
                .with_hint("a folder describes one account; define the schema in the folder of the registry's account"))
        }
        _ => Ok(()),
    }
}
