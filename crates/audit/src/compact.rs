//! The compact form of a record, for Raft entries and queues.
//!
//! A version byte, a byte of flags and two ids are followed by the fields in a fixed order. Numbers are LEB128, and text
//! is prefixed with its length. Bytes after the last known field are ignored, so later builds can append fields.

use std::net::IpAddr;

use bascule_model::id::EventId;
use bascule_model::time::Millis;

use crate::record::{Applied, Decision, Identity, Log, Record, Tls};

const VERSION: u8 = 1;
const DATA_EVENT: u8 = 1;
const READ_ONLY: u8 = 2;
const PENDING: u8 = 4;
const APPLIED: u8 = 8;
const FAILED: u8 = 16;

/// The bytes are not a compact record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the audit record is damaged or has an unknown version")]
pub struct Malformed;

/// Returns [`Record::log`] of a compact record without decoding it.
#[must_use]
pub const fn log_of(bytes: &[u8]) -> Log {
    match bytes {
        [VERSION, flags, ..] if *flags & (DATA_EVENT | FAILED) == DATA_EVENT => Log::Data,
        _ => Log::Management,
    }
}

impl<'a> Record<'a> {
    /// Appends the compact form.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let flag = |set: bool, bit: u8| if set { bit } else { 0 };
        let flags = flag(self.data_event, DATA_EVENT)
            | flag(self.read_only, READ_ONLY)
            | flag(self.pending, PENDING)
            | flag(self.applied.is_some(), APPLIED)
            | flag(!self.error_code.is_empty(), FAILED);
        out.extend_from_slice(&[VERSION, flags]);
        out.extend_from_slice(&self.event_id.0);
        out.extend_from_slice(&self.request_id.0);
        let optional = |account: Option<u64>| account.map_or(0, |number| number.saturating_add(1));
        let (who, tls) = (&self.identity, &self.tls);
        numbers(out, [self.time.0, self.node, optional(self.account), self.control_index, self.count]);
        texts(out, [self.region, self.listener, self.source, self.name, self.user_agent]);
        texts(out, [self.parameters, self.response, self.error_code, self.error_message]);
        numbers(out, [optional(who.account), who.session_issued.0]);
        texts(out, [who.kind, who.principal_id, who.arn, who.user_name]);
        texts(out, [who.access_key_id, who.origin, who.role_arn, who.source_identity]);
        texts(out, [tls.version, tls.cipher_suite, tls.host, tls.certificate_serial]);
        match self.address {
            None => prefixed(out, &[]),
            Some(IpAddr::V4(address)) => prefixed(out, &address.octets()),
            Some(IpAddr::V6(address)) => prefixed(out, &address.octets()),
        }
        numbers(out, [self.decisions.len() as u64]);
        for it in &self.decisions {
            numbers(out, [u64::from(it.allowed), it.statement]);
            texts(out, [it.action, it.resource, it.policy_type, it.policy, it.policy_version, it.sid]);
        }
        if let Some(applied) = self.applied {
            numbers(out, [applied.group, applied.index]);
        }
        if !self.further_checks.is_empty() {
            texts(out, [self.further_checks]);
        }
    }

    /// Reads the compact form.
    ///
    /// # Errors
    /// Fails if the bytes are truncated or invalid.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        Reader(bytes).record().ok_or(Malformed)
    }
}

fn numbers<const N: usize>(out: &mut Vec<u8>, values: [u64; N]) {
    for mut value in values {
        while value >= 0x80 {
            out.push(value as u8 | 0x80);
            value >>= 7;
        }
        out.push(value as u8);
    }
}

fn prefixed(out: &mut Vec<u8>, bytes: &[u8]) {
    numbers(out, [bytes.len() as u64]);
    out.extend_from_slice(bytes);
}

fn texts<const N: usize>(out: &mut Vec<u8>, values: [&str; N]) {
    for value in values {
        prefixed(out, value.as_bytes());
    }
}

struct Reader<'a>(&'a [u8]);

/// The fields of a struct expression are evaluated as written, so their order here is the order of the format.
impl<'a> Reader<'a> {
    fn record(&mut self) -> Option<Record<'a>> {
        let [VERSION, flags] = self.array::<2>()? else { return None };
        Some(Record {
            data_event: flags & DATA_EVENT != 0,
            read_only: flags & READ_ONLY != 0,
            pending: flags & PENDING != 0,
            event_id: EventId(self.array()?),
            request_id: EventId(self.array()?),
            time: Millis(self.number()?),
            node: self.number()?,
            account: self.number()?.checked_sub(1),
            control_index: self.number()?,
            count: self.number()?,
            region: self.text()?,
            listener: self.text()?,
            source: self.text()?,
            name: self.text()?,
            user_agent: self.text()?,
            parameters: self.text()?,
            response: self.text()?,
            error_code: self.text()?,
            error_message: self.text()?,
            identity: self.identity()?,
            tls: Tls {
                version: self.text()?,
                cipher_suite: self.text()?,
                host: self.text()?,
                certificate_serial: self.text()?,
            },
            address: match self.number()? {
                0 => None,
                4 => Some(IpAddr::from(self.array::<4>()?)),
                16 => Some(IpAddr::from(self.array::<16>()?)),
                _ => return None,
            },
            decisions: (0..self.number()?).map(|_| self.decision()).collect::<Option<_>>()?,
            applied: match flags & APPLIED {
                0 => None,
                _ => Some(Applied { group: self.number()?, index: self.number()? }),
            },
            further_checks: if self.0.is_empty() { "" } else { self.text()? },
        })
    }

    fn identity(&mut self) -> Option<Identity<'a>> {
        Some(Identity {
            account: self.number()?.checked_sub(1),
            session_issued: Millis(self.number()?),
            kind: self.text()?,
            principal_id: self.text()?,
            arn: self.text()?,
            user_name: self.text()?,
            access_key_id: self.text()?,
            origin: self.text()?,
            role_arn: self.text()?,
            source_identity: self.text()?,
        })
    }

    fn decision(&mut self) -> Option<Decision<'a>> {
        Some(Decision {
            allowed: self.number()? == 1,
            statement: self.number()?,
            action: self.text()?,
            resource: self.text()?,
            policy_type: self.text()?,
            policy: self.text()?,
            policy_version: self.text()?,
            sid: self.text()?,
        })
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*first)
    }

    fn number(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array::<1>()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn text(&mut self) -> Option<&'a str> {
        let length = usize::try_from(self.number()?).ok()?;
        if length == 0 {
            return Some("");
        }
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        str::from_utf8(text).ok()
    }
}
