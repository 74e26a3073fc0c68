//! Bundles the services that request handlers depend on.

use std::sync::Arc;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::PolicyWarning;
use bascule_authz::analysis::AccountAnalysis;
use bascule_authz::plain_text::PlainOutput;
use bascule_keyring::mac::HandleKeys;
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::session::SessionKeys;
use bascule_model::ambient::{Clock, PortFuture, Spawn};
use bascule_model::fault::Fault;
use bascule_model::name::AccountId;
use bascule_model::uid::ControlIndex;
use bascule_ports::cluster::Cluster as Nodes;
use bascule_routing::payload_crypto::PayloadCrypto;
use bascule_routing::put::EventPublisher;
use bascule_statemachine::codec::control::schedules::SCHEDULE_KIND;
use bascule_statemachine::codec::control::{Command, Kind};
use bascule_statemachine::control::reply::{CommandSuccess, Outcome};
use bascule_statemachine::control::topology::Cluster;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::propose::{ControlChange, Propose, ProposeError};
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_targets::probe::TargetProbe;
use bascule_targets::role_tokens::TokenIssuer;
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::audit_logs::AuditLogs;
use crate::cert_expiry::ExpiryTracker;
use crate::key_status::KeyStatus;
use crate::limits::CONFLICTS_LIMIT_COUNT;
use crate::logins::ConsoleLinks;
use crate::policy_review::PolicyReview;
use crate::ports::backups::Backups;
use crate::ports::history::EventHistory;
use crate::ports::metrics::MetricSource;
use crate::ports::recent_events::RecentEvents;
use crate::ports::region_status::RegionStatus;
use crate::ports::role_certificates::RoleCertificates;
use crate::stack::Authorized;
use crate::{errors, routes};

/// The services and ports available to handlers.
#[derive(Clone)]
pub struct Services {
    /// All features of the API.
    pub features: &'static [routes::Feature],
    /// Provides the current view.
    pub view_store: Arc<ViewStore>,
    /// Publishes events.
    pub put: Arc<EventPublisher>,
    /// Encrypts and decrypts payloads.
    pub crypto: Arc<PayloadCrypto>,
    /// Proposes commands to the Raft groups.
    pub propose: Arc<dyn Propose>,
    /// Sends queries to group leaders.
    pub leaders: Arc<dyn LeaderQueries>,
    /// Asks all nodes about what they keep outside the Raft groups.
    pub node_queries: Arc<dyn bascule_ports::node_queries::NodeQueries>,
    /// Keys that sign receipt handles and page tokens.
    pub handles: Arc<HandleKeys>,
    /// Keys that encrypt session tokens.
    pub sessions: Arc<SessionKeys>,
    /// Reads the audit logs of all nodes.
    pub audit_logs: Arc<AuditLogs>,
    /// The source of the keys that sign the heads of audit logs.
    pub root_keys: Arc<RootKeys>,
    /// Issues role tokens, if the node has the setting for it.
    pub token_issuer: Option<Arc<TokenIssuer>>,
    /// The links to this node's console, if it has one.
    pub console_links: Option<Arc<ConsoleLinks>>,
    /// Creates backups.
    pub backups: Arc<dyn Backups>,
    /// Signs role certificates.
    pub role_certificates: Arc<dyn RoleCertificates>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Starts tasks.
    pub spawn: Arc<dyn Spawn>,
    /// Tests and checks targets.
    pub probe: Arc<dyn TargetProbe>,
    /// Reports the status of nodes and groups.
    pub nodes: Arc<dyn Nodes>,
    /// Supplies the events that patterns are tried on.
    pub recent_events: Arc<dyn RecentEvents>,
    /// Reports the status of links between regions.
    pub regions: Arc<dyn RegionStatus>,
    /// Explains and searches recent events.
    pub history: Arc<dyn EventHistory>,
    /// Keeps the metrics of accounts, buses and rules.
    pub metrics: Arc<dyn MetricSource>,
    /// Describes this node's root key and CAs.
    pub key_status: Arc<KeyStatus>,
    /// Tracks certificates that expire soon.
    pub expiring_certs: Arc<ExpiryTracker>,
    /// Only the emulator has one. It accepts targets in AWS that no connection reaches, and records their events.
    pub recorder: Option<Arc<bascule_targets::recorder::Recorder>>,
    /// The accounts whose connections may use this node's AWS credentials.
    pub lend_aws_credentials: Arc<[AccountId]>,
    /// Where webhooks may be called without TLS.
    pub plain_http: bascule_targets::plain_http::PlainHttp,
    /// Where this node can write delivery logs.
    pub log_outputs: LogOutputs,
}

/// The destinations of delivery logs that a node's operator has set up.
#[derive(Debug, Clone, Copy, Default)]
pub struct LogOutputs {
    /// Where it would write the lines for a missing log group.
    pub lines: PlainOutput,
    /// Whether it has a file for them.
    pub has_file: bool,
    /// Whether it exports logs to a collector.
    pub has_otlp: bool,
}

/// Options common to all write requests.
#[derive(Debug, Clone, Default)]
pub struct WriteOptions {
    /// Idempotency key: requests with the same id within a day are applied once. May be empty.
    pub request_id: String,
    /// Whether this is a dry run.
    pub validate_only: bool,
    /// If nonzero, the change is rejected unless the resource was last modified at this control index.
    pub if_changed_at: u64,
}

/// The result of a change. After a dry run, `view` does not include the change.
pub struct ChangeResult {
    /// What apply replied.
    pub done: CommandSuccess,
    /// The position of the change in the control group's log.
    pub index: ControlIndex,
    /// The view after the change.
    pub view: Arc<View>,
    /// Warnings about the stored policy.
    pub warnings: Vec<PolicyWarning>,
}

