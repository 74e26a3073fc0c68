//! Handles ExplainEvent and SearchEvents, and decides how much of an event the caller may see.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::millis;
use bascule_api::v1::{
    EventOriginKind, EventOutcome, ExplainEventRequest, ExplainEventResponse, SearchEventsRequest, SearchEventsResponse,
};
use bascule_authz::payload_read::Origin;
use bascule_handlers::page::{self, Page};
use bascule_handlers::request_fields::{self, NameOrArn};
use bascule_ingress::limits::PAGE_LIMIT_ITEMS;
use bascule_ingress::ports::history::{ExplainQuery, QueueRights, Runs, SearchFilter, SearchQuery};
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id::EventId;
use bascule_model::limits::{DETAIL_TYPE_LIMIT_CHARS, NAME_LIMIT_CHARS, PUT_EVENTS_LIMIT_BYTES};
use bascule_model::name::RuleName;
use bascule_model::time::Millis;
use bascule_permissions::operation::Operation;
use bascule_statemachine::codec::control::schedule_runs::GROUP_PREFIX;
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::{SCHEDULE, SCHEDULE_GROUP};
use bascule_view::{Bus, View, schedule_bus_uid};

use crate::Handlers;

/// The most other buses in which an explanation looks for a matching rule.
const OTHER_BUSES_LIMIT_COUNT: usize = 200;
/// The longest page token of a search.
const SEARCH_TOKEN_LIMIT_CHARS: usize = 16_384;

struct ExplainInput {
    id: EventId,
    place: Place,
    rule: Option<String>,
}

struct SearchInput {
    place: Place,
    schedule: String,
    filter: SearchFilter,
    include_preview: bool,
    page: Page,
}

/// Whose history a request names.
enum Place {
    Bus(NameOrArn),
    /// Taken from the text that was authorized, and never from the name in a bus's ARN.
    Group(String),
}

impl Place {
    fn of(text: &str) -> Result<Self, Refusal> {
        let bus = request_fields::bus("EventBusName", text)?;
        Ok(text.strip_prefix(GROUP_PREFIX).map_or(Self::Bus(bus), |group| Self::Group(group.to_owned())))
    }
}

/// The history of a [`Place`].
struct Found {
    view: Arc<View>,
    bus: Arc<Bus>,
    /// The ARN of the bus or the group.
    arn: String,
    runs: Option<Runs>,
}

fn check_explain(_: &Authorized, request: ExplainEventRequest) -> Result<ExplainInput, Refusal> {
    let invalid = || errors::field("EventId", "it must be a UUID, as returned by PutEvents", &request.event_id);
    let id = EventId::parse(&request.event_id).ok_or_else(invalid)?;
    let place = Place::of(&request.event_bus_name)?;
    if !request.rule.is_empty() {
        if matches!(place, Place::Group(_)) {
            return Err(errors::field("Rule", "a group of schedules has no rules", &request.rule));
        }
        RuleName::parse(&request.rule).map_err(errors::fault)?;
    }
    Ok(ExplainInput { id, place, rule: Some(request.rule).filter(|rule| !rule.is_empty()) })
}

