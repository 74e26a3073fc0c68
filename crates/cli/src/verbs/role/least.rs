//! Creates the role that lets one rule, schedule group or pipe reach what it names, and nothing else.

use std::time::Duration;

use serde_json::{Value, json};

use bascule_api::iam::v1::{CreateRoleRequest, DeleteRoleRequest, GetRoleRequest, PutRolePolicyRequest};
use bascule_api::reasons::Reason;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_model::arn::{Arn, Scope};
use bascule_model::id;
use bascule_plan::catalog::pipes::QUEUE_ACTIONS;
use bascule_policy::analysis::USE_CONNECTION;

use crate::verbs::names;

/// What a role is for.
#[derive(Default)]
pub struct Purpose<'a> {
    /// `events`, `scheduler` or `pipes`.
    pub service: &'static str,
    /// The ARN of the rule, the schedule group or the pipe.
    pub source: &'a str,
    /// The ARN of the target.
    pub target: &'a str,
    /// The ARN of a queue that the role also sends to, or empty.
    pub dead_letter_queue: &'a str,
    /// The ARN of a pipe's enrichment, or empty.
    pub enrichment: &'a str,
    /// The ARN of the queue that a pipe reads, or of the connection to its source, or empty.
    pub reads: &'a str,
}

/// A role for a [`Purpose`].
pub struct LeastRole {
    /// Its ARN.
    pub arn: String,
    /// Its name, if this command has created it.
    pub created: Option<String>,
}

impl Purpose<'_> {
    /// The same purpose always has the same name, so many schedules share one role.
    fn role_name(&self) -> String {
        let mut parts = vec![self.source, self.target, self.dead_letter_queue];
        // The roles of rules and schedules must keep their names.
        if !self.reads.is_empty() {
            parts.extend([self.enrichment, self.reads]);
        }
        let hash = id::hash("least role", &Vec::from_iter(parts.into_iter().map(str::as_bytes)));
        let last = self.target.rsplit([':', '/']).next().unwrap_or_default();
        let target: String = last.chars().filter(|it| it.is_ascii_alphanumeric() || ".-_".contains(*it)).collect();
        format!("{}-{target:.36}-{:016x}", self.service, u128::from_be_bytes(hash) >> 64)
    }

    /// The ARN that the role will have.
    pub fn role_arn(&self, scope: &Scope) -> String {
        names::arn(scope, "iam", &format!("role/{}", self.role_name()))
    }

    fn trust(&self, scope: &Scope) -> Value {
        let condition = json!({
            "ArnEquals": {"aws:SourceArn": self.source},
            "StringEquals": {"aws:SourceAccount": scope.account().to_string()},
        });
        let principal = json!({"Service": format!("{}.amazonaws.com", self.service)});
        document(&[
            json!({"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole", "Condition": condition}),
        ])
    }

    fn policy(&self) -> Result<Value, Error> {
        let called = [self.target, self.dead_letter_queue, self.enrichment].map(|arn| (arn, statement(arn)));
        let all = called.into_iter().chain([(self.reads, read_statement(self.reads))]);
        let statements = all.filter(|(arn, _)| !arn.is_empty()).map(|(arn, statement)| {
            statement.ok_or_else(|| {
                let problem = format!("it does not know what `{arn:.200}` needs; create a role, and give `--role-arn`");
                Error::Argument { flag: "--create-role", problem }
            })
        });
        let statements = statements.chain(decrypt_statement(self.reads).map(Ok));
        Ok(document(&statements.collect::<Result<Vec<_>, _>>()?))
    }

    /// Creates the role unless it exists. An existing one gets no rights, since someone else may have made it.
    ///
    /// # Errors
    /// Fails if the kind of target is unknown, an existing role differs, or a call is refused.
    pub async fn create(&self, client: &ApiClient, scope: &Scope) -> Result<LeastRole, Error> {
        let (trust, policy) = (self.trust(scope), self.policy()?);
        let (name, arn) = (self.role_name(), self.role_arn(scope));
        let create = CreateRoleRequest {
            role_name: name.clone(),
            description: format!("Lets {:.450} invoke {:.450}", self.source, self.target),
            assume_role_policy_document: trust.to_string(),
            request_id: client.request_id(None)?,
            ..CreateRoleRequest::default()
        };
        let put = PutRolePolicyRequest {
            role_name: name.clone(),
            policy_name: "invoke".to_owned(),
            policy_document: policy.to_string(),
            request_id: client.request_id(None)?,
            validate_only: false,
        };
        match client.write(create).await {
            Err(error) if error.reason() == Some(Reason::ResourceAlreadyExists) => {
                check_same(client, &name, &trust, &policy).await?;
                return Ok(LeastRole { arn, created: None });
            }
            created => drop(created?),
        }
        let role = LeastRole { arn, created: Some(name) };
        if let Err(error) = client.write(put).await {
            role.undo(client).await;
            return Err(error);
        }
        Ok(role)
    }
}

