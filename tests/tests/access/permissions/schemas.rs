//! Permission test rows for registries and schemas. A registry's policy and the tags have actions of their own.

use bascule_api::v1;

use super::{Row, full, row, text};

const REGISTRY: &str = "schemas:registry/shop";
const SCHEMA: &str = "schemas:schema/shop/Order";
const ALL_SCHEMAS: &str = "schemas:schema/shop/*";

/// Builds a row from the name of its operation, the fields of its request, and its permissions.
macro_rules! rows {
    ($($operation:ident { $($field:ident: $value:expr),* } $asks:expr;)+) => {
        vec![$(row!($operation { $($field: $value.into()),* } => $asks)),+]
    };
}

fn policy() -> String {
    let statement = serde_json::json!({"Effect": "Deny", "Principal": "*", "Action": "schemas:UpdateSchema",
        "Resource": full("schemas:schema/shop/Other")});
    serde_json::json!({"Version": "2012-10-17", "Statement": statement}).to_string()
}

/// The rows of all operations of the service `Schemas`.
pub fn rows() -> Vec<Row> {
    let (arn, tags) = (|| full(REGISTRY), || [(text("a"), text("b"))]);
    let (put, delete) = ("schemas:PutResourcePolicy", "schemas:DeleteResourcePolicy");
    let mut rows = rows! {
        CreateRegistry { name: "shop", policy: policy(), tags: tags() }
            [("schemas:CreateRegistry", REGISTRY), ("schemas:TagResource", REGISTRY), (put, REGISTRY)];
        DescribeRegistry { name: arn() } [("schemas:DescribeRegistry", REGISTRY)];
        UpdateRegistry { name: "shop", policy: text("") } [("schemas:UpdateRegistry", REGISTRY), (delete, REGISTRY)];
        ListRegistries { name_prefix: "s" } [("schemas:ListRegistries", "schemas:registry/*")];
        PutRegistryPolicy { name: "shop", policy: policy() } [(put, REGISTRY)];
        GetRegistryPolicy { name: "shop" } [("schemas:GetResourcePolicy", REGISTRY)];
        DeleteRegistryPolicy { name: "shop" } [(delete, REGISTRY)];
        CreateSchema {
            registry_name: arn(), name: "Order", r#type: v1::SchemaType::JsonSchemaDraft4, content: "{}"
        } [("schemas:CreateSchema", SCHEMA)];
        UpdateSchema { registry_name: "shop", name: "Order", content: text("{ }") } [("schemas:UpdateSchema", SCHEMA)];
        DescribeSchema { registry_name: arn(), name: "Order" } [("schemas:DescribeSchema", SCHEMA)];
        CheckEvent { registry_name: "shop", name: "Order", detail: "{}" } [("schemas:DescribeSchema", SCHEMA)];
        ListSchemas { registry_name: arn() } [("schemas:ListSchemas", ALL_SCHEMAS)];
        SearchSchemas { registry_name: "shop", keywords: "a" } [("schemas:SearchSchemas", ALL_SCHEMAS)];
        ListSchemaVersions { registry_name: "shop", name: "Order" } [("schemas:ListSchemaVersions", SCHEMA)];
        DeleteSchemaVersion { registry_name: "shop", name: "Order", schema_version: 1_u32 }
            [("schemas:DeleteSchemaVersion", SCHEMA)];
        DeleteSchema { registry_name: "shop", name: "Order" } [("schemas:DeleteSchema", SCHEMA)];
        DeleteRegistry { name: "shop" } [("schemas:DeleteRegistry", REGISTRY)];
    };
    let tag = v1::TagResourceRequest { resource_arn: arn(), tags: tags().into(), ..Default::default() };
    rows.insert(1, row(&tag, &[("schemas:TagResource", REGISTRY)]));
    rows
}
