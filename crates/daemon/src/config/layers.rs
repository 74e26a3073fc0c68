//! Merges values from the file, the environment and flags, checking the type of each.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use toml::de::{DeTable, DeValue};

use crate::config::keys::{self, ConfigKey, KeyDefault, PREFIX, ValueType};
use crate::config::otel_variables::OtelVariables;
use crate::config::registry::{self, KEYS};
use crate::config::{ConfigError, ValueSource};

/// A typed configuration value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigValue {
    /// A string, or one of a fixed set of words.
    Text(String),
    /// A path.
    Path(PathBuf),
    /// A socket address.
    Address(SocketAddr),
    /// An integer.
    Count(u64),
    /// A boolean.
    Flag(bool),
    /// A list of strings.
    Texts(Vec<String>),
    /// A list of paths.
    Paths(Vec<PathBuf>),
}

/// The values and errors collected so far.
#[derive(Debug, Clone, Default)]
pub struct LayeredValues {
    values: BTreeMap<&'static str, (ConfigValue, ValueSource)>,
    omitted: Vec<&'static str>,
    problems: Vec<ConfigError>,
    /// The keys whose values were refused.
    invalid: Vec<&'static str>,
    /// Some of these variables have no setting.
    pub(super) otel: OtelVariables,
}

impl LayeredValues {
    /// Applies the subcommand's own defaults.
    pub fn preset(&mut self, defaults: &[(&'static str, String)]) {
        for (name, text) in defaults {
            self.text(name, text, ValueSource::Default);
        }
    }

    /// Applies the contents of a configuration file.
    pub fn file(&mut self, path: &Path, text: &str) {
        let line = |offset: usize| {
            let before = text.as_bytes().get(..offset).unwrap_or(text.as_bytes());
            ValueSource::Line(path.to_owned(), before.iter().filter(|byte| **byte == b'\n').count() + 1)
        };
        let (table, errors) = DeTable::parse_recoverable(text);
        for error in &errors {
            let source = line(error.span().map_or(0, |span| span.start));
            self.problem(source, error.message().lines().next().unwrap_or("invalid TOML").to_owned());
        }
        let folder = path.parent().unwrap_or(Path::new(""));
        for (name, value) in table.get_ref() {
            let (section, source) = (name.get_ref().as_ref(), line(name.span().start));
            let DeValue::Table(entries) = value.get_ref() else {
                // A syntax error leaves a partial entry behind. That error has already been reported.
                if errors.is_empty() {
                    self.problem(source, outside_section(section));
                }
                continue;
            };
            if !KEYS.iter().any(|key| key.parts().0 == section) {
                self.problem(source, no_section(section));
                continue;
            }
            for (name, value) in entries {
                let source = line(name.span().start);
                match registry::find(&format!("{section}.{}", name.get_ref())) {
                    Some(key) => self.toml(key, value.get_ref(), source, folder),
                    None => self.problem(source, no_key(section, name.get_ref())),
                }
            }
        }
    }

    /// Applies environment variables.
    pub fn variables(&mut self, variables: &[(String, String)]) {
        for (name, text) in variables.iter().filter(|(name, _)| name.starts_with(PREFIX)) {
            let source = ValueSource::Variable(name.clone());
            match KEYS.iter().find(|key| key.variable() == *name) {
                Some(key) => self.text(key.name, text, source),
                None => {
                    let known: Vec<String> = KEYS.iter().map(ConfigKey::variable).collect();
                    let meant = strsim_upper(name, &known);
                    self.problem(source, format!("unknown configuration variable{}", suggest(meant)));
                }
            }
        }
    }

    /// Applies flags of the form `section.key=value`.
    pub fn flags(&mut self, flags: &[String]) {
        for flag in flags {
            let Some((name, text)) = flag.split_once('=') else {
                self.problem(ValueSource::Flag(flag.clone()), "expected the form `section.key=value`".to_owned());
                continue;
            };
            let source = ValueSource::Flag(name.to_owned());
            match registry::find(name) {
                Some(key) => self.text(key.name, text, source),
                None => {
                    let meant = keys::nearest(name, KEYS.iter().map(|key| key.name));
                    self.problem(source, format!("unknown key `{name}`{}", suggest(meant)));
                }
            }
        }
    }

    /// Applies the values fixed by the subcommand, and records an error if the user set any of them.
    pub fn force(&mut self, forced: &[(&'static str, String)]) {
        for (name, text) in forced {
            if let Some((_, source)) = self.values.remove(name).filter(|(_, source)| *source != ValueSource::Default) {
                self.problem(source, format!("`{name}` cannot be set, because this command chooses its value"));
            }
            self.text(name, text, ValueSource::Default);
        }
    }

    /// Disables the defaults of these keys.
    pub fn omit(&mut self, names: &[&'static str]) {
        self.omitted.extend(names);
    }

    /// Records an error.
    pub fn problem(&mut self, source: ValueSource, text: String) {
        self.problems.push(ConfigError { source, text });
    }

    /// Removes and returns a key's value and source, falling back to the default. Returns `None` if neither exists.
    pub fn take(&mut self, name: &'static str) -> Option<(ConfigValue, ValueSource)> {
        if let Some(found) = self.values.remove(name) {
            return Some(found);
        }
        let key = registry::find(name)?;
        match key.default {
            KeyDefault::Value(_) if self.omitted.contains(&name) => None,
            KeyDefault::Value(text) => parse(key.kind, text).ok().map(|value| (value, ValueSource::Default)),
            KeyDefault::Unset => None,
            KeyDefault::Required => {
                // A key with an invalid value already has an error; do not also report it as missing.
                if !self.invalid.contains(&name) {
                    self.problem(ValueSource::Default, format!("`{name}` must be set"));
                }
                None
            }
        }
    }

    /// Returns a key's value and source without removing them, or `None` if the key was not set.
    pub fn get(&self, name: &str) -> Option<&(ConfigValue, ValueSource)> {
        self.values.get(name)
    }

    /// Returns all errors. Call this after taking all keys.
    pub fn problems(self) -> Vec<ConfigError> {
        self.problems
    }

    pub(super) fn text(&mut self, name: &'static str, text: &str, source: ValueSource) {
        let Some(key) = registry::find(name) else { return };
        // An environment file with Windows line endings leaves a carriage return in each value.
        match parse(key.kind, text.trim_end_matches('\r')) {
            Ok(value) => drop(self.values.insert(name, (value, source))),
            Err(why) => self.refuse(name, source, &why),
        }
    }

    fn refuse(&mut self, name: &'static str, source: ValueSource, why: &str) {
        self.invalid.push(name);
        self.problem(source, format!("`{name}` {why}"));
    }

    fn toml(&mut self, key: &'static ConfigKey, value: &DeValue<'_>, source: ValueSource, folder: &Path) {
        let parsed = match (key.kind, value) {
            (ValueType::Texts | ValueType::Paths, DeValue::Array(items)) => {
                let texts: Option<Vec<&str>> = items.iter().map(|item| item.get_ref().as_str()).collect();
                match texts {
                    Some(texts) if texts.iter().all(|text| !text.is_empty()) => list(key.kind, &texts),
                    _ => Err("must be a list of non-empty strings".to_owned()),
                }
            }
            (ValueType::Count(..), DeValue::Integer(number)) if number.radix() == 10 => {
                parse(key.kind, number.as_str())
            }
            (ValueType::Flag, DeValue::Boolean(flag)) => Ok(ConfigValue::Flag(*flag)),
            (ValueType::Text | ValueType::Path | ValueType::Address | ValueType::OneOf(_), DeValue::String(text)) => {
                parse(key.kind, text)
            }
            (ValueType::Count(..) | ValueType::Flag, DeValue::String(_)) => {
                Err(with_found(key.kind, "a value in quotes"))
            }
            (ValueType::Texts | ValueType::Paths, _) => Err(with_found(key.kind, "a value without `[` and `]`")),
            (ValueType::Text | ValueType::Address, DeValue::Integer(_)) => {
                Err(with_found(key.kind, "a number without quotes"))
            }
            _ => Err(with_found(key.kind, &format!("a TOML {}", value.type_str()))),
        };
        match parsed {
            Ok(value) => drop(self.values.insert(key.name, (resolve_paths(value, folder), source))),
            Err(why) => self.refuse(key.name, source, &why),
        }
    }
}

/// Parses a value from a string.
///
/// # Errors
/// Fails with a description of the expected form.
pub fn parse(kind: ValueType, text: &str) -> Result<ConfigValue, String> {
    let refused = || Err(with_found(kind, &format!("`{}`", text.escape_debug())));
    match kind {
        ValueType::Texts | ValueType::Paths => {
            let items: Vec<&str> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
            list(kind, &items)
        }
        _ if text.is_empty() || text.contains('\0') => Err(expected_form(kind)),
        ValueType::Text => Ok(ConfigValue::Text(text.to_owned())),
        ValueType::Path => path(text).map(ConfigValue::Path),
        ValueType::Address => text.parse().map(ConfigValue::Address).or_else(|_| refused()),
        ValueType::Count(least, most) => match text.replace('_', "").parse() {
            Ok(count) if (least..=most).contains(&count) => Ok(ConfigValue::Count(count)),
            _ => refused(),
        },
        ValueType::Flag => text.to_ascii_lowercase().parse().map(ConfigValue::Flag).or_else(|_| refused()),
        ValueType::OneOf(words) if words.iter().any(|word| word.eq_ignore_ascii_case(text)) => {
            Ok(ConfigValue::Text(text.to_ascii_lowercase()))
        }
        ValueType::OneOf(_) => refused(),
    }
}

fn list(kind: ValueType, items: &[&str]) -> Result<ConfigValue, String> {
    Ok(match kind {
        ValueType::Paths => ConfigValue::Paths(items.iter().map(|item| path(item)).collect::<Result<_, _>>()?),
        _ => ConfigValue::Texts(items.iter().map(|item| (*item).to_owned()).collect()),
    })
}

/// Describes the expected form of a value, for error messages.
pub fn expected_form(kind: ValueType) -> String {
    match kind {
        ValueType::Text => "must be a non-empty string".to_owned(),
        ValueType::Path => "must be a path".to_owned(),
        ValueType::Address => "must be `address:port`, for example `127.0.0.1:6470` or `[::1]:6470`".to_owned(),
        ValueType::Count(least, u64::MAX) => format!("must be a whole number of at least {least}"),
        ValueType::Count(least, most) => format!("must be a whole number from {least} to {most}"),
        ValueType::Flag => "must be `true` or `false`".to_owned(),
        ValueType::Texts | ValueType::Paths => "must be a list of strings".to_owned(),
        ValueType::OneOf(words) => format!("must be one of `{}`", words.join("`, `")),
    }
}

/// Resolves relative paths against the configuration file's directory, not the working directory.
fn resolve_paths(value: ConfigValue, folder: &Path) -> ConfigValue {
    match value {
        ConfigValue::Path(path) => ConfigValue::Path(folder.join(path)),
        ConfigValue::Paths(paths) => ConfigValue::Paths(paths.into_iter().map(|path| folder.join(path)).collect()),
        other => other,
    }
}

fn suggest(meant: Option<impl std::fmt::Display>) -> String {
    meant.map(|name| format!("; did you mean `{name}`?")).unwrap_or_default()
}

fn sections() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|key| key.parts().0)
}

fn outside_section(name: &str) -> String {
    let owner = KEYS.iter().find(|key| key.parts().1 == name).map(|key| key.name);
    format!("`{name}` must be inside a section{}", suggest(owner))
}

fn no_section(section: &str) -> String {
    format!("unknown section `[{section}]`{}", suggest(keys::nearest(section, sections())))
}

fn no_key(section: &str, name: &str) -> String {
    let here = KEYS.iter().map(ConfigKey::parts).filter(|(owner, _)| *owner == section).map(|(_, key)| key);
    let elsewhere = || KEYS.iter().find(|key| key.parts().1 == name).map(|key| key.name);
    let meant = keys::nearest(name, here).or_else(elsewhere);
    format!("unknown key `{name}` in `[{section}]`{}", suggest(meant))
}

fn strsim_upper<'a>(name: &str, known: &'a [String]) -> Option<&'a str> {
    let ranked = known.iter().map(|known| (strsim::damerau_levenshtein(name, known), known.as_str()));
    ranked.filter(|(edits, _)| *edits <= 4).min().map(|(_, known)| known)
}

fn with_found(kind: ValueType, found: &str) -> String {
    format!("{}; found {found}", expected_form(kind))
}

/// Parses a path. `~` is refused because `init` and the service often run as different users, and would use different folders.
///
/// # Errors
/// Fails if the path starts with `~` or `$`, which only a shell expands.
pub fn path(text: &str) -> Result<PathBuf, String> {
    match text.starts_with(['~', '$']) {
        true => Err(format!("is `{text}`, but basculed does not expand `~` or variables; write the full path")),
        false => Ok(PathBuf::from(text)),
    }
}
