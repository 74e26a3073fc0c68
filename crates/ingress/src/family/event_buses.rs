//! Creates, describes, updates, deletes and lists event buses.

use std::sync::Arc;

use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    CreateEventBusRequest, CreateEventBusResponse, DeadLetterConfig, DeleteEventBusRequest, DeleteEventBusResponse,
    DescribeEventBusRequest, DescribeEventBusResponse, EventBus, ListEventBusesRequest, ListEventBusesResponse,
    LogConfig, LogLevel, PutPermissionRequest, PutPermissionResponse, RemovePermissionRequest,
    RemovePermissionResponse, UpdateEventBusRequest, UpdateEventBusResponse, Warning,
};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id;
use bascule_model::limits::{BUS_NAME_LIMIT_CHARS, DESCRIPTION_LIMIT_CHARS};
use bascule_model::name::BusName;
use bascule_routing::view::{Bus, View};
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::{self, Kind, Named, UpdateBus};

use crate::family::in_use::Deleted;
use crate::family::reach::{self, Sender};
use crate::family::{Front, Handle, given, permissions, tags};
use crate::page::Page;
use crate::rooms::{Rooms, Writing};
use crate::stack::{Checked, Incoming, Permitted};
use crate::wire;

struct Change<T> {
    kind: T,
    writing: Writing,
}

struct Read {
    bus: given::NameOrArn,
    allow_stale: bool,
}

fn no_logs(config: Option<&LogConfig>) -> Result<(), Refusal> {
    let level = config.map_or(LogLevel::Unspecified, LogConfig::level);
    if matches!(level, LogLevel::Unspecified | LogLevel::Off) {
        return Ok(());
    }
    Err(wire::field(
        "LogConfig.Level",
        "event bus logging is not supported; use a rule with a log target",
        level.as_str_name(),
    ))
}

fn check_create(_: &Permitted, request: CreateEventBusRequest) -> Result<Change<control::Bus>, Refusal> {
    let name = BusName::parse_custom(&request.name).map_err(wire::fault)?;
    if !request.event_source_name.is_empty() {
        return Err(wire::field(
            "EventSourceName",
            "partner event sources are not supported",
            &request.event_source_name,
        ));
    }
    if name.is_default() {
        return Err(wire::fault(Fault::already_exists(Noun::Bus, BusName::DEFAULT)));
    }
    Fault::unless_at_most("Description", &request.description, DESCRIPTION_LIMIT_CHARS).map_err(wire::fault)?;
    given::no_own_key(&request.kms_key_identifier)?;
    no_logs(request.log_config.as_ref())?;
    let dead_letter = given::dead_letter(request.dead_letter_config.as_ref())?;
    let kind = control::Bus {
        name: name.as_str().to_owned(),
        description: request.description,
        key_identifier: String::new(),
        dead_letter: given::text(dead_letter.as_ref()),
        data_key: None,
        tags: tags::pairs(request.tags)?,
    };
    Ok(Change { kind, writing: given::writing(request.request_id, request.validate_only)? })
}

fn check_update(_: &Permitted, request: UpdateEventBusRequest) -> Result<Change<UpdateBus>, Refusal> {
    let name = if request.name.is_empty() { BusName::DEFAULT } else { &request.name };
    let name = BusName::parse(name).map_err(wire::fault)?;
    if let Some(description) = &request.description {
        Fault::unless_at_most("Description", description, DESCRIPTION_LIMIT_CHARS).map_err(wire::fault)?;
    }
    given::no_own_key(request.kms_key_identifier.as_deref().unwrap_or_default())?;
    no_logs(request.log_config.as_ref())?;
    let dead_letter = match &request.dead_letter_config {
        None => None,
        given => Some(given::text(given::dead_letter(given.as_ref())?.as_ref())),
    };
    let name = name.as_str().to_owned();
    let kind = UpdateBus { name, description: request.description, key_identifier: None, dead_letter, data_key: None };
    Ok(Change { kind, writing: given::writing(request.request_id, request.validate_only)? })
}

