//! Tests the verifier with signatures that the vendors' own libraries made, and the events of requests.

use http::{HeaderMap, HeaderName};

use bascule_api::v1::{CreateWebhookSourceRequest, WebhookAlgorithm, WebhookPreset};
use bascule_model::time::Millis;

use crate::event::{self, Content};
use crate::sources::WebhookEvent;
use crate::sources::settings::Settings;
use crate::verifier::{self, Signed};

type Headers<'a> = &'a [(&'static str, &'a str)];

const SECRET: &str = "whsec_YmFzY3VsZS10ZXN0LXNlY3JldC0wMDAx";
const OTHER_SECRET: &str = "whsec_YmFzY3VsZS10ZXN0LXNlY3JldC0wMDAy";
const BODY: &str = r#"{"id":"evt_1","type":"paid","city":"Zürich"}"#;
const TIME: &str = "1700000000";
const NOW_MS: u64 = 1_700_000_000_000;
const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded; charset=utf-8");

const STANDARD: &str = "v1,P1awGc3w2c9F3/2FqIRiyq5O7RYrtZa4G3StXJ9I+68=";
const STRIPE: &str = "t=1700000000,v1=08dddc5607ae441db28e7e588bddf9fe3cc49fd253f67b421c0db88b0491bd52";
const SLACK: &str = "v0=e9ed65793563403635e75cb6c7b39c73a859dca2bce1ec06a98d2cea3dc7d7d8";
const GITHUB: &str = "sha256=3b5fdade89ae906c9e68f06705f35bf5550e4e7c9807f17714bc686c05a0e2dd";
const SHOPIFY: &str = "O1/a3omukGyeaPBnBfNb9VUOTnyYB/F3FLxobAWg4t0=";

