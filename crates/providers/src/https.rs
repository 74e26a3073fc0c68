//! Exchanges JSON with a provider over HTTPS.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http_body_util::Full;
use serde_json::Value;
use zeroize::{Zeroize, Zeroizing};

use bascule_egress::{Failure, Http};
use bascule_keyring::key_store::StoreError;
use bascule_keyring::secret::Secret;
use bascule_pki::client::{Roots, outbound};

use crate::backend::{logged, malformed_response, unavailable};
use crate::config::Endpoint;
use crate::env::ProviderEnv;
use crate::limits::DOCUMENT_LIMIT_BYTES;

/// A JSON document whose strings are zeroed on drop, since it may hold a data key.
pub(crate) struct Document(pub(crate) Value);

impl Document {
    /// Returns the string at a JSON pointer.
    pub(crate) fn text(&self, pointer: &str) -> Result<&str, StoreError> {
        self.0.pointer(pointer).and_then(Value::as_str).ok_or_else(malformed_response)
    }

    /// Decodes the Base64 string at a JSON pointer.
    pub(crate) fn bytes(&self, pointer: &str) -> Result<Vec<u8>, StoreError> {
        BASE64_STANDARD.decode(self.text(pointer)?).map_err(|_| malformed_response())
    }

    pub(crate) fn secret(&self, pointer: &str) -> Result<Secret, StoreError> {
        Secret::from_slice(&Zeroizing::new(self.bytes(pointer)?)).ok_or_else(malformed_response)
    }

    /// Encodes the document as a request body. `null` gives an empty body.
    pub(crate) fn into_body(self) -> Bytes {
        if self.0.is_null() { Bytes::new() } else { Bytes::from_owner(Zeroizing::new(self.0.to_string().into_bytes())) }
    }
}

impl Drop for Document {
    fn drop(&mut self) {
        fn wipe(value: &mut Value) {
            match value {
                Value::String(text) => text.zeroize(),
                Value::Object(members) => members.values_mut().for_each(wipe),
                _ => {}
            }
        }
        wipe(&mut self.0);
    }
}

/// A provider's response.
pub(crate) struct Reply {
    pub(crate) status: u16,
    /// The header `Location`.
    pub(crate) location: Option<String>,
    /// `null` unless the body is JSON.
    pub(crate) document: Document,
}

impl Reply {
    /// The error for a status that says nothing about the request: a redirect, a throttle, a timeout or a server error.
    pub(crate) fn outage(&self) -> Option<StoreError> {
        let is_answer = matches!(self.status, 200..=299 | 400..=405);
        (!is_answer).then(|| unavailable(format!("it responded with HTTP status {}", self.status)))
    }
}

/// Reads the CA certificates in the file that `setting` names.
pub(crate) fn read_bundle(setting: &str, path: Option<&Path>) -> Result<Option<String>, String> {
    let read = |path: &Path| {
        bascule_pki::pem::read(path).map_err(|error| format!("cannot read `{setting}` `{}`: {error}", path.display()))
    };
    path.map(read).transpose()
}

/// The error for a request that cannot be built.
pub(crate) fn invalid_credentials() -> StoreError {
    unavailable("its credentials contain invalid characters")
}

/// The client for one provider. It follows no redirects.
pub(crate) struct JsonClient(Http);

impl JsonClient {
    pub(crate) fn new(endpoint: &Endpoint, env: &ProviderEnv) -> Result<Self, String> {
        let bundle = read_bundle("ca_file", endpoint.ca_file.as_deref())?;
        let roots = bundle.as_deref().map_or(Roots::System, Roots::Only);
        let tls = outbound(roots, &env.clock).map_err(|error| {
            format!("{error}; check `ca_file`, or install the system's CA certificates (ca-certificates)")
        })?;
        Ok(Self(env.outbound(tls).https()))
    }

    /// Sends one request.
    pub(crate) async fn send(&self, request: http::request::Builder, body: Bytes) -> Result<Reply, StoreError> {
        self.exchange(request.body(body).map_err(|_| invalid_credentials())?).await
    }

    /// Sends one request that is already built.
    pub(crate) async fn exchange(&self, request: http::Request<Bytes>) -> Result<Reply, StoreError> {
        let host = request.uri().host().unwrap_or_default().to_owned();
        let response =
            self.0.call(request.map(Full::new), DOCUMENT_LIMIT_BYTES).await.map_err(|failure| match failure {
                Failure::Timeout => unavailable("it did not respond in time"),
                other => logged("it cannot be reached", format!("{host}: {other}")),
            })?;
        let document = Document(serde_json::from_slice(&response.body).unwrap_or_default());
        Ok(Reply { status: response.status, location: response.header("location").map(str::to_owned), document })
    }
}
