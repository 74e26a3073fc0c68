//! Decides when a dispatcher is behind: many stored events have waited for some time without being loaded.

use bascule_model::time::Millis;

use crate::limits::{UNREAD_LIMIT_EVENTS, UNREAD_LIMIT_MS};

/// Since when a group has had too many unread events.
#[derive(Debug, Default)]
pub(crate) struct UnreadEvents(Option<Millis>);

impl UnreadEvents {
    /// Takes the current number of unread events. A burst that is soon worked off does not count.
    pub(crate) fn is_behind(&mut self, unread: u64, now: Millis) -> bool {
        if unread <= UNREAD_LIMIT_EVENTS {
            self.0 = None;
            return false;
        }
        now.since(*self.0.get_or_insert(now)) >= UNREAD_LIMIT_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_backlog_counts() {
        let (many, mut events) = (UNREAD_LIMIT_EVENTS + 1, UnreadEvents::default());
        for (unread, at, expected) in [
            (many, 0, false),
            (many, UNREAD_LIMIT_MS - 1, false),
            (many, UNREAD_LIMIT_MS, true),
            (many - 1, UNREAD_LIMIT_MS + 1, false),
            (many, UNREAD_LIMIT_MS + 2, false),
            (many, 2 * UNREAD_LIMIT_MS + 2, true),
        ] {
            assert_eq!(events.is_behind(unread, Millis(at)), expected, "{unread} at {at}");
        }
    }
}
