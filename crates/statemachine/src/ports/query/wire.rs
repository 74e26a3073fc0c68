//! Encodes and decodes queries and responses exchanged between nodes.

use bytes::Bytes;

use bascule_model::id::EventId;
use bascule_model::uid::{ControlIndex, GroupId, Sequence, Uid};

use crate::codec::query as message;
use crate::codec::query::{QueryKind, QueryResponseKind};
use crate::codec::shard::{DetachReason, EventRow};
use crate::codec::validate::{self, InvalidMessage};
use crate::codec::{self, Blank};
use crate::limits::{
    DEAD_LETTER_PAGE_LIMIT_ROWS, GROUPS_LIMIT_COUNT, QUERY_LIMIT_BYTES, RESPONSE_LIMIT_BYTES, VISIBLE_LIMIT_MS,
};
use crate::ports::propose::ProposeError;
use crate::ports::query::forwarded::{ForwardedQuery, QueryResponse};
use crate::ports::query::{
    DeliveryProgress, Depth, LeaderQueryError, PurgeMark, QueueSize, StoredDeadLetter, TargetBacklog, TrackedEvent,
    archive_wire,
};
use crate::ports::tables::TableError;
use crate::shard::reply::wire::check_complete;
use crate::shard::stored::{StoredEvent, StoredMessage};

impl ForwardedQuery {
    /// Encodes the query.
    #[must_use]
    pub fn write(&self) -> Bytes {
        let query = match *self {
            Self::BlockedKeys(query) => QueryKind::BlockedKeys(query),
            Self::Hinted { queue } => QueryKind::Hinted(message::HintQuery { queue: queue.0 }),
            Self::Visible { queue, limit_ms } => QueryKind::Visible(message::VisibleQuery { queue: queue.0, limit_ms }),
            Self::Depth { group, queue } => QueryKind::Depth(message::DepthQuery { group: group.0, queue: queue.0 }),
            Self::Archive { group, query } => QueryKind::Archive(archive_wire::query_to_wire(group, query)),
            Self::Letters { group, bus, after, limit_rows } => QueryKind::Letters(message::DeadLettersQuery {
                group: group.0,
                bus: bus.0,
                after_sequence: after.0.0,
                after_target: after.1.0,
                limit_rows: u32::try_from(limit_rows).unwrap_or(u32::MAX),
            }),
            Self::TargetStatus { group, target, rule, created_at } => {
                QueryKind::TargetStatus(message::TargetStatusQuery {
                    group: group.0,
                    target: target.0,
                    rule: rule.0,
                    created_at: created_at.0,
                })
            }
            Self::Event { group, bus, id } => {
                QueryKind::Event(message::EventQuery { group: group.0, bus: bus.0, id: Bytes::copy_from_slice(&id.0) })
            }
            Self::Purge { group, queue, mark } => {
                QueryKind::Purge(message::PurgeQuery { group: group.0, queue: queue.0, mark: mark.map(mark_to_wire) })
            }
        };
        codec::encode(&message::QueryMessage { query: Some(query) })
    }

    /// Decodes a query that another node encoded with [`Self::write`].
    ///
    /// # Errors
    /// Fails if the message is not a valid query.
    pub fn read(bytes: &Bytes) -> Result<Self, InvalidMessage> {
        let message::QueryMessage { query } = validate::read(bytes, QUERY_LIMIT_BYTES)?;
        let queue = |uid| validate::uid("the queue of a query", uid);
        let bus = |uid| validate::uid("the bus of a query", uid);
        Ok(match validate::required("the query", query)? {
            QueryKind::Hinted(query) => Self::Hinted { queue: queue(query.queue)? },
            QueryKind::Visible(message::VisibleQuery { queue: uid, limit_ms }) => {
                validate::check_limit("milliseconds of waiting", limit_ms, VISIBLE_LIMIT_MS)?;
                Self::Visible { queue: queue(uid)?, limit_ms }
            }
            QueryKind::Depth(query) => {
                Self::Depth { group: validate::shard_group(query.group)?, queue: queue(query.queue)? }
            }
            QueryKind::BlockedKeys(query) => validate::shard_group(query.group).map(|_| Self::BlockedKeys(query))?,
            QueryKind::Archive(query) => archive_wire::query_from_wire(query)?,
            QueryKind::Letters(query) => {
                let limit_rows = validate::nonzero("the limit of a query", u64::from(query.limit_rows))?;
                validate::check_limit("dead letters", limit_rows, DEAD_LETTER_PAGE_LIMIT_ROWS as u64)?;
                Self::Letters {
                    group: validate::shard_group(query.group)?,
                    bus: bus(query.bus)?,
                    after: (Sequence(query.after_sequence), Uid(query.after_target)),
                    limit_rows: validate::bytes_count("dead letters", limit_rows)?,
                }
            }
            QueryKind::TargetStatus(query) => Self::TargetStatus {
                group: validate::shard_group(query.group)?,
                target: validate::uid("the target of a query", query.target)?,
                rule: validate::uid("the rule of a query", query.rule)?,
                created_at: ControlIndex(query.created_at),
            },
            QueryKind::Event(query) => Self::Event {
                group: validate::shard_group(query.group)?,
                bus: bus(query.bus)?,
                id: EventId(validate::bytes16("the event id of a query", &query.id)?),
            },
            QueryKind::Purge(query) => Self::Purge {
                group: validate::shard_group(query.group)?,
                queue: queue(query.queue)?,
                mark: query.mark.map(mark_from_wire),
            },
        })
    }

