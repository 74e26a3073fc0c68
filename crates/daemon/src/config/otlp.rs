//! The `[otlp]` section, combined with OpenTelemetry's environment variables.

use std::collections::BTreeMap;

use bascule_model::trace::Sampler;
use bascule_telemetry::otlp::Config;
use bascule_telemetry::otlp::destination::{Batching, Destination, Endpoint, Headers, Protocol, Signal, pairs};

use crate::config::otel_variables::{EXPORTER, LONGEST_TIMEOUT_MS, OtelVariables};
use crate::config::reader::SettingsReader;

/// The exporter's settings.
#[derive(Debug, Clone, PartialEq)]
pub struct OtlpConfig {
    /// What is exported, and where to.
    pub export: Config,
    /// What is set, but has no effect.
    pub warnings: Vec<String>,
}

impl SettingsReader {
    pub(super) fn otlp(&mut self) -> OtlpConfig {
        let mut variables = std::mem::take(&mut self.values.otel);
        let (listed, source) = self.texts("otlp.signals");
        for name in listed.iter().filter(|name| !Signal::ALL.iter().any(|signal| signal.name() == name.as_str())) {
            self.values
                .problem(source.clone(), format!("`otlp.signals`: `{name}` is not `traces`, `metrics` or `logs`"));
        }
        let (mut destinations, mut has_endpoint) = (Vec::new(), false);
        for signal in Signal::ALL {
            // A signal's own variables override the settings in a copy.
            let destination = Self { values: self.values.clone() }.destination(signal, &mut variables);
            let is_selected = is_selected(signal, &mut variables);
            has_endpoint |= destination.is_some();
            destinations
                .extend(destination.filter(|_| is_selected.unwrap_or(listed.iter().any(|it| it == signal.name()))));
        }
        // The copies have dropped this error.
        self.checked("otlp.endpoint", Endpoint::parse);
        let (sampler, resource) = (self.sampler(&mut variables), self.resource(&mut variables));
        if variables.flag("OTEL_SDK_DISABLED") == Some(true) {
            destinations.clear();
            variables.warnings.clear();
        } else if has_endpoint {
            variables.warn_of_unread();
        } else if !variables.is_empty() {
            variables.warn(format!("nothing is exported over OTLP without `{EXPORTER}ENDPOINT` or `otlp.endpoint`"));
        }
        OtlpConfig { export: Config { destinations, sampler, resource }, warnings: variables.warnings }
    }

    fn destination(&mut self, signal: Signal, variables: &mut OtelVariables) -> Option<Destination> {
        let prefix = format!("{EXPORTER}{}_", signal.name().to_ascii_uppercase());
        let has_own_endpoint = variables.apply_options(&mut self.values, &prefix);
        let general = variables.parsed(&format!("{EXPORTER}HEADERS"), Headers::of_variable);
        let headers = variables.parsed(&format!("{prefix}HEADERS"), Headers::of_variable).or(general);
        let batching = self.batching(signal, variables);
        Some(Destination {
            signal,
            endpoint: self.checked("otlp.endpoint", Endpoint::parse)?,
            is_base: !has_own_endpoint,
            protocol: if self.word("otlp.protocol") == "grpc" { Protocol::Grpc } else { Protocol::Http },
            gzip: self.word("otlp.compression") == "gzip",
            timeout_ms: self.count("otlp.timeout_ms"),
            headers,
            headers_file: self.maybe_path("otlp.headers_file"),
            ca_file: self.maybe_path("otlp.ca_file"),
            client_certificate: self.maybe_path("otlp.client_certificate"),
            client_key: self.maybe_path("otlp.client_key"),
            batching,
        })
    }

    /// The defaults are those of OpenTelemetry's SDKs.
    fn batching(&mut self, signal: Signal, variables: &mut OtelVariables) -> Batching {
        let (prefix, delay_ms) = match signal {
            Signal::Traces => ("OTEL_BSP", 5_000),
            Signal::Metrics => ("OTEL_METRIC", self.count("otlp.metrics_interval_ms")),
            Signal::Logs => ("OTEL_BLRP", 1_000),
        };
        let mut count = |option: &str, least, most| variables.count(&format!("{prefix}_{option}"), least, most);
        let retry_limit_ms = match count("EXPORT_TIMEOUT", 0, LONGEST_TIMEOUT_MS) {
            Some(0) => LONGEST_TIMEOUT_MS,
            other => other.unwrap_or(30_000),
        };
        let defaults = Batching { delay_ms, retry_limit_ms, queue_items: 2_048, batch_items: 512 };
        if signal == Signal::Metrics {
            return defaults;
        }
        Batching {
            delay_ms: count("SCHEDULE_DELAY", 1, 3_600_000).unwrap_or(delay_ms),
            queue_items: count("MAX_QUEUE_SIZE", 1, 1_000_000).map_or(defaults.queue_items, |items| items as usize),
            batch_items: count("MAX_EXPORT_BATCH_SIZE", 1, 1_000_000)
                .map_or(defaults.batch_items, |items| items as usize),
            ..defaults
        }
    }

