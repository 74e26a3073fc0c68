//! The cluster's certificate authority, which issues node and client certificates and signs revocation lists.

use std::fmt;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
    PublicKeyData, RevokedCertParams, SanType, SerialNumber, SigningKey,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use time::OffsetDateTime;
use x509_parser::prelude::{FromDer, X509Certificate};

use bascule_keyring::signer::{ExternalKey, PROBE};
use bascule_model::id::ClusterId;

use crate::authority_key::{self, AuthorityKey, Signer};
use crate::error::Error;
use crate::identity;
use crate::inventory;
use crate::request;
use crate::role::RoleNames;
use crate::secret::PrivateKey;
use crate::spiffe::SpiffeId;

/// Returns the common name of a cluster's CA.
#[must_use]
pub fn name(cluster: ClusterId) -> String {
    format!("bascule {cluster}")
}

/// Returns the full subject of a cluster's CA, in the format that [`inventory`] uses for issuers.
#[must_use]
pub fn subject(cluster: ClusterId) -> String {
    format!("CN={}", name(cluster))
}

/// Whether `issuer` is the subject of the cluster's first CA or of a later one, whose name has a suffix.
#[must_use]
pub fn is_of_cluster(cluster: ClusterId, issuer: &str) -> bool {
    issuer.strip_prefix(&subject(cluster)).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// A validity period, inclusive at both ends, in seconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// The first valid second.
    pub not_before_unix_s: i64,
    /// The last valid second.
    pub not_after_unix_s: i64,
}

/// The purpose and names of a leaf certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Leaf {
    /// A server with these DNS names and IP addresses.
    Server(Vec<String>),
    /// A client identified by a SPIFFE ID.
    Client(SpiffeId),
    /// A client identified by a DNS name, without a URI.
    Named(String),
    /// A cluster node, which serves under these names and connects to peers with this SPIFFE ID.
    Node(Vec<String>, SpiffeId),
    /// A client that acts in a role session.
    Role(RoleNames),
}

/// A newly issued leaf certificate and its key.
#[derive(Debug, Clone)]
pub struct IssuedCert {
    /// The leaf certificate as PEM, without the CA certificate.
    pub certificate_pem: String,
    /// The leaf's private key.
    pub key: PrivateKey,
}

/// A CA with its private key, or with a reference to its key at a signer.
pub struct Authority {
    certificate_pem: String,
    key: PrivateKey,
    issuer: Issuer<'static, AuthorityKey>,
    crl_may_begin_unix_s: i64,
}

impl Authority {
    /// Creates a CA with an ECDSA P-256 key. It can issue leaf certificates but not intermediate CAs.
    ///
    /// The caller supplies a random serial number; the crypto library generates the key.
    ///
    /// # Errors
    /// Fails with [`Error::BadValidity`] or [`Error::Issue`].
    pub fn create(name: &str, validity: Validity, serial: [u8; 16]) -> Result<Self, Error> {
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(Error::Issue)?;
        Self::self_signed(PrivateKey::from_pem(pair.serialize_pem())?, None, name, validity, serial)
    }

    /// Like [`Authority::create`], for a key at a signer.
    ///
    /// # Errors
    /// Also fails with [`Error::Signer`], as does everything that this CA signs.
    pub fn create_at(
        key: &ExternalKey,
        signer: Arc<dyn Signer>,
        name: &str,
        validity: Validity,
        serial: [u8; 16],
    ) -> Result<Self, Error> {
        Self::self_signed(authority_key::reference(key)?, Some(signer), name, validity, serial)
    }

