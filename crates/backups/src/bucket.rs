//! A location in Amazon S3 or a compatible server. It uses PutObject, GetObject, DeleteObject and ListObjectsV2.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Method, Request};
use http_body_util::Full;
use md5::{Digest, Md5};
use percent_encoding::utf8_percent_encode;

use bascule_egress::aws::credentials::{Credentials, RoleCredentials};
use bascule_egress::aws::sigv4::{self, ESCAPED};
use bascule_egress::aws::{domain, element};
use bascule_egress::{Egress, Failure, Http, HttpResponse, Outbound, Security, TRUST};
use bascule_keyring::signature::sha256_hex;
use bascule_model::ambient::Clock;
use bascule_providers::credentials::read_private;

use crate::limits::{
    LISTING_LIMIT_NAMES, OBJECT_LIMIT_BYTES, PATIENCE_LIMIT_MS, PATIENCE_MIN_MS, REQUEST_LIMIT_MS,
    REQUEST_PAUSE_LIMIT_MS, REQUEST_PAUSE_MS,
};
use crate::store::Listing;
use crate::{Cause, Error, blocking};

/// Where the credentials come from.
pub enum Login {
    /// The profile `default` of a file like `~/.aws/credentials`, which is read for each request.
    File(PathBuf),
    /// The node's role.
    Role(Arc<RoleCredentials>),
}

/// A prefix in a bucket.
pub struct Bucket {
    /// The bucket's URL, without a final `/`.
    url: String,
    prefix: String,
    region: String,
    login: Login,
    http: Http,
    clock: Arc<dyn Clock>,
    /// How long a request is repeated, once a request has succeeded.
    patience_ms: u64,
    has_answered: AtomicBool,
}

impl Bucket {
    /// Contacts nothing. `endpoint` is the URL of a compatible server, in place of AWS.
    #[must_use]
    pub fn new(
        (name, prefix): (&str, &str),
        (endpoint, region): (Option<&str>, &str),
        login: Login,
        outbound: &Outbound,
        clock: Arc<dyn Clock>,
    ) -> Self {
        // The operator has chosen the server, so it may be private. Only then may it be without TLS.
        let (url, outbound) = (url(name, endpoint, region), outbound.clone().with_rules(Egress::for_links()));
        let http = if url.starts_with("http://") { outbound.http(&Security::Plaintext) } else { outbound.https() };
        let (prefix, region, has_answered) = (prefix.to_owned(), region.to_owned(), AtomicBool::new(false));
        Self { url, prefix, region, login, http, clock, patience_ms: PATIENCE_LIMIT_MS, has_answered }
    }

    /// Gives up a request sooner, for a caller that tries again after this time anyway.
    #[must_use]
    pub fn with_patience(self, patience_ms: u64) -> Self {
        Self { patience_ms: patience_ms.clamp(PATIENCE_MIN_MS, PATIENCE_LIMIT_MS), ..self }
    }

