//! Lists the dead letters in a bus's built-in dead-letter table. Its modules redrive and purge them.
//!
//! In: a bus, a group of schedules or a queue, and filters.
//! Out: one page of dead letters or of counts, and a token for the next.
//! Never: examines an unlimited number in one call.

mod purge;
mod redrive;
mod redrive_queue;
mod selection;

use std::sync::Arc;

use bascule_api::admin::v1::{DeadLetter, ExhaustedRetryCondition, ListDeadLettersRequest, ListDeadLettersResponse};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_authz::payload_read::Origin;
use bascule_authz::target_authz::rule_arn;
use bascule_handlers::page::Page;
use bascule_handlers::request_fields;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_permissions::operation::Operation;
use bascule_routing::event_text::{TextPermit, TextReader};
use bascule_routing::payload_crypto::FrameBinding;
use bascule_routing::put::runs::RunFacts;
use bascule_statemachine::codec::control::schedule_runs::GROUP_PREFIX;
use bascule_statemachine::codec::control::schedules::{DEFAULT_GROUP, GROUP_KIND};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::ports::query::StoredDeadLetter;
use bascule_statemachine::shard::stored::StoredMessage;
use bascule_view::{Bus, Lane, View, schedule_bus_uid};
use futures_util::future::join_all;

use crate::Handlers;
use crate::limits::DEAD_LETTERS_LIMIT_BYTES;

use selection::Examined;

struct ListDeadLettersInput {
    page: Page,
    owner: LetterOwner,
    rule: Option<Arn>,
    error_code: String,
    omit_event: bool,
}

/// The bus or the group of schedules whose dead letters a request names.
pub(super) struct LetterOwner {
    pub(super) bus: request_fields::NameOrArn,
    /// Taken from the text that was authorized, and never from the name in a bus's ARN.
    group: Option<String>,
}

/// Where an owner's dead letters are.
pub(super) struct LetterTable<'view> {
    pub(super) bus: &'view Bus,
    /// All groups of an account share one table.
    group_arn: Option<String>,
    /// Earlier dead letters belong to a deleted group of the same name.
    since: Millis,
}

impl LetterOwner {
    pub(super) fn parse(text: &str) -> Result<Self, Refusal> {
        let group = text.strip_prefix(GROUP_PREFIX).map(str::to_owned);
        Ok(Self { bus: request_fields::bus("EventBusName", text)?, group })
    }

    /// Returns `None` for a group whose schedules can have no dead letters. Those of a deleted group can.
    pub(super) fn table<'view>(
        &self,
        view: &'view View,
        account: AccountId,
    ) -> Result<Option<LetterTable<'view>>, Refusal> {
        let Some(group) = &self.group else {
            let name = self.bus.local_name(&Services::cluster(view)?.scope, account, Noun::Bus)?;
            let bus = view.bus(account, name).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, name)))?;
            return Ok(Some(LetterTable { bus, group_arn: None, since: Millis(0) }));
        };
        let is_in_group = |lane: &Arc<Lane>| view.schedule_group_of(lane) == Some(group.as_str());
        let bus = view.bus_by_uid(schedule_bus_uid(account));
        let bus = bus.filter(|bus| bus.rules.values().any(|rule| rule.targets.values().any(is_in_group)));
        if bus.is_none() && group != DEFAULT_GROUP && view.resource(GROUP_KIND, account, group).is_none() {
            return Err(errors::fault(Fault::not_found(Noun::Resource, &self.bus.name)));
        }
        let (arn, since) = (view.schedule_group_arn(account, group), view.schedule_group_created(account, group));
        Ok(bus.zip(arn).map(|(bus, arn)| LetterTable { bus, group_arn: Some(arn.to_string()), since }))
    }
}

impl LetterTable<'_> {
    /// Whether a dead letter of the table is the owner's.
    pub(super) fn has(&self, view: &View, letter: &StoredDeadLetter) -> bool {
        let Some(arn) = &self.group_arn else { return true };
        // A run of the deleted group can fail after the new one was created.
        let is_of_old_target = view.was_left_before(letter.target, self.since);
        arn == attribute(&letter.message, "RULE_ARN") && letter.message.enqueued() >= self.since && !is_of_old_target
    }

    /// Returns the owner's targets.
    fn lanes(&self, view: &View) -> impl Iterator<Item = &Arc<Lane>> {
        let all = self.bus.rules.values().flat_map(|rule| rule.targets.values());
        all.filter(move |lane| {
            self.group_arn.is_none() || self.group_arn == rule_arn(view, lane).map(|arn| arn.to_string())
        })
    }
}

