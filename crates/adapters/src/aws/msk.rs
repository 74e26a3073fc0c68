//! Makes the tokens with which Amazon MSK accepts AWS credentials over OAUTHBEARER: presigned URLs, in base64.

use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};

use bascule_egress::aws::credentials::Credentials;
use bascule_egress::aws::{domain, sigv4};
use bascule_egress::{Address, Security};
use bascule_model::ambient::Clock;
use bascule_model::connection::{AwsAccess, AwsCredentials, Secret};
use bascule_targets::adapter::{AdapterPorts, SinkSetup};
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::client::{Client, Endpoint};
use crate::failures::denied;

/// The lifetime that AWS's own signers give a token.
const TOKEN_SECONDS: u32 = 900;

/// Makes the tokens of one connection.
pub(crate) struct MskTokens {
    client: Client,
    clock: Arc<dyn Clock>,
    region: String,
    /// The URL of a compatible server, instead of AWS.
    server: Option<String>,
    has_tls: bool,
    is_lent: bool,
}

/// A token, and what signed it.
pub(crate) struct MskToken {
    pub(crate) text: Secret,
    credentials: Arc<Credentials>,
}

impl MskTokens {
    pub(crate) fn new(ports: &AdapterPorts, setup: &SinkSetup, access: &AwsAccess) -> Self {
        let (region, server) = (access.region.clone(), access.endpoint.clone());
        let sts = (Endpoint::new(&region, server.as_deref()), Arc::new(ports.outbound.http(&setup.security)));
        let (client, has_tls) = (Client::new(ports, setup, access, sts), matches!(setup.security, Security::Tls(_)));
        Self {
            client,
            clock: Arc::clone(&ports.clock),
            region,
            server,
            has_tls,
            is_lent: access.credentials == AwsCredentials::Node,
        }
    }

    /// Returns a new token for `broker`.
    pub(crate) async fn issue(&self, broker: &Address) -> Result<MskToken, AttemptOutcome> {
        if self.is_lent && self.server.is_some() {
            return Err(denied(
                "the node's AWS credentials are sent only to Amazon MSK. Remove the connection's endpoint".to_owned(),
            ));
        }
        check_receiver(&broker.host, self.has_tls, &self.region, self.server.as_deref()).map_err(denied)?;
        let credentials = self.client.credentials().await?;
        let server = Endpoint::new(&self.region, self.server.as_deref()).url("kafka");
        let (request, scope) = ((&*server, "Action=kafka-cluster:Connect"), (&*self.region, "kafka-cluster"));
        let url = sigv4::presigned_url(request, &credentials, scope, self.clock.wall(), TOKEN_SECONDS);
        let url = format!("{}&User-Agent=bascule%2F{}", url.reveal(), env!("CARGO_PKG_VERSION"));
        Ok(MskToken { text: Secret::new(BASE64_URL_SAFE_NO_PAD.encode(url)), credentials })
    }

    /// Reports that a broker has rejected the token, so that temporary credentials are fetched again.
    pub(crate) async fn rejected(&self, token: &MskToken) {
        self.client.discard(&token.credentials).await;
    }
}

/// A token does not name its broker, so it works at every cluster of the region. A destination or a broker's metadata
/// can name any host, so only the connection decides which hosts get it.
fn check_receiver(host: &str, has_tls: bool, region: &str, server: Option<&str>) -> Result<(), String> {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    if let Some(server) = server {
        let own =
            server.parse::<http::Uri>().ok().and_then(|url| Some(url.host()?.trim_matches(['[', ']']).to_owned()));
        let problem = format!("AWS credentials are sent only to the host of `{server}`, and with TLS if that has it");
        let is_own = own.is_some_and(|own| own.eq_ignore_ascii_case(&host));
        return (is_own && (has_tls || server.starts_with("http://"))).then_some(()).ok_or(problem);
    }
    let domains = ["kafka", "kafka-serverless"].map(|service| format!(".{service}.{region}.{}", domain(region)));
    let [provisioned, serverless] = &domains;
    let problem = format!("AWS credentials are sent only with TLS, to `*{provisioned}` and `*{serverless}`");
    (has_tls && domains.iter().any(|domain| host.ends_with(domain))).then_some(()).ok_or(problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_goes_only_to_the_connections_own_service() {
        let local = Some("http://[::1]:4566");
        for (host, has_tls, server, expected) in [
            ("b-1.shop.ab12cd.c2.kafka.eu-west-1.amazonaws.com", true, None, true),
            ("boot-ab12cd.c1.Kafka-Serverless.eu-west-1.amazonaws.com.", true, None, true),
            ("b-1.shop.ab12cd.c2.kafka.eu-west-1.amazonaws.com", false, None, false),
            ("b-1.shop.ab12cd.c2.kafka.eu-west-2.amazonaws.com", true, None, false),
            ("b-1.kafka.eu-west-1.amazonaws.com.example.com", true, None, false),
            ("kafka.s3.eu-west-1.amazonaws.com", true, None, false),
            ("::1", false, local, true),
            ("::2", false, local, false),
            ("::1", false, Some("https://[::1]"), false),
            ("b-1.shop.ab12cd.c2.kafka.eu-west-1.amazonaws.com", true, local, false),
        ] {
            assert_eq!(check_receiver(host, has_tls, "eu-west-1", server).is_ok(), expected, "{host} {server:?}");
        }
    }
}
