//! Follows one call, and decides which records it needs and when they must be durable.

use std::any::Any;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::task::futures::TaskLocalFuture;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_audit::record::{Log, Record};
use bascule_audit::recorder::{Priority, Unwritable};
use bascule_audit::short_text::ShortText;
use bascule_authz::{AuthzRequest, Observed, Requirement};
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_permissions::operation::{AnyMessage, Operation};

use crate::audit::auditor::Auditor;
use crate::audit::connection::Connection;
use crate::audit::disk_shares::RecordKind;
use crate::audit::facts::{Facts, clean};
use crate::audit::further_checks::Needs;
use crate::audit::operations;
use crate::audit::outcome::{self, Failure};
use crate::limits::BUSY_RETRY_MS;
use crate::suspension;

const NAME_LIMIT_BYTES: usize = 64;

tokio::task_local! {
    static CURRENT: Arc<CallAudit>;
}

/// Returns the call that this task is serving, if any.
pub(super) fn current() -> Option<Arc<CallAudit>> {
    CURRENT.try_with(Arc::clone).ok()
}

/// Returns the current call. A request without one could not be recorded, so it must not run.
pub fn required() -> Result<Arc<CallAudit>, Refusal> {
    current().ok_or_else(|| crate::errors::internal("the request has no audit state"))
}

/// Returns the account of the current call's caller, once it is authenticated.
#[must_use]
pub fn caller_account() -> Option<AccountId> {
    CURRENT.try_with(|call| call.state.lock().facts.caller_account()).ok().flatten()
}

/// Returns the name that the current call's client gives itself.
pub(crate) fn user_agent() -> Option<Arc<str>> {
    CURRENT.try_with(|call| Arc::clone(&call.user_agent)).ok()
}

/// Gives the current call a record of its own, also if it repeats an earlier one.
pub(crate) fn never_summarize() {
    let _ = CURRENT.try_with(|call| call.state.lock().is_repeat = false);
}

/// Assigns the operation to the current call; see [`CallAudit::begin`].
pub(crate) fn begin(operation: Operation) -> Result<Arc<CallAudit>, Refusal> {
    Ok(required()?.begin(operation))
}

/// Adds an authorization decision to the current call.
pub fn note_decision(request: &AuthzRequest<'_>, observed: Observed<'_>) {
    let AuthzRequest { action, arn, owner, .. } = *request;
    note(|facts| match observed {
        Observed::Decided(decision) => facts.add_decision(action, arn, owner, Some(decision)),
        Observed::Refused => facts.add_decision(action, arn, owner, None),
        Observed::NotDenied(Requirement::NoCallerDeny) => {
            facts.add_further_check(action, arn, owner, Needs::NoCallerDeny)
        }
        Observed::NotDenied(_) => facts.add_further_check(action, arn, owner, Needs::NoDeny),
    });
}

/// Adds facts to the current call. The periodic checks of an open stream have no current call.
pub fn note(add: impl FnOnce(&mut Facts)) {
    let _ = CURRENT.try_with(|call| add(&mut call.state.lock().facts));
}

/// The audit state of one call. If it is dropped unfinished, the call is recorded as cancelled.
pub struct CallAudit {
    pub(super) auditor: Arc<Auditor>,
    connection: Arc<Connection>,
    user_agent: Arc<str>,
    request_id: EventId,
    /// The AWS request or stream that this call is a part of.
    parent: Option<Arc<Self>>,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) facts: Facts,
    /// Empty until the operation is known.
    pub(super) name: Cow<'static, str>,
    source: &'static str,
    data_event: bool,
    read_only: bool,
    finished: bool,
    /// The console repeats a read that has a recent record of its own.
    is_repeat: bool,
    /// The encoded record that all commands of a put share.
    pub(super) put_record: Option<Bytes>,
    /// A committed Raft entry holds a record that reports success.
    pub(super) replicated: bool,
    /// The call may have had an effect, which is durably recorded. A later failure of the log must not hide its result.
    pub(super) acted: bool,
    /// The response must wait for a sync of the management log.
    needs_sync: bool,
    /// Whether the last part with the same operation name succeeded.
    part_succeeded: Option<bool>,
}