impl Services {
    /// Returns a view that includes everything committed before the call, or the local view if `allow_stale` is set.
    pub async fn view(&self, allow_stale: bool) -> Result<Arc<View>, Refusal> {
        if allow_stale {
            return Ok(self.view_store.current());
        }
        let index = self.leaders.barrier().await.map_err(|error| errors::query_error(&error))?;
        self.view_store.reached(index).await.ok_or_else(errors::stale)
    }

    /// The cluster of a view.
    pub fn cluster(view: &View) -> Result<&Cluster, Refusal> {
        let missing = || Refusal::new(Reason::NoLeader, "the cluster is not initialized");
        view.cluster.as_deref().ok_or_else(missing)
    }

    /// Proposes a change and waits until the local view includes it. A dry run only validates it against the current
    /// state.
    ///
    /// `content` distinguishes a retry from a different request with the same id. If it is all zeros, the command
    /// itself is compared.
    pub fn change<'a>(
        &'a self,
        permit: &'a Authorized,
        write_options: WriteOptions,
        content: [u8; 16],
        kind: Kind,
    ) -> PortFuture<'a, Result<ChangeResult, Refusal>> {
        // Boxed, because each crate that awaits an `async fn` compiles it again.
        Box::pin(self.propose_change(permit, write_options, content, kind))
    }

    async fn propose_change(
        &self,
        permit: &Authorized,
        write_options: WriteOptions,
        content: [u8; 16],
        kind: Kind,
    ) -> Result<ChangeResult, Refusal> {
        let content = if content == [0; 16] { bytes::Bytes::new() } else { bytes::Bytes::copy_from_slice(&content) };
        self.check_quota(permit.account(), &kind, write_options.validate_only)?;
        let mut command = Command {
            account: permit.account().number(),
            request_id: write_options.request_id,
            content,
            if_changed_at: write_options.if_changed_at,
            epochs: Some(permit.epochs()),
            kind: Some(kind),
        };
        let mut refused = 0;
        let reply = loop {
            self.check_public_access(permit, &command).await?;
            let change = ControlChange { command: command.clone(), record: bytes::Bytes::new(), only_in_term: None };
            let reply = match write_options.validate_only {
                true => self.propose.dry_run(change).await,
                false => self.propose.control(change).await,
            };
            let reply = reply.map_err(|error| errors::proposal_error(&error))?;
            let Outcome::Refused(Fault::Conflict { index }) = reply.outcome else { break reply };
            refused += 1;
            if refused == CONFLICTS_LIMIT_COUNT {
                let message = "the policies that apply to this request keep changing: nothing was written, try again";
                return Err(Refusal::new(Reason::ConcurrentModification, message));
            }
            // Policies or the rule changed after authorization, so authorize again.
            command.epochs = Some(permit.epochs_after(index).await?);
        };
        let done = match reply.outcome {
            Outcome::Done(done) => done,
            Outcome::Refused(fault) => return Err(errors::fault(fault)),
            Outcome::Dropped => {
                return Err(Refusal::new(Reason::NoLeader, "the leader changed: nothing was written, try again"));
            }
        };
        let warnings = match &command.kind {
            Some(kind) => Box::pin(self.policy_review(permit, self.view_store.current())?.warnings(kind)).await,
            None => Vec::new(),
        };
        if write_options.validate_only {
            let view = self.view_store.current();
            return Ok(ChangeResult { done, index: view.index, warnings, view });
        }
        // The change is committed even if the local view does not catch up. The caller can pass the index to later
        // reads.
        let view = self.view_store.reached(reply.index).await.unwrap_or_else(|| self.view_store.current());
        Ok(ChangeResult { done, index: reply.index, warnings, view })
    }

    /// Refuses a schedule or a version of a schema that would grow an account at its quota.
    fn check_quota(&self, account: AccountId, kind: &Kind, validate_only: bool) -> Result<(), Refusal> {
        let (Kind::PutResource(put), view) = (kind, self.view_store.current()) else { return Ok(()) };
        let bytes = match put.kind.as_str() {
            SCHEDULE_KIND => {
                let old = view.schedule(account, &put.name).map_or(0, |old| old.size_bytes());
                ((put.name.len() + put.spec.len()) as u64).saturating_sub(old)
            }
            _ => put.version.len() as u64,
        };
        if bytes == 0 || !view.has(Feature::ReceiversOwnDeliveries) {
            return Ok(());
        }
        let stored = self.put.quotas().store_definition(&view, account, if validate_only { 0 } else { bytes });
        stored.map_err(|exceeded| errors::write_error(&exceeded.into()))
    }

    /// Prepares the analysis of the account that a call operates in.
    pub fn policy_review(&self, permit: &Authorized, view: Arc<View>) -> Result<PolicyReview<'_>, Refusal> {
        let scope = Self::cluster(&view)?.scope.of_account(permit.account());
        Ok(PolicyReview { account: AccountAnalysis { view, scope, now: self.clock.wall() }, spawn: &*self.spawn })
    }

    /// Enforces the account's block on public access. Call it before each proposal, after taking the command's epochs.
    pub async fn check_public_access(&self, permit: &Authorized, command: &Command) -> Result<(), Refusal> {
        let Some(kind) = &command.kind else { return Ok(()) };
        Box::pin(self.policy_review(permit, self.view_store.current())?.enforce(kind)).await
    }

    /// Fails with FEATURE_NOT_READY while the cluster's level does not enable the feature.
    pub fn require_feature(view: &View, feature: Feature) -> Result<(), Refusal> {
        let (level, needed) = (Self::cluster(view)?.level, feature.level());
        if level >= needed {
            return Ok(());
        }
        Err(errors::proposal_error(&ProposeError::FeatureNotReady { level, needed, older: Vec::new() }))
    }
}
