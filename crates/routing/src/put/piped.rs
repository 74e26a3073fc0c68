//! Publishes the records of a pipe. A record that its source returns again is stored once, within the bus's window.

use bytes::Bytes;

use bascule_authz::permit::Permit;
use bascule_model::arn::Scope;
use bascule_model::event::Entry;
use bascule_model::id::EventId;
use bascule_model::order::DEDUPLICATION_DEFAULT_SECONDS;
use bascule_statemachine::codec::shard::Origin;
use bascule_view::View;

use super::entrance::{Admitted, Transferred, token};
use super::store::Placement;
use super::{EventPublisher, PutMode, audit};
use crate::error::EntryError;

/// One event of a pipe.
pub struct PipedEvent {
    /// The permit for the bus.
    pub bus: Permit,
    /// Its id, which is the same in each repeat.
    pub id: EventId,
    /// What recognizes a repeat, if the record has an identity.
    pub token: Option<[u8; 16]>,
    /// No event is stored after an invalid one with the same number. Other failures hold back only their ordering key.
    pub line: usize,
    /// The event.
    pub entry: Entry,
}

impl EventPublisher {
    /// Publishes events for the account of `scope`, and returns the result of each in order.
    pub async fn put_piped(
        &self,
        view: &View,
        (scope, origin): (&Scope, &Origin),
        events: &[PipedEvent],
    ) -> Vec<Result<Transferred, EntryError>> {
        let (mut results, mut batch) = (Vec::with_capacity(events.len()), Vec::with_capacity(events.len()));
        let mut refused: Vec<(usize, u64)> = Vec::new();
        for (number, event) in (0..).zip(events) {
            if let Some(&(_, position)) = refused.iter().find(|(line, _)| *line == event.line) {
                results.push(Err(EntryError::PredecessorFailed { position, is_temporary: true }));
                continue;
            }
            let admitted = self.admit_piped(view, scope, event).await;
            let result = admitted.as_ref().map_err(Clone::clone).and_then(Admitted::result);
            refused.extend(result.is_err().then_some((event.line, number)));
            results.push(result);
            batch.extend(admitted.map(|admitted| admitted.numbered(number)));
        }
        let written = self.store(view, origin, &mut batch, Placement::Call(Bytes::new(), Vec::new())).await;
        for admitted in &batch {
            results[admitted.number as usize] = match &written {
                // No command has taken it.
                Err(error) if admitted.event.is_some() => Err(error.clone()),
                _ => admitted.result(),
            };
        }
        results
    }

    async fn admit_piped(&self, view: &View, scope: &Scope, event: &PipedEvent) -> Result<Admitted, EntryError> {
        let (entry, bus) = (&event.entry, event.bus.bus(view)?);
        entry.check()?;
        view.check_source_spelling(&entry.source)?;
        entry.check_from_outside()?;
        audit::refuse_other_events(&bus)?;
        let (id, admitted, _) = self.prepare_for(view, bus, scope, (entry, event.id), false, PutMode::Write).await?;
        let mut admitted =
            admitted.ok_or_else(|| EntryError::Internal("a pipe's event was only checked".to_owned()))?;
        // A token from the bus's own path takes precedence, since it also covers other producers.
        if let Some(name) = event.token.filter(|_| admitted.token.is_none() && admitted.event.is_some()) {
            let seconds = Some(bus.deduplication_seconds).filter(|it| *it > 0).unwrap_or(DEDUPLICATION_DEFAULT_SECONDS);
            admitted.token = Some(Box::new(token(bus.uid, id, name, u64::from(seconds) * 1_000)));
        }
        Ok(admitted)
    }
}