    /// Decodes the response to this query, as encoded by [`write_response`]. An invalid or mismatched response counts as
    /// an unknown outcome.
    ///
    /// # Errors
    /// Fails with the other node's [`LeaderQueryError`], or its closest local equivalent.
    pub fn read_response(&self, bytes: &Bytes) -> Result<QueryResponse, LeaderQueryError> {
        // Queries without a group should not fail, but an error needs a group id if one does.
        let group = self.group().unwrap_or(GroupId::CONTROL);
        self.decode_response(group, bytes).unwrap_or_else(|error| Err(ProposeError::undecodable(group, &error).into()))
    }

    /// Decodes a response or the failure that it reports.
    pub(crate) fn decode_response(
        &self,
        group: GroupId,
        bytes: &Bytes,
    ) -> Result<Result<QueryResponse, LeaderQueryError>, InvalidMessage> {
        let message::QueryResponseMessage { response } = validate::read(bytes, RESPONSE_LIMIT_BYTES)?;
        Ok(Ok(match (self, validate::required("the response", response)?) {
            (_, QueryResponseKind::Failed(failure)) => return failure_from_wire(group, failure).map(Err),
            (Self::Hinted { .. } | Self::Visible { .. }, QueryResponseKind::Groups(groups)) => {
                validate::check_limit("groups", groups.groups.len() as u64, GROUPS_LIMIT_COUNT as u64)?;
                QueryResponse::Groups(groups.groups.into_iter().map(validate::shard_group).collect::<Result<_, _>>()?)
            }
            (
                Self::Depth { .. },
                QueryResponseKind::Depth(message::Depth { visible, in_flight, oldest_ms, more, size, delayed }),
            ) => {
                let size = size.map(|message::QueueSize { messages, bytes }| QueueSize { messages, bytes });
                QueryResponse::Depth(Depth { visible, in_flight, oldest_ms, more, size, delayed })
            }
            (Self::Archive { query, .. }, QueryResponseKind::Archive(page)) => {
                QueryResponse::Archive(archive_wire::page_from_wire(query, page)?)
            }
            (Self::Letters { group, after, limit_rows, .. }, QueryResponseKind::Letters(letters)) => {
                letters_from_wire(*group, *after, *limit_rows, letters)?
            }
            (Self::TargetStatus { .. }, QueryResponseKind::TargetStatus(standing)) => {
                QueryResponse::TargetStatus(backlog_from_wire(standing)?)
            }
            (Self::Event { bus, id, .. }, QueryResponseKind::Event(found)) => {
                QueryResponse::Event(found.tracked.map(|tracked| tracked_from_wire(*bus, *id, tracked)).transpose()?)
            }
            (Self::Purge { .. }, QueryResponseKind::Purged(message::PurgeResultMessage { count, mark })) => {
                QueryResponse::Purged { count, mark: mark.map(mark_from_wire) }
            }
            (Self::BlockedKeys(_), QueryResponseKind::BlockedKeys(heads)) => QueryResponse::BlockedKeys(heads),
            _ => return Err(InvalidMessage::Mismatch { why: "it has the wrong type" }),
        }))
    }
}

