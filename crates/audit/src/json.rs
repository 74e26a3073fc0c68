//! Writes records as CloudTrail JSON, straight into a buffer.

use std::io::Write;
use std::net::IpAddr;

use crate::record::{Decision, Identity, Record, resource_account, resource_type};
use crate::short_text::ShortText;

impl Record<'_> {
    /// Appends the record as one line of JSON, without a line ending. Equal records give equal bytes.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        Object::write(out, |json| {
            json.raw("eventVersion", "\"1.10\"");
            json.object("userIdentity", |json| identity(json, &self.identity));
            json.plain("eventTime", self.time.rfc3339_seconds().as_bytes());
            json.text("eventSource", self.source);
            json.text("eventName", self.name);
            json.text("awsRegion", self.region);
            if let Some(address) = self.address {
                json.address("sourceIPAddress", address);
            }
            json.text("userAgent", self.user_agent);
            json.text("errorCode", self.error_code);
            json.text("errorMessage", self.error_message);
            json.raw("requestParameters", self.parameters);
            json.raw("responseElements", self.response);
            json.object("additionalEventData", |json| self.additional_data(json));
            json.plain("requestID", ShortText::id(self.request_id).as_bytes());
            json.plain("eventID", ShortText::id(self.event_id).as_bytes());
            json.bool("readOnly", self.read_only);
            json.objects("resources", self.resources(), |json, arn| {
                json.text("accountId", resource_account(arn));
                json.text("type", resource_type(arn));
                json.text("ARN", arn);
            });
            json.raw("eventType", "\"AwsApiCall\"");
            json.bool("managementEvent", !self.data_event);
            json.account("recipientAccountId", self.account);
            json.raw("eventCategory", if self.data_event { "\"Data\"" } else { "\"Management\"" });
            if !self.tls.version.is_empty() {
                json.object("tlsDetails", |json| {
                    json.text("tlsVersion", self.tls.version);
                    json.text("cipherSuite", self.tls.cipher_suite);
                    json.text("clientProvidedHostHeader", self.tls.host);
                    json.text("clientCertificateSerial", self.tls.certificate_serial);
                });
            }
        });
    }

    fn additional_data(&self, json: &mut Object<'_>) {
        json.number("timeMs", self.time.0);
        json.number("node", self.node);
        json.text("listener", self.listener);
        json.objects("decisions", &self.decisions, decision);
        if !self.further_checks.is_empty() {
            json.raw("furtherChecks", self.further_checks);
        }
        if self.control_index > 0 {
            json.number("controlIndex", self.control_index);
        }
        if self.count > 0 {
            json.number("count", self.count);
        }
        if self.pending {
            json.bool("pending", true);
        }
        if let Some(applied) = self.applied {
            json.number("raftGroup", applied.group);
            json.number("raftIndex", applied.index);
        }
    }
}

fn identity(json: &mut Object<'_>, who: &Identity<'_>) {
    json.text("type", if who.kind.is_empty() { "Unknown" } else { who.kind });
    json.text("principalId", who.principal_id);
    json.text("arn", who.arn);
    json.account("accountId", who.account);
    json.text("accessKeyId", who.access_key_id);
    json.text("userName", who.user_name);
    json.text("origin", who.origin);
    if !who.role_arn.is_empty() {
        json.object("sessionContext", |json| {
            json.object("sessionIssuer", |json| {
                json.text("type", "Role");
                json.text("arn", who.role_arn);
                json.account("accountId", who.account);
                json.text("userName", who.role_arn.rsplit('/').next().unwrap_or_default());
            });
            json.object("attributes", |json| json.text("creationDate", &who.session_issued.rfc3339_seconds()));
            json.text("sourceIdentity", who.source_identity);
        });
    }
}

fn decision(json: &mut Object<'_>, decision: &Decision<'_>) {
    json.text("action", decision.action);
    json.text("resource", decision.resource);
    json.bool("allowed", decision.allowed);
    json.text("policyType", decision.policy_type);
    json.text("policy", decision.policy);
    json.text("policyVersion", decision.policy_version);
    if decision.statement > 0 {
        json.number("statement", decision.statement);
    }
    json.text("sid", decision.sid);
}

