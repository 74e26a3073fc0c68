//! Loads the configuration from defaults, a file, the environment and flags, in increasing precedence, and reports all
//! errors at once.
//!
//! In: the configuration file, environment variables, flags.
//! Out: validated settings, or every error with its location.
//! Never: ignores an unknown key, opens a file other than the configuration, or handles a secret.

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};

pub mod keys;
pub mod layers;
pub mod page;
pub mod register;
pub mod schema;
pub mod settings;
pub mod told;

use crate::limits::CONFIG_LIMIT_BYTES;
use layers::Values;
pub use settings::Settings;

/// Where packages put the configuration file.
pub const USUAL: &str = "/etc/bascule/basculed.toml";

/// Placeholders for required settings, used when a machine is checked without a configuration file.
pub const PRESUMED: [(&str, &str); 2] = [("node.region", "us-east-1"), ("node.account", "000000000000")];

/// The source of a configuration value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// A line of a file.
    Line(PathBuf, usize),
    /// A file as a whole.
    File(PathBuf),
    /// An environment variable.
    Variable(String),
    /// A command-line flag.
    Flag(String),
    /// The user did not set the value.
    Unsaid,
}

impl fmt::Display for Place {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(path, line) => write!(out, "{}:{line}", path.display()),
            Self::File(path) => write!(out, "{}", path.display()),
            Self::Variable(name) => write!(out, "environment {name}"),
            Self::Flag(text) => write!(out, "flag {text}"),
            Self::Unsaid => out.write_str("configuration"),
        }
    }
}

/// One configuration error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The source of the invalid value.
    pub place: Place,
    /// The error message.
    pub text: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.place, self.text)
    }
}

/// All errors found in a configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", lines(.0))]
pub struct Refused(pub Vec<Problem>);

fn lines(problems: &[Problem]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// The configuration sources other than the built-in defaults.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    /// The subcommand's own defaults, which every other source overrides.
    pub presumed: Vec<(&'static str, String)>,
    /// The configuration file.
    pub file: Option<PathBuf>,
    /// Environment variables. Only those that start with [`keys::PREFIX`] are used.
    pub variables: Vec<(String, String)>,
    /// Flags in the form `section.key=value`.
    pub flags: Vec<String>,
    /// Keys whose defaults do not apply to this subcommand. They stay unset unless the user sets them.
    pub omitted: Vec<&'static str>,
    /// Values fixed by the subcommand. Setting these keys is an error.
    pub decided: Vec<(&'static str, String)>,
}

/// Reads all sources.
///
/// # Errors
/// Fails with [`Refused`], which lists every error.
pub fn read(sources: &Sources) -> Result<Settings, Refused> {
    settings_of(gather(sources))
}

/// Returns whether the user set the key explicitly.
#[must_use]
pub fn says(sources: &Sources, name: &str) -> bool {
    gather(sources).said(name).is_some_and(|(_, place)| *place != Place::Unsaid)
}

/// Collects the values from all sources, along with any parse errors.
fn gather(sources: &Sources) -> Values {
    let mut values = Values::default();
    values.preset(&sources.presumed);
    if let Some(path) = &sources.file {
        match text_of(path) {
            Ok(text) => values.file(path, &text),
            Err(text) => values.problem(Place::File(path.clone()), text),
        }
    }
    values.variables(&sources.variables);
    values.flags(&sources.flags);
    values.decide(&sources.decided);
    values.omit(&sources.omitted);
    values
}

fn settings_of(values: Values) -> Result<Settings, Refused> {
    settings::build(values).map_err(|mut refused| {
        refused.0.sort_by_key(|problem| match problem.place {
            Place::Line(_, line) => (0, line),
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
