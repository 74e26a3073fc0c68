//! Validates an entry's commands before they change any rows.

use crate::codec::shard::replay::ReplayedEvent;
use crate::codec::shard::slots::MoveStep;
use crate::codec::shard::{
    Append, AppendLog, AppendTransfer, Command, DetachReason, Entry, Event, FinalStatus, Kind, NewMessage, Redeliver,
    Settle, Stamp, Token,
};
use crate::limits::{
    CHECKPOINT_OUTCOMES_LIMIT_ROWS, DETACH_PENDING_LIMIT_ROWS, EXPIRE_LIMIT_ROWS, LOG_APPEND_LIMIT_ROWS,
    MOVE_PINS_LIMIT_ROWS, RECEIVE_LIMIT_ROWS, SEND_LIMIT_ROWS, SETTLE_LIMIT_ROWS, SLOTS_COUNT,
    STAMP_ARCHIVES_LIMIT_COUNT, STAMP_UIDS_LIMIT_COUNT, TOKEN_LIMIT_MS, TRANSFER_LIMIT_EVENTS,
};
use crate::shard::Error;
use crate::shard::replay::STEP_LIMIT_EVENTS;
use crate::shard::reply::ShardRejection;

/// Returns the commands, failing if any has a kind or value unknown to this build. Skipping it would make replicas
/// diverge.
pub(super) fn known(entry: &Entry) -> Result<Vec<&Kind>, Error> {
    entry.commands.iter().map(|command| kind(command).ok_or(Error::NewerBuild)).collect()
}

/// Returns the command's kind if this build knows it and all its enum values.
pub(super) fn kind(command: &Command) -> Option<&Kind> {
    command.kind.as_ref().filter(|kind| match kind {
        Kind::Checkpoint(checkpoint) => checkpoint.outcomes.iter().all(|outcome| {
            FinalStatus::try_from(outcome.terminal).is_ok_and(|terminal| terminal != FinalStatus::Unspecified)
        }),
        Kind::Detach(detach) => DetachReason::try_from(detach.why).is_ok_and(|why| why != DetachReason::Unspecified),
        Kind::MoveSlots(command) => command.step.is_some(),
        _ => true,
    })
}

/// Returns the reason why a command is invalid, if any. The reason is sent as a reply, because an error would
/// permanently stop every replica.
pub(super) fn refusal(kind: &Kind) -> Option<ShardRejection> {
    let uid = |uid: u64| (uid == 0).then_some(ShardRejection::NoUid);
    let most = |count: usize, limit: usize| (count > limit).then_some(ShardRejection::TooMany);
    match kind {
        Kind::Append(append) => of_append(append),
        Kind::AppendTransfer(transfer) => {
            most(transfer.events.len(), TRANSFER_LIMIT_EVENTS).or_else(|| of_transfer(transfer))
        }
        Kind::Checkpoint(checkpoint) => most(checkpoint.outcomes.len(), CHECKPOINT_OUTCOMES_LIMIT_ROWS),
        Kind::Detach(detach) => {
            uid(detach.target).or(uid(detach.rule)).or(most(detach.pending.len(), DETACH_PENDING_LIMIT_ROWS))
        }
        Kind::Attach(attach) => uid(attach.target),
        Kind::DeadLetter(letter) => uid(letter.target),
        Kind::Enqueue(enqueue) => uid(enqueue.target).or(uid(enqueue.queue)),
        Kind::Receive(receive) => {
            let redrive = receive.redrive.as_ref();
            let redrive = redrive.and_then(|redrive| uid(redrive.queue).or(uid(u64::from(redrive.after))));
            uid(receive.queue)
                .or(redrive)
                .or_else(|| of_token(receive.fifo.as_ref()?.attempt.as_ref()?))
                .or(most(usize::try_from(receive.limit).unwrap_or(usize::MAX), RECEIVE_LIMIT_ROWS))
        }
        Kind::Settle(settle) => of_settle(settle),
        Kind::Fail(fail) => uid(fail.receipt.queue).or_else(|| uid(fail.redrive.as_ref()?.queue)),
        Kind::Tombstone(tombstone) => uid(tombstone.uid),
        Kind::ExpireArchive(expire) => uid(expire.archive),
        Kind::AppendLog(append) => of_log(append),
        Kind::ControlReplay(control) => uid(control.replay),
        Kind::AdvanceReplay(step) => {
            most(step.events.len(), STEP_LIMIT_EVENTS).or_else(|| step.events.iter().find_map(of_replayed))
        }
        Kind::ForgetReplay(replay) => uid(*replay),
        Kind::AuditRecord(_) | Kind::Attempts(_) | Kind::CountUsage(_) | Kind::ExpireTokens(_) => None,
        Kind::CloseAttempt(token) => of_token(token),
        Kind::UnblockKey(request) => uid(request.target),
        Kind::MoveSlots(command) => of_move(command.step.as_ref()?),
        Kind::Measure(measure) => uid(measure.queue),
        Kind::SendMessages(send) => uid(send.queue)
            .or(most(send.messages.len(), SEND_LIMIT_ROWS))
            .or_else(|| send.messages.iter().find_map(of_message)),
        Kind::Redeliver(redeliver) => {
            most(redeliver.skip.len(), STAMP_UIDS_LIMIT_COUNT).or_else(|| of_redeliver(redeliver))
        }
        Kind::Expire(expire) => uid(expire.uid).or(most(expire.items.len(), EXPIRE_LIMIT_ROWS)),
    }
}

