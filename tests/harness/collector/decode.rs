//! Decodes an OTLP request into its items.

use std::collections::BTreeMap;

use anyhow::bail;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::logs::v1::{LogRecord, LogsData};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{Metric, MetricsData, NumberDataPoint, number_data_point};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};
use prost::Message as _;

use super::Item;
use crate::Outcome;

/// The items of a request to `path`.
pub(super) fn items(path: &str, request: &[u8]) -> Outcome<Vec<Item>> {
    let mut all = Vec::new();
    let mut add = |signal: &str, resource: Option<Resource>, items: Vec<Item>| {
        let resource = texts(resource.unwrap_or_default().attributes);
        let complete = |item| Item { signal: signal.to_owned(), resource: resource.clone(), ..item };
        all.extend(items.into_iter().map(complete));
    };
    match path {
        "/v1/traces" | "/opentelemetry.proto.collector.trace.v1.TraceService/Export" => {
            for part in TracesData::decode(request)?.resource_spans {
                add("traces", part.resource, part.scope_spans.into_iter().flat_map(|it| it.spans).map(span).collect());
            }
        }
        "/v1/metrics" | "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export" => {
            for part in MetricsData::decode(request)?.resource_metrics {
                let metrics = part.scope_metrics.into_iter().flat_map(|it| it.metrics);
                add("metrics", part.resource, metrics.flat_map(points).collect());
            }
        }
        "/v1/logs" | "/opentelemetry.proto.collector.logs.v1.LogsService/Export" => {
            for part in LogsData::decode(request)?.resource_logs {
                add(
                    "logs",
                    part.resource,
                    part.scope_logs.into_iter().flat_map(|it| it.log_records).map(log).collect(),
                );
            }
        }
        _ => bail!("OTLP has no path `{path}`"),
    }
    Ok(all)
}

fn span(span: Span) -> Item {
    Item {
        kind: format!("{:?}", span.kind()),
        is_error: span.status.is_some_and(|status| status.code() == StatusCode::Error),
        name: span.name,
        trace_id: hex::encode(span.trace_id),
        span_id: hex::encode(span.span_id),
        parent_id: hex::encode(span.parent_span_id),
        attributes: texts(span.attributes),
        ..Item::default()
    }
}

fn points(metric: Metric) -> Vec<Item> {
    let point = |kind: &str, value: f64, attributes: Vec<KeyValue>| Item {
        name: metric.name.clone(),
        kind: kind.to_owned(),
        value,
        attributes: texts(attributes),
        ..Item::default()
    };
    let number = |kind: &str, it: NumberDataPoint| match it.value {
        Some(number_data_point::Value::AsDouble(value)) => point(kind, value, it.attributes),
        _ => point(kind, f64::NAN, it.attributes),
    };
    match metric.data {
        Some(Data::Gauge(gauge)) => gauge.data_points.into_iter().map(|it| number("Gauge", it)).collect(),
        Some(Data::Sum(sum)) => sum.data_points.into_iter().map(|it| number("Sum", it)).collect(),
        Some(Data::Histogram(histogram)) => {
            let all = histogram.data_points.into_iter();
            all.map(|it| point("Histogram", it.bucket_counts.iter().sum::<u64>() as f64, it.attributes)).collect()
        }
        _ => Vec::new(),
    }
}

fn log(record: LogRecord) -> Item {
    Item {
        kind: format!("{:?}", record.severity_number()),
        name: record.event_name,
        trace_id: hex::encode(record.trace_id),
        span_id: hex::encode(record.span_id),
        body: text(record.body),
        attributes: texts(record.attributes),
        ..Item::default()
    }
}

fn texts(attributes: Vec<KeyValue>) -> BTreeMap<String, String> {
    attributes.into_iter().map(|it| (it.key, text(it.value))).collect()
}

fn text(value: Option<AnyValue>) -> String {
    match value.and_then(|it| it.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        other => format!("{other:?}"),
    }
}
