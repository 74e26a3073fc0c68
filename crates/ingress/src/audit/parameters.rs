//! Writes a request as `requestParameters`: bounded, and without secrets or payloads.

use std::any::Any;
use std::borrow::Cow;

use bascule_api::json::{DynamicMessage, audit_view, descriptor};
use bascule_api::v1::{self, AuditView};
use bascule_audit::json::{Object, array, string};
use bascule_model::secret_scan;
use bascule_permissions::operation::AnyMessage;

use crate::audit::call::note;
use crate::audit::facts::{clean, is_access_key_id};
use crate::audit::puts;
use crate::partner_keys::PartnerKey;

/// CloudTrail's placeholder.
pub const HIDDEN: &str = "HIDDEN_DUE_TO_SECURITY_REASONS";
pub(super) const PARAMETERS_LIMIT_BYTES: usize = 24 * 1_024;
/// Decoding by descriptor multiplies the size of a request, so larger ones are not described.
const REQUEST_LIMIT_BYTES: usize = 512 * 1_024;

#[derive(Clone, Copy)]
struct Limits {
    text_bytes: usize,
    items: usize,
}

/// Tried in order until the parameters fit.
const LIMITS: [Limits; 3] = [
    Limits { text_bytes: PARAMETERS_LIMIT_BYTES, items: 1_000 },
    Limits { text_bytes: 2_048, items: 50 },
    Limits { text_bytes: 256, items: 10 },
];

/// Adds a request's parameters to the current call.
pub fn note_parameters(request: &dyn AnyMessage) {
    let parameters = of_request(request);
    note(|facts| facts.parameters = parameters);
}

fn of_request(request: &dyn AnyMessage) -> String {
    let by_descriptor = || {
        let encoded = (request.size_bytes() <= REQUEST_LIMIT_BYTES).then(|| request.to_bytes())?;
        of_encoded(&request.message_name(), &encoded)
    };
    of_data_request(request).or_else(by_descriptor).unwrap_or_else(|| r#"{"truncated":true}"#.to_owned())
}

/// Frequent requests are written directly. Their queue or bus is in the record's resources.
fn of_data_request(request: &dyn Any) -> Option<String> {
    let batch = |count: usize, hash: &str, request_id: &str, validate_only: bool| {
        puts::object(|json| {
            json.number("entryCount", count as u64);
            json.text("entriesSha256", hash);
            json.text("requestId", &clean(request_id));
            if validate_only {
                json.bool("validateOnly", true);
            }
            if request.downcast_ref::<v1::PutEventsRequest>().is_some_and(|put| put.resolve) {
                json.bool("resolve", true);
            }
        })
    };
    if let Some(put) = request.downcast_ref::<v1::PutEventsRequest>() {
        return Some(batch(put.entries.len(), &puts::hash_events(&put.entries), &put.request_id, put.validate_only));
    }
    if let Some(put) = request.downcast_ref::<v1::PutPartnerEventsRequest>() {
        let hash = puts::hash_partner_events(&put.entries);
        return Some(batch(put.entries.len(), &hash, &put.request_id, put.validate_only));
    }
    if let Some(send) = request.downcast_ref::<v1::SendMessageRequest>() {
        return Some(batch(
            send.entries.len(),
            &puts::hash_messages(&send.entries),
            &send.request_id,
            send.validate_only,
        ));
    }
    if let Some(put) = request.downcast_ref::<v1::PutLogEventsRequest>() {
        return Some(batch(put.events.len(), "", &put.request_id, put.validate_only));
    }
    let delete = request.downcast_ref::<v1::DeleteMessageRequest>()?;
    Some(batch(delete.receipt_handles.len(), "", &delete.request_id, delete.validate_only))
}

fn of_encoded(name: &str, bytes: &[u8]) -> Option<String> {
    let request = DynamicMessage::decode(descriptor(name)?, bytes).ok()?;
    let mut attempts = LIMITS.iter().enumerate().map(|(attempt, limits)| {
        puts::object(|json| {
            members(json, &request, *limits);
            if attempt > 0 {
                json.bool("truncated", true);
            }
        })
    });
    attempts.find(|json| json.len() <= PARAMETERS_LIMIT_BYTES)
}

fn members(json: &mut Object<'_>, message: &DynamicMessage, limits: Limits) {
    for (field, value) in message.fields() {
        let shown = audit_view(&field);
        let (kind, out) = (field.kind(), json.key(field.json_name()));
        let items = value.as_list().unwrap_or(std::slice::from_ref(value));
        let write = |out: &mut Vec<u8>, at: usize| {
            let item = &items[at];
            let number = item.as_u64().map(i128::from).or(item.as_u32().map(i128::from));
            let number = number.or(item.as_i64().map(i128::from)).or(item.as_i32().map(i128::from));
            if let Some(inner) = item.as_message() {
                Object::write(out, |json| members(json, inner, limits));
            } else if let Some(literal) = number.map(|it| it.to_string()).or(item.as_bool().map(|it| it.to_string())) {
                out.extend_from_slice(literal.as_bytes());
            } else if let Some(named) = item.as_enum_number().and_then(|number| kind.as_enum()?.get_value(number)) {
                string(out, named.name());
            } else if let Some(map) = item.as_map().filter(|_| shown == AuditView::Text) {
                let mut pairs: Vec<_> =
                    map.iter().filter_map(|(key, value)| key.as_str().zip(value.as_str())).collect();
                pairs.sort_unstable();
                array(out, pairs.into_iter().take(limits.items), |out, (key, value)| {
                    Object::write(out, |json| {
                        string(json.key("key"), &text(key, shown, limits));
                        string(json.key("value"), &text(value, shown, limits));
                    });
                });
            } else {
                string(out, &item.as_str().map_or(HIDDEN.into(), |it| text(it, shown, limits)));
            }
        };
        if field.is_list() { array(out, 0..items.len().min(limits.items), write) } else { write(out, 0) }
    }
}

fn text(value: &str, shown: AuditView, limits: Limits) -> Cow<'_, str> {
    let mut text = match shown {
        AuditView::Text if is_url_with_login(value) => HIDDEN.into(),
        AuditView::Text => secret_scan::redact(value),
        AuditView::Host => host(value).map_or(HIDDEN.into(), Cow::Owned),
        AuditView::AccessKeyId if is_access_key_id(value) => value.into(),
        AuditView::PartnerKey if PartnerKey::parse(value).is_some() => value.into(),
        AuditView::AccessKeyId | AuditView::PartnerKey | AuditView::Hidden | AuditView::Unspecified => HIDDEN.into(),
    };
    if text.len() > limits.text_bytes / 8 && text.trim_start().starts_with('{') {
        // Padding must not push the statements of a policy out of the record.
        text = text.split_ascii_whitespace().collect::<Vec<_>>().join(" ").into();
    }
    if text.len() > limits.text_bytes {
        text = format!("{}...", &text[..text.floor_char_boundary(limits.text_bytes)]).into();
    }
    text
}

