//! The `[seal]` section, and the recovery key that it needs.

use std::path::PathBuf;

use bascule_keyring::recovery::RecoveryPublicKey;

use crate::config::ValueSource;
use crate::config::layers::ConfigValue;
use crate::config::reader::SettingsReader;

/// What protects a node's key files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SealSource {
    /// The provider with this name in `keys.providers`.
    Provider(String),
    /// The secret in this file.
    Secret(PathBuf),
}

/// The `[seal]` section.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SealConfig {
    /// The seal.
    pub source: Option<SealSource>,
    /// An earlier secret, or the recovery key.
    pub previous_secret_file: Option<PathBuf>,
    /// Whether sealed files become plain again.
    pub remove: bool,
}

impl SealConfig {
    /// The seal that the files should have.
    #[must_use]
    pub fn wanted(&self) -> Option<&SealSource> {
        self.source.as_ref().filter(|_| !self.remove)
    }

    /// The files that the section names.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let current = if let Some(SealSource::Secret(path)) = &self.source { Some(path) } else { None };
        current.into_iter().chain(&self.previous_secret_file)
    }
}

impl SettingsReader {
    pub(super) fn sealing(&mut self) -> (SealConfig, Option<RecoveryPublicKey>) {
        let provider = self.checked("seal.provider", |name| Ok(SealSource::Provider(name.to_owned())));
        let secret = self.maybe_path("seal.secret_file").map(SealSource::Secret);
        if provider.is_some() && secret.is_some() {
            let text = "set only one of `seal.provider` and `seal.secret_file`; an earlier secret goes into \
                        `seal.previous_secret_file`";
            self.values.problem(ValueSource::Default, text.to_owned());
        }
        let config = SealConfig {
            source: provider.or(secret),
            previous_secret_file: self.maybe_path("seal.previous_secret_file"),
            remove: matches!(self.values.take("seal.remove"), Some((ConfigValue::Flag(true), _))),
        };
        if config.wanted().is_some() && self.values.get("keys.recovery_public_key").is_none() {
            let text = "a seal needs `keys.recovery_public_key`, or losing the seal would lose all backups too; create \
                        the key with `basculed recovery-key create`";
            self.values.problem(ValueSource::Default, text.to_owned());
        }
        // The message leaves out the value, which may be the private half.
        let invalid = "is not a public recovery key, or is mistyped; copy it from `basculed recovery-key show`";
        (config, self.checked("keys.recovery_public_key", |text| RecoveryPublicKey::parse(text).ok_or(invalid.into())))
    }
}
