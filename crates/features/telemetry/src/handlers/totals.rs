//! Returns the recent totals of all buses, rules and queues that the caller may see.

use bascule_api::status::Refusal;
use bascule_api::v1::{GetMetricTotalsRequest, GetMetricTotalsResponse, MetricTotals};
use bascule_ingress::ports::metrics::{Level, Metric, MetricKind, PERIOD_STEP_S};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::uid::Uid;
use bascule_permissions::metrics::read_metric;
use bascule_view::View;

use crate::Handlers;

const NAMES_LIMIT_COUNT: usize = 16;
const WINDOW_DEFAULT_S: u32 = 60;
/// Every node keeps the shortest periods at least this long.
const WINDOW_LIMIT_S: u32 = 900;

fn check(_: &Authorized, request: GetMetricTotalsRequest) -> Result<(Vec<Metric>, u32), Refusal> {
    let GetMetricTotalsRequest { metric_names, window_seconds } = request;
    if !(1..=NAMES_LIMIT_COUNT).contains(&metric_names.len()) {
        let reason = format!("it must have 1 to {NAMES_LIMIT_COUNT} names");
        return Err(errors::field("MetricNames", reason, &metric_names.len().to_string()));
    }
    if window_seconds > WINDOW_LIMIT_S || !window_seconds.is_multiple_of(PERIOD_STEP_S) {
        let reason = format!("it must be a multiple of {PERIOD_STEP_S}, at most {WINDOW_LIMIT_S}");
        return Err(errors::field("WindowSeconds", reason, &window_seconds.to_string()));
    }
    let has_total = |metric: &Metric| !matches!(metric.definition().kind, MetricKind::Milliseconds | MetricKind::Bytes);
    let parse = |name: &String| {
        let reason = "it must name a count or a backlog from `bascule metric list`";
        Metric::parse(name).filter(has_total).ok_or_else(|| errors::field("MetricNames", reason, name))
    };
    let metrics = metric_names.iter().map(parse).collect::<Result<_, _>>()?;
    Ok((metrics, if window_seconds == 0 { WINDOW_DEFAULT_S } else { window_seconds }))
}

/// Returns totals that have only their names. Deleted resources and the hidden rules of schedules and pipes have none.
fn named(view: &View, (level, uid): (Level, Uid)) -> Option<MetricTotals> {
    let mut totals = MetricTotals::default();
    match level {
        Level::Account => return None,
        Level::Bus => totals.event_bus_name = view.bus_by_uid(uid)?.name.to_string(),
        Level::Rule => {
            let rule = view.rule(uid)?;
            let bus = view.bus(rule.account, rule.settings.bus.as_str())?;
            (totals.event_bus_name, totals.rule) = (bus.name.to_string(), rule.name.to_string());
        }
        Level::Queue => totals.queue_name = view.queue_by_uid(uid)?.settings.name.to_string(),
    }
    Some(totals)
}

impl Handlers {
    async fn get_totals(&self, validated: Validated<(Vec<Metric>, u32)>) -> Result<GetMetricTotalsResponse, Refusal> {
        let (permit, (metrics, window_s)) = validated.into_parts();
        let found = self.services.metrics.totals(permit.account(), &metrics, window_s).await;
        let (view, mut totals) = (self.services.view_store.current(), Vec::new());
        for (subject, values) in found.values {
            let Some(it) = named(&view, subject) else { continue };
            if permit
                .may(&|scope| read_metric(it.event_bus_name.clone(), it.rule.clone(), it.queue_name.clone(), scope))
            {
                let values = values.into_iter().map(|(metric, value)| (metric.definition().name.to_owned(), value));
                totals.push(MetricTotals { values: values.collect(), ..it });
            }
        }
        Ok(GetMetricTotalsResponse { totals, seconds: found.span_ms as f64 / 1_000.0, notes: found.notes })
    }
}

handlers! {
    GetMetricTotalsRequest: check => get_totals;
}