fn host(url: &str) -> Option<String> {
    // With an `@`, what parses as the host can be part of a password.
    let url = url
        .parse::<http::Uri>()
        .ok()
        .filter(|it| !url.contains('@') || it.authority().is_some_and(|it| !it.as_str().contains([':', '@'])))?;
    let authority = url.authority()?;
    let shown = match url.scheme_str() {
        Some(scheme) => format!("{scheme}://{authority}"),
        None => format!("{}:{}", authority.host(), authority.port_u16()?),
    };
    Some(clean(&shown).into_owned())
}

/// A database's URL often has a password. A call with one is refused, and recorded.
fn is_url_with_login(text: &str) -> bool {
    text.trim_start().split_once("://").is_some_and(|(scheme, rest)| {
        scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":+".contains(&byte))
            && (rest.contains('@') || rest.contains("password="))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parsed(request: &dyn AnyMessage) -> Value {
        let text = of_request(request);
        assert!(text.len() <= PARAMETERS_LIMIT_BYTES);
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn every_text_field_of_a_request_says_what_records_show() {
        let pool = descriptor("bascule.v1.Secret").unwrap().parent_pool().clone();
        let mut messages: Vec<_> =
            pool.services().flat_map(|it| it.methods().map(|it| it.input()).collect::<Vec<_>>()).collect();
        let (mut seen, mut missing, mut listed) = (std::collections::BTreeSet::new(), Vec::new(), 0);
        while let Some(message) = messages.pop() {
            for field in message.fields().filter(|field| seen.insert(field.full_name().to_owned())) {
                if !field.is_map() && !matches!(format!("{:?}", field.kind()).as_str(), "string" | "bytes") {
                    messages.extend(field.kind().as_message().cloned());
                } else if audit_view(&field) != AuditView::Unspecified {
                    listed += 1;
                } else {
                    missing.push(field.full_name().to_owned());
                }
            }
        }
        assert!(
            missing.is_empty(),
            "add the option `audit`, as AUDIT_VIEW_HIDDEN if they can hold secrets or payloads: {missing:?}"
        );
        assert!(listed > 300, "{listed}");
    }

    #[test]
    fn a_url_with_a_login_is_hidden() {
        for (source, expected) in [
            ("postgres://db:5432/shop", "postgres://db:5432/shop"),
            ("postgres://app:secret@db/shop", HIDDEN),
            ("jdbc:postgresql://db/shop?password=secret", HIDDEN),
        ] {
            let pipe = v1::CreatePipeRequest { source: source.into(), ..Default::default() };
            assert_eq!(parsed(&pipe), json!({"source": expected}));
        }
    }

    #[test]
    fn settings_are_shown() {
        let tags = [("a\"".to_owned(), "b\n".to_owned())].into();
        let rule = v1::PutRuleRequest {
            name: "r".into(),
            state: v1::RuleState::Disabled.into(),
            tags,
            validate_only: true,
            ..Default::default()
        };
        let expected = json!({"name": "r", "state": "RULE_STATE_DISABLED", "tags": [{"key": "a\"", "value": "b\n"}], "validateOnly": true});
        assert_eq!(parsed(&rule), expected);
    }

    #[test]
    fn urls_keep_only_their_host() {
        for (url, expected) in [
            ("https://h.example:8/secret?k=secret", Some("https://h.example:8")),
            ("https://h.example/a@b", Some("https://h.example")),
            ("https://u:secret@h.example/", None),
            ("https://u:12/secret@h.example/", None),
            ("secret", None),
        ] {
            assert_eq!(host(url).as_deref(), expected, "{url}");
        }
    }

    #[test]
    fn large_requests_are_truncated_and_padding_hides_nothing() {
        let with = |policy: String| parsed(&v1::PutPermissionRequest { policy, ..Default::default() });
        assert_eq!(with(format!("{{{}\"a\": 1}}", "\n".repeat(20_000))), json!({"policy": "{ \"a\": 1}"}));
        assert_eq!(with("é\u{1}".repeat(20_000))["truncated"], true);
        assert_eq!(with("x".repeat(REQUEST_LIMIT_BYTES)), json!({"truncated": true}));
    }
}
