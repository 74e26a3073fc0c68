//! Checks the settings of a webhook source, and fills in its preset and its defaults.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use http::HeaderName;

use bascule_api::v1::{CreateWebhookSourceRequest, WebhookAlgorithm, WebhookEncoding, WebhookPreset};
use bascule_keyring::webhook::Algorithm;
use bascule_model::event::Entry;
use bascule_model::fault::Fault;
use bascule_model::limits::DETAIL_TYPE_LIMIT_CHARS;
use bascule_view::transform::Path;

use super::presets;

/// Length of the source, and of each setting that describes a signature or a place.
const TEXT_LIMIT_CHARS: usize = 256;
/// Places in which a detail type is looked for.
const PLACES_LIMIT_COUNT: usize = 4;
const COPIED_HEADERS_LIMIT_COUNT: usize = 20;
/// One captured request is enough to guess a shorter key offline.
const KEY_LEAST_BYTES: usize = 16;
/// Headers whose values would let the reader of an event act as its sender.
const CREDENTIAL_HEADERS: [&str; 3] = ["authorization", "cookie", "proxy-authorization"];

/// Where a request has a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// In this header.
    Header(HeaderName),
    /// At this path in the body.
    Body(Path),
}

/// A part of the text that is signed before the body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SignedPart {
    /// A fixed text.
    Text(String),
    /// The sender's id, from this header.
    Id(HeaderName),
    /// The time, from this header, after this prefix.
    Timestamp(HeaderName, String),
}

/// How a sender signs.
#[derive(Debug, Clone)]
pub struct Signing {
    /// The header with the signatures.
    pub header: HeaderName,
    /// The text before each signature.
    pub prefix: String,
    /// What separates the values of a header; empty if it has one.
    pub delimiter: String,
    /// How a signature is written.
    pub encoding: WebhookEncoding,
    /// The hash.
    pub algorithm: Algorithm,
    /// What is signed before the body.
    pub parts: Vec<SignedPart>,
    /// How far a timestamp may be from the clock.
    pub tolerance_seconds: u32,
    /// How the secret is written.
    pub secret_encoding: WebhookEncoding,
}

/// The complete settings of a source.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The sender, if it is a known one.
    pub preset: WebhookPreset,
    /// How it signs.
    pub signing: Signing,
    /// Where its id for an event is.
    pub id_from: Option<Place>,
    /// Whether only what is signed makes a request new.
    pub strict_deduplication: bool,
    /// Where the detail type is. The first place with a value counts.
    pub detail_type_from: Vec<Place>,
    /// The detail type otherwise.
    pub detail_type: String,
    /// The headers that the detail gets.
    pub copied_headers: Vec<HeaderName>,
    /// The largest body.
    pub body_limit_bytes: usize,
    pub(super) source: String,
    pub(super) paused: bool,
    pub(super) requests_per_second: u32,
    pub(super) deduplication_ms: u64,
}

impl Settings {
    /// Reads the settings in a request.
    ///
    /// # Errors
    /// Fails at the first invalid field.
    pub fn of(given: &CreateWebhookSourceRequest) -> Result<Self, Fault> {
        check_source(&given.source)?;
        let preset = presets::settings(given.preset());
        for (field, text) in signing_texts(given) {
            Fault::check_max_chars(field, text, TEXT_LIMIT_CHARS)?;
        }
        if preset.is_some() {
            refuse_signing_fields(given)?;
        }
        let sender = preset.as_ref().unwrap_or(given);
        let tolerance_seconds = number("ToleranceSeconds", given.tolerance_seconds, 300, 1..=900)?;
        // A captured request passes the check of its time for twice the tolerance, and must be a repeat for as long.
        let remembered = 2 * tolerance_seconds..=86_400;
        let deduplication_seconds = number("DeduplicationSeconds", given.deduplication_seconds, 86_400, remembered)?;
        Fault::check_max_chars("DetailType", &given.detail_type, DETAIL_TYPE_LIMIT_CHARS)?;
        Fault::check_max_chars("DetailTypeFrom", &given.detail_type_from, TEXT_LIMIT_CHARS)?;
        let places = list("DetailTypeFrom", or(&given.detail_type_from, &sender.detail_type_from), PLACES_LIMIT_COUNT)?;
        let id_from = (!sender.id_from.is_empty()).then(|| place("IdFrom", &sender.id_from)).transpose()?;
        let signing = signing(sender, id_from.as_ref(), tolerance_seconds)?;
        Ok(Self {
            preset: given.preset(),
            copied_headers: copied_headers(&given.copied_headers, &signing.header)?,
            signing,
            id_from,
            strict_deduplication: given.strict_deduplication,
            detail_type_from: places.into_iter().map(|it| place("DetailTypeFrom", it)).collect::<Result<_, _>>()?,
            detail_type: or(&given.detail_type, "Webhook").to_owned(),
            body_limit_bytes: number("MaxBodyBytes", given.max_body_bytes, 1_000_000, 1..=1_000_000)? as usize,
            source: given.source.clone(),
            paused: given.paused,
            requests_per_second: number("MaxRequestsPerSecond", given.max_requests_per_second, 100, 1..=10_000)?,
            deduplication_ms: u64::from(deduplication_seconds) * 1_000,
        })
    }

