//! Creates, describes, replaces, deletes and lists schedules. Their groups are generic resources.
//!
//! In: an authorized request.
//! Out: a command with the schedule's stored form, or schedules from the view.
//! Never: reads more of an account's schedules than one page holds.

mod forms;
mod groups;
mod targets;

use std::sync::Arc;

use bascule_api::fields::{self, Fields};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    self, CreateScheduleRequest, CreateScheduleResponse, DeleteScheduleRequest, DeleteScheduleResponse,
    DescribeScheduleRequest, DescribeScheduleResponse, ListSchedulesRequest, ListSchedulesResponse, ScheduleState,
    UpdateScheduleRequest, UpdateScheduleResponse, Warning,
};
use bascule_handlers::page::Page;
use bascule_handlers::request_fields;
use bascule_handlers::resources::{missing_of_kind, name_kind};
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::arn::{Arn, Scope};
use bascule_model::fault::Fault;
use bascule_model::id;
use bascule_model::limits::{ACCOUNT_SCHEDULES_LIMIT_COUNT, NAME_LIMIT_CHARS};
use bascule_model::name::{AccountId, DestinationName};
use bascule_model::schedule::timetable::Timetable;
use bascule_model::time::Millis;
use bascule_permissions::operation::Operation;
use bascule_permissions::schedules::group_or_default;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::schedules::{GROUP_KIND, SCHEDULE_KIND, ScheduleSpec};
use bascule_statemachine::codec::control::{Kind, PutResource, ResourceKey};
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::{SCHEDULE, SCHEDULE_GROUP};
use bascule_view::{Schedule, ScheduleClass, View};

use crate::Handlers;

/// How many due times a response shows.
const NEXT_RUNS_COUNT: usize = 5;

struct PutInput {
    /// `GROUP/NAME`.
    name: String,
    given: CreateScheduleRequest,
    write_options: WriteOptions,
}

fn stored_name(group: &str, name: &str) -> Result<String, Refusal> {
    let group = group_or_default(group);
    for (field, text) in [("Name", name), ("GroupName", group)] {
        let reason = || format!("it must have 1 to {NAME_LIMIT_CHARS} characters from `.-_A-Za-z0-9`");
        DestinationName::parse(text).map_err(|_| errors::field(field, reason(), text))?;
    }
    Ok(format!("{group}/{name}"))
}

fn split(stored_name: &str) -> (&str, &str) {
    stored_name.split_once('/').unwrap_or_default()
}

fn check_create(_: &Authorized, given: CreateScheduleRequest) -> Result<PutInput, Refusal> {
    let write_options = request_fields::write_options(given.request_id.clone(), given.validate_only)?;
    Ok(PutInput { name: stored_name(&given.group_name, &given.name)?, given, write_options })
}

fn check_update(permit: &Authorized, given: UpdateScheduleRequest) -> Result<PutInput, Refusal> {
    check_create(permit, Fields::of(&given).converted())
}

fn check_delete(_: &Authorized, request: DeleteScheduleRequest) -> Result<(String, WriteOptions), Refusal> {
    let name = stored_name(&request.group_name, &request.name)?;
    Ok((name, request_fields::write_options(request.request_id, request.validate_only)?))
}

fn check_describe(_: &Authorized, request: DescribeScheduleRequest) -> Result<(String, bool), Refusal> {
    let DescribeScheduleRequest { name, group_name, allow_stale } = request;
    Ok((stored_name(&group_name, &name)?, allow_stale))
}

fn check_list(permit: &Authorized, request: ListSchedulesRequest) -> Result<(Page, ListSchedulesRequest), Refusal> {
    for (field, text) in [("NamePrefix", &request.name_prefix), ("GroupName", &request.group_name)] {
        Fault::check_max_chars(field, text, NAME_LIMIT_CHARS).map_err(errors::fault)?;
    }
    let (state, kinds) = (forms::state_of(request.state)?, if request.recurring_only { "recurring" } else { "" });
    let filters = [request.group_name.as_str(), &request.name_prefix, state.as_str_name(), kinds];
    Ok((Page::check(permit, request.page_size, request.page_token.clone(), &filters)?, request))
}

fn spec_of(schedule: &Schedule) -> Result<ScheduleSpec, Refusal> {
    schedule.spec().map_err(|error| errors::internal(&error.to_string()))
}

/// Adds the name and the times to what a definition shows.
fn named(shown: v1::Schedule, scope: &Scope, name: &str, (created, changed): (Millis, Millis)) -> v1::Schedule {
    v1::Schedule {
        name: split(name).1.to_owned(),
        group_name: split(name).0.to_owned(),
        arn: SCHEDULE.arn_of(scope, name),
        creation_time: Some(timestamp(created)),
        last_modified_time: Some(timestamp(changed)),
        ..shown
    }
}

