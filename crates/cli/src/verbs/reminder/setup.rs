//! `bascule reminder setup`: creates the schedule group, the role and the policy that the reminders of a queue use.

use clap::Args;
use serde_json::{Value, json};

use bascule_api::client::reminder::ReminderQueue;
use bascule_api::iam::v1::{
    AttachRolePolicyRequest, AttachUserPolicyRequest, CreatePolicyRequest, CreateRoleRequest, GetPolicyRequest,
    GetRoleRequest, PutRolePolicyRequest,
};
use bascule_api::reasons::Reason;
use bascule_api::v1::CreateScheduleGroupRequest;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};
use bascule_model::arn::{Arn, Scope};

use crate::verbs::{CliContext, CliOutcome, names, required_field};

const SCHEDULER: &str = "scheduler.amazonaws.com";
/// The name of the role's inline policy.
const SEND_POLICY: &str = "send";

/// The queue to prepare.
#[derive(Debug, Args)]
pub struct Setup {
    /// Name or ARN of a queue of your account
    queue: String,
    /// Attach the policy to this user; may be repeated
    #[arg(long = "user", value_name = "NAME")]
    users: Vec<String>,
    /// Attach the policy to this role; may be repeated
    #[arg(long = "role", value_name = "NAME")]
    roles: Vec<String>,
}

/// What the reminders of one queue need.
struct Resources {
    queue: ReminderQueue,
    scope: Scope,
}

pub(super) async fn run(args: Setup, ctx: &CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let queue = super::find(&client, &args.queue).await?;
    let scope = Arn::parse("Arn", &queue.queue_arn).ok().and_then(|arn| arn.scope());
    let scope = required_field(scope, "GetQueueArn", "arn")?;
    if args.queue.contains(':') && names::own_scope(&client).await?.account() != scope.account() {
        let problem = format!("the queue belongs to the account {}; set up its reminders there", scope.account());
        return Err(Error::Argument { flag: "QUEUE", problem });
    }
    let (resources, mut lines) = (Resources { queue, scope }, Vec::new());
    let result = resources.create(&client, &args, &mut lines).await;
    let json = Record::new()
        .text("QueueArn", &resources.queue.queue_arn)
        .text("GroupName", &resources.queue.group_name)
        .text("RoleArn", &resources.queue.role_arn)
        .text("PolicyArn", &resources.policy_arn());
    match result {
        Ok(()) => Ok(CliOutcome::done(CommandOutput::new(vec![OutputBlock::Block(lines)], json))),
        Err(error) if lines.is_empty() || !ctx.format.is_human_readable() => Err(error),
        Err(error) => Ok(CliOutcome::done(CommandOutput::new(vec![OutputBlock::Block(lines)], json)).with_error(error)),
    }
}

impl Resources {
    fn group_arn(&self) -> String {
        names::arn(&self.scope, "scheduler", &format!("schedule-group/{}", self.queue.group_name))
    }

    fn policy_arn(&self) -> String {
        names::arn(&self.scope, "iam", &format!("policy/{}", self.queue.group_name))
    }

    fn trust_policy(&self) -> Value {
        document(json!([{
            "Effect": "Allow",
            "Principal": {"Service": SCHEDULER},
            "Action": "sts:AssumeRole",
            "Condition": {
                "ArnEquals": {"aws:SourceArn": self.group_arn()},
                "StringEquals": {"aws:SourceAccount": self.scope.account().to_string()},
            },
        }]))
    }

    fn send_policy(&self) -> Value {
        document(json!([{"Effect": "Allow", "Action": "sqs:SendMessage", "Resource": self.queue.queue_arn}]))
    }

    fn caller_policy(&self) -> Value {
        document(json!([
            {"Effect": "Allow", "Action": "sqs:GetQueueUrl", "Resource": self.queue.queue_arn},
            {
                "Effect": "Allow",
                "Action": ["scheduler:CreateSchedule", "scheduler:UpdateSchedule", "scheduler:DeleteSchedule"],
                "Resource": names::arn(&self.scope, "scheduler", &format!("schedule/{}/*", self.queue.group_name)),
            },
            {
                "Effect": "Allow",
                "Action": "iam:PassRole",
                "Resource": self.queue.role_arn,
                "Condition": {"StringEquals": {"iam:PassedToService": SCHEDULER}},
            },
        ]))
    }

