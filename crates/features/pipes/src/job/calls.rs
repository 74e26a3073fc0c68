//! Builds and makes the calls to an enrichment, and to any target but a built-in bus.

use std::sync::Arc;

use bascule_authz::target_authz::{DeliveryPermit, EventAttributes};
use bascule_delivery::unstored::UnstoredCall;
use bascule_model::id::EventId;
use bascule_model::order::key_of_text;
use bascule_model::target::{HttpParameters, KindSettings, Route};
use bascule_routing::envelope;
use bascule_statemachine::codec::payload::Payload;
use bascule_targets::authorization;
use bascule_targets::kind::AnswerSlot;
use bascule_targets::limits::ANSWER_LIMIT_BYTES;
use bascule_view::transform;

use crate::item::{Item, is_json, quoted};
use crate::job::{Blocked, Sent, Setback, Work, answers};
use crate::limits::ARRAY_LIMIT_BYTES;
use crate::pipe::Callee;
use crate::retries::Failure;
use crate::settings::targets::KEY_MEMBER;
use crate::settings::{Stage, is_bus};
use crate::template::Reserved;
use crate::window::Done;

/// An enrichment or a target, with the right to call it.
pub(super) type Called<'a> = (&'a Stage, &'a Callee);

fn incomplete_answer() -> Setback {
    Setback::Failed(Failure::temporary(format!("the answer was cut off, or has more than {ANSWER_LIMIT_BYTES} bytes")))
}

fn named_as_failed() -> Setback {
    Setback::Failed(Failure::temporary("the target named it in `batchItemFailures`".to_owned()))
}

