//! Describes where and how one signal is sent, and parses the parts of that description.

use std::net::IpAddr;
use std::path::PathBuf;

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;

use bascule_egress::{Address, Egress};

/// Headers that would break a request if the operator set them, in addition to those that begin with `grpc-`.
const RESERVED: [&str; 7] =
    ["connection", "content-encoding", "content-length", "content-type", "host", "te", "transfer-encoding"];

/// A kind of telemetry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// Spans.
    Traces,
    /// Metric points.
    Metrics,
    /// Log records.
    Logs,
}

impl Signal {
    /// All signals.
    pub const ALL: [Self; 3] = [Self::Traces, Self::Metrics, Self::Logs];

    /// Its name in settings, paths and labels.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Metrics => "metrics",
            Self::Logs => "logs",
        }
    }

    const fn grpc_path(self) -> &'static str {
        match self {
            Self::Traces => "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
            Self::Metrics => "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
            Self::Logs => "/opentelemetry.proto.collector.logs.v1.LogsService/Export",
        }
    }
}

/// A transport of OTLP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// Protobuf over HTTP/1.1.
    Http,
    /// gRPC.
    Grpc,
}

/// The URL of a collector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint(Uri);

impl Endpoint {
    /// Parses a URL.
    ///
    /// # Errors
    /// Says what it must be. The message does not quote it, because it may contain a password.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.contains(['@', '?', '#']) {
            return Err("must not have a user, a query or a fragment; send credentials as headers".to_owned());
        }
        let wrong = || "must be a URL such as `http://localhost:4318` or `https://collector.example.com`".to_owned();
        let url: Uri = text.parse().map_err(|_| wrong())?;
        let (Some("http" | "https"), Some(authority)) = (url.scheme_str(), url.authority()) else {
            return Err(wrong());
        };
        let default_port = if authority.as_str() == authority.host() { ":80" } else { "" };
        let address: Address = format!("{authority}{default_port}").parse().map_err(|_| wrong())?;
        if address
            .host
            .parse::<IpAddr>()
            .is_ok_and(|literal| Egress::for_links().check((literal, 0).into(), None).is_err())
        {
            return Err("must not be a link-local, metadata, multicast or reserved address".to_owned());
        }
        Ok(Self(url))
    }

    /// Its host and port.
    #[must_use]
    pub fn authority(&self) -> &str {
        self.0.authority().map_or("", |authority| authority.as_str())
    }

    pub(super) fn is_tls(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }
}

/// Headers for every request. `Debug` shows only their names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Headers(pub(super) HeaderMap);

impl Headers {
    /// Parses the value of `OTEL_EXPORTER_OTLP_HEADERS`.
    ///
    /// # Errors
    /// Says what is wrong, without quoting the text.
    pub fn of_variable(text: &str) -> Result<Self, String> {
        let mut headers = Self::default();
        for (at, (name, value)) in pairs(text)?.iter().enumerate() {
            headers.add(name, value).ok_or_else(|| format!("has an invalid or reserved header as item {}", at + 1))?;
        }
        Ok(headers)
    }

    /// Parses lines of the form `Name: value`. Empty lines and those that begin with `#` are skipped.
    pub(super) fn of_file(text: &str) -> Result<Self, String> {
        let mut headers = Self::default();
        let lines = text.lines().map(str::trim).enumerate();
        for (at, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let added = line.split_once(':').and_then(|(name, value)| headers.add(name.trim(), value.trim()));
            added.ok_or_else(|| format!("line {} must be `Name: value`, with a name that is not reserved", at + 1))?;
        }
        Ok(headers)
    }

    fn add(&mut self, name: &str, value: &str) -> Option<()> {
        let is_free = |name: &HeaderName| !name.as_str().starts_with("grpc-") && !RESERVED.contains(&name.as_str());
        let name = HeaderName::from_bytes(name.as_bytes()).ok().filter(is_free)?;
        let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
        value.set_sensitive(true);
        self.0.try_insert(name, value).ok().map(drop)
    }
}

