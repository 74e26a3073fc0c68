//! Handles TestTarget, which sends a sample event to a target or shows what it would get.
//!
//! A test needs the same rights as putting the target. The caller chooses the payload, and so uses the target's role
//! like someone who gives the target a constant input.

use std::sync::Arc;

use bascule_api::admin::v1::{TestOutcome, TestTargetRequest, TestTargetResponse};
use bascule_api::status::Refusal;
use bascule_api::v1::HttpParameters;
use bascule_events::entries;
use bascule_handlers::request_fields;
use bascule_ingress::errors;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::event::{Entry, EntryRefusal, check_call};
use bascule_model::uid::Uid;
use bascule_routing::envelope;
use bascule_routing::error::EntryError;
use bascule_routing::event_text::TextPermit;
use bascule_statemachine::codec::control::{Kind, RecordTargetTest};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::level::Feature;
use bascule_targets::outcome::AttemptOutcome;
use bascule_view::View;

use super::{TargetName, error_of, probe_error};
use crate::Handlers;
use crate::handlers::status;

pub(super) struct TestInput {
    name: TargetName,
    sample: Entry,
    validate_only: bool,
}

fn invalid_sample(refusal: EntryRefusal) -> Refusal {
    errors::write_error(&EntryError::Refused(refusal))
}

pub(super) fn check(_: &Authorized, request: TestTargetRequest) -> Result<TestInput, Refusal> {
    let name = TargetName::parse(&request.event_bus_name, &request.rule, &request.target_id)?;
    request_fields::request_id(request.request_id)?;
    let mut sample = entries::entry_of(0, request.sample.unwrap_or_default())?;
    // Only the default source is a reserved one, so a target can trust it to mark a test.
    sample.check_from_outside().map_err(invalid_sample)?;
    for (field, default) in
        [(&mut sample.source, "bascule.test"), (&mut sample.detail_type, "Test Event"), (&mut sample.detail, "{}")]
    {
        if field.is_empty() {
            default.clone_into(field);
        }
    }
    sample.check().map_err(invalid_sample)?;
    check_call(std::slice::from_ref(&sample)).map_err(errors::fault)?;
    Ok(TestInput { name, sample, validate_only: request.validate_only })
}

fn to_api(outcome: AttemptOutcome, latency_ms: u64, texts: Option<TextPermit>) -> TestTargetResponse {
    let result = match outcome {
        AttemptOutcome::Accepted | AttemptOutcome::Settled => TestOutcome::Delivered,
        AttemptOutcome::Refused { .. } => TestOutcome::Refused,
        AttemptOutcome::Forbidden { .. } => TestOutcome::Forbidden,
        _ => TestOutcome::Failed,
    };
    let (error_code, error_message) =
        error_of(outcome, texts).map(|(code, message)| (code.as_str().to_owned(), message)).unwrap_or_default();
    TestTargetResponse { outcome: result.into(), error_code, error_message, latency_ms, ..Default::default() }
}

impl Handlers {
    /// Tells the leaders of all groups that the target works.
    async fn record_test(&self, permit: &Authorized, view: &View, name: &TargetName, uid: Uid) -> Result<(), Refusal> {
        let test =
            RecordTargetTest { rule: Some(name.rule_in(view, permit)?), id: name.id.as_str().to_owned(), uid: uid.0 };
        let options = request_fields::write_options(String::new(), false)?;
        self.services.change(permit, options, [0; 16], Kind::RecordTargetTest(test)).await.map(drop)
    }

    pub(super) async fn test_target(&self, validated: Validated<TestInput>) -> Result<TestTargetResponse, Refusal> {
        let (permit, TestInput { name, sample, validate_only }) = validated.into_parts();
        let (view, lane) = self.find_target(&permit, &name).await?;
        view.check_source_spelling(&sample.source).map_err(invalid_sample)?;
        let id = self.services.put.new_event_id().map_err(|error| errors::write_error(&error))?;
        let scope = Services::cluster(&view)?.scope.of_account(permit.account());
        let text = envelope::render(&sample, id, &scope, self.services.clock.wall()).map_err(invalid_sample)?;
        let trace_header = sample.trace_header.unwrap_or_default();
        let event = Payload { body: text.into(), trace_header, ..Payload::default() }.with_trace(sample.trace.as_ref());
        let (control_index, texts) = (view.index.0, status::text_permit(&permit, &view, lane.bus));
        let response = if validate_only {
            match self.services.probe.preview(&view, &lane, event) {
                Ok((body, http)) => {
                    let http = HttpParameters {
                        header_parameters: http.headers.into_iter().collect(),
                        query_string_parameters: http.query.into_iter().collect(),
                        path_parameter_values: http.path_values,
                    };
                    TestTargetResponse {
                        outcome: TestOutcome::NotSent.into(),
                        body: String::from_utf8_lossy(&body).into_owned(),
                        http_parameters: Some(http).filter(|http| *http != HttpParameters::default()),
                        ..Default::default()
                    }
                }
                Err(outcome) => to_api(outcome, 0, texts),
            }
        } else {
            let tested = self.services.probe.test(Arc::clone(&view), Arc::clone(&lane), (id, event));
            let (outcome, latency_ms) = tested.await.map_err(probe_error)?;
            if matches!(outcome, AttemptOutcome::Accepted | AttemptOutcome::Settled)
                && Services::cluster(&view)?.has(Feature::TargetRecovery)
                && let Err(refusal) = self.record_test(&permit, &view, &name, lane.uid).await
            {
                // The event was sent. An error would make the client send another.
                tracing::warn!(target_uid = %lane.uid, ?refusal, "cannot record a successful test; to retry the target's events now, resume it");
            }
            to_api(outcome, latency_ms, texts)
        };
        Ok(TestTargetResponse { event_id: id.to_string(), control_index, ..response })
    }
}