    /// Whether a captured request can become a second event, because nothing that is signed identifies it.
    #[must_use]
    pub fn accepts_replays(&self) -> bool {
        let signs = |is_part: fn(&SignedPart) -> bool| self.signing.parts.iter().any(is_part);
        !self.strict_deduplication
            && match self.id_from {
                Some(Place::Header(_)) => !signs(|part| matches!(part, SignedPart::Id(_))),
                // A body may lack its id.
                Some(Place::Body(_)) | None => !signs(|part| matches!(part, SignedPart::Timestamp(..))),
            }
    }
}

impl Signing {
    /// Returns the key that a secret stands for.
    ///
    /// # Errors
    /// Fails if the secret is not in the sender's encoding, or is too short. The error does not contain it.
    pub fn key(&self, secret: &str) -> Result<Vec<u8>, Fault> {
        let key = match self.secret_encoding {
            WebhookEncoding::Unspecified => secret.as_bytes().to_vec(),
            encoding => decode(encoding, secret.strip_prefix("whsec_").unwrap_or(secret)).ok_or_else(|| {
                let name = if encoding == WebhookEncoding::Hex { "hexadecimal" } else { "base64" };
                Fault::invalid("Secret", format!("for this sender it must be {name}, after an optional `whsec_`"), "")
            })?,
        };
        if key.len() < KEY_LEAST_BYTES {
            return Err(Fault::invalid("Secret", format!("its key must have at least {KEY_LEAST_BYTES} bytes"), ""));
        }
        Ok(key)
    }
}

/// Decodes base64, with or without its padding, or else hexadecimal.
#[must_use]
pub fn decode(encoding: WebhookEncoding, text: &str) -> Option<Vec<u8>> {
    match encoding {
        WebhookEncoding::Base64 => STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok(),
        WebhookEncoding::Hex | WebhookEncoding::Unspecified => hex::decode(text).ok(),
    }
}

fn check_source(source: &str) -> Result<(), Fault> {
    if source.is_empty() {
        return Err(Fault::invalid("Source", "a value is required", ""));
    }
    Fault::check_max_chars("Source", source, TEXT_LIMIT_CHARS)?;
    let entry = Entry { source: source.to_owned(), ..Entry::default() };
    entry
        .check_from_outside()
        .map_err(|_| Fault::invalid("Source", "it cannot start with `aws.` or `bascule.`", source))
}

