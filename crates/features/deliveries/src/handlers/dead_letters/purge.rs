//! Deletes dead letters of a bus before they expire.

use bascule_api::admin::v1::{PurgeDeadLettersRequest, PurgeDeadLettersResponse};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_handlers::request_fields;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_statemachine::codec::shard::{Command, Expire, Item, Kind};
use bascule_statemachine::limits::EXPIRE_LIMIT_ROWS;
use bascule_statemachine::shard::reply::Reply;

use super::LetterOwner;
use super::selection::{Filters, Selection};
use crate::Handlers;

struct PurgeInput {
    owner: LetterOwner,
    selection: Selection,
    validate_only: bool,
}

fn check(permit: &Authorized, request: PurgeDeadLettersRequest) -> Result<PurgeInput, Refusal> {
    let owner = LetterOwner::parse(&request.event_bus_name)?;
    let PurgeDeadLettersRequest { event_ids, error_code, rule_arn, all, next_token, .. } = request;
    let selection =
        Selection::check(permit, &owner.bus.name, Filters { event_ids, error_code, rule_arn, all, next_token })?;
    request_fields::request_id(request.request_id)?;
    Ok(PurgeInput { owner, selection, validate_only: request.validate_only })
}

impl Handlers {
    async fn handle_purge_dead_letters(
        &self,
        validated: Validated<PurgeInput>,
    ) -> Result<PurgeDeadLettersResponse, Refusal> {
        let (permit, PurgeInput { owner, selection, validate_only }) = validated.into_parts();
        let view = self.services.view(false).await?;
        let mut response = PurgeDeadLettersResponse { control_index: view.index.0, ..Default::default() };
        let Some(table) = owner.table(&view, permit.account())? else { return Ok(response) };
        let (mut letters, cursor) = selection.next(&self.services, table.bus.uid, EXPIRE_LIMIT_ROWS).await?;
        letters.retain(|letter| table.has(&view, letter));
        response.next_token = selection.token(&self.services, &cursor);
        let Some(group) = letters.first().map(|letter| letter.group).filter(|_| !validate_only) else {
            return Ok(PurgeDeadLettersResponse { deleted_count: letters.len() as u32, ..response });
        };
        let items = letters.iter().map(|it| Item { sequence: it.sequence.0, target: it.target.0 }).collect();
        let command = Command { kind: Some(Kind::Expire(Expire { uid: table.bus.uid.0, kept_ms: 0, items })) };
        let replies = self.services.propose.shard(group, None, vec![command]).await;
        match replies.map_err(|error| errors::proposal_error(&error))?.as_slice() {
            [Reply::Expired(deleted)] => Ok(PurgeDeadLettersResponse { deleted_count: *deleted, ..response }),
            [Reply::Deposed] => Err(Refusal::new(Reason::NoLeader, format!("{group} has a new leader; try again"))),
            _ => Err(errors::internal("unexpected reply to a purge of dead letters")),
        }
    }
}

handlers! {
    PurgeDeadLettersRequest: check => handle_purge_dead_letters;
}
