//! Merges values from the file, the environment and flags, checking the type of each.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use toml::de::{DeTable, DeValue};

use crate::config::keys::{self, Key, Kind, PREFIX, Unsaid};
use crate::config::register::{self, KEYS};
use crate::config::{Place, Problem};

/// A typed configuration value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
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
pub struct Values {
    said: BTreeMap<&'static str, (Value, Place)>,
    omitted: Vec<&'static str>,
    problems: Vec<Problem>,
}

impl Values {
    /// Applies the subcommand's own defaults.
    pub fn preset(&mut self, presumed: &[(&'static str, String)]) {
        for (name, text) in presumed {
            self.text(name, text, Place::Unsaid);
        }
    }

    /// Applies the contents of a configuration file.
    pub fn file(&mut self, path: &Path, text: &str) {
        let line = |offset: usize| {
            let before = text.as_bytes().get(..offset).unwrap_or(text.as_bytes());
            Place::Line(path.to_owned(), before.iter().filter(|byte| **byte == b'\n').count() + 1)
        };
        let (table, errors) = DeTable::parse_recoverable(text);
        for error in &errors {
            let place = line(error.span().map_or(0, |span| span.start));
            self.problem(place, error.message().lines().next().unwrap_or("invalid TOML").to_owned());
        }
        let folder = path.parent().unwrap_or(Path::new(""));
        for (name, value) in table.get_ref() {
            let (section, place) = (name.get_ref().as_ref(), line(name.span().start));
            let DeValue::Table(entries) = value.get_ref() else {
                // A syntax error leaves a partial entry behind. That error has already been reported.
                if errors.is_empty() {
                    self.problem(place, stray(section));
                }
                continue;
            };
            if !KEYS.iter().any(|key| key.parts().0 == section) {
                self.problem(place, no_section(section));
                continue;
            }
            for (name, value) in entries {
                let place = line(name.span().start);
                match register::find(&format!("{section}.{}", name.get_ref())) {
                    Some(key) => self.toml(key, value.get_ref(), place, folder),
                    None => self.problem(place, no_key(section, name.get_ref())),
                }
            }
        }
    }

    /// Applies environment variables.
    pub fn variables(&mut self, variables: &[(String, String)]) {
        for (name, text) in variables.iter().filter(|(name, _)| name.starts_with(PREFIX)) {
            let place = Place::Variable(name.clone());
            match KEYS.iter().find(|key| key.variable() == *name) {
                Some(key) => self.text(key.name, text, place),
                None => {
                    let known: Vec<String> = KEYS.iter().map(Key::variable).collect();
                    let meant = strsim_upper(name, &known);
                    self.problem(place, format!("unknown configuration variable{}", suggest(meant)));
                }
            }
        }
    }

    /// Applies flags of the form `section.key=value`.
    pub fn flags(&mut self, flags: &[String]) {
        for flag in flags {
            let Some((name, text)) = flag.split_once('=') else {
                self.problem(Place::Flag(flag.clone()), "expected the form `section.key=value`".to_owned());
                continue;
            };
            let place = Place::Flag(name.to_owned());
            match register::find(name) {
                Some(key) => self.text(key.name, text, place),
                None => {
                    let meant = keys::nearest(name, KEYS.iter().map(|key| key.name));
                    self.problem(place, format!("unknown key `{name}`{}", suggest(meant)));
                }
            }
        }
    }

    /// Applies the values fixed by the subcommand, and records an error if the user set any of them.
    pub fn decide(&mut self, decided: &[(&'static str, String)]) {
        for (name, text) in decided {
            if let Some((_, place)) = self.said.remove(name).filter(|(_, place)| *place != Place::Unsaid) {
                self.problem(place, format!("`{name}` cannot be set, because this command chooses its value"));
            }
            self.text(name, text, Place::Unsaid);
        }
    }

    /// Disables the defaults of these keys.
    pub fn omit(&mut self, names: &[&'static str]) {
        self.omitted.extend(names);
    }

    /// Records an error.
    pub fn problem(&mut self, place: Place, text: String) {
        self.problems.push(Problem { place, text });
    }

    /// Removes and returns a key's value and source, falling back to the default. Returns `None` if neither exists.
    pub fn take(&mut self, name: &'static str) -> Option<(Value, Place)> {
        if let Some(found) = self.said.remove(name) {
            return Some(found);
        }
        let key = register::find(name)?;
        match key.unsaid {
            Unsaid::Is(_) if self.omitted.contains(&name) => None,
            Unsaid::Is(text) => parse(key.kind, text).ok().map(|value| (value, Place::Unsaid)),
            Unsaid::Nothing => None,
            Unsaid::Refused => {
                // A key with an invalid value already has an error; do not also report it as missing.
                if !self.problems.iter().any(|problem| problem.text.starts_with(&format!("`{name}` "))) {
                    self.problem(Place::Unsaid, format!("`{name}` must be set"));
                }
                None
            }
        }
    }

    /// Returns a key's value and source without removing them, or `None` if the key was not set.
    pub fn said(&self, name: &str) -> Option<&(Value, Place)> {
        self.said.get(name)
    }

    /// Returns all errors. Call this after taking all keys.
    pub fn problems(self) -> Vec<Problem> {
        self.problems
    }

    fn text(&mut self, name: &'static str, text: &str, place: Place) {
        let Some(key) = register::find(name) else { return };
        // An environment file with Windows line endings leaves a carriage return in each value.
        match parse(key.kind, text.trim_end_matches('\r')) {
            Ok(value) => drop(self.said.insert(name, (value, place))),
            Err(why) => self.problem(place, format!("`{name}` {why}")),
        }
    }

    fn toml(&mut self, key: &'static Key, value: &DeValue<'_>, place: Place, folder: &Path) {
        let parsed = match (key.kind, value) {
            (Kind::Texts | Kind::Paths, DeValue::Array(items)) => {
                let texts: Option<Vec<&str>> = items.iter().map(|item| item.get_ref().as_str()).collect();
                match texts {
                    Some(texts) if texts.iter().all(|text| !text.is_empty()) => list(key.kind, &texts),
                    _ => Err("must be a list of non-empty strings".to_owned()),
                }
            }
            (Kind::Count(..), DeValue::Integer(number)) if number.radix() == 10 => parse(key.kind, number.as_str()),
            (Kind::Flag, DeValue::Boolean(flag)) => Ok(Value::Flag(*flag)),
            (Kind::Text | Kind::Path | Kind::Address | Kind::OneOf(_), DeValue::String(text)) => parse(key.kind, text),
            (Kind::Count(..) | Kind::Flag, DeValue::String(_)) => Err(with_found(key.kind, "a value in quotes")),
            (Kind::Texts | Kind::Paths, _) => Err(with_found(key.kind, "a value without `[` and `]`")),
            (Kind::Text | Kind::Address, DeValue::Integer(_)) => Err(with_found(key.kind, "a number without quotes")),
            _ => Err(with_found(key.kind, &format!("a TOML {}", value.type_str()))),
        };
        match parsed {
            Ok(value) => drop(self.said.insert(key.name, (based(value, folder), place))),
            Err(why) => self.problem(place, format!("`{}` {why}", key.name)),
        }
    }
}

/// Parses a value from a string.
///
/// # Errors
/// Fails with a description of the expected form.
pub fn parse(kind: Kind, text: &str) -> Result<Value, String> {
    let refused = || Err(with_found(kind, &format!("`{}`", text.escape_debug())));
    match kind {
        Kind::Texts | Kind::Paths => {
            let items: Vec<&str> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
            list(kind, &items)
        }
        _ if text.is_empty() || text.contains('\0') => Err(wanted(kind)),
        Kind::Text => Ok(Value::Text(text.to_owned())),
        Kind::Path => path(text).map(Value::Path),
        Kind::Address => text.parse().map(Value::Address).or_else(|_| refused()),
        Kind::Count(least, most) => match text.replace('_', "").parse() {
            Ok(count) if (least..=most).contains(&count) => Ok(Value::Count(count)),
            _ => refused(),
        },
        Kind::Flag => text.to_ascii_lowercase().parse().map(Value::Flag).or_else(|_| refused()),
        Kind::OneOf(words) if words.iter().any(|word| word.eq_ignore_ascii_case(text)) => {
            Ok(Value::Text(text.to_ascii_lowercase()))
        }
        Kind::OneOf(_) => refused(),
    }
}

fn list(kind: Kind, items: &[&str]) -> Result<Value, String> {
    Ok(match kind {
        Kind::Paths => Value::Paths(items.iter().map(|item| path(item)).collect::<Result<_, _>>()?),
        _ => Value::Texts(items.iter().map(|item| (*item).to_owned()).collect()),
    })
}

/// Describes the expected form of a value, for error messages.
pub fn wanted(kind: Kind) -> String {
    match kind {
        Kind::Text => "must be a non-empty string".to_owned(),
        Kind::Path => "must be a path".to_owned(),
        Kind::Address => "must be `address:port`, for example `127.0.0.1:6470` or `[::1]:6470`".to_owned(),
        Kind::Count(least, u64::MAX) => format!("must be a whole number of at least {least}"),
        Kind::Count(least, most) => format!("must be a whole number from {least} to {most}"),
        Kind::Flag => "must be `true` or `false`".to_owned(),
        Kind::Texts | Kind::Paths => "must be a list of strings".to_owned(),
        Kind::OneOf(words) => format!("must be one of `{}`", words.join("`, `")),
    }
}

/// Resolves relative paths against the configuration file's directory, not the working directory.
fn based(value: Value, folder: &Path) -> Value {
    match value {
        Value::Path(path) => Value::Path(folder.join(path)),
        Value::Paths(paths) => Value::Paths(paths.into_iter().map(|path| folder.join(path)).collect()),
        other => other,
    }
}

fn suggest(meant: Option<impl std::fmt::Display>) -> String {
    meant.map(|name| format!("; did you mean `{name}`?")).unwrap_or_default()
}

fn sections() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|key| key.parts().0)
}

fn stray(name: &str) -> String {
    let owner = KEYS.iter().find(|key| key.parts().1 == name).map(|key| key.name);
    format!("`{name}` must be inside a section{}", suggest(owner))
}

fn no_section(section: &str) -> String {
    format!("unknown section `[{section}]`{}", suggest(keys::nearest(section, sections())))
}

fn no_key(section: &str, name: &str) -> String {
    let here = KEYS.iter().map(Key::parts).filter(|(owner, _)| *owner == section).map(|(_, key)| key);
    let elsewhere = || KEYS.iter().find(|key| key.parts().1 == name).map(|key| key.name);
    let meant = keys::nearest(name, here).or_else(elsewhere);
    format!("unknown key `{name}` in `[{section}]`{}", suggest(meant))
}

fn strsim_upper<'a>(name: &str, known: &'a [String]) -> Option<&'a str> {
    let ranked = known.iter().map(|known| (strsim::damerau_levenshtein(name, known), known.as_str()));
    ranked.filter(|(edits, _)| *edits <= 4).min().map(|(_, known)| known)
}

fn with_found(kind: Kind, found: &str) -> String {
    format!("{}; found {found}", wanted(kind))
}

/// Parses a path. `~` is refused because `init` and the service often run as different users, and would use different folders.
///
/// # Errors
/// The path starts with something that only a shell expands.
pub fn path(text: &str) -> Result<PathBuf, String> {
    match text.starts_with(['~', '$']) {
        true => Err(format!("is `{text}`, but basculed does not expand `~` or variables; write the full path")),
        false => Ok(PathBuf::from(text)),
    }
}