fn with_next_runs(spec: ScheduleSpec, now: Millis) -> v1::Schedule {
    let table = Timetable::parse(&spec.timing()).ok().filter(|_| !spec.is_disabled);
    let next_runs = table.iter().flat_map(|table| table.upcoming(now)).take(NEXT_RUNS_COUNT).map(timestamp).collect();
    v1::Schedule { next_runs, ..forms::to_api(spec) }
}

/// Returns the next `count` schedules after the stored name `after`. Each group costs a few searches, however large it is.
fn listed<'a>(
    view: &'a View,
    account: AccountId,
    request: &ListSchedulesRequest,
    after: &str,
    count: usize,
) -> Vec<&'a Arc<Schedule>> {
    let is_wanted = |class: &ScheduleClass| {
        let other_state = if class.is_disabled { ScheduleState::Enabled } else { ScheduleState::Disabled };
        request.state() != other_state && !(request.recurring_only && class.is_one_time)
    };
    let groups = view.resources(GROUP_KIND, account).map(|group| group.name.as_str());
    let mut found: Vec<&Arc<Schedule>> = Vec::new();
    for group in
        groups.filter(|it| *it >= split(after).0 && (request.group_name.is_empty() || *it == request.group_name))
    {
        let (prefix, before) = (format!("{group}/{}", request.name_prefix), found.len());
        let from: Arc<str> = if group == split(after).0 { after } else { &prefix }.into();
        for class in ScheduleClass::all().filter(is_wanted) {
            let all = view.schedules_from(account, class, Arc::clone(&from)).filter(|it| *it.name != *after);
            found.extend(all.take_while(|it| it.name.starts_with(&prefix)).take(count - before));
        }
        found[before..].sort_unstable_by(|one, other| one.name.cmp(&other.name));
        if found.len() >= count {
            break;
        }
    }
    found.truncate(count);
    found
}

impl Handlers {
    /// Validates a definition against a view, and returns its stored form with warnings about its target.
    fn resolve_schedule(
        &self,
        (permit, view): (&Authorized, &Arc<View>),
        input: &PutInput,
    ) -> Result<(ScheduleSpec, Vec<Warning>), Refusal> {
        Services::require_feature(view, Feature::Scheduler)?;
        let scope = Services::cluster(view)?.scope.of_account(permit.account());
        let (mut spec, target) = forms::from_api(view, &input.given, &scope)?;
        let group = Arn::parse("GroupName", &SCHEDULE_GROUP.arn_of(&scope, split(&input.name).0));
        let old = view.schedule(permit.account(), &input.name).map(|old| spec_of(old)).transpose()?;
        if spec.timing().has_newer_spelling() {
            Services::require_feature(view, Feature::ScheduleSpellings)?;
        }
        forms::check_will_run(&spec, old.as_ref(), self.services.clock.wall())?;
        let warnings = targets::resolve(
            (&self.services, view.as_ref()),
            &group.map_err(errors::fault)?,
            target,
            old.as_ref(),
            &mut spec,
        )?;
        if spec.target.as_ref().is_some_and(|target| target.connection_uid != 0) {
            // The view of the authorization may have led to another connection.
            permit.recheck_against(Arc::clone(view))?;
        }
        Ok((spec, warnings))
    }

