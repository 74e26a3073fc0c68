//! `bascule log-group`: create, list, describe, update, delete, read.
//!
//! In: names, settings and filter patterns.
//! Out: log groups and their events.
//! Never: evaluates a filter pattern itself.

mod read;

use bascule_api::v1::{CreateLogGroupRequest, UpdateLogGroupRequest};
use bascule_plan::catalog::LOG_GROUP;

use crate::verbs::resource::commands;
use crate::verbs::resource::flags::pairs;

use read::{ReadVerb, run_read};

commands! {
    kind: LOG_GROUP,
    command: "log-group",
    name: "Name, 1 to 512 characters from `.-_/#A-Za-z0-9`",
    required: {},
    optional: {
        /// Days to keep each event, such as 1, 7, 30 or 365; 0, the default for a new group, means forever
        #[arg(long, value_name = "DAYS")]
        retention_days: u32 => retention_days,
        /// Name, ARN or `alias/NAME` of the encryption key for new events; empty for the cluster's key
        #[arg(long, value_name = "KEY|ALIAS|ARN")]
        kms_key_identifier: String => kms_key_identifier,
        /// Refuse to delete the group
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        deletion_protection: bool => deletion_protection_enabled,
    },
    create: CreateLogGroupRequest {
        /// Tag; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String> => tags = pairs("--tag"),
    },
    list,
    describe,
    update: UpdateLogGroupRequest {},
    #[command(about = "Delete a log group and all its events")]
    delete,
    columns: [("NAME", "LogGroupName"), ("EVENTS", "EventCount"), ("BYTES", "StoredBytes"), ("RETENTION DAYS", "RetentionInDays")],
    wide: [("KEY", "KmsKeyId"), ("CREATED", "CreationTime"), ("ARN", "LogGroupArn")],
    more: ReadVerb => run_read,
}
