//! The permissions that this feature's requests need.

use std::sync::Arc;

use bascule_api::v1::{CreateLogDeliveryRequest, UpdateLogDeliveryDestinationRequest, UpdateLogDeliveryRequest};
use bascule_handlers::resources::access;
use bascule_permissions::log_deliveries::DeliveryChange;
use bascule_permissions::operation::OperationRequest;
use bascule_permissions::updates::Update;
use bascule_permissions::{Access, Accesses, NamedResource, RequestScope, RequiresPermissions, requires_permission};

use crate::Handlers;
use crate::handlers::log_deliveries::{Deliveries, Destinations};
use crate::handlers::log_events::check_stream_name;
use crate::handlers::log_groups::LogGroups;

/// Gives a request the permissions of its kind, and those of its change.
macro_rules! changes_deliveries {
    ($($message:ident of $kind:ident |$request:ident| $change:expr;)+) => {$(
        impl RequiresPermissions<Handlers> for $message {
            fn resource(&self, scope: &RequestScope) -> NamedResource {
                access::resource::<$kind, _>(self, scope)
            }

            fn accesses(&self, scope: &RequestScope) -> Accesses {
                let $request = self;
                access::accesses::<$kind, _>(self, Self::OPERATION, scope).updating($change.map(Update::LogDelivery))
            }
        }
    )+};
}

changes_deliveries! {
    CreateLogDeliveryRequest of Deliveries |request|
        Some(DeliveryChange::Create(request.delivery_source_arn.clone(), request.delivery_destination_arn.clone()));
    UpdateLogDeliveryRequest of Deliveries |request|
        (request.record_fields.is_some() || request.field_delimiter.is_some()).then_some(DeliveryChange::Update);
    UpdateLogDeliveryDestinationRequest of Destinations |request|
        request.log_group_arn.is_some().then_some(DeliveryChange::Redirect);
}

const PUT_RETENTION: &str = "logs:PutRetentionPolicy";

requires_permission! {
    |request, scope, access|
    ListLogGroups: scope.log_groups();
    CreateLogStream | DeleteLogStream | PutLogEvents | GetLogEvents:
        stream(scope, &request.log_group_name, &request.log_stream_name);
    ListLogStreams | FilterLogEvents: scope.log_group(&request.log_group_name);
    CreateLogGroup: scope.log_group(&request.name) => {
        let retention = (request.retention_days != 0).then(|| Access::to(PUT_RETENTION, request.resource(scope)));
        access::accesses::<LogGroups, _>(request, Self::OPERATION, scope).and(retention)
    };
    // AWS has an operation for each setting, and their actions replace that of this operation.
    UpdateLogGroup: scope.log_group(&request.name) => {
        let key = |key: &String| if key.is_empty() { "logs:DisassociateKmsKey" } else { "logs:AssociateKmsKey" };
        let actions = [
            request.description.as_ref().map(|_| Self::OPERATION.action()),
            request.retention_days.map(|days| if days == 0 { "logs:DeleteRetentionPolicy" } else { PUT_RETENTION }),
            request.kms_key_identifier.as_ref().map(key),
            request.deletion_protection_enabled.map(|_| "logs:PutLogGroupDeletionProtection"),
        ];
        let mut each = actions.into_iter().flatten().map(|action| Access::to(action, request.resource(scope)));
        let mut all = access::accesses::<LogGroups, _>(request, Self::OPERATION, scope);
        if let Some(first) = each.next() {
            all.first = Arc::new(first);
        }
        all.and(each)
    };
}

/// A stream has the tags and the key of its group.
fn stream(scope: &RequestScope, group: &str, name: &str) -> NamedResource {
    let group = scope.log_group(group);
    if !scope.is_own(&group) || check_stream_name(name).is_err() {
        return group;
    }
    NamedResource { arn: format!("{}:log-stream:{name}", group.arn), ..group }
}
