//! Discoverers, and the inference of a schema from given events. `schemas::discovery` does a discoverer's work.

use bascule_api::status::Refusal;
use bascule_api::v1::{
    CreateDiscovererRequest, DeleteDiscovererRequest, DescribeDiscovererRequest, Discoverer, DiscovererState,
    GetDiscoveredSchemaRequest, GetDiscoveredSchemaResponse, ListDiscoverersRequest, SchemaType,
    StartDiscovererRequest, StopDiscovererRequest, UpdateDiscovererRequest,
};
use bascule_handlers::resource_handlers;
use bascule_handlers::resources::{Draft, Needs, Permission, Reference, ResourceDefinition, check_create};
use bascule_ingress::routes::RequestHandler;
use bascule_ingress::stack::{Answer, Authorized, Incoming, Validated};
use bascule_ingress::{analysis_threads, errors, handlers};
use bascule_model::cause::Cause;
use bascule_model::limits::{Quotas, SCHEMA_NAME_LIMIT_CHARS};
use bascule_model::name::BusName;
use bascule_permissions::ConditionKeyValue;
use bascule_permissions::operation::Operation;
use bascule_schema::{Format, Shape};
use bascule_statemachine::control::archive::BUS_KIND;
use bascule_statemachine::level::resources::{DISCOVERER, ResourceLevels};

use crate::Handlers;
use crate::handlers::schemas::{FORMATS, unknown_type};
use crate::limits::{INFERRED_EVENTS_LIMIT_BYTES, INFERRED_EVENTS_LIMIT_COUNT};

/// The resource kind for discoverers.
pub(crate) struct Discoverers;

impl ResourceDefinition for Discoverers {
    type Create = CreateDiscovererRequest;
    type Shown = Discoverer;

    const LEVELS: ResourceLevels = DISCOVERER;
    const NOUN: &'static str = "discoverer";
    const REFERENCES: &'static [Reference] = &[Reference::to(BUS_KIND, "event_bus_arn", Needs::Nothing)];

    fn check_name(name: &str) -> Result<(), Refusal> {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
        if (1..=SCHEMA_NAME_LIMIT_CHARS).contains(&name.len()) && name.chars().all(is_allowed) {
            return Ok(());
        }
        let reason = format!("it must have 1 to {SCHEMA_NAME_LIMIT_CHARS} characters from `.-_A-Za-z0-9`");
        Err(errors::field("DiscovererId", reason, name))
    }

    fn check(discoverer: &mut CreateDiscovererRequest) -> Result<(), Refusal> {
        match DiscovererState::try_from(discoverer.state) {
            Ok(DiscovererState::Unspecified) => discoverer.set_state(DiscovererState::Started),
            Ok(_) => {}
            Err(_) => {
                return Err(errors::field("State", "it must be STARTED or STOPPED", &discoverer.state.to_string()));
            }
        }
        Ok(())
    }

    async fn prepare(draft: &mut Draft<'_, CreateDiscovererRequest>) -> Result<(), Refusal> {
        draft.unique_key = "event bus".to_owned();
        match draft.permit.operation() {
            Operation::StartDiscoverer => {
                draft.permit.authorize_discovery(&draft.resource.event_bus_arn)?;
                draft.resource.set_state(DiscovererState::Started);
            }
            Operation::StopDiscoverer => draft.resource.set_state(DiscovererState::Stopped),
            _ => {}
        }
        Ok(())
    }

    /// Its schemas show a part of the events, so a caller that makes it see more must be allowed to read them.
    fn permissions(old: Option<&CreateDiscovererRequest>, new: Option<&CreateDiscovererRequest>) -> Vec<Permission> {
        let sees_more = new.filter(|new| old.is_none_or(|old| old.skip_other_accounts && !new.skip_other_accounts));
        let action = Operation::TailEvents.action();
        Vec::from_iter(sees_more.map(|new| Permission {
            action,
            resource: new.event_bus_arn.clone(),
            keys: vec![("bascule:ReadFor", ConditionKeyValue::Text("discovery".to_owned()))],
        }))
    }

