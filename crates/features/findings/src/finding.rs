//! Defines the event of a security finding, and reads the findings of other products.
//!
//! In: what a detector has found, or a document in ASFF or OCSF.
//! Out: an entry whose detail has the same fields for both.
//! Never: the source of Bascule's own findings on an imported one.

pub(crate) mod import;

use serde::Serialize;
use serde_json::Value;

use bascule_model::event::Entry;
use bascule_model::time::Millis;

/// The source and the detail type of a detector's finding.
pub const OWN_EVENT: [&str; 2] = ["bascule.security", "Security Finding"];
/// Those of an imported finding.
pub const IMPORTED_EVENT: [&str; 2] = ["bascule.findings", OWN_EVENT[1]];

/// The most resources, principals or keys that a finding lists. Security Hub's limit is the same.
pub(crate) const OBJECTS_LIMIT_COUNT: usize = 32;

/// How serious a finding is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Severity {
    /// Its product does not say.
    #[default]
    Unknown,
    /// No action is needed.
    Informational,
    /// It needs no action on its own.
    Low,
    /// It needs action, but not urgently.
    Medium,
    /// It needs action soon.
    High,
    /// It needs action at once.
    Critical,
}

/// Whether a finding still applies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Status {
    /// It does.
    #[default]
    Active,
    /// It is resolved, suppressed, archived, a check that passed, a false alarm, or a sample.
    Closed,
}

/// The detail of a finding's event. Empty fields are left out.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// What was found, such as `RepeatedDenials`.
    #[serde(rename = "type")]
    pub kind: String,
    /// How serious it is.
    pub severity: Severity,
    /// Whether it still applies.
    pub status: Status,
    /// One sentence for people.
    pub title: String,
    /// The ARN or id of what it is about.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub resource: String,
    /// The ARN of the user or role that acted.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub principal: String,
    /// The access key that it is about.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub access_key_id: String,
    /// All resources of an imported finding.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<String>,
    /// All its users and roles.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub principals: Vec<String>,
    /// All its access keys.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub access_key_ids: Vec<String>,
    /// An object whose members depend on the type.
    pub evidence: Value,
    /// The caller that imported it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub imported_by: String,
    /// The imported document.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub original: Value,
}

impl Finding {
    /// Builds the event of something that was found at `time`.
    #[must_use]
    pub fn to_entry(&self, time: Millis) -> Entry {
        let [source, detail_type] = if self.original.is_null() { OWN_EVENT } else { IMPORTED_EVENT };
        Entry {
            source: source.to_owned(),
            detail_type: detail_type.to_owned(),
            // Strings and values always serialize, and an empty detail would be refused.
            detail: serde_json::to_string(self).unwrap_or_default(),
            resources: Some(self.resource.clone()).into_iter().filter(|it| !it.is_empty()).collect(),
            time: Some(time),
            ..Entry::default()
        }
    }
}
