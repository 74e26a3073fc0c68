//! Applies cluster-wide commands: initialization, tombstone confirmations, feature levels, settings and quotas.

use bascule_model::arn::Scope;
use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::Quotas;
use bascule_model::name::{AccountId, BusName};
use bascule_model::uid::Uid;

use crate::codec::control as wire;
use crate::codec::control::rows::{DeletedRow, MetaRow, OrganizationRow};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::{Error, bus, destination, growth, membership, organization, resource_users, state};
use crate::key::{Key, Part};
use crate::level::{self, Feature};
use crate::table_ids::Table;

pub(super) fn init(
    ctx: &mut CommandContext<'_, '_>,
    init: &wire::Init,
    initialised: bool,
) -> Result<CommandSuccess, CommandAbort> {
    if initialised {
        return Err(Fault::already_exists(Kind::Cluster, id(ctx)).into());
    }
    let refused = |field: &str, reason: &str, value: &str| Err(Fault::invalid(field, reason, value).into());
    if init.cluster_id.len() != 16 {
        return refused("cluster id", "it must have 16 bytes", &init.cluster_id.len().to_string());
    }
    if init.incarnation == 0 || init.incarnation > u32::from(u16::MAX) {
        return refused("incarnation", "it must be 1 to 65535", &init.incarnation.to_string());
    }
    if init.groups.is_empty() || !init.groups.is_sorted_by(|a, b| a < b) || init.groups.contains(&0) {
        return refused("groups", "they must be ascending shard groups", &init.groups.len().to_string());
    }
    let account = AccountId::from_number(ctx.account).unwrap_or_default();
    Scope::new(&init.partition, &init.region, account)?;
    ctx.meta = MetaRow {
        cluster_id: init.cluster_id.clone(),
        incarnation: init.incarnation,
        next_uid: 1,
        time_ms: ctx.now_ms,
        partition: init.partition.clone(),
        region: init.region.clone(),
        account: ctx.account,
        groups: init.groups.clone(),
        quotas: Some(init.quotas.unwrap_or_else(|| state::quotas_message(&Quotas::default()))),
        accounts: Vec::new(),
        placement_at: 0,
        level: init.level,
        level_build: String::new(),
        revoked_count: 0,
        issued: None,
        rotation: None,
        ordering_since_ms: 0,
        ordering_secret: None,
        layout: Feature::Growth.is_enabled_at(init.level).then(|| growth::first_layout(&init.groups)),
    };
    let default =
        wire::Bus { name: BusName::DEFAULT.to_owned(), data_key: init.data_key.clone(), ..wire::Bus::default() };
    let done = bus::create(ctx, &default)?;
    if let Some(organize) = &init.organization {
        organization::organize(ctx, organize)?;
        if ctx.has(Feature::ClusterSettings) {
            let row = organization::get_required(ctx)?;
            let is_known = ctx.has(Feature::AccountIsolation);
            let settings = wire::ClusterSettings {
                isolate_accounts: is_known,
                reserve_sources: is_known,
                ..wire::ClusterSettings::OF_NEW_CLUSTER
            };
            ctx.put(OrganizationRow { settings: Some(settings), ..row });
        }
    }
    if let Some(first) = &init.first {
        membership::first(ctx, first)?;
    }
    Ok(done)
}

/// The cluster's id, in hexadecimal.
pub(super) fn id(ctx: &CommandContext<'_, '_>) -> String {
    ctx.meta.cluster_id.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn confirm(
    ctx: &mut CommandContext<'_, '_>,
    confirm: &wire::ConfirmTombstone,
) -> Result<CommandSuccess, CommandAbort> {
    let found = ctx.get::<DeletedRow>(&Key::new(Table::Deleted, [Part::Number(confirm.uid)]))?;
    let mut row = found.ok_or_else(|| Fault::not_found(Kind::Tombstone, Uid(confirm.uid).to_string()))?;
    // Ignore a duplicate confirmation: the leader retries when the outcome is unknown.
    if let Ok(position) = row.waiting.binary_search(&confirm.group) {
        row.waiting.remove(position);
        ctx.put(row);
    }
    Ok(CommandSuccess::for_uid(confirm.uid))
}

/// Raises the feature level. It cannot be lowered, because rows that need it may already exist.
pub(super) fn raise_level(
    ctx: &mut CommandContext<'_, '_>,
    raise: &wire::RaiseLevel,
) -> Result<CommandSuccess, CommandAbort> {
    if raise.level > level::HIGHEST {
        return Err(Error::NewerLevel { level: raise.level, build: raise.build.clone() }.into());
    }
    membership::require_cluster_account(ctx)?;
    // INVARIANT CO-14: the level never falls.
    if raise.level <= ctx.meta.level {
        return Ok(CommandSuccess::default());
    }
    if raise.placement_at != ctx.meta.placement_at {
        return Err(ctx.invalid_state(Kind::Cluster, id(ctx), RefusalCode::MembershipChanged, &[]).into());
    }
    if !ctx.has(Feature::GenericResources) {
        destination::move_all(ctx)?;
    }
    let is_indexed = ctx.has(Feature::ResourceRelations);
    if !ctx.has(Feature::Ordering) && Feature::Ordering.is_enabled_at(raise.level) {
        ctx.meta.ordering_since_ms = ctx.now_ms;
    }
    if !ctx.has(Feature::IssuedCredentials) && Feature::IssuedCredentials.is_enabled_at(raise.level) {
        ctx.meta.issued.get_or_insert_default().first_use_before_ms = ctx.now_ms;
    }
    if !ctx.has(Feature::Growth) && Feature::Growth.is_enabled_at(raise.level) {
        ctx.meta.layout.get_or_insert_default().upgraded_ms = ctx.now_ms;
    }
    ctx.meta.level = raise.level;
    if !is_indexed {
        resource_users::build(ctx)?;
    }
    ctx.meta.level_build.clone_from(&raise.build);
    Ok(CommandSuccess::default())
}

pub(super) fn update_settings(
    ctx: &mut CommandContext<'_, '_>,
    update: wire::UpdateClusterSettings,
) -> Result<CommandSuccess, CommandAbort> {
    let row = organization::require_management(ctx)?;
    let before = row.settings.unwrap_or_default();
    if before.updated(update) != before {
        ctx.put(OrganizationRow { settings: Some(before.updated(update)), ..row });
    }
    Ok(CommandSuccess::default())
}

/// Updates the quotas. A quota below current usage blocks new resources but deletes nothing.
pub(super) fn update_quotas(
    ctx: &mut CommandContext<'_, '_>,
    update: &wire::UpdateQuotas,
) -> Result<CommandSuccess, CommandAbort> {
    let quotas = updated(ctx.quotas(), update);
    quotas.check()?;
    ctx.meta.quotas = Some(state::quotas_message(&quotas));
    Ok(CommandSuccess::default())
}

/// The quotas after an update.
#[must_use]
pub fn updated(now: Quotas, update: &wire::UpdateQuotas) -> Quotas {
    Quotas {
        account_buses: update.account_buses.unwrap_or(now.account_buses),
        bus_rules: update.bus_rules.unwrap_or(now.bus_rules),
        rule_targets: update.rule_targets.unwrap_or(now.rule_targets),
        account_connections: update.account_connections.unwrap_or(now.account_connections),
        account_destinations: update.account_destinations.unwrap_or(now.account_destinations),
        account_queues: update.account_queues.unwrap_or(now.account_queues),
        pattern_chars: update.pattern_chars.unwrap_or(now.pattern_chars),
    }
}
