//! Creates, describes, updates, deletes and lists event buses.
//!
//! In: validated requests for buses, their policies and their tags.
//! Out: commands for the control group, and buses as the view has them.
//! Never: a bus that exists without the key that its request named.

mod audit_bus;
mod bus_log;
mod ordering;
pub mod region_only;
mod tags;

use std::sync::Arc;

use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    CreateEventBusRequest, CreateEventBusResponse, DeadLetterConfig, DeleteEventBusRequest, DeleteEventBusResponse,
    DescribeEventBusRequest, DescribeEventBusResponse, EventBus, ListEventBusesRequest, ListEventBusesResponse,
    PutPermissionRequest, RemovePermissionRequest, UpdateEventBusRequest, UpdateEventBusResponse, Warning,
};
use bascule_handlers::in_use::DeletedResource;
use bascule_handlers::page::Page;
use bascule_handlers::reachability::{self, SendingRule};
use bascule_handlers::{discards, policies, request_fields};
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::arn::Arn;
use bascule_model::delivery_log::{LogConfig, LogDestinations};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id;
use bascule_model::limits::{BUS_NAME_LIMIT_CHARS, DESCRIPTION_LIMIT_CHARS};
use bascule_model::name::BusName;
use bascule_partners::partner_buses;
use bascule_permissions::key_aliases::names_own_key;
use bascule_statemachine::codec::control::partners::Consent;
use bascule_statemachine::codec::control::{self, ByName, Kind, UpdateBus};
use bascule_statemachine::codec::{self};
use bascule_statemachine::level::Feature;
use bascule_view::key_path::KeyPath;
use bascule_view::{Bus, View};

use crate::Handlers;
use crate::handlers::bus_log::LoggedBus;

struct BusChange<T> {
    kind: T,
    /// The customer-managed key, if the request names or removes one.
    key: Option<String>,
    write_options: WriteOptions,
}

struct DescribeBusInput {
    bus: request_fields::NameOrArn,
    allow_stale: bool,
}