/// Encodes a query's result or error.
#[must_use]
pub fn write_response(answer: &Result<QueryResponse, LeaderQueryError>) -> Bytes {
    let response = match answer {
        Err(error) => QueryResponseKind::Failed(failure_to_wire(error)),
        Ok(QueryResponse::Groups(groups)) => {
            QueryResponseKind::Groups(message::GroupList { groups: groups.iter().map(|group| group.0).collect() })
        }
        Ok(QueryResponse::Depth(Depth { visible, in_flight, oldest_ms, more, size, delayed })) => {
            QueryResponseKind::Depth(message::Depth {
                size: size.map(|QueueSize { messages, bytes }| message::QueueSize { messages, bytes }),
                visible: *visible,
                in_flight: *in_flight,
                delayed: *delayed,
                oldest_ms: *oldest_ms,
                more: *more,
            })
        }
        Ok(QueryResponse::BlockedKeys(heads)) => QueryResponseKind::BlockedKeys(heads.clone()),
        Ok(QueryResponse::Archive(page)) => QueryResponseKind::Archive(archive_wire::page_to_wire(page)),
        Ok(QueryResponse::Letters { letters, more }) => {
            let letter = |letter: &StoredDeadLetter| message::DeadLetterMessage {
                sequence: letter.sequence.0,
                row: Some(letter.to_row()),
            };
            QueryResponseKind::Letters(message::DeadLetterPage {
                letters: letters.iter().map(letter).collect(),
                more: *more,
            })
        }
        Ok(QueryResponse::TargetStatus(standing)) => QueryResponseKind::TargetStatus(message::TargetStatusMessage {
            counts: Some(standing.counts),
            pending: standing.pending,
            oldest_ms: standing.oldest_ms,
            more: standing.more,
            detached: standing.detached.map(|why| why as i32),
            last_attempts: standing.last_attempts.clone(),
        }),
        Ok(QueryResponse::Event(tracked)) => {
            QueryResponseKind::Event(message::EventLookupMessage { tracked: tracked.as_ref().map(tracked_to_wire) })
        }
        Ok(QueryResponse::Purged { count, mark }) => {
            QueryResponseKind::Purged(message::PurgeResultMessage { count: *count, mark: mark.map(mark_to_wire) })
        }
    };
    codec::encode(&message::QueryResponseMessage { response: Some(response) })
}

fn failure_to_wire(error: &LeaderQueryError) -> message::QueryFailure {
    use message::QueryFailureReason;
    let reason = match error {
        LeaderQueryError::Propose(error) => QueryFailureReason::Propose(error.to_wire()),
        LeaderQueryError::NoLeader { .. } => QueryFailureReason::NoLeader(Blank {}),
        LeaderQueryError::NoQueue => QueryFailureReason::NoQueue(Blank {}),
        LeaderQueryError::Behind { index, .. } => QueryFailureReason::Behind(index.0),
        LeaderQueryError::Tables(TableError::Disk { why, .. }) => {
            QueryFailureReason::Rows(validate::truncate_reason(why))
        }
        LeaderQueryError::Tables(error) => QueryFailureReason::Rows(validate::truncate_reason(&error.to_string())),
        LeaderQueryError::Rows { source, .. } => {
            QueryFailureReason::Rows(validate::truncate_reason(&format!("{error}: {source}")))
        }
    };
    message::QueryFailure { reason: Some(reason) }
}

fn failure_from_wire(group: GroupId, failure: message::QueryFailure) -> Result<LeaderQueryError, InvalidMessage> {
    use message::QueryFailureReason;
    Ok(match validate::required("the failure reason", failure.reason)? {
        QueryFailureReason::Propose(error) => ProposeError::from_wire(group, error)?.into(),
        QueryFailureReason::NoLeader(Blank {}) => LeaderQueryError::NoLeader { group },
        QueryFailureReason::NoQueue(Blank {}) => LeaderQueryError::NoQueue,
        QueryFailureReason::Behind(index) => LeaderQueryError::Behind { group, index: ControlIndex(index) },
        // Details of the damaged row belong in the other node's log.
        QueryFailureReason::Rows(why) => {
            TableError::Disk { group, verb: "read", why: validate::check_reason(why)? }.into()
        }
    })
}

const fn mark_to_wire(mark: PurgeMark) -> message::PurgeMark {
    message::PurgeMark { end: mark.end.0, due_ms: mark.due_ms }
}

