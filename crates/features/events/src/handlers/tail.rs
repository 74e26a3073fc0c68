//! Handles TailEvents, which streams a live sample of a bus's events without affecting delivery.
//!
//! In: a bus, a pattern and a rate limit; events copied from the publish path.
//! Out: matching events up to the rate limit; counts of skipped events.
//! Never: blocking a publisher, showing an event that was not accepted, or skipping events without reporting it. An
//! event whose write was not confirmed is not shown, although it may be stored.

mod rate_limit;

use std::time::Duration;

use futures_util::{Stream, stream};
use tokio::sync::watch;

use bascule_api::status::Refusal;
use bascule_api::v1::tail_events_response::Says;
use bascule_api::v1::{TailEventsRequest, TailEventsResponse, TailSkipped, TailStarted, TailedEvent};
use bascule_handlers::request_fields;
use bascule_ingress::errors;
use bascule_ingress::limits::STREAM_RETRY_MS;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, StreamPermit, shutting_down};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::PATTERN_LIMIT_CHARS;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_pattern::{Event, Pattern};
use bascule_permissions::limits::PATTERN_LIMIT_BYTES;
use bascule_routing::event_tail::{AcceptedEvent, TailItem, TailReceiver};

use crate::Handlers;
use crate::handlers::tail::rate_limit::{TailDecision, TailLimiter};
use crate::limits::{TAIL_CHECK_INTERVAL_MS, TAIL_DEFAULT_RATE_EVENTS, TAIL_LIMIT_RATE_EVENTS, TAIL_SCAN_LIMIT_BYTES};

/// A validated TailEvents request.
pub(super) struct TailInput {
    bus: request_fields::NameOrArn,
    pattern: Option<Pattern>,
    rate: u32,
}

pub(super) fn check(_: &Authorized, request: TailEventsRequest) -> Result<TailInput, Refusal> {
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    let text = &request.event_pattern;
    if text.len() > PATTERN_LIMIT_BYTES {
        Fault::check_max_chars("EventPattern", text, PATTERN_LIMIT_CHARS).map_err(errors::fault)?;
    }
    let pattern = (!text.is_empty()).then(|| Pattern::parse(text)).transpose().map_err(|why| errors::pattern(&why))?;
    let rate = match request.max_events_per_second {
        0 => TAIL_DEFAULT_RATE_EVENTS,
        rate => rate,
    };
    if rate > TAIL_LIMIT_RATE_EVENTS {
        let reason = format!("it must be 0 to {TAIL_LIMIT_RATE_EVENTS}");
        return Err(errors::field("MaxEventsPerSecond", reason, &rate.to_string()));
    }
    Ok(TailInput { bus, pattern, rate })
}

/// Returns the response stream of one tail.
///
/// # Errors
/// Fails with [`Reason::ResourceNotFound`] if the bus does not exist, or [`Reason::Overloaded`] if too many tails are
/// open.
pub(super) fn responses(
    service: Handlers,
    held: StreamPermit,
    asked: TailInput,
) -> Result<impl Stream<Item = Result<TailEventsResponse, Refusal>> + Send, Refusal> {
    let tail = Box::new(Tail::begin(service, held, asked)?);
    Ok(stream::try_unfold(tail, |mut tail| async {
        let says = tail.next().await?;
        Ok(Some((TailEventsResponse { says: Some(says) }, tail)))
    }))
}

struct Tail {
    service: Handlers,
    held: StreamPermit,
    bus: Uid,
    name: String,
    pattern: Option<Pattern>,
    pace: TailLimiter,
    tap: TailReceiver,
    changes: watch::Receiver<ControlIndex>,
    /// The first response, until it is sent.
    started: Option<TailStarted>,
    /// The error that ends the stream after the final skip report.
    end: Option<Refusal>,
}