fn of_append(append: &Append) -> Option<ShardRejection> {
    let of_tokens = match (&append.token, &append.guards) {
        (None, None) => None,
        (Some(token), None) if append.events.len() <= 1 => of_token(token),
        (Some(_), _) => Some(ShardRejection::TooMany),
        (None, Some(guards))
            if guards.events.len() == append.events.len() && matches!(guards.attempt.len(), 0 | 16) =>
        {
            let unsorted = guards.events.iter().any(|guard| !guard.skip.is_sorted_by(|a, b| a < b));
            let of_tokens = guards.events.iter().find_map(|guard| of_token(guard.token.as_ref()?));
            of_tokens.or(unsorted.then_some(ShardRejection::Unsorted))
        }
        (None, Some(_)) => Some(ShardRejection::Incomplete),
    };
    of_tokens.or_else(|| of_events(&append.events))
}

fn of_move(step: &MoveStep) -> Option<ShardRejection> {
    match step {
        MoveStep::RaiseSequence(_) => None,
        MoveStep::Prepare(it) | MoveStep::Close(it) => {
            it.slots.iter().any(|slot| *slot >= SLOTS_COUNT).then_some(ShardRejection::TooMany)
        }
        MoveStep::Pin(it) | MoveStep::Unpin(it) if it.pins.len() > MOVE_PINS_LIMIT_ROWS => {
            Some(ShardRejection::TooMany)
        }
        MoveStep::Pin(it) | MoveStep::Unpin(it) => {
            it.pins.iter().any(|pin| pin.key.len() != 16).then_some(ShardRejection::Incomplete)
        }
    }
}

fn of_token(token: &Token) -> Option<ShardRejection> {
    if token.kept_ms > TOKEN_LIMIT_MS {
        return Some(ShardRejection::TooMany);
    }
    let lacks_field = [&token.mac, &token.content, &token.event_id].iter().any(|field| field.len() != 16);
    if lacks_field || !matches!(token.replaces.len(), 0 | 16) {
        return Some(ShardRejection::Incomplete);
    }
    (token.bus == 0).then_some(ShardRejection::NoUid)
}

fn of_message(message: &NewMessage) -> Option<ShardRejection> {
    if message.id.len() != 16 || message.fifo.as_ref().map_or(message.token.is_some(), |fifo| fifo.group.len() != 16) {
        return Some(ShardRejection::Incomplete);
    }
    of_token(message.token.as_ref()?)
}

fn of_log(append: &AppendLog) -> Option<ShardRejection> {
    if append.events.len() > LOG_APPEND_LIMIT_ROWS {
        return Some(ShardRejection::TooMany);
    }
    if append.stream_tag.len() != 16 || append.events.iter().any(|event| event.id.len() != 16) {
        return Some(ShardRejection::Incomplete);
    }
    (append.log_group == 0).then_some(ShardRejection::NoUid)
}

