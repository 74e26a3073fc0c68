//! The registry of target kinds, with lookup by ARN.
//!
//! In: a target, or an ARN with its route.
//! Out: its kind, and whether the kind accepts the target's settings.
//! Never: logic specific to one kind.

mod api_destination;
mod aws;
pub(crate) mod event_bus;
#[cfg(test)]
mod example;
mod forwarder;
mod log_group;
mod queue;
mod response;
mod service;

use bascule_model::arn::Arn;
use bascule_model::cause::Cause;
use bascule_model::fault::Fault;
use bascule_model::target::{CallSettings, KindSettings, Route, Target};

use crate::kind::TargetKind;

pub use api_destination::tokens::TokenCache;
pub use response::ResponseAction;

/// The target kinds that are not in AWS, in the order used in messages.
static KINDS: &[&dyn TargetKind] = &[
    &queue::Queue,
    &event_bus::EventBus,
    &api_destination::ApiDestination,
    &log_group::LogGroup,
    &service::KAFKA,
    &service::NATS,
    &service::RABBITMQ,
    &service::GRPC,
    &response::Response,
];

/// The only kind on [`Route::Region`]. Its ARNs are those of built-in buses, so it comes after that kind.
static FORWARDER: &dyn TargetKind = &forwarder::Forwarder;

/// Returns every kind.
pub fn all() -> impl Iterator<Item = &'static dyn TargetKind> {
    KINDS.iter().copied().chain(aws::KINDS.iter().map(|kind| kind as &dyn TargetKind)).chain([FORWARDER])
}

/// Returns the kind of a target, or `None` if this build does not support it.
#[must_use]
pub fn of(target: &Target) -> Option<&'static dyn TargetKind> {
    of_arn(&target.arn, target.route)
}

/// Returns the kind that an ARN has on this route.
#[must_use]
pub fn of_arn(arn: &Arn, route: Route) -> Option<&'static dyn TargetKind> {
    if route == Route::Region {
        return FORWARDER.owns(arn).then_some(FORWARDER);
    }
    all().find(|kind| kind.is_in_aws() != (route == Route::Local) && kind.owns(arn))
}

/// Validates a target ARN and returns the kind that it has on this route.
///
/// # Errors
/// Fails if the kind is unknown, the region or account is missing, or the name is invalid.
pub fn checked(arn: &Arn, route: Route) -> Result<&'static dyn TargetKind, Fault> {
    let refused = |reason: String| Fault::invalid("Arn", reason, &arn.to_string());
    let unknown = || {
        let names: Vec<&str> = all().map(TargetKind::name).collect();
        refused(format!("Unknown target type. Supported: {}.", names.join(", ")))
    };
    let kind = of_arn(arn, route).ok_or_else(unknown)?;
    if arn.scope().is_none() {
        return Err(refused("a target's ARN must include a region and an account".to_owned()));
    }
    kind.check_arn(arn)?;
    Ok(kind)
}

/// Validates the settings that depend on the target's kind.
///
/// # Errors
/// Fails if the kind does not have a setting, or refuses its value.
pub fn check_settings(kind: &dyn TargetKind, target: &Target) -> Result<(), Fault> {
    let refused = |field: &str| {
        let reason = format!("a target of the type `{}` does not have this setting; remove it", kind.name());
        Err(Fault::invalid(field, reason, target.id.as_str()).because(Cause::UnknownSetting))
    };
    match target.settings {
        KindSettings::Sqs { .. } if !aws::has_message_groups(target) => return refused("SqsParameters"),
        KindSettings::Kinesis { .. } if target.arn.service() != "kinesis" => return refused("KinesisParameters"),
        _ if kind.is_built_in() && target.calls != CallSettings::default() => return refused("CallSettings"),
        _ => {}
    }
    if let Some(size) = target.calls.max_batch.filter(|_| target.route != Route::Region) {
        let most = kind.call_limits(&Target { calls: CallSettings::default(), ..target.clone() }).batch_events;
        if !(1..=most).contains(&(size as usize)) {
            let reason = match most {
                1 => format!("a target of the type `{}` takes one event per call", kind.name()),
                _ => format!("a call to a target of the type `{}` takes 1 to {most} events", kind.name()),
            };
            return Err(Fault::invalid("CallSettings.MaxBatchSize", reason, &size.to_string()));
        }
    }
    kind.check(target)
}

