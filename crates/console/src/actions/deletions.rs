//! Deletes queues, schedules, pipes, destinations, webhook sources and validators.

use bascule_api::status::Refusal;
use bascule_api::v1::{
    DeleteApiDestinationRequest, DeletePipeRequest, DeleteQueueRequest, DeleteScheduleRequest, DeleteValidatorRequest,
    DeleteWebhookSourceRequest,
};

use crate::actions::{Change, outcome, warnings};
use crate::html::{format, links};
use crate::pages;
use crate::visit::Visit;

/// `kind` is the CLI's word, which is also the path of the resource's page.
pub(super) async fn delete(visit: &Visit<'_>, kind: &str, validate_only: bool) -> Result<Change, Refusal> {
    let (shown, request_id) = (visit.param("name"), String::new());
    let (name, group) = (shown.clone(), if kind == "schedule" { visit.param("group") } else { String::new() });
    let (consequence, result) = match kind {
        "queue" => {
            let request = DeleteQueueRequest { queue_name: name, request_id, validate_only };
            ("Its messages are deleted with it.", visit.call(request).await.map(|it| it.warnings))
        }
        "schedule" => {
            let request = DeleteScheduleRequest { name, group_name: group.clone(), request_id, validate_only };
            ("Runs that have begun are still delivered.", visit.call(request).await.map(|_| Vec::new()))
        }
        "pipe" => {
            let request = DeletePipeRequest { name, request_id, validate_only };
            ("Its unconfirmed records stay in the source.", visit.call(request).await.map(|_| Vec::new()))
        }
        "destination" => {
            let request = DeleteApiDestinationRequest { name, request_id, validate_only };
            ("Events for it become dead letters.", visit.call(request).await.map(|it| it.warnings))
        }
        "webhook" => {
            let request = DeleteWebhookSourceRequest { name, request_id, validate_only };
            ("Its secret is deleted with it.", visit.call(request).await.map(|_| Vec::new()))
        }
        "validator" => {
            let request = DeleteValidatorRequest { name, request_id, validate_only };
            ("The events that it has quarantined stay.", visit.call(request).await.map(|_| Vec::new()))
        }
        _ => return Err(pages::not_found()),
    };
    let noun = if kind == "webhook" { "webhook source" } else { kind };
    let back = match kind {
        _ if !validate_only && result.is_ok() => format!("/{kind}s"),
        "schedule" => links::schedule(&group, &shown),
        _ => links::named(&format!("/{kind}"), &shown),
    };
    let subject = format!("The {noun} `{shown}`");
    let result = result.map(|found| outcome(validate_only, &subject, "deleted", consequence) + &warnings(&found));
    let command = format::command(&format!("{kind} delete"), &[&shown], &[("group", &group)]);
    Ok(Change::new(format!("Delete {noun} `{shown}`"), command, result, back))
}