fn of_transfer(transfer: &AppendTransfer) -> Option<ShardRejection> {
    if transfer.lane.len() != 16 || transfer.sequences.len() != transfer.events.len() {
        return Some(ShardRejection::Incomplete);
    }
    if !transfer.guards.is_sorted_by(|a, b| a.position < b.position) {
        return Some(ShardRejection::Unsorted);
    }
    transfer.guards.iter().find_map(|guard| of_token(guard.token.as_ref()?)).or_else(|| of_events(&transfer.events))
}

fn of_events(events: &[Event]) -> Option<ShardRejection> {
    events.iter().find_map(|event| match &event.stamp {
        None => Some(ShardRejection::Incomplete),
        Some(stamp) => of_event(event).or_else(|| of_stamp(stamp)),
    })
}

fn of_event(event: &Event) -> Option<ShardRejection> {
    if event.event_id.len() != 16 || event.arrival_id.len() != 16 {
        return Some(ShardRejection::Incomplete);
    }
    (event.bus == 0).then_some(ShardRejection::NoUid)
}

fn of_stamp(stamp: &Stamp) -> Option<ShardRejection> {
    if stamp.rules.len() > STAMP_UIDS_LIMIT_COUNT || stamp.direct.len() > STAMP_UIDS_LIMIT_COUNT {
        return Some(ShardRejection::TooMany);
    }
    if stamp.rules.first() == Some(&0) || stamp.direct.iter().any(|direct| direct.target == 0 || direct.queue == 0) {
        return Some(ShardRejection::NoUid);
    }
    if let Some(order) = &stamp.order {
        // Without a rule, the event would get no row for its chains to refer to.
        if order.key.len() != 16 || (stamp.rules.is_empty() && !order.targets.is_empty()) {
            return Some(ShardRejection::Incomplete);
        }
        if !order.destinations.is_empty() && order.destinations.len() != order.targets.len() {
            return Some(ShardRejection::Incomplete);
        }
        if !order.targets.is_sorted_by(|a, b| a < b) {
            return Some(ShardRejection::Unsorted);
        }
    }
    let ascend = stamp.rules.is_sorted_by(|a, b| a < b) && stamp.direct.is_sorted_by(|a, b| a.target < b.target);
    (!ascend).then_some(ShardRejection::Unsorted).or_else(|| of_archives(&stamp.archives.as_ref()?.uids))
}

fn of_archives(uids: &[u64]) -> Option<ShardRejection> {
    match uids {
        [] | [0, ..] => Some(ShardRejection::NoUid),
        _ if uids.len() > STAMP_ARCHIVES_LIMIT_COUNT => Some(ShardRejection::TooMany),
        _ => (!uids.is_sorted_by(|a, b| a < b)).then_some(ShardRejection::Unsorted),
    }
}

fn of_settle(settle: &Settle) -> Option<ShardRejection> {
    if settle.settlements.len() > SETTLE_LIMIT_ROWS {
        return Some(ShardRejection::TooMany);
    }
    settle.settlements.iter().any(|settlement| settlement.receipt.is_none()).then_some(ShardRejection::Incomplete)
}

fn of_replayed(replayed: &ReplayedEvent) -> Option<ShardRejection> {
    let Some(stamp) = &replayed.event.stamp else { return Some(ShardRejection::Incomplete) };
    let unsorted = !replayed.skip.is_sorted_by(|a, b| a < b);
    of_event(&replayed.event).or_else(|| of_stamp(stamp)).or(unsorted.then_some(ShardRejection::Unsorted))
}

fn of_redeliver(redeliver: &Redeliver) -> Option<ShardRejection> {
    if !redeliver.skip.is_sorted_by(|a, b| a < b) {
        return Some(ShardRejection::Unsorted);
    }
    match &redeliver.event {
        Some(event @ Event { stamp: Some(stamp), .. })
            if redeliver.is_release || (stamp.rules.len() == 1 && stamp.direct.is_empty()) =>
        {
            of_event(event).or_else(|| of_stamp(stamp))
        }
        _ => Some(ShardRejection::Incomplete),
    }
}
