//! Applies bus commands.

use bascule_model::bus::AUDIT_TAG;
use bascule_model::fault::{Fault, Kind};
use bascule_model::name::BusName;

use crate::codec::control as wire;
use crate::codec::control::rows::{BusRow, DeletedKind};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota, named_key};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::{event_source, resource};
use crate::level::Feature;
use crate::table_ids::Table;

pub(super) fn create(ctx: &mut CommandContext<'_, '_>, bus: &wire::Bus) -> Result<CommandSuccess, CommandAbort> {
    match ctx.get::<BusRow>(&named_key(Table::Buses, ctx.account, &bus.name))? {
        Some(old) if bus.replaces_existing => remove(ctx, &old)?,
        Some(_) => return Err(Fault::already_exists(Kind::Bus, &bus.name).into()),
        None => {}
    }
    let max = ctx.quotas().account_buses;
    check_quota("event buses per account", ctx.counts().buses, max)?;
    let uid = ctx.new_uid()?;
    let key_id = ctx.put_data_key(bus.data_key.as_ref(), uid, &bus.key_identifier)?;
    ctx.counts().buses += 1;
    ctx.put(BusRow {
        uid,
        account: ctx.account,
        name: bus.name.clone(),
        description: bus.description.clone(),
        key_identifier: bus.key_identifier.clone(),
        dead_letter: bus.dead_letter.clone(),
        key_id,
        rules: 0,
        created_ms: ctx.now_ms,
        changed_ms: ctx.now_ms,
        changed_at: ctx.index.0,
        tags: bus.tags.clone(),
        audit_full_events: bus.audit_full_events,
        region_only: bus.region_only,
        store_uncompressed: bus.store_uncompressed,
        ordering_key_path: bus.ordering_key_path.clone(),
        client_token_path: bus.client_token_path.clone(),
        deduplication_seconds: bus.deduplication_seconds,
        log: bus.log.clone().filter(|log| !log.is_initial()),
        consent: bus.consent,
        policy: String::new(),
        // Earlier builds let anyone set this tag.
        is_audit_bus: ctx.has(Feature::AuditRecords) && bus.tags.iter().any(|tag| tag.name == AUDIT_TAG),
    });
    Ok(CommandSuccess::for_uid(uid))
}

pub(super) fn update(
    ctx: &mut CommandContext<'_, '_>,
    update: &wire::UpdateBus,
) -> Result<CommandSuccess, CommandAbort> {
    let mut row: BusRow = ctx.get_or_not_found(Table::Buses, Kind::Bus, &update.name)?;
    ctx.check_unchanged(Kind::Bus, &row.name, row.changed_at)?;
    if let Some(description) = &update.description {
        row.description.clone_from(description);
    }
    if let Some(dead_letter) = &update.dead_letter {
        row.dead_letter.clone_from(dead_letter);
    }
    if let Some(key_identifier) = &update.key_identifier {
        // The current data key is wrapped by the old key, so changing keys requires a new data key.
        if *key_identifier != row.key_identifier && update.data_key.is_none() {
            let reason = "another key needs a new data key";
            return Err(Fault::invalid("KmsKeyIdentifier", reason, key_identifier).into());
        }
        row.key_identifier.clone_from(key_identifier);
    }
    row.audit_full_events = update.audit_full_events.unwrap_or(row.audit_full_events);
    row.region_only = update.region_only.unwrap_or(row.region_only);
    row.store_uncompressed = update.store_uncompressed.unwrap_or(row.store_uncompressed);
    row.ordering_key_path = update.ordering_key_path.clone().unwrap_or(row.ordering_key_path);
    row.client_token_path = update.client_token_path.clone().unwrap_or(row.client_token_path);
    row.deduplication_seconds = update.deduplication_seconds.unwrap_or(row.deduplication_seconds);
    if let Some(log) = &update.log {
        let destinations = log.destinations.clone().or_else(|| row.log.as_ref()?.destinations.clone());
        row.log = Some(wire::LogConfig { destinations, ..*log }).filter(|log| !log.is_initial());
    }
    if let (Some(consent), Some(is_active)) = (&mut row.consent, update.is_source_active) {
        // A repeated deactivation must not postpone the expiry, or undo it.
        consent.deactivated_ms = match (is_active, consent.deactivated_ms) {
            (true, _) => 0,
            (false, 0) => ctx.now_ms,
            (false, earlier_ms) => earlier_ms,
        };
    }
    check_audit_and_key(&row, &row.key_identifier)?;
    if update.data_key.is_some() {
        row.key_id = ctx.put_data_key(update.data_key.as_ref(), row.uid, &row.key_identifier)?;
    }
    row.changed_ms = ctx.now_ms;
    row.changed_at = ctx.index.0;
    let uid = row.uid;
    ctx.put(row);
    Ok(CommandSuccess::for_uid(uid))
}

/// The audit log uses the cluster's key, so events in it would survive the destruction of a customer-managed key.
pub(super) fn check_audit_and_key(bus: &BusRow, key: &str) -> Result<(), Fault> {
    if !bus.audit_full_events || key.is_empty() {
        return Ok(());
    }
    let reason = "cannot have both AuditFullEvents and a customer-managed key, because destroying the key would not \
                  erase its events from the audit log; remove one before you set the other";
    Err(Fault::invalid_state(Kind::Bus, &bus.name, reason))
}

/// Deleting a bus that does not exist succeeds, as in EventBridge.
pub(super) fn delete(ctx: &mut CommandContext<'_, '_>, name: &str) -> Result<CommandSuccess, CommandAbort> {
    if name == BusName::DEFAULT {
        return Err(Fault::invalid("Name", "Cannot delete event bus default.", name).into());
    }
    let Some(row) = ctx.get::<BusRow>(&named_key(Table::Buses, ctx.account, name))? else {
        ctx.check_not_expected(Kind::Bus, name)?;
        return Ok(CommandSuccess::default());
    };
    ctx.check_unchanged(Kind::Bus, name, row.changed_at)?;
    remove(ctx, &row)?;
    Ok(CommandSuccess::for_uid(row.uid))
}

fn remove(ctx: &mut CommandContext<'_, '_>, row: &BusRow) -> Result<(), CommandAbort> {
    let name = &row.name;
    if row.rules > 0 {
        return Err(ctx.invalid_state(Kind::Bus, name, RefusalCode::BusHasRules, &[]).into());
    }
    if let Some(user) = resource::user_of(ctx, row.uid)? {
        return Err(ctx.invalid_state(Kind::Bus, name, RefusalCode::BusInUse, &[&user.kind, &user.name]).into());
    }
    event_source::release(ctx, row)?;
    ctx.delete(row, Kind::Bus, row.uid);
    ctx.counts().buses -= 1;
    ctx.add_tombstone(DeletedKind::Bus, row.uid, name);
    Ok(())
}
