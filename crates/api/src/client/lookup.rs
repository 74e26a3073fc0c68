//! Finds the context that the CLI would use, and reads its files. Errors never quote content, which could be a key.

use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bascule_model::text::BOM;
use toml::{Table, Value};

use crate::client::Context;
use crate::client::credentials::CredentialFiles;
use crate::client::endpoints::Endpoints;
use crate::client::runtime::{RANDOM_DEVICE, Stopwatch, SystemEntropy};
use crate::error::Error;
use crate::limits::{CONTEXT_FILE_MAX_BYTES, CONTEXT_NAME_MAX_CHARS, PEM_FILE_MAX_BYTES};

const CONTEXT_VARIABLE: &str = "BASCULE_CONTEXT";
const TOKEN_VARIABLE: &str = "BASCULE_SESSION_TOKEN";
const KEYS: [&str; 6] = ["endpoint", "endpoints", "ca", "certificate", "key", "role"];
const BAD_ENDPOINT: &str = "needs `endpoint` to be one or more addresses of the form https://host:port";
const ADVICE: &str = "give the path of a context file, or save one with `bascule context add`";
/// The length of a full line of a PEM file.
const PEM_LINE_CHARS: usize = 64;

/// Why no context can be used. It names the file at fault.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct ContextError(String);

/// Returns a pool for the first of: `name_or_path`, `BASCULE_CONTEXT`, the current saved context, and `context.toml` in
/// the CLI's folder. A word without `.` or `/` is tried as a saved name first. `variable` reads the environment.
///
/// The pool picks up renewed credentials, and acts as a role if `BASCULE_SESSION_TOKEN` is set.
///
/// # Errors
/// Fails if there is no such context, if it has a `role`, or if one of its files or the token cannot be used.
pub fn find(
    name_or_path: Option<&Path>,
    variable: &dyn Fn(&str) -> Option<OsString>,
) -> Result<Endpoints, ContextError> {
    let endpoints = Lookup::new(variable).settings(name_or_path)?.load()?;
    let Some(token) = variable(TOKEN_VARIABLE).filter(|token| !token.is_empty()) else { return Ok(endpoints) };
    let token = token.to_str().map(str::trim).filter(|token| !token.is_empty());
    let with_token = token.and_then(|token| endpoints.with_session_token(token).ok());
    with_token.ok_or_else(|| unusable(TOKEN_VARIABLE, "is not a token; set it as AssumeRole returned it, or unset it"))
}

/// What the environment says about contexts.
struct Lookup {
    selected: Option<PathBuf>,
    home: Option<PathBuf>,
    /// The CLI's configuration folder.
    folder: Option<PathBuf>,
}

/// The contexts that `bascule context` has saved.
#[derive(Default)]
struct SavedContexts {
    file: PathBuf,
    current: Option<String>,
    entries: Table,
}

/// The values of one context.
#[derive(Debug)]
struct Settings {
    /// What errors call the context.
    origin: String,
    endpoints: Vec<String>,
    files: CredentialFiles,
}

