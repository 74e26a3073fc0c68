//! Verifies OpenID Connect tokens (RFC 7519) against an issuer's key set (RFC 7517). It does no I/O.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

use bascule_authz::web_identity::WebIdentity;
use bascule_keyring::signature::PublicKey;
use bascule_model::time::Millis;

use crate::Error;
use crate::limits::{
    ISSUER_AHEAD_LIMIT_MS, ISSUER_KEYS_TRIED_LIMIT_COUNT, WEB_SUBJECT_LIMIT_BYTES, WEB_TOKEN_LIMIT_BYTES,
};

fn invalid(problem: &str) -> Error {
    Error::Invalid(problem.to_owned())
}

/// The one error for an unregistered issuer and a wrong signature.
pub(crate) fn untrusted() -> Error {
    invalid(
        "is not signed with RS256, RS384, RS512, ES256, ES384 or ES512 by an OpenID Connect provider that is registered in the role's account",
    )
}

struct IssuerKey {
    id: Option<String>,
    algorithm: Option<String>,
    public: PublicKey,
}

impl IssuerKey {
    /// `None` for a key of another type or purpose.
    fn parse(key: &Value) -> Option<Self> {
        let bytes = |name: &str| URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok();
        let integer = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect());
        // Some issuers leave out leading zeros, which half of all coordinates on P-521 have.
        let coordinate = |name: &str, size: usize| {
            let given = bytes(name)?;
            Some([vec![0; size.checked_sub(given.len())?], given].concat())
        };
        let point = |size: usize| Some([vec![4], coordinate("x", size)?, coordinate("y", size)?].concat());
        let public = match (key["use"].as_str().unwrap_or("sig"), key["kty"].as_str()?, key["crv"].as_str()) {
            ("sig", "RSA", _) => PublicKey::Rsa { modulus: integer("n")?, exponent: integer("e")? },
            ("sig", "EC", Some("P-256")) => PublicKey::P256(point(32)?),
            ("sig", "EC", Some("P-384")) => PublicKey::P384(point(48)?),
            ("sig", "EC", Some("P-521")) => PublicKey::P521(point(66)?),
            _ => return None,
        };
        let text = |name: &str| key[name].as_str().map(str::to_owned);
        Some(Self { id: text("kid"), algorithm: text("alg"), public })
    }
}

/// The signing keys of an issuer.
pub(crate) struct KeySet(Vec<IssuerKey>);

impl KeySet {
    pub(crate) fn parse(document: &Value) -> Option<Self> {
        Some(Self(document["keys"].as_array()?.iter().filter_map(IssuerKey::parse).collect()))
    }

    /// The keys that may have signed the token. Keys and URLs in the token itself are never used.
    fn candidates<'a>(&'a self, token: &'a WebToken<'_>) -> impl Iterator<Item = &'a IssuerKey> {
        let (id, algorithm) = (token.header["kid"].as_str(), token.header["alg"].as_str());
        let matching = self.0.iter().filter(move |key| {
            (id.is_none() || key.id.as_deref() == id)
                && (key.algorithm.is_none() || key.algorithm.as_deref() == algorithm)
        });
        matching.take(ISSUER_KEYS_TRIED_LIMIT_COUNT)
    }

    pub(crate) fn has_key_for(&self, token: &WebToken<'_>) -> bool {
        self.candidates(token).next().is_some()
    }
}

/// A token that has not been verified yet.
pub(crate) struct WebToken<'a> {
    header: Value,
    claims: Value,
    signed_text: &'a str,
    signature: Vec<u8>,
}

