//! Makes one call to a collector, with the certificates and headers that its files had when the client was built.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::Request;
use http_body_util::Full;

use bascule_egress::{Failure, Http, Outbound, Security, TlsSettings};
use bascule_model::file_mode::{CLOSE_ADVICE, is_open_to_all};
use bascule_model::secret_scan::REDACTED;
use bascule_model::time::Millis;
use bascule_targets::adapter::printable;

use super::destination::{Destination, Headers, Protocol, Signal};
use super::limits::READ_LIMIT_BYTES;
use super::reply::{self, Reply, Verdict};

const USER_AGENT: &str = concat!("basculed/", env!("CARGO_PKG_VERSION"));
/// Shorter words of a header's value are not searched for in replies.
const SECRET_MIN_CHARS: usize = 4;

/// The content of a destination's files.
struct Files {
    headers: Headers,
    ca: Option<String>,
    client: Option<(String, String)>,
}

impl Files {
    fn read(destination: &Destination) -> Result<Self, String> {
        let headers = match (&destination.headers, &destination.headers_file) {
            (None, Some(path)) => read_file(path, true, || read_headers(path))?,
            (given, _) => given.clone().unwrap_or_default(),
        };
        let pem = |path: &Path, is_secret| read_file(path, is_secret, || bascule_pki::pem::read(path));
        let client = match (destination.client_certificate.as_deref(), destination.client_key.as_deref()) {
            (Some(chain), Some(key)) => Some((pem(chain, false)?, pem(key, true)?)),
            (None, None) => None,
            _ => return Err("`otlp.client_certificate` and `otlp.client_key` must be set together".to_owned()),
        };
        Ok(Self { headers, ca: destination.ca_file.as_deref().map(|path| pem(path, false)).transpose()?, client })
    }
}

fn read_file<T>(path: &Path, is_secret: bool, read: impl FnOnce() -> io::Result<T>) -> Result<T, String> {
    let content = fs::metadata(path).and_then(|metadata| match metadata.is_file() {
        // Opening a pipe would block.
        false => Err(io::Error::other("it is not a regular file")),
        true if is_secret && is_open_to_all(metadata.mode()) => {
            Err(io::Error::other(format!("it is open to all users; {CLOSE_ADVICE}")))
        }
        true => read(),
    });
    content.map_err(|error| format!("cannot use `{}`: {error}", path.display()))
}

fn read_headers(path: &Path) -> io::Result<Headers> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(READ_LIMIT_BYTES as u64 + 1).read_to_end(&mut bytes)? > READ_LIMIT_BYTES {
        return Err(io::Error::other(format!("it is larger than {READ_LIMIT_BYTES} bytes")));
    }
    let text = bascule_model::text::decode(&bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Headers::of_file(&text).map_err(io::Error::other)
}

impl Destination {
    /// Checks that its files can be read, and that the secret ones are closed to other users.
    ///
    /// # Errors
    /// Names the file and the problem.
    pub fn check_files(&self) -> Result<(), String> {
        Files::read(self).map(drop)
    }
}

/// The client for one destination.
pub(super) struct Client {
    http: Http,
    headers: Headers,
}

impl Client {
    pub(super) fn new(destination: &Destination, outbound: &Outbound) -> Result<Self, String> {
        let Files { headers, ca, client } = Files::read(destination)?;
        let client = client.as_ref().map(|(chain, key)| (chain.as_str(), key.as_str()));
        let settings = TlsSettings { ca_certificates: ca.as_deref(), client, server_name: None };
        let security = match destination.endpoint.is_tls() {
            true => Security::Tls(outbound.tls(&settings).map_err(|error| format!("cannot set up TLS: {error}"))?),
            false => Security::Plaintext,
        };
        let http = match destination.protocol {
            Protocol::Http => outbound.http(&security),
            Protocol::Grpc => outbound.http2(&security),
        };
        Ok(Self { http, headers })
    }

    pub(super) async fn call(&self, destination: &Destination, message: &Bytes, limit: Duration, now: Millis) -> Reply {
        let Some(request) = self.request(destination, message, limit) else {
            return (Verdict::Refused, "cannot build the request".to_owned());
        };
        let call = Box::pin(self.http.call_within(request, READ_LIMIT_BYTES, limit));
        let (verdict, reason) = match tokio::time::timeout(limit, call).await.unwrap_or(Err(Failure::Timeout)) {
            Ok(response) if destination.protocol == Protocol::Grpc => reply::of_grpc(&response, now),
            Ok(response) => reply::of_http(&response, now),
            Err(failure) => return (Verdict::Retry(0), describe(&failure)),
        };
        let reason = if destination.signal == Signal::Logs { reply::without_message(verdict, &reason) } else { reason };
        (verdict, printable(without_secrets(reason, &self.headers).as_bytes()))
    }

    fn request(&self, destination: &Destination, message: &Bytes, limit: Duration) -> Option<Request<Full<Bytes>>> {
        let (mut body, mut builder) = (message.clone(), Request::post(destination.url()));
        builder = builder.header("user-agent", USER_AGENT);
        builder.headers_mut()?.extend(self.headers.0.clone());
        let is_grpc = destination.protocol == Protocol::Grpc;
        if destination.gzip {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            body = encoder.write_all(message).and_then(|()| encoder.finish()).ok()?.into();
            builder = builder.header(if is_grpc { "grpc-encoding" } else { "content-encoding" }, "gzip");
        }
        if is_grpc {
            let length = u32::try_from(body.len()).ok()?.to_be_bytes();
            body = [[u8::from(destination.gzip)].as_slice(), length.as_slice(), &*body].concat().into();
            builder = builder.header("te", "trailers").header("grpc-timeout", format!("{}m", limit.as_millis()));
        }
        let content_type = if is_grpc { "application/grpc" } else { "application/x-protobuf" };
        builder.header("content-type", content_type).body(Full::new(body)).ok()
    }
}

/// The usual messages advise `delivery.allow_private`, which does not apply here.
fn describe(failure: &Failure) -> String {
    match failure {
        Failure::Forbidden(_) | Failure::PrivateAddress(_) => {
            "the host has a link-local, metadata, multicast or reserved address; choose another endpoint".to_owned()
        }
        Failure::PlaintextForbidden | Failure::HttpForbidden => {
            "the host has a public address, so the endpoint must use `https://`".to_owned()
        }
        Failure::Connection(why) => {
            format!("{why}; check that the collector runs, and serves the protocol on this port")
        }
        Failure::Timeout => failure.to_string(),
    }
}

/// A collector may quote the credentials that it refuses.
fn without_secrets(reason: String, headers: &Headers) -> String {
    let words = headers
        .0
        .values()
        .filter_map(|value| std::str::from_utf8(value.as_bytes()).ok())
        .flat_map(str::split_whitespace);
    let secrets = words.filter(|word| word.len() >= SECRET_MIN_CHARS && !REDACTED.contains(*word));
    secrets.fold(reason, |reason, secret| reason.replace(secret, REDACTED))
}