    /// Adds a line for each step that is done. A later run completes what a failed one has left.
    async fn create(&self, client: &ApiClient, args: &Setup, lines: &mut Vec<String>) -> Result<(), Error> {
        let name = &self.queue.group_name;
        let line = |noun, is_new| format!("{noun} `{name}` {}", if is_new { "created" } else { "exists" });
        lines.push(line("schedule group", self.create_group(client).await?));
        lines.push(line("role", self.create_role(client).await?));
        lines.push(line("policy", self.create_policy(client).await?));
        for user in &args.users {
            let (user_name, policy_arn, request_id) = (name_of(user), self.policy_arn(), client.request_id(None)?);
            client.write(AttachUserPolicyRequest { user_name, policy_arn, request_id, validate_only: false }).await?;
            lines.push(format!("user `{user}` may set and cancel reminders"));
        }
        for role in &args.roles {
            let (role_name, policy_arn, request_id) = (name_of(role), self.policy_arn(), client.request_id(None)?);
            client.write(AttachRolePolicyRequest { role_name, policy_arn, request_id, validate_only: false }).await?;
            lines.push(format!("role `{role}` may set and cancel reminders"));
        }
        if args.users.is_empty() && args.roles.is_empty() {
            lines
                .push("to let an application set reminders, run this again with --user NAME or --role NAME".to_owned());
        }
        Ok(())
    }

    async fn create_group(&self, client: &ApiClient) -> Result<bool, Error> {
        let request = CreateScheduleGroupRequest {
            name: self.queue.group_name.clone(),
            description: format!("The reminders of the queue {}", self.queue.queue_name),
            request_id: client.request_id(None)?,
            ..CreateScheduleGroupRequest::default()
        };
        is_new(client.write(request).await)
    }

    async fn create_role(&self, client: &ApiClient) -> Result<bool, Error> {
        let name = &self.queue.group_name;
        let request = CreateRoleRequest {
            role_name: name.clone(),
            description: format!("Sends reminders to the queue {}", self.queue.queue_name),
            assume_role_policy_document: self.trust_policy().to_string(),
            request_id: client.request_id(None)?,
            ..CreateRoleRequest::default()
        };
        let is_new = is_new(client.write(request).await)?;
        if !is_new {
            let request = GetRoleRequest { role_name: name.clone(), ..GetRoleRequest::default() };
            let role = required_field(client.read(request).await?.role, "GetRole", "role")?;
            // Whoever gets the policy can use all that the role allows.
            let is_ours = role.arn == self.queue.role_arn
                && is_same(&role.assume_role_policy_document, &self.trust_policy())
                && role.attached_policy_arns.is_empty()
                && role.inline_policies.iter().all(|it| is_same(&it.policy_document, &self.send_policy()));
            if !is_ours {
                return Err(self.differs("role"));
            }
            if !role.inline_policies.is_empty() {
                return Ok(false);
            }
        }
        let request = PutRolePolicyRequest {
            role_name: name.clone(),
            policy_name: SEND_POLICY.to_owned(),
            policy_document: self.send_policy().to_string(),
            request_id: client.request_id(None)?,
            validate_only: false,
        };
        client.write(request).await?;
        Ok(is_new)
    }

    async fn create_policy(&self, client: &ApiClient) -> Result<bool, Error> {
        let request = CreatePolicyRequest {
            policy_name: self.queue.group_name.clone(),
            description: format!("Sets and cancels the reminders of the queue {}", self.queue.queue_name),
            policy_document: self.caller_policy().to_string(),
            request_id: client.request_id(None)?,
            ..CreatePolicyRequest::default()
        };
        if is_new(client.write(request).await)? {
            return Ok(true);
        }
        let stored = client.read(GetPolicyRequest { policy_arn: self.policy_arn(), allow_stale: false }).await?;
        match stored.policy.is_some_and(|it| is_same(&it.policy_document, &self.caller_policy())) {
            true => Ok(false),
            false => Err(self.differs("policy")),
        }
    }

    fn differs(&self, noun: &str) -> Error {
        let name = &self.queue.group_name;
        let problem = format!(
            "the {noun} `{name}` exists, but allows something else than this command would. Delete it, or check it and \
             attach the policy yourself with `bascule user attach`"
        );
        Error::Argument { flag: "QUEUE", problem }
    }
}

fn document(statements: Value) -> Value {
    json!({"Version": "2012-10-17", "Statement": statements})
}

fn is_same(text: &str, expected: &Value) -> bool {
    serde_json::from_str::<Value>(text).is_ok_and(|it| it == *expected)
}

/// Whether a call has created its resource, which may exist already.
fn is_new<T>(result: Result<T, Error>) -> Result<bool, Error> {
    match result {
        Ok(_) => Ok(true),
        Err(error) if error.reason() == Some(Reason::ResourceAlreadyExists) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Also takes `user/NAME` and `role/NAME`. An ARN could be of another account, so the cluster gets it to refuse.
fn name_of(principal: &str) -> String {
    principal.strip_prefix("user/").or_else(|| principal.strip_prefix("role/")).unwrap_or(principal).to_owned()
}
