//! Table output for issued and revoked certificates.

use bascule_api::admin::v1::{IssuedCertificate, RevokedCertificate};

use crate::output::CommandOutput;
use crate::output::record::Record;

/// A list of revoked certificates.
pub fn revoked(all: &[RevokedCertificate]) -> CommandOutput {
    let columns =
        [("SERIAL", "SerialNumber"), ("IDENTITY", "Identity"), ("REVOKED", "RevocationTime"), ("REASON", "Reason")];
    CommandOutput::list("RevokedCertificates", Record::all(all), &columns, &[], "no revoked certificates")
}

/// A list of the certificates on record.
pub fn issued(all: &[IssuedCertificate]) -> CommandOutput {
    let columns = [
        ("SERIAL", "SerialNumber"),
        ("IDENTITY", "Identity"),
        ("KIND", "Kind"),
        ("STATE", "State"),
        ("EXPIRES", "ExpirationTime"),
    ];
    let wide = [("CA", "Issuer"), ("RECORDED", "RecordTime"), ("NODE", "NodeId"), ("SHA-256", "Fingerprint")];
    CommandOutput::list("IssuedCertificates", Record::all(all), &columns, &wide, "no certificates are on record")
}
