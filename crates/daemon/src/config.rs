//! Loads the configuration from defaults, a file, the environment and flags, in increasing precedence, and reports all
//! errors at once.
//!
//! In: the configuration file, environment variables, flags.
//! Out: validated settings, or every error with its location.
//! Never: ignores an unknown key, opens a file other than the configuration, or shows a secret.

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};

pub mod backup;
pub mod changes;
pub mod console;
pub(crate) mod forms;
mod history;
pub mod keys;
mod kubernetes;
pub mod layers;
pub mod lending;
pub mod otel_variables;
pub mod otlp;
pub mod proxy;
mod reader;
pub mod reference;
pub mod registry;
pub mod sandbox;
pub mod schema;
pub mod seal;
pub mod settings;
pub mod show;
pub mod signers;
pub(crate) mod space;
pub mod tls;

use crate::limits::CONFIG_LIMIT_BYTES;
use layers::LayeredValues;
pub use settings::Settings;

/// Where packages put the configuration file.
pub const DEFAULT_PATH: &str = "/etc/bascule/basculed.toml";

/// Placeholders for required settings, used when a machine is checked without a configuration file.
pub const PLACEHOLDERS: [(&str, &str); 2] = [("node.region", "us-east-1"), ("node.account", "000000000000")];

/// The source of a configuration value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ValueSource {
    /// A line of a file.
    Line(PathBuf, usize),
    /// A file as a whole.
    File(PathBuf),
    /// An environment variable.
    Variable(String),
    /// A command-line flag.
    Flag(String),
    /// The user did not set the value.
    Default,
}

impl fmt::Display for ValueSource {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(path, line) => write!(out, "{}:{line}", path.display()),
            Self::File(path) => write!(out, "{}", path.display()),
            Self::Variable(name) => write!(out, "environment {name}"),
            Self::Flag(text) => write!(out, "flag {text}"),
            Self::Default => out.write_str("configuration"),
        }
    }
}

/// One configuration error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError {
    /// The source of the invalid value.
    pub source: ValueSource,
    /// The error message.
    pub text: String,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.source, self.text)
    }
}

/// All errors found in a configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", lines(.0))]
pub struct InvalidConfig(pub Vec<ConfigError>);

fn lines(problems: &[ConfigError]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// The configuration sources other than the built-in defaults.
#[derive(Debug, Clone, Default)]
pub struct ConfigSources {
    /// The subcommand's own defaults, which every other source overrides.
    pub defaults: Vec<(&'static str, String)>,
    /// The configuration file.
    pub file: Option<PathBuf>,
    /// Environment variables. Only those that start with [`keys::PREFIX`] or [`otel_variables::PREFIX`] are used.
    pub variables: Vec<(String, String)>,
    /// Flags in the form `section.key=value`.
    pub flags: Vec<String>,
    /// Keys whose defaults do not apply to this subcommand. They stay unset unless the user sets them.
    pub omitted: Vec<&'static str>,
    /// Values fixed by the subcommand. Setting these keys is an error.
    pub forced: Vec<(&'static str, String)>,
}

/// Reads all sources.
///
/// # Errors
/// Fails with [`InvalidConfig`], which lists every error.
pub fn read(sources: &ConfigSources) -> Result<Settings, InvalidConfig> {
    settings_of(gather(sources))
}

/// Returns whether the user set the key explicitly.
#[must_use]
pub fn is_set(sources: &ConfigSources, name: &str) -> bool {
    gather(sources).get(name).is_some_and(|(_, source)| *source != ValueSource::Default)
}

/// Collects the values from all sources, along with any parse errors.
fn gather(sources: &ConfigSources) -> LayeredValues {
    let mut values = LayeredValues::default();
    values.preset(&sources.defaults);
    if let Some(path) = &sources.file {
        match text_of(path) {
            Ok(text) => values.file(path, &text),
            Err(text) => values.problem(ValueSource::File(path.clone()), text),
        }
    }
    otel_variables::OtelVariables::apply(&mut values, &sources.variables);
    values.variables(&sources.variables);
    values.flags(&sources.flags);
    values.force(&sources.forced);
    values.omit(&sources.omitted);
    values
}

fn settings_of(values: LayeredValues) -> Result<Settings, InvalidConfig> {
    settings::build(values).map_err(|mut refused| {
        refused.0.sort_by_key(|problem| match problem.source {
            ValueSource::Line(_, line) => (0, line),
            _ => (1, 0),
        });
        refused
    })
}

fn text_of(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(|error| format!("cannot read the file: {error}"))?;
    let read = file.take(CONFIG_LIMIT_BYTES + 1).read_to_end(&mut bytes);
    read.map_err(|error| format!("cannot read the file: {error}"))?;
    if bytes.len() as u64 > CONFIG_LIMIT_BYTES {
        return Err(format!("the file is larger than {CONFIG_LIMIT_BYTES} bytes"));
    }
    bascule_model::text::decode(&bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