fn signing_texts(given: &CreateWebhookSourceRequest) -> [(&'static str, &str); 7] {
    [
        ("SignatureHeader", given.signature_header.as_str()),
        ("SignaturePrefix", given.signature_prefix.as_str()),
        ("SignatureDelimiter", given.signature_delimiter.as_str()),
        ("SignedText", given.signed_text.as_str()),
        ("TimestampHeader", given.timestamp_header.as_str()),
        ("TimestampPrefix", given.timestamp_prefix.as_str()),
        ("IdFrom", given.id_from.as_str()),
    ]
}

fn refuse_signing_fields(given: &CreateWebhookSourceRequest) -> Result<(), Fault> {
    let choices = [
        ("SignatureEncoding", given.signature_encoding),
        ("Algorithm", given.algorithm),
        ("SecretEncoding", given.secret_encoding),
    ];
    let texts = signing_texts(given).map(|(field, text)| (field, !text.is_empty()));
    match texts.into_iter().chain(choices.map(|(field, value)| (field, value != 0))).find(|(_, is_set)| *is_set) {
        Some((field, _)) => Err(Fault::invalid(field, "the preset sets it; remove this field or the preset", "")),
        None => Ok(()),
    }
}

fn signing(
    sender: &CreateWebhookSourceRequest,
    id_from: Option<&Place>,
    tolerance_seconds: u32,
) -> Result<Signing, Fault> {
    if sender.signature_header.is_empty() {
        return Err(Fault::invalid("Preset", "choose a preset, or name the header of the signature", ""));
    }
    Ok(Signing {
        header: header("SignatureHeader", &sender.signature_header)?,
        prefix: sender.signature_prefix.clone(),
        delimiter: sender.signature_delimiter.clone(),
        encoding: sender.signature_encoding(),
        algorithm: match sender.algorithm() {
            WebhookAlgorithm::Unspecified | WebhookAlgorithm::Sha256 => Algorithm::Sha256,
            WebhookAlgorithm::Sha512 => Algorithm::Sha512,
            WebhookAlgorithm::Sha1 => Algorithm::Sha1,
        },
        parts: signed_parts(sender, id_from)?,
        tolerance_seconds,
        secret_encoding: sender.secret_encoding(),
    })
}

fn signed_parts(sender: &CreateWebhookSourceRequest, id_from: Option<&Place>) -> Result<Vec<SignedPart>, Fault> {
    let template = or(&sender.signed_text, "{body}");
    let invalid = |reason: &str| Fault::invalid("SignedText", reason, template);
    let before_body = template.strip_suffix("{body}").ok_or_else(|| invalid("it must end in `{body}`"))?;
    if !before_body.contains("{timestamp}") && !sender.timestamp_header.is_empty() {
        return Err(invalid("it must contain `{timestamp}`, because a time that is not signed proves nothing"));
    }
    let mut pieces = before_body.split('{');
    let mut parts = vec![SignedPart::Text(pieces.next().unwrap_or_default().to_owned())];
    for piece in pieces {
        let (name, text) = piece.split_once('}').unwrap_or_default();
        let part = match (name, id_from) {
            ("id", Some(Place::Header(name))) => SignedPart::Id(name.clone()),
            ("id", _) => return Err(invalid("with `{id}`, IdFrom must name a header")),
            ("timestamp", _) => {
                let name = header("TimestampHeader", &sender.timestamp_header)?;
                SignedPart::Timestamp(name, sender.timestamp_prefix.clone())
            }
            _ => return Err(invalid("only `{id}` and `{timestamp}` can come before `{body}`")),
        };
        if parts.contains(&part) {
            return Err(invalid("it can have `{id}` and `{timestamp}` only once"));
        }
        parts.extend([part, SignedPart::Text(text.to_owned())]);
    }
    Ok(parts)
}

fn copied_headers(text: &str, signature: &HeaderName) -> Result<Vec<HeaderName>, Fault> {
    let copied = |name: &str| {
        let name = header("CopiedHeaders", name)?;
        if name == *signature || CREDENTIAL_HEADERS.contains(&name.as_str()) {
            return Err(Fault::invalid("CopiedHeaders", "signatures and credentials cannot be copied", name.as_str()));
        }
        Ok(name)
    };
    list("CopiedHeaders", text, COPIED_HEADERS_LIMIT_COUNT)?.into_iter().map(copied).collect()
}

fn place(field: &str, text: &str) -> Result<Place, Fault> {
    if text.starts_with('$') {
        return Path::parse(text).map(Place::Body).map_err(|reason| Fault::invalid(field, reason, text));
    }
    header(field, text).map(Place::Header)
}

fn header(field: &str, text: &str) -> Result<HeaderName, Fault> {
    Fault::check_max_chars(field, text, TEXT_LIMIT_CHARS)?;
    HeaderName::from_bytes(text.as_bytes()).map_err(|_| Fault::invalid(field, "expected the name of a header", text))
}

fn list<'a>(field: &str, text: &'a str, limit: usize) -> Result<Vec<&'a str>, Fault> {
    let items: Vec<&str> = text.split_terminator(',').map(str::trim).collect();
    if items.len() > limit {
        return Err(Fault::invalid(field, format!("it can list at most {limit}"), &items.len().to_string()));
    }
    Ok(items)
}

fn number(field: &str, given: u32, default: u32, range: std::ops::RangeInclusive<u32>) -> Result<u32, Fault> {
    match given {
        0 => Ok(default),
        _ if range.contains(&given) => Ok(given),
        _ => Err(Fault::invalid(field, format!("it must be {} to {}", range.start(), range.end()), &given.to_string())),
    }
}

