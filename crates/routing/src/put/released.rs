//! Releases an event from quarantine. It is validated again, and then matched like a new event.

use bascule_authz::permit::Permit;
use bascule_model::uid::Sequence;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Origin, OriginKind, Redeliver};
use bascule_statemachine::ports::query::StoredDeadLetter;
use bascule_view::View;

use super::entrance::{Audience, Content, NotAdmitted};
use super::{EventPublisher, PutMode};
use crate::error::EntryError;
use crate::event_text::EventText;
use crate::validation::{Invalid, Mode};

/// What became of a quarantined event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Released {
    /// It has left the quarantine, or would. It has a new sequence number if it was stored for a rule or an archive.
    Accepted(Option<Sequence>),
    /// It had left the quarantine already.
    Gone,
    /// It stays, for this reason.
    Invalid(EventText),
}

impl EventPublisher {
    /// Replaces a quarantined event with the event that the rules and archives get.
    ///
    /// # Errors
    /// The event stays in quarantine, except possibly after [`EntryError::Unknown`]. Trying again is safe.
    pub async fn release(
        &self,
        view: &View,
        permit: Permit,
        (letter, payload): (&StoredDeadLetter, Payload),
        skips_validation: bool,
        mode: PutMode,
    ) -> Result<Released, EntryError> {
        let bus = permit.bus(view)?;
        let incomplete = || EntryError::Internal("the dead letter is incomplete".to_owned());
        let (id, (arrival, hops)) =
            letter.message.event_id().zip(letter.quarantined_arrival()).ok_or_else(incomplete)?;
        let content = Content::Written(payload);
        let invalid = if skips_validation { None } else { self.validate(view, &bus, &content).await? };
        if let Some(Invalid { mode: Mode::Reject | Mode::Quarantine, message, .. }) = invalid {
            return Ok(Released::Invalid(EventText::of_refusal(&message)));
        }
        let mut admitted =
            match self.admit_validated(view, bus, (id, arrival, hops), content, Audience::All, invalid).await {
                Ok(_) if mode == PutMode::ValidateOnly => return Ok(Released::Accepted(None)),
                Ok(admitted) => admitted,
                Err(NotAdmitted::Matching(error)) => return Ok(Released::Invalid(error.to_string().into())),
                Err(NotAdmitted::Encryption(error)) => return Err(error),
            };
        // An event that matches nothing must still leave the table.
        let command = Redeliver { event: Some(admitted.take_event()), is_release: true, ..Redeliver::default() };
        let Some(sequence) = self.replace(letter, command).await? else { return Ok(Released::Gone) };
        self.report(view, &Origin::of(OriginKind::Release, String::new()), std::iter::once(&admitted));
        Ok(Released::Accepted(Some(sequence).filter(|sequence| sequence.0 > 0)))
    }
}
