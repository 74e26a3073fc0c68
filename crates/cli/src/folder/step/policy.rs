//! Applies changes to the resource policies of buses and queues.

use bascule_api::v1::{
    DeleteQueuePolicyRequest, PutPermissionRequest, PutQueuePolicyRequest, RemovePermissionRequest, Warning,
};

use crate::error::Error;
use crate::folder::cluster::Cluster;
use crate::folder::differ::{Action, POLICY, Step, Thing};
use crate::folder::step::warned;
use crate::link::{change, tell};
use crate::verbs::Writing;

/// Updates the policy of a bus or queue if it differs from the folder's.
pub(super) async fn settle(step: &Step, writing: &Writing, cluster: &Cluster) -> Result<Vec<Warning>, Error> {
    let (name, policy) = match &step.thing {
        Thing::Bus(bus) => (&bus.name, &bus.policy),
        Thing::Queue(queue) => (&queue.name, &queue.policy),
        _ => return Ok(Vec::new()),
    };
    let Some(policy) = policy else { return Ok(Vec::new()) };
    let differs = match step.action {
        // During validation a new resource does not exist yet, so it cannot receive a policy.
        Action::Create => !policy.0.is_empty() && !writing.validate_only,
        Action::Update => step.changes.iter().any(|field| field == POLICY),
        Action::Delete => false,
    };
    if !differs {
        return Ok(Vec::new());
    }
    let (name, policy) = (name.clone(), cluster.ids.resolved(&policy.0)?);
    let is_bus = matches!(step.thing, Thing::Bus(_));
    let warnings = match (is_bus, policy.is_empty()) {
        (true, true) => {
            let (event_bus_name, statement_id) = (name, String::new());
            change!(
                cluster.link,
                *writing,
                event_buses.remove_permission(RemovePermissionRequest {
                    event_bus_name,
                    statement_id,
                    remove_all_permissions: true,
                })
            );
            Vec::new()
        }
        (true, false) => {
            let request = PutPermissionRequest {
                event_bus_name: name,
                policy,
                request_id: cluster.link.request_id(None)?,
                validate_only: writing.validate_only,
                ..PutPermissionRequest::default()
            };
            tell!(cluster.link, event_buses.put_permission, request).await?.warnings
        }
        (false, true) => {
            change!(cluster.link, *writing, queues.delete_queue_policy(DeleteQueuePolicyRequest { queue_name: name }));
            Vec::new()
        }
        (false, false) => {
            let request = change!(
                cluster.link,
                *writing,
                queues.put_queue_policy(PutQueuePolicyRequest { queue_name: name, policy })
            );
            request.warnings
        }
    };
    Ok(warned(warnings))
}
