//! `bascule log-delivery destination`: create, list, describe, update, delete.

use bascule_api::v1::{CreateLogDeliveryDestinationRequest, UpdateLogDeliveryDestinationRequest};
use bascule_plan::catalog::log_settings::DESTINATION;

use crate::verbs::resource::commands;
use crate::verbs::resource::flags::pairs;

commands! {
    kind: DESTINATION,
    command: "log-delivery destination",
    name: "Name, 1 to 64 characters from `.-_A-Za-z0-9`",
    required: {
        /// The log group
        #[arg(long, value_name = "LOG_GROUP|ARN")]
        log_group: String => log_group_arn,
    },
    optional: {},
    create: CreateLogDeliveryDestinationRequest {
        /// Tag; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String> => tags = pairs("--tag"),
    },
    list,
    describe,
    update: UpdateLogDeliveryDestinationRequest {},
    delete,
    columns: [("NAME", "Name"), ("LOG GROUP", "LogGroupArn")],
    wide: [("DESCRIPTION", "Description"), ("ARN", "Arn")],
}
