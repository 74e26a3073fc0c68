//! Keeps a node's open sinks, one for each target that an adapter serves, and decides which share connections.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_api::fields;
use bascule_api::v1::CreateServiceDestinationRequest;
use bascule_authz::epochs;
use bascule_egress::{Outbound, Security, TlsSettings};
use bascule_model::arn::Arn;
use bascule_model::connection::{Auth, Connection};
use bascule_model::shares;
use bascule_model::time::BootMillis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_routing::credentials::{self, OpenError};
use bascule_statemachine::codec::control::Epochs;
use bascule_view::{Lane, Resource, View};

use crate::adapter::{Adapters, Message, Shared, Sink, SinkSetup};
use crate::code::DeadLetterCode;
use crate::kind::{CallLimits, MaySend, TargetKind, TargetPorts};
use crate::limits::{SINK_IDLE_LIMIT_MS, SINK_SECRETS_CHECK_MS, SINKS_LIMIT_COUNT};
use crate::outcome::AttemptOutcome;
use crate::tokens::TargetTokens;
use crate::{batcher, kinds};

/// The open sinks, by the uid of their target.
pub(crate) struct Sinks {
    ports: Arc<TargetPorts>,
    adapters: Adapters,
    open: Mutex<HashMap<Uid, OpenSink>>,
}

/// A sink whose panics become outcomes.
pub(crate) struct GuardedSink {
    sink: Arc<dyn Sink>,
    limits: CallLimits,
    shared: Shared,
}

impl GuardedSink {
    pub(crate) async fn send(&self, message: Message, may_send: MaySend) -> AttemptOutcome {
        batcher::caught(|| self.sink.send(message, may_send)).await.unwrap_or_else(|defect| defect)
    }

    pub(crate) async fn check(&self) -> Result<String, AttemptOutcome> {
        batcher::guarded(&self.limits, || self.sink.check()).await?
    }
}

struct OpenSink {
    guarded: Arc<GuardedSink>,
    sources: Sources,
    /// The view and the time at which the connection's secrets could last be read. An attempt renews it.
    checked: (ControlIndex, BootMillis),
}

/// What a sink is made from.
struct Sources {
    lane: Arc<Lane>,
    connection: Arc<bascule_view::Connection>,
    destination: Option<Arc<Resource>>,
    /// The rule's role, and the epochs of its account and of the organization. They decide which role tokens it may get.
    permissions: (Option<Arn>, Epochs),
}

impl Sources {
    fn of(view: &View, kind: &dyn TargetKind, lane: &Arc<Lane>) -> Result<Self, AttemptOutcome> {
        let target = &lane.target;
        let rule = view.rule(lane.rule).ok_or(AttemptOutcome::Cancelled)?;
        let account = rule.account;
        let connection = kind.connection(view, target).and_then(|uid| view.connection_by_uid(uid));
        // Permissions rule this out too, but the secrets of an account must not depend on that alone.
        let connection = connection.filter(|connection| connection.account == account);
        let connection = connection.ok_or_else(|| AttemptOutcome::missing(&format!("`{}`", target.arn)))?;
        Ok(Self {
            lane: Arc::clone(lane),
            connection: Arc::clone(connection),
            destination: kind.destination(view, target),
            permissions: (rule.settings.role.clone(), epochs(&view.iam, [account])),
        })
    }

    /// A connection belongs to one account and holds the TLS settings, so equal versions mean that those are equal too.
    fn has_versions_of(&self, other: &Self) -> bool {
        let versions = |it: &Self| {
            (it.connection.uid, it.connection.changed_at, it.destination.as_ref().map(|it| (it.uid, it.changed_at)))
        };
        versions(self) == versions(other)
    }

    fn uses_role(&self) -> bool {
        credentials::without_secrets(&self.connection).is_none_or(|(_, it)| !it.audience.is_empty())
    }

    /// A role token names its rule, so each target that uses one has a login of its own.
    fn may_share_with(&self, other: &Self) -> bool {
        self.has_versions_of(other) && self.lane.target.calls == other.lane.target.calls && !self.uses_role()
    }

    fn is_same(&self, other: &Self) -> bool {
        // A sink keeps tokens, sessions and logins, which must not outlast the permissions that they were issued under.
        self.has_versions_of(other)
            && (self.permissions == other.permissions || !self.uses_role())
            && (Arc::ptr_eq(&self.lane, &other.lane) || self.lane.target == other.lane.target)
    }
}

impl Sinks {
    pub(crate) fn new(ports: &Arc<TargetPorts>, adapters: Adapters) -> Self {
        Self { ports: Arc::clone(ports), adapters, open: Mutex::default() }
    }

