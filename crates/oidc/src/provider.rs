//! Requests to a provider. They use the client for HTTP targets, which follows no redirects and applies
//! `delivery.allow_private`.

use bytes::Bytes;
use http::header::{ACCEPT, USER_AGENT};
use http_body_util::Full;
use serde_json::Value;

use bascule_egress::Http;

use crate::jwt::{KeySet, provider_name};
use crate::limits::ISSUER_DOCUMENT_LIMIT_BYTES;

/// A provider's discovery document.
#[derive(Debug)]
pub struct Configuration {
    url: String,
    document: Value,
}

impl Configuration {
    /// Downloads the document of `provider`, which is an issuer's URL without the scheme.
    ///
    /// # Errors
    /// Says why the download failed, or that the document is of another issuer.
    pub async fn download(http: &Http, provider: &str) -> Result<Self, String> {
        let url = format!("https://{}/.well-known/openid-configuration", provider.trim_end_matches('/'));
        let document = request_json(http, http::Request::get(&url), Bytes::new()).await?;
        if provider_name(&document["issuer"]) != Some(provider) {
            return Err(format!("`issuer` in {url} is not https://{provider}"));
        }
        Ok(Self { url, document })
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        !self.document[name].is_null()
    }

    /// Whether a list of the document, such as `scopes_supported`, has this value.
    #[must_use]
    pub fn lists(&self, name: &str, value: &str) -> bool {
        self.document[name].as_array().is_some_and(|all| all.iter().any(|it| it == value))
    }

    /// Returns a URL of the document, such as `token_endpoint`.
    ///
    /// # Errors
    /// Fails if it is missing or does not use HTTPS.
    pub fn endpoint(&self, name: &str) -> Result<&str, String> {
        let found = self.document[name].as_str().filter(|url| url.starts_with("https://"));
        found.ok_or_else(|| format!("{} has no `{name}` that starts with https://", self.url))
    }
}

pub(crate) async fn keys(http: &Http, provider: &str) -> Result<KeySet, String> {
    let configuration = Configuration::download(http, provider).await?;
    let document = request_json(http, http::Request::get(configuration.endpoint("jwks_uri")?), Bytes::new()).await?;
    KeySet::parse(&document).ok_or_else(|| "the document at `jwks_uri` has no `keys`".to_owned())
}

/// Sends a request, and parses the response.
///
/// # Errors
/// Names the request and the cause. It quotes neither body, since they can hold secrets.
pub async fn request_json(http: &Http, request: http::request::Builder, body: Bytes) -> Result<Value, String> {
    let request = request.header(ACCEPT, "application/json, */*").header(USER_AGENT, "bascule");
    let request = request.body(Full::new(body)).map_err(|error| format!("invalid request to the provider: {error}"))?;
    let what = format!("{} {:.512}", request.method(), request.uri().to_string());
    let response = http.call(request, ISSUER_DOCUMENT_LIMIT_BYTES).await;
    let response = response.map_err(|error| format!("{what}: {error:?}"))?;
    if response.status != 200 {
        return Err(format!("{what}: HTTP status {}", response.status));
    }
    serde_json::from_slice(&response.body)
        .map_err(|_| format!("{what}: expected JSON of at most {ISSUER_DOCUMENT_LIMIT_BYTES} bytes"))
}
