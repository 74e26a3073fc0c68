//! Table output for revoked certificates.

use bascule_api::admin::v1::RevokedCertificate;

use crate::output::View;
use crate::output::record::Record;

/// A list of revoked certificates.
pub fn revoked(all: &[RevokedCertificate]) -> View {
    let columns =
        [("SERIAL", "SerialNumber"), ("IDENTITY", "Identity"), ("REVOKED", "RevocationTime"), ("REASON", "Reason")];
    View::list("RevokedCertificates", Record::all(all), &columns, &[], "no revoked certificates")
}
