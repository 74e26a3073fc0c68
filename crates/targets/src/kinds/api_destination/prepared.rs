//! Keeps the decoded settings and secrets of API destinations for as long as the view stays the same.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::uid::{ControlIndex, Uid};

/// The prepared destinations of the newest view in which one was prepared, by uid.
pub(super) struct PreparedDestinations<T>(Mutex<(ControlIndex, HashMap<Uid, Arc<T>>)>);

impl<T> Default for PreparedDestinations<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> PreparedDestinations<T> {
    pub(super) fn get(&self, view: ControlIndex, destination: Uid) -> Option<Arc<T>> {
        let (index, known) = &*self.0.lock();
        known.get(&destination).filter(|_| *index == view).cloned()
    }

    pub(super) fn keep(&self, view: ControlIndex, destination: Uid, prepared: &Arc<T>) {
        let (index, known) = &mut *self.0.lock();
        if view > *index {
            *index = view;
            known.clear();
        }
        if view == *index {
            known.insert(destination, Arc::clone(prepared));
        }
    }

    /// Drops all secrets, also those of destinations that are no longer used.
    pub(super) fn clear(&self) {
        self.0.lock().1 = HashMap::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_is_reused_only_in_the_view_that_prepared_it() {
        let all = PreparedDestinations::default();
        let get = |view, uid| all.get(ControlIndex(view), Uid(uid)).map(|it| *it);
        all.keep(ControlIndex(5), Uid(1), &Arc::new('a'));
        assert_eq!([get(5, 1), get(5, 2), get(4, 1), get(6, 1)], [Some('a'), None, None, None]);
        all.keep(ControlIndex(6), Uid(2), &Arc::new('b'));
        // An attempt that began in the older view.
        all.keep(ControlIndex(5), Uid(1), &Arc::new('a'));
        assert_eq!([get(6, 2), get(6, 1), get(5, 1)], [Some('b'), None, None]);
        all.clear();
        assert_eq!(get(6, 2), None);
    }
}