    /// Each bus has at most one.
    fn limit(_: &Quotas) -> u32 {
        u32::MAX
    }
}

impl RequestHandler<CreateDiscovererRequest> for Handlers {
    fn handle(&self, mut incoming: Incoming<CreateDiscovererRequest>) -> Answer<'_, CreateDiscovererRequest> {
        // The name is set first, because the call is authorized for its ARN.
        let request = &mut incoming.request;
        if request.name.is_empty() {
            let bus = request.event_bus_arn.rsplit(":event-bus/").next().filter(|bus| !bus.is_empty());
            request.name = format!("events-event-bus-{}", bus.unwrap_or(BusName::DEFAULT).replace(['/', ':'], "-"));
        }
        let create = |validated| self.create_resource::<Discoverers, _>(validated);
        self.stack.run(incoming, check_create::<Discoverers>, create)
    }
}

resource_handlers!(@permissions Discoverers: CreateDiscovererRequest);
resource_handlers!(@each Discoverers:
    DescribeDiscovererRequest check_describe::<Discoverers, _> => describe_resource;
    UpdateDiscovererRequest check_update::<Discoverers, _> => update_resource;
    StartDiscovererRequest check_update::<Discoverers, _> => update_resource;
    StopDiscovererRequest check_update::<Discoverers, _> => update_resource;
    DeleteDiscovererRequest check_change::<Discoverers, _> => delete_resource;
    ListDiscoverersRequest check_list::<Discoverers, _> => list_resources;
);

fn check_infer(_: &Authorized, request: GetDiscoveredSchemaRequest) -> Result<(Format, Vec<String>), Refusal> {
    let wanted = if request.r#type == 0 { SchemaType::OpenApi3 } else { request.r#type() };
    let Some((_, format)) = FORMATS.into_iter().find(|(named, _)| *named == wanted) else {
        return Err(unknown_type(&request.r#type.to_string()));
    };
    let (count, bytes) = (request.events.len(), request.events.iter().map(String::len).sum::<usize>());
    if !(1..=INFERRED_EVENTS_LIMIT_COUNT).contains(&count) {
        let reason = format!("it must have 1 to {INFERRED_EVENTS_LIMIT_COUNT} events");
        return Err(errors::field("Events", reason, &count.to_string()));
    }
    if bytes > INFERRED_EVENTS_LIMIT_BYTES {
        let reason = format!("together they may have at most {INFERRED_EVENTS_LIMIT_BYTES} bytes");
        return Err(errors::field("Events", reason, &bytes.to_string()));
    }
    Ok((format, request.events))
}

fn infer(format: Format, events: &[String]) -> Result<String, Refusal> {
    let mut merged: Option<Shape> = None;
    let are_details = events.first().is_some_and(|first| Shape::of_detail(first).is_ok());
    for (index, event) in events.iter().enumerate() {
        let shape = if are_details { Shape::of_detail(event) } else { Shape::of(event) }
            .map_err(|why| errors::field(&format!("Events[{index}]"), why.to_string(), "").because(Cause::NotJson))?;
        merged.get_or_insert_with(|| shape.clone()).merge(shape);
    }
    let write = if are_details { Shape::to_detail_schema } else { Shape::to_schema };
    Ok(merged.map(|shape| write(&shape, format)).unwrap_or_default())
}

impl Handlers {
    async fn handle_get_discovered_schema(
        &self,
        validated: Validated<(Format, Vec<String>)>,
    ) -> Result<GetDiscoveredSchemaResponse, Refusal> {
        let (_, (format, events)) = validated.into_parts();
        let content = analysis_threads::SCHEMAS.run(&*self.services.spawn, move || infer(format, &events)).await??;
        Ok(GetDiscoveredSchemaResponse { content })
    }
}

handlers! {
    GetDiscoveredSchemaRequest: check_infer => handle_get_discovered_schema;
}
