//! Takes typed values out of the merged configuration, for the code that builds each section.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use crate::config::ValueSource;
use crate::config::layers::{ConfigValue, LayeredValues};

/// Extracts typed values one by one. A missing value records an error, so the placeholder returned for it is never
/// used.
pub(super) struct SettingsReader {
    pub(super) values: LayeredValues,
}

impl SettingsReader {
    /// Rejects a path inside the data folder, where it would end up in copies and backups of the data.
    pub(super) fn require_outside(&mut self, name: &'static str, path: &Path, data: &Path) {
        if path.starts_with(data) {
            let text =
                format!("`{name}` is `{}`, but must be outside the data folder `{}`", path.display(), data.display());
            self.values.problem(ValueSource::Default, text);
        }
    }

    pub(super) fn checked<T>(
        &mut self,
        name: &'static str,
        check: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        let Some((ConfigValue::Text(text), source)) = self.values.take(name) else { return None };
        match check(&text) {
            Ok(value) => Some(value),
            Err(why) => {
                self.values.problem(source, format!("`{name}` {why}"));
                None
            }
        }
    }

    pub(super) fn count(&mut self, name: &'static str) -> u64 {
        match self.values.take(name) {
            Some((ConfigValue::Count(count), _)) => count,
            _ => 0,
        }
    }

    pub(super) fn size(&mut self, name: &'static str) -> usize {
        usize::try_from(self.count(name)).unwrap_or(usize::MAX)
    }

    pub(super) fn rate(&mut self, name: &'static str) -> u32 {
        u32::try_from(self.count(name)).unwrap_or(u32::MAX)
    }

    pub(super) fn address(&mut self, name: &'static str) -> (SocketAddr, ValueSource) {
        match self.values.take(name) {
            Some((ConfigValue::Address(address), source)) => (address, source),
            _ => (SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), ValueSource::Default),
        }
    }

    pub(super) fn maybe_address(&mut self, name: &'static str) -> Option<SocketAddr> {
        match self.values.take(name) {
            Some((ConfigValue::Address(address), _)) => Some(address),
            _ => None,
        }
    }

    pub(super) fn maybe_path(&mut self, name: &'static str) -> Option<PathBuf> {
        match self.values.take(name) {
            Some((ConfigValue::Path(path), _)) => Some(path),
            _ => None,
        }
    }

    pub(super) fn path(&mut self, name: &'static str) -> PathBuf {
        self.maybe_path(name).unwrap_or_default()
    }

    pub(super) fn paths(&mut self, name: &'static str) -> Vec<PathBuf> {
        match self.values.take(name) {
            Some((ConfigValue::Paths(paths), _)) => paths,
            _ => Vec::new(),
        }
    }

    pub(super) fn texts(&mut self, name: &'static str) -> (Vec<String>, ValueSource) {
        match self.values.take(name) {
            Some((ConfigValue::Texts(texts), source)) => (texts, source),
            _ => (Vec::new(), ValueSource::Default),
        }
    }
}
