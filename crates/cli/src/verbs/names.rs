//! Turns names into ARNs of the caller's account, wherever a request needs an ARN.

use bascule_api::fields::Fields;
use bascule_api::iam::v1::GetCallerIdentityRequest;
use bascule_api::json::ContractMessage;
use bascule_api::reasons::Reason;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_model::arn::Scope;
use bascule_model::name::AccountId;

/// An ARN's service, and what stands before the name.
type Form = (&'static str, &'static str);

const QUEUE: Form = ("sqs", "");
const ROLE: Form = ("iam", "role/");
const LOG_GROUP: Form = ("logs", "log-group:");

/// The fields that take a name, by the end of their full names.
const FIELDS: [(&str, Form); 12] = [
    (".DeadLetterConfig.arn", QUEUE),
    (".dead_letter_target_arn", QUEUE),
    (".Target.role_arn", ROLE),
    (".ScheduleTarget.role_arn", ROLE),
    (".PutRuleRequest.role_arn", ROLE),
    ("PipeRequest.role_arn", ROLE),
    ("PipeRequest.dead_letter_queue_arn", QUEUE),
    (".connection_arn", ("events", "connection/")),
    (".schema_arn", ("schemas", "schema/")),
    (".log_group_arn", LOG_GROUP),
    (".delivery_source_arn", ("logs", "delivery-source:")),
    (".delivery_destination_arn", ("logs", "delivery-destination:")),
];
const TARGET_FIELDS: [&str; 6] = [
    ".Target.arn",
    ".ScheduleTarget.arn",
    ".ListRuleNamesByTargetRequest.target_arn",
    "PipeRequest.source",
    "PipeRequest.enrichment",
    "PipeRequest.target",
];
/// A target is `KIND/NAME`, or the name of a queue.
const TARGET_KINDS: [(&str, Form); 8] = [
    ("queue/", QUEUE),
    ("bus/", ("events", "event-bus/")),
    ("destination/", ("events", "api-destination/")),
    ("log-group/", LOG_GROUP),
    ("kafka/", ("bascule", "target/kafka/")),
    ("nats/", ("bascule", "target/nats/")),
    ("rabbitmq/", ("bascule", "target/rabbitmq/")),
    ("grpc/", ("bascule", "target/grpc/")),
];

/// Returns the form and the name if the field holds a name. Anything else is left to the cluster to judge.
fn name_in<'a>(field: &str, text: &'a str) -> Option<(Form, &'a str)> {
    if text.is_empty() || text.contains(':') {
        return None;
    }
    if TARGET_FIELDS.iter().any(|end| field.ends_with(end)) {
        let of_kind = TARGET_KINDS.iter().find_map(|(kind, form)| Some((*form, text.strip_prefix(kind)?)));
        return of_kind.or_else(|| (!text.contains('/')).then_some((QUEUE, text)));
    }
    let (_, form) = FIELDS.iter().find(|(end, _)| field.ends_with(end))?;
    Some((*form, text.strip_prefix(form.1).unwrap_or(text)))
}

/// The ARN of a resource in `scope`.
pub fn arn(scope: &Scope, service: &str, resource: &str) -> String {
    let region = if service == ROLE.0 { "" } else { scope.region() };
    format!("arn:{}:{service}:{region}:{}:{resource}", scope.partition(), scope.account())
}

/// Asks for the caller's partition, region and account. That needs no permission.
///
/// # Errors
/// Fails if the call fails, or the cluster does not tell its region.
pub async fn own_scope(client: &ApiClient) -> Result<Scope, Error> {
    let caller = client.read(GetCallerIdentityRequest {}).await?;
    let partition = caller.arn.split(':').nth(1).unwrap_or_default();
    let scope = AccountId::parse(&caller.account).and_then(|account| Scope::new(partition, &caller.region, account));
    scope.map_err(|_| {
        let (reason, message) = match caller.problem.is_empty() {
            true => {
                (Reason::FeatureNotReady, "this node's release cannot turn a name into an ARN: give the ARN".to_owned())
            }
            false => (Reason::AccessDenied, caller.problem.clone()),
        };
        Error::EntryFailed { code: reason.name().to_owned(), cause: None, message }
    })
}

/// Replaces the names in a request. It calls the cluster only if there is one.
///
/// # Errors
/// Fails like [`own_scope`].
pub async fn expand(client: &ApiClient, request: &mut Fields) -> Result<(), Error> {
    let mut has_name = false;
    request.visit_texts(&mut |field, text| has_name |= name_in(field, text).is_some());
    if has_name {
        expand_in(&own_scope(client).await?, request);
    }
    Ok(())
}

/// Like [`expand`], for a request with a type.
///
/// # Errors
/// Fails like [`own_scope`].
pub async fn expanded<M: ContractMessage>(client: &ApiClient, request: &M) -> Result<M, Error> {
    let mut fields = Fields::of(request);
    expand(client, &mut fields).await?;
    Ok(fields.message())
}

fn expand_in(scope: &Scope, request: &mut Fields) {
    request.visit_texts(&mut |field, text| {
        if let Some(((service, before), name)) = name_in(field, text) {
            *text = arn(scope, service, &format!("{before}{name}"));
        }
    });
}

#[cfg(test)]
mod tests {
    use bascule_api::v1::{DeadLetterConfig, PutTargetsRequest, Target};

    use super::*;

    #[test]
    fn names_become_arns_and_all_else_stays() {
        let scope = Scope::new("aws", "eu-west-1", AccountId::from_number(1).unwrap()).unwrap();
        let request = |arn: &str, role_arn: &str, queue: &str| {
            let dead_letter_config = Some(DeadLetterConfig { arn: queue.to_owned() });
            let (id, arn, role_arn) = ("t".to_owned(), arn.to_owned(), role_arn.to_owned());
            let targets = vec![Target { id, arn, role_arn, dead_letter_config, ..Default::default() }];
            Fields::of(&PutTargetsRequest { rule: "r".to_owned(), targets, ..Default::default() })
        };
        for (given, expected) in [
            ("orders.fifo", "arn:aws:sqs:eu-west-1:000000000001:orders.fifo"),
            ("queue/orders", "arn:aws:sqs:eu-west-1:000000000001:orders"),
            ("bus/default", "arn:aws:events:eu-west-1:000000000001:event-bus/default"),
            ("log-group//aws/a", "arn:aws:logs:eu-west-1:000000000001:log-group:/aws/a"),
            ("function/f", "function/f"),
            ("arn:aws:sqs:us-east-1:000000000002:q", "arn:aws:sqs:us-east-1:000000000002:q"),
            ("https://example.com", "https://example.com"),
            ("", ""),
        ] {
            let mut fields = request(given, "role/send", "failed");
            expand_in(&scope, &mut fields);
            let (role, queue) = ("arn:aws:iam::000000000001:role/send", "arn:aws:sqs:eu-west-1:000000000001:failed");
            assert_eq!(fields, request(expected, role, queue));
        }
    }
}