    fn self_signed(
        key: PrivateKey,
        signer: Option<Arc<dyn Signer>>,
        name: &str,
        validity: Validity,
        serial: [u8; 16],
    ) -> Result<Self, Error> {
        let mut params = base_params(validity, serial)?;
        params.distinguished_name = named(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let pair = AuthorityKey::parse(key.expose_pem(), signer)?;
        let certificate_pem = params.self_signed(&pair).map_err(|error| pair.error(error))?.pem();
        let crl_may_begin_unix_s = validity.not_before_unix_s;
        Ok(Self { certificate_pem, key, issuer: Issuer::new(params, pair), crl_may_begin_unix_s })
    }

    /// Loads a CA from PEM and checks that it is valid at `now_unix_s`.
    ///
    /// # Errors
    /// Fails with [`Error::BadPem`], [`Error::NotAuthority`], [`Error::KeyMismatch`], [`Error::Expired`] or
    /// [`Error::NotYetValid`].
    pub fn from_pem(certificate_pem: &str, key: PrivateKey, now_unix_s: i64) -> Result<Self, Error> {
        Self::load(certificate_pem, key, None, now_unix_s)
    }

    /// Like [`Authority::from_pem`], with the signer that a reference needs. Contacts no signer.
    ///
    /// # Errors
    /// Fails like [`Authority::from_pem`].
    pub fn load(
        certificate_pem: &str,
        key: PrivateKey,
        signer: Option<Arc<dyn Signer>>,
        now_unix_s: i64,
    ) -> Result<Self, Error> {
        const WHAT: &str = "CA certificate";
        let bad = || Error::BadPem { what: WHAT };
        let der = CertificateDer::from_pem_slice(certificate_pem.as_bytes()).map_err(|_| bad())?;
        let info = inventory::parse_der(&der)?;
        info.check_valid_at(now_unix_s)?;
        let pair = AuthorityKey::parse(key.expose_pem(), signer)?;
        let (_, parsed) = X509Certificate::from_der(&der).map_err(|_| bad())?;
        if !parsed.is_ca() {
            return Err(Error::NotAuthority { subject: info.subject });
        }
        if parsed.public_key().subject_public_key.data.as_ref() != pair.der_bytes() {
            return Err(Error::KeyMismatch);
        }
        let issuer = Issuer::from_ca_cert_der(&der, pair).map_err(Error::Issue)?;
        let crl_may_begin_unix_s = info.not_before_unix_s;
        Ok(Self { certificate_pem: certificate_pem.to_owned(), key, issuer, crl_may_begin_unix_s })
    }

    /// Returns the CA certificate as PEM.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Returns the CA's private key. Store it with [`crate::secret::write_private`].
    pub fn key(&self) -> &PrivateKey {
        &self.key
    }

    /// Returns the CA's key at a signer, or `None` if this node has the private key.
    pub fn external_key(&self) -> Option<&ExternalKey> {
        self.issuer.key().external()
    }

    /// Checks that the CA can sign now.
    ///
    /// # Errors
    /// Fails with [`Error::Signer`].
    pub fn check_signer(&self) -> Result<(), Error> {
        self.issuer.key().sign(PROBE).map(drop).map_err(|error| self.failure(error))
    }

    /// Issues a leaf certificate for a key that this node already has.
    pub(crate) fn certify(
        &self,
        key: &PrivateKey,
        leaf: &Leaf,
        span: Validity,
        serial: [u8; 16],
    ) -> Result<String, Error> {
        let pair = KeyPair::from_pem(key.expose_pem()).map_err(|_| Error::BadPem { what: "private key" })?;
        Ok(params(leaf, span, serial)?.signed_by(&pair, &self.issuer).map_err(|error| self.failure(error))?.pem())
    }

    fn failure(&self, error: rcgen::Error) -> Error {
        self.issuer.key().error(error)
    }

    /// Issues a leaf certificate with a new ECDSA P-256 key. The serial must be random and unique. A validity period in
    /// the past is allowed.
    ///
    /// # Errors
    /// Fails with [`Error::BadName`] for an invalid DNS name or IP address, [`Error::BadIdentity`] for an invalid
    /// client name, [`Error::BadValidity`] or [`Error::Issue`].
    pub fn issue(&self, leaf: &Leaf, validity: Validity, serial: [u8; 16]) -> Result<IssuedCert, Error> {
        let params = params(leaf, validity, serial)?;
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(Error::Issue)?;
        let certificate = params.signed_by(&pair, &self.issuer).map_err(|error| self.failure(error))?;
        Ok(IssuedCert { certificate_pem: certificate.pem(), key: PrivateKey::from_pem(pair.serialize_pem())? })
    }

    /// Signs a PEM certificate request and returns the certificate as PEM. Only the request's public key is used; the
    /// names come from `leaf`.
    ///
    /// # Errors
    /// Fails with [`Error::BadRequest`] if the request asks for extensions or has an invalid signature, and otherwise
    /// like [`Authority::issue`].
    pub fn sign(&self, request: &str, leaf: &Leaf, validity: Validity, serial: [u8; 16]) -> Result<String, Error> {
        let key = request::public_key(request)?;
        let certificate =
            params(leaf, validity, serial)?.signed_by(&key, &self.issuer).map_err(|error| self.failure(error))?;
        Ok(certificate.pem())
    }

    /// Returns the SHA-256 fingerprint of the CA certificate, which join tokens include.
    ///
    /// # Errors
    /// Fails if the certificate cannot be parsed.
    pub fn fingerprint_sha256(&self) -> Result<[u8; 32], Error> {
        inventory::fingerprint_sha256(&self.certificate_pem)
    }

    /// Signs a revocation list and returns it as PEM. `revoked` contains serial numbers in the form used by
    /// [`crate::inventory::CertInfo`]. `number` must increase with each list. The end of `validity` becomes the next
    /// update time.
    ///
    /// # Errors
    /// Fails with [`Error::BadValidity`] if the period is invalid or starts before the CA's, or with [`Error::Issue`].
    pub fn revocation_list(&self, revoked: &[Vec<u8>], number: u64, validity: Validity) -> Result<String, Error> {
        let Validity { not_before_unix_s, not_after_unix_s } = validity;
        if not_before_unix_s < self.crl_may_begin_unix_s {
            return Err(Error::BadValidity { not_before_unix_s, not_after_unix_s });
        }
        let (this_update, next_update) = span(validity)?;
        let list = CertificateRevocationListParams {
            this_update,
            next_update,
            crl_number: SerialNumber::from(number),
            issuing_distribution_point: None,
            revoked_certs: revoked
                .iter()
                .map(|serial| RevokedCertParams {
                    serial_number: SerialNumber::from_slice(serial),
                    revocation_time: this_update,
                    reason_code: None,
                    invalidity_date: None,
                })
                .collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).and_then(|list| list.pem()).map_err(|error| self.failure(error))
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").field("key", &self.key).finish_non_exhaustive()
    }
}

/// Builds the parameters of a leaf certificate.
fn params(leaf: &Leaf, validity: Validity, serial: [u8; 16]) -> Result<CertificateParams, Error> {
    let mut params = base_params(validity, serial)?;
    let (names, uris): (&[String], Vec<String>) = match leaf {
        Leaf::Server(names) => (names, Vec::new()),
        Leaf::Client(id) => (&[], vec![id.to_string()]),
        Leaf::Named(name) => (std::slice::from_ref(name), Vec::new()),
        Leaf::Node(names, id) => (names, vec![id.to_string()]),
        Leaf::Role(role) => (&[], role.uris().into()),
    };
    if let Leaf::Named(name) = leaf {
        // Reject a name that would not be accepted as a client identity.
        identity::dns_name(name)?;
    }
    if matches!(leaf, Leaf::Server(_) | Leaf::Node(..)) && names.is_empty() {
        return Err(Error::BadName { name: String::new() });
    }
    for name in names {
        params.subject_alt_names.push(subject_alt_name(name)?);
    }
    for uri in &uris {
        params.subject_alt_names.push(SanType::URI(uri.as_str().try_into().map_err(Error::Issue)?));
    }
    params.extended_key_usages = key_usages(leaf);
    // The common name is informational, but some TLS libraries treat it as a host name if there is no DNS name.
    // Certificates with a URI therefore get one that is not a valid host name.
    params.distinguished_name = named(if uris.is_empty() { &names[0] } else { CALLER_OR_NODE });
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// Returns the extended key usages. A SPIFFE certificate must allow both client and server authentication, or neither
/// (X.509-SVID, section 4.4). This is safe, because a SPIFFE client certificate has no DNS name and cannot impersonate
/// a server. A client certificate with a DNS name gets client authentication only.
fn key_usages(leaf: &Leaf) -> Vec<ExtendedKeyUsagePurpose> {
    use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    match leaf {
        Leaf::Server(_) => vec![ServerAuth],
        Leaf::Named(_) | Leaf::Role(_) => vec![ClientAuth],
        Leaf::Client(_) | Leaf::Node(..) => vec![ServerAuth, ClientAuth],
    }
}

/// Common name of certificates with a URI.
const CALLER_OR_NODE: &str = "a caller or node of bascule";

fn base_params(validity: Validity, mut serial: [u8; 16]) -> Result<CertificateParams, Error> {
    let (not_before, not_after) = span(validity)?;
    let mut params = CertificateParams::default();
    params.not_before = not_before;
    params.not_after = not_after;
    // A serial number must be positive (RFC 5280, section 4.1.2.2). Setting the top bit would make it negative or one
    // byte longer.
    serial[0] = (serial[0] & 0x7f) | 0x40;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    Ok(params)
}

fn span(validity: Validity) -> Result<(OffsetDateTime, OffsetDateTime), Error> {
    let Validity { not_before_unix_s, not_after_unix_s } = validity;
    let bad = || Error::BadValidity { not_before_unix_s, not_after_unix_s };
    if not_before_unix_s < 0 || not_after_unix_s < not_before_unix_s {
        return Err(bad());
    }
    let at = |unix_s| OffsetDateTime::from_unix_timestamp(unix_s).map_err(|_| bad());
    Ok((at(not_before_unix_s)?, at(not_after_unix_s)?))
}

fn named(name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    subject
}

fn subject_alt_name(name: &str) -> Result<SanType, Error> {
    let bad = || Error::BadName { name: name.to_owned() };
    match rustls::pki_types::ServerName::try_from(name).map_err(|_| bad())? {
        rustls::pki_types::ServerName::IpAddress(address) => Ok(SanType::IpAddress(address.into())),
        _ => name.try_into().map(SanType::DnsName).map_err(|_| bad()),
    }
}

/// Whether a server certificate can be issued for this host name or IP address.
#[must_use]
pub fn is_server_name(name: &str) -> bool {
    subject_alt_name(name).is_ok()
}
