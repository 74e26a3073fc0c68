//! Derives the actions, resources and condition keys to authorize from a request.
//!
//! In: an unvalidated request and the caller's context. For an update also a view, which only [`updates`] reads.
//! Out: the permissions that the request needs, at least one.
//! Never: rejecting a request, or letting a name widen access. A malformed name becomes the
//! resource `*`, which only `*` in a policy matches. A `*` within a name is literal.
//!
//! Invalid requests are authorized too, so that unauthorized callers learn nothing from validation errors. All
//! spellings of a resource map to one ARN, so that a denial cannot be bypassed.

pub mod archives;
mod aws_forms;
pub mod bus_log;
pub mod bus_log_deliveries;
pub mod connection_users;
mod during_call;
pub mod encryption_keys;
mod flow;
pub mod key_aliases;
pub mod limits;
pub mod literals;
pub mod log_deliveries;
pub mod metrics;
pub mod operation;
pub mod organizations;
pub mod replays;
mod request_scope;
pub mod resources;
pub mod rules;
pub mod schedules;
pub mod sent_events;
pub mod tags;
pub mod target_use;
pub mod universal_targets;
pub mod updates;

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_api::fields::Fields;
use bascule_authz::Requirement;
use bascule_model::limits::TAGS_LIMIT_COUNT;

use crate::operation::{AnyMessage, Operation, OperationRequest};

use flow::Flow;
use updates::Update;

pub use request_scope::{NamedResource, RequestScope, ResourceLookup};

/// A request that declares the permissions it needs. The request stack accepts no other requests.
///
/// `F` is the `Handlers` type of the request's feature. Without it, only this crate could implement the trait.
pub trait RequiresPermissions<F>: OperationRequest {
    /// Returns the request's main resource.
    fn resource(&self, request_scope: &RequestScope) -> NamedResource;

    /// Returns the permissions that follow from the request alone.
    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        Accesses::one(Access::of(Self::OPERATION, self.resource(request_scope)))
    }
}

/// A request on an open stream, which names an action but no resource.
pub trait StreamPermissions<F>: RequiresPermissions<F> {
    /// Returns the permission needed on the resource that the stream was opened for.
    fn later(&self, opened_on: &NamedResource) -> Access;
}

/// Returns what a request declares, together with the effects of its operation, which no feature can leave out.
pub fn required<F, Q: RequiresPermissions<F>>(request: &Q, request_scope: &RequestScope) -> Accesses {
    request.accesses(request_scope).with_effects(Q::OPERATION, request)
}

/// Implements [`RequiresPermissions`] for the requests of a feature's operations. Its `Handlers` must be in scope.
///
/// The first line names the request, its [`RequestScope`], and the [`Access`] for the operation's action on the main
/// resource. A row gives that resource, and after `=>` the [`Accesses`] if that one access is not all.
#[macro_export]
macro_rules! requires_permission {
    (@one $operation:ident |$request:ident, $scope:ident, $access:ident| [$resource:expr $(=> $all:expr)?]) => {
        #[allow(unused_variables, reason = "few rows need all three")]
        impl $crate::RequiresPermissions<Handlers> for $crate::operation::requests::$operation {
            fn resource(&self, $scope: &$crate::RequestScope) -> $crate::NamedResource {
                let $request = self;
                $resource
            }

            $(fn accesses(&self, $scope: &$crate::RequestScope) -> $crate::Accesses {
                let ($request, operation) = (self, $crate::operation::Operation::$operation);
                let $access = $crate::Access::of(operation, self.resource($scope));
                $all
            })?
        }
    };
    (@each $($operation:ident)+, |$request:ident, $scope:ident, $access:ident| $row:tt) => {
        $($crate::requires_permission!(@one $operation |$request, $scope, $access| $row);)+
    };
    (|$request:ident, $scope:ident, $access:ident| $($($operation:ident)|+: $resource:expr $(=> $all:expr)?;)+) => {
        $($crate::requires_permission!(@each $($operation)+, |$request, $scope, $access| [$resource $(=> $all)?]);)+
    };
}

/// The permissions that one request needs.
#[derive(Debug, Clone)]
pub struct Accesses {
    /// Always present, so that an empty list can never allow a request.
    pub first: Arc<Access>,
    /// Entries of a batch that need the same permission share it.
    more: Vec<Arc<Access>>,
    /// The request, if `ingress::stack::aws_reference` reads it.
    pub request: Option<Box<Fields>>,
    /// What a denial refuses.
    pub denial_scope: DenialScope,
    /// Set if further permissions depend on the stored resource.
    pub update: Option<Box<Update>>,
    /// Set if the operation can change where events go.
    pub flow: Option<Box<Flow>>,
}

/// The effect of a denied permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DenialScope {
    /// The whole request is denied.
    WholeRequest,
    /// Only the entry at the same position is denied.
    PerEntry,
    /// No permission is needed: every authenticated caller is allowed, regardless of policies.
    Nothing,
}

