//! Derives from the settings what a node must still be able to do inside the sandbox.
//!
//! New code that writes outside the node's folders must add its path here. The default sandbox does not restrict reads,
//! because a reload can name certificates anywhere, and Landlock's rules cannot be widened later.

use std::env;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use bascule_providers::config::ProviderConfig;
use bascule_sandbox::Plan;
use bascule_telemetry::otlp::destination::Destination;

use crate::config::Settings;
use crate::config::sandbox::SandboxMode;
use crate::config::settings::ListenConfig;
use crate::process::error::Error;
use crate::trust::key_providers;

/// Name resolution, trusted CAs, shared libraries and process metrics need these.
const SYSTEM_PATHS: [&str; 8] = ["/etc", "/usr", "/lib", "/lib64", "/proc", "/sys", "/dev/urandom", "/dev/random"];

/// The plan for a node with these settings.
///
/// # Errors
/// Fails if the key provider file is invalid.
pub fn of(settings: &Settings, config_file: Option<&Path>) -> Result<Plan, Error> {
    let providers = key_providers::configured(settings)?;
    let strict = settings.sandbox.mode == SandboxMode::Strict;
    let loads_module = providers.iter().any(ProviderConfig::loads_module);
    let has_unknown_paths = !strict && loads_module && settings.sandbox.write_paths.is_empty();
    let mut created = vec![settings.key_folder.clone(), settings.audit.dir.clone()];
    created.extend(settings.delivery.log_folder.clone());
    // Rotation replaces the file, so a rule for the file itself would not last.
    let log_file = settings.delivery.log_file.as_ref().and_then(|file| std::path::absolute(file).ok());
    created.extend(log_file.as_deref().and_then(Path::parent).map(Path::to_owned));
    let mut writable = vec![settings.node.data.clone(), settings.tls.folder.clone(), "/dev/null".into()];
    // An operator may have moved a part of the data to another disk.
    let parts = settings.node.data.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    writable.extend(parts.filter(|path| path.is_symlink()));
    writable.extend(folders_of(&settings.root_key));
    writable.extend(settings.backup.folder().cloned());
    writable.extend(created.iter().chain(&settings.sandbox.write_paths).chain(&settings.dev_folder).cloned());
    writable.sort();
    writable.dedup();
    let is_socket = |path: &PathBuf| path.metadata().is_ok_and(|facts| facts.file_type().is_socket());
    Ok(Plan {
        allow_unix_sockets: loads_module || settings.sandbox.write_paths.iter().any(is_socket),
        allow_modes: loads_module,
        allow_owners: loads_module || rustix::process::geteuid().is_root(),
        ports: ports(&settings.listen),
        writable,
        created,
        readable: strict.then(|| readable(settings, config_file, &providers)),
        dev_parent: settings.dev_folder.as_deref().and_then(Path::parent).map(Path::to_owned),
        allow_programs: !strict && (loads_module || settings.dev_runs_cli),
        has_unknown_paths,
    })
}

fn ports(listen: &ListenConfig) -> Option<Vec<u16>> {
    let optional = [listen.aws, listen.console, listen.peer, listen.region].into_iter().flatten();
    let ports: Vec<u16> = optional.chain([listen.grpc, listen.admin]).map(|address| address.port()).collect();
    // After a full disk, a node binds the same ports again.
    (!ports.contains(&0)).then_some(ports)
}

fn readable(settings: &Settings, config_file: Option<&Path>, providers: &[ProviderConfig]) -> Vec<PathBuf> {
    let (tls, trusted) = (&settings.tls, env::var_os("SSL_CERT_FILE").map(PathBuf::from));
    let optional = [&settings.delivery.roots, &settings.key_providers, &trusted].into_iter().flatten();
    let optional = optional.chain(settings.console.secret_file()).chain(&settings.admin_token_file);
    let optional = optional.chain(settings.proxy.as_ref().and_then(|proxy| proxy.login_file.as_ref()));
    let optional = optional.chain(&settings.backup.credentials_file).chain(&settings.backup.ca_file);
    let of_listeners = tls.listeners().flat_map(|(_, files)| [&files.chain, &files.key]);
    let optional = optional.chain(settings.sealing.files()).chain(of_listeners);
    let files = [&tls.certificate, &tls.key, &tls.authorities].into_iter().chain(&tls.crls).chain(optional);
    let files = files.map(PathBuf::as_path).chain(config_file).chain(providers.iter().flat_map(ProviderConfig::files));
    let mut paths: Vec<PathBuf> = files.chain([Path::new("/etc/resolv.conf")]).flat_map(folders_of).collect();
    if providers.iter().any(ProviderConfig::uses_role)
        || settings.backup.uses_bucket()
        || !settings.delivery.lend_aws_credentials.is_empty()
    {
        paths.extend(key_providers::aws_variables().files().iter().map(PathBuf::as_path).flat_map(folders_of));
    }
    let otlp_files = settings.otlp.export.destinations.iter().flat_map(Destination::files);
    paths.extend(otlp_files.map(PathBuf::as_path).flat_map(folders_of));
    paths.extend(env::var_os("SSL_CERT_DIR").iter().flat_map(env::split_paths));
    paths.extend(settings.kubernetes.iter().map(|api| api.credentials.clone()));
    paths.extend(SYSTEM_PATHS.map(PathBuf::from));
    paths.extend_from_slice(&settings.sandbox.read_paths);
    paths
}

/// The folder of a file, and of the file that it links to. A rule for the file itself would not cover its replacement.
fn folders_of(file: &Path) -> Vec<PathBuf> {
    let paths = [std::path::absolute(file), file.canonicalize()];
    paths.iter().flatten().filter_map(|path| path.parent()).map(lasting_folder).map(Path::to_owned).collect()
}

/// Kubernetes keeps a volume's files in a folder named `..TIME`, and replaces that folder with each update.
fn lasting_folder(folder: &Path) -> &Path {
    let is_replaced = |path: &&Path| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".."));
    folder.ancestors().find(is_replaced).and_then(Path::parent).unwrap_or(folder)
}
