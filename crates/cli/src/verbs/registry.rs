//! `bascule registry`: create, list, describe, update, delete.

use bascule_api::v1::{CreateRegistryRequest, DescribeRegistryResponse, UpdateRegistryRequest};
use bascule_plan::catalog::schemas::REGISTRY;

use crate::verbs::CliOutcome;
use crate::verbs::resource::flags::{document, pairs};
use crate::verbs::resource::{commands, with_document};

commands! {
    kind: REGISTRY,
    command: "registry",
    name: "Name, 1 to 64 characters from `.-_A-Za-z0-9`",
    required: {},
    optional: {
        /// Resource policy, which also covers the schemas: JSON, a file, or `-` for stdin; empty for none
        #[arg(long, value_name = "JSON")]
        policy: String => policy = document("--policy"),
    },
    create: CreateRegistryRequest {
        /// Tag; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String> => tags = pairs("--tag"),
    },
    list,
    #[command(about = "Show a registry, given by name or by ARN")]
    describe => with_policy,
    update: UpdateRegistryRequest {},
    #[command(about = "Delete a registry that has no schemas")]
    delete,
    columns: [("NAME", "RegistryName"), ("SCHEMAS", "SchemaCount"), ("DESCRIPTION", "Description")],
    wide: [("CREATED", "CreationTime"), ("ARN", "RegistryArn")],
}

fn with_policy(outcome: CliOutcome, _: &DescribeRegistryResponse) -> CliOutcome {
    with_document(outcome, "Policy")
}
