//! Records what was published: as a hash, and in full for buses that ask for it.
//! `docs/security/audit-records.md` defines both.

use bascule_api::status::Refusal;
use bascule_api::v1::{PutEventsRequestEntry, PutPartnerEventsRequestEntry, SendMessageEntry};
use bascule_audit::json::{Object, array, string};
use bascule_audit::record::{Log, Record};
use bascule_keyring::signature::sha256_hex;
use bascule_model::event::Entry;
use bascule_model::name::AccountId;

use crate::audit::call::required;

/// Escaping at most doubles a part, so its record stays below 64 KiB.
const PART_LIMIT_BYTES: usize = 24 * 1_024;

/// Returns a JSON object as text.
pub(super) fn object(fill: impl FnOnce(&mut Object<'_>)) -> String {
    let mut out = Vec::with_capacity(160);
    Object::write(&mut out, fill);
    String::from_utf8(out).unwrap_or_default()
}

fn add_text(input: &mut Vec<u8>, text: &str) {
    input.extend_from_slice(&(text.len() as u32).to_be_bytes());
    input.extend_from_slice(text.as_bytes());
}

/// The trace header is left out, because proxies set it.
pub(super) fn hash_events(entries: &[PutEventsRequestEntry]) -> String {
    let mut input = Vec::with_capacity(entries.iter().take(10).map(|entry| entry.detail.len() + 256).sum());
    for entry in entries {
        input.extend_from_slice(&entry.time.map_or(0, |time| time.seconds).to_be_bytes());
        input.extend_from_slice(&(entry.resources.len() as u32).to_be_bytes());
        let texts = [&entry.event_bus_name, &entry.source, &entry.detail_type, &entry.detail];
        texts.into_iter().chain(&entry.resources).for_each(|text| add_text(&mut input, text));
    }
    sha256_hex(&input)
}

/// Hashes what a partner signs, also for entries without a signature.
pub(super) fn hash_partner_events(entries: &[PutPartnerEventsRequestEntry]) -> String {
    let mut input = Vec::new();
    for signed in entries.iter().map(PutPartnerEventsRequestEntry::signed_bytes) {
        input.extend_from_slice(&(signed.len() as u32).to_be_bytes());
        input.extend_from_slice(&signed);
    }
    sha256_hex(&input)
}

pub(super) fn hash_messages(entries: &[SendMessageEntry]) -> String {
    let mut input = Vec::new();
    entries.iter().for_each(|entry| add_text(&mut input, &entry.body));
    sha256_hex(&input)
}

/// Durably records entries of the current call, each given with its position and its bus's account and ARN. Each gets
/// its own records, so the owner of one bus cannot read the events of another.
pub async fn record_in_full(entries: &[(usize, &Entry, AccountId, &str)]) -> Result<(), Refusal> {
    let call = required()?;
    for (index, entry, owner, arn) in entries {
        for parameters in parts(*index, entry) {
            let state = call.state.lock();
            let mut record =
                Record { pending: true, parameters: &parameters, account: Some(owner.number()), ..call.record(&state) };
            record.decisions.retain(|decision| decision.allowed && decision.resource == *arn);
            call.auditor.recorder.append(&record);
        }
    }
    call.auditor.recorder.sync(Log::Data).await.map_err(|why| call.unavailable(&why))
}

fn parts(index: usize, entry: &Entry) -> Vec<String> {
    let whole = object(|json| {
        json.text("eventBusName", entry.bus.as_deref().unwrap_or_default());
        json.text("source", &entry.source);
        json.text("detailType", &entry.detail_type);
        json.text("detail", &entry.detail);
        array(json.key("resources"), &entry.resources, |out, resource| string(out, resource));
        json.text("time", &entry.time.map(|time| time.to_string()).unwrap_or_default());
        json.text("traceHeader", entry.trace_header.as_deref().unwrap_or_default());
        for (name, value) in entry.trace.iter().flat_map(|context| context.headers()) {
            json.text(name, &value);
        }
    });
    let (mut texts, mut rest) = (Vec::new(), whole.as_str());
    while !rest.is_empty() {
        let (first, more) = rest.split_at(rest.floor_char_boundary(PART_LIMIT_BYTES));
        texts.push(first);
        rest = more;
    }
    let part = |at: usize| {
        object(|json| {
            json.number("entryIndex", index as u64);
            if texts.len() == 1 {
                return json.raw("entry", &whole);
            }
            json.number("part", at as u64 + 1);
            json.number("partCount", texts.len() as u64);
            json.text("entryPart", texts[at]);
        })
    };
    (0..texts.len()).map(part).collect()
}
