//! Lists the files and folders that a node relies on. The checks of access and expiry all use this list.
//!
//! A test fails if a setting names a path that is missing here.

use std::path::{Path, PathBuf};

use bascule_backups::names::PARTS_FOLDER;
use bascule_keyring::node_keys;

use crate::config::Settings;
use crate::trust::key_providers;
use crate::trust::seal::files::NEW_ROOT_KEY;

/// What a path holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// A key, token or password.
    Secret,
    /// Events or records, which other users must not read.
    Data,
    /// A certificate chain, which fails if any part of it has expired.
    Chain,
    /// CAs, each of which works without the others.
    Authorities,
    /// Anything else that other users must not change.
    Other,
}

/// Returns the paths that the settings name, whether they exist or not, and what is in the folders among them.
pub fn all(settings: &Settings) -> Vec<(PathBuf, Content)> {
    let mut paths = named(settings);
    for path in entries(&settings.tls.folder).chain(entries(&settings.key_folder)) {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        // The temporary files that a crash leaves behind hold keys too.
        let is_key = name.contains(".key") || name.ends_with(".partial") || name.starts_with(NEW_ROOT_KEY);
        paths.push((path, if is_key { Content::Secret } else { Content::Other }));
    }
    paths.extend(settings.backup.folder().map(|folder| (folder.join(PARTS_FOLDER), Content::Other)));
    // The mode of the data folder does not protect a part that was moved elsewhere.
    let moved = entries(&settings.node.data).filter(|path| path.is_symlink());
    let logs = settings.delivery.log_folder.iter().flat_map(|folder| entries(folder));
    paths.extend(moved.chain(logs).map(|path| (path, Content::Data)));
    paths
}

/// Lists a folder. One that is missing or closed has no entries.
pub fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path())
}

fn named(settings: &Settings) -> Vec<(PathBuf, Content)> {
    use Content::{Authorities, Chain, Data, Other, Secret};
    let Settings { tls, delivery, backup, .. } = settings;
    let mut paths = Vec::new();
    let mut add = |content: Content, path: Option<&PathBuf>| paths.extend(path.map(|path| (path.clone(), content)));
    add(Other, Some(&settings.node.data));
    add(Secret, Some(&settings.node.data.join(node_keys::FILE_NAME)));
    add(Data, Some(&settings.audit.dir).filter(|dir| !dir.starts_with(&settings.node.data)));
    add(Secret, Some(&settings.root_key));
    // The node writes new key files there, so not even a folder like /tmp will do.
    add(Other, settings.root_key.parent().map(Path::to_owned).filter(|it| !it.as_os_str().is_empty()).as_ref());
    add(Other, Some(&settings.key_folder));
    add(Other, settings.key_providers.as_ref());
    settings.sealing.files().for_each(|path| add(Secret, Some(path)));
    add(Other, Some(&tls.folder));
    add(Chain, Some(&tls.certificate));
    add(Secret, Some(&tls.key));
    add(Authorities, Some(&tls.authorities));
    tls.crls.iter().for_each(|path| add(Other, Some(path)));
    for (_, files) in tls.listeners() {
        add(Chain, Some(&files.chain));
        add(Secret, Some(&files.key));
    }
    add(Secret, settings.admin_token_file.as_ref());
    add(Secret, settings.console.secret_file());
    add(Secret, settings.proxy.as_ref().and_then(|proxy| proxy.login_file.as_ref()));
    add(Other, backup.folder());
    add(Secret, backup.credentials_file.as_ref());
    add(Authorities, backup.ca_file.as_ref());
    add(Authorities, delivery.roots.as_ref());
    add(Other, delivery.log_folder.as_ref());
    add(Data, delivery.log_file.as_ref());
    if let Some(api) = &settings.kubernetes {
        // Kubernetes chooses the token's mode, so the node accepts any.
        add(Data, Some(&api.credentials.join("token")));
        add(Authorities, Some(&api.credentials.join("ca.crt")));
    }
    for collector in &settings.otlp.export.destinations {
        add(Secret, collector.headers_file.as_ref());
        add(Authorities, collector.ca_file.as_ref());
        add(Chain, collector.client_certificate.as_ref());
        add(Secret, collector.client_key.as_ref());
    }
    for provider in key_providers::configured(settings).unwrap_or_default() {
        for path in provider.files() {
            let content = match path {
                _ if provider.credentials_file() == Some(path) => Secret,
                _ if provider.ca_file() == Some(path) => Authorities,
                _ if provider.loads_module() => Other,
                // The token of a service account.
                _ => Data,
            };
            add(content, Some(&path.to_owned()));
        }
    }
    paths
}
