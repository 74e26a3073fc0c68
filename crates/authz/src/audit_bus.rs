//! Keeps the audit bus, its rules and its archives from callers who may not read the audit log.

use bascule_model::bus::{AUDIT_BUS, AUDIT_TAG};
use bascule_view::View;

use crate::resolved_resource::ResolvedResource;
use crate::{AuthzDenial, AuthzRequest, Caller, Observer, Requirement, ResourceRef, require};

/// The actions for reading the records of all accounts.
const READ_LOG: [&str; 2] = ["cloudtrail:LookupEvents", "bascule:ReadOrganizationAudit"];

/// The actions that can neither reveal nor redirect a record. Puts are refused later, for every caller.
const EXEMPT: [&str; 10] = [
    "events:DescribeEventBus",
    "events:DescribeRule",
    "events:DescribeArchive",
    "events:ListRules",
    "events:ListRuleNamesByTarget",
    "events:ListTargetsByRule",
    "events:ListTagsForResource",
    "bascule:DescribeDelivery",
    "bascule:CheckTargetHealth",
    "events:PutEvents",
];

pub(super) fn check(
    view: &View,
    caller: &Caller,
    request: &AuthzRequest<'_>,
    requirement: Requirement,
    observe: Observer,
) -> Result<(), AuthzDenial> {
    if !concerns_audit_bus(view, request) || EXEMPT.iter().any(|action| action.eq_ignore_ascii_case(request.action)) {
        return Ok(());
    }
    let cluster = view.cluster.as_ref().map_or_else(String::new, |cluster| cluster.arn());
    READ_LOG.into_iter().zip(["*", cluster.as_str()]).try_for_each(|(action, arn)| {
        let read = AuthzRequest { action, arn, on: ResourceRef::Nothing, tags: &[], keys: &[], ..*request };
        require(view, caller, &read, requirement, observe).map_err(|mut denial| {
            for reason in [&mut denial.public_reason, &mut denial.why] {
                *reason = format!("the audit bus also needs {action}: {reason}");
            }
            denial
        })
    })
}

fn concerns_audit_bus(view: &View, request: &AuthzRequest<'_>) -> bool {
    match request.on {
        ResourceRef::Bus(AUDIT_BUS) | ResourceRef::Rule { bus: AUDIT_BUS, .. } => {
            view.bus(request.owner, AUDIT_BUS).is_some_and(|bus| bus.is_audit_bus)
                || request.tags.iter().any(|(key, _)| *key == AUDIT_TAG)
        }
        ResourceRef::Resource { .. } => {
            let ResolvedResource::Resource(archive) = ResolvedResource::of(request, view) else { return false };
            archive.reference("event-bus").and_then(|uid| view.bus_by_uid(uid)).is_some_and(|bus| bus.is_audit_bus)
        }
        _ => false,
    }
}
