//! Derives the actions, resources and condition keys to authorize from a request.
//!
//! In: an unvalidated request and the caller's context.
//! Out: the permissions that the request needs, at least one.
//! Never: rejecting a request, reading cluster state, or letting a name widen access. A malformed name becomes the
//! resource `*`, which only `*` in a policy matches. A `*` within a name is literal.
//!
//! Invalid requests are authorized too, so that unauthorized callers learn nothing from validation errors. All
//! spellings of a resource map to one ARN, so that a denial cannot be bypassed.

mod asking;
mod connections;
mod events;
mod iam;
mod literals;
mod operators;
mod organizations;
mod queues;
pub(crate) mod resources;
mod rules;
mod sessions;
mod tags;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bascule_model::limits::TAGS_LIMIT_COUNT;

use crate::operation::Operation;

pub use asking::{Asking, Named, Standing};
pub use queues::Settles;
pub(in crate::stack) use rules::passing;

/// A request that declares the permissions it needs. The middleware stack accepts no other requests.
pub trait Asks {
    /// The request's operation.
    const OPERATION: Operation;

    /// Returns the request's main resource.
    fn resource(&self, asking: &Asking) -> Named;

    /// Returns all permissions that the request needs.
    fn accesses(&self, asking: &Asking) -> Accesses {
        Accesses::one(Access::of(Self::OPERATION, self.resource(asking)))
    }
}

/// Implements `Asks` for requests that need one action on one resource and supply no condition keys.
macro_rules! asks {
    ($($message:ident $operation:ident |$request:ident, $asking:ident| $resource:expr;)+) => {
        $(impl $crate::stack::access::Asks for $message {
            const OPERATION: $crate::operation::Operation = $crate::operation::Operation::$operation;

            fn resource(
                &self,
                $asking: &$crate::stack::access::Asking,
            ) -> $crate::stack::access::Named {
                let $request = self;
                $resource
            }
        })+
    };
}
pub(in crate::stack::access) use asks;

/// The permissions that one request needs.
#[derive(Debug, Clone)]
pub struct Accesses {
    /// Always present, so that an empty list can never allow a request.
    pub(in crate::stack) first: Access,
    pub(in crate::stack) more: Vec<Access>,
    pub(in crate::stack) judged: Judged,
}

/// The effect of a denied permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Judged {
    /// The whole request is denied.
    Together,
    /// Only the entry at the same position is denied.
    EachByItself,
    /// None: every authenticated caller is allowed, regardless of policies.
    Nothing,
}

impl Accesses {
    fn one(first: Access) -> Self {
        Self { first, more: Vec::new(), judged: Judged::Together }
    }

    fn and(mut self, more: impl IntoIterator<Item = Access>) -> Self {
        self.more.extend(more);
        self
    }

    const fn each_by_itself(mut self) -> Self {
        self.judged = Judged::EachByItself;
        self
    }

    /// For an operation that no policy can allow or deny.
    const fn free(mut self) -> Self {
        self.judged = Judged::Nothing;
        self
    }

    /// Iterates over all permissions in order.
    pub(in crate::stack) fn iter(&self) -> impl Iterator<Item = &Access> {
        std::iter::once(&self.first).chain(&self.more)
    }
}

/// One action on one resource, to be authorized.
#[derive(Debug, Clone)]
pub struct Access {
    /// For example `events:PutRule`.
    pub(in crate::stack) action: &'static str,
    pub(in crate::stack) resource: Named,
    /// Tags that the request would set.
    pub(in crate::stack) tags: Vec<(String, String)>,
    /// Other condition keys. A key listed twice cannot be evaluated, which never grants more access.
    pub(in crate::stack) keys: Vec<(&'static str, Given)>,
}

/// The value of a condition key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Given {
    /// A single string.
    Text(String),
    /// A list of strings. An empty list counts as a missing key.
    Texts(Vec<String>),
    /// `true` or `false`.
    Bool(bool),
}

impl Given {
    /// Returns the strings of a list value, or an empty slice for other values.
    pub(in crate::stack) fn texts(&self) -> &[String] {
        match self {
            Self::Texts(texts) => texts,
            Self::Text(_) | Self::Bool(_) => &[],
        }
    }
}

impl Access {
    fn of(operation: Operation, resource: Named) -> Self {
        Self::to(operation.action(), resource)
    }

    fn to(action: &'static str, resource: Named) -> Self {
        Self { action, resource, tags: Vec::new(), keys: Vec::new() }
    }

    fn with(mut self, key: &'static str, given: Given) -> Self {
        self.keys.push((key, given));
        self
    }

    fn with_text(self, key: &'static str, text: &str) -> Self {
        self.with(key, Given::Text(text.to_owned()))
    }

    /// Returns the tagging permission needed to create a resource with tags.
    fn tagging(action: &'static str, resource: &Named, tags: &BTreeMap<String, String>) -> Option<Self> {
        (!tags.is_empty()).then(|| Self::to(action, resource.clone()).with_tags(tags))
    }

    /// Returns the `sqs:SendMessage` permission needed to use a queue in the caller's account as a dead-letter queue. A
    /// queue in another account must instead allow the service in its own policy.
    fn laying(arn: &str, asking: &Asking) -> Option<Self> {
        let queue = asking.queue(arn);
        (!arn.is_empty() && asking.is_own(&queue)).then(|| Self::to("sqs:SendMessage", queue))
    }

    /// Adds the request's tags. The list is truncated just above the tag limit, since validation rejects it anyway.
    fn with_tags(mut self, tags: &BTreeMap<String, String>) -> Self {
        let some = tags.iter().take(TAGS_LIMIT_COUNT + 1);
        self.tags = some.map(|(key, value)| (key.clone(), value.clone())).collect();
        self
    }
}
