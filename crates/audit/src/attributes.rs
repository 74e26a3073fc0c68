//! The attributes by which records are looked up, taken from a record or from its JSON.

use serde::Deserialize;

use bascule_model::id::EventId;

use crate::record::{Record, resource_account, resource_type};
use crate::short_text::ShortText;

/// CloudTrail's eight look-up attributes, and four more. The numbers are stored in indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Attribute {
    /// The record's id.
    EventId = 0,
    /// The operation.
    EventName = 1,
    /// `true` or `false`.
    ReadOnly = 2,
    /// The name of the user or session.
    Username = 3,
    /// For example `AWS::Events::Rule`.
    ResourceType = 4,
    /// A resource's ARN, or the last part of it.
    ResourceName = 5,
    /// The service.
    EventSource = 6,
    /// The access key id.
    AccessKeyId = 7,
    /// The call's id.
    RequestId = 8,
    /// The error code.
    ErrorCode = 9,
    /// The caller's account, or the account that the call operates in.
    AccountId = 10,
    /// `true` if the record has an error code, and otherwise absent.
    Refused = 11,
}

impl Attribute {
    /// Every attribute with its name, in the order of their numbers.
    pub const ALL: [(Self, &'static str); 12] = [
        (Self::EventId, "EventId"),
        (Self::EventName, "EventName"),
        (Self::ReadOnly, "ReadOnly"),
        (Self::Username, "Username"),
        (Self::ResourceType, "ResourceType"),
        (Self::ResourceName, "ResourceName"),
        (Self::EventSource, "EventSource"),
        (Self::AccessKeyId, "AccessKeyId"),
        (Self::RequestId, "RequestId"),
        (Self::ErrorCode, "ErrorCode"),
        (Self::AccountId, "AccountId"),
        (Self::Refused, "Refused"),
    ];

    /// The name, as CloudTrail spells it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }

    /// Finds an attribute by name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known)| *known == name).map(|(attribute, _)| *attribute)
    }
}

impl Record<'_> {
    /// Calls `visit` for each value of each attribute, without allocating. A value may repeat.
    pub fn attributes(&self, visit: impl FnMut(Attribute, &str)) {
        let mut visit = Visitor(visit);
        visit.id(Attribute::EventId, self.event_id);
        visit.id(Attribute::RequestId, self.request_id);
        for account in
            self.identity.account.into_iter().chain(self.account.filter(|_| self.account != self.identity.account))
        {
            visit.text(Attribute::AccountId, ShortText::number(account, 12).as_str());
        }
        let who = &self.identity;
        visit.rest([self.name, self.source, who.user_name, who.access_key_id, self.error_code], self.read_only);
        visit.resources(self.name, self.resources());
    }
}

struct Visitor<F>(F);

impl<F: FnMut(Attribute, &str)> Visitor<F> {
    fn text(&mut self, attribute: Attribute, value: &str) {
        if !value.is_empty() {
            (self.0)(attribute, value);
        }
    }

    fn id(&mut self, attribute: Attribute, id: EventId) {
        self.text(attribute, ShortText::id(id).as_str());
    }

    fn rest(&mut self, [name, source, user, key, error]: [&str; 5], read_only: bool) {
        self.text(Attribute::EventName, name);
        self.text(Attribute::EventSource, source);
        self.text(Attribute::Username, user);
        self.text(Attribute::AccessKeyId, key);
        self.text(Attribute::ErrorCode, error);
        self.text(Attribute::Refused, if error.is_empty() { "" } else { "true" });
        self.text(Attribute::ReadOnly, if read_only { "true" } else { "false" });
    }

    fn resources<'a>(&mut self, operation: &str, arns: impl Iterator<Item = &'a str>) {
        for (at, arn) in arns.enumerate() {
            self.resource(arn);
            // One put can reach buses of several accounts, and only the first is the record's recipient.
            if at > 0 && operation == "PutEvents" {
                self.text(Attribute::AccountId, resource_account(arn));
            }
        }
    }

    fn resource(&mut self, arn: &str) {
        self.text(Attribute::ResourceType, resource_type(arn));
        self.text(Attribute::ResourceName, arn);
        self.text(Attribute::ResourceName, arn.rsplit(['/', ':']).next().unwrap_or_default());
    }
}

/// The searchable members of a record's JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(missing_docs, reason = "the fields mirror the JSON members")]
pub struct Parsed {
    #[serde(rename = "eventID")]
    pub event_id: String,
    #[serde(rename = "requestID")]
    pub request_id: String,
    pub event_name: String,
    pub event_source: String,
    pub error_code: String,
    pub read_only: bool,
    pub recipient_account_id: String,
    pub user_identity: ParsedIdentity,
    pub resources: Vec<ParsedResource>,
    pub additional_event_data: ParsedAdditions,
}

/// The searchable members of `userIdentity`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(missing_docs, reason = "the fields mirror the JSON members")]
pub struct ParsedIdentity {
    pub arn: String,
    pub account_id: String,
    pub user_name: String,
    pub access_key_id: String,
}

/// An item of `resources`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct ParsedResource {
    /// The resource's ARN.
    #[serde(rename = "ARN")]
    pub arn: String,
}

/// The searchable members of `additionalEventData`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[allow(missing_docs, reason = "the fields mirror the JSON members")]
pub struct ParsedAdditions {
    pub time_ms: u64,
    pub node: u64,
    pub raft_group: Option<u64>,
    pub raft_index: Option<u64>,
}

impl Parsed {
    /// Reads a record's JSON. Returns `None` if it is malformed.
    #[must_use]
    pub fn from_json(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }

    /// Visits the same values as [`Record::attributes`].
    pub fn attributes(&self, visit: impl FnMut(Attribute, &str)) {
        let (mut visit, who) = (Visitor(visit), &self.user_identity);
        visit.text(Attribute::EventId, &self.event_id);
        visit.text(Attribute::RequestId, &self.request_id);
        visit.text(Attribute::AccountId, &who.account_id);
        if self.recipient_account_id != who.account_id {
            visit.text(Attribute::AccountId, &self.recipient_account_id);
        }
        let texts = [&self.event_name, &self.event_source, &who.user_name, &who.access_key_id, &self.error_code];
        visit.rest(texts.map(String::as_str), self.read_only);
        visit.resources(&self.event_name, self.resources.iter().map(|resource| resource.arn.as_str()));
    }

    /// Whether the record has this value for the attribute.
    #[must_use]
    pub fn has(&self, attribute: Attribute, value: &str) -> bool {
        let mut found = false;
        self.attributes(|of, text| found |= of == attribute && text == value);
        found
    }
}
