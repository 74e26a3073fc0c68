//! Provides what a target lacks: a permission, its queue, or its key.

use maud::html;
use serde_json::json;

use bascule_api::iam::v1::PutRolePolicyRequest;
use bascule_api::status::Refusal;
use bascule_api::v1::{CreateQueueRequest, EnableEncryptionKeyRequest};
use bascule_keyring::signature::sha256_hex;
use bascule_model::arn::Arn;

use crate::actions::confirmation::ensure_as_shown;
use crate::actions::rules::stored_rule;
use crate::actions::targets::stored_target;
use crate::actions::{Change, back_to, outcome};
use crate::html::links::TargetPath;
use crate::html::{format, parts};
use crate::params::invalid;
use crate::visit::Visit;

pub(crate) fn queue_name(arn: &str) -> Option<String> {
    Some(Arn::parse("Arn", arn).ok()?.queue_name().ok()??.to_string())
}

/// The action that a delivery needs, for the kinds of target that need only one.
pub(crate) fn action_for(target_arn: &str) -> Option<&'static str> {
    let arn = Arn::parse("Arn", target_arn).ok()?;
    match (arn.service(), arn.resource().split('/').next()?) {
        ("sqs", _) => Some("sqs:SendMessage"),
        ("events", "event-bus") => Some("events:PutEvents"),
        ("events", "api-destination") => Some("events:InvokeApiDestination"),
        _ => None,
    }
}

pub(super) async fn grant(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let path = TargetPath::of(visit);
    let (target, rule) = tokio::try_join!(stored_target(visit, &path), stored_rule(visit, &path.bus, &path.rule))?;
    let role_arn = [target.role_arn, rule.role_arn].into_iter().find(|arn| !arn.is_empty());
    let role_arn = role_arn.ok_or_else(|| {
        invalid(
            "The target has no role. Give it one, or allow `events.amazonaws.com` in the policy of its queue or bus.",
        )
    })?;
    if role_arn.split(':').nth(4) != Some(&visit.session.identity.account) {
        return Err(invalid(format!("The role `{role_arn}` is not in your account.")));
    }
    let action =
        action_for(&target.arn).ok_or_else(|| invalid("The console cannot write a policy for this kind of target."))?;
    let resource = Arn::parse("Arn", &target.arn).map_or(target.arn, |arn| arn.canonical().to_string());
    let statement = json!({"Effect": "Allow", "Action": action, "Resource": resource});
    let policy_document = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    // The name follows from the content, so that no other policy is replaced.
    let policy_name = format!("deliver-{:.12}", sha256_hex(policy_document.as_bytes()));
    let role_name = format::name_of(&role_arn).to_owned();
    let flags = [("policy-name", policy_name.as_str()), ("document", "-")];
    let command = format::piped(&policy_document, &format::command("role put-policy", &[&role_name], &flags));
    let details = Some(html! { (parts::json(&policy_document)) });
    let title = format!("Let the role `{role_name}` deliver to `{}`", path.id);
    let consequence =
        "Events that wait are then delivered, unless another policy or the role's trust policy stops them.";
    let request = PutRolePolicyRequest { role_name, policy_name, policy_document, validate_only, ..Default::default() };
    let put = async {
        ensure_as_shown(visit, validate_only, &command)?;
        visit.call(request).await?;
        Ok(outcome(validate_only, "An inline policy", &format!("added to the role `{role_arn}`"), consequence))
    };
    let result = put.await;
    Ok(Change { details, ..Change::new(title, command, result, back_to(visit, path.url())) })
}

pub(super) async fn create_queue(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let path = TargetPath::of(visit);
    let arn = stored_target(visit, &path).await?.arn;
    let is_own =
        |name: &String| arn.ends_with(&format!(":{}:{}:{name}", visit.region(), visit.session.identity.account));
    let name = queue_name(&arn).filter(is_own);
    let name = name.ok_or_else(|| invalid(format!("`{arn}` is not a queue of your account in this region.")))?;
    let command = format::command("queue create", &[&name], &[]);
    let create = async {
        ensure_as_shown(visit, validate_only, &command)?;
        visit.call(CreateQueueRequest { name: name.clone(), validate_only, ..Default::default() }).await?;
        Ok(outcome(validate_only, "The queue", "created with default settings", "Dead letters need a redrive."))
    };
    let result = create.await;
    Ok(Change::new(format!("Create queue `{name}`"), command, result, back_to(visit, path.url())))
}

pub(super) async fn enable_key(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let name = visit.param("key");
    let result =
        visit.call(EnableEncryptionKeyRequest { name: name.clone(), validate_only, ..Default::default() }).await;
    let consequence = "All data under it can then be read again, and events that wait for it are delivered.";
    let result = result.map(|_| outcome(validate_only, "The key", "enabled", consequence));
    let command = format::command("encryption-key enable", &[&name], &[]);
    Ok(Change::new(format!("Enable key `{name}`"), command, result, "/keys".to_owned()))
}
