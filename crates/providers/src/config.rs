//! Parses the provider file: one TOML table per external provider.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use toml::{Table, Value};

use bascule_egress::aws::credentials::source::SourceKind;
use bascule_keyring::key_store::LOCAL_PROVIDER;
use bascule_model::limits::NAME_LIMIT_CHARS;

use crate::credentials::read_text;
use crate::folder::is_valid_name;
use crate::limits::PROVIDERS_LIMIT_COUNT;

/// Where Kubernetes mounts the token of a pod's service account.
const SERVICE_ACCOUNT_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// The settings of one external provider.
#[derive(Debug, Clone)]
pub struct ProviderConfig {
    pub(crate) name: String,
    /// `None` allows every account.
    pub(crate) accounts: Option<BTreeSet<u64>>,
    pub(crate) kind: KindConfig,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum KindConfig {
    Kms(KmsConfig),
    Vault(VaultConfig),
    Pkcs11(Pkcs11Config),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Endpoint {
    /// `host` or `host:port`.
    pub(crate) authority: String,
    pub(crate) ca_file: Option<PathBuf>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct KmsConfig {
    pub(crate) endpoint: Endpoint,
    pub(crate) region: String,
    pub(crate) identity: IdentityConfig,
}

/// Where the credentials for AWS come from.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum IdentityConfig {
    File {
        path: PathBuf,
        profile: String,
    },
    /// With `None`, the variables of the process choose the source.
    Role(Option<SourceKind>),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct VaultConfig {
    pub(crate) endpoint: Endpoint,
    /// The other servers that may get the token, each as `host` or `host:port`.
    pub(crate) redirect_authorities: Vec<String>,
    pub(crate) mount: String,
    pub(crate) namespace: Option<String>,
    pub(crate) auth: VaultAuth,
}

/// Where the token for Vault comes from.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum VaultAuth {
    TokenFile(PathBuf),
    Login(VaultLogin),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct VaultLogin {
    pub(crate) method: LoginMethod,
    /// The method's path below `auth/`.
    pub(crate) mount: String,
    /// The role's id for AppRole, and its name for Kubernetes.
    pub(crate) role: String,
    /// Holds the secret id, or the service account's token.
    pub(crate) file: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum LoginMethod {
    AppRole,
    Kubernetes,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Pkcs11Config {
    pub(crate) module: PathBuf,
    pub(crate) token_label: String,
    pub(crate) pin_file: PathBuf,
}

impl ProviderConfig {
    /// The name of its table.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the provider loads a vendor's library into this process.
    #[must_use]
    pub const fn loads_module(&self) -> bool {
        matches!(self.kind, KindConfig::Pkcs11(_))
    }

    /// Whether the provider uses the credentials of an AWS role, and so the files that the `AWS_*` variables name.
    #[must_use]
    pub const fn uses_role(&self) -> bool {
        matches!(self.kind, KindConfig::Kms(KmsConfig { identity: IdentityConfig::Role(_), .. }))
    }

    /// The file with the CAs that verify the provider's server.
    #[must_use]
    pub fn ca_file(&self) -> Option<&Path> {
        match &self.kind {
            KindConfig::Kms(config) => config.endpoint.ca_file.as_deref(),
            KindConfig::Vault(config) => config.endpoint.ca_file.as_deref(),
            KindConfig::Pkcs11(_) => None,
        }
    }

    /// The files that the provider's settings name.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        let login = match &self.kind {
            KindConfig::Vault(VaultConfig { auth: VaultAuth::Login(login), .. }) => Some(login.file.as_path()),
            _ => None,
        };
        self.file_read_once().into_iter().chain(self.credentials_file().or(login))
    }

    /// The CA file or the module. Unlike credentials, it is not read again for each use.
    pub(crate) fn file_read_once(&self) -> Option<&Path> {
        match &self.kind {
            KindConfig::Kms(_) | KindConfig::Vault(_) => self.ca_file(),
            KindConfig::Pkcs11(config) => Some(config.module.as_path()),
        }
    }

    /// The file with the provider's credentials, token or PIN. A service account's token is not one, because Kubernetes
    /// chooses its mode.
    #[must_use]
    pub fn credentials_file(&self) -> Option<&Path> {
        match &self.kind {
            KindConfig::Kms(KmsConfig { identity: IdentityConfig::File { path, .. }, .. }) => Some(path.as_path()),
            KindConfig::Kms(_) => None,
            KindConfig::Vault(config) => match &config.auth {
                VaultAuth::TokenFile(path) => Some(path.as_path()),
                VaultAuth::Login(login) => (login.method == LoginMethod::AppRole).then_some(login.file.as_path()),
            },
            KindConfig::Pkcs11(config) => Some(config.pin_file.as_path()),
        }
    }
}

/// Reads the provider file. Relative paths in it start at its folder.
///
/// # Errors
/// Fails with a description of the first problem.
pub fn load(path: &Path) -> Result<Vec<ProviderConfig>, String> {
    let unreadable = |error| format!("cannot read the file: {error}");
    let path = std::path::absolute(path).map_err(unreadable)?;
    parse(&read_text(&path).map_err(unreadable)?, path.parent().unwrap_or(&path))
}

fn parse(text: &str, folder: &Path) -> Result<Vec<ProviderConfig>, String> {
    // The library's full message quotes the line, which may hold a secret that was put there by mistake.
    let tables: Table = toml::from_str(text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        format!("line {}: {}", before.filter(|byte| *byte == b'\n').count() + 1, error.message())
    })?;
    if tables.len() > PROVIDERS_LIMIT_COUNT {
        return Err(format!("there are {} providers; the limit is {PROVIDERS_LIMIT_COUNT}", tables.len()));
    }
    let each = |(name, value): (String, Value)| {
        provider(&name, value, folder).map_err(|why| format!("provider `{name}`: {why}"))
    };
    tables.into_iter().map(each).collect()
}

fn provider(name: &str, value: Value, folder: &Path) -> Result<ProviderConfig, String> {
    let Value::Table(table) = value else {
        return Err("expected a table; start each provider with a line such as `[my-vault]`".to_owned());
    };
    if !is_valid_name(name) || name.len() > NAME_LIMIT_CHARS || name == LOCAL_PROVIDER {
        return Err(format!(
            "a name has 1 to {NAME_LIMIT_CHARS} lowercase letters, digits and hyphens, and is not `{LOCAL_PROVIDER}`"
        ));
    }
    let mut fields = Fields { table, folder };
    let kind = match required("type", fields.text("type")?)?.as_str() {
        "aws-kms" => KindConfig::Kms(KmsConfig {
            endpoint: fields.endpoint()?,
            region: required("region", fields.identifier("region")?)?,
            identity: fields.identity()?,
        }),
        "vault" => KindConfig::Vault(VaultConfig {
            endpoint: fields.endpoint()?,
            redirect_authorities: fields.redirect_authorities()?,
            mount: fields.identifier("mount")?.unwrap_or_else(|| "transit".to_owned()),
            namespace: fields.identifier("namespace")?,
            auth: fields.vault_auth()?,
        }),
        "pkcs11" => KindConfig::Pkcs11(Pkcs11Config {
            module: required("module", fields.path("module")?)?,
            token_label: required("token_label", fields.text("token_label")?)?,
            pin_file: required("pin_file", fields.path("pin_file")?)?,
        }),
        other => return Err(format!("`type` is `{other}`, but must be `aws-kms`, `vault` or `pkcs11`")),
    };
    let accounts = fields.accounts()?;
    match fields.table.keys().next() {
        Some(unknown) => Err(format!("`{unknown}` is not a setting of this type of provider")),
        None => Ok(ProviderConfig { name: name.to_owned(), accounts, kind }),
    }
}

fn required<T>(name: &str, value: Option<T>) -> Result<T, String> {
    value.ok_or_else(|| format!("`{name}` is required"))
}

/// Returns `HOST` or `HOST:PORT` of an HTTPS URL that has no other parts.
fn authority_of(url: &str) -> Option<String> {
    let text = url.trim_end_matches('/').strip_prefix("https://")?;
    let parsed = text.parse::<http::uri::Authority>().ok()?;
    let is_valid =
        !text.contains('@') && !parsed.host().is_empty() && (parsed.host() == text || parsed.port().is_some());
    is_valid.then(|| text.to_owned())
}

/// The settings of a provider that have not been read yet.
struct Fields<'a> {
    table: Table,
    folder: &'a Path,
}

impl Fields<'_> {
    fn text(&mut self, name: &str) -> Result<Option<String>, String> {
        match self.table.remove(name) {
            None => Ok(None),
            Some(Value::String(text)) if !text.is_empty() => Ok(Some(text)),
            Some(_) => Err(format!("`{name}` must be a string that is not empty")),
        }
    }

