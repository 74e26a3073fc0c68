//! The roles and managed policies that tests name without creating them. Only the emulator accepts those.
//!
//! The rights in most of AWS's managed policies are not known here. Such a policy is stored in the caller's account on
//! first use, allows everything, and keeps its ARN in responses.
//!
//! The CLI shows such a policy below the path `/made-up/`. `AssumeRole` for a role that does not exist returns the
//! credentials of that account's administrator.

use serde_json::{Value, json};

use bascule_api::iam::v1::{AssumeRoleRequest, CreatePolicyRequest};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::arn::Arn;
use bascule_model::policy::{PolicyArn, PolicyOwner};
use bascule_model::time::Millis;
use bascule_view::builtin_policies;

use crate::query::Params;
use crate::service::Context;

/// Precedes the path of such a policy.
const PATH: &str = "/made-up";
const DOCUMENT: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;
/// Made-up credentials do not expire, and some SDKs cannot count much further.
const YEAR_2100_MS: u64 = 4_102_444_800_000;
/// The starts of the IAM actions that use a policy without changing it.
const USES: [&str; 8] = ["Attach", "Detach", "Get", "List", "PutRole", "PutUser", "CreateRole", "CreateUser"];

fn prefixes(context: &Context) -> (String, String) {
    let (partition, account) = (context.scope.partition(), context.scope.account());
    (format!("arn:{partition}:iam::aws:policy/"), format!("arn:{partition}:iam::{account}:policy{PATH}/"))
}

/// Replaces the unknown managed policies in an IAM request with the account's own.
pub(crate) async fn store_policies(context: &Context, action: &str, params: &mut Params) -> Result<(), Refusal> {
    let Some(view) = context.emulator.as_ref().filter(|_| USES.iter().any(|it| action.starts_with(it))) else {
        return Ok(());
    };
    for name in ["PolicyArn", "PermissionsBoundary"] {
        let Some(text) = params.text_mut(name) else { continue };
        let is_unknown =
            |arn: &PolicyArn| *arn.owner() == PolicyOwner::BuiltIn && builtin_policies::find(arn).is_none();
        let Some(arn) = PolicyArn::parse(name, text).ok().filter(is_unknown) else { continue };
        let path = format!("{PATH}{}", arn.path());
        let own = PolicyArn::of_account(arn.partition(), context.scope.account(), &path, arn.name().clone());
        if view.iam.policy(&own).is_none() {
            let (policy_name, policy_document) = (arn.name().to_string(), DOCUMENT.to_owned());
            match context.call(CreatePolicyRequest { policy_name, path, policy_document, ..Default::default() }).await {
                // A concurrent request may have created it.
                Err(refusal) if refusal.reason != Reason::ResourceAlreadyExists => return Err(refusal),
                _ => {}
            }
        }
        *text = own.to_string();
    }
    Ok(())
}

/// Undoes [`store_policies`] in a response.
pub(crate) fn show_policies(context: &Context, output: &mut Value) {
    if context.emulator.is_none() {
        return;
    }
    let (of_aws, own) = prefixes(context);
    if let Some(Value::Array(listed)) = output.get_mut("Policies") {
        listed.retain(|policy| !policy["Arn"].as_str().is_some_and(|arn| arn.starts_with(&own)));
    }
    let mut open = vec![output];
    while let Some(value) = open.pop() {
        match value {
            Value::String(text) if text.starts_with(&own) => *text = text.replacen(&own, &of_aws, 1),
            Value::Array(items) => open.extend(items),
            Value::Object(members) => open.extend(members.values_mut()),
            _ => {}
        }
    }
}

/// Returns the response to `AssumeRole` for a made-up role: credentials of its account's administrator.
pub(crate) fn session(context: &Context, request: &AssumeRoleRequest) -> Option<Value> {
    context.emulator.as_ref().filter(|view| view.is_made_up_role(&request.role_arn))?;
    let arn = Arn::parse("RoleArn", &request.role_arn).ok()?;
    let (account, name) = (arn.account()?, arn.resource_of("iam", "role")?.rsplit('/').next()?);
    let session = &request.role_session_name;
    Some(json!({
        "Credentials": {
            "AccessKeyId": account.to_string(),
            "SecretAccessKey": "made-up",
            "SessionToken": "made-up",
            "Expiration": Millis(YEAR_2100_MS).rfc3339_seconds(),
        },
        "AssumedRoleUser": {
            "Arn": format!("arn:{}:sts::{account}:assumed-role/{name}/{session}", arn.partition()),
            "AssumedRoleId": format!("{account}:{session}"),
        },
    }))
}
