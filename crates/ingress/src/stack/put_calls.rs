//! Admits puts, and counts PutEvents calls for their caller's account, also those that a stage refuses before the handler.

use std::any::Any;
use std::sync::{Arc, Weak};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{PutEventsRequest, PutEventsResponse, PutPartnerEventsRequest, SendMessageRequest};
use bascule_model::name::AccountId;
use bascule_permissions::operation::{AnyMessage, Operation};
use bascule_routing::put::Lag;

use crate::errors;
use crate::ports::metrics::PutCall;
use crate::services::Services;
use crate::stack::admission::{self, AdmittedPut};
use crate::stack::{Authenticated, Authorized, Stack};

/// No valid put has more entries. This caps what an oversized one takes from its account's rate.
const CHARGED_LIMIT_ENTRIES: usize = 20;

impl Stack {
    /// Sets where puts are counted, and whose lag slows them down. Only the first call has an effect.
    pub(crate) fn observe_puts(&self, services: &Services) {
        self.metrics.get_or_init(|| Arc::clone(&services.metrics));
        self.publisher.get_or_init(|| Arc::downgrade(&services.put));
    }

    /// Admits a put. Returns `None` for another operation, and for a caller without an account, who is denied next.
    pub(super) fn admit_put(
        &self,
        operation: Operation,
        authenticated: &Authenticated,
        request: &dyn AnyMessage,
    ) -> Result<Option<AdmittedPut<'_>>, Refusal> {
        if !admission::is_put(operation) {
            return Ok(None);
        }
        let account = authenticated.principal().account(&self.authority.view().iam);
        let admitted = account.map(|account| self.admission.admit(account, request.size_bytes())).transpose();
        admitted.inspect_err(|_| self.authority.note_caller(authenticated))
    }

    /// Counts the events of a put against its caller's quota. Denied entries take nothing from it.
    pub(super) fn check_put_rate(&self, permit: &Authorized, request: &dyn Any) -> Result<(), Refusal> {
        let entries = (request.downcast_ref::<PutEventsRequest>().map(|put| (put.entries.len(), put.validate_only)))
            .or_else(|| {
                request.downcast_ref::<PutPartnerEventsRequest>().map(|put| (put.entries.len(), put.validate_only))
            })
            .or_else(|| request.downcast_ref::<SendMessageRequest>().map(|put| (put.entries.len(), put.validate_only)));
        let events = match entries {
            // Resolving an attempt stores no event, but writes to every group.
            Some((_, true)) => request.downcast_ref::<PutEventsRequest>().is_some_and(|put| put.resolve).into(),
            Some((count, false)) => {
                (0..count.min(CHARGED_LIMIT_ENTRIES)).filter(|at| permit.denial(*at).is_none()).count()
            }
            // A batch of log events counts once.
            None => 1,
        };
        if events == 0 { Ok(()) } else { self.check_account_rate(permit.caller_account(), events as u32) }
    }

    /// Counts events against an account's quota.
    ///
    /// # Errors
    /// Fails with [`Reason::Throttled`] if they exceed it.
    pub fn check_account_rate(&self, account: AccountId, events: u32) -> Result<(), Refusal> {
        let Some(publisher) = self.publisher.get().and_then(Weak::upgrade) else { return Ok(()) };
        let taken = publisher.quotas().put(&self.authority.view(), account, events, self.clock.boot());
        taken.map_err(|exceeded| errors::write_error(&exceeded.into()))
    }

    /// Returns what is behind on this node, if anything.
    pub(super) fn lag(&self) -> Option<Lag> {
        self.publisher.get()?.upgrade()?.lag()
    }

    /// Describes a put. Returns `None` for another request, a dry run, or a caller without an account.
    pub(super) fn put_call(&self, authenticated: &Authenticated, request: &dyn AnyMessage) -> Option<PutCall> {
        let put = (request as &dyn Any).downcast_ref::<PutEventsRequest>().filter(|put| !put.validate_only)?;
        let account = authenticated.principal().account(&self.authority.view().iam)?;
        let (entries, size_bytes) = (put.entries.len() as u64, request.size_bytes() as u64);
        Some(PutCall { account, entries, size_bytes, ..PutCall::default() })
    }

    /// Counts a put with its result.
    pub(super) fn count_put(&self, mut call: PutCall, result: Result<&dyn Any, &Refusal>) {
        match result.map(|response| response.downcast_ref::<PutEventsResponse>()) {
            Ok(Some(response)) => {
                call.failed_entries = response.failed_entry_count.into();
                call.is_throttled = response.entries.iter().any(|entry| entry.error_code == Reason::Throttled.name());
            }
            Ok(None) => {}
            Err(refusal) => {
                (call.is_failed, call.failed_entries) = (true, call.entries);
                call.is_throttled = refusal.reason == Reason::Throttled;
            }
        }
        if let Some(metrics) = self.metrics.get() {
            metrics.count_put(&call);
        }
    }
}
