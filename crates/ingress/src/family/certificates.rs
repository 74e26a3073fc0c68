//! Revokes certificates issued by the cluster CA on all nodes, and lists revocations.

use bascule_api::admin::v1::{
    ListRevokedCertificatesRequest, ListRevokedCertificatesResponse, RevokeCertificateRequest,
    RevokeCertificateResponse, RevokedCertificate,
};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_model::fault::Fault;
use bascule_pki::authority;
use bascule_pki::inventory::{self, Issuance};
use bascule_pki::revoked::{hex, parse_serial};
use bascule_routing::revocations::Revocation;
use bascule_statemachine::codec::control::{self, Kind, RevokeCertificates};
use bascule_statemachine::control::limits::REVOKED_TEXT_LIMIT_CHARS;
use bytes::Bytes;

use crate::family::{Front, Handle, given};
use crate::limits::CERTIFICATE_LIMIT_BYTES;
use crate::page::Page;
use crate::rooms::{Rooms, Writing};
use crate::stack::{Checked, Incoming, Permitted};
use crate::wire;

/// The first feature level at which a revocation applies to all nodes.
const LEVEL: u32 = 1;

/// A validated revocation request.
struct Revoke {
    certificate: control::RevokedCertificate,
    /// The certificate's issuer, if known.
    issuer: Option<String>,
    writing: Writing,
}

struct List {
    page: Page,
    allow_stale: bool,
}

fn check_revoke(_: &Permitted, request: RevokeCertificateRequest) -> Result<Revoke, Refusal> {
    let RevokeCertificateRequest { serial_number, certificate, reason, request_id, validate_only } = request;
    Fault::unless_at_most("Reason", &reason, REVOKED_TEXT_LIMIT_CHARS).map_err(wire::fault)?;
    let writing = given::writing(request_id, validate_only)?;
    let (serial, identity, issuer) = match (serial_number.is_empty(), certificate.is_empty()) {
        (false, true) => {
            let must = "it must be 1 to 40 hexadecimal digits, with or without colons, and not zero";
            let serial = parse_serial(&serial_number);
            (serial.ok_or_else(|| wire::field("SerialNumber", must, &serial_number))?, String::new(), None)
        }
        (true, false) => {
            let Issuance { issuer, serial, identity } = read(&certificate)?;
            (serial, identity.chars().take(REVOKED_TEXT_LIMIT_CHARS).collect(), Some(issuer))
        }
        _ => {
            return Err(wire::field(
                "SerialNumber",
                "set exactly one of `SerialNumber` and `Certificate`",
                &serial_number,
            ));
        }
    };
    let certificate = control::RevokedCertificate { serial: Bytes::from(serial), identity, reason };
    Ok(Revoke { certificate, issuer, writing })
}

/// Parses the first certificate in a PEM text. Errors never quote the text, which could contain anything.
fn read(pem: &str) -> Result<Issuance, Refusal> {
    if pem.len() > CERTIFICATE_LIMIT_BYTES {
        let must = format!("it must have at most {CERTIFICATE_LIMIT_BYTES} bytes");
        return Err(wire::field("Certificate", must, &pem.len().to_string()));
    }
    inventory::issuance(pem).map_err(|_| wire::field("Certificate", "it must be a PEM-encoded certificate", ""))
}

fn check_list(permit: &Permitted, request: ListRevokedCertificatesRequest) -> Result<List, Refusal> {
    let page = Page::check(permit, request.page_size, request.page_token, &[])?;
    Ok(List { page, allow_stale: request.allow_stale })
}

fn shown(revocation: &Revocation) -> RevokedCertificate {
    let Revocation { serial, identity, reason, revoked } = revocation.clone();
    RevokedCertificate { serial_number: hex(&serial), identity, reason, revocation_time: Some(timestamp(revoked)) }
}

impl Front {
    async fn revoke_a_certificate(&self, checked: Checked<Revoke>) -> Result<RevokeCertificateResponse, Refusal> {
        let (permit, Revoke { certificate, issuer, writing }) = checked.into_parts();
        let (id, level) = {
            let view = self.rooms.viewer.now();
            let cluster = Rooms::cluster(&view)?;
            (cluster.id, cluster.level)
        };
        if level < LEVEL {
            let message = "cluster-wide revocation is not available until the upgrade is finished: for now, run `basculed \
                 revoke` on every node";
            return Err(Refusal::new(Reason::FeatureNotReady, message));
        }
        let own = authority::subject(id);
        if let Some(issuer) = issuer.filter(|issuer| *issuer != own) {
            let reason = format!(
                "it was not issued by the cluster CA (`{own}`): revoke it at the CA that issued it, and add \
                 that CA's revocation list to `tls.crls`"
            );
            return Err(wire::field("Certificate", reason, &issuer));
        }
        let covers_callers = permit.covers_own_authority();
        let (tried, serial) = (writing.validate_only, certificate.serial.clone());
        let kind = Kind::RevokeCertificates(RevokeCertificates { certificates: vec![certificate] });
        let changed = self.rooms.change(&permit, writing, [0; 16], kind).await?;
        let revocation = changed.view.revocations.get(&serial).filter(|_| !tried);
        let revoked_certificate = revocation.map(shown);
        Ok(RevokeCertificateResponse { revoked_certificate, covers_callers, control_index: changed.index.0 })
    }

    async fn list_the_revoked(&self, checked: Checked<List>) -> Result<ListRevokedCertificatesResponse, Refusal> {
        let (_, List { page, allow_stale }) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        // Seek to the end of the previous page, so that each page does not rescan the list.
        let after = parse_serial(&page.after(&self.rooms.handles)?).unwrap_or_default();
        let rows = view.revocations.after(&after).take(page.size() + 1);
        let rows: Vec<_> = rows.map(|(serial, row)| (hex(serial), row)).collect();
        let named = rows.iter().map(|(serial, row)| (serial.as_str(), *row));
        let (rows, next_page_token) = page.take(&self.rooms.handles, named)?;
        let revoked_certificates = rows.into_iter().map(shown).collect();
        Ok(ListRevokedCertificatesResponse { revoked_certificates, next_page_token })
    }
}

impl Handle<RevokeCertificateRequest> for Front {
    type Answer = RevokeCertificateResponse;

    async fn handle(&self, request: Incoming<RevokeCertificateRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_revoke, |checked| self.revoke_a_certificate(checked)).await
    }
}

impl Handle<ListRevokedCertificatesRequest> for Front {
    type Answer = ListRevokedCertificatesResponse;

    async fn handle(&self, request: Incoming<ListRevokedCertificatesRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_list, |checked| self.list_the_revoked(checked)).await
    }
}