const fn or<'a>(text: &'a str, default: &'a str) -> &'a str {
    if text.is_empty() { default } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Change = fn(&mut CreateWebhookSourceRequest);

    fn settings(change: Change) -> Result<Settings, Fault> {
        let mut request = CreateWebhookSourceRequest {
            source: "shop".into(),
            signature_header: "X-Sig".into(),
            ..Default::default()
        };
        change(&mut request);
        Settings::of(&request)
    }

    #[test]
    fn invalid_webhook_settings_are_refused_with_their_field() {
        let rows: &[(Change, &str, &str)] = &[
            (|it| it.source.clear(), "Source", "required"),
            (|it| it.source = "aws.s3".into(), "Source", "cannot start"),
            (|it| it.source = "bascule.security".into(), "Source", "cannot start"),
            (|it| it.signature_header.clear(), "Preset", "choose a preset"),
            (|it| it.signature_header = "a b".into(), "SignatureHeader", "name of a header"),
            (|it| it.set_preset(WebhookPreset::Github), "SignatureHeader", "the preset sets it"),
            (|it| it.signed_text = "{timestamp}".into(), "SignedText", "end in"),
            (|it| it.signed_text = "{url}{body}".into(), "SignedText", "only `{id}`"),
            (|it| it.signed_text = "{id{body}".into(), "SignedText", "only `{id}`"),
            (|it| it.signed_text = "{id}.{body}".into(), "SignedText", "must name a header"),
            (|it| (it.signed_text, it.id_from) = ("{id}{id}{body}".into(), "id".into()), "SignedText", "only once"),
            (|it| it.signed_text = "{timestamp}.{body}".into(), "TimestampHeader", "name of a header"),
            (|it| it.timestamp_header = "x-time".into(), "SignedText", "not signed"),
            (|it| it.id_from = "$..id".into(), "IdFrom", "no name"),
            (|it| it.detail_type_from = "a,b,c,d,e".into(), "DetailTypeFrom", "at most 4"),
            (|it| it.copied_headers = "a, x-sig".into(), "CopiedHeaders", "cannot be copied"),
            (|it| it.copied_headers = "Authorization".into(), "CopiedHeaders", "cannot be copied"),
            (|it| it.copied_headers = "a,".repeat(21), "CopiedHeaders", "at most 20"),
            (|it| it.tolerance_seconds = 901, "ToleranceSeconds", "1 to 900"),
            (|it| it.deduplication_seconds = 599, "DeduplicationSeconds", "600 to 86400"),
            (|it| it.max_body_bytes = 1_000_001, "MaxBodyBytes", "1 to 1000000"),
            (|it| it.max_requests_per_second = 10_001, "MaxRequestsPerSecond", "1 to 10000"),
        ];
        assert!(settings(|_| ()).is_ok());
        for (at, (change, wanted, part)) in rows.iter().enumerate() {
            let found = settings(*change).err();
            let is_expected = matches!(&found, Some(Fault::Invalid { field, reason, .. }) if field == wanted && reason.contains(part));
            assert!(is_expected, "row {at}: {found:?}");
        }
    }

    #[test]
    fn a_webhook_secret_is_decoded_as_its_sender_does() {
        let key = |secret_encoding, secret: &str| {
            Signing { secret_encoding, ..settings(|_| ()).unwrap().signing }.key(secret).ok()
        };
        for (encoding, secret, expected) in [
            (WebhookEncoding::Unspecified, "whsec_0123456789", Some(b"whsec_0123456789".to_vec())),
            (WebhookEncoding::Unspecified, "whsec_012345678", None),
            (WebhookEncoding::Base64, "whsec_AAAAAAAAAAAAAAAAAAAAAA==", Some(vec![0; 16])),
            (WebhookEncoding::Base64, "AAAAAAAAAAAAAAAAAAAAAA", Some(vec![0; 16])),
            (WebhookEncoding::Base64, "whsec_AAAAAAAAAAAAAAAAAAAA", None),
            (WebhookEncoding::Base64, "a text that is long enough", None),
            (WebhookEncoding::Hex, "ffFFffFFffFFffFFffFFffFFffFFffFF", Some(vec![255; 16])),
        ] {
            assert_eq!(key(encoding, secret), expected, "{secret}");
        }
    }
}