    fn sampler(&mut self, variables: &mut OtelVariables) -> Sampler {
        let (name, given) = (self.word("otlp.sampler"), self.checked("otlp.sampler_arg", ratio).unwrap_or(1.0));
        let root = name.trim_start_matches("parentbased_");
        if given < 1.0 && root != "traceidratio" {
            variables.warn(format!("the sampler `{name}` ignores its argument; use `parentbased_traceidratio`"));
        }
        let ratio = match root {
            "always_off" => 0.0,
            "traceidratio" => given,
            _ => 1.0,
        };
        Sampler { ratio, follows_parent: root != name }
    }

    fn resource(&mut self, variables: &mut OtelVariables) -> BTreeMap<String, String> {
        let (items, source) = self.texts("otlp.resource_attributes");
        let mut resource = BTreeMap::new();
        match pairs(&items.join(",")) {
            Ok(found) => resource.extend(found),
            Err(why) => self.values.problem(source, format!("`otlp.resource_attributes` {why}")),
        }
        resource.extend(variables.parsed("OTEL_RESOURCE_ATTRIBUTES", pairs).unwrap_or_default());
        resource.extend(variables.text("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name)));
        resource
    }

    fn word(&mut self, name: &'static str) -> String {
        self.checked(name, |text| Ok(text.to_owned())).unwrap_or_default()
    }
}

/// Whether a signal's list of exporters includes OTLP, if that variable is set.
fn is_selected(signal: Signal, variables: &mut OtelVariables) -> Option<bool> {
    let name = format!("OTEL_{}_EXPORTER", signal.name().to_ascii_uppercase());
    let list = variables.text(&name)?.to_ascii_lowercase();
    for other in list.split(',').map(str::trim).filter(|word| !["otlp", "none"].contains(word)) {
        variables.warn(format!("`{name}`: `{}` is not supported; use `otlp` or `none`", other.escape_debug()));
    }
    Some(list.split(',').any(|word| word.trim() == "otlp"))
}

pub(super) fn ratio(text: &str) -> Result<f64, String> {
    let ratio = text.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    ratio.ok_or_else(|| "must be a number from 0 to 1, such as `0.25`".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{self, ConfigSources, PLACEHOLDERS};

    /// Both arguments are lists of `name=value`. In variables, `~` stands for the exporter's prefix.
    fn load(variables: &str, flags: &str) -> Result<OtlpConfig, String> {
        let variables = variables.split_whitespace().filter_map(|item| item.split_once('='));
        let sources = ConfigSources {
            defaults: PLACEHOLDERS.map(|(key, value)| (key, value.to_owned())).to_vec(),
            variables: variables.map(|(name, value)| (name.replace('~', EXPORTER), value.to_owned())).collect(),
            flags: flags.split_whitespace().map(str::to_owned).collect(),
            ..ConfigSources::default()
        };
        config::read(&sources).map(|settings| settings.otlp).map_err(|error| error.to_string())
    }

    #[test]
    fn only_signals_with_an_endpoint_are_exported() {
        let (all, traces) = ("http://a/v1/traces http://a/v1/metrics http://a/v1/logs", "otlp.signals=traces");
        let grpc = "://a:1/opentelemetry.proto.collector.trace.v1.TraceService/Export";
        for (variables, flags, urls, warning) in [
            ("", "", "", ""),
            ("~ENDPOINT=", "otlp.endpoint=http://a", all, ""),
            ("~ENDPOINT=http://b", "otlp.endpoint=http://a", all, ""),
            ("~ENDPOINT=https://a:1/x/", traces, "https://a:1/x/v1/traces", ""),
            ("~LOGS_ENDPOINT=http://b", "", "http://b/", ""),
            (
                "~ENDPOINT=http://a ~METRICS_ENDPOINT=http://b/m/",
                "",
                "http://a/v1/traces http://b/m/ http://a/v1/logs",
                "",
            ),
            ("~ENDPOINT=a:1 ~PROTOCOL=GRPC", traces, format!("https{grpc}").as_str(), ""),
            ("~TRACES_ENDPOINT=a:1 ~TRACES_PROTOCOL=grpc ~INSECURE=true", "", format!("http{grpc}").as_str(), ""),
            ("~ENDPOINT=http://a OTEL_SDK_DISABLED=True OTEL_X=1", "", "", ""),
            ("~ENDPOINT=http://a OTEL_SDK_DISABLED=1", "", all, "`OTEL_SDK_DISABLED` must be `true` or `false`"),
            ("~ENDPOINT=http://a OTEL_TRACES_EXPORTER=none OTEL_LOGS_EXPORTER=otlp", traces, "http://a/v1/logs", ""),
            ("~ENDPOINT=http://a OTEL_TRACES_EXPORTER=zipkin", traces, "", "`zipkin` is not supported"),
            ("~ENDPOINT=http://a ~PROTOCOL=http/json", "", all, "`http/protobuf`, `grpc`; found `http/json`"),
            ("~ENDPOINT=http://a OTEL_PROPAGATORS=b3", "", all, "`OTEL_PROPAGATORS` is not supported"),
            ("~ENDPOINT=http://a ~HEADERS=hunter2", "", all, "must have `key=value` as item 1"),
            ("~ENDPOINT=http://a ~TRACES_ENDPOINT=http://u:hunter2@b", traces, "", "nothing is sent to it"),
            ("OTEL_TRACES_EXPORTER=otlp", "", "", "nothing is exported over OTLP without"),
        ] {
            let OtlpConfig { export, warnings } = load(variables, flags).unwrap();
            let found: Vec<String> = export.destinations.iter().map(Destination::url).collect();
            assert_eq!(found.join(" "), urls, "{variables} {flags}");
            assert_eq!(warnings.len(), usize::from(!warning.is_empty()), "{variables}: {warnings:?}");
            assert!(warnings.iter().all(|it| it.contains(warning) && !it.contains("hunter2")), "{warnings:?}");
        }
    }

    #[test]
    fn a_signals_own_variable_overrides_the_general_one() {
        let variables = "~ENDPOINT=http://a ~TIMEOUT=0 ~LOGS_TIMEOUT=7 ~HEADERS=k=hunter2 ~LOGS_HEADERS=k=other \
                         ~CERTIFICATE=/all ~METRICS_CERTIFICATE=/own ~TRACES_COMPRESSION=gzip OTEL_BSP_SCHEDULE_DELAY=1 \
                         OTEL_BSP_EXPORT_TIMEOUT=2 OTEL_BSP_MAX_QUEUE_SIZE=4 OTEL_BSP_MAX_EXPORT_BATCH_SIZE=3 \
                         OTEL_BLRP_MAX_QUEUE_SIZE=5 OTEL_METRIC_EXPORT_INTERVAL=600 OTEL_SERVICE_NAME=shop \
                         OTEL_RESOURCE_ATTRIBUTES=service.name=other,b=x%2Cy";
        let found = load(variables, "otlp.resource_attributes=a=1,b=2").unwrap();
        assert!(found.warnings.is_empty() && !format!("{found:?}").contains("hunter2"), "{found:?}");
        let [traces, metrics, logs] = found.export.destinations.as_slice() else { panic!("{found:?}") };
        assert_eq!((traces.timeout_ms, logs.timeout_ms, traces.gzip, logs.gzip), (LONGEST_TIMEOUT_MS, 7, true, false));
        assert_eq!(traces.headers, Headers::of_variable("k=hunter2").ok());
        assert_eq!(logs.headers, Headers::of_variable("k=other").ok());
        assert_eq!((traces.ca_file.clone(), metrics.ca_file.clone()), (Some("/all".into()), Some("/own".into())));
        assert_eq!(traces.batching, Batching { delay_ms: 1, retry_limit_ms: 2, queue_items: 4, batch_items: 3 });
        assert_eq!((metrics.batching.delay_ms, logs.batching.delay_ms, logs.batching.queue_items), (600, 1_000, 5));
        assert_eq!(format!("{:?}", found.export.resource), r#"{"a": "1", "b": "x,y", "service.name": "shop"}"#);
    }

    #[test]
    fn each_sampler_has_its_ratio() {
        for (name, argument, ratio, follows_parent, warnings) in [
            ("", "", 1.0, true, 0),
            ("always_on", "", 1.0, false, 0),
            ("always_off", "", 0.0, false, 0),
            ("traceidratio", "0.25", 0.25, false, 0),
            ("parentbased_always_off", "", 0.0, true, 0),
            ("parentbased_traceidratio", "0.5", 0.5, true, 0),
            ("parentbased_traceidratio", "NaN", 1.0, true, 1),
            ("", "0.5", 1.0, true, 1),
            ("xray", "", 1.0, true, 1),
        ] {
            let variables = format!("~ENDPOINT=a OTEL_TRACES_SAMPLER={name} OTEL_TRACES_SAMPLER_ARG={argument}");
            let found = load(&variables, "").unwrap();
            let expected = (Sampler { ratio, follows_parent }, warnings);
            assert_eq!((found.export.sampler, found.warnings.len()), expected, "{variables}: {:?}", found.warnings);
        }
    }

    #[test]
    fn an_invalid_setting_is_refused() {
        for (flag, expected) in [
            ("otlp.endpoint=localhost:4318", "`otlp.endpoint` must be a URL"),
            ("otlp.protocol=http/json", "must be one of `http/protobuf`, `grpc`"),
            ("otlp.signals=spans", "`spans` is not `traces`"),
            ("otlp.sampler_arg=2", "from 0 to 1"),
            ("otlp.resource_attributes=a=b,c", "`key=value` as item 2"),
        ] {
            let found = load("", flag).unwrap_err();
            assert!(found.contains(expected) && found.lines().count() == 1, "{flag}: {found}");
        }
    }
}
