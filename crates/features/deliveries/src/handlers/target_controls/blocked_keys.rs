//! Lists the ordering keys that one event holds back, and has that event retried or given up.

use std::time::Duration;

use bascule_api::admin::v1::{
    BlockedKey, ListBlockedKeysRequest, ListBlockedKeysResponse, UnblockKeyRequest, UnblockKeyResponse,
};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_handlers::page::Page;
use bascule_handlers::request_fields;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::id::EventId;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};
use bascule_routing::payload_crypto::FrameBinding;
use bascule_statemachine::codec::shard::{Command, EventName, KeyHead, Kind, UnblockKey};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::BlockedKeysQuery;
use bascule_view::{Lane, View};

use super::TargetName;
use crate::Handlers;
use crate::handlers::status::text_permit;
use crate::limits::{BLOCKED_KEYS_LIMIT_QUERIES, UNBLOCK_CHECK_MS, UNBLOCK_LIMIT_MS};

struct UnblockInput {
    name: TargetName,
    id: EventId,
    gives_up: bool,
    validate_only: bool,
}

fn check_list(permit: &Authorized, request: ListBlockedKeysRequest) -> Result<(TargetName, Page), Refusal> {
    let name = TargetName::parse(&request.event_bus_name, &request.rule, &request.target_id)?;
    let page = Page::check(
        permit,
        request.page_size,
        request.page_token,
        &[&name.bus.name, &request.rule, &request.target_id],
    )?;
    Ok((name, page))
}

fn check_unblock(_: &Authorized, request: UnblockKeyRequest) -> Result<UnblockInput, Refusal> {
    let name = TargetName::parse(&request.event_bus_name, &request.rule, &request.target_id)?;
    let id = EventId::parse(&request.event_id)
        .ok_or_else(|| errors::field("EventId", "it must be a UUID, as returned by PutEvents", &request.event_id))?;
    request_fields::request_id(request.request_id)?;
    Ok(UnblockInput { name, id, gives_up: request.dead_letter, validate_only: request.validate_only })
}

fn id_of(head: &KeyHead) -> EventId {
    EventId::from_slice(&head.event_id).unwrap_or_default()
}

fn to_api(head: KeyHead, ordering_key: String) -> BlockedKey {
    BlockedKey {
        ordering_key,
        event_id: id_of(&head).to_string(),
        waiting_event_count: head.followers,
        blocked_since_time: Some(timestamp(Millis(head.reference.head_since_ms()))),
        attempt_count: head.reference.attempts,
        next_attempt_time: (head.reference.due_ms > 0).then(|| timestamp(Millis(head.reference.due_ms))),
        last_error_code: head.reference.fault,
    }
}

impl Handlers {
    async fn list_blocked_keys(
        &self,
        validated: Validated<(TargetName, Page)>,
    ) -> Result<ListBlockedKeysResponse, Refusal> {
        let (permit, (name, page)) = validated.into_parts();
        let (view, lane) = self.find_target(&permit, &name).await?;
        Services::require_feature(&view, Feature::Ordering)?;
        let (groups, may_read) = (self.services.leaders.groups(), text_permit(&permit, &view, lane.bus).is_some());
        let start = page.after(&self.services.handles)?;
        let start = start.split_once(' ').and_then(|(at, from)| at.parse().ok().zip(from.parse().ok()));
        let ((mut at, mut from), mut keys): ((usize, u64), _) = (start.unwrap_or_default(), Vec::new());
        for _ in 0..BLOCKED_KEYS_LIMIT_QUERIES {
            let Some(&group) = groups.get(at).filter(|_| keys.len() < page.size()) else { break };
            let query = BlockedKeysQuery {
                group: group.0,
                target: lane.uid.0,
                from,
                limit_rows: (page.size() - keys.len()) as u32,
                event: None,
            };
            let found = self.services.leaders.blocked_keys(query).await.map_err(|error| errors::query_error(&error))?;
            for head in found.heads {
                let key = if may_read { self.key_of(&view, (group, lane.bus), id_of(&head)).await } else { None };
                keys.push(to_api(head, key.unwrap_or_default()));
            }
            (at, from) = found.next.map_or((at + 1, 0), |next| (at, next));
        }
        let next_page_token =
            if at < groups.len() { page.token(&self.services.handles, &format!("{at} {from}")) } else { String::new() };
        Ok(ListBlockedKeysResponse { keys, next_page_token })
    }