    /// Returns the target's sink as of this view, and opens it if necessary.
    pub(crate) async fn get(
        &self,
        view: &View,
        kind: &dyn TargetKind,
        lane: &Arc<Lane>,
    ) -> Result<Arc<GuardedSink>, AttemptOutcome> {
        let (sources, now) = (Sources::of(view, kind, lane)?, self.ports.clock.boot());
        let is_checked =
            |sink: &&OpenSink| sink.checked.0 >= view.index && now.since(sink.checked.1) < SINK_SECRETS_CHECK_MS;
        let usable = |sink: &OpenSink| sink.sources.is_same(&sources).then(|| Arc::clone(&sink.guarded));
        if let Some(guarded) = self.open.lock().get(&lane.uid).filter(is_checked).and_then(usable) {
            return Ok(guarded);
        }
        // Reading the secrets again notices a key that was disabled, here or at its provider.
        let connection = secrets(&self.ports, view, &sources.connection).await;
        // The lock is held while the sink opens, so that concurrent attempts share one sink and its limits.
        let mut open = self.open.lock();
        let old = open.remove(&lane.uid).filter(|old| old.sources.is_same(&sources));
        let connection = connection?;
        let guarded = match old {
            Some(old) => old.guarded,
            None => {
                let other = open.values().find(|other| other.sources.may_share_with(&sources));
                let shared = other.map(|other| other.guarded.shared.clone()).unwrap_or_default();
                Arc::new(self.create(kind, &sources, connection, shared)?)
            }
        };
        let uses = open.iter().map(|(uid, sink)| (sink.sources.connection.account, sink.checked.1, *uid));
        if open.len() >= SINKS_LIMIT_COUNT
            && let Some(oldest) = shares::to_evict(uses)
        {
            open.remove(&oldest);
        }
        open.insert(lane.uid, OpenSink { guarded: Arc::clone(&guarded), sources, checked: (view.index, now) });
        Ok(guarded)
    }

    fn create(
        &self,
        kind: &dyn TargetKind,
        sources: &Sources,
        connection: Connection,
        shared: Shared,
    ) -> Result<GuardedSink, AttemptOutcome> {
        let Sources { lane, connection: stored, destination, .. } = sources;
        let (_, adapter) = self.adapters.iter().find(|(label, _)| *label == kind.label()).ok_or_else(|| {
            AttemptOutcome::internal(format!("this build has no adapter for the target type of `{}`", lane.target.arn))
        })?;
        let destination = destination.as_ref().map(|it| fields::decode::<CreateServiceDestinationRequest>(&it.spec));
        let destination = destination.transpose().map_err(|_| {
            AttemptOutcome::internal(format!("`{}` was written by a newer version; upgrade this node", lane.target.arn))
        })?;
        let is_plaintext = match (&destination, &connection.auth) {
            (Some(destination), _) => destination.plaintext,
            (None, Auth::Aws(access)) => access.endpoint.as_ref().is_some_and(|url| url.starts_with("http://")),
            (None, _) => false,
        };
        let security = if is_plaintext { Security::Plaintext } else { tls(&self.ports.outbound, &connection)? };
        let limits = kind.call_limits(&lane.target);
        let tokens = Arc::new(TargetTokens::new(&self.ports, lane, stored, connection.auth.clone()));
        let (account, target) = (stored.account, lane.target.clone());
        let setup =
            SinkSetup { account, target, connection, destination, security, limits, tokens, shared: shared.clone() };
        let sink = catch_unwind(AssertUnwindSafe(|| adapter.open(setup))).map_err(|_| batcher::defect())??;
        Ok(GuardedSink { sink, limits, shared })
    }

    /// Closes the sinks that are idle, or whose target, destination or connection has changed.
    pub(crate) fn close_unused(&self, view: &View) {
        let now = self.ports.clock.boot();
        self.open.lock().retain(|uid, sink| {
            let is_used = Arc::strong_count(&sink.guarded) > 1 || now.since(sink.checked.1) < SINK_IDLE_LIMIT_MS;
            let current = || view.lane(*uid).and_then(|lane| Sources::of(view, kinds::of(&lane.target)?, lane).ok());
            is_used && current().is_some_and(|current| current.is_same(&sink.sources))
        });
    }
}

/// Reads a connection with its secrets. The error is the outcome of the attempt.
pub(crate) async fn secrets(
    ports: &TargetPorts,
    view: &View,
    stored: &bascule_view::Connection,
) -> Result<Connection, AttemptOutcome> {
    credentials::open(&ports.crypto, view, stored).await.map_err(|error| match error {
        OpenError::NotAuthorized => AttemptOutcome::failed(
            DeadLetterCode::NoPermissions,
            format!("connection `{}` is not authorized; update it with new credentials", stored.name),
        ),
        OpenError::Key(message) => AttemptOutcome::NoKey { message },
    })
}

/// Applies a connection's TLS settings.
pub(crate) fn tls(outbound: &Outbound, connection: &Connection) -> Result<Security, AttemptOutcome> {
    let settings = TlsSettings {
        ca_certificates: connection.tls.ca_certificates.as_deref(),
        client: connection.tls.client.as_ref().map(|(chain, key)| (chain.as_str(), key.reveal())),
        server_name: connection.tls.server_name.as_deref(),
    };
    outbound.tls(&settings).map(Security::Tls).map_err(|error| {
        let message = format!("the TLS settings of connection `{}` cannot be used: {error}", connection.name);
        AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, message)
    })
}
