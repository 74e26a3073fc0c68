//! Signs the calls of one target and sends them to its endpoint.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::USER_AGENT;
use http::{HeaderName, HeaderValue, Request};
use http_body_util::Full;

use bascule_egress::aws::credentials::Credentials;
use bascule_egress::aws::{domain, sigv4};
use bascule_egress::{Address, Http, HttpResponse, Security};
use bascule_model::connection::AwsAccess;
use bascule_targets::adapter::{AdapterPorts, SinkSetup};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::identity::Identity;
use crate::aws::service::{Call, Service};
use crate::failures::invalid;

/// Enough for an error on each of 500 Kinesis records.
pub(super) const REPLY_LIMIT_BYTES: usize = 512 * 1_024;

/// Where the services of one region are.
pub(super) struct Endpoint {
    region: String,
    /// The URL of a server for all services, instead of AWS's own.
    server: Option<String>,
}

impl Endpoint {
    pub(super) fn new(region: &str, server: Option<&str>) -> Self {
        Self { region: region.to_owned(), server: server.map(str::to_owned) }
    }

    pub(super) fn is_aws(&self) -> bool {
        self.server.is_none()
    }

    /// The URL of a service, without a final `/`.
    pub(super) fn url(&self, host_prefix: &str) -> String {
        let domain = domain(&self.region);
        self.server.clone().unwrap_or_else(|| format!("https://{host_prefix}.{}.{domain}", self.region))
    }
}

pub(super) struct Client {
    ports: AdapterPorts,
    security: Security,
    http: Arc<Http>,
    timeout: Duration,
    endpoint: Endpoint,
    identity: Identity,
}

impl Client {
    pub(super) fn new(
        ports: &AdapterPorts,
        setup: &SinkSetup,
        access: &AwsAccess,
        (endpoint, http): (Endpoint, Arc<Http>),
    ) -> Self {
        Self {
            ports: ports.clone(),
            security: setup.security.clone(),
            http,
            timeout: setup.limits.timeout,
            endpoint,
            identity: Identity::new(ports, setup, &access.credentials),
        }
    }

    /// Returns the reply, unless it is an error for the whole call.
    pub(super) async fn call(&self, service: &dyn Service, call: Call) -> Result<HttpResponse, AttemptOutcome> {
        let (request, credentials) = self.signed(service, call).await?;
        let reply = self.send(request).await?;
        let Some(rejection) = service.rejection(&reply) else { return Ok(reply) };
        if rejection.is_login {
            self.discard(&credentials).await;
        }
        Err(rejection.outcome)
    }

    /// Makes a call that the service may hold for `wait`, and whose reply may be large. Returns an error's reply too.
    pub(super) async fn download(
        &self,
        service: &dyn Service,
        call: Call,
        limit_bytes: usize,
        wait: Duration,
    ) -> Result<HttpResponse, AttemptOutcome> {
        let (request, credentials) = self.signed(service, call).await?;
        let reply = self.http.download(request.map(Full::new), limit_bytes, self.timeout + wait).await?;
        if service.rejection(&reply).is_some_and(|rejection| rejection.is_login) {
            self.discard(&credentials).await;
        }
        Ok(reply)
    }

    async fn signed(
        &self,
        service: &dyn Service,
        call: Call,
    ) -> Result<(Request<Bytes>, Arc<Credentials>), AttemptOutcome> {
        let mut request = build(&self.endpoint.url(&service.host_prefix()), call)?;
        let credentials = self.credentials().await?;
        sigv4::sign(&mut request, &credentials, &self.endpoint.region, service.name(), self.ports.clock.wall())
            .map_err(|error| AttemptOutcome::failed(DeadLetterCode::NoPermissions, error.to_string()))?;
        Ok((request, credentials))
    }

    /// Gets credentials and opens a connection, but sends nothing over it.
    pub(super) async fn connect(&self, service: &dyn Service) -> Result<(), AttemptOutcome> {
        self.credentials().await?;
        let url = self.endpoint.url(&service.host_prefix());
        let (scheme, authority) = url.split_once("://").unwrap_or_default();
        let with_port = format!("{authority}:{}", if scheme == "http" { 80 } else { 443 });
        let address = authority.parse::<Address>().or_else(|_| with_port.parse::<Address>());
        let address = address.map_err(|error| invalid(&error.to_string()))?;
        Box::pin(self.ports.outbound.connect(&address, &self.security)).await?;
        Ok(())
    }

    pub(super) async fn credentials(&self) -> Result<Arc<Credentials>, AttemptOutcome> {
        Box::pin(self.identity.credentials(self)).await
    }

    /// Forgets temporary credentials that a service has rejected.
    pub(super) async fn discard(&self, rejected: &Arc<Credentials>) {
        self.identity.discard(rejected).await;
    }

    /// Calls STS without a signature.
    pub(super) async fn call_sts(&self, call: Call) -> Result<HttpResponse, AttemptOutcome> {
        self.send(build(&self.endpoint.url("sts"), call)?).await
    }

    async fn send(&self, request: Request<Bytes>) -> Result<HttpResponse, AttemptOutcome> {
        Ok(Box::pin(self.http.call_within(request.map(Full::new), REPLY_LIMIT_BYTES, self.timeout)).await?)
    }
}

fn build(url: &str, call: Call) -> Result<Request<Bytes>, AttemptOutcome> {
    let request = Request::builder().method(call.method).uri(format!("{url}{}", call.path)).body(call.body);
    let mut request = request.map_err(|_| invalid("the target's ARN and parameters do not form a valid URL"))?;
    for (name, value) in &call.headers {
        let (Ok(header), Ok(value)) =
            (HeaderName::from_bytes(name.as_bytes()), HeaderValue::from_bytes(value.as_bytes()))
        else {
            return Err(invalid(&format!("the name or value of header `{name}` is not valid")));
        };
        request.headers_mut().insert(header, value);
    }
    request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(concat!("bascule/", env!("CARGO_PKG_VERSION"))));
    Ok(request)
}
