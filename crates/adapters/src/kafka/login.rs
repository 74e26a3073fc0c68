//! Logs in to a broker with SASL: PLAIN (RFC 4616), SCRAM (RFC 5802) or OAUTHBEARER (RFC 7628).

use std::fmt;
use std::sync::Arc;

use bascule_api::v1::KafkaSaslMechanism;
use bascule_egress::Address;
use bascule_keyring::scram::Hash;
use bascule_model::ambient::TaskKind;
use bascule_model::connection::{Auth, Secret};
use bascule_targets::adapter::{AdapterPorts, SinkSetup, Tokens};
use bascule_targets::outcome::AttemptOutcome;
use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

use crate::aws::msk::MskTokens;
use crate::failures::{denied, unusable_login};
use crate::kafka::connection::Connection;
use crate::kafka::reply;
use crate::scram::Scram;

/// The credentials that every new connection presents.
pub(super) enum Login {
    None,
    Plain { user: String, password: Secret },
    Scram { user: String, password: Secret, hash: Hash },
    Bearer { tokens: Arc<dyn Tokens>, extensions: Vec<String> },
    Aws(Box<MskTokens>),
}

impl Login {
    pub(super) fn new(
        ports: &AdapterPorts,
        setup: &SinkSetup,
        mechanism: KafkaSaslMechanism,
        extensions: Vec<String>,
    ) -> Result<Self, AttemptOutcome> {
        match &setup.connection.auth {
            Auth::Oauth { .. } | Auth::RoleToken { .. } | Auth::Token { .. } => {
                Ok(Self::Bearer { tokens: Arc::clone(&setup.tokens), extensions })
            }
            other if !extensions.is_empty() => Err(denied(format!(
                "a login of the type {} has no SASL extensions. Change the connection, or remove them from the destination",
                other.kind().word()
            ))),
            Auth::Aws(access) => Ok(Self::Aws(Box::new(MskTokens::new(ports, setup, access)))),
            Auth::None => Ok(Self::None),
            Auth::Basic { user, password } => {
                let (user, password) = (user.clone(), password.clone());
                Ok(match mechanism {
                    KafkaSaslMechanism::Plain => Self::Plain { user, password },
                    KafkaSaslMechanism::ScramSha256 => Self::Scram { user, password, hash: Hash::Sha256 },
                    KafkaSaslMechanism::ScramSha512 | KafkaSaslMechanism::Unspecified => {
                        Self::Scram { user, password, hash: Hash::Sha512 }
                    }
                })
            }
            other => Err(unusable_login("Kafka", other)),
        }
    }

    const fn mechanism(&self) -> Option<&'static str> {
        match self {
            Self::None => None,
            Self::Plain { .. } => Some("PLAIN"),
            Self::Scram { hash: Hash::Sha256, .. } => Some("SCRAM-SHA-256"),
            Self::Scram { hash: Hash::Sha512, .. } => Some("SCRAM-SHA-512"),
            Self::Bearer { .. } | Self::Aws(_) => Some("OAUTHBEARER"),
        }
    }

    pub(super) async fn log_in(
        &self,
        connection: &mut Connection,
        broker: &Address,
        ports: &AdapterPorts,
    ) -> Result<(), AttemptOutcome> {
        let Some(mechanism) = self.mechanism() else { return Ok(()) };
        let request = |_: i16| SaslHandshakeRequest::default().with_mechanism(mechanism.into());
        let handshake = connection.call(&reply::SASL_HANDSHAKE, &request).await?;
        if handshake.error_code != 0 {
            let offered = if handshake.offered.is_empty() { "no login" } else { &handshake.offered };
            return Err(denied(format!(
                "it does not accept {mechanism}, and offers {offered}. Change the mechanism or the connection"
            )));
        }
        let rejected = || denied(format!("it rejected the login {self}. Check the connection's credentials"));
        match self {
            Self::None => {}
            Self::Plain { user, password } => {
                step(connection, format!("\0{user}\0{}", password.reveal())).await?.ok_or_else(rejected)?;
            }
            Self::Scram { user, password, hash } => {
                let mut random = [0; 24];
                ports.entropy.fill(&mut random).map_err(AttemptOutcome::internal)?;
                let scram = Scram::new(*hash, user, password.clone(), &random);
                let challenge = step(connection, scram.first_message()).await?.ok_or_else(rejected)?;
                // Hashing the password takes milliseconds, which would hold up other tasks.
                let (sender, receiver) = tokio::sync::oneshot::channel();
                let work = move || drop(sender.send(scram.answer(&challenge)));
                ports.outbound.spawn().block(TaskKind::Attempt, Box::new(work));
                let answer = receiver.await.map_err(AttemptOutcome::internal)?.map_err(denied)?;
                let last = step(connection, answer.message.clone()).await?.ok_or_else(rejected)?;
                answer.verify(&last).map_err(denied)?;
            }
            Self::Bearer { tokens, extensions } => {
                let token = tokens.bearer().await?.ok_or_else(|| denied("the connection has no token".to_owned()))?;
                if !accepts_token(connection, &token, extensions).await? {
                    tokens.rejected();
                    return Err(rejected());
                }
            }
            Self::Aws(tokens) => {
                let token = tokens.issue(broker).await?;
                if !accepts_token(connection, &token.text, &[]).await? {
                    tokens.rejected(&token).await;
                    return Err(denied(
                        "it rejected the AWS credentials. They need `kafka-cluster:Connect`".to_owned(),
                    ));
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for Login {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.mechanism() {
            Some(mechanism) => write!(out, "with {mechanism}"),
            None => out.write_str("without SASL"),
        }
    }
}

async fn accepts_token(
    connection: &mut Connection,
    token: &Secret,
    extensions: &[String],
) -> Result<bool, AttemptOutcome> {
    let extensions: String = extensions.iter().flat_map(|pair| [pair, "\x01"]).collect();
    let reply = step(connection, format!("n,,\x01auth=Bearer {}\x01{extensions}\x01", token.reveal())).await?;
    // A broker reports a bad token as a further challenge.
    Ok(reply.is_some_and(|challenge| challenge.is_empty()))
}

/// Sends one SASL message. Returns the broker's, or `None` if it rejects the login.
async fn step(connection: &mut Connection, message: String) -> Result<Option<Vec<u8>>, AttemptOutcome> {
    let message = Bytes::from(message);
    let request = |_: i16| SaslAuthenticateRequest::default().with_auth_bytes(message.clone());
    let challenge = connection.call(&reply::SASL_AUTHENTICATE, &request).await?;
    Ok((challenge.error_code == 0).then_some(challenge.bytes))
}
