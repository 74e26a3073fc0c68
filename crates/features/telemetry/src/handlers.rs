//! Lists the names of metrics, and returns those of an account, bus, rule or queue.
//!
//! In: authorized requests.
//! Out: values that are added up over all nodes.
//! Never: hides that a node did not answer.

mod totals;

use bascule_api::status::Refusal;
use bascule_api::time;
use bascule_api::v1::{
    Datapoint, GetMetricDataRequest, GetMetricDataResponse, ListMetricsRequest, ListMetricsResponse, MetricDataResult,
    MetricDescription,
};
use bascule_handlers::ApiService;
use bascule_handlers::page::Page;
use bascule_handlers::request_fields::{self, NameOrArn};
use bascule_ingress::ports::metrics::{
    Definition, Level, Metric, MetricQuery, READ_LIMIT_QUERIES, Statistic, check_query,
};
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::ARN_LIMIT_CHARS;
use bascule_model::time::Millis;

use crate::Handlers;

const HOUR_MS: u64 = 3_600_000;
/// Every node keeps minutes at least this long.
const MINUTES_KEPT_MS: u64 = 3 * HOUR_MS;

fn check_list(permit: &Authorized, request: ListMetricsRequest) -> Result<(Page, String), Refusal> {
    Fault::check_max_chars("NamePrefix", &request.name_prefix, ARN_LIMIT_CHARS).map_err(errors::fault)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&request.name_prefix])?;
    Ok((page, request.name_prefix.to_ascii_lowercase()))
}

fn describe(metric: Metric) -> MetricDescription {
    let definition = metric.definition();
    let levels = Level::ALL.into_iter().filter(|level| definition.exists_for(*level));
    MetricDescription {
        metric_name: definition.name.to_owned(),
        unit: definition.kind.unit().to_owned(),
        levels: levels.map(|level| level.word().to_owned()).collect(),
        statistics: metric.statistics().iter().map(|statistic| i32::from(*statistic)).collect(),
        description: definition.description.to_owned(),
    }
}

/// A validated GetMetricData request.
struct GetMetricDataInput {
    bus: Option<NameOrArn>,
    queue: Option<NameOrArn>,
    /// What all queries have in common.
    query: MetricQuery,
    metrics: Vec<(Metric, Statistic)>,
}

/// Returns the start, the end and the period, with their defaults.
fn range(request: &GetMetricDataRequest, now: Millis) -> Result<(Millis, Millis, u32), Refusal> {
    let invalid = |field: &str| errors::field(field, "it must be a valid time in 1970 or later", "");
    let to = request.end_time.as_ref().map_or(Some(now.plus(1)), time::millis).ok_or_else(|| invalid("EndTime"))?;
    let from = request.start_time.as_ref().map_or(Some(Millis(to.0.saturating_sub(HOUR_MS))), time::millis);
    let from = from.ok_or_else(|| invalid("StartTime"))?;
    if from >= to {
        let reason = format!("it must be before the end, {}", to.rfc3339_seconds());
        return Err(errors::field("StartTime", reason, &from.rfc3339_seconds()));
    }
    let period_s = match request.period_seconds {
        // A caller's "three hours ago" is a little earlier by the time that it arrives.
        0 if now.since(from) > MINUTES_KEPT_MS + 60_000 => 3_600,
        0 => 60,
        given => given,
    };
    Ok((from, to, period_s))
}