fn check_search(permit: &Authorized, request: SearchEventsRequest) -> Result<SearchInput, Refusal> {
    let place = Place::of(&request.event_bus_name)?;
    let text = |field: &str, text: &str, limit: usize| match text.chars().count() {
        0 => Ok(None),
        count if count <= limit => Ok(Some(text.to_owned())),
        count => Err(errors::field(field, format!("it must have at most {limit} characters"), &count.to_string())),
    };
    let time = |field: &str, time: Option<Option<Millis>>, default: u64| {
        let invalid = || errors::field(field, "it must be a valid time in 1970 or later", "");
        time.unwrap_or(Some(Millis(default))).ok_or_else(invalid)
    };
    let from = time("StartTime", request.start_time.as_ref().map(millis), 0)?;
    let to = time("EndTime", request.end_time.as_ref().map(millis), u64::MAX)?;
    if to <= from {
        return Err(errors::field("EndTime", "it must be after StartTime", &to.rfc3339_seconds()));
    }
    let mut outcomes = Vec::new();
    for number in &request.outcomes {
        match EventOutcome::try_from(*number) {
            Ok(EventOutcome::Unspecified | EventOutcome::Unknown) | Err(_) => {
                return Err(errors::field("Outcomes", "no recorded event has this outcome", &number.to_string()));
            }
            Ok(outcome) if outcomes.contains(&outcome) => {}
            Ok(outcome) => outcomes.push(outcome),
        }
    }
    // Only the size of a put limits a source.
    let source = text("Source", &request.source, PUT_EVENTS_LIMIT_BYTES)?;
    let detail_type = text("DetailType", &request.detail_type, DETAIL_TYPE_LIMIT_CHARS)?;
    request_fields::optional_pattern(&request.event_pattern)?;
    let (pattern, schedule) =
        (request.event_pattern, text("Schedule", &request.schedule, NAME_LIMIT_CHARS)?.unwrap_or_default());
    if !schedule.is_empty() && matches!(place, Place::Bus(_)) {
        return Err(errors::field("Schedule", "it needs `schedule-group/NAME` in place of a bus", &schedule));
    }
    if matches!(place, Place::Group(_)) && (source.is_some() || detail_type.is_some()) {
        return Err(errors::field("Source", "a run has no source or detail type; search by schedule or pattern", ""));
    }
    // A token is a position, and is not bound to the times: "an hour ago" is another time in each call.
    let invalid_only = request.invalid_only;
    let rest = format!("{outcomes:?} {invalid_only}{}", [&*schedule, &*pattern].join(" ").trim_end());
    let filters: [&str; 4] = [&request.event_bus_name, &request.source, &request.detail_type, &rest];
    let limits = (PAGE_LIMIT_ITEMS, SEARCH_TOKEN_LIMIT_CHARS);
    let page = Page::check_within(permit, request.page_size, request.page_token, &filters, limits)?;
    let filter = SearchFilter { source, detail_type, pattern, runs: None, outcomes, invalid_only, from, to };
    Ok(SearchInput { place, schedule, filter, include_preview: request.include_preview, page })
}

impl Handlers {
    async fn explain_event(&self, validated: Validated<ExplainInput>) -> Result<ExplainEventResponse, Refusal> {
        let (permit, ExplainInput { id, place, rule }) = validated.into_parts();
        let Found { view, bus, arn, runs } = self.history_of(&permit, &place).await?;
        let scope = Services::cluster(&view)?.scope.of_account(permit.account());
        let other_buses = view
            .buses(permit.account())
            .filter(|other| runs.is_none() && other.uid != bus.uid && !other.is_audit_bus && !other.rules.is_empty())
            .take(OTHER_BUSES_LIMIT_COUNT)
            .filter(|other| permit.may_read_events(Operation::ExplainEvent, &Arn::bus(&scope, &other.name).to_string()))
            .cloned()
            .collect();
        let texts = permit.text_permit(Operation::GetEvent, &arn);
        let permit = Arc::new(permit);
        let queue_rights = Arc::new({
            let permit = Arc::clone(&permit);
            move |queue: &str| {
                let may =
                    |operation| permit.account() == permit.caller_account() && permit.may_on_queue(operation, queue);
                QueueRights {
                    sees_consumers: may(Operation::DescribeQueueStatus),
                    sees_errors: may(Operation::PeekMessages),
                }
            }
        });
        let may_decrypt = Arc::new({
            let permit = Arc::clone(&permit);
            move |key: &bascule_view::EncryptionKey| permit.authorize_message_key(key).is_ok()
        });
        let mut query = ExplainQuery {
            view,
            bus,
            runs,
            id,
            rule,
            shows_content: false,
            texts,
            other_buses,
            queue_rights,
            may_decrypt,
        };
        // The first check keeps a denial out of the audit record. The last records that the event was shown.
        query.shows_content = permit.may_read_events(Operation::GetEvent, &arn)
            && self.may_read_run(&permit, &query).await?
            && permit.authorize_reading_events(Operation::GetEvent, &arn).is_ok();
        let is_denied = query.runs.is_none() && permit.check_origin(Origin::Bus(query.bus.name.as_str())).is_err();
        let mut response = self.services.history.explain(query).await?;
        if is_denied {
            (response.source, response.detail_type) = Default::default();
        }
        Ok(response)
    }

    /// False if the event is the run of a schedule that the caller is denied.
    async fn may_read_run(&self, permit: &Authorized, query: &ExplainQuery) -> Result<bool, Refusal> {
        let Some(Runs { group, .. }) = &query.runs else { return Ok(true) };
        if permit.check_origin(Origin::Group(group)).is_ok() {
            return Ok(true);
        }
        let arrivals = self.services.history.explain(query.clone()).await?.arrivals;
        let origin =
            arrivals.iter().filter_map(|it| it.origin.as_ref()).find(|it| it.kind() == EventOriginKind::Schedule);
        let name = origin.and_then(|origin| origin.name.rsplit('/').next());
        Ok(name.is_some_and(|name| permit.check_origin(Origin::Schedule { group, name }).is_ok()))
    }