impl LeastRole {
    /// Deletes the role if this command has created it. A failure is ignored, so that it does not hide its cause.
    pub async fn undo(&self, client: &ApiClient) {
        if let (Some(role_name), Ok(request_id)) = (self.created.clone(), client.request_id(None)) {
            let _ = client.write(DeleteRoleRequest { role_name, request_id, validate_only: false }).await;
        }
    }
}

/// Refuses a role that has the right name, but allows something else.
async fn check_same(client: &ApiClient, name: &str, trust: &Value, policy: &Value) -> Result<(), Error> {
    let is = |text: &str, expected: &Value| serde_json::from_str::<Value>(text).is_ok_and(|it| it == *expected);
    // Another command may be between its two calls.
    for pause_ms in [0, 250, 1_000] {
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        let request = GetRoleRequest { role_name: name.to_owned(), ..GetRoleRequest::default() };
        let role = client.read(request).await?.role.unwrap_or_default();
        let has_policy = matches!(&role.inline_policies[..], [only] if is(&only.policy_document, policy));
        if has_policy && role.attached_policy_arns.is_empty() && is(&role.assume_role_policy_document, trust) {
            return Ok(());
        }
    }
    let problem =
        format!("the role `{name}` exists with other policies. Delete it, or use it with `--role-arn {name}`");
    Err(Error::Argument { flag: "--create-role", problem })
}

fn document(statements: &[Value]) -> Value {
    json!({"Version": "2012-10-17", "Statement": statements})
}

/// Allows a pipe to read the queue with this ARN, or to log in with the connection.
fn read_statement(text: &str) -> Option<Value> {
    let arn = Arn::parse("Arn", text).ok().filter(|_| !text.contains(['*', '?', '$']))?.canonical();
    let actions = if arn.service() == "sqs" { json!(QUEUE_ACTIONS) } else { json!(USE_CONNECTION) };
    Some(json!({"Effect": "Allow", "Action": actions, "Resource": [arn.to_string()]}))
}

/// A message can have the key of its queue, or of any bus that it came from. The role reads only this queue, so the
/// statement opens no other data.
fn decrypt_statement(source: &str) -> Option<Value> {
    let scope = Arn::parse("Arn", source).ok().filter(|arn| arn.service() == "sqs")?.scope()?;
    let condition = json!({"StringEquals": {"kms:ViaService": format!("sqs.{}.amazonaws.com", scope.region())}});
    let keys = names::arn(&scope, "kms", "key/*");
    Some(json!({"Effect": "Allow", "Action": "kms:Decrypt", "Resource": [keys], "Condition": condition}))
}

/// Allows what a delivery to this ARN needs.
fn statement(text: &str) -> Option<Value> {
    let arn = Arn::parse("Arn", text).ok()?.canonical();
    let action = match (arn.service(), arn.resource().split('/').next()?) {
        // The stars in such an ARN are filled from each event.
        ("execute-api", _) if !text.contains("${") => "execute-api:Invoke",
        _ if arn.resource().contains(['*', '?']) || text.contains("${") => return None,
        ("sqs", _) => "sqs:SendMessage",
        ("events", "event-bus") => "events:PutEvents",
        ("events", "api-destination") => "events:InvokeApiDestination",
        ("logs", _) => "logs:PutLogEvents",
        ("lambda", _) => "lambda:InvokeFunction",
        ("states", _) => "states:StartExecution",
        ("sns", _) => "sns:Publish",
        ("kinesis", _) => "kinesis:PutRecord",
        ("bascule", _) if !arn.resource().starts_with("target/response/") => "bascule:InvokeTarget",
        _ => return None,
    };
    Some(json!({"Effect": "Allow", "Action": action, "Resource": [arn.to_string()]}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_names_exactly_its_target() {
        let group = "arn:aws:logs:us-east-1:000000000001:log-group:";
        for (given, expected) in [("a", Some("a")), ("a:*", Some("a")), ("*", None), ("a?", None), ("${a}", None)] {
            let resources = statement(&format!("{group}{given}")).map(|it| it["Resource"].clone());
            assert_eq!(resources, expected.map(|name| json!([format!("{group}{name}")])), "{given}");
        }
    }
}