impl Accesses {
    /// Only this permission.
    pub fn one(first: Access) -> Self {
        Self {
            first: Arc::new(first),
            more: Vec::new(),
            request: None,
            denial_scope: DenialScope::WholeRequest,
            update: None,
            flow: None,
        }
    }

    fn with_effects(self, operation: Operation, request: &dyn AnyMessage) -> Self {
        let fields = aws_forms::reads_request(operation).then(|| Box::new(request.to_fields()));
        Self { request: fields, flow: Flow::of(operation, request), ..self }
    }

    /// Also needs what follows from the stored resource.
    pub fn updating(mut self, update: Option<Update>) -> Self {
        self.update = update.map(Box::new);
        self
    }

    /// Also needs these permissions.
    pub fn and(mut self, more: impl IntoIterator<Item = Access>) -> Self {
        self.more.extend(more.into_iter().map(Arc::new));
        self
    }

    /// Adds the last permission once more.
    pub fn and_again(mut self) -> Self {
        self.more.push(Arc::clone(self.more.last().unwrap_or(&self.first)));
        self
    }

    /// A denial refuses only the entry at the same position.
    pub const fn per_entry(mut self) -> Self {
        self.denial_scope = DenialScope::PerEntry;
        self
    }

    /// For an operation that no policy can allow or deny.
    pub const fn free(mut self) -> Self {
        self.denial_scope = DenialScope::Nothing;
        self
    }

    /// Iterates over all permissions in order.
    pub fn iter(&self) -> impl Iterator<Item = &Access> {
        std::iter::once(&self.first).chain(&self.more).map(Arc::as_ref)
    }
}

/// One action on one resource, to be authorized.
#[derive(Debug, Clone)]
pub struct Access {
    /// For example `events:PutRule`.
    pub action: &'static str,
    /// What the action is performed on.
    pub resource: NamedResource,
    /// Tags that the request would set.
    pub tags: Vec<(String, String)>,
    /// Other condition keys. A key listed twice cannot be evaluated, which never grants more access.
    pub keys: Vec<(&'static str, ConditionKeyValue)>,
    /// Whether it needs an `Allow`, or only must not be denied.
    pub requirement: Requirement,
}

/// The value of a condition key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConditionKeyValue {
    /// A single string.
    Text(String),
    /// A list of strings. An empty list counts as a missing key.
    Texts(Vec<String>),
    /// `true` or `false`.
    Bool(bool),
}

impl ConditionKeyValue {
    /// Returns the strings of a list value, or an empty slice for other values.
    pub fn texts(&self) -> &[String] {
        match self {
            Self::Texts(texts) => texts,
            Self::Text(_) | Self::Bool(_) => &[],
        }
    }
}

impl Access {
    /// The operation's own action.
    pub fn of(operation: Operation, resource: NamedResource) -> Self {
        Self::to(operation.action(), resource)
    }

    /// An action that needs an `Allow`, without condition keys.
    pub fn to(action: &'static str, resource: NamedResource) -> Self {
        Self { action, resource, tags: Vec::new(), keys: Vec::new(), requirement: Requirement::Allow }
    }

    /// Replaces the requirement.
    pub const fn requiring(mut self, requirement: Requirement) -> Self {
        self.requirement = requirement;
        self
    }

    /// Adds a condition key.
    pub fn with(mut self, key: &'static str, given: ConditionKeyValue) -> Self {
        self.keys.push((key, given));
        self
    }

    /// Adds a condition key with one string.
    pub fn with_text(self, key: &'static str, text: &str) -> Self {
        self.with(key, ConditionKeyValue::Text(text.to_owned()))
    }

    /// Returns the tagging permission needed to create a resource with tags.
    pub fn tagging(action: &'static str, resource: &NamedResource, tags: &BTreeMap<String, String>) -> Option<Self> {
        (!tags.is_empty()).then(|| Self::to(action, resource.clone()).with_tags(tags))
    }

    /// Returns the `sqs:SendMessage` permission needed to use a queue in the caller's account as a dead-letter queue. A
    /// queue in another account must instead allow the service in its own policy, and only a `Deny` refuses it.
    pub fn send_to_queue(arn: &str, request_scope: &RequestScope) -> Option<Self> {
        let queue = request_scope.queue(arn);
        let requirement = if request_scope.is_own(&queue) { Requirement::Allow } else { Requirement::NoCallerDeny };
        (queue != request_scope.everything()).then(|| Self::to("sqs:SendMessage", queue).requiring(requirement))
    }

    /// Adds the request's tags. The list is truncated just above the tag limit, since validation rejects it anyway.
    pub fn with_tags(mut self, tags: &BTreeMap<String, String>) -> Self {
        let some = tags.iter().take(TAGS_LIMIT_COUNT + 1);
        self.tags = some.map(|(key, value)| (key.clone(), value.clone())).collect();
        self
    }
}
