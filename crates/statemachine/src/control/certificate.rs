//! Records revocations of certificates issued by the cluster's CA.

use bascule_model::fault::Fault;

use crate::codec::control as wire;
use crate::codec::control::rows::RevokedCertificateRow;
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::limits::{REVOKE_LIMIT_COUNT, REVOKED_LIMIT_COUNT, REVOKED_TEXT_LIMIT_CHARS, SERIAL_LIMIT_BYTES};
use crate::control::membership;
use crate::control::reply::CommandSuccess;
use crate::control::state::revoked_key;

/// Revokes all listed certificates or none. Skips those already revoked, so the command is idempotent.
pub(super) fn revoke(
    ctx: &mut CommandContext<'_, '_>,
    revoke: &wire::RevokeCertificates,
) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    if revoke.certificates.is_empty() {
        return Err(Fault::invalid("Certificates", "at least one must be named", "").into());
    }
    if revoke.certificates.len() > REVOKE_LIMIT_COUNT {
        let (count, most) = (revoke.certificates.len() as u64, REVOKE_LIMIT_COUNT as u64);
        return Err(Fault::limit("certificates that one command revokes", count, most).into());
    }
    for certificate in &revoke.certificates {
        check(certificate)?;
        if ctx.get::<RevokedCertificateRow>(&revoked_key(&certificate.serial))?.is_some() {
            continue;
        }
        let count = ctx.meta.revoked_count.saturating_add(1);
        if count > REVOKED_LIMIT_COUNT {
            return Err(Fault::limit("revoked certificates", u64::from(count), REVOKED_LIMIT_COUNT).into());
        }
        ctx.meta.revoked_count = count;
        ctx.put(RevokedCertificateRow { certificate: Some(certificate.clone()), revoked_ms: ctx.now_ms });
    }
    Ok(CommandSuccess::default())
}

fn check(certificate: &wire::RevokedCertificate) -> Result<(), Fault> {
    let wire::RevokedCertificate { serial, identity, reason } = certificate;
    if serial.is_empty() || serial.len() > SERIAL_LIMIT_BYTES || serial.starts_with(&[0]) {
        let text: String = serial.iter().take(SERIAL_LIMIT_BYTES + 1).map(|byte| format!("{byte:02x}")).collect();
        let must = format!("it must have 1 to {SERIAL_LIMIT_BYTES} bytes, the first of which is not zero");
        return Err(Fault::invalid("SerialNumber", must, &text));
    }
    Fault::check_max_chars("Identity", identity, REVOKED_TEXT_LIMIT_CHARS)?;
    Fault::check_max_chars("Reason", reason, REVOKED_TEXT_LIMIT_CHARS)
}