fn check_get(permit: &Authorized, request: GetMetricDataRequest, now: Millis) -> Result<GetMetricDataInput, Refusal> {
    let (from, to, period_s) = range(&request, now)?;
    let unknown = |_| errors::field("Statistic", "it must be a value of the enum", &request.statistic.to_string());
    let statistic = Statistic::try_from(request.statistic).map_err(unknown)?;
    if request.metric_names.len() > READ_LIMIT_QUERIES {
        let reason = format!("it must have at most {READ_LIMIT_QUERIES} names");
        return Err(errors::field("MetricNames", reason, &request.metric_names.len().to_string()));
    }
    let rule = Some(request.rule).filter(|rule| !rule.is_empty());
    let has_bus = rule.is_some() || !request.event_bus_name.is_empty();
    let bus = has_bus.then(|| request_fields::bus("EventBusName", &request.event_bus_name)).transpose()?;
    let queue = (!request.queue_name.is_empty())
        .then(|| request_fields::queue("QueueName", &request.queue_name))
        .transpose()?;
    let (account, name) = (permit.account(), bus.as_ref().map(|bus| bus.name.clone()));
    let query = MetricQuery {
        account,
        metric: String::new(),
        bus: name,
        rule,
        queue: queue.as_ref().map(|queue| queue.name.clone()),
        statistic,
        period_s,
        from,
        to,
    };
    let mut names = request.metric_names;
    if names.is_empty() {
        let has_statistic = |it: &&Metric| statistic == Statistic::Unspecified || it.statistics().contains(&statistic);
        let all = Metric::ALL.iter().filter(has_statistic).map(|metric| metric.definition());
        names.extend(all.filter(|it| it.exists_for(query.level())).map(|it| it.name.to_owned()));
    }
    let checked = names.into_iter().map(|metric| check_query(&MetricQuery { metric, ..query.clone() }));
    let metrics = checked.collect::<Result<_, _>>().map_err(errors::fault)?;
    Ok(GetMetricDataInput { bus, queue, query, metrics })
}

impl Handlers {
    async fn list_metrics(&self, validated: Validated<(Page, String)>) -> Result<ListMetricsResponse, Refusal> {
        let (_, (page, prefix)) = validated.into_parts();
        let mut all = Metric::ALL.to_vec();
        all.retain(|it| it.definition().name.to_ascii_lowercase().starts_with(&prefix));
        all.sort_by_key(|it| it.definition().name);
        let items = all.into_iter().map(|it| (it.definition().name, describe(it)));
        let (metrics, next_page_token) = page.take(&self.services.handles, items)?;
        Ok(ListMetricsResponse { metrics, next_page_token })
    }

    /// Fails if the bus or rule does not exist.
    async fn find_subject(&self, bus: &NameOrArn, query: &MetricQuery) -> Result<(), Refusal> {
        let view = self.services.view(false).await?;
        let name = bus.local_name(&Services::cluster(&view)?.scope, query.account, Noun::Bus)?;
        let bus = view.bus(query.account, name).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, name)))?;
        match query.rule.as_deref() {
            Some(rule) if !bus.rules.contains_key(rule) => Err(errors::fault(Fault::not_found(Noun::Rule, rule))),
            _ => Ok(()),
        }
    }

    async fn get_metric_data(
        &self,
        validated: Validated<GetMetricDataRequest>,
    ) -> Result<GetMetricDataResponse, Refusal> {
        let (permit, request) = validated.into_parts();
        let GetMetricDataInput { bus, queue, query, metrics } =
            check_get(&permit, request, self.services.clock.wall())?;
        if let Some(bus) = &bus {
            self.find_subject(bus, &query).await?;
        }
        if let Some(queue) = &queue {
            let view = self.services.view(false).await?;
            ApiService::find_queue(&view, &permit, queue)?;
        }
        let mut queries = Vec::new();
        for (metric, statistic) in &metrics {
            queries.push(MetricQuery {
                metric: metric.definition().name.to_owned(),
                statistic: *statistic,
                ..query.clone()
            });
        }
        let found = self.services.metrics.read(&queries).await;
        let mut response = GetMetricDataResponse { period_seconds: query.period_s, ..Default::default() };
        for ((metric, statistic), data) in metrics.into_iter().zip(found) {
            // The reason names addresses, which are only for the cluster's operator.
            let silent = data.silent.iter().map(|(node, _)| node.0);
            let silent = silent.map(|node| format!("the counts of node {node} are missing: it did not answer"));
            for note in silent.chain(data.notes) {
                if !response.notes.contains(&note) {
                    response.notes.push(note);
                }
            }
            let Definition { name, kind, .. } = *metric.definition();
            let point = |(start, value): (Millis, f64)| Datapoint { timestamp: Some(time::timestamp(start)), value };
            response.results.push(MetricDataResult {
                metric_name: name.to_owned(),
                statistic: statistic.into(),
                unit: if statistic == Statistic::SampleCount { "Count" } else { kind.unit() }.to_owned(),
                datapoints: data.points.into_iter().map(point).collect(),
                is_partial: data.is_partial,
            });
        }
        Ok(response)
    }
}

handlers! {
    ListMetricsRequest: check_list => list_metrics;
    // Its validation needs the clock, so the handler does it.
    GetMetricDataRequest: |_, request| Ok(request) => get_metric_data;
}
