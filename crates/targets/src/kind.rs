//! The traits that each target kind implements in its file under `kinds`.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;

use bascule_authz::target_authz::{DeliveryPermit, INVOKE_TARGET};
use bascule_egress::{Http, Outbound};
use bascule_model::ambient::{Clock, PortFuture};
use bascule_model::arn::{Arn, Scope};
use bascule_model::destination::PLAIN_HTTP;
use bascule_model::fault::Fault;
use bascule_model::id::DeliveryId;
use bascule_model::limits::CONCURRENT_LIMIT_CALLS;
use bascule_model::name::AccountId;
use bascule_model::target::{CallSettings, HttpParameters, Target};
use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_routing::payload_crypto::{FrameBinding, PayloadCrypto};
use bascule_routing::put::EventPublisher;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_statemachine::ports::tables::Tables;
use bascule_view::store::ViewStore;
use bascule_view::{Lane, Resource, View};

use crate::code::DeadLetterCode;
use crate::kinds::TokenCache;
use crate::log::Sink;
use crate::outcome::AttemptOutcome;
use crate::tokens::RoleTokens;

/// A kind of target. Implementations are stateless; runtime state belongs in the kind's [`Invoker`] or adapter.
pub trait TargetKind: Send + Sync {
    /// The user-facing name, such as `event bus`, listed in the error for an unknown target type.
    fn name(&self) -> &'static str;

    /// A one-word label, used as `kind` in delivery metrics and in the ARNs of kinds that have no AWS service.
    fn label(&self) -> &'static str;

    /// The feature that brought this kind. `PutTargets` refuses the kind until the cluster's level enables it, because
    /// a leader with an older build could not deliver to it.
    fn feature(&self) -> Feature;

    /// Whether its targets are resources in AWS, whose ARNs can look like those of built-in resources.
    fn is_in_aws(&self) -> bool {
        false
    }

    /// Whether the ARN's service and resource type belong to this kind. At most one kind in AWS and one other may match.
    fn owns(&self, arn: &Arn) -> bool {
        own_name(arn, self.label()).is_some()
    }

    /// Validates the resource name in the ARN.
    ///
    /// # Errors
    /// Fails if the name is invalid. `PutTargets` returns the error.
    fn check_arn(&self, _: &Arn) -> Result<(), Fault> {
        Ok(())
    }

    /// The action that the target's role or resource policy must allow. Add new actions to the catalog in the `policy`
    /// crate, or policies that use them get a warning.
    fn action(&self) -> &'static str {
        INVOKE_TARGET
    }

    /// Validates the target settings that are specific to this kind.
    ///
    /// # Errors
    /// Fails if a setting is invalid. `PutTargets` returns the error.
    fn check(&self, _: &Target) -> Result<(), Fault> {
        Ok(())
    }

    /// Returns the reason if this kind does not accept a retry policy.
    fn refuses_retry_policy(&self) -> Option<&'static str> {
        None
    }

    /// Checks that the rule can reach the target. By default, it must be in the cluster's partition and region.
    ///
    /// # Errors
    /// Fails if the rule cannot send there. `PutTargets` returns the error.
    fn check_location(&self, arn: &Arn, rule: &RuleLocation<'_>) -> Result<(), Fault> {
        rule.cluster.check_local("Arn", "The target's ARN", arn)
    }

    /// Returns why the target cannot currently be invoked. `PutTargets` shows it as a warning, but only to the owning
    /// account.
    fn obstacle(&self, _: &View, _: &Arn) -> Option<TargetObstacle> {
        None
    }

    /// Returns the target's rate limit, if it has one.
    fn rate(&self, _: &View, _: &Arn) -> Option<Rate> {
        None
    }

    /// Returns the limits on calls to the target: those of the kind, changed by the target's settings.
    fn call_limits(&self, target: &Target) -> CallLimits {
        CallLimits::SINGLE.with(&target.calls)
    }

    /// Whether the target is a resource of the cluster itself, so that delivery makes no call that could be limited.
    fn is_built_in(&self) -> bool {
        false
    }

    /// Returns the connection with which an adapter reaches the target.
    fn connection(&self, _: &View, _: &Target) -> Option<Uid> {
        None
    }

    /// Returns the target's service destination.
    fn destination(&self, _: &View, _: &Target) -> Option<Arc<Resource>> {
        None
    }

    /// Creates the node's invoker for this kind. `None` if an adapter serves the kind.
    fn invoker(&self, _: &Arc<TargetPorts>) -> Option<Box<dyn Invoker>> {
        None
    }
}

/// The limits on calls to one target from one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CallLimits {
    /// Time for one call.
    pub timeout: Duration,
    /// Calls at the same time.
    pub concurrent: usize,
    /// Events per call.
    pub batch_events: usize,
    /// Body bytes per call. A larger event is sent alone.
    pub batch_bytes: usize,
}

impl CallLimits {
    /// The limits of a kind that takes one event per call.
    pub const SINGLE: Self = Self {
        timeout: Duration::from_secs(5),
        concurrent: CONCURRENT_LIMIT_CALLS as usize,
        batch_events: 1,
        batch_bytes: usize::MAX,
    };

    /// Applies a target's settings to the limits of its kind. A batch can only get smaller.
    #[must_use]
    pub fn with(self, settings: &CallSettings) -> Self {
        let count = |count: u32| (count as usize).max(1);
        Self {
            timeout: settings.timeout_ms.map_or(self.timeout, |ms| Duration::from_millis(ms.into())),
            concurrent: settings.max_concurrent.map_or(self.concurrent, count),
            batch_events: settings.max_batch.map_or(self.batch_events, count).min(self.batch_events),
            batch_bytes: self.batch_bytes,
        }
    }