const fn mark_from_wire(mark: message::PurgeMark) -> PurgeMark {
    PurgeMark { end: Sequence(mark.end), due_ms: mark.due_ms }
}

fn letters_from_wire(
    group: GroupId,
    after: (Sequence, Uid),
    limit_rows: usize,
    message: message::DeadLetterPage,
) -> Result<QueryResponse, InvalidMessage> {
    validate::check_limit("dead letters", message.letters.len() as u64, limit_rows as u64)?;
    let mut last = after;
    let mut letters = Vec::with_capacity(message.letters.len());
    for message::DeadLetterMessage { sequence, row } in message.letters {
        let row = validate::required("the row of a dead letter", row)?;
        let message = StoredMessage(check_complete(validate::required("the message of a dead letter", row.message)?)?);
        let place = (Sequence(sequence), validate::uid("the target of a dead letter", row.target)?);
        // Out-of-order rows could make pagination loop forever.
        if place <= last {
            return Err(InvalidMessage::Mismatch {
                why: "its dead letters are not in order after the requested position",
            });
        }
        last = place;
        letters.push(StoredDeadLetter { group, sequence: place.0, target: place.1, message });
    }
    if message.more && letters.is_empty() {
        return Err(InvalidMessage::Missing { what: "the first dead letter" });
    }
    Ok(QueryResponse::Letters { letters, more: message.more })
}

fn backlog_from_wire(message: message::TargetStatusMessage) -> Result<TargetBacklog, InvalidMessage> {
    let detached = message.detached.map(|number| match DetachReason::try_from(number) {
        Ok(DetachReason::Unspecified) | Err(_) => {
            Err(InvalidMessage::Unknown { what: "the reason of a detached lane", number: i64::from(number) })
        }
        Ok(why) => Ok(why),
    });
    Ok(TargetBacklog {
        counts: validate::required("the counts of a target", message.counts)?,
        pending: message.pending,
        oldest_ms: message.oldest_ms,
        more: message.more,
        detached: detached.transpose()?,
        last_attempts: message.last_attempts,
    })
}

fn tracked_to_wire(tracked: &TrackedEvent) -> message::TrackedEventMessage {
    let deliveries = tracked.deliveries.iter().map(|(target, delivery)| {
        let status = match delivery {
            DeliveryProgress::Ended => message::DeliveryStatusKind::Ended(Blank {}),
            DeliveryProgress::Pending => message::DeliveryStatusKind::Waits(Blank {}),
            DeliveryProgress::Blocked(head) => message::DeliveryStatusKind::Blocked(head.clone()),
            DeliveryProgress::Parked(row) => message::DeliveryStatusKind::Parked(row.clone()),
        };
        message::DeliveryMessage { target: target.0, status: Some(status) }
    });
    message::TrackedEventMessage { row: Some(tracked.event.to_row()), deliveries: deliveries.collect() }
}

fn tracked_from_wire(
    bus: Uid,
    id: EventId,
    message: message::TrackedEventMessage,
) -> Result<TrackedEvent, InvalidMessage> {
    let row: EventRow = validate::required("the row of an event", message.row)?;
    let event = validate::required("the event of a row", row.event.as_ref())?;
    validate::bytes16("the arrival id of an event", &event.arrival_id)?;
    validate::required("the stamp of an event", event.stamp.as_ref())?;
    if validate::bytes16("the id of an event", &event.event_id)? != id.0 || event.bus != bus.0 {
        return Err(InvalidMessage::Mismatch { why: "it is about another event" });
    }
    let mut deliveries = Vec::with_capacity(message.deliveries.len());
    for message::DeliveryMessage { target, status } in message.deliveries {
        let delivery = match validate::required("the status of a delivery", status)? {
            message::DeliveryStatusKind::Ended(Blank {}) => DeliveryProgress::Ended,
            message::DeliveryStatusKind::Waits(Blank {}) => DeliveryProgress::Pending,
            message::DeliveryStatusKind::Blocked(head) => DeliveryProgress::Blocked(head),
            message::DeliveryStatusKind::Parked(row) => DeliveryProgress::Parked(row),
        };
        deliveries.push((validate::uid("the target of a delivery", target)?, delivery));
    }
    Ok(TrackedEvent { event: validate::required("the event of a row", StoredEvent::from_row(row))?, deliveries })
}

#[cfg(test)]
pub(crate) mod tests;