/// The position of a dead letter in its bus's listing.
#[derive(Debug, Clone, Copy)]
struct DeadLetterCursor {
    group: GroupId,
    sequence: Sequence,
    target: Uid,
}

impl DeadLetterCursor {
    const START: Self = Self { group: GroupId(0), sequence: Sequence(0), target: Uid(0) };

    fn of(letter: &StoredDeadLetter) -> Self {
        Self { group: letter.group, sequence: letter.sequence, target: letter.target }
    }

    fn write(self) -> String {
        format!("{}.{}.{}", self.group.0, self.sequence.0, self.target.0)
    }

    fn read(text: &str) -> Option<Self> {
        let mut parts = text.split('.').map(|part| part.parse::<u64>().ok());
        let (group, sequence, target) = (parts.next()??, parts.next()??, parts.next()??);
        Some(Self { group: GroupId(u32::try_from(group).ok()?), sequence: Sequence(sequence), target: Uid(target) })
    }
}

fn check(permit: &Authorized, request: ListDeadLettersRequest) -> Result<ListDeadLettersInput, Refusal> {
    let owner = LetterOwner::parse(&request.event_bus_name)?;
    let rule = request_fields::arn("RuleArn", &request.rule_arn)?;
    let filters: [&str; 3] = [&owner.bus.name, &request.rule_arn, &request.error_code];
    // Without the last filter, a token is also valid on a node that does not know it.
    let filters = &filters[..if request.error_code.is_empty() { 2 } else { 3 }];
    let page = Page::check(permit, request.page_size, request.page_token, filters)?;
    Ok(ListDeadLettersInput { page, owner, rule, error_code: request.error_code, omit_event: request.omit_event })
}

/// A caller that may list the dead letters of the request's bus or group with their events sees their whole messages.
fn text_permit(permit: &Authorized) -> Option<TextPermit> {
    permit.text_permit(Operation::ListDeadLetters, permit.entry_arn(0))
}

pub(super) fn attribute<'row>(row: &'row StoredMessage, name: &str) -> &'row str {
    row.attributes().find(|(key, _)| *key == name).map_or("", |(_, value)| value)
}

impl Handlers {
    async fn handle_list_dead_letters(
        &self,
        validated: Validated<ListDeadLettersInput>,
    ) -> Result<ListDeadLettersResponse, Refusal> {
        let (permit, ListDeadLettersInput { page, owner, rule, error_code, omit_event }) = validated.into_parts();
        let view = self.services.view(false).await?;
        let Some(table) = owner.table(&view, permit.account())? else { return Ok(ListDeadLettersResponse::default()) };
        let after = page.after(&self.services.handles)?;
        let refused = || {
            Refusal::new(
                Reason::PageTokenInvalid,
                "the page token does not belong to this listing; start again without a token",
            )
        };
        let mut behind = if after.is_empty() {
            DeadLetterCursor::START
        } else {
            DeadLetterCursor::read(&after).ok_or_else(refused)?
        };
        let rule = rule.map(|arn| arn.to_string());
        let (mut letters, mut bytes) = (Vec::new(), 0);
        let mut examined = Examined::default();
        let mut texts = TextReader::new(&self.services.crypto, &view, text_permit(&permit));
        let partly_denied = owner.group.as_deref().filter(|group| permit.check_origin(Origin::Group(group)).is_err());
        let first = behind.group;
        for group in self.services.leaders.groups().into_iter().filter(|group| *group >= first) {
            if group > behind.group {
                behind = DeadLetterCursor { group, ..DeadLetterCursor::START };
            }
            loop {
                let place = (behind.sequence, behind.target);
                let found = self.services.leaders.dead_letters(group, table.bus.uid, place, page.size()).await;
                let found = found.map_err(|error| errors::query_error(&error))?;
                let full = found.len() == page.size();
                for letter in found {
                    if letters.len() == page.size() || bytes > DEAD_LETTERS_LIMIT_BYTES || examined.is_at_limit() {
                        let next_page_token = page.token(&self.services.handles, &behind.write());
                        return Ok(ListDeadLettersResponse { dead_letters: letters, next_page_token });
                    }
                    examined.add(&letter);
                    behind = DeadLetterCursor::of(&letter);
                    let row = &letter.message;
                    if table.has(&view, &letter)
                        && rule.as_ref().is_none_or(|rule| rule == attribute(row, "RULE_ARN"))
                        && (error_code.is_empty() || error_code == attribute(row, "ERROR_CODE"))
                    {
                        let mut shown =
                            self.dead_letter_to_api(&view, letter.target, row, omit_event, &mut texts).await?;
                        if let Some(group) = partly_denied {
                            let name = shown.schedule_arn.rsplit_once('/').map(|(_, name)| name);
                            if name.is_none_or(|name| permit.check_origin(Origin::Schedule { group, name }).is_err()) {
                                shown.event.clear();
                            }
                        }
                        bytes += shown.event.len();
                        letters.push(shown);
                    }
                }
                if !full {
                    break;
                }
            }
        }
        Ok(ListDeadLettersResponse { dead_letters: letters, next_page_token: String::new() })
    }

