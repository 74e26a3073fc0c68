//! Derives checks from the option `effect`, which every field of a request has in `proto/`.
//!
//! A call that changes a field which can redirect or reveal events must not be denied reading them. One that makes a
//! field discard more must not be denied deleting them. Only the fields in [`CHECKED_ELSEWHERE`] are exempt.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bascule_api::fields::Fields;
use bascule_api::json;
use bascule_api::v1::{
    CreateRegionAcceptanceRequest, Effect, PutRuleRequest, UpdateEventBusRequest, UpdateQueueRequest,
    UpdateValidatorRequest, ValidationMode,
};
use bascule_authz::Requirement::OnlyNoDeny;
use bascule_statemachine::level::resources::{ARCHIVE, LOG_GROUP, REGION_ACCEPTANCE, ResourceLevels};

use crate::flow::{Call, as_operator};
use crate::operation::{Operation, REQUEST_NAMES};
use crate::{Access, NamedResource, ResourceLookup};

/// The fields that need no derived check, by the reason. Each entry is `Operation.field`, or an operation for all its
/// fields.
pub(super) const CHECKED_ELSEWHERE: [(&str, &str); 3] = [
    (
        "the call's own action is that of reading or deleting the events",
        "ReadArchive TailEvents TryPattern FilterLogEvents ListDeadLetters ResendEvent RedriveDeadLetterQueue \
         CreateDiscoverer PurgeDeadLetters DeleteMessage Subscribe DeleteLogStream DeleteRule RemoveTargets \
         ScheduleKeyDeletion DestroyEncryptionKey RemoveNode",
    ),
    (
        "what it creates has no events yet, and `effects` checks those that are sent to its name",
        "CreateEventBus CreateQueue CreateLogGroup CreateApiDestination CreateServiceDestination CreateConnection \
         CreateRegionLink CreateLogDeliveryDestination CreateSchedule",
    ),
    (
        "`effects` or `updates` has a check that depends on more than the field",
        "PutTargets PutRule.state PutRule.role_arn UnblockKey RedriveDeadLetters StartReplay PutPermission \
         PutQueuePolicy AddQueuePermission StartMessageMoveTask CreateArchive UpdateApiDestination \
         UpdateServiceDestination UpdateConnection UpdateRegionLink UpdateSchedule UpdateSchema DeleteSchemaVersion \
         UpdateDiscoverer CreateLogDelivery UpdateLogDelivery UpdateLogDeliveryDestination \
         UpdateEventBus.kms_key_identifier UpdateEventBus.dead_letter_config UpdateEventBus.log_config \
         UpdateEventBus.audit_full_events UpdateEventBus.region_only UpdateEventBus.ordering_key_path \
         UpdateQueue.kms_key_identifier UpdateQueue.redrive_policy UpdateLogGroup.kms_key_identifier \
         UpdateArchive.kms_key_identifier UpdateArchive.policy CreatePipe UpdatePipe",
    ),
];

/// A field of a request that is not harmless.
type Marked = (String, Effect);

/// Returns the fields of an operation's request that are not harmless.
pub(super) fn marked(operation: Operation) -> impl Iterator<Item = Marked> {
    let name = REQUEST_NAMES.iter().find(|(it, _)| *it == operation).map(|(_, name)| name());
    let fields: Vec<_> = name.and_then(|name| json::descriptor(&name)).iter().flat_map(|it| it.fields()).collect();
    fields.into_iter().map(|it| (it.name().to_owned(), json::effect(&it))).filter(|(_, it)| *it != Effect::Harmless)
}

/// Returns the fields of an operation's request that get the derived check.
pub(super) fn derived(operation: Operation) -> &'static [Marked] {
    static ALL: LazyLock<BTreeMap<Operation, Vec<Marked>>> = LazyLock::new(|| {
        let exempt: Vec<&str> = CHECKED_ELSEWHERE.iter().flat_map(|(_, names)| names.split(' ')).collect();
        let operations = Operation::ALL.iter().copied().filter(|it| !exempt.contains(&it.name()));
        let each = operations.map(|it| {
            let is_exempt = |field: &str| exempt.contains(&format!("{}.{field}", it.name()).as_str());
            (it, marked(it).filter(|(field, _)| !is_exempt(field)).collect::<Vec<_>>())
        });
        each.filter(|(_, fields)| !fields.is_empty()).collect()
    });
    ALL.get(&operation).map_or(&[], Vec::as_slice)
}

