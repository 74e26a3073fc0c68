//! The names of indexes and parts at a location.
//!
//! An index is `TIME-SERIES.backup`, and a part `parts/SERIES/MILLISECONDS-NUMBER`. Both times are the start of the
//! backup that wrote them.

use bascule_model::id::ClusterId;
use bascule_model::time::Millis;

/// The end of an index's name.
pub const INDEX_END: &str = ".backup";
/// The folder of all parts, in a location.
pub const PARTS_FOLDER: &str = "parts/";
/// The length of a time such as `20260102T030405Z`.
const TIME_CHARS: usize = 16;

/// The backups of one cluster. A restored cluster has its own, so it never deletes those of the original.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series(String);

impl Series {
    /// `instance` differs between all clusters that were restored or recovered from the same one.
    #[must_use]
    pub fn new(cluster: ClusterId, instance: u32) -> Self {
        Self(format!("{cluster}-{instance:08x}"))
    }

    /// Returns the series of the index with this name, or `None` for any other file.
    #[must_use]
    pub fn of_index(name: &str) -> Option<Self> {
        let (time, series) = name.strip_suffix(INDEX_END)?.split_once('-')?;
        let (cluster, instance) = series.rsplit_once('-')?;
        let is_time = time.len() == TIME_CHARS && time.bytes().all(|it| it.is_ascii_digit() || b"TZ".contains(&it));
        is_time.then_some(Self::new(ClusterId::parse(cluster)?, u32::from_str_radix(instance, 16).ok()?))
    }

    /// Whether `name` is an index of this series. Those names sort by time.
    #[must_use]
    pub fn has_index(&self, name: &str) -> bool {
        Self::of_index(name).as_ref() == Some(self)
    }

    /// Returns the name of the index of the backup that began at this time.
    #[must_use]
    pub fn index(&self, began: Millis) -> String {
        format!("{}-{}{INDEX_END}", began.rfc3339_seconds().replace(['-', ':'], ""), self.0)
    }

    pub(crate) fn parts_folder(&self) -> String {
        format!("{PARTS_FOLDER}{}/", self.0)
    }

    pub(crate) fn part(&self, began: Millis, number: u64) -> String {
        format!("{}{}-{number}", self.parts_folder(), began.0)
    }

    /// Returns when the backup began that wrote this part.
    pub(crate) fn time_of_part(&self, name: &str) -> Option<Millis> {
        name.strip_prefix(&self.parts_folder())?.split_once('-')?.0.parse().ok().map(Millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_names_are_recognized() {
        let [own, restored] = [1, 2].map(|instance| Series::new(ClusterId([7; 16]), instance));
        let (index, part) = (own.index(Millis(1_000)), own.part(Millis(1_234), 5));
        assert!(index.starts_with("19700101T000001Z-") && own.has_index(&index) && !restored.has_index(&index));
        for name in ["monday.backup", "20260102T030405Z-a-1.backup", &format!("copy-{index}"), &format!("{index}.1")] {
            assert_eq!(Series::of_index(name), None, "{name}");
        }
        assert_eq!([&own, &restored].map(|series| series.time_of_part(&part)), [Some(Millis(1_234)), None]);
    }
}