    /// Returns `None` if the dead letter can never be decrypted.
    async fn decrypt_letter(&self, view: &View, row: &StoredMessage) -> Result<Option<Payload>, Refusal> {
        let Some(binding) = FrameBinding::of_message(row) else { return Ok(None) };
        match self.services.crypto.decrypt(view, binding, row.frame()).await {
            Ok(payload) => Ok(Some(payload)),
            Err(error) if error.is_final() => Ok(None),
            Err(error) => Err(errors::crypto_error(&error)),
        }
    }

    async fn dead_letter_to_api(
        &self,
        view: &View,
        target: Uid,
        row: &StoredMessage,
        omit_event: bool,
        texts: &mut TextReader<'_>,
    ) -> Result<DeadLetter, Refusal> {
        // One that cannot be decrypted is listed anyway, so that the caller learns of it.
        let payload = if omit_event { None } else { self.decrypt_letter(view, row).await? };
        let run = payload.as_ref().and_then(RunFacts::of);
        let (schedule_arn, scheduled_time) =
            run.map(|RunFacts { resources: [arn], time, .. }| (arn, time)).unwrap_or_default();
        let event = payload.map(|payload| String::from_utf8_lossy(&payload.body).into_owned()).unwrap_or_default();
        let condition = match attribute(row, "EXHAUSTED_RETRY_CONDITION") {
            "MaximumRetryAttempts" => ExhaustedRetryCondition::MaximumRetryAttempts,
            "MaximumEventAgeInSeconds" => ExhaustedRetryCondition::MaximumEventAgeInSeconds,
            _ => ExhaustedRetryCondition::Unspecified,
        };
        let target_id = view.lane(target).map(|lane| lane.target.id.as_str().to_owned()).unwrap_or_default();
        Ok(DeadLetter {
            event_id: row.event_id().unwrap_or_default().to_string(),
            rule_arn: attribute(row, "RULE_ARN").to_owned(),
            target_arn: attribute(row, "TARGET_ARN").to_owned(),
            error_code: attribute(row, "ERROR_CODE").to_owned(),
            error_message: texts.error_message(row).await,
            exhausted_retry_condition: condition.into(),
            retry_attempts: attribute(row, "RETRY_ATTEMPTS").parse().unwrap_or_default(),
            event,
            dead_lettered_time: Some(timestamp(row.enqueued())),
            target_id,
            schedule_arn,
            scheduled_time,
        })
    }
}

handlers! {
    ListDeadLettersRequest: check => handle_list_dead_letters;
}

/// Runs redrives side by side, or one after the other until one fails if their events must stay in order.
async fn run_redrives<T, E>(redrives: Vec<impl Future<Output = Result<T, E>>>, in_order: bool) -> Vec<Result<T, E>> {
    if !in_order {
        return join_all(redrives).await;
    }
    let mut results = Vec::with_capacity(redrives.len());
    for redrive in redrives {
        results.push(Box::pin(redrive).await);
        if results.last().is_some_and(Result::is_err) {
            break;
        }
    }
    results
}
