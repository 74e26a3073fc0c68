//! Converts Prometheus metrics to cumulative OTLP metrics. Names stay as they are, so that the same queries work.

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint, Sum,
};
use prometheus::proto::{Metric as Series, MetricFamily, MetricType};
use prost::Message as _;

use bascule_model::time::Millis;

use super::limits::{BATCH_BYTES, METRIC_LIMIT_POINTS};
use super::messages::{nanos, text};

/// The encoded metrics of one request.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) metrics: Vec<Vec<u8>>,
    pub(super) points: u64,
    bytes: usize,
}

/// `since` is when the counters were zero.
pub(super) fn batches(families: &[MetricFamily], since: Millis, now: Millis) -> Vec<Batch> {
    let (mut batches, mut open) = (Vec::new(), Batch::default());
    for family in families {
        for series in family.get_metric().chunks(METRIC_LIMIT_POINTS) {
            let Some(data) = convert(family.get_field_type(), series, nanos(since), nanos(now)) else { continue };
            let (name, description) = (family.name().to_owned(), family.help().to_owned());
            let unit = unit_of(&name).to_owned();
            let metric = Metric { name, description, unit, data: Some(data), ..Metric::default() }.encode_to_vec();
            if open.bytes >= BATCH_BYTES {
                batches.push(std::mem::take(&mut open));
            }
            open.bytes += metric.len();
            open.points += series.len() as u64;
            open.metrics.push(metric);
        }
    }
    batches.extend((open.points > 0).then_some(open));
    batches
}

/// Prometheus has a metric's unit in its name. OTLP has a field for it, in the symbols of UCUM.
fn unit_of(name: &str) -> &'static str {
    match name.trim_end_matches("_total").rsplit('_').next() {
        Some("seconds") => "s",
        Some("bytes") => "By",
        _ => "",
    }
}

fn convert(kind: MetricType, series: &[Series], start_time_unix_nano: u64, time_unix_nano: u64) -> Option<Data> {
    let aggregation_temporality = AggregationTemporality::Cumulative.into();
    let number = |one: &Series, value: f64| NumberDataPoint {
        attributes: labels(one),
        start_time_unix_nano,
        time_unix_nano,
        value: Some(Value::AsDouble(value)),
        ..NumberDataPoint::default()
    };
    Some(match kind {
        MetricType::COUNTER => {
            let data_points = series.iter().map(|one| number(one, one.get_counter().get_value())).collect();
            Data::Sum(Sum { data_points, aggregation_temporality, is_monotonic: true })
        }
        MetricType::GAUGE => Data::Gauge(Gauge {
            data_points: series.iter().map(|one| number(one, one.get_gauge().get_value())).collect(),
        }),
        MetricType::HISTOGRAM => {
            let timed = |point| HistogramDataPoint { start_time_unix_nano, time_unix_nano, ..point };
            Data::Histogram(Histogram {
                data_points: series.iter().map(buckets).map(timed).collect(),
                aggregation_temporality,
            })
        }
        // The node has no such metrics.
        MetricType::SUMMARY | MetricType::UNTYPED => return None,
    })
}

/// Prometheus counts each value in all buckets from its own upwards, and OTLP only in its own.
fn buckets(series: &Series) -> HistogramDataPoint {
    let histogram = series.get_histogram();
    let (count, mut below) = (histogram.get_sample_count(), 0);
    let finite = histogram.get_bucket().iter().filter(|bucket| bucket.upper_bound().is_finite());
    let cumulative = finite.clone().map(|bucket| bucket.cumulative_count()).chain([count]);
    HistogramDataPoint {
        attributes: labels(series),
        count,
        sum: Some(histogram.get_sample_sum()),
        bucket_counts: cumulative.map(|up_to| up_to.saturating_sub(std::mem::replace(&mut below, up_to))).collect(),
        explicit_bounds: finite.map(|bucket| bucket.upper_bound()).collect(),
        ..HistogramDataPoint::default()
    }
}

fn labels(series: &Series) -> Vec<KeyValue> {
    series.get_label().iter().map(|label| text(label.name(), label.value())).collect()
}

#[cfg(test)]
mod tests {
    use prometheus::core::Collector as _;
    use prometheus::{HistogramOpts, IntCounterVec, Opts};

    use super::*;

    #[test]
    fn each_value_of_a_histogram_is_counted_in_one_bucket() {
        let histogram =
            prometheus::Histogram::with_opts(HistogramOpts::new("h", "help").buckets(vec![1.0, 2.0])).unwrap();
        [0.5, 1.0, 2.0, 3.0, 4.0, 5.0].into_iter().for_each(|value| histogram.observe(value));
        let found = batches(&histogram.collect(), Millis(1), Millis(2));
        let data = Metric::decode(found[0].metrics[0].as_slice()).unwrap().data;
        let Some(Data::Histogram(Histogram { data_points, aggregation_temporality: 2 })) = data else {
            panic!("not cumulative")
        };
        let expected = HistogramDataPoint {
            start_time_unix_nano: 1_000_000,
            time_unix_nano: 2_000_000,
            count: 6,
            sum: Some(15.5),
            bucket_counts: vec![2, 1, 3],
            explicit_bounds: vec![1.0, 2.0],
            ..HistogramDataPoint::default()
        };
        assert_eq!(data_points, [expected]);
    }

    #[test]
    fn the_unit_follows_from_the_name() {
        for (name, unit) in [("a_seconds", "s"), ("a_seconds_total", "s"), ("a_bytes_total", "By"), ("a_total", "")] {
            let found = batches(&prometheus::Counter::new(name, "help").unwrap().collect(), Millis(1), Millis(2));
            assert_eq!(Metric::decode(found[0].metrics[0].as_slice()).unwrap().unit, unit, "{name}");
        }
    }

    #[test]
    fn a_large_metric_is_spread_over_several_requests() {
        let counters = IntCounterVec::new(Opts::new("c", "help"), &["rule"]).unwrap();
        (0..3_000).for_each(|nth| counters.with_label_values(&[format!("{nth:1000}")]).inc());
        let found = batches(&counters.collect(), Millis(1), Millis(2));
        assert_eq!(found.iter().map(|batch| batch.points).sum::<u64>(), 3_000);
        assert!(found.len() > 1 && found.iter().all(|batch| batch.bytes < 2 * BATCH_BYTES));
        assert!(batches(&[], Millis(1), Millis(2)).is_empty());
    }
}
