//! Gets the keys of the Kubernetes cluster that the node runs in.
//!
//! With the default RBAC, only service accounts may read them. The node's token goes to the configured address alone,
//! never to one that an account has registered or a discovery document names.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::header::AUTHORIZATION;
use tokio::sync::oneshot;

use bascule_egress::{Egress, Outbound, Security, TlsSettings};
use bascule_model::ambient::TaskKind;

use crate::jwt::{KeySet, WebToken};
use crate::limits::ISSUER_DOCUMENT_LIMIT_BYTES;
use crate::provider::request_json;

/// How the node reaches Kubernetes' API server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KubernetesApi {
    /// `https://HOST[:PORT]`.
    pub url: String,
    /// The folder with the files `token` and `ca.crt` of the node's service account.
    pub credentials: PathBuf,
}

impl KubernetesApi {
    /// Downloads the keys if `provider` is the issuer of the node's own token.
    pub(crate) async fn keys(&self, outbound: &Outbound, provider: &str) -> Option<Result<KeySet, String>> {
        // Other providers must keep working while the files are unusable.
        let (issuer, token, authority) = (self.read_credentials(outbound).await)
            .inspect_err(|error| tracing::warn!(error, "cannot use the files in `kubernetes.credentials`"))
            .ok()?;
        if issuer != provider {
            return None;
        }
        Some(self.download(outbound, &token, &authority).await)
    }

    /// Returns the issuer, the token and the CA. The files are read each time, because the kubelet replaces them.
    async fn read_credentials(&self, outbound: &Outbound) -> Result<(String, String, String), String> {
        let ((done, result), folder) = (oneshot::channel(), self.credentials.clone());
        let work = move || drop(done.send((read(&folder.join("token")), read(&folder.join("ca.crt")))));
        outbound.spawn().block(TaskKind::Call, Box::new(work));
        let (token, authority) = result.await.map_err(|_| "the node is stopping")?;
        let token = token?;
        let issuer = WebToken::parse(&token).ok().and_then(|it| Some(it.provider().ok()?.to_owned()));
        Ok((issuer.ok_or("`token` is no JSON Web Token with an issuer that starts with https://")?, token, authority?))
    }

    async fn download(&self, outbound: &Outbound, token: &str, authority: &str) -> Result<KeySet, String> {
        let outbound = outbound.clone().with_rules(Egress::anywhere()).with_proxy(None);
        let tls = outbound.tls(&TlsSettings { ca_certificates: Some(authority), ..TlsSettings::default() });
        let http = outbound.http(&Security::Tls(tls.map_err(|error| format!("`ca.crt`: {error}"))?));
        let url = format!("{}/openid/v1/jwks", self.url);
        let request = http::Request::get(&url).header(AUTHORIZATION, format!("Bearer {token}"));
        KeySet::parse(&request_json(&http, request, Bytes::new()).await?).ok_or_else(|| format!("{url} has no `keys`"))
    }
}

fn read(path: &Path) -> Result<String, String> {
    let mut text = String::new();
    let read =
        File::open(path).and_then(|file| file.take(ISSUER_DOCUMENT_LIMIT_BYTES as u64).read_to_string(&mut text));
    read.map(|_| text.trim().to_owned()).map_err(|error| format!("`{}`: {error}", path.display()))
}
