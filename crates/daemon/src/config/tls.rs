//! The `[tls]` section.

use std::collections::BTreeSet;
use std::path::PathBuf;

use bascule_keyring::seal::Seal;
use bascule_model::limits::{NODE_NAMES_LIMIT_COUNT, USER_IDENTITIES_LIMIT_COUNT};
use bascule_pki::server_certificate::CertificateFiles;
use bascule_pki::spiffe::SpiffeId;

use crate::config::ValueSource;
use crate::config::reader::SettingsReader;
use crate::config::seal::SealConfig;
use crate::config::signers::NodeSigners;

/// The `[tls]` section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsConfig {
    /// The certificate directory.
    pub folder: PathBuf,
    /// The names and addresses in the server certificate. The context file uses the first.
    pub names: Vec<String>,
    /// The server certificate chain.
    pub certificate: PathBuf,
    /// The server's private key.
    pub key: PathBuf,
    /// The CA certificates used to verify clients.
    pub authorities: PathBuf,
    /// Whether clients get their certificates from another CA than the cluster's.
    pub external: bool,
    /// Whether the operator provides the server certificate.
    pub external_server: bool,
    /// The AWS endpoint's own certificate.
    pub aws: Option<CertificateFiles>,
    /// The console's own certificate.
    pub console: Option<CertificateFiles>,
    /// The admin listener's certificate.
    pub admin: Option<CertificateFiles>,
    /// Reads and writes the keys in the directory.
    pub seal: Seal,
    /// Signs for the CAs whose keys are at a provider.
    pub signers: NodeSigners,
    /// Revocation lists.
    pub crls: Vec<PathBuf>,
    /// SPIFFE ids of the first administrator. If empty, the default operator id is used.
    pub operators: BTreeSet<String>,
}

impl TlsConfig {
    /// The names that the cluster shows for this node. Its certificate may have more than the cluster stores.
    #[must_use]
    pub fn announced_names(&self) -> Vec<String> {
        self.names.iter().take(NODE_NAMES_LIMIT_COUNT).cloned().collect()
    }

    /// The listeners that have their own certificate, by their names in `[listen]`.
    pub fn listeners(&self) -> impl Iterator<Item = (&'static str, &CertificateFiles)> {
        let all = [("aws", &self.aws), ("console", &self.console), ("admin", &self.admin)];
        all.into_iter().filter_map(|(name, files)| Some((name, files.as_ref()?)))
    }

    /// The private keys that the operator provides. The node never writes them.
    pub fn provided_keys(&self) -> impl Iterator<Item = &PathBuf> {
        self.listeners().map(|(_, files)| &files.key).chain(self.external_server.then_some(&self.key))
    }

    /// Whether the directory may hold the administrator's key. The CLI could not read a sealed one.
    #[must_use]
    pub const fn keeps_operator_key(&self) -> bool {
        !self.external && self.seal.is_plain()
    }
}

impl SettingsReader {
    pub(super) fn tls(&mut self, sealing: &SealConfig) -> TlsConfig {
        let (folder, names) = (self.path("tls.folder"), self.names());
        let server = self.certificate("tls.certificate", "tls.key");
        let authorities = self.maybe_path("tls.authorities").filter(|path| *path != folder.join("authority.pem"));
        let (external, external_server) = (authorities.is_some(), server.is_some());
        let issued = || CertificateFiles { chain: folder.join("server.pem"), key: folder.join("server.key") };
        let CertificateFiles { chain: certificate, key } = server.unwrap_or_else(issued);
        TlsConfig {
            certificate,
            key,
            authorities: authorities.unwrap_or_else(|| folder.join("authority.pem")),
            external,
            external_server,
            aws: self.certificate("tls.aws_certificate", "tls.aws_key"),
            console: self.certificate("tls.console_certificate", "tls.console_key"),
            admin: self.certificate("tls.admin_certificate", "tls.admin_key"),
            seal: if sealing.wanted().is_some() { Seal::closed() } else { Seal::default() },
            signers: NodeSigners::default(),
            crls: self.paths("tls.crls"),
            operators: self.operators(external),
            names,
            folder,
        }
    }

    fn certificate(&mut self, chain_name: &'static str, key_name: &'static str) -> Option<CertificateFiles> {
        let (chain, key) = (self.maybe_path(chain_name), self.maybe_path(key_name));
        if chain.is_some() != key.is_some() {
            self.values.problem(ValueSource::Default, format!("`{chain_name}` and `{key_name}` must be set together"));
        }
        Some(CertificateFiles { chain: chain?, key: key? })
    }

    fn names(&mut self) -> Vec<String> {
        let (names, source) = self.texts("tls.names");
        for name in names.iter().filter(|name| !bascule_pki::authority::is_server_name(name)) {
            let text = format!(
                "`tls.names`: `{name}` is not a host name or IP address; list each name separately, without scheme or port, \
                 as in `[\"localhost\", \"127.0.0.1\"]`"
            );
            self.values.problem(source.clone(), text);
        }
        if names.is_empty() {
            self.values.problem(source, "`tls.names` must contain at least one name".to_owned());
        }
        names
    }

    fn operators(&mut self, external: bool) -> BTreeSet<String> {
        let (operators, source) = self.texts("tls.operators");
        for error in operators.iter().filter_map(|id| SpiffeId::parse(id).err()) {
            self.values.problem(source.clone(), format!("`tls.operators`: {error}"));
        }
        if external && operators.is_empty() {
            let text = "`tls.operators` must contain at least one SPIFFE id when `tls.authorities` is set";
            self.values.problem(source.clone(), text.to_owned());
        }
        let operators: BTreeSet<String> = operators.into_iter().collect();
        if operators.len() > USER_IDENTITIES_LIMIT_COUNT {
            let (count, max) = (operators.len(), USER_IDENTITIES_LIMIT_COUNT);
            self.values.problem(source, format!("`tls.operators` has {count} ids; the limit is {max}"));
        }
        operators
    }
}
