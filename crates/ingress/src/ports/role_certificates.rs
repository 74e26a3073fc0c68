//! The port through which role certificates are signed. The daemon implements it, since it has the CA's key.

use bascule_model::ambient::PortFuture;
use bascule_model::time::Millis;
use bascule_pki::role::RoleNames;

/// Signs role certificates with the cluster's active CA.
pub trait RoleCertificates: Send + Sync {
    /// Signs the key in a certificate request. The error says why this node cannot, and is only for its log.
    fn sign(&self, request: String, names: RoleNames, until: Millis) -> PortFuture<'_, Result<SignedRole, String>>;
}

/// A new role certificate.
pub struct SignedRole {
    /// The certificate as PEM.
    pub certificate: String,
    /// Its serial number.
    pub serial: Vec<u8>,
    /// The CAs that verify the nodes, as PEM.
    pub authorities: String,
}