/// Parses `key=value,key=value`, where both may be percent-encoded.
///
/// # Errors
/// Says which item is wrong, without quoting it.
pub fn pairs(text: &str) -> Result<Vec<(String, String)>, String> {
    let decode = |part: &str| percent_decode_str(part.trim()).decode_utf8().ok().map(String::from);
    let pair = |item: &str| {
        let (key, value) = item.split_once('=')?;
        decode(key).filter(|key| !key.is_empty()).zip(decode(value))
    };
    let items = text.split(',').filter(|item| !item.trim().is_empty()).enumerate();
    items.map(|(at, item)| pair(item).ok_or_else(|| format!("must have `key=value` as item {}", at + 1))).collect()
}

/// When a signal is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Batching {
    /// The longest wait for a full batch. For metrics, the interval.
    pub delay_ms: u64,
    /// How long a batch is retried.
    pub retry_limit_ms: u64,
    /// The most items that may wait. Metrics have no queue.
    pub queue_items: usize,
    /// The most items in a batch.
    pub batch_items: usize,
}

/// Where and how one signal is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    /// The signal.
    pub signal: Signal,
    /// The collector.
    pub endpoint: Endpoint,
    /// Whether the endpoint is the base for all signals. Otherwise HTTP uses its path as it is.
    pub is_base: bool,
    /// The transport.
    pub protocol: Protocol,
    /// Whether requests are compressed.
    pub gzip: bool,
    /// The timeout of one call.
    pub timeout_ms: u64,
    /// Headers that replace those of the file.
    pub headers: Option<Headers>,
    /// The file of headers.
    pub headers_file: Option<PathBuf>,
    /// The CAs to trust instead of the node's.
    pub ca_file: Option<PathBuf>,
    /// The client's certificate chain.
    pub client_certificate: Option<PathBuf>,
    /// The client's private key.
    pub client_key: Option<PathBuf>,
    /// When to send.
    pub batching: Batching,
}

impl Destination {
    /// The URL of its requests.
    #[must_use]
    pub fn url(&self) -> String {
        let (scheme, path) = (self.endpoint.0.scheme_str().unwrap_or_default(), self.endpoint.0.path());
        let path = match self.protocol {
            Protocol::Grpc => self.signal.grpc_path().to_owned(),
            Protocol::Http if self.is_base => format!("{}/v1/{}", path.trim_end_matches('/'), self.signal.name()),
            Protocol::Http => path.to_owned(),
        };
        format!("{scheme}://{}{path}", self.endpoint.authority())
    }

    /// The files that it reads, again and again.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.headers_file, &self.ca_file, &self.client_certificate, &self.client_key].into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_url_without_secrets_at_a_usable_address() {
        for text in
            ["http://localhost:4318", "https://a.example/otlp/", "http://10.0.0.1", "http://[::1]:1", "http://[::1]"]
        {
            assert_eq!(Endpoint::parse(text).err(), None, "{text}");
        }
        for (texts, expected) in [
            ("a:4317 ftp://a http:// http://a:0 http://a:65536 http://a:x /v1 unix:///a", "must be a URL"),
            ("https://u:hunter2@a https://a/?key=hunter2", "must not have a user"),
            (
                "http://169.254.0.9 http://[fe80::9]:1 http://[::ffff:169.254.0.9] http://0.0.0.0:1",
                "must not be a link",
            ),
        ] {
            for text in texts.split(' ') {
                let found = Endpoint::parse(text).unwrap_err();
                assert!(found.starts_with(expected) && !found.contains("hunter2"), "{text}: {found}");
            }
        }
    }

    #[test]
    fn headers_are_parsed_and_never_shown() {
        let parsed = Headers::of_variable(" Authorization = Basic%20hunter2== ,x-b=%2C,").unwrap();
        assert!(parsed.0["authorization"] == "Basic hunter2==" && parsed.0["x-b"] == ",");
        assert_eq!(Headers::of_file("# a comment\r\nAuthorization: Basic hunter2== \r\n\nx-b:,"), Ok(parsed.clone()));
        assert!(!format!("{parsed:?}").contains("hunter2"));
        for (found, expected) in [
            (Headers::of_variable("a=b,hunter2"), "item 2"),
            (Headers::of_variable("a=hunter2%0A"), "item 1"),
            (Headers::of_variable("a=b,Host=hunter2"), "item 2"),
            (Headers::of_file("\nhunter2"), "line 2"),
            (Headers::of_file("grpc-timeout: hunter2"), "line 1"),
        ] {
            let found = found.unwrap_err();
            assert!(found.contains(expected) && !found.contains("hunter2"), "{found}");
        }
    }
}