impl Tail {
    fn begin(
        service: Handlers,
        held: StreamPermit,
        TailInput { bus, pattern, rate }: TailInput,
    ) -> Result<Self, Refusal> {
        // Subscribe before the lookup, so that a later deletion is not missed.
        let changes = service.services.view_store.changes();
        let view = service.services.view_store.current();
        let account = held.permit().account();
        let scope = Services::cluster(&view)?.scope.of_account(account);
        let name = bus.local_name(&scope, account, Noun::Bus)?;
        let row = view.bus(account, name).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, name)))?;
        let tap = service.services.put.tails().open(row.uid);
        let started =
            TailStarted { event_bus_arn: Arn::bus(&scope, &row.name).to_string(), max_events_per_second: rate };
        Ok(Self {
            bus: row.uid,
            name: name.to_owned(),
            pattern,
            pace: TailLimiter::new(rate, service.services.clock.boot()),
            tap,
            changes,
            started: Some(started),
            end: None,
            held,
            service,
        })
    }

    /// Returns the next response. Before the stream ends, it reports the skipped events, including those still
    /// buffered.
    async fn next(&mut self) -> Result<Says, Refusal> {
        if let Some(started) = self.started.take() {
            return Ok(Says::Started(started));
        }
        if let Some(end) = self.end.take() {
            return Err(end);
        }
        match self.step().await {
            Err(end) => match self.final_report() {
                Some(skipped) => {
                    self.end = Some(end);
                    Ok(Says::Skipped(skipped))
                }
                None => Err(end),
            },
            says => says,
        }
    }

    async fn step(&mut self) -> Result<Says, Refusal> {
        loop {
            self.check_active()?;
            if let Some(skipped) = self.pace.skipped(self.service.services.clock.boot()) {
                return Ok(Says::Skipped(skipped));
            }
            let Some(passed) = self.wait().await? else { continue };
            if let Some(shown) = self.scan(passed).await {
                // The wait may have been long, so check the permission again.
                self.check_active()?;
                return Ok(Says::Event(shown));
            }
        }
    }

    /// Fails if the caller has lost permission, the node is shutting down, or the bus was deleted.
    fn check_active(&self) -> Result<(), Refusal> {
        self.held.recheck()?;
        if self.service.stack.is_draining() {
            return Err(shutting_down().with_retry_after(Duration::from_millis(STREAM_RETRY_MS)));
        }
        match self.service.services.view_store.current().bus_by_uid(self.bus) {
            Some(_) => Ok(()),
            None => Err(errors::fault(Fault::not_found(Noun::Bus, self.name.as_str()))),
        }
    }

    fn final_report(&mut self) -> Option<TailSkipped> {
        while let Some(passed) = self.tap.try_next() {
            self.pace.missed(match passed {
                TailItem::Missed(count) => count,
                TailItem::Event(_) => 1,
            });
        }
        self.pace.last()
    }

    /// Waits for an event, a view change, shutdown or the next periodic check.
    async fn wait(&mut self) -> Result<Option<TailItem>, Refusal> {
        let Self { service, held, tap, changes, pace, .. } = self;
        let limit_ms = pace.report_due_in_ms(service.services.clock.boot()).unwrap_or(TAIL_CHECK_INTERVAL_MS);
        tokio::select! {
            passed = tap.next() => Ok(Some(passed)),
            refusal = held.ended() => Err(refusal),
            () = service.stack.drained() => Ok(None),
            Ok(()) = changes.changed() => Ok(None),
            () = tokio::time::sleep(Duration::from_millis(limit_ms)) => Ok(None),
        }
    }

    /// Scans `first` and the buffered events for one to show. Yields after a limited number of bytes.
    async fn scan(&mut self, first: TailItem) -> Option<TailedEvent> {
        let mut next = Some(first);
        let mut looked_bytes = 0;
        while let Some(passed) = next {
            match passed {
                TailItem::Missed(count) => self.pace.missed(count),
                TailItem::Event(passing) => {
                    if let Some(shown) = self.filter_event(&passing) {
                        return Some(shown);
                    }
                    looked_bytes += passing.text.len();
                }
            }
            if looked_bytes >= TAIL_SCAN_LIMIT_BYTES {
                tokio::task::yield_now().await;
                return None;
            }
            next = self.tap.try_next();
        }
        None
    }

    /// Returns the event if it matches the pattern and is within the rate limit.
    fn filter_event(&mut self, passing: &AcceptedEvent) -> Option<TailedEvent> {
        // The publish path has already parsed this text, so it is valid UTF-8.
        let text = std::str::from_utf8(&passing.text).ok()?;
        let wanted = self.pattern.as_ref().map(|pattern| match Event::parse(text) {
            Ok(event) => pattern.matches(&event).ok(),
            Err(_) => None,
        });
        let now = self.service.services.clock.boot();
        match wanted {
            Some(Some(false)) => None,
            Some(None) => {
                self.pace.undecided();
                None
            }
            None | Some(Some(true)) => match self.pace.keep(now) {
                TailDecision::Shown => Some(TailedEvent { event_id: passing.id.to_string(), event: text.to_owned() }),
                TailDecision::Skipped => None,
            },
        }
    }
}
