//! Asks a source for credentials once, and reads its response.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Builder;
use http::{Request, Uri};
use http_body_util::Full;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::oneshot;

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::connection::Secret;
use bascule_model::time::Millis;

use crate::aws::credentials::source::{Settings, Source};
use crate::aws::credentials::{Credentials, Error};
use crate::aws::{element, sigv4};
use crate::failure::Failure;
use crate::http::Http;
use crate::limits::ROLE_DOCUMENT_LIMIT_BYTES;
use crate::outbound::{Outbound, Security};

const STS: &str = "STS";
const AGENT: &str = "the container's credentials endpoint";
const METADATA: &str = "the instance metadata service";

/// Credentials, and when they expire.
type Issued = (Credentials, Option<Millis>);

pub(super) struct Fetcher {
    settings: Settings,
    https: Http,
    /// Most sources are on the node's host and have no TLS. A proxy could read their credentials, so none is used.
    http: Http,
    spawn: Arc<dyn Spawn>,
}

impl Fetcher {
    pub(super) fn new(source: Source, outbound: &Outbound) -> Self {
        let (https, http) = (outbound.https(), outbound.clone().with_proxy(None).http(&Security::Plaintext));
        Self { settings: source.0, https, http, spawn: Arc::clone(outbound.spawn()) }
    }

    pub(super) async fn fetch(&self, clock: &dyn Clock) -> Result<Issued, Error> {
        match &self.settings {
            Settings::WebIdentity { url, token_file, role_arn, session_name } => {
                let token = self.read_token(token_file).await?;
                let form = web_identity_form(role_arn, session_name, &token);
                let request = Request::post(url).header("content-type", "application/x-www-form-urlencoded");
                from_xml(&self.send(STS, request, form).await?).ok_or_else(|| malformed(STS))
            }
            Settings::AssumedRole { url, region, form, signer } => {
                let own = signer.get_boxed().await?;
                let request = Request::post(url).header("content-type", "application/x-www-form-urlencoded");
                let mut request = build(STS, request, form.clone())?;
                sigv4::sign(&mut request, &own, region, "sts", clock.wall())
                    .map_err(|error| Error(error.to_string()))?;
                let on_error = |code: &str| {
                    if matches!(code, "ExpiredToken" | "InvalidClientTokenId") {
                        signer.discard(&own);
                    }
                };
                from_xml(&self.exchange(STS, request, on_error).await?).ok_or_else(|| malformed(STS))
            }
            Settings::Container { url, token_file, token } => {
                self.ask_agent(url, token_file.as_deref(), token.as_ref()).await
            }
            Settings::Instance { base_url } => self.ask_metadata_service(base_url).await,
        }
    }

    async fn ask_agent(&self, url: &Uri, token_file: Option<&Path>, token: Option<&Secret>) -> Result<Issued, Error> {
        let token = match token_file {
            Some(path) => Some(self.read_token(path).await?),
            None => token.cloned(),
        };
        let mut request = Request::get(url).header("accept", "application/json");
        if let Some(token) = token {
            request = request.header("authorization", token.reveal());
        }
        from_json(&self.send(AGENT, request, String::new()).await?).ok_or_else(|| malformed(AGENT))
    }

    async fn ask_metadata_service(&self, base_url: &str) -> Result<Issued, Error> {
        let session = Request::put(format!("{base_url}/latest/api/token"));
        let session = session.header("x-aws-ec2-metadata-token-ttl-seconds", "60");
        let token = self.send(METADATA, session, String::new()).await?;
        let get = |role: &str| {
            Request::get(format!("{base_url}/latest/meta-data/iam/security-credentials/{role}"))
                .header("x-aws-ec2-metadata-token", token.trim())
        };
        let roles = self.send(METADATA, get(""), String::new()).await?;
        let role = roles.split_whitespace().next().ok_or_else(|| Error("the instance has no role".to_owned()))?;
        from_json(&self.send(METADATA, get(role), String::new()).await?).ok_or_else(|| malformed(METADATA))
    }

    /// Returns the body of a successful response.
    async fn send(&self, who: &str, request: Builder, body: String) -> Result<String, Error> {
        self.exchange(who, build(who, request, body)?, |_| {}).await
    }

