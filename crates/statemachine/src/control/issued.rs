//! Keeps the record of issued certificates and sessions, until each expires.

use bascule_model::fault::Fault;

use crate::codec::control::issued::{ChangeIssued, IssuedAction, IssuedCredential, RecordCredentials};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::limits::{
    ISSUED_TEXT_LIMIT_CHARS, LONG_LIVED_LIMIT_COUNT, RECORD_LIMIT_COUNT, SERIAL_LIMIT_BYTES, SHORT_LIVED_LIMIT_COUNT,
};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::state::StoredRow;
use crate::control::{Error, exposure, membership};
use crate::table_ids::Table;

const DIGEST_BYTES: usize = 32;
/// A command deletes up to this many more expired rows than it adds, so that the table shrinks.
const SWEPT_EXTRA_ROWS: usize = 64;

pub(super) fn apply(ctx: &mut CommandContext<'_, '_>, change: &ChangeIssued) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    match change.action.as_ref().ok_or(Error::NewerCommand)? {
        IssuedAction::Record(record) => add(ctx, record)?,
        IssuedAction::CloseFirstUse(_) => ctx.meta.issued.get_or_insert_default().first_use_before_ms = 0,
        IssuedAction::Postpone(postponement) => exposure::postpone(ctx, postponement)?,
        IssuedAction::Due(passed) => exposure::count_due(ctx, *passed)?,
    }
    Ok(CommandSuccess::default())
}

/// Records all of the credentials or none.
fn add(ctx: &mut CommandContext<'_, '_>, record: &RecordCredentials) -> Result<(), CommandAbort> {
    if record.credentials.len() > RECORD_LIMIT_COUNT {
        return Err(Fault::limit("Credentials", record.credentials.len() as u64, RECORD_LIMIT_COUNT as u64).into());
    }
    sweep(ctx, record.clock_ms.min(ctx.now_ms), record.credentials.len() + SWEPT_EXTRA_ROWS)?;
    for credential in &record.credentials {
        check(credential)?;
        if let Some(recorded) = ctx.get::<IssuedCredential>(&credential.key())? {
            if credential.completes(&recorded) {
                ctx.put(IssuedCredential { kind: credential.kind, holder: credential.holder, ..recorded });
            }
            continue;
        }
        let is_short_lived = credential.kind().is_short_lived();
        let (code, most) = match is_short_lived {
            true => (RefusalCode::SessionsOnRecord, SHORT_LIVED_LIMIT_COUNT),
            false => (RefusalCode::CertificatesOnRecord, LONG_LIVED_LIMIT_COUNT),
        };
        let held = *count(ctx, is_short_lived);
        if held >= most {
            return check_quota(&ctx.reason(code, &[]), held, most);
        }
        *count(ctx, is_short_lived) += 1;
        ctx.put(IssuedCredential { recorded_ms: ctx.now_ms, ..credential.clone() });
    }
    Ok(())
}

fn sweep(ctx: &mut CommandContext<'_, '_>, now_ms: u64, limit_rows: usize) -> Result<(), CommandAbort> {
    for is_short_lived in [false, true] {
        let oldest = ctx.first_of::<IssuedCredential>(Table::IssuedCredentials, is_short_lived.into(), limit_rows)?;
        for row in oldest.iter().take_while(|row| row.expires_ms < now_ms) {
            ctx.expire(row);
            let count = count(ctx, is_short_lived);
            *count = count.saturating_sub(1);
        }
    }
    Ok(())
}

fn count<'a>(ctx: &'a mut CommandContext<'_, '_>, is_short_lived: bool) -> &'a mut u32 {
    let state = ctx.meta.issued.get_or_insert_default();
    if is_short_lived { &mut state.short_lived_count } else { &mut state.long_lived_count }
}

fn check(credential: &IssuedCredential) -> Result<(), Fault> {
    let IssuedCredential { digest, serial, identity, issuer, .. } = credential;
    if digest.len() != DIGEST_BYTES {
        return Err(Fault::invalid("Digest", "it must have 32 bytes", &digest.len().to_string()));
    }
    if serial.len() > SERIAL_LIMIT_BYTES {
        return Err(Fault::limit("bytes of a serial number", serial.len() as u64, SERIAL_LIMIT_BYTES as u64));
    }
    Fault::check_max_chars("Identity", identity, ISSUED_TEXT_LIMIT_CHARS)?;
    Fault::check_max_chars("Issuer", issuer, ISSUED_TEXT_LIMIT_CHARS)
}