pub(super) fn accesses(call: &Call<'_>) -> Vec<Access> {
    let fields = derived(call.operation);
    if fields.is_empty() {
        return Vec::new();
    }
    let old = stored(call);
    let reads = fields.iter().any(|(name, effect)| *effect != Effect::Discards && call.request.changes(&old, name));
    let discards = fields.iter().any(|(name, effect)| *effect == Effect::Discards && call.request.tightens(&old, name));
    let all = reads.then(|| to_read(call)).into_iter().flatten().chain(discards.then(|| to_delete(call)).flatten());
    all.map(|access| access.requiring(OnlyNoDeny)).collect()
}

/// Returns the settings of the call's resource before the call. A field that is left out counts as zero.
fn stored(call: &Call<'_>) -> Fields {
    if let Some(queue) = call.queue() {
        return Fields::of(&UpdateQueueRequest {
            message_retention_seconds: Some(queue.settings.retention_s),
            content_based_deduplication: Some(queue.deduplicates_content),
            deduplication_scope: Some(if queue.deduplicates_per_group { "messageGroup" } else { "queue" }.to_owned()),
            ..UpdateQueueRequest::default()
        });
    }
    match (call.operation, call.bus(), call.resource()) {
        (Operation::PutRule, Some(bus), _) => {
            let rule = bus.rules.get(call.request.text("name").as_str());
            let event_pattern = rule.and_then(|rule| rule.settings.pattern.clone()).unwrap_or_default();
            Fields::of(&PutRuleRequest { event_pattern, ..PutRuleRequest::default() })
        }
        (Operation::UpdateEventBus, Some(bus), _) => {
            // Turning off compression or deduplication reveals nothing, so it counts as no change.
            let path = bus.client_token_path.as_ref().filter(|_| !call.request.text("client_token_path").is_empty());
            Fields::of(&UpdateEventBusRequest {
                store_uncompressed: Some(bus.store_uncompressed || call.request.flag("store_uncompressed")),
                client_token_path: path.map(|path| path.as_str().to_owned()),
                ..UpdateEventBusRequest::default()
            })
        }
        // A validator that is turned off reveals nothing.
        (Operation::UpdateValidator, ..)
            if call.request.message::<UpdateValidatorRequest>().mode() == ValidationMode::Off =>
        {
            call.request.clone()
        }
        (_, _, Some(it)) => Fields::of_encoded(ResourceLevels::of_kind(&it.kind).map_or("", |it| it.request), &it.spec),
        _ => Fields::of_encoded("", &[]),
    }
}

/// Returns the permissions to read the events that pass through the call's resource.
fn to_read(call: &Call<'_>) -> Vec<Access> {
    let buses = match &call.on.lookup {
        ResourceLookup::Queue(_) => return vec![Access::of(Operation::ReceiveMessage, call.on.clone())],
        ResourceLookup::Bus(_) => vec![call.on.clone()],
        ResourceLookup::Rule { .. } => vec![call.scope.bus(&call.request.text("event_bus_name"))],
        ResourceLookup::Resource { kind, .. } if kind == REGION_ACCEPTANCE.kind => accepting_buses(call),
        // The handler checks the schedules of a group.
        _ if call.operation == Operation::SearchEvents => Vec::new(),
        _ => attached_buses(call),
    };
    buses.into_iter().map(|bus| Access::of(Operation::TailEvents, bus)).collect()
}

/// Returns the bus that the resource belongs to. If none is known, it can be any bus of the account.
fn attached_buses(call: &Call<'_>) -> Vec<NamedResource> {
    let named = || call.request.is_set("event_bus_arn").then(|| call.scope.bus(&call.request.text("event_bus_arn")));
    match call.resource().and_then(|it| call.bus_of(it)).or_else(named) {
        Some(bus) => vec![bus],
        None => call.view.buses(call.on.owner).filter_map(|bus| call.name_of(bus)).collect(),
    }
}

fn accepting_buses(call: &Call<'_>) -> Vec<NamedResource> {
    let both = [&stored(call), call.request].map(Fields::converted::<CreateRegionAcceptanceRequest>);
    both.iter().flat_map(|it| &it.buses).map(|bus| as_operator(call.scope.bus(bus), call.scope)).collect()
}

/// Returns the permission that would discard the same events at once. For a bus, that is the call's own action.
fn to_delete(call: &Call<'_>) -> Option<Access> {
    let operation = match &call.on.lookup {
        ResourceLookup::Queue(_) => Operation::PurgeQueue,
        ResourceLookup::Resource { kind, .. } if kind == ARCHIVE.kind => Operation::DeleteArchive,
        ResourceLookup::Resource { kind, .. } if kind == LOG_GROUP.kind => Operation::DeleteLogGroup,
        _ => return Some(Access::of(Operation::UpdateEventBus, call.bus_of(call.resource()?)?)),
    };
    Some(Access::of(operation, call.on.clone()))
}