    pub(crate) async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.call(Method::PUT, &format!("/{}{name}", self.prefix), bytes).await.map(drop)
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Bytes, Error> {
        self.call(Method::GET, &format!("/{}{name}", self.prefix), Bytes::new()).await
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), Error> {
        self.call(Method::DELETE, &format!("/{}{name}", self.prefix), Bytes::new()).await.map(drop)
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Listing, Error> {
        let escape = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let query = format!("?delimiter=%2F&list-type=2&prefix={}", escape(&format!("{}{folder}", self.prefix)));
        let (mut all, mut token) = (Listing::new(), None::<String>);
        // Counting pages also ends a server that repeats itself.
        for _ in 0..LISTING_LIMIT_NAMES / 100 {
            let from = token.map(|token| format!("&continuation-token={}", escape(&token))).unwrap_or_default();
            let page = self.call(Method::GET, &format!("/{query}{from}"), Bytes::new()).await?;
            token = read_page(&String::from_utf8_lossy(&page), &self.prefix, &mut all)
                .ok_or_else(|| Error::new(format!("{} did not respond with a list of objects", self.url)))?;
            if all.len() > LISTING_LIMIT_NAMES {
                break;
            }
            if token.is_none() {
                return Ok(all);
            }
        }
        Err(Error::new(format!("{} lists more than {LISTING_LIMIT_NAMES} objects", self.url)))
    }

    /// Returns the body of a successful response. Temporary failures are retried.
    async fn call(&self, method: Method, target: &str, body: Bytes) -> Result<Bytes, Error> {
        let (began, mut pause_ms) = (self.clock.boot(), REQUEST_PAUSE_MS);
        loop {
            let (cause, why) = match Box::pin(self.call_once(&method, target, body.clone())).await? {
                Ok(reply) if reply.status < 300 && reply.is_complete => {
                    self.has_answered.store(true, Ordering::Relaxed);
                    return Ok(reply.body);
                }
                Ok(reply) if reply.status == 404 && method == Method::DELETE => return Ok(Bytes::new()),
                Ok(reply) if reply.status < 300 => (None, "the response is cut off, too slow or too large".to_owned()),
                Ok(reply) => {
                    (cause(reply.status, element(&String::from_utf8_lossy(&reply.body), "Code")), describe(&reply))
                }
                Err(Failure::PlaintextForbidden) => {
                    (Some(Cause::Other), "`http://` is allowed only to private addresses".to_owned())
                }
                Err(Failure::Forbidden(_) | Failure::PrivateAddress(_)) => {
                    (Some(Cause::Other), "its address is link-local or reserved".to_owned())
                }
                Err(failure) => (None, failure.to_string()),
            };
            // Wrong settings are more likely than an outage if the server has never answered.
            let patience_ms =
                if self.has_answered.load(Ordering::Relaxed) { self.patience_ms } else { PATIENCE_MIN_MS };
            if cause.is_some() || self.clock.boot().since(began) >= patience_ms {
                let path = target.split('?').next().unwrap_or_default();
                let why = why.replace(TRUST, "to `backup.ca_file`, and restart the node");
                let text = format!("{method} {}{path} failed: {why}", self.url);
                let lasting = if is_wrong_setting(&why) { Cause::Other } else { Cause::Outage };
                return Err(Error { text, cause: cause.unwrap_or(lasting) });
            }
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            pause_ms = (2 * pause_ms).min(REQUEST_PAUSE_LIMIT_MS);
        }
    }

    async fn call_once(
        &self,
        method: &Method,
        target: &str,
        body: Bytes,
    ) -> Result<Result<HttpResponse, Failure>, Error> {
        let request = Request::builder().method(method).uri(format!("{}{target}", self.url));
        // A bucket with Object Lock needs a checksum. Unlike the newer ones, this one is known to every server.
        let checksum = (*method == Method::PUT).then(|| STANDARD.encode(Md5::digest(&body)));
        let request = checksum.into_iter().fold(request, |request, checksum| request.header("content-md5", checksum));
        let request = request.header("x-amz-content-sha256", sha256_hex(&body)).body(body);
        let mut request = request.map_err(|_| Error::new(format!("`{}{target}` is not a valid URL", self.url)))?;
        let credentials = self.credentials().await?;
        sigv4::sign(&mut request, &credentials, &self.region, "s3", self.clock.wall())
            .map_err(|error| Error::new(error.to_string()))?;
        Ok(self
            .http
            .download(request.map(Full::new), OBJECT_LIMIT_BYTES, Duration::from_millis(REQUEST_LIMIT_MS))
            .await)
    }

    async fn credentials(&self) -> Result<Arc<Credentials>, Error> {
        let path = match &self.login {
            Login::Role(role) => {
                return role.get().await.map_err(|error| without_credentials(&error.to_string()));
            }
            Login::File(path) => path.clone(),
        };
        let read = move || {
            let refused =
                |why: String| Error::new(format!("cannot use `{}` (`backup.credentials_file`): {why}", path.display()));
            let text = read_private(&path).map_err(|error| refused(error.to_string()))?;
            let needs = "it needs `aws_access_key_id` and `aws_secret_access_key` under `[default]`";
            Credentials::of_profile(&text, "default").map(Arc::new).ok_or_else(|| refused(needs.to_owned()))
        };
        blocking(&**self.http.outbound().spawn(), read).await
    }
}

/// AWS wants the bucket in the host name, unless dots there would not match its certificate.
fn url(name: &str, endpoint: Option<&str>, region: &str) -> String {
    match endpoint {
        Some(endpoint) => format!("{endpoint}/{name}"),
        None if name.contains('.') => format!("https://s3.{region}.{}/{name}", domain(region)),
        None => format!("https://{name}.s3.{region}.{}", domain(region)),
    }
}

/// Returns what an error response says about the object, or `None` if the same request may succeed later.
fn cause(status: u16, code: Option<&str>) -> Option<Cause> {
    match (status, code) {
        (408 | 429 | 500.., _) | (_, Some("RequestTimeout" | "BadDigest" | "OperationAborted")) => None,
        (..400, _) | (_, Some("NoSuchBucket" | "ExpiredToken" | "InvalidAccessKeyId" | "SignatureDoesNotMatch")) => {
            Some(Cause::Other)
        }
        (404, _) => Some(Cause::Lost),
        _ => Some(Cause::Refused),
    }
}

/// Whether a connection has failed in a way that no wait mends. Only the text of a `Failure` tells that.
fn is_wrong_setting(why: &str) -> bool {
    ["certificate", "does not speak TLS", "`proxy.login_file`", "`proxy.names`"].iter().any(|words| why.contains(words))
}

/// The service that issues a role's credentials can have an outage too.
fn without_credentials(why: &str) -> Error {
    let is_down = ["the connection failed", "in time", "status 5"].iter().any(|words| why.contains(words));
    let cause = if is_down && !is_wrong_setting(why) { Cause::Outage } else { Cause::Other };
    Error { text: format!("no AWS credentials: {why}"), cause }
}

/// Leaves out the server's message, which may quote the signed request with its session token.
fn describe(reply: &HttpResponse) -> String {
    let text = String::from_utf8_lossy(&reply.body);
    let code =
        element(&text, "Code").filter(|code| code.len() <= 64 && code.bytes().all(|it| it.is_ascii_alphanumeric()));
    let advice = match (reply.status, code) {
        (301 | 307, _) | (_, Some("AuthorizationHeaderMalformed")) => ". Check `backup.region`",
        (_, Some("NoSuchBucket")) => ". Create the bucket",
        (403, _) => ". Check the credentials and their permissions",
        _ => "",
    };
    format!("HTTP status {}{}{advice}", reply.status, code.map(|code| format!(" `{code}`")).unwrap_or_default())
}

/// Adds a page's objects to `all`, and returns the token of the next page, if there is one.
fn read_page(page: &str, prefix: &str, all: &mut Listing) -> Option<Option<String>> {
    for object in page.split("<Contents>").skip(1) {
        let name = element(object, "Key")?.strip_prefix(prefix)?;
        all.insert(name.to_owned(), element(object, "Size")?.parse().ok()?);
    }
    match element(page, "IsTruncated")? {
        "false" => Some(None),
        _ => Some(Some(element(page, "NextContinuationToken")?.replace("&amp;", "&"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bucket_is_in_the_host_name_only_at_aws() {
        assert_eq!(url("b", None, "cn-north-1"), "https://b.s3.cn-north-1.amazonaws.com.cn");
        assert_eq!(url("b.c", None, "eu-west-1"), "https://s3.eu-west-1.amazonaws.com/b.c");
        assert_eq!(url("b", Some("http://127.0.0.1:1"), "eu-west-1"), "http://127.0.0.1:1/b");
    }

    #[test]
    fn an_outage_is_neither_a_loss_nor_a_lock() {
        for (status, code, expected) in [
            (503, Some("SlowDown"), None),
            (400, Some("RequestTimeout"), None),
            (400, Some("BadDigest"), None),
            (404, Some("NoSuchKey"), Some(Cause::Lost)),
            (404, Some("NoSuchBucket"), Some(Cause::Other)),
            (400, Some("ExpiredToken"), Some(Cause::Other)),
            (301, None, Some(Cause::Other)),
            (403, Some("AccessDenied"), Some(Cause::Refused)),
            (451, None, Some(Cause::Refused)),
        ] {
            assert_eq!(cause(status, code), expected, "{status} {code:?}");
        }
    }

    #[test]
    fn a_listing_is_complete_only_if_the_server_says_so() {
        let objects = "<Contents><Key>p/a</Key><Size>7</Size></Contents><CommonPrefixes><Prefix>p/b/</Prefix>";
        for (rest, expected) in [
            ("<IsTruncated>false</IsTruncated>", Some(None)),
            (
                "<IsTruncated>true</IsTruncated><NextContinuationToken>a&amp;b</NextContinuationToken>",
                Some(Some("a&b")),
            ),
            ("<IsTruncated>true</IsTruncated>", None),
            ("", None),
        ] {
            let mut all = Listing::new();
            let next = read_page(&format!("{objects}{rest}"), "p/", &mut all);
            assert_eq!((next.as_ref().map(Option::as_deref), all), (expected, [("a".to_owned(), 7)].into()), "{rest}");
        }
    }
}