/// The metric label of every kind.
pub fn labels() -> impl Iterator<Item = &'static str> {
    all().map(TargetKind::label)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bascule_statemachine::level;

    use super::*;

    #[test]
    fn arns_resolve_to_their_target_kind() {
        let at = "us-east-1:000000000000";
        let unknown = "Unknown target type. Supported: queue, event bus, API destination, log group";
        for (text, expected) in [
            (format!("sqs:{at}:q"), Ok("queue")),
            (format!("events:{at}:api-destination/d"), Ok("http")),
            (format!("events:{at}:api-destination/d/uuid"), Ok("http")),
            (format!("events:{at}:event-bus/b"), Ok("bus")),
            (format!("logs:{at}:log-group:/a/b:*"), Ok("log")),
            (format!("bascule:{at}:target/response/deactivate-access-key"), Ok("response")),
            // Known kinds with invalid names.
            (format!("bascule:{at}:target/response/delete-user"), Err("Unknown response. Supported: deactivate")),
            (format!("sqs:{at}:a.b"), Err("")),
            (format!("sqs:{at}:a:b"), Err("")),
            (format!("events:{at}:event-bus/"), Err("")),
            (format!("logs:{at}:log-group:"), Err("the log group has no name")),
            ("sqs:us-east-1::q".to_owned(), Err("a target's ARN must include a region and an account")),
            ("sqs::000000000000:q".to_owned(), Err("a target's ARN must include a region and an account")),
            (format!("events:{at}:rule/r"), Err(unknown)),
            (format!("bascule:{at}:target/smtp/n"), Err(unknown)),
        ] {
            let arn = Arn::parse("Arn", &format!("arn:aws:{text}")).unwrap();
            match (checked(&arn, Route::Local), expected) {
                (Ok(kind), Ok(label)) => assert_eq!(kind.label(), label, "{text}"),
                (Err(fault), Err(part)) => assert!(fault.to_string().contains(part), "{text}: {fault}"),
                (found, _) => panic!("{text}: {:?}", found.map(TargetKind::label)),
            }
        }
    }

    #[test]
    fn a_kind_without_an_aws_service_has_arns_with_its_label() {
        for (resource, expected) in [
            ("bascule:us-east-1:000000000000:target/lines/a.example", true),
            ("bascule:us-east-1:000000000000:target/lines/", false),
            ("bascule:us-east-1:000000000000:target/line/a", false),
            ("bascule:us-east-1:000000000000:lines/a", false),
            ("sqs:us-east-1:000000000000:target/lines/a", false),
        ] {
            let arn = Arn::parse("Arn", &format!("arn:aws:{resource}")).unwrap();
            assert_eq!(example::Lines.owns(&arn), expected, "{resource}");
        }
    }

    #[test]
    fn new_kinds_wait_for_a_level_that_is_not_released() {
        let released = [
            (0, "queue bus http log"),
            (2, "kafka nats rabbitmq grpc response region lambda states sns sqs kinesis apigateway awsbus"),
        ];
        for kind in all() {
            let (label, needed) = (kind.label(), kind.feature().level());
            let is_new = needed > level::RELEASED && kind.feature().is_enabled_at(level::HIGHEST);
            assert!(
                is_new
                    || released
                        .iter()
                        .any(|(level, labels)| *level == needed && labels.split(' ').any(|it| it == label)),
                "released builds cannot deliver to `{label}`: give it a feature of level {}",
                level::RELEASED + 1
            );
        }
    }

    #[test]
    fn target_kind_names_and_labels_are_unique() {
        for word in [TargetKind::name, TargetKind::label] {
            let words: BTreeSet<&str> = all().map(word).collect();
            assert_eq!(words.len(), all().count(), "{words:?}");
        }
    }
}