/// The signed headers of [`BODY`], from the libraries that `tests/aws/test_webhooks.py` uses, and whether they expire.
const SIGNED: [(WebhookPreset, Headers<'static>, bool); 5] = [
    (
        WebhookPreset::Standard,
        &[("webhook-signature", STANDARD), ("webhook-id", "msg_1"), ("webhook-timestamp", TIME)],
        true,
    ),
    (WebhookPreset::Stripe, &[("stripe-signature", STRIPE)], true),
    (WebhookPreset::Slack, &[("x-slack-signature", SLACK), ("x-slack-request-timestamp", TIME)], true),
    (WebhookPreset::Github, &[("x-hub-signature-256", GITHUB)], false),
    (WebhookPreset::Shopify, &[("x-shopify-hmac-sha256", SHOPIFY)], false),
];

fn settings(request: CreateWebhookSourceRequest) -> Settings {
    Settings::of(&CreateWebhookSourceRequest { source: "shop".into(), ..request }).unwrap()
}

fn preset(preset: WebhookPreset) -> Settings {
    settings(CreateWebhookSourceRequest { preset: preset.into(), ..Default::default() })
}

fn custom() -> CreateWebhookSourceRequest {
    CreateWebhookSourceRequest { signature_header: "x-sig".into(), ..Default::default() }
}

fn header_map(headers: Headers<'_>) -> HeaderMap {
    headers.iter().map(|&(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect()
}

fn verify(settings: &Settings, secrets: &[&str], headers: Headers<'_>, body: &str, now_ms: u64) -> Result<(), String> {
    let keys: Vec<_> = secrets.iter().map(|secret| settings.signing.key(secret).unwrap()).collect();
    verifier::verify(&settings.signing, &keys, &header_map(headers), body.as_bytes(), Millis(now_ms)).map(drop)
}

#[test]
fn webhook_signatures_of_the_vendors_hold_only_for_their_body_secret_and_time() {
    for (vendor, headers, expires) in SIGNED {
        let rows: [(&[&str], &str, u64, bool); 9] = [
            (&[SECRET], BODY, NOW_MS, true),
            (&[OTHER_SECRET, SECRET], BODY, NOW_MS, true),
            (&[OTHER_SECRET], BODY, NOW_MS, false),
            (&[], BODY, NOW_MS, false),
            (&[SECRET], &format!("{BODY} "), NOW_MS, false),
            (&[SECRET], BODY, NOW_MS + 300_000, true),
            (&[SECRET], BODY, NOW_MS - 300_000, true),
            (&[SECRET], BODY, NOW_MS + 300_001, !expires),
            (&[SECRET], BODY, NOW_MS - 300_001, !expires),
        ];
        for (at, (secrets, body, now_ms, expected)) in rows.into_iter().enumerate() {
            let result = verify(&preset(vendor), secrets, headers, body, now_ms);
            assert_eq!(result.is_ok(), expected, "{vendor:?}, row {at}: {result:?}");
        }
    }
}

#[test]
fn a_webhook_with_a_changed_or_shortened_header_is_refused() {
    for (vendor, headers, _) in SIGNED {
        let settings = preset(vendor);
        for (which, (name, value)) in headers.iter().enumerate() {
            let whole = value.trim_end_matches('=');
            for at in 0..whole.len() {
                let other = if &whole[at..=at] == "4" { "8" } else { "4" };
                for value in [&format!("{}{other}{}", &whole[..at], &whole[at + 1..]), &whole[..at]] {
                    let mut changed = headers.to_vec();
                    changed[which].1 = value;
                    assert!(verify(&settings, &[SECRET], &changed, BODY, NOW_MS).is_err(), "{name}: {value}");
                }
            }
        }
    }
}

#[test]
fn a_webhook_may_have_several_signatures_and_another_hash() {
    let check = |settings: &Settings, headers: Headers<'_>| verify(settings, &[SECRET], headers, BODY, NOW_MS);
    let several = format!("v1a,AAAA v1,AAAA {STANDARD}");
    let standard = [("webhook-signature", several.as_str()), ("webhook-id", "msg_1"), ("webhook-timestamp", TIME)];
    assert_eq!(check(&preset(WebhookPreset::Standard), &standard), Ok(()));
    let stripe = |header: &str| check(&preset(WebhookPreset::Stripe), &[("stripe-signature", header)]);
    assert_eq!(stripe(&format!("v1=00, {STRIPE},v0=00")), Ok(()));
    assert!(stripe(&STRIPE.replace("v1=", "v0=")).unwrap_err().contains("expected form"));
    assert!(stripe(&STRIPE.replace("t=", "t=0")).unwrap_err().contains("must be seconds"));
    assert!(stripe(&STRIPE.replace(TIME, &u64::MAX.to_string())).unwrap_err().contains("the limit is 300"));
    // Computed with Python's `hmac`.
    let sha512 = "708dd88ef57f9d74223bc8f55037629c76cf0b0fd05de9182acd25724cfe51482439d9a6cd029e833cd275e36bbd1336\
                  03df79c40e0ae2b4f0a3f966dabec00f";
    let sha1 = "BA46A09199960D31362AD47770E9A5AB0F7B9D2C";
    for (algorithm, signature) in [(WebhookAlgorithm::Sha512, sha512), (WebhookAlgorithm::Sha1, sha1)] {
        let chosen = settings(CreateWebhookSourceRequest { algorithm: algorithm.into(), ..custom() });
        assert_eq!(check(&chosen, &[("x-sig", signature)]), Ok(()));
        assert!(check(&settings(custom()), &[("x-sig", signature)]).is_err());
    }
}

fn read(settings: &Settings, headers: Headers<'_>, body: &str, signed: &Signed<'_>) -> Result<WebhookEvent, String> {
    match event::read(settings, &header_map(headers), body.as_bytes(), signed)? {
        Content::Event(event) => Ok(event),
        Content::Challenge(text) => Err(format!("challenge {text}")),
    }
}

#[test]
fn a_webhook_body_becomes_the_detail() {
    let (slack, plain) = (preset(WebhookPreset::Slack), settings(custom()));
    let copying = settings(CreateWebhookSourceRequest { copied_headers: "X-A, x-b".into(), ..custom() });
    let (challenge, many) = (r#"{"type":"url_verification","challenge":"c"}"#, "a&".repeat(1_001));
    let mention = r#"{"type":"event_callback","event":{"type":"app_mention"}}"#;
    let check = |settings: &Settings, headers: Headers<'_>, body: &str, expected: Result<(&str, &str), &str>| {
        let found = read(settings, headers, body, &Signed::default()).map(|it| (it.detail_type, it.detail));
        match (&found, expected) {
            (Ok((detail_type, detail)), Ok(wanted)) => assert_eq!((detail_type.as_str(), detail.as_str()), wanted),
            (Err(why), Err(part)) if why.contains(part) => {}
            _ => panic!("{body}: {found:?}"),
        }
    };
    check(&plain, &[], " {\"n\": 1.10}\n", Ok(("Webhook", r#"{"n": 1.10}"#)));
    check(&plain, &[], "[1]", Ok(("Webhook", r#"{"data":[1]}"#)));
    check(&plain, &[FORM], r#"{"a":"b=c"}"#, Ok(("Webhook", r#"{"a":"b=c"}"#)));
    check(&plain, &[FORM], "a=1&a=x+y&a=%C3%BC&b", Ok(("Webhook", r#"{"a":["1","x y","ü"],"b":""}"#)));
    check(&plain, &[], challenge, Ok(("Webhook", challenge)));
    check(&plain, &[], "", Err("must be JSON"));
    check(&plain, &[], "a=1", Err("must be JSON"));
    check(&plain, &[FORM], "{\"a\":", Err("must be JSON"));
    check(&plain, &[FORM], "a=%ff", Err("UTF-8"));
    check(&plain, &[FORM], &many, Err("at most 1000"));
    check(&slack, &[], challenge, Err("challenge c"));
    check(&slack, &[], mention, Ok(("app_mention", mention)));
    check(&slack, &[FORM], "command=%2Fgo", Ok(("/go", r#"{"command":"/go"}"#)));
    check(&slack, &[FORM], "payload=%7B%22type%22%3A%22shortcut%22%7D", Ok(("shortcut", r#"{"type":"shortcut"}"#)));
    check(&slack, &[], r#"{"type":{}}"#, Ok(("Webhook", r#"{"type":{}}"#)));
    check(&copying, &[("x-a", "\"")], r#"{"n":1}"#, Ok(("Webhook", r#"{"httpHeaders":{"x-a":"\""},"n":1}"#)));
    check(&copying, &[("x-c", "1")], "{ }", Ok(("Webhook", r#"{"httpHeaders":{}}"#)));
    check(&copying, &[], r#"{"httpHeaders":1}"#, Err("reserved"));
}

#[test]
fn only_what_is_signed_makes_a_strict_webhook_new() {
    // A request is its id header, its type header, its body and its time.
    let identity = |vendor: WebhookPreset, [id, kind, body, time]: [&str; 4]| {
        let ids = ["webhook-id", "x-github-delivery", "x-shopify-webhook-id"].map(|name| (name, id));
        let headers = [&ids[..], &[("x-github-event", kind), ("x-shopify-topic", kind)]].concat();
        let signed = Signed { id: (vendor == WebhookPreset::Standard).then_some(id), timestamp: Some(time) };
        let mut strict = preset(vendor);
        strict.strict_deduplication = true;
        read(&strict, &headers, body, &signed).unwrap().identity
    };
    let (body, same_id, other_id) = (r#"{"id":1}"#, r#"{"id":1,"retry":true}"#, r#"{"id":2}"#);
    for (vendor, second, is_repeat) in [
        (WebhookPreset::Standard, ["a", "t", other_id, "2"], true),
        (WebhookPreset::Standard, ["b", "t", body, "1"], false),
        (WebhookPreset::Stripe, ["a", "t", same_id, "2"], true),
        (WebhookPreset::Stripe, ["a", "t", other_id, "1"], false),
        (WebhookPreset::Github, ["b", "u", body, "1"], true),
        (WebhookPreset::Github, ["", "", body, "1"], true),
        (WebhookPreset::Github, ["a", "t", same_id, "1"], false),
        (WebhookPreset::Shopify, ["b", "t", body, "1"], true),
        (WebhookPreset::Shopify, ["b", "u", body, "1"], false),
        // The body has no `event_id`, as with a command.
        (WebhookPreset::Slack, ["b", "u", body, "1"], true),
        (WebhookPreset::Slack, ["a", "t", body, "2"], false),
    ] {
        let is_same = identity(vendor, ["a", "t", body, "1"]) == identity(vendor, second);
        assert_eq!(is_same, is_repeat, "{vendor:?} {second:?}");
    }
}

#[test]
fn a_new_delivery_id_makes_a_webhook_new() {
    let identity = |settings: &Settings, headers: Headers<'_>, body: &str| {
        read(settings, headers, body, &Signed::default()).unwrap().identity
    };
    for (sender, header) in [
        (preset(WebhookPreset::Github), "x-github-delivery"),
        (preset(WebhookPreset::Shopify), "x-shopify-webhook-id"),
        (preset(WebhookPreset::Shopify), "x-shopify-event-id"),
        (settings(CreateWebhookSourceRequest { id_from: "x-id".into(), ..custom() }), "x-id"),
    ] {
        assert_eq!(identity(&sender, &[], "{}"), None, "without {header}");
        let first = identity(&sender, &[(header, "a")], "{}").unwrap();
        for (id, body, is_repeat) in [("a", "{}", true), ("b", "{}", false), ("a", "[]", false)] {
            assert_eq!(identity(&sender, &[(header, id)], body) == Some(first), is_repeat, "{header} {id} {body}");
        }
    }
    let shopify = preset(WebhookPreset::Shopify);
    let retry = |id| identity(&shopify, &[("x-shopify-event-id", "e"), ("x-shopify-webhook-id", id)], "{}");
    assert_eq!(retry("a"), retry("b"));
    for strict_deduplication in [false, true] {
        let without_id = settings(CreateWebhookSourceRequest { strict_deduplication, ..custom() });
        assert_eq!(identity(&without_id, &[], "{}").is_some(), strict_deduplication);
    }
}

#[test]
fn the_headers_of_svix_count_unless_there_is_a_standard_signature() {
    let svix = [("svix-signature", STANDARD), ("svix-id", "msg_1"), ("svix-timestamp", TIME)];
    let settings = preset(WebhookPreset::Standard);
    let keys = [settings.signing.key(SECRET).unwrap()];
    for (more, expected) in
        [(None, true), (Some(("webhook-id", "other")), true), (Some(("webhook-signature", "v1,AA")), false)]
    {
        let headers = header_map(&svix.into_iter().chain(more).collect::<Vec<_>>());
        let headers = verifier::with_standard_names(&headers);
        assert!(!headers.contains_key("svix-signature"));
        let signed = verifier::verify(&settings.signing, &keys, &headers, BODY.as_bytes(), Millis(NOW_MS));
        assert_eq!(signed.ok().and_then(|it| it.id), expected.then_some("msg_1"), "{more:?}");
    }
}

#[test]
fn a_timestamp_can_be_in_seconds_milliseconds_or_rfc_3339() {
    let (apart, joined, ms) = ("{timestamp}.{body}", "{id}{timestamp}{body}", "1700000000123");
    for (template, time, expected) in [
        (joined, TIME, ""),
        (joined, "2023-11-14T22:13:20.634234626Z", ""),
        (apart, "2023-11-14T23:13:20+01:00", ""),
        (apart, ms, ""),
        ("{id}:{timestamp}:{body}", ms, ""),
        (apart, "1700000300001", "the limit is 300"),
        (apart, "2023-11-14T22:13:20+01:00", "the limit is 300"),
        (apart, "2023-11-14T22:13:20", "RFC 3339"),
        (joined, ms, "needs a separator"),
        ("{timestamp}{id}.{body}", ms, "needs a separator"),
        ("{id}{timestamp}.{body}", ms, "needs a separator"),
    ] {
        let (signed_text, timestamp_header, id_from) = (template.into(), "x-time".into(), "x-id".into());
        let settings = settings(CreateWebhookSourceRequest { signed_text, timestamp_header, id_from, ..custom() });
        let text = template.replace("{id}", "a").replace("{timestamp}", time).replace("{body}", BODY);
        let signature =
            bascule_keyring::webhook::hmac(settings.signing.algorithm, SECRET.as_bytes(), &[text.as_bytes()]);
        let headers = [("x-sig", &*hex::encode(signature)), ("x-time", time), ("x-id", "a")];
        let why = verify(&settings, &[SECRET], &headers, BODY, NOW_MS).err().unwrap_or_default();
        assert!(why.contains(expected) && why.is_empty() == expected.is_empty(), "{template} {time}: {why}");
    }
}
