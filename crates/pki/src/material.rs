//! Loads and validates TLS material: certificate chain, key, trusted CAs and revocation lists.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, UnixTime};
use rustls::time_provider::TimeProvider;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use bascule_keyring::seal::Seal;
use bascule_model::ambient::Clock;

use crate::error::Error;
use crate::inventory;
use crate::revoked::{self, RevokedSerials};
use crate::secret::{PrivateKey, read_public};

/// The source of TLS material. Each reload reads it again.
#[derive(Debug, Clone)]
pub enum TlsSource {
    /// PEM files. The key file must not be open to all users.
    Files {
        /// The chain, leaf first.
        chain: PathBuf,
        /// The leaf's private key.
        key: PathBuf,
        /// Opens the key file.
        seal: Seal,
        /// The CAs trusted to verify the other side.
        authorities: PathBuf,
        /// Revocation lists. If any are given, every non-root certificate must be covered by one.
        crls: Vec<PathBuf>,
        /// The cluster CA's revocation list, used if the file exists. Its entries are always enforced, but its expiry
        /// matters only if `crls` is not empty.
        own_crl: Option<PathBuf>,
    },
    /// PEM strings in memory.
    Pem {
        /// The chain, leaf first.
        chain: String,
        /// The leaf's private key.
        key: PrivateKey,
        /// The CAs trusted to verify the other side.
        authorities: String,
        /// Revocation lists.
        crls: Vec<String>,
    },
}

/// Parsed TLS material that was valid when loaded.
pub(crate) struct TlsMaterial {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
    pub(crate) roots: Arc<RootCertStore>,
    /// The currently valid CA certificates from the bundle.
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    pub(crate) crls: Vec<CertificateRevocationListDer<'static>>,
    /// The entries of the cluster CA's revocation list.
    pub(crate) revoked: Vec<RevokedSerials>,
    /// The earliest expiry among `crls`, or `i64::MAX` if there are none.
    pub(crate) crls_until_unix_s: i64,
    /// The earliest and latest expiry among the CAs.
    pub(crate) roots_until_unix_s: (i64, i64),
}

impl TlsSource {
    pub(crate) fn load(&self, now_unix_s: i64) -> Result<TlsMaterial, Error> {
        match self {
            Self::Pem { chain, key, authorities, crls } => validate(chain, key, authorities, crls, now_unix_s),
            Self::Files { chain, key, seal, authorities, crls, own_crl } => {
                let mut crls = crls.iter().map(|path| read_public(path)).collect::<Result<Vec<_>, _>>()?;
                // The cluster CA's list is optional, but if it exists it must be readable.
                let mut revoked = Vec::new();
                if let Some(path) = own_crl.as_ref().filter(|path| path.symlink_metadata().is_ok()) {
                    let list = read_public(path)?;
                    revoked = revoked::parse_crls(&list)?;
                    // Once any list is configured, the TLS library requires one for every CA.
                    if !crls.is_empty() {
                        crls.push(list);
                    }
                }
                let (chain, authorities) = (read_public(chain)?, read_public(authorities)?);
                let material = validate(&chain, &PrivateKey::read(key, seal)?, &authorities, &crls, now_unix_s)?;
                Ok(TlsMaterial { revoked, ..material })
            }
        }
    }
}

fn validate(
    chain: &str,
    key: &PrivateKey,
    authorities: &str,
    crls: &[String],
    now_unix_s: i64,
) -> Result<TlsMaterial, Error> {
    let chain = certificates(chain, "certificate chain")?;
    for certificate in &chain {
        inventory::parse_der(certificate)?.check_valid_at(now_unix_s)?;
    }
    let (crls, crls_until_unix_s) = revocations(crls)?;
    let mut store = RootCertStore::empty();
    let roots_until_unix_s = trust(&mut store, authorities, now_unix_s)?;
    let holds =
        |der: &CertificateDer<'_>| inventory::parse_der(der).is_ok_and(|info| info.check_valid_at(now_unix_s).is_ok());
    let authorities = certificates(authorities, "CA bundle")?.into_iter().filter(holds).collect();
    let roots = Arc::new(store);
    let (key, revoked) = (key.der()?, Vec::new());
    Ok(TlsMaterial { chain, key, roots, authorities, crls, revoked, crls_until_unix_s, roots_until_unix_s })
}

/// Adds a bundle's currently valid CAs to `store` and returns their earliest and latest expiry. The TLS library does
/// not check a root's validity period, so expired CAs are skipped here. Fails if none remain.
pub(crate) fn trust(store: &mut RootCertStore, bundle: &str, now_unix_s: i64) -> Result<(i64, i64), Error> {
    const WHAT: &str = "CA bundle";
    let (mut first, mut last) = (i64::MAX, None);
    for authority in certificates(bundle, WHAT)? {
        let info = inventory::parse_der(&authority)?;
        if let Err(error) = info.check_valid_at(now_unix_s) {
            tracing::warn!(%error, "ignoring a CA certificate that has expired or is not valid yet");
            continue;
        }
        store.add(authority).map_err(Error::Tls)?;
        first = first.min(info.not_after_unix_s);
        last = last.max(Some(info.not_after_unix_s));
    }
    last.map(|last| (first, last)).ok_or(Error::Empty { what: WHAT })
}

pub(crate) fn certificates(pem: &str, what: &'static str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let items = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|_| Error::BadPem { what })?;
    if items.is_empty() { Err(Error::Empty { what }) } else { Ok(items) }
}

fn revocations(texts: &[String]) -> Result<(Vec<CertificateRevocationListDer<'static>>, i64), Error> {
    const WHAT: &str = "revocation list";
    let mut lists = Vec::new();
    let mut until = i64::MAX;
    for text in texts {
        let before = lists.len();
        for item in CertificateRevocationListDer::pem_slice_iter(text.as_bytes()) {
            let list = item.map_err(|_| Error::BadPem { what: WHAT })?;
            let (_, parsed) =
                CertificateRevocationList::from_der(list.as_ref()).map_err(|_| Error::BadPem { what: WHAT })?;
            // A list without an expiry could be replayed forever to hide later revocations.
            let end = parsed.next_update().ok_or(Error::BadPem { what: WHAT })?;
            until = until.min(end.timestamp());
            lists.push(list);
        }
        if lists.len() == before {
            return Err(Error::Empty { what: WHAT });
        }
    }
    Ok((lists, until))
}

/// Returns the crypto provider: aws-lc-rs, ECDHE with AEAD only, preferring the post-quantum hybrid.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    use aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
    Arc::new(CryptoProvider {
        // Listed explicitly so that a change of cargo features cannot remove the hybrid.
        kx_groups: vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1],
        ..aws_lc_rs::default_provider()
    })
}

/// The ALPN protocols that clients and servers offer, in order of preference.
pub(crate) fn alpn() -> Vec<Vec<u8>> {
    vec![b"h2".to_vec(), b"http/1.1".to_vec()]
}

/// Seconds since the Unix epoch.
pub(crate) fn now_unix_s(clock: &dyn Clock) -> i64 {
    i64::try_from(clock.wall().0 / 1_000).unwrap_or(i64::MAX)
}

/// Adapts a [`Clock`] to the TLS library's time provider.
pub(crate) struct ClockAdapter(pub(crate) Arc<dyn Clock>);

impl TimeProvider for ClockAdapter {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(std::time::Duration::from_millis(self.0.wall().0)))
    }
}

impl fmt::Debug for ClockAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Timer")
    }
}
