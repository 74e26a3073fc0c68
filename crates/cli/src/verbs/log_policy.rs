//! `bascule log-policy`: create, list, describe, update, delete.

use bascule_api::v1::{CreateLogPolicyRequest, DescribeLogPolicyResponse, UpdateLogPolicyRequest};
use bascule_plan::catalog::log_settings::POLICY;

use crate::verbs::CliOutcome;
use crate::verbs::resource::flags::document;
use crate::verbs::resource::{commands, with_document};

commands! {
    kind: POLICY,
    command: "log-policy",
    name: "Name, 1 to 256 printable ASCII characters without spaces",
    required: {
        /// The policy: JSON, a file, or `-` for stdin
        #[arg(long, value_name = "JSON")]
        policy: String => policy_document = document("--policy"),
    },
    optional: {},
    create: CreateLogPolicyRequest {
        /// The only log group that it applies to
        #[arg(long, value_name = "LOG_GROUP|ARN")]
        log_group: String => log_group_arn,
    },
    list,
    describe => with_policy,
    update: UpdateLogPolicyRequest {},
    delete,
    columns: [("NAME", "Name"), ("LOG GROUP", "LogGroupArn"), ("DESCRIPTION", "Description")],
    wide: [("CREATED", "CreationTime"), ("ARN", "Arn")],
}

fn with_policy(outcome: CliOutcome, _: &DescribeLogPolicyResponse) -> CliOutcome {
    with_document(outcome, "PolicyDocument")
}
