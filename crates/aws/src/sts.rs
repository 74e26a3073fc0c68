//! The `sts` service: temporary credentials and the caller's identity.
//!
//! In: query protocol requests.
//! Out: XML responses with credentials.
//! Never: a secret or a token in an error or a log.

pub(crate) mod role_certificate;
pub(crate) mod web_identity;

use std::time::Duration;

use serde_json::{Value, json};

use bascule_api::iam::v1::{AssumeRoleRequest, GetCallerIdentityRequest};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ingress::limits::{SESSION_LIMIT_SECONDS, SESSION_MIN_SECONDS};
use bascule_ingress::signed::{RoleCredentials, TemporaryCredentials};
use bascule_model::cause::Cause;

use crate::errors::AwsError;
use crate::errors::reword_denial;
use crate::limits::CALL_LIMIT_MS;
use crate::query::{Params, excerpt};
use crate::service::{Context, Request, Response, respond};
use crate::xml;

pub(crate) const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";

pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let mut params = Params::from_request(request)?;
    let action = params.action()?;
    let result = match action.as_str() {
        "AssumeRole" => {
            let request = AssumeRoleRequest {
                external_id: params.text_or_empty("ExternalId")?,
                source_identity: params.text_or_empty("SourceIdentity")?,
                tags: params.pairs("Tags", "Key", "Value")?.into_iter().collect(),
                ..role_request(&mut params)?
            };
            params.finish()?;
            match crate::dev::made_up::session(context, &request) {
                Some(result) => result,
                None => {
                    let session = context.caller.assume_role(request, Duration::from_millis(CALL_LIMIT_MS)).await;
                    role_result(&session.map_err(to_error)?)
                }
            }
        }
        "GetCallerIdentity" => {
            params.finish()?;
            let caller = context.call(GetCallerIdentityRequest {}).await?;
            if !caller.problem.is_empty() {
                return Err(Refusal::new(Reason::AccessDenied, caller.problem).into());
            }
            json!({"Account": caller.account, "Arn": caller.arn, "UserId": caller.user_id})
        }
        "GetSessionToken" => {
            let seconds = params.number("DurationSeconds")?;
            params.finish()?;
            json!({"Credentials": credentials(&context.caller.session_token(seconds)?)})
        }
        other => {
            return Err(AwsError::new(
                400,
                "InvalidAction",
                format!("The STS action {} is not supported.", excerpt(other)),
            ));
        }
    };
    Ok(respond(xml::CONTENT_TYPE, xml::response(NAMESPACE, &action, &result, &context.request_id)))
}

/// The parameters that both ways to assume a role have.
fn role_request(params: &mut Params) -> Result<AssumeRoleRequest, Refusal> {
    // SDKs also send empty lists.
    for name in ["PolicyArns", "ProvidedContexts", "TransitiveTagKeys"] {
        params.reject_items(name)?;
    }
    Ok(AssumeRoleRequest {
        role_arn: params.required("RoleArn")?,
        role_session_name: params.required("RoleSessionName")?,
        duration_seconds: params
            .number_in("DurationSeconds", SESSION_MIN_SECONDS, SESSION_LIMIT_SECONDS)?
            .unwrap_or_default(),
        policy: params.text_or_empty("Policy")?,
        ..AssumeRoleRequest::default()
    })
}

fn role_result(session: &RoleCredentials) -> Value {
    json!({
        "Credentials": credentials(&session.credentials),
        "AssumedRoleUser": {"Arn": session.arn, "AssumedRoleId": session.id},
        "PackedPolicySize": session.credentials.size_percent,
        "SourceIdentity": Some(&session.source_identity).filter(|identity| !identity.is_empty()),
    })
}

fn credentials(credentials: &TemporaryCredentials) -> Value {
    json!({
        "AccessKeyId": credentials.access_key_id,
        "SecretAccessKey": credentials.secret_access_key.reveal(),
        "SessionToken": credentials.session_token.reveal(),
        "Expiration": credentials.expires.rfc3339_seconds(),
    })
}

fn to_error(refusal: Refusal) -> AwsError {
    match refusal.reason {
        Reason::PolicyInvalid => AwsError::new(400, "MalformedPolicyDocument", refusal.message),
        Reason::PolicyTooLong => AwsError::new(400, "PackedPolicyTooLarge", refusal.message),
        // The bounds that all sessions have were checked before.
        _ if refusal.metadata.get("field").is_some_and(|field| field == "DurationSeconds") => {
            let limit = match refusal.cause == Some(Cause::RoleChaining) {
                true => "1 hour session limit for roles assumed by role chaining",
                false => "MaxSessionDuration set for this role",
            };
            let message = format!("The requested DurationSeconds exceeds the {limit}. Reason: {}", refusal.message);
            Refusal { message, ..refusal }.into()
        }
        _ => reword_denial(refusal).into(),
    }
}
