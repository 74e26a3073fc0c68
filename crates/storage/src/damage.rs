//! Records the first corruption error in an open database so that the daemon can report it on exit.

use std::sync::{Arc, OnceLock};

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::tables::TableError;

use crate::error::Error;
use crate::files::sst;

/// The first corruption error, shared by all clones.
#[derive(Debug, Clone, Default)]
pub struct DamageTracker(Arc<OnceLock<String>>);

impl DamageTracker {
    /// Returns the first corruption error, including the file name if known.
    #[must_use]
    pub fn first(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }

    /// Records an error, unless there is one already.
    pub fn record(&self, why: &str) {
        let _ = self.0.set(why.to_owned());
    }

    /// Converts a database error to text, and records it if it indicates corruption.
    pub(crate) fn describe(&self, error: rocksdb::Error) -> String {
        if !is_damage(&error) {
            return error.into_string();
        }
        let why = error.into_string();
        let why = sst::locate_damage(&why).map_or(why, |(location, why)| location.damaged(why).to_string());
        self.record(&why);
        why
    }

    pub(crate) fn read(&self, group: GroupId) -> impl Fn(rocksdb::Error) -> TableError {
        move |error| TableError::Disk { group, verb: "read", why: self.describe(error) }
    }

    pub(crate) fn written(&self, group: GroupId) -> impl Fn(rocksdb::Error) -> TableError {
        move |error| TableError::Disk { group, verb: "written", why: self.describe(error) }
    }

    /// Returns a callback that records row corruption errors.
    pub(crate) fn row(&self) -> impl Fn(&TableError) {
        move |error| {
            if let TableError::Damaged { .. } = error {
                self.record(&error.to_string());
            }
        }
    }
}

/// Returns whether a database error indicates a corrupt or missing file.
pub(crate) fn is_damage(error: &rocksdb::Error) -> bool {
    match error.kind() {
        rocksdb::ErrorKind::Corruption => true,
        rocksdb::ErrorKind::IOError => error.as_ref().contains("No such file or directory"),
        // A damaged footer can name a format or checksum type that does not exist.
        rocksdb::ErrorKind::NotSupported => error.as_ref().contains(".sst"),
        _ => false,
    }
}

/// Returns a function that maps an error from opening the database named `what`.
pub(crate) fn open_error(what: &'static str) -> impl Fn(rocksdb::Error) -> Error {
    move |error| {
        if !is_damage(&error) {
            return Error::Open { what, why: error.into_string() };
        }
        let why = error.into_string();
        match sst::locate_damage(&why) {
            Some((location, why)) => location.damaged(why),
            None => Error::Corrupt { what, why },
        }
    }
}
