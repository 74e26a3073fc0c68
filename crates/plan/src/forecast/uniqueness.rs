//! Follows the settings that only one resource may have, such as a validator's bus, source and detail type.

use crate::forecast::Forecast;
use crate::generic::Definition;

fn clash(one: &Definition, other: &Definition) -> bool {
    let keys = one.kind.unique;
    !keys.is_empty() && one.name != other.name && keys.iter().all(|key| one.text(key) == other.text(key))
}

impl Forecast<'_> {
    fn is_written(&self, it: &Definition) -> bool {
        self.is_changed(&(it.kind.title, it.name.clone()))
    }

    /// Names the resource that has the same settings once the earlier steps are applied. Deletions come last.
    pub(super) fn duplicate(&self, it: &Definition) -> Option<String> {
        let written = self.wanted.generic.of(it.kind).filter(|other| self.is_written(other));
        let untouched = self.live.generic.of(it.kind).filter(|other| !self.is_written(other));
        let other = written.chain(untouched).find(|other| clash(it, other))?;
        Some(format!("{} `{}` has the same `{}` at this step", it.kind.noun, other.name, it.kind.unique.join("`, `")))
    }

    /// Whether the resource that has these settings now is changed by an earlier step.
    pub(super) fn excuses_duplicate(&self, it: &Definition) -> bool {
        self.live.generic.of(it.kind).any(|other| clash(it, other) && self.is_written(other))
    }
}
