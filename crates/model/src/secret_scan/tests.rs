//! Tests the detector. Examples are assembled at run time, so that other scanners do not report this file.

use proptest::prelude::*;
use sha2::{Digest, Sha512};

use super::*;

fn body(length: usize) -> String {
    "q7XkZ2mW".chars().cycle().take(length).collect()
}

fn examples() -> Vec<(&'static str, String)> {
    vec![
        ("a Bascule link token", format!("bascule-link1.{}-_", body(700))),
        ("a Bascule join token", format!("bascule1.{}-_", body(150))),
        ("a Bascule key", format!("bascule-key-1 {}", "0f".repeat(32))),
        ("a webhook signing secret", format!("whsec_+/{}", body(30))),
        ("a GitHub token", format!("ghp_{}", body(36))),
        ("a GitHub token", format!("github_pat_{}_{}", body(22), body(59))),
        ("a GitLab token", format!("glpat-{}", body(20))),
        ("a Slack token", format!("xoxb-{0}-{0}-{1}", "1".repeat(12), body(24))),
        ("a Slack webhook URL", format!("hooks.slack.com/services/T01234567/B01234567/{}", body(24))),
        ("a Stripe key", format!("sk_live_{}", body(99))),
        ("a Google API key", format!("AIza{}", body(35))),
        ("a Vault token", format!("hvs.{}", body(24))),
        ("an npm token", format!("npm_{}", body(36))),
        ("a PyPI token", format!("pypi-AgE{}", body(150))),
        ("an Azure storage key", format!("AccountKey={}", body(86))),
        ("a JSON Web Token", format!("eyJ{0}.eyJ{0}.{1}", body(17), body(43))),
        ("a secret access key", format!("{0}/+{0}", body(19))),
        ("a session token", format!("AZ{}==", body(300))),
        ("a private key", format!("-----BEGIN {0}-----\r\n{1}\r\n-----END {0}-----", "EC PRIVATE KEY", body(64))),
        ("a private key", format!("-----BEGIN {}-----\\n{}", "PRIVATE KEY", body(50))),
    ]
}

#[test]
fn each_format_is_found_and_removed_whole() {
    for (kind, secret) in examples() {
        for (before, after) in [("", ""), ("é", "é"), ("`event-bus/", "`"), ("\"a\\n", "\\\"\""), ("key=", ";")] {
            let text = format!("{before}{secret}{after}");
            assert_eq!(find(&text).map(|found| found.kind), Some(kind), "{text}");
            assert_eq!(
                redact(&format!("{text}|{text}")),
                format!("{before}{REDACTED}{after}|{before}{REDACTED}{after}")
            );
        }
    }
    assert_eq!(excerpt(&format!("é ghp_{}", body(36)), 30), "é [REDACTED]");
    assert_eq!(redact(&format!("postgres://app:{}@db/x", body(8))), "postgres://[REDACTED]@db/x");
}

#[test]
fn ordinary_text_is_not_a_secret() {
    for text in [
        "",
        "rotate the password and the secret token",
        "AKIAIOSFODNN7EXAMPLE",
        "da39a3ee5e6b4b0d3255bfef95601890afd80709",
        "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=",
        "OrderStackSendToSQSOnFailureRule4C995B7F",
        "Orders-OrderRule4C995B7F-q7XkZ2mWq7Xk",
        "glpat-rotation-reminder-for-the-team",
        "sk_live_payments_webhook_dead_letters",
        "postgres://user:password@db:5432/x",
        "https://example.com:8443/users/a12345678@example.com",
        "the file must start with -----BEGIN PRIVATE KEY----- and have mode 0600",
        &format!("-----BEGIN CERTIFICATE-----\n{}", body(64)),
        &format!("ghp_{}", "x".repeat(36)),
        &format!("ghp_{}", body(35)),
        &format!("AQICAH{}", body(300)),
        &"Ab".repeat(128),
    ] {
        assert!(matches!(redact(text), Cow::Borrowed(_)), "{text}: {:?}", find(text));
    }
}

#[test]
fn most_random_secret_access_keys_are_found() {
    let alphabet: Vec<char> = (0..128).filter(|byte| Base64.has(*byte)).map(char::from).collect();
    let key = |seed: u32| -> String {
        Sha512::digest(seed.to_be_bytes()).iter().take(40).map(|byte| alphabet[usize::from(byte % 64)]).collect()
    };
    let found = (0..10_000).filter(|seed| find(&key(*seed)).is_some()).count();
    assert!(found >= 9_700, "{found}");
}

proptest! {
    #[test]
    fn redaction_keeps_quotes_and_whole_characters(
        parts in prop::collection::vec((prop::sample::select(examples()), 0..200_usize, "[é\"\\\\ :/@.n-]{0,3}"), 0..6)
    ) {
        let text: String = parts.iter().flat_map(|((_, secret), cut, gap)| secret.chars().take(*cut).chain(gap.chars())).collect();
        prop_assert_eq!(redact(&text).matches(['"', 'é']).count(), text.matches(['"', 'é']).count());
    }
}