    async fn exchange(&self, who: &str, request: Request<Bytes>, on_error: impl Fn(&str)) -> Result<String, Error> {
        let client = if request.uri().scheme_str() == Some("http") { &self.http } else { &self.https };
        let response = client.call(request.map(Full::new), ROLE_DOCUMENT_LIMIT_BYTES).await.map_err(|failure| {
            Error(match failure {
                Failure::Timeout => format!("{who} did not respond in time"),
                other => format!("{who}: {other}"),
            })
        })?;
        let text = String::from_utf8_lossy(&response.body).into_owned();
        if response.status == 200 {
            return Ok(text);
        }
        // Only the code, because a message may repeat the token.
        let is_code = |code: &&str| code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphabetic());
        let code = element(&text, "Code").filter(is_code).inspect(|code| on_error(code));
        let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
        Err(Error(format!("{who} responded with HTTP status {}{code}", response.status)))
    }

    /// The file is read for each fetch, because the platform replaces it. The platform also chooses its mode.
    async fn read_token(&self, path: &Path) -> Result<Secret, Error> {
        let (done, result) = oneshot::channel();
        let owned = path.to_owned();
        self.spawn.block(TaskKind::Call, Box::new(move || drop(done.send(read_file(&owned)))));
        let token = result.await.unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()));
        token.map_err(|error| Error(format!("cannot read the token in `{}`: {error}", path.display())))
    }
}

fn build(who: &str, request: Builder, body: String) -> Result<Request<Bytes>, Error> {
    request.body(body.into()).map_err(|_| Error(format!("the request to {who} would contain invalid characters")))
}

fn read_file(path: &Path) -> io::Result<Secret> {
    let (mut text, limit) = (String::new(), ROLE_DOCUMENT_LIMIT_BYTES as u64);
    // Opening a pipe would block.
    if path.metadata()?.is_file() {
        File::open(path)?.take(limit + 1).read_to_string(&mut text)?;
    }
    if text.trim().is_empty() || text.len() > ROLE_DOCUMENT_LIMIT_BYTES {
        return Err(io::Error::other(format!("it must be a regular file of 1 to {limit} bytes")));
    }
    Ok(Secret::new(text.trim().to_owned()))
}

/// The body of a call to `AssumeRoleWithWebIdentity`.
#[must_use]
pub fn web_identity_form(role_arn: &str, session_name: &str, token: &Secret) -> String {
    let [role, session, token] =
        [role_arn, session_name, token.reveal()].map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
    format!(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={role}&RoleSessionName={session}\
         &WebIdentityToken={token}"
    )
}

/// The credentials in the response to `AssumeRoleWithWebIdentity`.
#[must_use]
pub fn web_identity_credentials(response: &str) -> Option<Credentials> {
    from_xml(response).map(|(credentials, _)| credentials)
}

fn malformed(who: &str) -> Error {
    Error(format!("the response of {who} has no valid credentials"))
}

fn from_xml(text: &str) -> Option<Issued> {
    let inner = element(text, "Credentials")?;
    issued(["AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"].map(|name| element(inner, name)))
}

fn from_json(text: &str) -> Option<Issued> {
    let document: Value = serde_json::from_str(text).ok()?;
    issued(["AccessKeyId", "SecretAccessKey", "Token", "Expiration"].map(|name| document[name].as_str()))
}

fn issued(fields: [Option<&str>; 4]) -> Option<Issued> {
    let [key_id, secret, token, expiration] = fields.map(|field| field.filter(|text| !text.is_empty()));
    let hide = |text: &str| Secret::new(text.to_owned());
    let credentials = Credentials { key_id: key_id?.to_owned(), secret: hide(secret?), session_token: token.map(hide) };
    Some((credentials, expiration.map(Millis::parse).transpose().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_responses_give_credentials() {
        let xml = "<R><Credentials>\n <SessionToken>\n t/+=\n </SessionToken><SecretAccessKey>s</SecretAccessKey>\
                   <Expiration>1970-01-01T00:00:02Z</Expiration><AccessKeyId>k</AccessKeyId></Credentials></R>";
        let json = r#"{"AccessKeyId":"k","SecretAccessKey":"s","Token":"t\/+=","Expiration":"1970-01-01T00:00:02Z"}"#;
        let hide = |text: &str| Secret::new(text.to_owned());
        let credentials = Credentials { key_id: "k".to_owned(), secret: hide("s"), session_token: Some(hide("t/+=")) };
        assert!(!format!("{credentials:?}").contains("t/+="));
        let expected = Some((credentials, Some(Millis(2_000))));
        assert_eq!((from_xml(xml), from_json(json)), (expected.clone(), expected));
        for (from, to) in [("SecretAccessKey", "Other"), ("AccessKeyId", "Other"), ("1970", "soon")] {
            assert_eq!((from_xml(&xml.replace(from, to)), from_json(&json.replace(from, to))), (None, None), "{from}");
        }
        for text in ["", "[]", "<Credentials>", r#"{"Code":"AssumeRoleUnauthorizedAccess"}"#] {
            assert_eq!((from_xml(text), from_json(text)), (None, None), "{text}");
        }
    }
}