    /// Reads text that goes into a URL or header.
    fn identifier(&mut self, name: &str) -> Result<Option<String>, String> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        let trimmed = text.trim_matches('/');
        if trimmed.is_empty() || !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte)) {
            return Err(format!("`{name}` is `{text}`, but must be a name made of `A-Z a-z 0-9 - _ . /`"));
        }
        Ok(Some(trimmed.to_owned()))
    }

    fn path(&mut self, name: &str) -> Result<Option<PathBuf>, String> {
        match self.text(name)? {
            Some(text) if text.starts_with(['~', '$']) => {
                Err(format!("`{name}` is `{text}`, but `~` and variables are not expanded; write the full path"))
            }
            text => Ok(text.map(|text| self.folder.join(text))),
        }
    }

    fn endpoint(&mut self) -> Result<Endpoint, String> {
        let url = required("endpoint", self.text("endpoint")?)?;
        let authority = authority_of(&url).ok_or("`endpoint` must be `https://HOST` or `https://HOST:PORT`")?;
        Ok(Endpoint { authority, ca_file: self.path("ca_file")? })
    }

    fn redirect_authorities(&mut self) -> Result<Vec<String>, String> {
        let Some(value) = self.table.remove("redirect_endpoints") else { return Ok(Vec::new()) };
        let all: Option<Vec<String>> =
            value.as_array().and_then(|urls| urls.iter().map(|url| authority_of(url.as_str()?)).collect());
        all.ok_or_else(|| "`redirect_endpoints` must be a list of `https://HOST` or `https://HOST:PORT`".to_owned())
    }

    fn vault_auth(&mut self) -> Result<VaultAuth, String> {
        let name = self.text("auth")?.unwrap_or_else(|| "token".to_owned());
        let (method, role, file) = match name.as_str() {
            "token" => {
                let missing = "`token_file` is required, unless `auth` is `approle` or `kubernetes`";
                return Ok(VaultAuth::TokenFile(self.path("token_file")?.ok_or(missing)?));
            }
            "approle" => (
                LoginMethod::AppRole,
                required("role_id", self.text("role_id")?)?,
                required("secret_id_file", self.path("secret_id_file")?)?,
            ),
            "kubernetes" => (
                LoginMethod::Kubernetes,
                required("role", self.text("role")?)?,
                self.path("jwt_file")?.unwrap_or_else(|| SERVICE_ACCOUNT_TOKEN.into()),
            ),
            other => return Err(format!("`auth` is `{other}`, but must be `token`, `approle` or `kubernetes`")),
        };
        if self.table.contains_key("token_file") {
            return Err(format!("`auth` is `{name}`, so the node gets its own token; remove `token_file`"));
        }
        let mount = self.identifier("auth_mount")?.unwrap_or(name);
        Ok(VaultAuth::Login(VaultLogin { method, mount, role, file }))
    }

    fn identity(&mut self) -> Result<IdentityConfig, String> {
        let kind = match self.text("credential_source")?.as_deref() {
            None => None,
            Some("web-identity") => Some(SourceKind::WebIdentity),
            Some("container") => Some(SourceKind::Container),
            Some("instance") => Some(SourceKind::Instance),
            Some(other) => {
                return Err(format!(
                    "`credential_source` is `{other}`, but must be `web-identity`, `container` or `instance`"
                ));
            }
        };
        match (self.path("credentials_file")?, self.text("profile")?) {
            (Some(_), _) if kind.is_some() => Err("set `credentials_file` or `credential_source`, not both".to_owned()),
            (Some(path), profile) => {
                Ok(IdentityConfig::File { path, profile: profile.unwrap_or_else(|| "default".to_owned()) })
            }
            (None, Some(_)) => Err("`profile` needs `credentials_file`".to_owned()),
            (None, None) => Ok(IdentityConfig::Role(kind)),
        }
    }

    fn accounts(&mut self) -> Result<Option<BTreeSet<u64>>, String> {
        let invalid = || r#"`accounts` must list 12-digit account ids in quotes, or be `["*"]` for all"#.to_owned();
        let Some(Value::Array(items)) = self.table.remove("accounts") else { return Err(invalid()) };
        if matches!(&items[..], [Value::String(only)] if only == "*") {
            return Ok(None);
        }
        let id = |item: &Value| item.as_str().filter(|id| id.len() == 12 && !id.starts_with('+'))?.parse::<u64>().ok();
        items.iter().map(id).collect::<Option<_>>().map(Some).ok_or_else(invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VAULT: &str = "[v]\ntype = 'vault'\nendpoint = 'https://localhost:8200/'\ntoken_file = 'token'\naccounts = ['000000000007']\n";

    #[test]
    fn a_file_from_windows_is_read_with_defaults_and_relative_paths() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("\u{feff}{}", VAULT.replace('\n', "\r\n"))).unwrap();
        let provider = load(file.path()).unwrap().remove(0);
        assert_eq!(provider.credentials_file().unwrap(), file.path().with_file_name("token"));
        assert_eq!(provider.accounts, Some(BTreeSet::from([7])));
        let KindConfig::Vault(vault) = provider.kind else { panic!("not Vault") };
        assert_eq!((vault.endpoint.authority.as_str(), vault.mount.as_str()), ("localhost:8200", "transit"));
    }

    #[test]
    fn mistakes_are_named_without_quoting_secrets() {
        for (from, to, expected) in [
            ("[v]", "[local]", "is not `local`"),
            ("[v]", "", "expected a table"),
            ("[v]", "[v]\ntoken = 'hunter2'", "`token` is not a setting"),
            ("[v]", "[v]\ntoken = hunter2", "line 2"),
            ("[v]", "[v]\nmount = 'a?b'", "`mount` is `a?b`"),
            ("[v]", "[v]\nauth = 'ldap'", "`auth` is `ldap`"),
            ("[v]", "[v]\nauth = 'kubernetes'\nrole = 'r'", "remove `token_file`"),
            ("token_file", "auth = 'kubernetes'\njwt_file", "`role` is required"),
            ("token_file", "auth = 'approle'\nsecret_id_file", "`role_id` is required"),
            ("token_file = 'token'", "auth = 'approle'\nrole_id = 'r'\nsecret_id = 'hunter2'", "`secret_id_file` is"),
            ("token_file", "secret_id_file", "unless `auth` is"),
            ("'vault'", "'tpm'", "`type` is `tpm`"),
            ("'vault'", "'aws-kms'", "`region` is required"),
            ("'vault'", "'aws-kms'\nregion = 'r'\ncredential_source = 'ec2'", "`credential_source` is `ec2`"),
            ("'vault'", "'aws-kms'\nregion = 'r'\nprofile = 'p'", "`profile` needs"),
            ("'vault'", "'aws-kms'\nregion = 'r'\ncredential_source = 'container'\ncredentials_file = 'c'", "not both"),
            ("[v]", "[v]\nredirect_endpoints = ['http://other']", "`redirect_endpoints` must"),
            ("https", "http", "`endpoint` must be"),
            ("8200", "82000", "`endpoint` must be"),
            ("8200", "8200/v1", "`endpoint` must be"),
            ("localhost", "me:hunter2@localhost", "`endpoint` must be"),
            ("'token'", "'~/token'", "not expanded"),
            ("'000000000007'", "7", "`accounts` must"),
            ("accounts", "#", "`accounts` must"),
        ] {
            let error = parse(&VAULT.replace(from, to), Path::new("/")).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{to}: {error}");
        }
    }

    proptest::proptest! {
        #[test]
        fn an_edited_file_never_opens_a_provider_to_all_accounts(at in 0..VAULT.len(), inserted in "[^*]{0,4}") {
            let text = [&VAULT[..at], inserted.as_str(), &VAULT[at + 1..]].concat();
            let providers = parse(&text, Path::new("/")).unwrap_or_default();
            proptest::prop_assert!(providers.iter().all(|provider| provider.accounts.is_some()));
        }
    }
}
