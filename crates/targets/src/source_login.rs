//! Prepares the login of a pipe at its source, as `sinks` does for a target.

use std::sync::Arc;
use std::time::Duration;

use bascule_authz::epochs;
use bascule_authz::target_authz::connection_of;
use bascule_egress::Security;
use bascule_model::connection::{Auth, Connection};
use bascule_model::uid::{ControlIndex, Uid};
use bascule_routing::credentials;
use bascule_statemachine::codec::control::Epochs;
use bascule_view::{Lane, View};

use crate::adapter::{Shared, SinkSetup};
use crate::kind::{CallLimits, TargetPorts};
use crate::outcome::AttemptOutcome;
use crate::sinks;
use crate::tokens::TargetTokens;

/// The time for one call to a source, without its wait for records.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

/// What a login is made from. An open source must be closed when this changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginVersion {
    connection: (Uid, ControlIndex),
    /// Set if the login is a token of the role, which must not outlast the permissions that it was issued under.
    permissions: Option<Epochs>,
}

/// The connection of a source, with its secrets.
pub struct SourceLogin {
    /// Its version.
    pub version: LoginVersion,
    ports: Arc<TargetPorts>,
    lane: Arc<Lane>,
    stored: Arc<bascule_view::Connection>,
    connection: Connection,
}

impl SourceLogin {
    pub(crate) async fn read(ports: &Arc<TargetPorts>, view: &View, lane: &Arc<Lane>) -> Result<Self, AttemptOutcome> {
        let account = view.rule(lane.rule).ok_or(AttemptOutcome::Cancelled)?.account;
        // Permissions rule this out too, but the secrets of an account must not depend on that alone.
        let stored = connection_of(view, &lane.target.arn, lane.target.route).filter(|it| it.account == account);
        let stored = stored.ok_or_else(|| AttemptOutcome::missing("the connection of the source"))?;
        let uses_role = credentials::without_secrets(stored).is_none_or(|(_, it)| !it.audience.is_empty());
        let permissions = uses_role.then(|| epochs(&view.iam, [account]));
        Ok(Self {
            version: LoginVersion { connection: (stored.uid, stored.changed_at), permissions },
            ports: Arc::clone(ports),
            lane: Arc::clone(lane),
            stored: Arc::clone(stored),
            connection: sinks::secrets(ports, view, stored).await?,
        })
    }

    /// Returns what an adapter needs. A queue in AWS has TLS unless its connection names an `http://` endpoint.
    ///
    /// # Errors
    /// Fails if the TLS settings cannot be used.
    pub fn into_setup(self, plaintext: bool) -> Result<SinkSetup, AttemptOutcome> {
        let Self { ports, lane, stored, connection, .. } = self;
        let is_plaintext = match &connection.auth {
            Auth::Aws(access) if lane.target.route.connection().is_some() => {
                access.endpoint.as_ref().is_some_and(|url| url.starts_with("http://"))
            }
            _ => plaintext,
        };
        Ok(SinkSetup {
            account: stored.account,
            target: lane.target.clone(),
            destination: None,
            security: if is_plaintext { Security::Plaintext } else { sinks::tls(&ports.outbound, &connection)? },
            limits: CallLimits { timeout: SOURCE_TIMEOUT, ..CallLimits::SINGLE },
            tokens: Arc::new(TargetTokens::new(&ports, &lane, &stored, connection.auth.clone())),
            connection,
            shared: Shared::default(),
        })
    }
}
