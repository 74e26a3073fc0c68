//! Matches an event and builds its match stamp, the list of rules and queues that receive it.

use std::sync::Arc;

use bascule_pattern::matcher::{Matcher, Scratch, Unmatched};
use bascule_statemachine::codec::shard::Stamp;
use bascule_statemachine::limits::STAMP_UIDS_LIMIT_COUNT;
use bascule_view::rule_matcher::ScratchPool;
use bascule_view::rule_stamp::add;
use bascule_view::{Bus, Lane, Rule, View};

use crate::envelope::Envelope;
use crate::error::EntryError;

/// An event that is to be matched.
#[derive(Clone, Copy)]
pub enum MatchInput<'e> {
    /// An event that is already serialized.
    Written(&'e str),
    /// A new entry's envelope, not yet serialized.
    Entry(&'e Envelope<'e>),
}

impl MatchInput<'_> {
    /// Sets `found` to the numbers of the patterns that match the event.
    pub(crate) fn find(self, matcher: &Matcher, scratch: &mut Scratch, found: &mut Vec<u32>) -> Result<(), EntryError> {
        match self {
            Self::Written(text) => matcher.find(text, scratch, found),
            Self::Entry(envelope) => matcher.find_in(&envelope.fields(), envelope.detail(), scratch, found),
        }
        .map_err(|unmatched| match unmatched {
            Unmatched::TooManyCombinations(_) => EntryError::TooManyCombinations,
            Unmatched::Event(error) => EntryError::Internal(error.to_string()),
        })
    }
}

/// Returns the event's match stamp, or `None` if nothing matches. `may` tells whether a queue target may be invoked.
///
/// # Errors
/// Fails if the event cannot be parsed, is too complex to match, or matches too many rules and queues.
pub(crate) fn stamp(
    view: &View,
    bus: &Bus,
    event: MatchInput<'_>,
    scratches: &ScratchPool,
    may: impl Fn(&Rule, &Arc<Lane>) -> bool,
) -> Result<Option<Stamp>, EntryError> {
    if bus.rule_matcher.matcher().is_empty() {
        return Ok(None);
    }
    scratches.with(|scratch, found| {
        event.find(bus.rule_matcher.matcher(), scratch, found)?;
        let mut stamp = Stamp { control_index: view.index.0, ..Stamp::default() };
        for rule in found.iter().filter_map(|number| bus.rules.get(bus.rule_matcher.name(*number)?)) {
            add(&mut stamp, view, rule, &may);
        }
        stamp.rules.sort_unstable();
        stamp.direct.sort_unstable_by_key(|direct| direct.target);
        let count = stamp.rules.len() + stamp.direct.len();
        if count > STAMP_UIDS_LIMIT_COUNT {
            return Err(EntryError::TooManyMatches { count, limit: STAMP_UIDS_LIMIT_COUNT });
        }
        Ok((count > 0).then_some(stamp))
    })
}
