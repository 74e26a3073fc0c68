//! Recognizes a record that has just come through another group, as that of a put with many ordering keys does.

use bascule_model::id::EventId;
use bascule_model::uid::GroupId;

const PLACES_COUNT: usize = 1 << 14;

/// The ids of recent records, each with its group. A new id pushes out the one in its place, whose next copy is then
/// stored too.
#[derive(Default)]
pub(crate) struct RecentIds(Vec<Option<(EventId, GroupId)>>);

impl RecentIds {
    /// Whether the record came through another group first. If not, it is remembered.
    pub(crate) fn is_copy(&mut self, id: EventId, group: GroupId) -> bool {
        self.0.resize(PLACES_COUNT, None);
        let place = &mut self.0[u128::from_be_bytes(id.0) as usize % PLACES_COUNT];
        let is_copy = place.is_some_and(|(known, first)| known == id && first != group);
        if !is_copy {
            *place = Some((id, group));
        }
        is_copy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_known_until_another_id_takes_its_place() {
        let mut ids = RecentIds::default();
        for (number, group, expected) in [
            (0, 1, false),
            (0, 2, true),
            (1, 2, false),
            (0, 3, true),
            (0, 1, false),
            (PLACES_COUNT, 1, false),
            (0, 2, false),
        ] {
            assert_eq!(
                ids.is_copy(EventId((number as u128).to_be_bytes()), GroupId(group)),
                expected,
                "{number} {group}"
            );
        }
    }
}
