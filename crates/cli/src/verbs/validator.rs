//! `bascule validator`: create, list, describe, update, delete.

use bascule_api::v1::{CreateValidatorRequest, ListValidatorsRequest, UpdateValidatorRequest, ValidationMode};
use bascule_plan::catalog;

use crate::verbs::resource::commands;
use crate::verbs::resource::flags::{one_of, pairs};

const MODES: [(&str, ValidationMode); 4] = [
    ("off", ValidationMode::Off),
    ("warn", ValidationMode::Warn),
    ("reject", ValidationMode::Reject),
    ("quarantine", ValidationMode::Quarantine),
];

commands! {
    kind: catalog::VALIDATOR,
    command: "validator",
    name: "Name, 1 to 64 characters from `.-_A-Za-z0-9`",
    required: {},
    optional: {
        /// Schema that events must fit, as `NAME` or `REGISTRY/NAME`; without one, every event that the validator
        /// applies to is invalid
        #[arg(long, value_name = "SCHEMA|ARN")]
        schema_arn: String => schema_arn,
        /// Version of the schema; 0 follows the newest. Required for another account's schema
        #[arg(long, value_name = "NUMBER")]
        schema_version: u32 => schema_version,
        /// Source of the events to validate, or `*` for any; a new validator takes the schema's, or else `*`
        #[arg(long)]
        source: String => source,
        /// Their detail type, or `*` for any; a new validator takes the schema's, or else `*`
        #[arg(long, value_name = "TYPE")]
        detail_type: String => detail_type,
        /// What happens to an invalid event; a new validator rejects it
        #[arg(long, ignore_case = true, value_parser = one_of(MODES))]
        mode: i32 => mode,
        /// Also check the schema's `format` keywords, such as date-time, email and uuid
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        enforce_formats: bool => enforce_formats,
    },
    create: CreateValidatorRequest {
        /// Name or ARN of the bus
        #[arg(long, default_value = "default")]
        bus: String => event_bus_arn,
        /// Tag; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String> => tags = pairs("--tag"),
    },
    list: ListValidatorsRequest {
        /// List only the validators of the bus with this name or ARN
        #[arg(long)]
        bus: String => event_bus_arn,
        /// List only the validators that use this schema
        #[arg(long, value_name = "SCHEMA|ARN")]
        schema_arn: String => schema_arn,
    },
    describe,
    update: UpdateValidatorRequest {},
    delete,
    columns: [
        ("NAME", "Name"),
        ("MODE", "Mode"),
        ("SOURCE", "Source"),
        ("DETAIL TYPE", "DetailType"),
        ("VERSION", "CurrentVersion"),
        ("SCHEMA", "SchemaArn"),
        ("BUS", "EventBusArn"),
        ("PROBLEM", "Problem"),
    ],
    wide: [("DESCRIPTION", "Description"), ("CREATED", "CreationTime"), ("ARN", "Arn")],
}