impl CallAudit {
    pub(crate) fn new(auditor: &Arc<Auditor>, connection: &Arc<Connection>, user_agent: &str) -> Arc<Self> {
        Arc::new(Self {
            auditor: Arc::clone(auditor),
            connection: Arc::clone(connection),
            user_agent: clean(user_agent).into(),
            request_id: auditor.new_id(),
            parent: None,
            state: Mutex::default(),
        })
    }

    fn of_same_client(&self, request_id: EventId, parent: Option<Arc<Self>>, state: State) -> Arc<Self> {
        let (auditor, connection) = (Arc::clone(&self.auditor), Arc::clone(&self.connection));
        Arc::new(Self {
            auditor,
            connection,
            user_agent: Arc::clone(&self.user_agent),
            request_id,
            parent,
            state: Mutex::new(state),
        })
    }

    /// Starts a separate call on this stream, with its own request id.
    pub(crate) fn next_call(&self) -> Arc<Self> {
        self.of_same_client(self.auditor.new_id(), None, State::default())
    }

    /// Assigns the operation. If this call already has one, returns a part of it, which has its own records.
    pub fn begin(self: Arc<Self>, operation: Operation) -> Arc<Self> {
        let mut state = self.state.lock();
        let read_only = !operation.changes();
        // Several services of AWS have a `TagResource`, which is one operation here.
        let is_named_by_client = state.name == operation.name() && state.source != operations::OWN_SOURCE;
        let begun = State {
            facts: state.facts.of_same_caller(),
            name: operation.name().into(),
            source: if is_named_by_client { state.source } else { operations::source(operation.action()) },
            data_event: operations::is_data(operation.name()) || (state.data_event && read_only),
            read_only,
            is_repeat: state.is_repeat && read_only && !operations::shows_events(operation),
            ..State::default()
        };
        if !state.name.is_empty() {
            return self.of_same_client(self.request_id, Some(Arc::clone(&self)), begun);
        }
        *state = begun;
        drop(state);
        self
    }

