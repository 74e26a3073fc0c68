//! The metrics registry and its Prometheus text output.

use std::sync::Arc;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Meter, MeterProvider};
use opentelemetry_sdk::metrics::{Aggregation, Instrument, InstrumentKind, SdkMeterProvider, Stream};
use prometheus::proto::Metric;
use prometheus::{Registry, TextEncoder};

use bascule_ingress::cert_expiry::CertHolder;
use bascule_model::ambient::Clock;
use bascule_pki::server::ServerTls;

use crate::process::error::Error;
use crate::trust::cert_watcher;
use crate::trust::certificates::renewal::CertPurpose;
use crate::trust::renewal::RenewalService;

/// Upper bounds of the duration histogram buckets.
const SECONDS: [f64; 16] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0];

/// The metrics registry and meter provider.
pub struct MetricsRegistry {
    registry: Registry,
    provider: SdkMeterProvider,
    shows_names: bool,
}

impl MetricsRegistry {
    /// Creates an empty registry.
    ///
    /// # Errors
    /// Fails if the exporter cannot be built.
    pub fn start() -> Result<Self, Error> {
        let registry = Registry::new();
        let exporter = opentelemetry_prometheus::exporter()
            .with_registry(registry.clone())
            .without_target_info()
            .scope_info_enabled(false)
            .build();
        let exporter = exporter.map_err(|error| Error::Metrics { why: error.to_string() })?;
        let provider = SdkMeterProvider::builder().with_reader(exporter).with_view(in_seconds).build();
        Ok(Self { registry, provider, shows_names: false })
    }

    /// Sets whether the text includes the metrics that name accounts, buses and rules.
    #[must_use]
    pub fn showing_names(self, shows_names: bool) -> Self {
        Self { shows_names, ..self }
    }

    /// Returns the meter for creating instruments, whose names start with `bascule`, except those of the process.
    #[must_use]
    pub fn meter(&self) -> Meter {
        self.provider.meter("bascule")
    }

    /// Returns a handle to the registry.
    #[must_use]
    pub fn registry(&self) -> Registry {
        self.registry.clone()
    }

    /// Renders all metrics in Prometheus text format.
    ///
    /// # Errors
    /// Fails if encoding fails.
    pub fn text(&self) -> Result<String, String> {
        let mut families = self.registry.gather();
        if !self.shows_names {
            let has_account = |sample: &Metric| sample.get_label().iter().any(|label| label.name() == "account");
            families.retain(|family| !family.get_metric().iter().any(has_account));
        }
        TextEncoder::new().encode_to_string(&families).map_err(|error| error.to_string())
    }
}

/// Gives duration histograms sub-second buckets, because the library's default buckets start at 5.
fn in_seconds(instrument: &Instrument) -> Option<Stream> {
    let name = instrument.name();
    let measured = ["duration", "duration_seconds", "latency", "lag"].iter().any(|end| name.ends_with(end));
    if instrument.kind() != InstrumentKind::Histogram || !measured {
        return None;
    }
    let boundaries = SECONDS.to_vec();
    let aggregation = Aggregation::ExplicitBucketHistogram { boundaries, record_min_max: false };
    Stream::builder().with_aggregation(aggregation).build().ok()
}

/// Registers the metrics of uptime, build and memory.
pub fn watch_process(meter: &Meter, clock: Arc<dyn Clock>) {
    super::allocator::watch(meter);
    let began = clock.boot();
    meter
        .f64_observable_gauge("bascule_uptime_seconds")
        .with_description("Time since this process started.")
        .with_callback(move |observer| observer.observe(clock.boot().since(began) as f64 / 1_000.0, &[]))
        .build();
    meter
        .u64_observable_gauge("bascule_build_info")
        .with_description("Always 1. The labels `version` and `planted` (`yes` in a test build) identify the build.")
        .with_callback(|observer| {
            let planted = if cfg!(feature = "planted") { "yes" } else { "no" };
            observer
                .observe(1, &[KeyValue::new("version", env!("CARGO_PKG_VERSION")), KeyValue::new("planted", planted)]);
        })
        .build();
}

