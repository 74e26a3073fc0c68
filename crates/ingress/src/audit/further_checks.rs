//! The permissions that a call depended on without needing an `Allow`. With them, a trial of a policy can repeat every
//! check of the call.

use bascule_audit::json::Object;

/// With the other limits, this keeps a record's JSON below 64 KiB.
const CHECKS_LIMIT_BYTES: usize = 4 * 1_024;
/// Stands for the checks beyond the limit.
const LEFT_OUT: &str = r#"{"action":"*","needs":"Unknown"}"#;

/// What a call asked of a permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// No `Deny` applies.
    NoDeny,
    /// No `Deny` is meant for the caller.
    NoCallerDeny,
    /// The answer decided which other permissions were needed, or the resource is not recorded.
    Unknown,
}

impl Needs {
    /// The name in records.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoDeny => "NoDeny",
            Self::NoCallerDeny => "NoCallerDeny",
            Self::Unknown => "Unknown",
        }
    }
}

/// A JSON array, or empty if the record has no such list.
#[derive(Default)]
pub(super) struct FurtherChecks {
    json: String,
    is_on: bool,
}

impl FurtherChecks {
    /// Older nodes drop the list from their copies of a record, so it is kept only when all nodes know it.
    pub(super) const fn turn_on(&mut self) {
        self.is_on = true;
    }

    pub(super) fn add(&mut self, action: &str, resource: &str, needs: Needs) {
        let mut entry = Vec::new();
        Object::write(&mut entry, |json| {
            json.text("action", action);
            json.text("resource", resource);
            json.text("needs", needs.name());
        });
        self.push(&String::from_utf8_lossy(&entry));
    }

    /// Adds the checks of an operation that is part of this AWS request.
    pub(super) fn add_part(&mut self, part: &Self) {
        self.is_on |= part.is_on;
        if let Some(entries) = part.json.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            self.push(entries);
        }
    }

    fn push(&mut self, entries: &str) {
        let is_full = self.json.len() + entries.len() > CHECKS_LIMIT_BYTES && !self.json.contains(entries);
        let entries = if is_full { LEFT_OUT } else { entries };
        if !self.json.contains(entries) {
            let separator = if self.json.pop().is_some() { ',' } else { '[' };
            self.json.push(separator);
            self.json.push_str(entries);
            self.json.push(']');
        }
    }

    /// An empty list tells a record from one of an older release. A put has no further checks, and saves those bytes.
    pub(super) fn text(&self, is_put: bool) -> &str {
        match (self.is_on, self.json.is_empty()) {
            (false, _) => "",
            (true, true) if !is_put => "[]",
            _ => &self.json,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_has_no_repeats_and_says_when_it_is_cut() {
        let mut checks = FurtherChecks::default();
        checks.add("a:B", "arn:0", Needs::NoDeny);
        assert_eq!(checks.text(false), "");
        checks.turn_on();
        checks.add("a:B", "arn:0", Needs::NoDeny);
        assert_eq!(checks.text(false), r#"[{"action":"a:B","resource":"arn:0","needs":"NoDeny"}]"#);
        for number in 1..1_000 {
            checks.add("a:B", &format!("arn:{number}"), Needs::NoDeny);
        }
        let list: Vec<serde_json::Value> = serde_json::from_str(checks.text(false)).unwrap();
        assert!(list.len() < 100 && list.last().unwrap()["action"] == "*", "{list:?}");
    }
}
