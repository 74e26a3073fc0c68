//! Gets the credentials with which a target's calls are signed.

use std::sync::Arc;

use tokio::sync::Mutex;

use bascule_egress::aws::credentials::{Credentials, RoleCredentials, web_identity_credentials, web_identity_form};
use bascule_model::ambient::Clock;
use bascule_model::connection::AwsCredentials;
use bascule_model::name::AccountId;
use bascule_model::time::BootMillis;
use bascule_targets::adapter::{AdapterPorts, SinkSetup, Tokens, printable};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::client::Client;
use crate::aws::errors;
use crate::aws::service::Call;

/// How long a session is used. STS issues none for less than 15 minutes.
const SESSION_USE_MS: u64 = 300_000;

pub(super) enum Identity {
    Key(Arc<Credentials>),
    WebIdentity(WebIdentity),
    Node(Arc<RoleCredentials>),
    /// This node does not lend its credentials to the account.
    NotLent(AccountId),
}

pub(super) struct WebIdentity {
    role: String,
    audience: String,
    session_name: String,
    tokens: Arc<dyn Tokens>,
    clock: Arc<dyn Clock>,
    /// The session, and when to replace it. Locked during a fetch, so that concurrent calls share its result.
    session: Mutex<Option<(Arc<Credentials>, BootMillis)>>,
}

impl Identity {
    pub(super) fn new(ports: &AdapterPorts, setup: &SinkSetup, source: &AwsCredentials) -> Self {
        match source.clone() {
            AwsCredentials::AccessKey { id, secret, session_token } => {
                Self::Key(Arc::new(Credentials { key_id: id, secret, session_token }))
            }
            AwsCredentials::WebIdentity { role, audience } => Self::WebIdentity(WebIdentity {
                role,
                audience,
                session_name: format!("bascule-{}", setup.account),
                tokens: Arc::clone(&setup.tokens),
                clock: Arc::clone(&ports.clock),
                session: Mutex::new(None),
            }),
            AwsCredentials::Node => match ports.lent.as_ref().and_then(|lent| lent.get(&setup.account)) {
                Some(lent) => Self::Node(Arc::clone(lent)),
                None => Self::NotLent(setup.account),
            },
        }
    }

    pub(super) async fn credentials(&self, client: &Client) -> Result<Arc<Credentials>, AttemptOutcome> {
        match self {
            Self::Key(key) => Ok(Arc::clone(key)),
            Self::WebIdentity(identity) => identity.session(client).await,
            Self::Node(role) => role.get().await.map_err(|error| {
                // The error can name the node's files and addresses.
                tracing::warn!(%error, "cannot get the node's AWS credentials for a delivery");
                not_assumed("the node cannot get its AWS credentials; see the node's log".to_owned())
            }),
            Self::NotLent(account) => {
                let message = format!(
                    "this node does not lend its AWS credentials to account {account}. An operator can add the account \
                     to `delivery.lend_aws_credentials`"
                );
                Err(AttemptOutcome::failed(DeadLetterCode::NoPermissions, message))
            }
        }
    }

    /// Forgets temporary credentials that a service has rejected, unless they were already replaced.
    pub(super) async fn discard(&self, rejected: &Arc<Credentials>) {
        match self {
            Self::WebIdentity(identity) => {
                identity.session.lock().await.take_if(|(credentials, _)| Arc::ptr_eq(credentials, rejected));
            }
            Self::Node(role) => role.discard(rejected),
            Self::Key(_) | Self::NotLent(_) => {}
        }
    }
}

impl WebIdentity {
    async fn session(&self, client: &Client) -> Result<Arc<Credentials>, AttemptOutcome> {
        let mut session = self.session.lock().await;
        if let Some((credentials, _)) = session.as_ref().filter(|(_, until)| self.clock.boot() < *until) {
            return Ok(Arc::clone(credentials));
        }
        let credentials = Arc::new(self.assume_role(client).await?);
        *session = Some((Arc::clone(&credentials), BootMillis(self.clock.boot().0.saturating_add(SESSION_USE_MS))));
        Ok(credentials)
    }

    async fn assume_role(&self, client: &Client) -> Result<Credentials, AttemptOutcome> {
        let token = self.tokens.role_token(&self.audience).await?;
        let form = web_identity_form(&self.role, &self.session_name, &token) + "&DurationSeconds=900";
        let reply = client.call_sts(Call::form(&form)).await?;
        if reply.status == 200 {
            let issued = web_identity_credentials(&String::from_utf8_lossy(&reply.body));
            return issued.ok_or_else(|| not_assumed("the reply of STS has no valid credentials".to_owned()));
        }
        let (code, message) = errors::details(&reply);
        // Each part of a token that holds JSON starts like this.
        let reason = if message.contains("eyJ") { code } else { format!("{code} {message}") };
        let (role, status, reason) = (&self.role, reply.status, printable(reason.as_bytes()));
        Err(not_assumed(format!("cannot assume `{role}`: STS answered {status} {reason}")))
    }
}

fn not_assumed(message: String) -> AttemptOutcome {
    AttemptOutcome::failed(DeadLetterCode::FailedToAssumeRole, message)
}