/// Registers the certificate metrics and returns the counter for failed reloads.
#[must_use]
pub fn watch_certificates(
    meter: &Meter,
    tls: &Arc<ServerTls>,
    renewal: &Arc<RenewalService>,
    clock: Arc<dyn Clock>,
) -> Counter<u64> {
    let (weak, kept) = (Arc::downgrade(tls), Arc::downgrade(renewal));
    meter
        .i64_observable_gauge("bascule_cert_expiry_timestamp_seconds")
        .with_description("When each certificate or revocation list in use expires, in Unix time, by `purpose`.")
        .with_callback(move |observer| {
            let Some(tls) = weak.upgrade() else { return };
            observer.observe(tls.leaf().not_after_unix_s, &[KeyValue::new("purpose", "server")]);
            if let Some(until) = tls.crls_until_unix_s() {
                observer.observe(until, &[KeyValue::new("purpose", "revocation-list")]);
            }
            // Skip the server certificate, which was reported above from the listener.
            let ends = kept.upgrade().map(|renewal| renewal.expiry_times()).unwrap_or_default();
            for (purpose, until) in ends.into_iter().filter(|(purpose, _)| *purpose != CertPurpose::Server) {
                observer.observe(until, &[KeyValue::new("purpose", purpose.name())]);
            }
        })
        .build();
    let kept = Arc::downgrade(renewal);
    meter
        .u64_observable_gauge("bascule_certs_ending")
        .with_description(
            "Certificates that have expired or expire soon and need manual renewal, by `owner`: `authority`, `node` \
             or `caller`.",
        )
        .with_callback(move |observer| {
            let Some(renewal) = kept.upgrade() else { return };
            let ending = renewal.expiring().all();
            for (whose, owner) in
                [(CertHolder::Authority, "authority"), (CertHolder::Node, "node"), (CertHolder::Caller, "caller")]
            {
                let count = ending.iter().filter(|ending| ending.whose == whose).count() as u64;
                observer.observe(count, &[KeyValue::new("owner", owner)]);
            }
        })
        .build();
    let weak = Arc::downgrade(tls);
    meter
        .u64_observable_gauge("bascule_revocation_list_alarm")
        .with_description(
            "Revocation list status: 0 = valid or none configured, 1 = a list expires within a day, 2 = a \
             list has expired.",
        )
        .with_callback(move |observer| {
            let Some(tls) = weak.upgrade() else { return };
            let now = i64::try_from(clock.wall().0 / 1_000).unwrap_or(i64::MAX);
            observer.observe(cert_watcher::crl_status(tls.crls_until_unix_s(), now) as u64, &[]);
        })
        .build();
    let failures = reload_failures(meter);
    failures.add(0, &[]);
    failures
}

/// Registers the peer certificate metric and returns the shared counter for failed reloads.
#[must_use]
pub fn watch_peer_certificates(meter: &Meter, tls: &Arc<ServerTls>) -> Counter<u64> {
    let weak = Arc::downgrade(tls);
    meter
        .i64_observable_gauge("bascule_peer_cert_expiry_timestamp_seconds")
        .with_description(
            "Expiry time of the certificate that the node presents to peers, in seconds since the Unix epoch.",
        )
        .with_callback(move |observer| {
            let Some(tls) = weak.upgrade() else { return };
            observer.observe(tls.leaf().not_after_unix_s, &[]);
        })
        .build();
    reload_failures(meter)
}

/// Returns the counter of failed reloads.
#[must_use]
pub fn reload_failures(meter: &Meter) -> Counter<u64> {
    meter
        .u64_counter("bascule_cert_reload_failures")
        .with_description("Failed certificate reloads. The previous certificates stay in use.")
        .build()
}

#[cfg(test)]
mod tests {
    use crate::process::system::System;

    use super::*;

    #[test]
    fn only_metrics_with_the_prefix_are_exported() {
        let metrics = MetricsRegistry::start().unwrap();
        let meter = metrics.meter();
        watch_process(&meter, Arc::new(System));
        meter.u64_counter("bascule.put.entries").with_unit("{entry}").build().add(3, &[]);
        meter.f64_histogram("bascule.call.duration").with_unit("s").build().record(0.003, &[]);
        let text = metrics.text().unwrap();
        assert!(text.contains("bascule_put_entries_total 3"), "{text}");
        assert!(text.contains("bascule_uptime_seconds ") && text.contains("bascule_build_info{"), "{text}");
        assert!(text.contains("bascule_call_duration_seconds_bucket{le=\"0.0025\"} 0"), "{text}");
        assert!(text.contains("bascule_call_duration_seconds_bucket{le=\"0.005\"} 1"), "{text}");
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            assert!(line.starts_with("bascule_") && !line.contains("otel_scope"), "{line}");
        }
    }
}