fn check_delete(_: &Permitted, request: DeleteEventBusRequest) -> Result<Change<Named>, Refusal> {
    let name = BusName::parse(&request.name).map_err(wire::fault)?;
    let kind = Named { name: name.as_str().to_owned() };
    Ok(Change { kind, writing: given::writing(request.request_id, request.validate_only)? })
}

fn check_describe(_: &Permitted, request: DescribeEventBusRequest) -> Result<Read, Refusal> {
    Ok(Read { bus: given::bus("Name", &request.name)?, allow_stale: request.allow_stale })
}

fn check_list(permit: &Permitted, request: ListEventBusesRequest) -> Result<(Page, String, bool), Refusal> {
    let prefix = request.name_prefix;
    Fault::unless_at_most("NamePrefix", &prefix, BUS_NAME_LIMIT_CHARS).map_err(wire::fault)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&prefix])?;
    Ok((page, prefix, request.allow_stale))
}

fn shown(view: &View, bus: &Bus) -> Result<EventBus, Refusal> {
    let account = bus.account;
    let scope = Rooms::cluster(view)?.scope.of_account(account);
    let dead_letter = bus.settings.dead_letter.as_ref().map(|arn| DeadLetterConfig { arn: arn.to_string() });
    Ok(EventBus {
        name: bus.name.to_string(),
        arn: Arn::bus(&scope, &bus.name).to_string(),
        description: bus.settings.description.clone(),
        kms_key_identifier: bus.settings.key_identifier.clone().unwrap_or_default(),
        dead_letter_config: dead_letter,
        log_config: None,
        policy: bus.document.clone(),
        creation_time: Some(timestamp(bus.created)),
        last_modified_time: Some(timestamp(bus.changed)),
    })
}

impl Front {
    async fn create_bus(&self, checked: Checked<Change<control::Bus>>) -> Result<CreateEventBusResponse, Refusal> {
        let (permit, Change { mut kind, writing }) = checked.into_parts();
        let view = self.rooms.viewer.now();
        reach::check_dead_letters(&view, &kind.dead_letter)?;
        let cluster = Rooms::cluster(&view)?.id;
        // Hash the request before adding the data key, because a retry generates a different key.
        let content = id::hash("content", &[&codec::encode(&kind)]);
        let (name, dead_letter) = (kind.name.clone(), kind.dead_letter.clone());
        kind.data_key = Some(self.rooms.vault.draw(cluster).await.map_err(|error| wire::sealed(&error))?);
        let changed = self.rooms.change(&permit, writing, content, Kind::CreateBus(kind)).await?;
        let event_bus = changed.view.bus(permit.account(), &name).map(|bus| shown(&changed.view, bus)).transpose()?;
        let warnings = self.unusable_dead_letters(&permit, &changed.view, &name, &dead_letter)?;
        Ok(CreateEventBusResponse { event_bus, warnings, control_index: changed.index.0 })
    }

    async fn update_bus(&self, checked: Checked<Change<UpdateBus>>) -> Result<UpdateEventBusResponse, Refusal> {
        let (permit, Change { kind, writing }) = checked.into_parts();
        let (name, dead_letter) = (kind.name.clone(), kind.dead_letter.clone().unwrap_or_default());
        reach::check_dead_letters(&self.rooms.viewer.now(), &dead_letter)?;
        let changed = self.rooms.change(&permit, writing, [0; 16], Kind::UpdateBus(kind)).await?;
        let event_bus = changed.view.bus(permit.account(), &name).map(|bus| shown(&changed.view, bus)).transpose()?;
        let warnings = self.unusable_dead_letters(&permit, &changed.view, &name, &dead_letter)?;
        Ok(UpdateEventBusResponse { event_bus, warnings, control_index: changed.index.0 })
    }

    /// Returns warnings if the bus has a dead-letter queue that cannot currently be used.
    fn unusable_dead_letters(
        &self,
        permit: &Permitted,
        view: &View,
        name: &str,
        dead_letter: &str,
    ) -> Result<Vec<Warning>, Refusal> {
        let scope = Rooms::cluster(view)?.scope.of_account(permit.account());
        let bus = Arn::bus(&scope, &BusName::parse(name).map_err(wire::fault)?);
        Ok(Sender { rule: &bus, role: "", now: self.rooms.clock.wall() }.of_bus(view, name, dead_letter))
    }

