//! `bascule queue policy`: put, show, delete, add, remove.

use std::path::PathBuf;

use bascule_api::v1::{
    AddQueuePermissionRequest, DeleteQueuePolicyRequest, DescribeQueueRequest, PutQueuePolicyRequest,
    RemoveQueuePermissionRequest,
};

use crate::verbs::bus::policy::shown;
use crate::verbs::required_field;
use crate::verbs::resource::{commands, report};

commands! {
    ctx;
    /// Replace the policy of a queue
    Put {
        /// Name or ARN of the queue
        name: String,
        /// The policy, at most 10,240 characters: JSON, a file, or `-` for stdin
        #[arg(long, value_name = "FILE")]
        document: PathBuf,
    } writing PutQueuePolicyRequest { queue_name: name, policy: ctx.inputs.policy("--document", &document)? }
    => report("policy of queue", &name, "written");
    /// Show the policy of a queue; exits with 1 if it has none
    Show {
        /// Name or ARN of the queue
        name: String,
    } reading => {
        let request = DescribeQueueRequest { queue_name: name, allow_stale: reading.allow_stale };
        let response = ctx.connector.connect().await?.read(request).await?;
        let found = required_field(response.queue, "DescribeQueue", "queue")?;
        Ok(shown(&format!("queue `{}`", found.name), &found.policy))
    };
    /// Delete the policy of a queue; succeeds even if there is none
    Delete {
        /// Name or ARN of the queue
        name: String,
    } writing DeleteQueuePolicyRequest { queue_name: name } => report("policy of queue", &name, "deleted");
    /// Add a statement that lets other accounts use a queue
    Add {
        /// An account to allow; can be repeated
        #[arg(long = "account-id", value_name = "ACCOUNT|ID", required = true)]
        account_ids: Vec<String>,
        /// An action such as `SendMessage`, or `*` for all that can be shared; can be repeated
        #[arg(long = "action", value_name = "ACTION", required = true)]
        action_names: Vec<String>,
        /// Name or ARN of the queue
        name: String,
        /// The statement's `Sid`, 1 to 80 characters from `-_A-Za-z0-9`
        #[arg(long)]
        label: String,
    } writing AddQueuePermissionRequest { queue_name: name, label, account_ids, action_names }
    => report("statement", &label, "added");
    /// Remove one statement from the policy of a queue
    Remove {
        /// Name or ARN of the queue
        name: String,
        /// The statement's `Sid`, 1 to 80 characters from `-_A-Za-z0-9`
        #[arg(long)]
        label: String,
    } writing RemoveQueuePermissionRequest { queue_name: name, label } => report("statement", &label, "removed");
}
