//! Reads OpenTelemetry's environment variables. They are often set for a whole host or namespace, so an invalid one is
//! a warning and never stops the node.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::connection::Secret;
use bascule_telemetry::otlp::destination::Endpoint;

use crate::config::layers::{self, LayeredValues};
use crate::config::{ValueSource, registry};

/// The prefix of all these variables.
pub const PREFIX: &str = "OTEL_";
/// The prefix of the exporter's options for all signals.
pub(super) const EXPORTER: &str = "OTEL_EXPORTER_OTLP_";
/// What stands for a timeout of 0, which means no limit.
pub(super) const LONGEST_TIMEOUT_MS: u64 = 600_000;

/// The options that exist for all signals and for each, and the settings that they override.
const OPTIONS: [(&str, &str); 6] = [
    ("PROTOCOL", "otlp.protocol"),
    ("COMPRESSION", "otlp.compression"),
    ("TIMEOUT", "otlp.timeout_ms"),
    ("CERTIFICATE", "otlp.ca_file"),
    ("CLIENT_CERTIFICATE", "otlp.client_certificate"),
    ("CLIENT_KEY", "otlp.client_key"),
];

/// The other variables that override a setting.
const OTHERS: [(&str, &str); 3] = [
    ("OTEL_TRACES_SAMPLER", "otlp.sampler"),
    ("OTEL_TRACES_SAMPLER_ARG", "otlp.sampler_arg"),
    ("OTEL_METRIC_EXPORT_INTERVAL", "otlp.metrics_interval_ms"),
];

/// The variables that are set, and what was wrong with those that were read.
#[derive(Debug, Clone, Default)]
pub struct OtelVariables {
    values: BTreeMap<String, Secret>,
    read: BTreeSet<String>,
    pub(super) warnings: Vec<String>,
}

impl OtelVariables {
    /// Applies the variables that override a setting for all signals, and keeps all for [`super::otlp`].
    pub(super) fn apply(values: &mut LayeredValues, variables: &[(String, String)]) {
        let set = variables.iter().filter(|(name, value)| name.starts_with(PREFIX) && !value.trim().is_empty());
        let found = set.map(|(name, value)| (name.clone(), Secret::new(value.trim().to_owned()))).collect();
        let mut own = Self { values: found, ..Self::default() };
        own.apply_options(values, EXPORTER);
        for (name, key) in OTHERS {
            own.apply_one(values, name, key);
        }
        values.otel = own;
    }

    /// Applies the exporter's options that have this prefix. Returns whether they include an endpoint.
    pub(super) fn apply_options(&mut self, values: &mut LayeredValues, prefix: &str) -> bool {
        for (option, key) in OPTIONS {
            self.apply_one(values, &format!("{prefix}{option}"), key);
        }
        let is_insecure = self.flag(&format!("{prefix}INSECURE")).or_else(|| self.flag(&format!("{EXPORTER}INSECURE")));
        let name = format!("{prefix}ENDPOINT");
        let Some(mut url) = self.text(&name) else { return false };
        if !url.contains("://") {
            url.insert_str(0, if is_insecure == Some(true) { "http://" } else { "https://" });
        }
        match Endpoint::parse(&url) {
            Ok(_) => values.text("otlp.endpoint", &url, ValueSource::Variable(name)),
            Err(why) => {
                // Another endpoint must not get the data and credentials that were meant for this one.
                values.take("otlp.endpoint");
                self.warn(format!("`{name}` {why}; nothing is sent to it"));
            }
        }
        true
    }

    fn apply_one(&mut self, values: &mut LayeredValues, name: &str, key: &'static str) {
        let valid = self.parsed(name, |text| {
            let text =
                if key == "otlp.timeout_ms" && text == "0" { LONGEST_TIMEOUT_MS.to_string() } else { text.to_owned() };
            if key == "otlp.sampler_arg" {
                super::otlp::ratio(&text)?;
            }
            registry::find(key).map(|key| layers::parse(key.kind, &text)).transpose().map(|_| text)
        });
        if let Some(text) = valid {
            values.text(key, &text, ValueSource::Variable(name.to_owned()));
        }
    }

    pub(super) fn text(&mut self, name: &str) -> Option<String> {
        self.read.insert(name.to_owned());
        self.values.get(name).map(|value| value.reveal().to_owned())
    }

    /// Parses a variable, if it is set. An invalid one counts as unset.
    pub(super) fn parsed<T>(&mut self, name: &str, parse: impl FnOnce(&str) -> Result<T, String>) -> Option<T> {
        parse(&self.text(name)?).map_err(|why| self.warn(format!("`{name}` {why}; it is ignored"))).ok()
    }

    pub(super) fn flag(&mut self, name: &str) -> Option<bool> {
        self.parsed(name, |text| text.to_ascii_lowercase().parse().map_err(|_| "must be `true` or `false`".to_owned()))
    }

    pub(super) fn count(&mut self, name: &str, least: u64, most: u64) -> Option<u64> {
        self.parsed(name, |text| {
            let count = text.parse::<u64>().ok().filter(|count| (least..=most).contains(count));
            count.ok_or_else(|| format!("must be a whole number from {least} to {most}"))
        })
    }

    pub(super) fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Warns of the variables that nothing has read.
    pub(super) fn warn_of_unread(&mut self) {
        let unread = self.values.keys().filter(|name| !self.read.contains(*name));
        self.warnings.extend(unread.map(|name| format!("`{name}` is not supported; it is ignored")));
    }
}
