//! Decides whether an event fits the schema that its bus enforces for it.
//!
//! In: an event, and the view's validators and schemas.
//! Out: what is invalid, and what is to happen to the event.
//! Never: compiling or a long validation on an async thread, or passing an event that could not be checked.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use opentelemetry::metrics::{Counter, Meter};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::{Semaphore, oneshot};

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::event::{EntryCode, EntryRefusal};
use bascule_model::name::AccountId;
use bascule_model::shares::Pool;
use bascule_model::uid::Uid;
use bascule_schema::{Describes, Formats};
use bascule_view::validators::{CompiledVersion, Verdict};
use bascule_view::{BusValidators, Validator, View};

use crate::error::EntryError;
use crate::limits::{ACCOUNT_VALIDATION_LIMIT_THREADS, INLINE_VALIDATION_LIMIT_STEPS, VALIDATION_LIMIT_THREADS};
use crate::stamp::MatchInput;

pub use bascule_view::validators::spec::Mode;

/// The error code of a rejected event in the API, and so in its step.
pub const REJECTED: &str = "ENTRY_SCHEMA_VIOLATED";

/// What a validator found invalid in an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invalid {
    /// `Warn`, `Reject` or `Quarantine`.
    pub mode: Mode,
    /// Names the path, the rule, the schema and its version. The path quotes keys of the event, so only its sender gets this.
    pub message: String,
    /// The message for all other uses, as [`crate::event_text::EventText::stored`] returns it.
    pub(crate) stored: String,
}

impl Invalid {
    /// Returns the event's error, if it is rejected.
    pub(crate) fn refusal(&self) -> Option<EntryError> {
        let refusal = || EntryRefusal { code: EntryCode::SchemaViolated, message: self.message.clone() }.into();
        (self.mode == Mode::Reject).then(refusal)
    }
}

/// The fields of a serialized event that validation depends on. Reading fails if one of them is repeated.
#[derive(Deserialize)]
struct EnvelopeFields<'a> {
    #[serde(borrow)]
    source: Cow<'a, str>,
    #[serde(borrow, rename = "detail-type")]
    detail_type: Cow<'a, str>,
    #[serde(borrow)]
    detail: &'a RawValue,
}

/// An event to validate.
struct Subject<'a> {
    source: Cow<'a, str>,
    detail_type: Cow<'a, str>,
    detail: &'a str,
    whole: MatchInput<'a>,
}

impl<'a> Subject<'a> {
    fn of(whole: MatchInput<'a>) -> Result<Self, EntryRefusal> {
        match whole {
            MatchInput::Entry(envelope) => {
                let (source, detail_type) = (envelope.entry().source.as_str(), envelope.entry().detail_type.as_str());
                Ok(Self { source: source.into(), detail_type: detail_type.into(), detail: envelope.detail().1, whole })
            }
            MatchInput::Written(text) => {
                let why = "the event must have exactly one `source`, `detail-type` and `detail` to be validated.";
                let EnvelopeFields { source, detail_type, detail } =
                    serde_json::from_str(text).map_err(|_| EntryRefusal::argument("Event", why))?;
                Ok(Self { source, detail_type, detail: detail.get(), whole })
            }
        }
    }

    fn text(&self, describes: Describes) -> Cow<'a, str> {
        match (describes, self.whole) {
            (Describes::Detail, _) => self.detail.into(),
            (Describes::Event, MatchInput::Written(text)) => text.into(),
            (Describes::Event, MatchInput::Entry(envelope)) => envelope.write().into(),
        }
    }
}

/// Validates the events of one node.
pub(crate) struct Validation {
    spawn: Arc<dyn Spawn>,
    threads: Arc<Semaphore>,
    memory_kib: Pool,
    not_kept: Counter<u64>,
    account_threads: Mutex<BTreeMap<AccountId, Arc<Semaphore>>>,
    /// The versions that validators keep in memory, so that those of one account can share them.
    compiled: Mutex<BTreeMap<(AccountId, Uid, Formats), Weak<CompiledVersion>>>,
}

impl Validation {
    pub(crate) fn new(spawn: Arc<dyn Spawn>, memory_kib: u64, meter: &Meter) -> Self {
        let not_kept = meter
            .u64_counter("bascule.schemas.not_kept")
            .with_description(
                "Schemas that were compiled for only one event, because their account's share of \
             `limits.compiled_schemas_mib` was full.",
            )
            .build();
        not_kept.add(0, &[]);
        let threads = Arc::new(Semaphore::new(VALIDATION_LIMIT_THREADS));
        Self {
            spawn,
            threads,
            memory_kib: Pool::new(memory_kib),
            not_kept,
            account_threads: Mutex::default(),
            compiled: Mutex::default(),
        }
    }