impl Lookup {
    fn new(variable: &dyn Fn(&str) -> Option<OsString>) -> Self {
        let path = |name: &str| variable(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let (home, configuration) = (path("HOME"), path("XDG_CONFIG_HOME").filter(|folder| folder.is_absolute()));
        let configuration = configuration.or_else(|| home.as_ref().map(|home| home.join(".config")));
        Self { selected: path(CONTEXT_VARIABLE), home, folder: configuration.map(|folder| folder.join("bascule")) }
    }

    fn settings(&self, given: Option<&Path>) -> Result<Settings, ContextError> {
        let Some(word) = given.or(self.selected.as_deref()) else { return self.current() };
        if let Some(name) = word.to_str().filter(|word| is_name(word)) {
            let saved = self.saved()?;
            if saved.entries.contains_key(name) || !word.exists() {
                return self.named(&saved, name);
            }
        } else if !is_path(&word.to_string_lossy()) {
            let origin = if given.is_some() { "the argument" } else { CONTEXT_VARIABLE };
            return Err(unusable(origin, "must be the name or path of a context, but is empty or looks like content"));
        }
        self.read(&self.expand_home(word))
    }

    fn current(&self) -> Result<Settings, ContextError> {
        let saved = self.saved()?;
        if let Some(name) = &saved.current {
            return self.named(&saved, name);
        }
        let looked = match self.folder.as_ref().map(|folder| folder.join("context.toml")) {
            Some(file) if file.exists() => return self.read(&file),
            Some(file) => format!("no saved context is current, and `{}` does not exist", file.display()),
            None => "and neither is XDG_CONFIG_HOME or HOME".to_owned(),
        };
        Err(ContextError(format!("no context was found: {CONTEXT_VARIABLE} is not set, {looked}; {ADVICE}")))
    }

    fn saved(&self) -> Result<SavedContexts, ContextError> {
        let file = self.folder.as_ref().map(|folder| folder.join("contexts.toml"));
        // An unreadable file must not count as missing, or the default file could select another cluster.
        let Some(file) = file.filter(|file| file.try_exists().unwrap_or(true)) else {
            return Ok(SavedContexts::default());
        };
        let origin = format!("the contexts file `{}`", file.display());
        let table = read_table(&origin, &file)?;
        let mut saved = SavedContexts { file, ..SavedContexts::default() };
        for (key, value) in table {
            match (key.as_str(), value) {
                ("current", Value::String(name)) if is_name(&name) => saved.current = Some(name),
                ("context", Value::Table(entries)) => saved.entries = entries,
                _ => {
                    return Err(unusable(&origin, "may only have a name as `current`, and tables like [context.NAME]"));
                }
            }
        }
        Ok(saved)
    }

    fn named(&self, saved: &SavedContexts, name: &str) -> Result<Settings, ContextError> {
        let Some(entry) = saved.entries.get(name).and_then(Value::as_table) else {
            return Err(ContextError(format!("there is no saved context `{name}`; {ADVICE}")));
        };
        let origin = format!("the context `{name}` in `{}`", saved.file.display());
        if !entry.contains_key("file") {
            return self.parse(origin, &saved.file, entry);
        }
        if entry.contains_key("role") {
            return Err(unusable(&origin, "has `role`, which cannot be combined with `file`; remove it"));
        }
        self.read(&self.path(&origin, &saved.file, entry, "file")?)
    }

    fn read(&self, file: &Path) -> Result<Settings, ContextError> {
        let origin = format!("the context file `{}`", file.display());
        let table = read_table(&origin, file)?;
        self.parse(origin, file, &table)
    }

    fn parse(&self, origin: String, file: &Path, table: &Table) -> Result<Settings, ContextError> {
        // Ignoring it would run calls with other rights than the CLI's.
        if table.get("role").is_some_and(|role| role.as_str() != Some("")) {
            return Err(unusable(&origin, "has `role`, which only the CLI supports; use a session token instead"));
        }
        if let Some(key) = table.keys().find(|key| !KEYS.contains(&key.as_str())) {
            let shown = if is_name(key) && key.len() <= PEM_LINE_CHARS / 2 { key.as_str() } else { "…" };
            let problem =
                format!("has the unknown key `{shown}`; the keys are `endpoint`, `ca`, `certificate` and `key`");
            return Err(unusable(&origin, problem));
        }
        if table.contains_key("endpoint") && table.contains_key("endpoints") {
            return Err(unusable(&origin, "has both `endpoint` and `endpoints`; keep one of them"));
        }
        let endpoints = table.get("endpoint").or_else(|| table.get("endpoints")).and_then(addresses);
        let endpoints = endpoints.ok_or_else(|| unusable(&origin, BAD_ENDPOINT))?;
        let path = |key: &str| self.path(&origin, file, table, key);
        let files = CredentialFiles { ca: path("ca")?, cert: path("certificate")?, key: path("key")? };
        Ok(Settings { origin, endpoints, files })
    }

    /// The path at `key` is relative to `file`. It is made absolute, since the working directory may change.
    fn path(&self, origin: &str, file: &Path, table: &Table, key: &str) -> Result<PathBuf, ContextError> {
        let Some(value) = table.get(key).and_then(Value::as_str).filter(|value| is_path(value)) else {
            return Err(unusable(origin, format!("needs `{key}` to be the path of a file")));
        };
        let path = file.parent().unwrap_or(file).join(self.expand_home(Path::new(value)));
        Ok(std::path::absolute(&path).unwrap_or(path))
    }

    fn expand_home(&self, path: &Path) -> PathBuf {
        match (&self.home, path.strip_prefix("~")) {
            (Some(home), Ok(rest)) => home.join(rest),
            _ => path.to_owned(),
        }
    }
}

impl Settings {
    fn load(self) -> Result<Endpoints, ContextError> {
        let Self { origin, endpoints, files } = self;
        let named = |key: &str, path: &Path| format!("the file `{}` (`{key}` in {origin})", path.display());
        let certificates = |key: &str, path: &Path| -> Result<Vec<u8>, ContextError> {
            let text = read_text(&named(key, path), path, PEM_FILE_MAX_BYTES)?;
            // The TLS library takes a CA file without certificates, and then trusts no server.
            if !text.contains("-----END CERTIFICATE-----") {
                return Err(unusable(&named(key, path), "has no certificate; check that it is the right file"));
            }
            Ok(text.into_bytes())
        };
        let (ca, cert) = (certificates("ca", &files.ca)?, certificates("certificate", &files.cert)?);
        let key = read_text(&named("key", &files.key), &files.key, PEM_FILE_MAX_BYTES)?.into_bytes();
        let context = |endpoint: String| Context { endpoint, ca: ca.clone(), cert: cert.clone(), key: key.clone() };
        let contexts: Vec<Context> = endpoints.into_iter().map(context).collect();
        let entropy =
            SystemEntropy::open().map_err(|error| unusable(RANDOM_DEVICE, format!("cannot be read: {error}")))?;
        match Endpoints::new(&contexts, Arc::new(Stopwatch::start()), Arc::new(entropy)) {
            Ok(pool) => Ok(pool.with_credential_files(files)),
            Err(Error::Credentials { .. }) => {
                let problem = format!(
                    "is not the unencrypted key of `{}`, or a certificate is damaged; issue them again",
                    files.cert.display()
                );
                Err(unusable(&named("key", &files.key), problem))
            }
            Err(_) => Err(unusable(&origin, BAD_ENDPOINT)),
        }
    }
}

fn unusable(what: &str, problem: impl fmt::Display) -> ContextError {
    ContextError(format!("{what} {problem}"))
}

fn is_name(word: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
    (1..=CONTEXT_NAME_MAX_CHARS).contains(&word.len()) && word.chars().all(is_allowed)
}

/// Whether `word` can be a path, as opposed to a key that was pasted in its place.
fn is_path(word: &str) -> bool {
    let is_base64 = word.chars().all(|letter| letter.is_ascii_alphanumeric() || "+/=".contains(letter));
    let is_encoded = is_base64 && word.len() >= PEM_LINE_CHARS && !word.starts_with('/');
    !(word.is_empty() || is_encoded || word.contains("-----BEGIN") || word.contains(char::is_control))
}

fn addresses(value: &Value) -> Option<Vec<String>> {
    let all: Vec<&str> = match value {
        Value::Array(items) => items.iter().map(Value::as_str).collect::<Option<_>>()?,
        other => other.as_str()?.split(',').collect(),
    };
    // A password in an address would appear in the errors of calls.
    let is_valid = |address: &&str| address.trim().starts_with("https://") && !address.contains('@');
    (!all.is_empty() && all.iter().all(is_valid)).then(|| all.iter().map(|address| address.trim().to_owned()).collect())
}

fn read_table(what: &str, path: &Path) -> Result<Table, ContextError> {
    let text = read_text(what, path, CONTEXT_FILE_MAX_BYTES)?;
    text.parse::<Table>().map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        let line = before.filter(|byte| *byte == b'\n').count() + 1;
        unusable(what, format!("is not valid TOML at line {line}; a line must be like `ca = \"authority.pem\"`"))
    })
}

fn read_text(what: &str, path: &Path, max_bytes: usize) -> Result<String, ContextError> {
    let unreadable = |error: io::Error| unusable(what, format!("cannot be read: {error}"));
    // Opening a pipe would block.
    if !path.metadata().map_err(unreadable)?.is_file() {
        return Err(unusable(what, "is not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path).and_then(|file| file.take(max_bytes as u64 + 1).read_to_end(&mut bytes)).map_err(unreadable)?;
    if bytes.len() > max_bytes {
        return Err(unusable(what, format!("is larger than {max_bytes} bytes; check that it is the right file")));
    }
    let text = String::from_utf8(bytes).map_err(|_| unusable(what, "is not UTF-8 text; save it as UTF-8"))?;
    Ok(text.trim_start_matches(BOM).to_owned())
}

#[cfg(test)]
mod tests;
