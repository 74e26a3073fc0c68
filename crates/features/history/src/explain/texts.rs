//! Replaces the stored error texts in the facts of an answer with what the caller may see of them.

use std::collections::BTreeMap;

use bascule_ingress::ports::history::ExplainQuery;
use bascule_model::uid::Uid;
use bascule_routing::event_text::{self, ERROR_MESSAGE, EventText, TextReader, TextSource};

use super::live::{Leader, Live};
use crate::query::History;
use crate::record::{EventRecord, MessageRecord};

/// Changes the stamp, so the record's event cannot be decrypted afterwards.
pub(super) async fn read_arrival(reader: &mut TextReader<'_>, record: &mut EventRecord) {
    let source = TextSource { key: event_text::key_of(&record.frame), target_arn: "" };
    record.refusal_message = reader.read(&record.refusal_message, source).await;
    if let Some(violation) = record.stamp.as_mut().and_then(|stamp| stamp.violation.as_mut()) {
        violation.message = reader.read(&violation.message, source).await;
    }
}

pub(super) async fn read_deliveries(reader: &mut TextReader<'_>, record: &mut EventRecord) {
    let EventRecord { frame, targets, attempts, ends, .. } = record;
    let (key, targets) = (event_text::key_of(frame), &*targets);
    let source = |uid: u64| {
        let target = targets.iter().find(|target| target.uid == uid);
        TextSource { key, target_arn: target.map_or("", |target| &target.target_arn) }
    };
    for attempt in attempts {
        attempt.message = reader.read(&attempt.message, source(attempt.target)).await;
        tokio::task::coop::consume_budget().await;
    }
    for end in ends {
        for attribute in &mut end.attributes {
            if attribute.name == ERROR_MESSAGE {
                attribute.value = reader.read(&attribute.value, source(end.target)).await;
            }
        }
    }
}

/// A queue has rights of its own, which decide who sees its consumers and their errors.
pub(super) async fn read_messages(history: &History, query: &ExplainQuery, record: &mut EventRecord) {
    let (mut known, mut keys) = (BTreeMap::new(), BTreeMap::new());
    for MessageRecord { step, .. } in &mut record.messages {
        let of_queue =
            || query.view.queue_by_uid(Uid(step.queue)).map(|queue| (query.queue_rights)(queue.settings.name.as_str()));
        let rights = known.entry(step.queue).or_insert_with(of_queue).unwrap_or_default();
        if !rights.sees_consumers {
            step.consumer.clear();
        }
        // A message keeps its key when it moves, so the rights on its present queue do not cover that key.
        let mut guards =
            EventText::of_stored(&step.error).key().into_iter().flat_map(|id| query.view.keys.guards_of_data_key(id));
        let sees_error = rights.sees_errors
            && query.shows_content
            && guards.all(|key| *keys.entry(key.uid).or_insert_with(|| (query.may_decrypt)(key)));
        let permit = query.texts.filter(|_| sees_error);
        let permit = permit.map(|permit| permit.for_errors_of_message(Uid(step.error_owner)));
        step.error = history.text_reader(&query.view, permit).read(&step.error, TextSource::default()).await;
    }
}

pub(super) async fn read_live(reader: &mut TextReader<'_>, live: &mut Live) {
    if let Leader::Pending { backlog, .. } = &mut live.leader
        && let Some(last) = &mut backlog.last_attempts
    {
        last.error_message = reader.read(&last.error_message, TextSource::default()).await;
    }
}
