//! The permissions that this feature's requests need.

use bascule_api::fields::Fields;
use bascule_model::delivery_log::LogDestinations;
use bascule_model::limits::TAGS_LIMIT_COUNT;
use bascule_model::name::BusName;
use bascule_permissions::bus_log::{self, to_wire};
use bascule_permissions::encryption_keys::use_key;
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::tags::tag_action;
use bascule_permissions::updates::{Update, has_settings};
use bascule_permissions::{Access, Accesses, NamedResource, requires_permission};

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    DescribeEventBus: scope.bus(&request.name);
    ListEventBuses: scope.everything();
    PutPermission | RemovePermission: scope.bus(&request.event_bus_name);
    CreateEventBus: scope.bus_named(&request.name) => {
        let bus = request.resource(scope);
        let tagging = Access::tagging("events:TagResource", &bus, &request.tags);
        let letters =
            request.dead_letter_config.as_ref().and_then(|config| Access::send_to_queue(&config.arn, scope));
        let key = use_key(Some(&request.kms_key_identifier), &bus, scope);
        let log = request.log_config.as_ref().map(|config| to_wire(config).to_model(&LogDestinations::default()));
        let log = bus_log::accesses(&log.unwrap_or_default(), &bus, &request.kms_key_identifier, scope);
        let create = Access::of(Self::OPERATION, bus).with_tags(&request.tags);
        Accesses::one(create).and(tagging).and(letters).and(key).and(log)
    };
    UpdateEventBus: {
        let name = if request.name.is_empty() { BusName::DEFAULT } else { &request.name };
        scope.bus_named(name)
    } => {
        let letters =
            request.dead_letter_config.as_ref().and_then(|config| Access::send_to_queue(&config.arn, scope));
        let bus = request.resource(scope);
        let key = use_key(request.kms_key_identifier.as_deref(), &bus, scope);
        let ends_region_only = request.region_only == Some(false);
        let update = Update::Bus {
            keeps_dead_letter_queue: request.dead_letter_config.is_none(),
            ends_region_only,
            log: request.log_config.as_ref().map(to_wire),
            new_key: request.kms_key_identifier.clone().unwrap_or_default(),
        };
        let update = (ends_region_only || has_settings(&Fields::of(request))).then_some(update);
        Accesses::one(Access::of(Self::OPERATION, bus)).and(letters).and(key).updating(update)
    };
    DeleteEventBus: scope.bus_named(&request.name) => Accesses::one(access).updating(Some(Update::DeleteBus));
    ListTagsForResource: scope.by_arn(&request.resource_arn)
        => Accesses::one(tag_access(Self::OPERATION, request.resource(scope)));
    TagResource: scope.by_arn(&request.resource_arn)
        => Accesses::one(tag_access(Self::OPERATION, request.resource(scope)).with_tags(&request.tags));
    UntagResource: scope.by_arn(&request.resource_arn) => {
        let mut access = tag_access(Self::OPERATION, request.resource(scope));
        // Tags with empty values supply `aws:TagKeys`.
        let keys = request.tag_keys.iter().take(TAGS_LIMIT_COUNT + 1);
        access.tags = keys.map(|key| (key.clone(), String::new())).collect();
        Accesses::one(access)
    };
}

fn tag_access(operation: Operation, resource: NamedResource) -> Access {
    Access::to(tag_action(operation, &resource), resource)
}
