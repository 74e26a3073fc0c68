//! EventBridge's wording of errors. Tools such as Terraform match on some of these messages.

use serde_json::Value;

use bascule_api::reasons::Reason;
use bascule_api::status::{MessageForm, Refusal};
use bascule_model::cause::Cause;
use bascule_model::fault::Kind;

use crate::errors::AwsError;

pub(super) fn validation(message: impl Into<String>) -> AwsError {
    AwsError::new(400, "ValidationException", message)
}

pub(super) fn invalid(field: &str, why: &str) -> AwsError {
    validation(format!("Parameter {field} is not valid. Reason: {why}"))
}

pub(super) fn serialization(message: String) -> AwsError {
    AwsError::new(400, "SerializationException", message)
}

/// The reason behind the `error_code` of a failed entry.
pub(super) fn reason(error_code: &str) -> Reason {
    Reason::from_name(error_code).unwrap_or(Reason::Internal)
}

/// Converts the refusal of the request `input`.
pub(super) fn translate(mut refusal: Refusal, input: &Value) -> AwsError {
    if let Some(message) = message(&refusal, input) {
        refusal.message = message;
    }
    // Nothing was written, so a retry is safe. SDKs retry throttling, but not ConcurrentModificationException.
    if refusal.reason == Reason::ConcurrentModification {
        refusal.reason = Reason::Throttled;
    }
    refusal.into()
}

fn message(refusal: &Refusal, input: &Value) -> Option<String> {
    let own = &refusal.message;
    if refusal.reason == Reason::LimitExceeded {
        return Some(format!("The requested resource exceeds the maximum number allowed. Reason: {own}"));
    }
    // Other messages about a field are EventBridge's already.
    if let Some(field) = refusal.metadata.get("field").filter(|_| refusal.form == MessageForm::Field) {
        return Some(invalid(field, own).message);
    }
    // The API's message about an ARN is more useful: it says which part of the ARN is wrong.
    let resource = refusal.resource.as_ref().filter(|resource| !resource.name.starts_with("arn:"))?;
    let (is, name) = (|kind: Kind| resource.kind == kind.word(), &resource.name);
    Some(match refusal.reason {
        Reason::RuleHasTargets => "Rule can't be deleted since it has targets.".to_owned(),
        Reason::BusHasRules if refusal.cause == Some(Cause::BusHasRules) => {
            "EventBus can't be deleted since it has rules.".to_owned()
        }
        Reason::IllegalStatus => format!("Replay {name} is not in a valid state for this operation. Reason: {own}"),
        Reason::ResourceAlreadyExists if is(Kind::Connection) => format!("Connection {name} already exists."),
        Reason::ResourceNotFound if is(Kind::Connection) => format!("Connection '{name}' does not exist."),
        Reason::ResourceAlreadyExists if is(Kind::Destination) => {
            format!("An api-destination '{name}' already exists.")
        }
        Reason::ResourceNotFound if is(Kind::Destination) => format!("An api-destination '{name}' does not exist."),
        Reason::ResourceAlreadyExists if is(Kind::Bus) => format!("Event bus {name} already exists."),
        Reason::ResourceNotFound if is(Kind::Bus) => format!("Event bus {name} does not exist."),
        Reason::ResourceAlreadyExists if resource.kind == "archive" => format!("Archive {name} already exists."),
        Reason::ResourceNotFound if resource.kind == "archive" => format!("Archive {name} does not exist."),
        Reason::ResourceAlreadyExists if resource.kind == "replay" => format!("Replay {name} already exists."),
        Reason::ResourceNotFound if resource.kind == "replay" => format!("Replay {name} does not exist."),
        Reason::ResourceNotFound if is(Kind::Rule) => {
            format!("Rule {name} does not exist on EventBus {}.", bus_name(input).unwrap_or("default"))
        }
        _ => return None,
    })
}

/// The bus that a request about a rule names, directly or in the rule's ARN.
fn bus_name(input: &Value) -> Option<&str> {
    match input["EventBusName"].as_str().or(input["Destination"]["Arn"].as_str()) {
        Some(bus) => bus.rsplit(":event-bus/").next(),
        None => Some(input["ResourceARN"].as_str()?.split_once(":rule/")?.1.rsplit_once('/')?.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_gets_a_code_that_sdks_retry() {
        let conflict = Refusal::new(Reason::ConcurrentModification, "conflict");
        assert_eq!(translate(conflict, &Value::Null).code, "ThrottlingException");
    }
}