    /// Only the encrypted event has the key itself.
    async fn key_of(&self, view: &View, (group, bus): (GroupId, Uid), id: EventId) -> Option<String> {
        let event = self.services.leaders.event(group, bus, id).await.ok()??.event;
        Some(self.services.crypto.decrypt(view, FrameBinding::of_event(&event), &event.frame).await.ok()?.ordering_key)
    }

    async fn unblock_key(&self, validated: Validated<UnblockInput>) -> Result<UnblockKeyResponse, Refusal> {
        let (permit, UnblockInput { name, id, gives_up, validate_only }) = validated.into_parts();
        let (view, lane) = self.find_target(&permit, &name).await?;
        Services::require_feature(&view, Feature::Ordering)?;
        let (group, since) = self.find_head(&lane, id).await?;
        if lane.paused && !gives_up {
            return Err(Refusal::new(Reason::InvalidState, "the target is paused, so nothing is retried; resume it"));
        }
        let response = UnblockKeyResponse { control_index: view.index.0 };
        if validate_only {
            return Ok(response);
        }
        let request = UnblockKey { target: lane.uid.0, event: EventName::new(lane.bus, id), gives_up };
        let proposed =
            self.services.propose.shard(group, None, vec![Command { kind: Some(Kind::UnblockKey(request)) }]);
        proposed.await.map_err(|error| errors::query_error(&error.into()))?;
        let began = self.services.clock.boot();
        while gives_up && !self.head_since(group, &lane, id).await.is_ok_and(|now| now != Some(since)) {
            if self.services.clock.boot().since(began) >= UNBLOCK_LIMIT_MS {
                let message = "the event still blocks its key, because an attempt is in progress or the leader has \
                               changed; if `bascule target blocked-keys` goes on listing it, try again";
                return Err(Refusal::new(Reason::OutcomeUnknown, message));
            }
            tokio::time::sleep(Duration::from_millis(UNBLOCK_CHECK_MS)).await;
        }
        Ok(response)
    }

    /// Returns the group in which the event is the first of its key, and since when it is.
    async fn find_head(&self, lane: &Lane, id: EventId) -> Result<(GroupId, u64), Refusal> {
        let message = format!(
            "event `{id}` is not the first pending event of an ordering key for this target; `bascule target \
             blocked-keys` lists those"
        );
        let mut refusal = Refusal::new(Reason::InvalidState, message);
        for group in self.services.leaders.groups() {
            match self.head_since(group, lane, id).await {
                Ok(Some(since)) => return Ok((group, since)),
                Ok(None) => {}
                // The event could be in this group.
                Err(silent) => refusal = silent,
            }
        }
        Err(refusal)
    }

    async fn head_since(&self, group: GroupId, lane: &Lane, id: EventId) -> Result<Option<u64>, Refusal> {
        let query = BlockedKeysQuery {
            group: group.0,
            target: lane.uid.0,
            from: 0,
            limit_rows: 1,
            event: Some(EventName::new(lane.bus, id)),
        };
        let mut found = self.services.leaders.blocked_keys(query).await.map_err(|error| errors::query_error(&error))?;
        Ok(found.heads.pop().and_then(|head| head.reference.head_since_ms))
    }
}

handlers! {
    ListBlockedKeysRequest: check_list => list_blocked_keys;
    UnblockKeyRequest: check_unblock => unblock_key;
}
