//! Tests with real files that `doctor` inspects every path that a setting can name.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use tempfile::TempDir;

use super::*;
use crate::config::keys::ValueType;
use crate::config::registry::KEYS;
use crate::config::{self, Settings};
use crate::doctor::read::paths::{self, Content};
use crate::doctor::read::{access, disk, folder};

/// The settings that name a folder.
const FOLDERS: [&str; 7] = [
    "node.data",
    "tls.folder",
    "keys.folder",
    "audit.dir",
    "backup.location",
    "delivery.log_folder",
    "kubernetes.credentials",
];
/// The settings without which some paths have no effect.
const OTHERS: &str = r#"
node = { region = "us-east-1", account = "000000000000" }
listen = { console = "127.0.0.1:0" }
console = { oidc_issuer = "https://login.example", oidc_client_id = "a", oidc_roles = ["arn:aws:iam::000000000000:role/a"] }
tls = { operators = ["spiffe://a/b"] }
seal = { remove = true }
proxy = { url = "http://127.0.0.1:1" }
kubernetes = { api_url = "https://127.0.0.1:1" }
otlp = { endpoint = "https://127.0.0.1:1" }
"#;
const PROVIDERS: &str = r#"
a = { type = "vault", accounts = ["*"], endpoint = "https://127.0.0.1:1", token_file = "token", ca_file = "ca.pem" }
b = { type = "pkcs11", accounts = ["*"], module = "module.so", token_label = "b", pin_file = "pin" }
"#;
/// The files that the node finds through a setting.
const INDIRECT: [&str; 12] = [
    "keys.providers/token",
    "keys.providers/ca.pem",
    "keys.providers/module.so",
    "keys.providers/pin",
    "keys.folder/it/a.key",
    "tls.folder/it/authority.key",
    "tls.folder/it/authority.pem",
    "tls.folder/it/node.key",
    "tls.folder/it/revoked.pem",
    "delivery.log_folder/it/group.log",
    "kubernetes.credentials/it/token",
    "kubernetes.credentials/it/ca.crt",
];

/// A node with every setting that names a path. Each has the path `SETTING/it`.
struct Files {
    home: PathBuf,
    settings: Settings,
    /// The files and folders that the node relies on.
    paths: Vec<PathBuf>,
    _folder: TempDir,
}

impl Files {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let home = folder.path().canonicalize().unwrap();
        let names =
            KEYS.iter().filter(|key| matches!(key.kind, ValueType::Path | ValueType::Paths)).map(|key| key.name);
        // The sandbox's paths grant rights, and name nothing that the node trusts.
        let names = names.filter(|name| !name.starts_with("sandbox.")).chain(["backup.location"]);
        let (mut paths, mut flags) = (Vec::new(), Vec::new());
        for name in names {
            let path = home.join(name).join("it");
            create(&path, FOLDERS.contains(&name));
            flags.push(format!("{name}={}", path.display()));
            paths.push(path);
        }
        for path in INDIRECT.iter().chain(&["config/it"]).map(|name| home.join(name)) {
            create(&path, false);
            paths.push(path);
        }
        fs::write(home.join("keys.providers/it"), PROVIDERS).unwrap();
        fs::write(home.join("config/it"), OTHERS).unwrap();
        let sources = ConfigSources { file: Some(home.join("config/it")), flags, ..ConfigSources::default() };
        Self { settings: config::read(&sources).unwrap(), home, paths, _folder: folder }
    }

    /// Returns a finding about what is inside `home`, while `path` has `mode`.
    fn finding(&self, check: Check, path: &Path, mode: u32) -> CheckResult {
        let before = path.metadata().unwrap().permissions();
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        let report = report(of_node(|node| {
            node.folder.state = DataDirState::Uninitialized;
            node.keys = folder::keys(&self.settings);
            node.access = access::read(&self.settings, Some(self.home.join("config/it").as_path()));
            node.access.retain(|it| !it.as_ref().is_ok_and(|it| !it.path.starts_with(&self.home)));
        }));
        fs::set_permissions(path, before).unwrap();
        found(&report, check).clone()
    }

    #[track_caller]
    fn expect(&self, check: Check, path: &Path, mode: u32, status: CheckStatus) {
        let found = self.finding(check, path, mode);
        let is_named = found.seen.contains(&format!("`{}`", path.display()));
        assert!(found.status == status && is_named, "{path:?} at {mode:o}: {found:?}");
    }
}