/// Writes the members of a JSON object. Keys must need no escaping.
pub struct Object<'a>(&'a mut Vec<u8>);

impl Object<'_> {
    /// Appends an object with the members that `fill` writes.
    #[inline]
    pub fn write(out: &mut Vec<u8>, fill: impl FnOnce(&mut Object<'_>)) {
        out.push(b'{');
        fill(&mut Object(out));
        out.push(b'}');
    }

    /// Writes a key, and returns the buffer to which the caller must append one value.
    #[inline]
    pub fn key(&mut self, key: &str) -> &mut Vec<u8> {
        if self.0.last() != Some(&b'{') {
            self.0.push(b',');
        }
        self.0.push(b'"');
        self.0.extend_from_slice(key.as_bytes());
        self.0.extend_from_slice(b"\":");
        self.0
    }

    /// Writes a string, unless it is empty.
    #[inline]
    pub fn text(&mut self, key: &str, value: &str) {
        if !value.is_empty() {
            string(self.key(key), value);
        }
    }

    /// Writes a number.
    #[inline]
    pub fn number(&mut self, key: &str, value: u64) {
        self.key(key).extend_from_slice(ShortText::number(value, 1).as_bytes());
    }

    /// Writes a boolean.
    #[inline]
    pub fn bool(&mut self, key: &str, value: bool) {
        self.raw(key, if value { "true" } else { "false" });
    }

    /// Writes text that is already JSON, or `null` if it is empty.
    #[inline]
    pub fn raw(&mut self, key: &str, json: &str) {
        self.key(key).extend_from_slice(if json.is_empty() { "null" } else { json }.as_bytes());
    }

    /// Writes a nested object.
    #[inline]
    pub fn object(&mut self, key: &str, fill: impl FnOnce(&mut Object<'_>)) {
        Object::write(self.key(key), fill);
    }

    /// Writes an array with one object per item.
    pub fn objects<T>(&mut self, key: &str, items: impl IntoIterator<Item = T>, fill: impl Fn(&mut Object<'_>, T)) {
        array(self.key(key), items, |out, item| Object::write(out, |json| fill(json, item)));
    }

    /// Writes a string that needs no escaping.
    #[inline]
    fn plain(&mut self, key: &str, value: &[u8]) {
        self.key(key).push(b'"');
        self.0.extend_from_slice(value);
        self.0.push(b'"');
    }

    fn account(&mut self, key: &str, account: Option<u64>) {
        if let Some(account) = account {
            self.plain(key, ShortText::number(account, 12).as_bytes());
        }
    }

    fn address(&mut self, key: &str, address: IpAddr) {
        let IpAddr::V4(four) = address else { return self.plain(key, address.to_string().as_bytes()) };
        self.key(key).push(b'"');
        for (octet, after) in four.octets().into_iter().zip(b"...\"") {
            self.0.extend_from_slice(ShortText::number(octet.into(), 1).as_bytes());
            self.0.push(*after);
        }
    }
}

/// Appends an array. `write` appends the value of one item.
pub fn array<T>(out: &mut Vec<u8>, items: impl IntoIterator<Item = T>, mut write: impl FnMut(&mut Vec<u8>, T)) {
    out.push(b'[');
    for (at, item) in items.into_iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        write(out, item);
    }
    out.push(b']');
}

/// Appends a string. Control characters and Unicode line separators are escaped, so it is safe to print and to split
/// into lines.
pub fn string(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    // Without an early exit, the compiler vectorizes this loop.
    let special = |byte: u8| !(0x20..0x7f).contains(&byte) | (byte == b'"') | (byte == b'\\');
    if text.bytes().fold(false, |found, byte| found | special(byte)) {
        for character in text.chars() {
            if matches!(character, '"' | '\\') {
                out.extend_from_slice(&[b'\\', character as u8]);
            } else if character.is_control() || matches!(character, '\u{2028}' | '\u{2029}') {
                let _ = write!(out, "\\u{:04x}", u32::from(character));
            } else {
                out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
    } else {
        out.extend_from_slice(text.as_bytes());
    }
    out.push(b'"');
}
