//! Parses request fields shared by several handlers: request ids, names, ARNs and dead-letter settings.

use std::fmt;

use bascule_api::status::Refusal;
use bascule_api::v1::DeadLetterConfig;
use bascule_ingress::errors;
use bascule_ingress::services::WriteOptions;
use bascule_model::arn::{Arn, Scope};
use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::{ARN_LIMIT_CHARS, PATTERN_LIMIT_CHARS};
use bascule_model::name::{AccountId, BusName, QueueName};
use bascule_pattern::Pattern;

use crate::limits::REQUEST_ID_LIMIT_CHARS;

/// Validates a request id: empty, or 1 to 64 characters from `A-Za-z0-9_-`.
pub fn request_id(text: String) -> Result<String, Refusal> {
    let good = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    if text.len() > REQUEST_ID_LIMIT_CHARS || !text.bytes().all(good) {
        let reason = format!("it must be empty or 1 to {REQUEST_ID_LIMIT_CHARS} characters from `A-Za-z0-9_-`");
        return Err(errors::field("request_id", reason, &text));
    }
    Ok(text)
}

/// Validates the options common to all write requests.
pub fn write_options(request: String, validate_only: bool) -> Result<WriteOptions, Refusal> {
    Ok(WriteOptions { request_id: request_id(request)?, validate_only, if_changed_at: 0 })
}

/// Parses a bus name or ARN. Empty means the default bus.
pub fn bus(field: &str, text: &str) -> Result<NameOrArn, Refusal> {
    let text = if text.is_empty() { BusName::DEFAULT } else { text };
    name_or_arn(field, text, Arn::bus_name, BusName::parse)
}

/// A queue by name or ARN.
pub fn queue(field: &str, text: &str) -> Result<NameOrArn, Refusal> {
    name_or_arn(field, text, Arn::queue_name, QueueName::parse)
}

/// A resource name, with its ARN if the request used one.
#[derive(Debug, Clone)]
pub struct NameOrArn {
    /// The name, also if the request gave an ARN.
    pub name: String,
    arn: Option<Arn>,
}

impl NameOrArn {
    /// Returns the name, or a not-found error if the ARN refers to another account, region or partition.
    pub fn local_name(&self, scope: &Scope, account: AccountId, kind: Kind) -> Result<&str, Refusal> {
        let Some(arn) = &self.arn else {
            return Ok(&self.name);
        };
        let absent = || errors::fault(Fault::not_found(kind, arn.to_string()));
        if let Err(elsewhere) = scope.check_local("Arn", &format!("The ARN of the {kind}"), arn) {
            return Err(Refusal { message: errors::fault(elsewhere).message, ..absent() });
        }
        if arn.account() == Some(account) { Ok(&self.name) } else { Err(absent()) }
    }
}

fn name_or_arn<N: fmt::Display>(
    field: &str,
    text: &str,
    of_arn: impl FnOnce(&Arn) -> Result<Option<N>, Fault>,
    of_name: impl FnOnce(&str) -> Result<N, Fault>,
) -> Result<NameOrArn, Refusal> {
    Fault::check_max_chars(field, text, ARN_LIMIT_CHARS).map_err(errors::fault)?;
    if !text.starts_with("arn:") {
        return Ok(NameOrArn { name: of_name(text).map_err(errors::fault)?.to_string(), arn: None });
    }
    let arn = Arn::parse(field, text).map_err(errors::fault)?;
    let Some(name) = of_arn(&arn).map_err(errors::fault)? else {
        return Err(errors::field(field, "the ARN refers to a different type of resource", text));
    };
    Ok(NameOrArn { name: name.to_string(), arn: Some(arn) })
}

/// Parses an optional ARN.
pub fn arn(field: &str, text: &str) -> Result<Option<Arn>, Refusal> {
    if text.is_empty() { Ok(None) } else { Arn::parse(field, text).map(Some).map_err(errors::fault) }
}

/// Parses the optional ARN of a dead-letter queue.
pub fn dead_letter(config: Option<&DeadLetterConfig>) -> Result<Option<Arn>, Refusal> {
    let field = "DeadLetterConfig.Arn";
    let Some(arn) = arn(field, config.map_or("", |config| config.arn.as_str()))? else {
        return Ok(None);
    };
    match arn.queue_name() {
        Ok(Some(name)) if name.is_fifo() => {
            Err(errors::field(field, "it must be a standard queue, not a FIFO queue", &arn.to_string()))
        }
        Ok(Some(_)) => Ok(Some(arn)),
        _ => Err(errors::field(field, "it must be the ARN of a queue", &arn.to_string())),
    }
}

/// The text of an optional ARN.
pub fn text(arn: Option<&Arn>) -> String {
    arn.map(ToString::to_string).unwrap_or_default()
}

/// Parses an event pattern. Empty text means none.
pub fn optional_pattern(text: &str) -> Result<Option<Pattern>, Refusal> {
    Fault::check_max_chars("EventPattern", text, PATTERN_LIMIT_CHARS).map_err(errors::fault)?;
    (!text.is_empty()).then(|| Pattern::parse(text)).transpose().map_err(|why| errors::pattern(&why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_arns_resolve_to_the_same_resource() {
        let account = AccountId::from_number(1).unwrap();
        let scope = Scope::new("aws", "us-east-1", account).unwrap();
        for (given, name) in [
            ("", Some("default")),
            ("orders", Some("orders")),
            ("arn:aws:events:us-east-1:000000000001:event-bus/orders", Some("orders")),
            ("arn:aws:events:us-east-1:000000000002:event-bus/orders", None),
            ("arn:aws:events:eu-west-1:000000000001:event-bus/orders", None),
            ("arn:aws:sqs:us-east-1:000000000001:orders", None),
            ("arn:", None),
            ("ord ers", None),
        ] {
            let found = bus("EventBusName", given)
                .and_then(|bus| bus.local_name(&scope, account, Kind::Bus).map(str::to_owned));
            assert_eq!(found.ok().as_deref(), name, "{given}");
        }
        for (id, good) in
            [("", true), ("a-Z_0", true), (&"a".repeat(64), true), (&"a".repeat(65), false), ("a b", false)]
        {
            assert_eq!(request_id(id.to_owned()).is_ok(), good, "{id}");
        }
    }
}
