//! Operates one target: pauses, resumes, tests and checks it, and resends an event to it.
//!
//! In: a request that names a target.
//! Out: a command that pauses it or stores an event for it, or the result of a test or check.
//! Never: sends a target a stored event that the caller may not read.

mod blocked_keys;
mod health;
mod resend;
mod search;
mod test_event;

use std::sync::Arc;
use std::time::Duration;

use bascule_api::admin::v1::{
    CheckTargetHealthRequest, PauseTargetRequest, PauseTargetResponse, ResendEventRequest, ResumeTargetRequest,
    ResumeTargetResponse, TestTargetRequest,
};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_handlers::request_fields;
use bascule_ingress::limits::BUSY_RETRY_MS;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::name::{RuleName, TargetId};
use bascule_routing::event_text::TextPermit;
use bascule_statemachine::codec::control::{self, Kind};
use bascule_statemachine::level::Feature;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::probe::ProbeError;
use bascule_view::{Lane, View};

use crate::Handlers;

/// A target as a request names it.
struct TargetName {
    bus: request_fields::NameOrArn,
    rule: RuleName,
    id: TargetId,
}

impl TargetName {
    fn parse(bus: &str, rule: &str, id: &str) -> Result<Self, Refusal> {
        Ok(Self {
            bus: request_fields::bus("EventBusName", bus)?,
            rule: RuleName::parse(rule).map_err(errors::fault)?,
            id: TargetId::parse(id).map_err(errors::fault)?,
        })
    }

    /// Returns its rule as commands name it.
    fn rule_in(&self, view: &View, permit: &Authorized) -> Result<control::RuleName, Refusal> {
        let bus = self.bus.local_name(&Services::cluster(view)?.scope, permit.account(), Noun::Bus)?;
        Ok(control::RuleName { bus: bus.to_owned(), name: self.rule.as_str().to_owned() })
    }
}

type PauseInput = (TargetName, WriteOptions);

fn check_pause(_: &Authorized, request: PauseTargetRequest) -> Result<PauseInput, Refusal> {
    let name = TargetName::parse(&request.event_bus_name, &request.rule, &request.target_id)?;
    Ok((name, request_fields::write_options(request.request_id, request.validate_only)?))
}

fn check_resume(_: &Authorized, request: ResumeTargetRequest) -> Result<PauseInput, Refusal> {
    let name = TargetName::parse(&request.event_bus_name, &request.rule, &request.target_id)?;
    Ok((name, request_fields::write_options(request.request_id, request.validate_only)?))
}

/// Returns the error code and message of an attempt that did not succeed. Tests and checks share batches and
/// connections with deliveries, so their errors may quote other events.
fn error_of(outcome: AttemptOutcome, texts: Option<TextPermit>) -> Option<(DeadLetterCode, String)> {
    Some(match outcome {
        AttemptOutcome::Accepted | AttemptOutcome::Settled => return None,
        AttemptOutcome::Failed { code, message, .. }
        | AttemptOutcome::Unreachable { code, message, .. }
        | AttemptOutcome::Refused { code, message } => (code, message.shown(texts)),
        AttemptOutcome::Forbidden { message, .. } => (DeadLetterCode::NoPermissions, message),
        AttemptOutcome::Postponed { message, .. } | AttemptOutcome::NoKey { message } => {
            (DeadLetterCode::InternalError, message)
        }
        AttemptOutcome::Cancelled => (DeadLetterCode::NoResource, "the target was removed".to_owned()),
        AttemptOutcome::Undecryptable => (DeadLetterCode::InternalError, "the event cannot be decrypted".to_owned()),
    })
}

fn probe_error(error: ProbeError) -> Refusal {
    Refusal::new(Reason::Throttled, error.to_string()).with_retry_after(Duration::from_millis(BUSY_RETRY_MS))
}

impl Handlers {
    /// Returns the target in a view that has all committed changes.
    async fn find_target(&self, permit: &Authorized, name: &TargetName) -> Result<(Arc<View>, Arc<Lane>), Refusal> {
        let view = self.services.view(false).await?;
        // The permissions depend on the target, which may just have been stored through another node.
        permit.recheck_against(Arc::clone(&view))?;
        Services::require_feature(&view, Feature::TargetControls)?;
        let missing = |noun, name: &str| errors::fault(Fault::not_found(noun, name));
        let bus = name.bus.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let bus = view.bus(permit.account(), bus).ok_or_else(|| missing(Noun::Bus, bus))?;
        let rule = bus.rules.get(name.rule.as_str()).ok_or_else(|| missing(Noun::Rule, name.rule.as_str()))?;
        let lane = rule.targets.get(name.id.as_str()).ok_or_else(|| missing(Noun::Target, name.id.as_str()))?;
        let lane = Arc::clone(lane);
        Ok((view, lane))
    }

    async fn set_paused(&self, validated: Validated<PauseInput>, paused: bool) -> Result<u64, Refusal> {
        let (permit, (name, write_options)) = validated.into_parts();
        let rule = Some(name.rule_in(&self.services.view_store.current(), &permit)?);
        let kind = Kind::SetTargetPaused(control::SetTargetPaused { rule, id: name.id.as_str().to_owned(), paused });
        Ok(self.services.change(&permit, write_options, [0; 16], kind).await?.index.0)
    }

    async fn pause_target(&self, validated: Validated<PauseInput>) -> Result<PauseTargetResponse, Refusal> {
        Ok(PauseTargetResponse { control_index: self.set_paused(validated, true).await? })
    }

    async fn resume_target(&self, validated: Validated<PauseInput>) -> Result<ResumeTargetResponse, Refusal> {
        Ok(ResumeTargetResponse { control_index: self.set_paused(validated, false).await? })
    }
}

handlers! {
    PauseTargetRequest: check_pause => pause_target;
    ResumeTargetRequest: check_resume => resume_target;
    TestTargetRequest: test_event::check => test_target;
    ResendEventRequest: resend::check => resend_event;
    CheckTargetHealthRequest: health::check => check_target_health;
}