    /// The outcome of a call that took too long.
    #[must_use]
    pub fn timed_out(&self) -> AttemptOutcome {
        let message = format!("the target did not respond within {} ms", self.timeout.as_millis());
        AttemptOutcome::failed(DeadLetterCode::Timeout, message)
    }
}

/// Extracts NAME from `arn:aws:bascule:REGION:ACCOUNT:target/LABEL/NAME`. Target kinds without an AWS equivalent use
/// this ARN format.
#[must_use]
pub fn own_name<'a>(arn: &'a Arn, label: &str) -> Option<&'a str> {
    let (kind, name) = arn.resource_of("bascule", "target")?.split_once('/')?;
    (kind == label && !name.is_empty()).then_some(name)
}

/// Calls the targets of one kind, for all groups of a node. It may keep connections and tokens.
pub trait Invoker: Send + Sync {
    /// Makes one attempt. Retries are handled by `delivery`.
    fn call<'a>(&'a self, target: &'a Target, invocation: Invocation<'a>) -> PortFuture<'a, AttemptOutcome>;

    /// Contacts the target without sending an event. `Ok` is a sentence that says exactly what was checked.
    fn check<'a>(&'a self, _: &'a View, _: &'a Arc<Lane>) -> PortFuture<'a, Result<String, AttemptOutcome>> {
        Box::pin(std::future::ready(Err(AttemptOutcome::postponed("only an event can test it"))))
    }

    /// Drops state for deleted resources. Called every few seconds.
    fn forget_deleted(&self, _: &View) {}
}

/// The location of the rule that a target is added to.
#[derive(Debug, Clone, Copy)]
pub struct RuleLocation<'a> {
    /// The cluster's partition and region.
    pub cluster: &'a Scope,
    /// The account of the rule's bus.
    pub account: Option<AccountId>,
    /// The name of the bus.
    pub bus: &'a str,
}

/// Why a target cannot be called yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TargetObstacle {
    /// The target does not exist. Holds its capitalized type and name, such as ``Queue `orders` ``.
    Missing(String),
    /// The target exists but is inactive.
    Inactive {
        /// The reason, as a sentence without the final period.
        why: String,
        /// The fix, phrased to follow the word "until".
        until: &'static str,
    },
}

/// A target's rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    /// The rate-limited resource. All targets that use it share the limit.
    pub of: Uid,
    /// Maximum calls per second; at least 1.
    pub per_second: u32,
}

/// The event and context of one delivery attempt.
pub struct Invocation<'a> {
    /// The group whose leader delivers.
    pub group: GroupId,
    /// The leader's term.
    pub term: u64,
    /// The target.
    pub target: Uid,
    /// The permit for that target.
    pub permit: DeliveryPermit,
    /// The event's sequence number in its group. `None` for a test event, which no group stores.
    pub sequence: Option<Sequence>,
    /// The view that authorized the delivery.
    pub view: Arc<View>,
    /// The delivery id. It is the same for every attempt, so that targets can deduplicate.
    pub delivery: DeliveryId,
    /// The associated data with which the event was encrypted.
    pub binding: FrameBinding,
    /// How many buses the event was on before.
    pub hops: u32,
    /// The event before the input transformation.
    pub event: Bytes,
    /// The JSON body to send, and its trace header.
    pub payload: Payload,
    /// The target's HTTP parameters, with values taken from the event.
    pub http: &'a HttpParameters,
    /// Asked after the wait for a call slot. If it returns false, nothing is sent.
    pub may_send: &'a MaySend,
    /// Receives the status of a webhook's response.
    pub http_status: &'a OnceLock<u16>,
    /// Set if the caller needs the answer of a webhook or function.
    pub answer: Option<AnswerSlot>,
}

/// Receives the body of a successful answer. It stays empty if that body is incomplete.
pub type AnswerSlot = Arc<OnceLock<Bytes>>;

/// Says whether an attempt may still call its target.
pub type MaySend = Arc<dyn Fn() -> bool + Send + Sync>;

/// The node services available to target kinds.
pub struct TargetPorts {
    /// The node's local tables.
    pub tables: Arc<dyn Tables>,
    /// Proposes commands to the Raft groups.
    pub propose: Arc<dyn Propose>,
    /// Sends queries to group leaders.
    pub leaders: Arc<dyn LeaderQueries>,
    /// Encrypts payloads for storage.
    pub crypto: Arc<PayloadCrypto>,
    /// Puts events on buses.
    pub put: Arc<EventPublisher>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// The HTTPS client that enforces the egress policy. Target kinds must not open their own connections.
    pub http: Http,
    /// The client for `http://` URLs, which reaches only the ranges of `delivery.allow_http`.
    pub plain_http: Http,
    /// Opens other connections under the same policy.
    pub outbound: Outbound,
    /// The current view.
    pub view_store: Arc<ViewStore>,
    /// The OAuth tokens of connections.
    pub oauth: TokenCache,
    /// Issues the tokens of roles, if this node can.
    pub role_tokens: Option<Arc<dyn RoleTokens>>,
    /// Where log groups are written.
    pub log: Arc<dyn Sink>,
}

impl TargetPorts {
    /// Returns the node's client for a URL's scheme.
    pub(crate) fn http_for(&self, url: &str, account: AccountId) -> Http {
        if url.starts_with(PLAIN_HTTP) { &self.plain_http } else { &self.http }.for_account(account)
    }
}
