//! Handles ResendEvent, which finds a stored event and makes it pending again for one target.
//!
//! A resend gets a new delivery id, because it must arrive even if the first delivery did. A redrive keeps the id. A
//! resend scans archives, because an index of ids would add a row to every archived event.

use bascule_api::admin::v1::{EventStore, ResendEventRequest, ResendEventResponse};
use bascule_api::status::Refusal;
use bascule_authz::target_authz::rule_arn;
use bascule_handlers::page::Page;
use bascule_handlers::request_fields;
use bascule_ingress::errors;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id::{self, ArrivalId, DeliveryId, EventId};
use bascule_model::uid::GroupId;
use bascule_pattern::{Event, Pattern};
use bascule_permissions::operation::Operation;
use bascule_statemachine::codec::payload::Payload;
use bascule_view::{Lane, View};

use super::TargetName;
use super::search::{self, Cursor, Found, Place};
use crate::Handlers;
use crate::limits::RESEND_SEARCH_LIMIT_MS;

pub(super) struct ResendInput {
    name: TargetName,
    id: EventId,
    page: Page,
    options: WriteOptions,
}

pub(super) fn check(permit: &Authorized, request: ResendEventRequest) -> Result<ResendInput, Refusal> {
    let name = TargetName::parse(&request.event_bus_name, &request.rule, &request.target_id)?;
    let text = &request.event_id;
    let id = EventId::parse(text).ok_or_else(|| errors::field("EventId", "it must be a UUID", text))?;
    let page = Page::check(permit, 0, request.next_token, &[&name.bus.name, &request.rule, &request.target_id, text])?;
    Ok(ResendInput {
        name,
        id,
        page,
        options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

/// Something that stores events, and the operation whose permission it takes to read them.
struct Store {
    kind: EventStore,
    operation: Operation,
    arn: String,
    /// The name of an archive.
    name: String,
    places: Vec<Place>,
}

/// Returns the stores of the target's bus, starting with its dead letters.
fn stores(view: &View, lane: &Lane) -> Result<Vec<Store>, Refusal> {
    let bus = view.bus_by_uid(lane.bus).ok_or_else(|| errors::internal("a target has no bus"))?;
    let scope = Services::cluster(view)?.scope.of_account(bus.account);
    let arn = Arn::bus(&scope, &bus.name).to_string();
    let of_bus = |kind, operation, places| Store { kind, operation, arn: arn.clone(), name: String::new(), places };
    let mut stores = vec![
        of_bus(
            EventStore::DeadLetters,
            Operation::ListDeadLetters,
            vec![Place::OwnDeadLetters, Place::OtherDeadLetters],
        ),
        of_bus(EventStore::Pending, Operation::GetEvent, vec![Place::Pending]),
    ];
    let archives = view.every_archive().filter(|archive| archive.bus == lane.bus);
    stores.extend(archives.filter_map(|archive| view.archive_resource(archive.uid)).map(|archive| Store {
        kind: EventStore::Archive,
        operation: Operation::ReadArchive,
        arn: format!(
            "arn:{}:events:{}:{}:archive/{}",
            scope.partition(),
            scope.region(),
            archive.account,
            archive.name
        ),
        name: archive.name.clone(),
        places: Place::of_archive(archive.uid),
    }));
    Ok(stores)
}

/// Says where the event is not. It does not reveal the names of the stores that the caller may not read.
fn not_found(id: EventId, searched: &[Store], denied: &[Store]) -> Refusal {
    let names = searched.iter().map(|store| match store.kind {
        EventStore::DeadLetters => "the bus's dead letters".to_owned(),
        EventStore::Pending => "the pending events".to_owned(),
        EventStore::Archive | EventStore::Unspecified => format!("archive `{}`", store.name),
    });
    let mut rights: Vec<&str> = denied.iter().map(|store| store.operation.action()).collect();
    rights.dedup();
    let advice = match rights.as_slice() {
        [] => "Check the id and the bus. Only an archive keeps an event after its delivery".to_owned(),
        _ => format!("To search the other places, you need {}", rights.join(" and ")),
    };
    let names = names.collect::<Vec<_>>().join(", ");
    let message = format!("no readable copy of event `{id}` is stored in: {names}. {advice}");
    Refusal { message, ..errors::fault(Fault::not_found(Noun::Event, id.to_string())) }
}

/// Whether the target's rule matches the event, or is the scheduled rule that put it.
fn matches_rule(view: &View, lane: &Lane, event: &[u8]) -> bool {
    let Some(event) = std::str::from_utf8(event).ok().and_then(|text| Event::parse(text).ok()) else { return false };
    let scheduled = rule_arn(view, lane)
        .and_then(|arn| Pattern::parse_stored(&format!(r#"{{"source":["aws.events"],"resources":["{arn}"]}}"#)).ok());
    let own = view.rule(lane.rule).and_then(|rule| rule.pattern.as_deref());
    own.into_iter().chain(scheduled.as_ref()).any(|pattern| matches!(pattern.matches(&event), Ok(true)))
}

enum Searched<'a> {
    Found(&'a Store, Box<Found>, Box<Payload>),
    OutOfTime(Cursor),
    Nowhere,
}

impl Handlers {
    pub(super) async fn resend_event(&self, validated: Validated<ResendInput>) -> Result<ResendEventResponse, Refusal> {
        let (permit, ResendInput { name, id, page, options }) = validated.into_parts();
        let (view, lane) = self.find_target(&permit, &name).await?;
        let (readable, denied): (Vec<_>, Vec<_>) =
            stores(&view, &lane)?.into_iter().partition(|store| permit.may_read_events(store.operation, &store.arn));
        // Records a permission that allows the search, or fails if the caller has none.
        if let Some(first) = readable.first().or(denied.first()) {
            permit.authorize_reading_events(first.operation, &first.arn)?;
        }
        let start =
            Cursor { began: self.services.clock.wall(), place: Place::OwnDeadLetters, group: GroupId(0), at: (0, 0) };
        let cursor = Cursor::read(&page.after(&self.services.handles)?).unwrap_or(start);
        let response = ResendEventResponse { control_index: view.index.0, ..Default::default() };
        let (store, found, payload) = match Box::pin(self.search(&view, (&lane, id), &readable, cursor)).await? {
            Searched::Found(store, found, payload) => (store, found, *payload),
            Searched::OutOfTime(cursor) => {
                let next_token = page.token(&self.services.handles, &cursor.write());
                return Ok(ResendEventResponse { next_token, ..response });
            }
            Searched::Nowhere => return Err(not_found(id, &readable, &denied)),
        };
        permit.authorize_reading_events(store.operation, &store.arn)?;
        if found.letter.is_none() && !found.is_pending && !matches_rule(&view, &lane, &payload.body) {
            let reason =
                format!("the event does not match the pattern of rule `{}`, so its targets may not get it", name.rule);
            return Err(errors::field("EventId", reason, &id.to_string()));
        }
        // A new arrival gives a new delivery id, or the target would drop the event as a duplicate.
        let arrival = match options.request_id.as_str() {
            "" => self.services.put.new_event_id().map_err(|error| errors::write_error(&error))?.arrival(),
            request => ArrivalId(id::hash("resend", &[&id.0, request.as_bytes()])),
        };
        let bus = permit.to_put_again(&view, lane.bus, &payload)?;
        if !options.validate_only {
            let resend = self.services.put.resend(
                &view,
                (&lane, bus),
                (id, arrival, found.hops),
                &payload,
                found.letter.as_ref(),
            );
            Box::pin(resend).await.map_err(|error| errors::write_error(&error))?;
        }
        Ok(ResendEventResponse {
            found_in: store.kind.into(),
            archive_name: store.name.clone(),
            delivery_id: DeliveryId::of(arrival, lane.uid).to_string(),
            already_pending: found.is_pending,
            ..response
        })
    }

    /// Searches from the cursor on, until it has a copy that can be decrypted or the time is up.
    async fn search<'a>(
        &self,
        view: &View,
        (lane, id): (&Lane, EventId),
        stores: &'a [Store],
        from: Cursor,
    ) -> Result<Searched<'a>, Refusal> {
        let (began, groups) = (self.services.clock.boot(), self.services.leaders.groups());
        let mut parts = Vec::new();
        for store in stores {
            for place in &store.places {
                parts.extend(groups.iter().map(|group| (*place, *group, store)));
            }
        }
        parts.retain(|(place, group, _)| (*place, *group) >= (from.place, from.group));
        parts.sort_unstable_by_key(|(place, group, _)| (*place, *group));
        for (place, group, store) in parts {
            let mut next = Some(if (place, group) == (from.place, from.group) { from.at } else { (0, 0) });
            while let Some(at) = next {
                let cursor = Cursor { place, group, at, ..from };
                if self.services.clock.boot().since(began) >= RESEND_SEARCH_LIMIT_MS {
                    return Ok(Searched::OutOfTime(cursor));
                }
                let (found, following) = search::step(&*self.services.leaders, lane, id, cursor).await?;
                if let Some(found) = found {
                    match self.services.crypto.decrypt(view, found.binding, &found.frame).await {
                        Ok(payload) => return Ok(Searched::Found(store, Box::new(found), Box::new(payload))),
                        // Another copy may have another key.
                        Err(error) if error.is_final() => {}
                        Err(error) => return Err(errors::crypto_error(&error)),
                    }
                }
                next = following;
                // A local leader answers without yielding.
                tokio::task::yield_now().await;
            }
        }
        Ok(Searched::Nowhere)
    }
}
