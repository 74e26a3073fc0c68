//! The mock cluster's metrics. Each has two periods, and one node is silent.

use bascule_api::time::timestamp;
use bascule_api::v1::metrics_server::Metrics;
use bascule_model::time::Millis;

use super::*;

fn result(name: &str) -> MetricDataResult {
    let (statistic, unit, values) = match name.ends_with("Latency") {
        true => (Statistic::Average, "Milliseconds", [12.5, 8.0]),
        false => (Statistic::Sum, "Count", [3.0, 0.0]),
    };
    let point = |(ms, value): (u64, f64)| Datapoint { timestamp: Some(timestamp(Millis(ms))), value };
    let datapoints = [60_000, 120_000].into_iter().zip(values).map(point).collect();
    let (metric_name, statistic) = (name.to_owned(), statistic.into());
    MetricDataResult { metric_name, statistic, unit: unit.into(), datapoints, is_partial: true }
}

answers! { Metrics:
    list_metrics(ListMetricsRequest) -> ListMetricsResponse = |it| {
        let (metrics, next_page_token) = page(&it.page_token, |name| MetricDescription { metric_name: name.into(), unit: "Count".into(), levels: vec!["account".into(), "bus".into()], ..Default::default() });
        Ok(ListMetricsResponse { metrics, next_page_token })
    };
    get_metric_totals(GetMetricTotalsRequest) -> GetMetricTotalsResponse = |_| with!(GetMetricTotalsResponse);
    get_metric_data(GetMetricDataRequest) -> GetMetricDataResponse = |it| {
        let results = it.metric_names.iter().map(|name| result(name)).collect();
        let notes = vec!["the counts of node 3 are missing: it did not answer within 5 seconds".to_owned()];
        gone("event bus", &it.event_bus_name, GetMetricDataResponse { results, period_seconds: 60, notes })
    };
}
