//! Writes tokens (RFC 7519), the key set (RFC 7517) and the OpenID Connect discovery document.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use bascule_keyring::secret::KeyId;
use bascule_keyring::signer::{ExternalKey, MODULUS_BYTES};
use bascule_keyring::token_key::{Algorithm, RSA_EXPONENT};
use bascule_model::connection::Secret;
use bascule_statemachine::codec::control::token_keys::StoredTokenKey;

/// The path of the discovery document, below the issuer's URL.
pub const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// The path of the key set, below the issuer's URL.
pub const KEYS_PATH: &str = "/.well-known/jwks.json";

const URL_LIMIT_CHARS: usize = 255;

/// Checks an issuer's URL. Verifiers compare it as text, and append paths to it.
///
/// # Errors
/// Says what the URL must be like.
pub fn check_url(url: &str) -> Result<(), &'static str> {
    let is_allowed = |uri: http::Uri| {
        let Some(host) = uri.host().filter(|host| !host.is_empty()) else { return false };
        let is_loopback = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
        url.starts_with("https://") || (url.starts_with("http://") && (is_loopback || host == "localhost"))
    };
    let is_plain = url.is_ascii() && !url.contains(['@', '?', '#']) && !url.ends_with('/');
    if is_plain && url.len() <= URL_LIMIT_CHARS && url.parse().is_ok_and(is_allowed) {
        return Ok(());
    }
    Err("must be `https://HOST[/PATH]` with at most 255 characters, without a user, query or final `/`")
}

/// Returns the discovery document, with all the fields that AWS IAM requires.
#[must_use]
pub fn discovery(issuer: &str) -> String {
    let document = json!({
        "issuer": issuer,
        "jwks_uri": format!("{issuer}{KEYS_PATH}"),
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": [Algorithm::Es256.name(), Algorithm::Rs256.name()],
        "scopes_supported": ["openid"],
        "claims_supported": ["iss", "sub", "aud", "iat", "nbf", "exp", "jti", "account", "rule", "target", "role_id"],
    });
    format!("{document:#}\n")
}

/// Returns a key's `kid`.
#[must_use]
pub fn key_id(key: &StoredTokenKey) -> String {
    KeyId::from_slice(&key.key_id).map(|id| id.to_string()).unwrap_or_default()
}

/// Returns how a key signs.
#[must_use]
pub fn algorithm(key: &StoredTokenKey) -> Algorithm {
    if key.public.len() == MODULUS_BYTES { Algorithm::Rs256 } else { Algorithm::Es256 }
}

/// Returns where a key is, if it is at a signer.
#[must_use]
pub fn external(key: &StoredTokenKey) -> Option<ExternalKey> {
    let (provider, identifier) = (key.signer.clone(), key.signer_key.clone());
    (!provider.is_empty()).then(|| ExternalKey { provider, identifier, public: key.public.to_vec() })
}

/// Returns the key set.
#[must_use]
pub fn key_set(keys: &[StoredTokenKey]) -> String {
    let public = |key: &StoredTokenKey| {
        let (alg, kid) = (algorithm(key).name(), key_id(key));
        if algorithm(key) == Algorithm::Rs256 {
            let (n, e) = (URL_SAFE_NO_PAD.encode(&key.public), URL_SAFE_NO_PAD.encode(RSA_EXPONENT));
            return Some(json!({"kty": "RSA", "use": "sig", "alg": alg, "kid": kid, "n": n, "e": e}));
        }
        let (x, y) = key.public.get(1..)?.split_at_checked(32)?;
        let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
        Some(json!({"kty": "EC", "crv": "P-256", "use": "sig", "alg": alg, "kid": kid, "x": x, "y": y}))
    };
    let keys: Vec<Value> = keys.iter().filter_map(public).collect();
    format!("{:#}\n", json!({ "keys": keys }))
}

/// Returns the part of a token that `key` signs.
pub(super) fn signing_input(key: &StoredTokenKey, claims: &Value) -> String {
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let header = json!({"alg": algorithm(key).name(), "typ": "JWT", "kid": key_id(key)});
    format!("{}.{}", part(&header), part(claims))
}

pub(super) fn token(signed: &str, signature: &[u8]) -> Secret {
    Secret::new(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_a_plain_https_url_or_on_loopback() {
        for url in
            ["https://a.test", "https://a.test:8443/b/c", "http://127.0.0.1:1", "http://[::1]", "http://localhost"]
        {
            assert_eq!(check_url(url), Ok(()), "{url}");
        }
        let long = format!("https://a.test/{}", "b".repeat(URL_LIMIT_CHARS));
        let wrong =
            "a.test https:// https://:1 http://a.test https://a.test/ https://a.test?b https://u@a.test ftp://a";
        for url in wrong.split(' ').chain(["", "https://a.test/b c", "https://a.test#b", long.as_str()]) {
            assert!(check_url(url).is_err(), "{url}");
        }
    }
}