fn check_create(_: &Authorized, request: CreateEventBusRequest) -> Result<BusChange<control::Bus>, Refusal> {
    let name = partner_buses::bus_name(&request.name, &request.event_source_name)?;
    if name.is_default() {
        return Err(errors::fault(Fault::already_exists(Noun::Bus, BusName::DEFAULT)));
    }
    Fault::check_max_chars("Description", &request.description, DESCRIPTION_LIMIT_CHARS).map_err(errors::fault)?;
    let key = Some(request.kms_key_identifier).filter(|key| !key.is_empty());
    let log = request.log_config.as_ref().map(bus_log::check).transpose()?;
    let dead_letter = request_fields::dead_letter(request.dead_letter_config.as_ref())?;
    ordering::check(
        Some(&request.ordering_key_path),
        Some(&request.client_token_path),
        Some(request.deduplication_seconds),
    )?;
    let kind = control::Bus {
        name: name.as_str().to_owned(),
        description: request.description,
        key_identifier: String::new(),
        dead_letter: request_fields::text(dead_letter.as_ref()),
        data_key: None,
        tags: bascule_handlers::tags::pairs(request.tags)?,
        region_only: request.region_only,
        audit_full_events: request.audit_full_events,
        store_uncompressed: request.store_uncompressed,
        ordering_key_path: request.ordering_key_path,
        client_token_path: request.client_token_path,
        deduplication_seconds: request.deduplication_seconds,
        log,
        consent: name.is_partner().then(Consent::default),
        replaces_existing: false,
    };
    Ok(BusChange {
        kind,
        key,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn check_update(_: &Authorized, request: UpdateEventBusRequest) -> Result<BusChange<UpdateBus>, Refusal> {
    let name = if request.name.is_empty() { BusName::DEFAULT } else { &request.name };
    let name = BusName::parse(name).map_err(errors::fault)?;
    if let Some(description) = &request.description {
        Fault::check_max_chars("Description", description, DESCRIPTION_LIMIT_CHARS).map_err(errors::fault)?;
    }
    let key = request.kms_key_identifier;
    let log = request.log_config.as_ref().map(bus_log::check).transpose()?;
    let dead_letter = match &request.dead_letter_config {
        None => None,
        given => Some(request_fields::text(request_fields::dead_letter(given.as_ref())?.as_ref())),
    };
    let name = name.as_str().to_owned();
    ordering::check(
        request.ordering_key_path.as_deref(),
        request.client_token_path.as_deref(),
        request.deduplication_seconds,
    )?;
    let kind = UpdateBus {
        name,
        description: request.description,
        key_identifier: None,
        dead_letter,
        data_key: None,
        region_only: request.region_only,
        audit_full_events: request.audit_full_events,
        store_uncompressed: request.store_uncompressed,
        ordering_key_path: request.ordering_key_path,
        client_token_path: request.client_token_path,
        deduplication_seconds: request.deduplication_seconds,
        log,
        is_source_active: None,
    };
    Ok(BusChange {
        kind,
        key,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn check_delete(_: &Authorized, request: DeleteEventBusRequest) -> Result<BusChange<ByName>, Refusal> {
    let name = BusName::parse(&request.name).map_err(errors::fault)?;
    let kind = ByName { name: name.as_str().to_owned() };
    Ok(BusChange {
        kind,
        key: None,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn check_describe(_: &Authorized, request: DescribeEventBusRequest) -> Result<DescribeBusInput, Refusal> {
    Ok(DescribeBusInput { bus: request_fields::bus("Name", &request.name)?, allow_stale: request.allow_stale })
}

fn check_list(permit: &Authorized, request: ListEventBusesRequest) -> Result<(Page, String, bool), Refusal> {
    let prefix = request.name_prefix;
    Fault::check_max_chars("NamePrefix", &prefix, BUS_NAME_LIMIT_CHARS).map_err(errors::fault)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&prefix])?;
    Ok((page, prefix, request.allow_stale))
}

fn to_api(view: &View, bus: &Bus) -> Result<EventBus, Refusal> {
    let account = bus.account;
    let scope = Services::cluster(view)?.scope.of_account(account);
    let dead_letter = bus.settings.dead_letter.as_ref().map(|arn| DeadLetterConfig { arn: arn.to_string() });
    Ok(EventBus {
        name: bus.name.to_string(),
        arn: Arn::bus(&scope, &bus.name).to_string(),
        description: bus.settings.description.clone(),
        kms_key_identifier: bus.settings.key_identifier.clone().unwrap_or_default(),
        dead_letter_config: dead_letter,
        log_config: bus_log::to_api(&bus.log),
        audit_full_events: bus.audit_full_events,
        region_only: bus.region_only,
        store_uncompressed: bus.store_uncompressed,
        ordering_key_path: bus.ordering_key_path.as_ref().map_or("", KeyPath::as_str).to_owned(),
        client_token_path: bus.client_token_path.as_ref().map_or("", KeyPath::as_str).to_owned(),
        deduplication_seconds: bus.deduplication_seconds,
        policy: bus.document.clone(),
        creation_time: Some(timestamp(bus.created)),
        last_modified_time: Some(timestamp(bus.changed)),
    })
}

/// Returns what an update makes of the settings that concern the delivery log.
fn logged_after(bus: Option<&Bus>, update: &UpdateBus, key: Option<&str>) -> LoggedBus {
    let old: LogConfig = bus.map(|bus| bus.log.clone()).unwrap_or_default();
    let had_key = bus.is_some_and(|bus| bus.settings.key_identifier.as_deref().is_some_and(names_own_key));
    LoggedBus {
        name: update.name.clone(),
        log: update.log.as_ref().map(|log| log.to_model(&old.destinations)).unwrap_or(old),
        has_key: key.map_or(had_key, names_own_key),
        region_only: update.region_only.unwrap_or(bus.is_some_and(|bus| bus.region_only)),
    }
}

impl Handlers {
    async fn create_bus(
        &self,
        validated: Validated<BusChange<control::Bus>>,
    ) -> Result<CreateEventBusResponse, Refusal> {
        let (permit, BusChange { mut kind, key, write_options }) = validated.into_parts();
        if let Some(consent) = &mut kind.consent {
            *consent = partner_buses::consent(self, permit.account(), &kind.name).await?;
        }
        let view = self.services.view_store.current();
        audit_bus::check_create(&view, permit.account(), &kind)?;
        reachability::check_dead_letters(&view, &kind.dead_letter)?;
        kind.log = bus_log::at_level(&view, kind.log.take())?.filter(|log| !log.is_initial());
        let logged = LoggedBus {
            name: kind.name.clone(),
            log: kind.log.as_ref().map(|log| log.to_model(&LogDestinations::default())).unwrap_or_default(),
            has_key: key.as_deref().is_some_and(names_own_key),
            region_only: kind.region_only,
        };
        let cluster = Services::cluster(&view)?.id;
        // Hash the request before adding the data key, because a retry generates a different key.
        let key = key.unwrap_or_default();
        let content =
            id::hash("content", &[&codec::encode(&control::Bus { key_identifier: key.clone(), ..kind.clone() })]);
        let (name, dead_letter) = (kind.name.clone(), kind.dead_letter.clone());
        kind.data_key =
            Some(self.services.crypto.generate_data_key(cluster).await.map_err(|error| errors::crypto_error(&error))?);
        let kind = self.with_key(&permit, &key, None, Kind::CreateBus(kind)).await?;
        let changed = self.services.change(&permit, write_options, content, kind).await?;
        let event_bus = changed.view.bus(permit.account(), &name).map(|bus| to_api(&changed.view, bus)).transpose()?;
        let warnings = self.bus_warnings(&permit, &changed.view, &logged, &dead_letter)?;
        Ok(CreateEventBusResponse { event_bus, warnings, control_index: changed.index.0 })
    }

    async fn update_bus(&self, validated: Validated<BusChange<UpdateBus>>) -> Result<UpdateEventBusResponse, Refusal> {
        let (permit, BusChange { mut kind, key, write_options }) = validated.into_parts();
        // Below feature level 1 the setting is always off, and commands cannot contain it.
        let has_setting = Services::cluster(&self.services.view_store.current())?.has(Feature::AuditRecords);
        kind.audit_full_events = kind.audit_full_events.filter(|on| *on || has_setting);
        // The same holds for these below levels 2 and 3.
        let has_regions = Services::cluster(&self.services.view_store.current())?.has(Feature::Regions);
        kind.region_only = kind.region_only.filter(|on| *on || has_regions);
        let has_compression = self.services.view_store.current().has(Feature::SharedBodies);
        kind.store_uncompressed = kind.store_uncompressed.filter(|on| *on || has_compression);
        ordering::drop_defaults_below_level(&self.services.view_store.current(), &mut kind);
        let is_region_only = kind.region_only == Some(true);
        let (name, dead_letter) = (kind.name.clone(), kind.dead_letter.clone().unwrap_or_default());
        reachability::check_dead_letters(&self.services.view_store.current(), &dead_letter)?;
        let view = self.services.view_store.current();
        kind.log = bus_log::at_level(&view, kind.log.take())?;
        let logged = logged_after(view.bus(permit.account(), &name).map(Arc::as_ref), &kind, key.as_deref());
        let owner = |view: &View| view.bus(permit.account(), &name).map(|bus| bus.uid);
        let (content, kind) = self.update_with_key(&permit, key, owner, Kind::UpdateBus(kind)).await?;
        let changed = self.services.change(&permit, write_options, content, kind).await?;
        let event_bus = changed.view.bus(permit.account(), &name).map(|bus| to_api(&changed.view, bus)).transpose()?;
        let mut warnings = self.bus_warnings(&permit, &changed.view, &logged, &dead_letter)?;
        if let Some(bus) = changed.view.bus(permit.account(), &name).filter(|_| is_region_only) {
            // The view of a dry run does not have the change.
            let bus = Bus { region_only: true, ..Bus::clone(bus) };
            warnings.extend(region_only::bus_warnings(&changed.view, &bus, self.services.clock.wall()));
        }
        Ok(UpdateEventBusResponse { event_bus, warnings, control_index: changed.index.0 })
    }

    /// Returns warnings about the bus's dead-letter queue and delivery log.
    fn bus_warnings(
        &self,
        permit: &Authorized,
        view: &View,
        logged: &LoggedBus,
        dead_letter: &str,
    ) -> Result<Vec<Warning>, Refusal> {
        let scope = Services::cluster(view)?.scope.of_account(permit.account());
        let bus = Arn::bus(&scope, &BusName::parse(&logged.name).map_err(errors::fault)?);
        let sender = SendingRule { rule: &bus, role: "", now: self.services.clock.wall() };
        Ok([sender.of_bus(view, &logged.name, dead_letter), logged.warnings(&self.services, view, &bus)].concat())
    }

    async fn delete_bus(&self, validated: Validated<BusChange<ByName>>) -> Result<DeleteEventBusResponse, Refusal> {
        let (permit, BusChange { kind, write_options, .. }) = validated.into_parts();
        let view = self.services.view_store.current();
        let name = BusName::parse(&kind.name).map_err(errors::fault)?;
        let (mut warnings, discarded) = match view.bus(permit.account(), name.as_str()) {
            Some(bus) => {
                let arn = Arn::bus(&Services::cluster(&view)?.scope.of_account(permit.account()), &name);
                let deleted = DeletedResource::Target(arn.clone());
                let users = deleted.warnings(&view, &arn, "Event bus", name.as_str(), self.services.clock.wall()).await;
                (users, discards::of_bus(&self.services, bus).await)
            }
            // Deleting a bus that does not exist succeeds.
            None => (Vec::new(), None),
        };
        let changed = self.services.change(&permit, write_options, [0; 16], Kind::DeleteBus(kind)).await;
        let changed = changed.map_err(|refusal| discards::add_to_refusal(refusal, discarded.as_ref()))?;
        warnings.extend(discarded);
        Ok(DeleteEventBusResponse { warnings, control_index: changed.index.0 })
    }

    async fn describe_bus(&self, validated: Validated<DescribeBusInput>) -> Result<DescribeEventBusResponse, Refusal> {
        let (permit, DescribeBusInput { bus, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let name = bus.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let found = view.bus(permit.account(), name).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, name)))?;
        Ok(DescribeEventBusResponse { event_bus: Some(to_api(&view, found)?) })
    }

    async fn list_buses(&self, validated: Validated<(Page, String, bool)>) -> Result<ListEventBusesResponse, Refusal> {
        let (permit, (page, prefix, allow_stale)) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let buses = view.buses(permit.account()).filter(|bus| bus.name.as_str().starts_with(&prefix));
        let (buses, next_page_token) = page.take(&self.services.handles, buses.map(|bus| (bus.name.as_str(), bus)))?;
        // Omit policies: a page of them could exceed the message size limit.
        let shown = |bus| Ok(EventBus { policy: String::new(), ..to_api(&view, bus)? });
        let event_buses = buses.into_iter().map(|bus: &Arc<Bus>| shown(bus)).collect::<Result<_, Refusal>>()?;
        Ok(ListEventBusesResponse { event_buses, next_page_token })
    }
}

handlers! {
    CreateEventBusRequest: check_create => create_bus;
    DescribeEventBusRequest: check_describe => describe_bus;
    UpdateEventBusRequest: check_update => update_bus;
    DeleteEventBusRequest: check_delete => delete_bus;
    ListEventBusesRequest: check_list => list_buses;
    PutPermissionRequest: policies::check_put => handle_put_permission;
    RemovePermissionRequest: policies::check_remove => handle_remove_permission;
}