fn create(path: &Path, is_folder: bool) {
    crate::disk::data_dir::create_dir(if is_folder { path } else { path.parent().unwrap() }).unwrap();
    if !is_folder {
        crate::disk::data_dir::write_new(path, 0o600, b"").unwrap();
    }
}

#[test]
fn no_path_and_no_folder_above_it_can_be_opened_unnoticed() {
    let files = Files::new();
    assert_eq!(files.finding(Check::FileAccess, &files.home, 0o755).status, CheckStatus::Ok);
    for path in &files.paths {
        for path in path.ancestors().take_while(|path| path.starts_with(&files.home)) {
            files.expect(Check::FileAccess, path, if path.is_dir() { 0o707 } else { 0o602 }, CheckStatus::Fail);
        }
    }
    files.expect(Check::FileAccess, &files.home.join("keys.root"), 0o1777, CheckStatus::Fail);
}

#[test]
fn no_secret_and_no_record_can_be_made_readable_unnoticed() {
    let files = Files::new();
    let secrets = "keys.root/it tls.key/it tls.aws_key/it tls.console_key/it tls.admin_key/it seal.secret_file/it \
                   seal.previous_secret_file/it listen.admin_token_file/it console.oidc_client_secret_file/it \
                   proxy.login_file/it backup.credentials_file/it otlp.headers_file/it otlp.client_key/it \
                   keys.providers/token keys.providers/pin keys.folder/it/a.key tls.folder/it/authority.key \
                   tls.folder/it/node.key";
    for name in secrets.split_whitespace() {
        files.expect(Check::KeyFiles, &files.home.join(name), 0o604, CheckStatus::Fail);
    }
    for name in
        ["audit.dir/it", "delivery.log_file/it", "delivery.log_folder/it/group.log", "kubernetes.credentials/it/token"]
    {
        files.expect(Check::FileAccess, &files.home.join(name), 0o705, CheckStatus::Warn);
    }
}

#[test]
fn links_are_followed_through_every_folder() {
    let files = Files::new();
    let [key, middle, real, part] =
        ["keys.root/it", "middle/link", "real/root.key", "moved/log"].map(|name| files.home.join(name));
    for (path, is_folder) in [(&middle, false), (&real, false), (&part, true)] {
        create(path, is_folder);
    }
    for (link, target) in [(&key, Path::new("../middle/link")), (&middle, real.as_path())] {
        fs::remove_file(link).unwrap();
        symlink(target, link).unwrap();
    }
    symlink(&part, files.settings.node.data.join("log")).unwrap();
    assert_eq!(files.finding(Check::FileAccess, &files.home, 0o700).status, CheckStatus::Ok);
    for path in [&key, &middle, &real, &part] {
        files.expect(Check::FileAccess, path.parent().unwrap(), 0o707, CheckStatus::Fail);
    }
    files.expect(Check::FileAccess, &part, 0o705, CheckStatus::Warn);
    fs::remove_file(&real).unwrap();
    symlink(&key, &real).unwrap();
    assert_eq!(files.finding(Check::FileAccess, &files.home, 0o700).status, CheckStatus::Skipped);
}

#[test]
fn every_file_of_certificates_is_checked_for_expiry() {
    let files = Files::new();
    let checked = paths::all(&files.settings).into_iter();
    let checked = checked.filter(|(_, content)| matches!(content, Content::Chain | Content::Authorities));
    let checked: Vec<PathBuf> = checked.map(|(path, _)| path).collect();
    let endings = ["certificate/it", "authorities/it", "roots/it", "ca_file/it", "ca.pem", "ca.crt"];
    for path in files.paths.iter().filter(|path| endings.iter().any(|end| path.to_string_lossy().ends_with(end))) {
        assert!(checked.contains(path), "{path:?}");
    }
}

#[test]
fn the_disk_of_every_durable_folder_is_inspected() {
    let files = Files::new();
    let mut expected = ["keys.root", "keys.folder/it", "tls.folder/it", "delivery.log_folder/it", "backup.location/it"]
        .map(|name| files.home.join(name))
        .to_vec();
    // Any other file system stands for a second disk.
    assert_ne!(Path::new("/proc").metadata().unwrap().dev(), files.home.metadata().unwrap().dev());
    symlink("/proc", files.settings.node.data.join("tables")).unwrap();
    expected.insert(3, "/proc".into());
    assert_eq!(disk::others(&files.settings).into_iter().map(|(_, disk)| disk.at).collect::<Vec<_>>(), expected);
}