    /// Returns what is invalid in an event, if one of the validators applies to it.
    pub(crate) async fn check(
        &self,
        view: &View,
        account: AccountId,
        validators: &BusValidators,
        event: MatchInput<'_>,
    ) -> Result<Option<Invalid>, EntryError> {
        let event = Subject::of(event)?;
        let found = validators.find(&event.source, &event.detail_type);
        let Some(validator) = found.filter(|validator| validator.mode != Mode::Off) else { return Ok(None) };
        let invalid = |why: String| {
            let message = format!("validator `{}`: {why}", validator.name);
            Ok(Some(Invalid { mode: validator.mode, message, stored: String::new() }))
        };
        let Some((name, schema)) = &validator.schema else {
            return invalid("the bus has no schema for this source and detail type".to_owned());
        };
        let Some(version) = view.version(*schema, validator.version) else {
            return invalid(deleted_schema(name, validator.version));
        };
        // A transfer has many events, and nothing else in its loop yields.
        tokio::task::coop::consume_budget().await;
        let compiled = self.shared(account, validator, version.uid);
        let quickly = match compiled.schema.get() {
            Some((Ok(schema), _)) => {
                schema.validate_within(&event.text(schema.describes()), INLINE_VALIDATION_LIMIT_STEPS).map(Ok)
            }
            Some((Err(error), _)) => Some(Err(error.clone())),
            None => None,
        };
        let (number, place) = (version.number, (account, *schema, version.number));
        let result = match quickly {
            Some(result) => result,
            None => Box::pin(self.on_thread(view, place, compiled, &event)).await?,
        };
        match result {
            Ok(Ok(())) => Ok(None),
            Ok(Err(violation)) => invalid(format!("{violation} in version {number} of schema `{name}`")),
            Err(error) => invalid(format!("version {number} of schema `{name}` cannot be compiled: {error}")),
        }
    }

    fn shared(&self, account: AccountId, validator: &Validator, uid: Uid) -> Arc<CompiledVersion> {
        if let Some(compiled) = validator.compiled.load_full().filter(|compiled| compiled.uid == uid) {
            return compiled;
        }
        let mut all = self.compiled.lock();
        let formats = validator.formats;
        let compiled = all.get(&(account, uid, formats)).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::new(CompiledVersion { uid, formats, schema: OnceLock::new() });
            all.retain(|_, compiled| compiled.strong_count() > 0);
            all.insert((account, uid, formats), Arc::downgrade(&new));
            new
        });
        validator.compiled.store(Some(Arc::clone(&compiled)));
        compiled
    }

    /// Waits for a thread that may block, and validates there.
    async fn on_thread(
        &self,
        view: &View,
        (account, schema, number): (AccountId, Uid, u32),
        compiled: Arc<CompiledVersion>,
        event: &Subject<'_>,
    ) -> Result<Verdict, EntryError> {
        let stopped = || EntryError::Internal("its validation stopped unexpectedly".to_owned());
        let new = || Arc::new(Semaphore::new(ACCOUNT_VALIDATION_LIMIT_THREADS));
        let threads = Arc::clone(self.account_threads.lock().entry(account).or_insert_with(new));
        let (memory_kib, not_kept, accounts) =
            (self.memory_kib.clone(), self.not_kept.clone(), view.sharing_accounts());
        let permits = (threads.acquire_owned().await, Arc::clone(&self.threads).acquire_owned().await);
        let version = view.schema_version(schema, Some(number)).ok_or_else(stopped)?;
        let (text, (send, done)) = (event.text(version.describes).into_owned(), oneshot::channel());
        // The thread holds the permits, so cancelling calls cannot exceed the limits.
        let work = move || {
            let take_kib = |kib| memory_kib.take(account, kib, accounts).inspect_err(|_| not_kept.add(1, &[])).ok();
            drop(send.send(compiled.validate(&version, &take_kib, &text)));
            drop(permits);
        };
        self.spawn.block(TaskKind::Call, Box::new(work));
        done.await.map_err(|_| stopped())
    }
}

/// Says that a validator's schema, or its version of it, is gone.
#[must_use]
pub fn deleted_schema(name: &str, version: Option<u32>) -> String {
    let version = version.map(|number| format!("version {number} of ")).unwrap_or_default();
    format!("{version}schema `{name}` was deleted, so no event is valid; update the validator")
}
