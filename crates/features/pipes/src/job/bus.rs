//! Makes events of items, and puts them on a built-in bus.

use bascule_authz::permit::Permit;
use bascule_model::event::Entry;
use bascule_model::limits::PUT_EVENTS_LIMIT_BYTES;
use bascule_model::order::key_of_text;
use bascule_model::time::Millis;
use bascule_routing::put::{PipedEvent, Transferred};
use bascule_statemachine::codec::shard::{Origin, OriginKind};
use bascule_targets::invokers::is_current;
use bascule_view::View;

use crate::item::Item;
use crate::job::{Blocked, Sent, Setback, Work, answers};
use crate::template::Parameter;
use crate::window::Done;

impl Work<'_> {
    /// Returns the result of each item.
    pub(super) async fn put(&self, items: &[Item<'_>]) -> Vec<Sent> {
        let (mut results, mut rest) = (Vec::<Sent>::with_capacity(items.len()), items);
        while !rest.is_empty() {
            // A template can make the events larger than one put takes. Those of the next must not overtake a failure.
            if results.iter().any(Result::is_err) {
                results.resize(items.len(), Err(Setback::NotTried));
                break;
            }
            let part = self.put_some(rest).await;
            rest = &rest[part.len()..];
            results.extend(part);
        }
        results
    }

    /// Puts the first items, at least one, and returns their results.
    async fn put_some(&self, items: &[Item<'_>]) -> Vec<Sent> {
        let (context, lane) = (self.pipe.context(), &self.permits.target.lane);
        // Rules are matched in the newest view, so that a slow enrichment makes no event miss a new one.
        let view = context.view_store.current();
        if !(self.pipe.may_send)() || !is_current(&self.permits.view, &view, lane.uid) {
            return vec![Err(Setback::Blocked(Blocked::default()))];
        }
        let (mut results, mut events, mut positions) = (Vec::new(), Vec::new(), Vec::new());
        let (mut line, mut last_group, mut has_failed, mut bytes) = (0, None, false, 0);
        for item in items {
            let group = item.owner.map(|at| &self.job.records[at].record.group);
            if group != last_group {
                (line, last_group, has_failed) = (line + 1, group, false);
            }
            match if has_failed { Err(Setback::NotTried) } else { self.event(&view, item, line) } {
                Ok(event) => {
                    bytes += event.entry.size_bytes();
                    if bytes > PUT_EVENTS_LIMIT_BYTES / 2 && !results.is_empty() {
                        break;
                    }
                    positions.push(results.len());
                    events.push(event);
                    results.push(Err(Setback::NotTried));
                }
                Err(setback) => {
                    has_failed = true;
                    results.push(Err(setback));
                }
            }
        }
        let origin = Origin::of(OriginKind::Pipe, self.pipe.arn_text().to_owned());
        for (at, result) in
            positions.into_iter().zip(context.put.put_piped(&view, (&self.pipe.scope, &origin), &events).await)
        {
            results[at] = result.map_err(answers::of_put).map(|outcome| {
                context.put.steps().entrances().add_delivered(&view, lane);
                if outcome == Transferred::Unmatched { Done::Unmatched } else { Done::Delivered }
            });
        }
        results
    }

    fn event(&self, view: &View, item: &Item<'_>, line: usize) -> Result<PipedEvent, Setback> {
        let (entry, target) = (self.entry(item)?, &self.permits.target);
        let permit = self.permit(target, target.permit.is_none().then(|| (&entry).into()).as_ref())?;
        let missing = || Setback::blocked(format!("the bus `{}` does not exist", target.lane.target.arn));
        Ok(PipedEvent {
            bus: Permit::of_delivery(view, permit).ok_or_else(missing)?,
            id: self.id_of(std::slice::from_ref(item))?,
            token: item.identity.as_deref().map(|identity| self.pipe.token(identity)),
            line,
            entry,
        })
    }

    /// Returns the event that an item becomes. An outbox row has the fields of one, and any other is its detail.
    pub(super) fn entry(&self, item: &Item<'_>) -> Result<Entry, Setback> {
        let (settings, name) = (&self.pipe.settings, &self.pipe.stored.name);
        let value = |setting: &Parameter| setting.value(|| item.readable()).map_err(Setback::unusable);
        let (source, detail_type, detail) = match item.outbox_event() {
            Some((source, detail_type, detail)) => (source, detail_type, Some(detail)),
            None => (format!("Pipe {name}"), format!("Event from {}", settings.source.label()), None),
        };
        let parse_time = |text: String| {
            Millis::parse(&text)
                .map_err(|_| Setback::unusable("`EventTime`: the value is not a time in RFC 3339".to_owned()))
        };
        let entry = Entry {
            source: settings.event.source.as_ref().map_or(Ok(source), value)?,
            detail_type: settings.event.detail_type.as_ref().map_or(Ok(detail_type), value)?,
            detail: match detail.filter(|_| settings.target.template.is_none()) {
                Some(detail) => detail.to_owned(),
                None => self.body(&settings.target, item)?,
            },
            resources: settings.event.resources.iter().map(value).collect::<Result<_, _>>()?,
            time: settings.event.time.as_ref().map(|it| value(it).and_then(parse_time)).transpose()?.or(item.created),
            ordering_key: item.key.and_then(key_of_text).unwrap_or_default(),
            ..Entry::default()
        };
        match entry.size_bytes() {
            ..PUT_EVENTS_LIMIT_BYTES => Ok(entry),
            size => Err(Setback::unusable(format!(
                "its event has {size} bytes, and must have fewer than {PUT_EVENTS_LIMIT_BYTES}"
            ))),
        }
    }
}