impl<'a> WebToken<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, Error> {
        // SDKs send the contents of a token file, including its final newline.
        let token = Some(text.trim()).filter(|text| text.len() <= WEB_TOKEN_LIMIT_BYTES).and_then(Self::decode);
        token.ok_or_else(|| invalid(&format!("is not a JSON Web Token of at most {WEB_TOKEN_LIMIT_BYTES} bytes")))
    }

    fn decode(text: &'a str) -> Option<Self> {
        let json = |part| serde_json::from_slice::<Value>(&URL_SAFE_NO_PAD.decode(part).ok()?).ok();
        let (signed_text, signature) = text.rsplit_once('.')?;
        let (header, claims) = signed_text.split_once('.')?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        Some(Self { header: json(header)?, claims: json(claims)?, signed_text, signature })
    }

    /// The provider that the token claims to come from.
    pub(crate) fn provider(&self) -> Result<&str, Error> {
        provider_name(&self.claims["iss"]).ok_or_else(|| invalid("must have an `iss` claim that starts with https://"))
    }

    /// Checks the token against the keys and client ids that are registered for [`Self::provider`].
    pub(crate) fn verify(&self, keys: &KeySet, client_ids: &[String], now: Millis) -> Result<WebIdentity, Error> {
        let algorithm = self.header["alg"].as_str().unwrap_or_default();
        if !keys.candidates(self).any(|key| key.public.verify(algorithm, self.signed_text.as_bytes(), &self.signature))
        {
            return Err(untrusted());
        }
        if !self.header["crit"].is_null() {
            return Err(invalid("has a `crit` header, which is not supported"));
        }
        if has_aws_claims(&self.claims) {
            return Err(invalid("has https://aws.amazon.com/ claims, such as session tags, which are not supported"));
        }
        self.check_lifetime(now)?;
        let audience = self.audience(client_ids)?;
        let subject =
            self.claims["sub"].as_str().filter(|subject| (1..=WEB_SUBJECT_LIMIT_BYTES).contains(&subject.len()));
        let subject =
            subject.ok_or_else(|| invalid(&format!("must have a `sub` of 1 to {WEB_SUBJECT_LIMIT_BYTES} bytes")))?;
        Ok(WebIdentity {
            provider: self.provider()?.to_owned(),
            subject: subject.to_owned(),
            audience: audience.to_owned(),
            claims: [vec![("aud".to_owned(), vec![audience.to_owned()])], claim_values(&self.claims)].concat(),
        })
    }

    /// Returns the client that the token was issued to. As in AWS, that is `azp` if the token has one.
    fn audience<'c>(&self, client_ids: &'c [String]) -> Result<&'c str, Error> {
        let (given, problem) = match &self.claims["azp"] {
            Value::Null => (items(&self.claims["aud"]), "has no `aud` that is a client ID of the provider"),
            party => (
                std::slice::from_ref(party),
                "has an `azp` that is not a client ID of the provider. In a token that has both, `azp` counts instead of `aud`",
            ),
        };
        let found = given.iter().find_map(|audience| client_ids.iter().find(|id| audience == *id));
        found.map(String::as_str).ok_or_else(|| invalid(problem))
    }

    fn check_lifetime(&self, now: Millis) -> Result<(), Error> {
        let millis = |name: &str| {
            let seconds = self.claims[name].as_f64().ok_or_else(|| invalid(&format!("must have a numeric `{name}`")));
            seconds.map(|seconds| (seconds * 1_000.0) as u64)
        };
        if millis("exp")? <= now.0 {
            return Err(Error::Expired);
        }
        for name in ["nbf", "iat"] {
            if !self.claims[name].is_null() && millis(name)? > now.plus(ISSUER_AHEAD_LIMIT_MS).0 {
                return Err(invalid(&format!("is not valid yet: its `{name}` is in the future")));
            }
        }
        Ok(())
    }
}

/// Ignoring these claims could bypass a Deny that depends on them.
pub(crate) fn has_aws_claims(claims: &Value) -> bool {
    let mut names = claims.as_object().into_iter().flat_map(serde_json::Map::keys);
    names.any(|name| name.starts_with("https://aws.amazon.com/"))
}

/// Returns claims as policies see them. There `aud` is the client, so the claim of that name becomes `oaud`.
pub(crate) fn claim_values(claims: &Value) -> Vec<(String, Vec<String>)> {
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    let mut all = Vec::new();
    for (name, value) in
        claims.as_object().into_iter().flatten().filter(|(name, value)| *name != "oaud" && !value.is_null())
    {
        let name = if name == "aud" { "oaud" } else { name.as_str() }.to_owned();
        match items(value).iter().map(text).collect::<Option<Vec<String>>>() {
            Some(texts) => all.push((name, texts)),
            // Listed twice, so that a Deny that tests it applies, and an Allow does not.
            None => all.extend([(name.clone(), Vec::new()), (name, Vec::new())]),
        }
    }
    all
}

/// The items of a list, or else the value itself.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// An issuer URL without the scheme: the name under which it is registered.
pub(crate) fn provider_name(issuer: &Value) -> Option<&str> {
    issuer.as_str()?.strip_prefix("https://")
}