    async fn delete_bus(&self, checked: Checked<Change<Named>>) -> Result<DeleteEventBusResponse, Refusal> {
        let (permit, Change { kind, writing }) = checked.into_parts();
        let view = self.rooms.viewer.now();
        let name = BusName::parse(&kind.name).map_err(wire::fault)?;
        let warnings = match view.bus(permit.account(), name.as_str()) {
            Some(_) => {
                let arn = Arn::bus(&Rooms::cluster(&view)?.scope.of_account(permit.account()), &name);
                let deleted = Deleted::Target(arn.clone());
                deleted.warnings(&view, &arn, "Event bus", name.as_str(), self.rooms.clock.wall()).await
            }
            // Deleting a bus that does not exist succeeds.
            None => Vec::new(),
        };
        let changed = self.rooms.change(&permit, writing, [0; 16], Kind::DeleteBus(kind)).await?;
        Ok(DeleteEventBusResponse { warnings, control_index: changed.index.0 })
    }

    async fn describe_bus(&self, checked: Checked<Read>) -> Result<DescribeEventBusResponse, Refusal> {
        let (permit, Read { bus, allow_stale }) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        let name = bus.here(&Rooms::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let found = view.bus(permit.account(), name).ok_or_else(|| wire::fault(Fault::not_found(Noun::Bus, name)))?;
        Ok(DescribeEventBusResponse { event_bus: Some(shown(&view, found)?) })
    }

    async fn list_buses(&self, checked: Checked<(Page, String, bool)>) -> Result<ListEventBusesResponse, Refusal> {
        let (permit, (page, prefix, allow_stale)) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        let buses = view.buses(permit.account()).filter(|bus| bus.name.as_str().starts_with(&prefix));
        let (buses, next_page_token) = page.take(&self.rooms.handles, buses.map(|bus| (bus.name.as_str(), bus)))?;
        // Omit policies: a page of them could exceed the message size limit.
        let shown = |bus| Ok(EventBus { policy: String::new(), ..shown(&view, bus)? });
        let event_buses = buses.into_iter().map(|bus: &Arc<Bus>| shown(bus)).collect::<Result<_, Refusal>>()?;
        Ok(ListEventBusesResponse { event_buses, next_page_token })
    }
}

impl Handle<CreateEventBusRequest> for Front {
    type Answer = CreateEventBusResponse;

    async fn handle(&self, request: Incoming<CreateEventBusRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_create, |checked| self.create_bus(checked)).await
    }
}

impl Handle<DescribeEventBusRequest> for Front {
    type Answer = DescribeEventBusResponse;

    async fn handle(&self, request: Incoming<DescribeEventBusRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_describe, |checked| self.describe_bus(checked)).await
    }
}

impl Handle<UpdateEventBusRequest> for Front {
    type Answer = UpdateEventBusResponse;

    async fn handle(&self, request: Incoming<UpdateEventBusRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_update, |checked| self.update_bus(checked)).await
    }
}

impl Handle<DeleteEventBusRequest> for Front {
    type Answer = DeleteEventBusResponse;

    async fn handle(&self, request: Incoming<DeleteEventBusRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_delete, |checked| self.delete_bus(checked)).await
    }
}

impl Handle<ListEventBusesRequest> for Front {
    type Answer = ListEventBusesResponse;

    async fn handle(&self, request: Incoming<ListEventBusesRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_list, |checked| self.list_buses(checked)).await
    }
}

impl Handle<PutPermissionRequest> for Front {
    type Answer = PutPermissionResponse;

    async fn handle(&self, request: Incoming<PutPermissionRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, permissions::check_put, |checked| self.put_the_permission(checked)).await
    }
}

impl Handle<RemovePermissionRequest> for Front {
    type Answer = RemovePermissionResponse;

    async fn handle(&self, request: Incoming<RemovePermissionRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, permissions::check_remove, |checked| self.remove_the_permission(checked)).await
    }
}