    async fn put_schedule(&self, validated: Validated<PutInput>) -> Result<CreateScheduleResponse, Refusal> {
        let (permit, input) = validated.into_parts();
        let create = permit.operation() == Operation::CreateSchedule;
        // Confirming the view costs a round trip, which only a create with a built-in or recorded target can save. A
        // role or a connection may just have been stored through another node.
        let quick = create.then(|| self.resolve_schedule((&permit, &self.services.view_store.current()), &input));
        let is_final = |spec: &ScheduleSpec| spec.target.as_ref().is_some_and(|target| target.connection_uid == 0);
        let (spec, mut warnings) = match quick.and_then(Result::ok).filter(|(spec, _)| is_final(spec)) {
            Some(resolved) => resolved,
            None => self.resolve_schedule((&permit, &self.services.view(false).await?), &input)?,
        };
        let PutInput { name, given, write_options } = input;
        let content = id::hash("content", &[permit.operation().name().as_bytes(), &fields::encode(&given)]);
        let put = Kind::PutResource(PutResource {
            kind: SCHEDULE_KIND.to_owned(),
            name: name.clone(),
            spec: codec::encode(&spec),
            create,
            limit: ACCOUNT_SCHEDULES_LIMIT_COUNT,
            ..PutResource::default()
        });
        let changed = self.services.change(&permit, write_options, content, put).await;
        let (changed, now) = (changed.map_err(|refusal| name_kind(refusal, "", ""))?, self.services.clock.wall());
        // It is absent after a dry run, and if it has already run and deleted itself.
        let (spec, times) = match changed.view.schedule(permit.account(), &name).filter(|_| !given.validate_only) {
            Some(stored) => (spec_of(stored)?, (stored.created, stored.changed)),
            None => (ScheduleSpec { since_ms: now.0, ..spec }, (now, now)),
        };
        let scope = Services::cluster(&changed.view)?.scope.of_account(permit.account());
        let schedule = named(with_next_runs(spec, now), &scope, &name, times);
        if schedule.next_runs.is_empty() && schedule.state() == ScheduleState::Enabled {
            warnings.push(Warning {
                warning_code: Reason::ScheduleInvalid.name().to_owned(),
                subject: schedule.name.clone(),
                resource_arn: schedule.arn.clone(),
                warning_message: format!(
                    "schedule `{name}` has no due time in the future. A one-time schedule that has not run yet runs at \
                     once. Check the expression, the time zone and the end date."
                ),
            });
        }
        Ok(CreateScheduleResponse { schedule: Some(schedule), warnings, control_index: changed.index.0 })
    }

    async fn update_schedule(&self, validated: Validated<PutInput>) -> Result<UpdateScheduleResponse, Refusal> {
        let CreateScheduleResponse { schedule, warnings, control_index } = self.put_schedule(validated).await?;
        Ok(UpdateScheduleResponse { schedule, warnings, control_index })
    }

    async fn delete_schedule(
        &self,
        validated: Validated<(String, WriteOptions)>,
    ) -> Result<DeleteScheduleResponse, Refusal> {
        let (permit, (name, write_options)) = validated.into_parts();
        let delete = Kind::DeleteResource(ResourceKey { kind: SCHEDULE_KIND.to_owned(), name });
        let changed = self.services.change(&permit, write_options, [0; 16], delete).await;
        Ok(DeleteScheduleResponse { control_index: changed.map_err(|refusal| name_kind(refusal, "", ""))?.index.0 })
    }

    async fn describe_schedule(
        &self,
        validated: Validated<(String, bool)>,
    ) -> Result<DescribeScheduleResponse, Refusal> {
        let (permit, (name, allow_stale)) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let stored = view.schedule(permit.account(), &name).ok_or_else(|| missing_of_kind(SCHEDULE_KIND, &name))?;
        let mut shown = with_next_runs(spec_of(stored)?, self.services.clock.wall());
        if view.is_schedule_group_deleting(stored.group) {
            shown.next_runs.clear();
        }
        let scope = Services::cluster(&view)?.scope.of_account(permit.account());
        Ok(DescribeScheduleResponse { schedule: Some(named(shown, &scope, &name, (stored.created, stored.changed))) })
    }

    async fn list_schedules(
        &self,
        validated: Validated<(Page, ListSchedulesRequest)>,
    ) -> Result<ListSchedulesResponse, Refusal> {
        let (permit, (page, request)) = validated.into_parts();
        let (view, account) = (self.services.view(request.allow_stale).await?, permit.account());
        if !request.group_name.is_empty() && view.resource(GROUP_KIND, account, &request.group_name).is_none() {
            return Err(missing_of_kind(GROUP_KIND, &request.group_name));
        }
        let keys = &self.services.handles;
        let mut found = listed(&view, account, &request, &page.after(keys)?, page.size() + 1);
        let has_more = found.len() > page.size();
        found.truncate(page.size());
        let next_page_token =
            found.last().filter(|_| has_more).map(|it| page.token(keys, &it.name)).unwrap_or_default();
        let scope = Services::cluster(&view)?.scope.of_account(account);
        let show = |it: &Arc<Schedule>| {
            spec_of(it).map(|spec| named(forms::summary(&spec), &scope, &it.name, (it.created, it.changed)))
        };
        Ok(ListSchedulesResponse { schedules: found.into_iter().map(show).collect::<Result<_, _>>()?, next_page_token })
    }
}

handlers! {
    CreateScheduleRequest: check_create => put_schedule;
    DescribeScheduleRequest: check_describe => describe_schedule;
    UpdateScheduleRequest: check_update => update_schedule;
    DeleteScheduleRequest: check_delete => delete_schedule;
    ListSchedulesRequest: check_list => list_schedules;
}
