//! The pages, which only read.
//!
//! In: the query of a request, and API responses.
//! Out: a page. A part that the caller may not read says so.
//! Never: a call that changes something, or "fine" for what was not checked.

mod access;
mod archives;
mod audit;
mod bus;
mod buses;
mod cluster;
mod dead_letters;
mod destinations;
mod event;
mod events;
mod findings;
mod held_events;
mod keys;
mod lists;
mod map;
mod metrics;
mod next_steps;
mod overview;
mod pipes;
mod queues;
mod quotas;
mod rates;
mod region_links;
mod rule;
mod schedules;
mod schemas;
mod severity;
mod target;
mod trouble;
mod validators;
mod webhooks;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::ambient::PortFuture;

use crate::html::layout::Page;
use crate::visit::Visit;

pub(crate) fn page<'a>(visit: &'a Visit<'a>) -> PortFuture<'a, Result<Page, Refusal>> {
    match visit.request.path {
        "/" => Box::pin(overview::page(visit)),
        "/map" => Box::pin(map::page(visit)),
        "/buses" => Box::pin(buses::page(visit)),
        "/bus" => Box::pin(bus::page(visit)),
        "/rule" => Box::pin(rule::page(visit)),
        "/target" => Box::pin(target::page(visit)),
        "/events" => Box::pin(events::page(visit)),
        "/event" => Box::pin(event::page(visit)),
        "/dead-letters" => Box::pin(dead_letters::page(visit)),
        "/queues" => Box::pin(queues::list(visit)),
        "/queue" => Box::pin(queues::one(visit)),
        "/schedules" => Box::pin(schedules::list(visit)),
        "/schedule" => Box::pin(schedules::one(visit)),
        "/failed-runs" => Box::pin(held_events::failed_runs(visit)),
        "/pipes" => Box::pin(pipes::list(visit)),
        "/pipe" => Box::pin(pipes::one(visit)),
        "/destinations" => Box::pin(destinations::list(visit)),
        "/destination" => Box::pin(destinations::one(visit)),
        "/webhooks" => Box::pin(webhooks::list(visit)),
        "/webhook" => Box::pin(webhooks::one(visit)),
        "/validators" => Box::pin(validators::list(visit)),
        "/validator" => Box::pin(validators::one(visit)),
        "/quarantine" => Box::pin(held_events::quarantine(visit)),
        "/quotas" => Box::pin(quotas::page(visit)),
        "/archives" => Box::pin(archives::page(visit)),
        "/schemas" => Box::pin(schemas::list(visit)),
        "/schema" => Box::pin(schemas::one(visit)),
        "/access" => Box::pin(access::page(visit)),
        "/findings" => Box::pin(findings::page(visit)),
        "/keys" => Box::pin(keys::page(visit)),
        "/audit" => Box::pin(audit::page(visit)),
        "/cluster" => Box::pin(cluster::page(visit)),
        _ => Box::pin(async { Err(not_found()) }),
    }
}

pub(crate) fn not_found() -> Refusal {
    Refusal::new(Reason::OperationUnknown, "The console has no such page.")
}
