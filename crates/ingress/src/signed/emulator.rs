//! What the emulator does for tests, and the API does not offer. It takes **no credentials**, and other nodes refuse it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::arn::Arn;
use bascule_model::name::{AccountId, BusName};
use bascule_model::time::Millis;
use bascule_routing::put::runs::RunToken;
use bascule_statemachine::codec::control::schedules::SCHEDULE_KIND;
use bascule_statemachine::codec::control::{Bus, Command, Kind};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::propose::ControlChange;
use bascule_targets::recorder::OtherRegion;
use bascule_view::View;

use crate::errors;
use crate::services::Services;
use crate::signed::{SignedApi, SignedCaller, invalid_credentials};
use crate::stack::{Signer, Subject};

impl SignedApi {
    /// Whether the feature level is high enough for [`Self::replace_default_bus`].
    #[must_use]
    pub fn can_replace_default_bus(&self) -> bool {
        self.services.view_store.current().has(Feature::EmulatorReset)
    }

    /// Gives an account a new default bus. The old one must have no rules. Its settings, client tokens, dead letters and
    /// history go with it.
    ///
    /// # Errors
    /// [`Reason::AccessDenied`] if this node is not the emulator. Otherwise it fails like the deletion of a bus.
    pub async fn replace_default_bus(&self, account: AccountId) -> Result<(), Refusal> {
        let view = self.emulator_view()?;
        let key = self.services.crypto.generate_data_key(Services::cluster(&view)?.id).await;
        let data_key = Some(key.map_err(|error| errors::crypto_error(&error))?);
        let bus = Bus { name: BusName::DEFAULT.to_owned(), data_key, replaces_existing: true, ..Bus::default() };
        let command = Command { account: account.number(), kind: Some(Kind::CreateBus(bus)), ..Command::default() };
        let change = ControlChange { command, record: Bytes::new(), only_in_term: None };
        let reply = self.services.propose.control(change).await.map_err(|error| errors::proposal_error(&error))?;
        match reply.outcome {
            Outcome::Done(_) => self.services.view_store.reached(reply.index).await.map(drop).ok_or_else(errors::stale),
            Outcome::Refused(fault) => Err(errors::fault(fault)),
            Outcome::Dropped => Err(Refusal::new(Reason::NoLeader, "the leader changed: try again")),
        }
    }

    /// Runs a schedule or a scheduled rule once, in addition to its planned runs.
    ///
    /// # Errors
    /// [`Reason::AccessDenied`] if this node is not the emulator, or [`Reason::ResourceNotFound`] if nothing with this
    /// ARN has runs planned. Otherwise it fails like a put.
    pub async fn fire(&self, arn: &str) -> Result<(), Refusal> {
        let (view, arn) = (self.emulator_view()?, Arn::parse("arn", arn).map_err(errors::fault)?);
        let missing = || {
            let message =
                format!("`{arn}` is not an enabled schedule with runs left, or an enabled rule with a schedule");
            Refusal::new(Reason::ResourceNotFound, message)
        };
        let (account, now) = (view.account_here(&arn).ok_or_else(missing)?, self.unique_time());
        let stored = if let Some(name) = arn.resource_of("scheduler", SCHEDULE_KIND) {
            let schedule = view.schedule(account, name).ok_or_else(missing)?;
            let mut spec = schedule.spec().map_err(|error| errors::internal(&error.to_string()))?;
            spec.progress.as_mut().filter(|it| it.next.start_ms != 0).ok_or_else(missing)?.next.due_ms = now.0;
            let token = RunToken::of(&view, schedule, now).ok_or_else(errors::stale)?;
            self.services.put.run(&view, (schedule, &spec), token, None).await
        } else {
            let scope = Services::cluster(&view)?.scope.of_account(account);
            let mut rules = view.scheduled().filter(|(bus, _)| bus.account == account);
            let found = rules.find(|(bus, rule)| Arn::rule(&scope, &bus.name, &rule.name) == arn);
            let (bus, rule) = found.ok_or_else(missing)?;
            self.services.put.scheduled(&view, bus, rule, now).await
        };
        stored.map_err(|error| errors::write_error(&error))
    }

    /// This node as the destination of events from the emulator's other regions.
    #[must_use]
    pub fn as_other_region(&self) -> OtherRegion {
        let Services { view_store, put, clock, .. } = &self.services;
        OtherRegion { view: view_store.current(), put: Arc::clone(put), now: clock.wall() }
    }

    /// Returns this node's user or role that has the same ARN as a caller of another of the emulator's nodes.
    ///
    /// # Errors
    /// [`Reason::AccessDenied`] if either node is not the emulator's. Otherwise as for unknown credentials.
    pub fn adopt(self: &Arc<Self>, caller: &SignedCaller) -> Result<SignedCaller, Refusal> {
        let (view, other) = (self.emulator_view()?, caller.api.emulator_view()?);
        let mut signer = Signer::clone(caller.client.signer.as_deref().ok_or_else(invalid_credentials)?);
        match &mut signer.subject {
            Subject::Role(claims) => {
                claims.role_uid = view.iam.role_of(&claims.role).ok_or_else(invalid_credentials)?.uid.0;
                // It has the ids of the other node, which has just checked it.
                claims.origin = None;
            }
            Subject::AccessKey(id) | Subject::UserSession { id, .. } => {
                let (user, _) = other.iam.access_key(id).ok_or_else(invalid_credentials)?;
                signer.subject = Subject::DevUser { account: user.account.number(), name: user.name.clone() };
            }
            Subject::DevUser { .. } => {}
        }
        self.caller(&view, &caller.client, Some(signer))
    }

    /// The time, but never the same twice: a second run with one due time would count as a repeat of the first.
    fn unique_time(&self) -> Millis {
        self.last_fired_ms.fetch_max(self.services.clock.wall().0, Ordering::Relaxed);
        Millis(self.last_fired_ms.fetch_add(1, Ordering::Relaxed))
    }

    fn emulator_view(&self) -> Result<Arc<View>, Refusal> {
        let refusal = || Refusal::new(Reason::AccessDenied, "only `basculed dev --emulator` can do this");
        Some(self.view()?).filter(|view| view.is_emulator).ok_or_else(refusal)
    }
}