    /// Describes the request as the client sent it. None of the values has been verified.
    pub fn describe(&self, service: &str, name: &str, access_key_id: &str) {
        let is_name =
            (1..=NAME_LIMIT_BYTES).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphabetic());
        let mut state = self.state.lock();
        state.name = if is_name { name.to_owned().into() } else { "Unknown".into() };
        state.source = operations::source(service);
        state.data_event = operations::is_data(name);
        state.read_only = ["Assume", "Check", "Describe", "Get", "List", "Lookup", "Simulate", "Test"]
            .iter()
            .any(|verb| name.starts_with(verb));
        state.facts.set_access_key(access_key_id);
    }

    /// Lets a successful read of settings or status be counted in a summary, without a record of its own.
    pub(crate) fn mark_as_repeat(&self) {
        self.state.lock().is_repeat = true;
    }

    pub(crate) fn has_operation(&self) -> bool {
        !self.state.lock().name.is_empty()
    }

    /// The id that the client receives.
    #[must_use]
    pub fn request_id(&self) -> String {
        ShortText::id(self.request_id).as_str().to_owned()
    }

    /// Makes this the current call while `work` runs.
    pub fn scope<F: Future>(self: &Arc<Self>, work: F) -> TaskLocalFuture<Arc<Self>, F> {
        CURRENT.scope(Arc::clone(self), work)
    }

    /// Like [`CallAudit::scope`], for a function.
    pub fn enter<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(Arc::clone(self), work)
    }

    /// Refuses the call if its record could not be written.
    pub fn admit(&self, operation: Operation) -> Result<(), Refusal> {
        self.auditor.recorder.admit(self.log(), operations::priority(operation)).map_err(|why| self.unavailable(&why))
    }

    /// Refuses the call if its record would take the room of other accounts, in the log's queue or on the disk.
    pub fn admit_account(&self, account: AccountId, request: Option<&dyn AnyMessage>) -> Result<(), Refusal> {
        let accounts = self.auditor.sharing_accounts();
        if accounts.count < 2 || self.state.lock().is_repeat {
            return Ok(());
        }
        let log = self.log();
        if !self.auditor.recorder.has_share(log, account, accounts.count) {
            let message =
                format!("too many audit records of account {account} are waiting for the disk; try again shortly");
            return Err(
                Refusal::new(Reason::Overloaded, message).with_retry_after(Duration::from_millis(BUSY_RETRY_MS))
            );
        }
        match log {
            Log::Management => {
                self.auditor.take_room(account, self.record_kind(), request.map_or(0, AnyMessage::size_bytes))
            }
            Log::Data => Ok(()),
        }
    }

    fn record_kind(&self) -> RecordKind {
        match &*self.state.lock() {
            state if state.name.starts_with("AssumeRole") => RecordKind::Session,
            state if state.read_only => RecordKind::Read,
            _ => RecordKind::Change,
        }
    }

    fn log(&self) -> Log {
        if self.state.lock().data_event { Log::Data } else { Log::Management }
    }

    pub(super) fn unavailable(&self, why: &Unwritable) -> Refusal {
        if self.auditor.suspension().reason().as_ref() == Some(&why.0) {
            return suspension::refused(&why.0).with_request_id(self.request_id());
        }
        let message = format!("{why}. Nothing was changed; try another node");
        Refusal::new(Reason::AuditUnavailable, message).with_request_id(self.request_id())
    }

    /// Runs the call's handler, but answers without it if the node is suspended meanwhile.
    pub async fn unless_suspended<T>(
        &self,
        operation: Operation,
        handler: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        // Messages that an interrupted receive has hidden become visible again.
        let may_have_effect = operation.changes() && operation != Operation::ReceiveMessage;
        let refusal = if may_have_effect { suspension::outcome_unknown } else { suspension::refused };
        self.auditor.suspension().interrupt(handler).await.map_err(|reason| refusal(&reason))?
    }

    pub(super) fn record<'a>(&'a self, state: &'a State) -> Record<'a> {
        self.auditor.complete(Record {
            request_id: self.request_id,
            listener: self.connection.listener,
            source: state.source,
            name: if state.name.is_empty() { "Unknown" } else { &state.name },
            data_event: state.data_event,
            read_only: state.read_only,
            address: self.connection.address,
            user_agent: &self.user_agent,
            tls: self.connection.tls(),
            ..state.facts.record(&self.connection.identity)
        })
    }

    /// Records the call before its handler runs, if the operation needs that.
    pub(crate) async fn before_handler(&self, operation: Operation) -> Result<(), Refusal> {
        if operations::acts_outside_raft(operation) {
            self.record_pending().await.map_err(|why| self.unavailable(&why))?;
        }
        Ok(())
    }

    /// Durably records that the call is about to have an effect.
    pub(super) async fn record_pending(&self) -> Result<(), Unwritable> {
        let log = {
            let state = self.state.lock();
            if state.acted {
                return Ok(());
            }
            let record = Record { pending: true, ..self.record(&state) };
            self.auditor.recorder.append(&record);
            record.log()
        };
        self.auditor.recorder.sync(log).await?;
        self.state.lock().acted = true;
        Ok(())
    }

    /// Records success, unless a Raft entry already says all there is to say.
    pub fn succeed(&self, response: Option<String>) {
        let mut state = self.state.lock();
        state.finished = true;
        match response {
            Some(response) => state.facts.response = response,
            None if state.replicated => return,
            None if state.is_repeat => return self.auditor.count(&self.record(&state)),
            None => {}
        }
        self.auditor.recorder.append(&self.record(&state));
        state.needs_sync |= !state.data_event;
    }

    /// Records a failure of the call or of some of its entries.
    pub(crate) fn fail(&self, failure: &Failure) {
        let mut state = self.state.lock();
        let (error_code, error_message) = (failure.reason.name(), failure.message.as_str());
        let record = Record { error_code, error_message, response: &failure.response, ..self.record(&state) };
        // An earlier record of a change must not be left without its outcome.
        let appended = if state.acted && !state.data_event {
            self.auditor.recorder.append(&record);
            true
        } else {
            self.auditor.append_refusal(&record)
        };
        state.needs_sync |= appended;
        state.finished = true;
    }

    /// Records a refusal and gives it the request id. The routine end of a recorded stream needs no record.
    pub fn refuse(&self, refusal: &mut Refusal) {
        let is_routine = matches!(refusal.reason, Reason::Draining | Reason::Cancelled | Reason::DeadlineExceeded);
        if !(is_routine && self.state.lock().finished) {
            self.fail(&Failure::of(refusal));
        }
        refusal.request_id.get_or_insert_with(|| self.request_id());
    }

    /// Records a handler's response or refusal. Await [`CallAudit::durable`] before responding.
    pub fn finish(&self, result: Result<&dyn Any, &mut Refusal>) {
        let succeeded = result.is_ok();
        match result.map(|response| (response, outcome::failed_entries(response))) {
            Ok((response, None)) => {
                self.succeed(outcome::generated_ids(response).or_else(|| outcome::discarded(response)))
            }
            Ok((response, Some(failure))) => {
                // One target can be removed with its events while another fails.
                let discarded = outcome::discarded(response);
                if failure.is_partial || discarded.is_some() {
                    self.succeed(discarded);
                }
                self.fail(&failure);
            }
            Err(refusal) => self.refuse(refusal),
        }
        if let Some(parent) = &self.parent {
            let (state, mut parent) = (self.state.lock(), parent.state.lock());
            parent.acted |= state.acted;
            if self.connection.listener == "https" && !parent.data_event {
                // What a change reads or tries on its way is not among its parameters.
                let is_step = state.read_only || state.facts.parameters.contains(r#""validateOnly":true"#);
                if parent.read_only || !is_step || !succeeded {
                    parent.facts.add_part(&state.name, &state.facts);
                }
            }
            if operations::without_batch(&parent.name) == state.name {
                parent.part_succeeded = Some(succeeded);
            }
        }
    }

    /// Counts the call in a summary instead of recording it.
    pub(crate) fn summarize(&self) {
        let mut state = self.state.lock();
        state.finished = true;
        self.auditor.count(&Record { read_only: true, ..self.record(&state) });
    }

    /// Records an AWS request, unless one of its parts has the same name and outcome. `error` includes AWS's code.
    ///
    /// # Errors
    /// Fails if the response must be withheld because the log cannot be written.
    pub async fn finish_request(&self, error: Option<(Reason, &str)>) -> Result<(), Refusal> {
        let acted = {
            let mut state = self.state.lock();
            if state.part_succeeded == Some(error.is_none()) && state.facts.response.is_empty() {
                state.finished = true;
                return Ok(());
            }
            state.acted
        };
        match (error, self.auditor.recorder.admit(Log::Management, Priority::Normal)) {
            (Some((reason, code)), _) => self.fail(&Failure::new(reason, code)),
            (None, Err(why)) if !acted => {
                self.fail(&Failure::new(Reason::AuditUnavailable, ""));
                return Err(self.unavailable(&why));
            }
            (None, _) => self.succeed(None),
        }
        self.durable().await
    }

    /// Waits for the records that must be on disk before the response. Fails if the response must be withheld.
    pub async fn durable(&self) -> Result<(), Refusal> {
        if !std::mem::take(&mut self.state.lock().needs_sync) {
            return Ok(());
        }
        match self.auditor.recorder.sync(Log::Management).await {
            Err(why) if !self.state.lock().acted => Err(self.unavailable(&why)),
            _ => Ok(()),
        }
    }
}

impl Drop for CallAudit {
    fn drop(&mut self) {
        if !self.state.get_mut().finished {
            self.fail(&Failure::new(Reason::Cancelled, "the call ended before its response"));
        }
    }
}