impl<'a> Work<'a> {
    /// Returns the items of the enrichment's answer.
    pub(super) async fn enrich(&self, called: Called<'_>, items: &[Item<'a>]) -> Result<Vec<Item<'a>>, Setback> {
        let Some(first) = items.first() else { return Ok(Vec::new()) };
        let enrich = async {
            if called.1.lane.target.route == Route::Recorded {
                let why = "the emulator only records calls to AWS, so there is no answer. Create a connection that \
                           reaches the function, and update the pipe";
                return Err(Setback::blocked(why.to_owned()));
            }
            let body = if called.0.takes_array { self.array(called.0, items)? } else { self.body(called.0, first)? };
            let answer = AnswerSlot::default();
            self.call(called.1, items, Payload { body: body.into(), ..Payload::default() }, Some(&answer)).await?;
            let not_json = || Setback::Failed(Failure::temporary("its answer is not JSON".to_owned()));
            let answer = answer.get().ok_or_else(incomplete_answer)?;
            if answers::names_failures(answer) {
                let why = "its answer has `batchItemFailures`, which fails all records of the call";
                return Err(Setback::Failed(Failure::temporary(why.to_owned())));
            }
            Item::of_answer(items, answer).ok_or_else(not_json)
        };
        enrich.await.map_err(|mut setback| {
            match &mut setback {
                Setback::Failed(Failure { why, .. }) | Setback::Blocked(Blocked { why: Some(why), .. }) => {
                    why.insert_str(0, "the enrichment failed: ");
                }
                _ => {}
            }
            setback
        })
    }

    /// Sends all items in one call. Returns results as [`Work::deliver`] does.
    pub(super) async fn send_array(
        &self,
        (stage, callee): Called<'_>,
        items: &[Item<'_>],
    ) -> Vec<(Option<usize>, Sent)> {
        // The emulator records a call, and has no answer.
        let answer =
            (self.pipe.settings.reads_answer && callee.lane.target.route != Route::Recorded).then(AnswerSlot::default);
        let records = &self.job.records;
        let send = async {
            let array = self.array(stage, items)?;
            let body = if self.pipe.settings.wraps_records { format!(r#"{{"Records":{array}}}"#) } else { array };
            let payload = Payload { body: body.into(), ..Payload::default() };
            self.call(callee, items, payload, answer.as_ref()).await?;
            let Some(answer) = &answer else { return Ok(Default::default()) };
            let is_known = |name: &str| records.iter().any(|it| it.record.name == name);
            answers::failed_names(answer.get().ok_or_else(incomplete_answer)?, is_known).ok_or_else(|| {
                let why = "the answer's `batchItemFailures` must be a list of objects, each with the `itemIdentifier` of a \
                           record of the batch";
                Setback::Failed(Failure::temporary(why.to_owned()))
            })
        };
        match send.await {
            Ok(names) => {
                let named = (0..records.len()).filter(|at| names.contains(&records[*at].record.name));
                [(None, Ok(Done::Delivered))]
                    .into_iter()
                    .chain(named.map(|at| (Some(at), Err(named_as_failed()))))
                    .collect()
            }
            Err(setback) => vec![(None, Err(setback))],
        }
    }

    /// Sends one item by itself.
    pub(super) async fn send_one(&self, (stage, callee): Called<'_>, item: &Item<'_>) -> Sent {
        let items = std::slice::from_ref(item);
        if is_bus(&stage.arn) {
            return self.send_to_outside_bus(callee, item).await;
        }
        let deduplication_id = self.pipe.settings.deduplication_id.as_ref().map(|it| it.value(|| item.readable()));
        let deduplication_id = deduplication_id.transpose().map_err(Setback::unusable)?;
        let payload = Payload {
            body: self.body(stage, item)?.into(),
            deduplication_id: deduplication_id.as_deref().and_then(key_of_text).unwrap_or_default(),
            ..Payload::default()
        };
        let answer = stage.arn.resource_of("events", "api-destination").map(|_| AnswerSlot::default());
        self.call(callee, items, payload, answer.as_ref()).await?;
        // Most webhooks know nothing of this member, so any other answer is a success.
        match answer.as_ref().and_then(|slot| slot.get()).is_some_and(|answer| answers::names_failures(answer)) {
            true => Err(named_as_failed()),
            false => Ok(Done::Delivered),
        }
    }

    /// A bus in AWS takes a whole event.
    async fn send_to_outside_bus(&self, callee: &Callee, item: &Item<'_>) -> Sent {
        let (entry, id, now) =
            (self.entry(item)?, self.id_of(std::slice::from_ref(item))?, self.pipe.context().clock.wall());
        let event =
            envelope::render(&entry, id, &self.pipe.scope, now).map_err(|refusal| answers::of_put(refusal.into()))?;
        let payload = Payload { body: event.into(), ..Payload::default() };
        let (permit, event) = (self.permit(callee, Some(&(&entry).into()))?, payload.body.clone());
        let call = UnstoredCall { permit, id, event, payload, http: HttpParameters::default(), answer: None };
        self.make(callee, call).await.map(|()| Done::Delivered)
    }

    /// Makes one call for these items. The first gives the key and the HTTP parameters.
    pub(super) async fn call(
        &self,
        callee: &Callee,
        items: &[Item<'_>],
        mut payload: Payload,
        answer: Option<&AnswerSlot>,
    ) -> Result<(), Setback> {
        let (Some(first), target) = (items.first(), &callee.lane.target) else { return Ok(()) };
        let id = self.id_of(items)?;
        let http = match target.http == HttpParameters::default() {
            true => HttpParameters::default(),
            false => transform::parameters(&target.http, first.readable())
                .map_err(|why| Setback::unusable(why.to_string()))?,
        };
        let own_key = first.key.and_then(key_of_text);
        let key = match self.pipe.settings.key.as_ref().filter(|_| target.settings != KindSettings::None) {
            Some(setting) => setting.value(|| first.readable()).map_err(Setback::unusable)?,
            None => own_key.clone().unwrap_or_else(|| id.to_string()),
        };
        if target.arn.service() == "bascule" {
            payload.ordering_key = own_key.unwrap_or_default();
        }
        // Such records must not reach a log file in plain text. Any message of a queue can have kept its bus's key.
        let (view, source) = (&self.permits.view, self.permits.source.target.local_arn());
        payload.had_customer_key = target.arn.service() == "logs"
            || source.and_then(|arn| view.queue_of(arn)).is_some_and(|queue| view.keys.key_of(queue.uid).is_some());
        let event = self.event_around(first, id, &key).into();
        let call = UnstoredCall {
            permit: self.permit(callee, None)?,
            id,
            event,
            payload,
            http,
            answer: answer.map(Arc::clone),
        };
        self.make(callee, call).await
    }

    async fn make(&self, Callee { lane, .. }: &Callee, call: UnstoredCall) -> Result<(), Setback> {
        let outcome = self.pipe.context().call_unstored((&self.permits.view, lane), call, &self.pipe.may_send).await;
        answers::of_call(outcome, lane.target.route)
    }

    /// Returns the permit for a call, and decides on its event if the policies need that.
    pub(super) fn permit(&self, callee: &Callee, event: Option<&EventAttributes>) -> Result<DeliveryPermit, Setback> {
        let (context, view) = (self.pipe.context(), &self.permits.view);
        let decide = || authorization::authorize_delivery(view, &callee.lane, event, context.clock.wall());
        callee.permit.map_or_else(decide, Ok).map_err(|denial| {
            context.put.steps().entrances().add_denied(view, &callee.lane);
            Setback::Failed(Failure::temporary(denial.public_reason))
        })
    }

    /// Returns an id that is the same in each repeat of these items, if they have an identity.
    pub(super) fn id_of(&self, items: &[Item<'_>]) -> Result<EventId, Setback> {
        match items.iter().map(|it| it.identity.as_deref()).collect::<Option<Vec<_>>>() {
            Some(identities) => Ok(self.pipe.event_id(&identities.join("\n"))),
            None => self.pipe.context().put.new_event_id().map_err(|error| Setback::blocked(error.to_string())),
        }
    }

    /// Returns the event from which a destination takes its key, its subject or the attributes of a CloudEvent.
    fn event_around(&self, item: &Item<'_>, id: EventId, key: &str) -> String {
        let (pipe, time) =
            (self.pipe, item.created.unwrap_or_else(|| self.pipe.context().clock.wall()).rfc3339_seconds());
        let (name, label, arn) = (&pipe.stored.name, pipe.settings.source.label(), pipe.arn_text());
        let (account, region, key, detail) = (pipe.scope.account(), pipe.scope.region(), quoted(key), item.readable());
        format!(
            r#"{{"version":"0","id":"{id}","detail-type":"Event from {label}","source":"Pipe {name}","account":"{account}","time":"{time}","region":"{region}","resources":["{arn}"],"{KEY_MEMBER}":{key},"detail":{detail}}}"#
        )
    }

    /// Returns what a stage gets for one item.
    pub(super) fn body(&self, stage: &Stage, item: &Item<'_>) -> Result<String, Setback> {
        let Some(template) = &stage.template else { return Ok(item.original()) };
        let (pipe, settings) = (self.pipe, &self.pipe.settings);
        let reserved = |name| match name {
            Reserved::PipeArn => quoted(pipe.arn_text()),
            Reserved::PipeName => quoted(&pipe.stored.name),
            Reserved::SourceArn => quoted(&settings.source.name),
            Reserved::EnrichmentArn => {
                quoted(&settings.enrichment.as_ref().map(|it| it.arn.to_string()).unwrap_or_default())
            }
            Reserved::TargetArn => quoted(&settings.target.arn.to_string()),
            Reserved::IngestionTime => quoted(&pipe.context().clock.wall().rfc3339_seconds()),
            Reserved::Event => item.original(),
            Reserved::EventJson => item.readable().to_owned(),
        };
        template.render(item.readable(), &reserved).map_err(Setback::unusable)
    }

    fn array(&self, stage: &Stage, items: &[Item<'_>]) -> Result<String, Setback> {
        let mut array = "[".to_owned();
        for (at, item) in items.iter().enumerate() {
            let body = self.body(stage, item)?;
            array.push_str(if at == 0 { "" } else { "," });
            array.push_str(&if stage.template.is_none() || is_json(&body) { body } else { quoted(&body) });
            if array.len() > ARRAY_LIMIT_BYTES {
                return Err(Setback::unusable(format!("the batch has more than {ARRAY_LIMIT_BYTES} bytes")));
            }
        }
        Ok(array + "]")
    }
}
