//! The request to the AWS endpoint that exchanges a token for a certificate.

use std::sync::Arc;

use http_body_util::Full;
use serde::Deserialize;
use serde_json::json;
use tokio::runtime::Handle;

use bascule_egress::{Egress, Http, HttpResponse, Outbound};
use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_pki::client::{Roots, outbound};

use super::Login;
use crate::clock::SystemClock;
use crate::error::Error;

const RESPONSE_LIMIT_BYTES: usize = 1 << 20;
/// The codes with status 400 that say nothing against the request.
const PASSING: [&str; 3] = ["ThrottlingException", "IDPCommunicationError", "OperationDisabledException"];

/// The answer to a login.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Issued {
    pub(super) certificate: String,
    pub(super) ca_certificates: String,
    /// The ARN of the session.
    pub assumed_role_arn: String,
    /// When the certificate ends, as in RFC 3339.
    pub expiration: String,
}

#[derive(Deserialize)]
struct Refused {
    #[serde(rename = "__type")]
    code: String,
    message: String,
}

struct Tasks(Handle);

impl Spawn for Tasks {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        self.0.spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        self.0.spawn_blocking(work);
    }
}

impl Login {
    pub(super) async fn exchange(
        &self,
        ca: Option<&str>,
        token: &str,
        certificate_request: &str,
    ) -> Result<Issued, Error> {
        let body = json!({
            "RoleArn": self.role_arn,
            "RoleSessionName": self.session_name,
            "DurationSeconds": self.seconds,
            "WebIdentityToken": token,
            "CertificateRequest": certificate_request,
        });
        let request = http::Request::post(&self.url)
            .header("x-amz-target", "Bascule.AssumeRoleWithWebIdentity")
            .header("content-type", "application/x-amz-json-1.1")
            .header("user-agent", concat!("bascule/", env!("CARGO_PKG_VERSION")))
            .body(Full::new(body.to_string().into()));
        let request = request.map_err(|error| Error::Argument { flag: "--url", problem: error.to_string() })?;
        let response = self.client(ca)?.call(request, RESPONSE_LIMIT_BYTES).await;
        self.read(&response.map_err(|failure| self.unavailable(failure))?)
    }

    fn client(&self, ca: Option<&str>) -> Result<Http, Error> {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let bundle = [ca.unwrap_or_default(), &self.learned_authorities].concat();
        let roots = match ca {
            Some(_) => Roots::Only(&bundle),
            None if bundle.is_empty() => Roots::System,
            None => Roots::SystemAnd(&bundle),
        };
        let roots =
            outbound(roots, &clock).map_err(|error| Error::Argument { flag: "--ca", problem: error.to_string() })?;
        Ok(Outbound::new(roots, Egress::anywhere(), clock, Arc::new(Tasks(Handle::current()))).https())
    }

    fn read(&self, HttpResponse { status, body, .. }: &HttpResponse) -> Result<Issued, Error> {
        let unusable = |_| self.unavailable(format!("the answer, with HTTP status {status}, is not from Bascule"));
        if *status == 200 {
            return serde_json::from_slice(body).map_err(unusable);
        }
        let Refused { code, message } = serde_json::from_slice(body).map_err(unusable)?;
        Err(match code.as_str() {
            // An older node takes the request for one that lacks its signature.
            "MissingAuthenticationTokenException" => self.unavailable("this node is older than version 0.4.0"),
            _ if *status >= 500 || PASSING.contains(&code.as_str()) => self.unavailable(message),
            _ => Error::LoginRefused { code, message },
        })
    }
}