    async fn search_events(&self, validated: Validated<SearchInput>) -> Result<SearchEventsResponse, Refusal> {
        let (permit, SearchInput { place, schedule, mut filter, include_preview, page }) = validated.into_parts();
        let Found { view, bus, arn, runs } = self.history_of(&permit, &place).await?;
        let pattern_applied = !filter.pattern.is_empty();
        if pattern_applied {
            Services::require_feature(&view, Feature::PatternSearch)?;
        }
        filter.runs = runs;
        if let Some(runs) = &mut filter.runs {
            let (group, mut origin) = (runs.group.as_str(), Origin::Group(&runs.group));
            filter.from = filter.from.max(runs.since);
            if !schedule.is_empty() {
                let name = format!("{group}/{schedule}");
                runs.schedule_arn =
                    SCHEDULE.arn_of(&Services::cluster(&view)?.scope.of_account(permit.account()), &name);
                filter.from =
                    filter.from.max(view.schedule(permit.account(), &name).map_or(Millis(0), |it| it.created));
                origin = Origin::Schedule { group, name: &schedule };
            }
            if pattern_applied {
                permit.authorize_origin(origin)?;
            }
        }
        let is_denied = filter.runs.is_none() && permit.check_origin(Origin::Bus(bus.name.as_str())).is_err();
        let keys = &self.services.handles;
        let cursor = STANDARD_NO_PAD.decode(page.after(keys)?).map_err(|_| page::refused())?;
        let cursor = Some(cursor).filter(|cursor| !cursor.is_empty());
        let texts = permit.text_permit(Operation::GetEvent, &arn);
        // The first check keeps a denial out of the audit record. The last records that events were shown.
        let shows_preview = include_preview
            && filter.runs.is_none()
            && permit.may_read_events(Operation::GetEvent, &arn)
            && permit.authorize_reading_events(Operation::GetEvent, &arn).is_ok();
        let query = SearchQuery { view, bus, filter, texts, shows_preview, limit: page.size(), cursor };
        let mut found = self.services.history.search(query).await.ok_or_else(page::refused)?;
        for event in found.events.iter_mut().filter(|_| is_denied) {
            (event.source, event.detail_type) = Default::default();
        }
        let token = found.cursor.map(|cursor| page.token(keys, &STANDARD_NO_PAD.encode(cursor)));
        Ok(SearchEventsResponse {
            events: found.events,
            coverage: Some(found.coverage),
            pattern_applied,
            next_page_token: token.unwrap_or_default(),
        })
    }

    async fn history_of(&self, permit: &Authorized, place: &Place) -> Result<Found, Refusal> {
        let (view, account) = (self.services.view(false).await?, permit.account());
        Services::require_feature(&view, Feature::History)?;
        let scope = Services::cluster(&view)?.scope.of_account(account);
        let (bus, arn, runs) = match place {
            Place::Bus(bus) => {
                let name = bus.local_name(&scope, account, Noun::Bus)?;
                let bus = view.bus(account, name).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, name)))?;
                (bus, Arn::bus(&scope, &bus.name).to_string(), None)
            }
            Place::Group(group) => {
                let bus = view.bus_by_uid(schedule_bus_uid(account));
                let lanes = bus.iter().flat_map(|bus| bus.rules.values()).flat_map(|rule| rule.targets.values());
                let since = view.schedule_group_created(account, group);
                let lanes = lanes.filter(|lane| view.schedule_group_of(lane) == Some(group.as_str()));
                let lanes = lanes.filter(|lane| !view.was_left_before(lane.uid, since));
                let lanes: Vec<u64> = lanes.map(|lane| lane.uid.0).collect();
                let bus = bus.filter(|_| !lanes.is_empty()).ok_or_else(|| {
                    let message =
                        format!("schedule group `{group:.64}` does not exist, or has had no schedule for 15 days");
                    Refusal::new(Reason::ResourceNotFound, message)
                })?;
                let runs = Runs { group: group.clone(), lanes, since, schedule_arn: String::new() };
                (bus, SCHEDULE_GROUP.arn_of(&scope, group), Some(runs))
            }
        };
        Ok(Found { bus: Arc::clone(bus), arn, runs, view })
    }
}

handlers! {
    ExplainEventRequest: check_explain => explain_event;
    SearchEventsRequest: check_search => search_events;
}
